"""The rows of the social service, the same for each run.

Account 1 has three quarters of the others as followers. `FOLLOWING` says how many accounts the
measured users follow, and the rest follow 20 or 3.
"""

from hashlib import sha256
from random import Random

ACCOUNTS = 2000
FOLLOWING = {"5": 0, "3": 20, "2": 1000}
CREATED = "2027-01-01T00:00:00Z"
VISIBILITIES = {"public": 70, "unlisted": 10, "private": 15, "direct": 5}
FEED_LENGTH = 400


def token(user):
    return f"token-of-{user}"


def rows(statuses):
    """Return the rows of each slot, in the order in which foreign keys let them be stored."""
    rng = Random(1)
    users = [str(number) for number in range(1, ACCOUNTS + 1)]
    pairs, posted = _follows(rng, users), _statuses(rng, users, statuses)
    return {
        "accounts": [{"id": x, "username": f"u{x}", "created_at": CREATED} for x in users],
        "tallies": [{"key": user} for user in users],
        "tokens": [
            {"key": sha256(token(x).encode()).hexdigest(), "user": x, "scopes": "read write follow"}
            for x in users
        ],
        "follows": [
            {"key_1": a, "key_2": b, "id": number, "follower": a, "target": b}
            for number, (a, b) in enumerate(sorted(pairs), 1)
        ],
        "statuses": posted,
        "feed": [entry for user in FOLLOWING for entry in _feed(user, pairs, posted)],
    }


def _follows(rng, users):
    pairs = {(user, "1") for user in users[ACCOUNTS // 4 :]}
    for user in users:
        count = FOLLOWING.get(user, 20 if int(user) < 600 else 3)
        pairs |= {(user, other) for other in rng.sample(users[5:], count) if other != user}
    return pairs


def _statuses(rng, users, count):
    authors = [user for user in users if FOLLOWING.get(user) != 0]
    statuses, boosted = [], set()
    for number in range(1, count + 1):
        (visibility,) = rng.choices([*VISIBILITIES], [*VISIBILITIES.values()])
        has_mention = visibility == "direct" or rng.random() < 0.2
        status = {
            "id": number,
            "author": rng.choice(authors),
            "text": "Some words about the day and the weather, " * 3,
            "visibility": visibility,
            "created_at": CREATED,
            "reply_to": None,
            "reblog_of": None,
            "mentions": [rng.choice(users)] if has_mention else [],
            "tags": [f"t{rng.randrange(50)}"] if rng.random() < 0.3 else [],
            "media": [],
        }
        if number > 500 and rng.random() < 0.1:
            original = statuses[-rng.randrange(1, 500)]
            if original["visibility"] == "public" and original["id"] not in boosted:
                boosted |= {original["id"], number}  # a boost is not boosted again
                status |= {"reblog_of": original["id"], "visibility": "public", "text": ""}
                status |= {"tags": [], "mentions": []}
        statuses.append(status)
    return statuses


def _feed(user, pairs, statuses):
    def belongs(status):
        is_for_user = status["visibility"] != "direct" or user in status["mentions"]
        return status["author"] == user or ((user, status["author"]) in pairs and is_for_user)

    return [
        {"key_1": user, "key_2": x["id"], "id": x["id"], "user": user, "author": x["author"]}
        for x in [*filter(belongs, statuses)][-FEED_LENGTH:]
    ]
