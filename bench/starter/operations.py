"""The notes and the requests of the starter's benchmark. All services get the same ones."""

import json
from functools import partial
from itertools import accumulate, cycle, islice
from random import Random
from typing import NamedTuple

NOTES_PER_ORG = 200
DEFAULT_WORDS = 80
RARE_WORDS = 100
COMMON_WORDS = 5
"""Each loaded note has one rare and one common word, which so have 2 and 40 matches."""


def _vocabulary(size):
    """Return words by rank, the frequent ones being shorter. None has a q, as searched words do."""
    rng = Random(1)
    lengths = (2 + rank.bit_length() // 2 for rank in range(size))
    return ["".join(rng.choices("etaoinshrdlucmfwyp", k=length)) for length in lengths]


VOCABULARY = _vocabulary(8000)
ZIPF_WEIGHTS = list(accumulate(1 / (rank + 2) for rank in range(len(VOCABULARY))))


class User(NamedTuple):
    cookie: str
    org: int


def request(method, path, cookie, body=None):
    lines = [f"{method} {path} HTTP/1.1", "Host: localhost"]
    if cookie:
        lines.append(f"Cookie: {cookie}")
    content = "" if body is None else json.dumps(body)
    if content:
        lines += ["Content-Type: application/json", f"Content-Length: {len(content)}"]
    return "\r\n".join([*lines, "", content]).encode()


def _rare_word(number):
    return f"qrare{number % RARE_WORDS:02}"


def _common_word(number):
    return f"qcommon{number % COMMON_WORDS}"


def _usual_word(_number):
    return "qusual"


class Workload:
    """Makes the requests for one service, whose ids and cookies are its own.

    `operations` has, by name, a function that returns the next `count` requests. They must run in
    that order and equally often: the searches expect only the loaded notes, and the last three
    operations each take every created note once.
    """

    def __init__(self, users, words=DEFAULT_WORDS):
        self._users = users
        self._cookies = {user.org: user.cookie for user in users}
        self._words = words
        self._rng = Random(2)
        self._searches = 0
        self._unedited, self._unread, self._undeleted = [], [], []
        self.operations = {
            "page": self._pages,
            "search_few": partial(self._search, _rare_word),
            "search_many": partial(self._search, _common_word),
            "search_most": partial(self._search, _usual_word),
            "create": self._creates,
            "edit": self._edits,
            "row": self._rows,
            "delete": self._deletes,
        }

    def loading(self):
        """Yield the requests that fill each organisation."""
        for number in range(NOTES_PER_ORG):
            searched = [_rare_word(number), _common_word(number)]
            if number % 20:
                searched.append(_usual_word(number))
            for user in self._users:
                yield self._create(user, searched)

    def record(self, operation, bodies):
        """Take the responses to an operation, so that later ones can use the created notes."""
        if operation == "create":
            for notes in (self._unedited, self._unread, self._undeleted):
                notes.extend(map(json.loads, bodies))

    def _text(self, words):
        return self._rng.choices(VOCABULARY, cum_weights=ZIPF_WEIGHTS, k=words)

    def _next_users(self, count):
        return islice(cycle(self._users), count)

    def _pages(self, count):
        users = self._next_users(count)
        return [request("GET", f"/api/orgs/{user.org}/notes", user.cookie) for user in users]

    def _search(self, word_of, count):
        requests = []
        for user in self._next_users(count):
            word = word_of(self._searches // len(self._users))
            self._searches += 1
            requests.append(request("GET", f"/api/orgs/{user.org}/notes?q={word}", user.cookie))
        return requests

    def _create(self, user, searched=()):
        body = [*self._text(self._words - len(searched)), *searched]
        draft = {"title": " ".join(self._text(4)), "body": " ".join(body)}
        return request("POST", f"/api/orgs/{user.org}/notes", user.cookie, draft)

    def _creates(self, count):
        return [self._create(user) for user in self._next_users(count)]

    def _for_note(self, method, note, body=None):
        return request(method, f"/api/notes/{note['id']}", self._cookies[note["org"]], body)

    def _edit(self, note):
        """Append three words, and send all fields as the starter's web page does."""
        body = " ".join([note["body"], *self._text(3)])
        return self._for_note("PATCH", note, {"title": note["title"], "body": body, "seen": note})

    def _edits(self, count):
        return [self._edit(self._unedited.pop()) for _ in range(count)]

    def _rows(self, count):
        return [self._for_note("GET", self._unread.pop()) for _ in range(count)]

    def _deletes(self, count):
        return [self._for_note("DELETE", self._undeleted.pop()) for _ in range(count)]
