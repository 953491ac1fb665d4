"""The rows of a shop. For ten orders there are one customer, five products and five bookings."""

import random
from datetime import datetime, timedelta

SYLLABLES = ["ka", "lo", "mi", "nu", "pa", "re"]
WORDS = [a + b + c for a in SYLLABLES for b in SYLLABLES for c in SYLLABLES]


def rows(numbers):
    """Return the rows of each slot."""
    made = {"customers": [], "orders": [], "products": [], "bookings": []}
    for n in numbers:
        r = random.Random(2 * n)
        if n % 10 == 0:
            country = "IS" if n % 2000 == 500 else r.choice(["DE", "FR", "US", "JP"])
            made["customers"].append(
                {
                    "id": n // 10,
                    "name": r.choice(WORDS).title(),
                    "country": country,
                    "points": r.randrange(5000),
                }
            )
        at = datetime(2024, 1, 1) + timedelta(seconds=r.randrange(730 * 86400))
        total = r.randrange(100, 50000)
        made["orders"].append(
            {
                "id": n,
                "customer": max(0, n // 10 - r.randrange(20)),
                "shop": r.randrange(4),
                "status": r.choices(["new", "paid", "sent", "disputed"], [100, 200, 698, 2])[0],
                "channel": r.choice(["web", "app", "phone"]),
                "total": total,
                "paid": r.choice([0, total // 2, total]),
                "at": f"{at:%FT%T}.000Z",
                "due": f"{at + timedelta(30):%F}" if r.random() < 0.5 else None,
            }
        )
        if n % 2 == 0:
            a, b, c, d = r.sample(WORDS, 4)
            made["products"].append(
                {
                    "id": n // 2,
                    "title": f"{a.title()} {b} {r.choice(['lamp', 'desk', 'shelf'])}",
                    "body": f"Made of {c}, not {d}.",
                    "sold": r.randrange(9000),
                    "stock": r.randrange(1000),
                    "minimum": r.randrange(8),
                }
            )
            made["bookings"].append(
                {
                    "id": n // 2,
                    "room": n // 2 % 2,
                    "starts": 5 * n,
                    "ends": 5 * n + r.randrange(1, 7),
                }
            )
    return made
