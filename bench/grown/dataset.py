"""The rows of the reference product, as a function of a seed and a scale.

Sizes follow Zipf's law: organisation N has one Nth of the rows of the first.
"""

import json
import random
from bisect import bisect
from collections import Counter
from datetime import date, timedelta
from decimal import ROUND_HALF_UP, Decimal
from functools import cache
from importlib.resources import files
from itertools import accumulate
from math import ceil
from typing import NamedTuple

from somart.core.http.auth.passwords import SALT_BYTES, make_password_hash

ORGANISATIONS = 50
NOTE_BYTES = 2_000
PASSWORD = "reference product"
FIRST_DAY = date(2025, 1, 1)
DAYS = 730
STAGES = ["paid"] * 14 + ["sent"] * 3 + ["unsent"] * 2 + ["void"]


class Size(NamedTuple):
    """The number of rows that an organisation has."""

    members: int
    notes: int
    clients: int
    invoices: int


LARGEST = Size(members=100, notes=10_000, clients=500, invoices=5_000)


def size_of(org, scale):
    """Return the size of the organisation with the id `org`. It has at least one row of each."""
    return Size(*(ceil(rows * scale / org) for rows in LARGEST))


def email_of(org, member=1):
    """Return the address of a member. The first is the owner."""
    return f"user{member}@org{org}.example"


@cache
def vocabulary():
    """Return about 83,000 English words, and the running total of their frequencies."""
    path = files("symspellpy") / "frequency_dictionary_en_82_765.txt"
    entries = [line.split() for line in path.read_text("utf-8-sig").splitlines()]
    return [word for word, _ in entries], list(accumulate(int(count) for _, count in entries))


class Sampler:
    """Draws values from `random()` alone, since only its sequence is stable across Pythons."""

    def __init__(self, seed):
        self._random = random.Random(seed).random
        self._words, self._totals = vocabulary()

    def integer(self, low, high):
        """Return an integer from `low` to `high`, both included."""
        return low + int(self._random() * (high - low + 1))

    def choice(self, values):
        return values[self.integer(0, len(values) - 1)]

    def shuffled(self, values):
        return sorted(values, key=lambda _: self._random())

    def phrase(self, fewest, most):
        """Return a capitalized run of words, each as likely as it is in English."""
        count = self.integer(fewest, most)
        positions = (self._random() * self._totals[-1] for _ in range(count))
        return " ".join(self._words[bisect(self._totals, at)] for at in positions).capitalize()

    def prose(self, size):
        """Return sentences that end at the last whole word within `size` characters."""
        text = ""
        while len(text) < size:
            text += f"{self.phrase(6, 24)}. "
        return text[:size].rpartition(" ")[0].removesuffix(".") + "."


class Dataset:
    """Generates the rows once. A key is in `id`, in `key`, or in `key_1` and `key_2`."""

    def __init__(self, seed, scale):
        self._sampler = Sampler(seed)
        self._sizes = {org: size_of(org, scale) for org in range(1, ORGANISATIONS + 1)}
        self._client_ids = {org: [] for org in self._sizes}

    def rows(self):
        """Yield each row with the name of its slot, after the rows that it refers to."""
        yield from self._organisations()
        yield from self._notes()
        yield from self._clients()
        yield from self._invoices()

    def _interleaved(self, field):
        """Yield (id, org) for all rows of a kind. Tenants write in turns, so their ids mix."""
        owners = [org for org, size in self._sizes.items() for _ in range(getattr(size, field))]
        return enumerate(self._sampler.shuffled(owners), 1)

    def _organisations(self):
        # Hashing is slow on purpose, so all users share one hash.
        password_hash = make_password_hash(PASSWORD, bytes(SALT_BYTES))
        account = {"joined": f"{FIRST_DAY}T09:00:00Z", "password_hash": password_hash}
        for org, size in self._sizes.items():
            yield "orgs", {"id": org, "name": f"Organisation {org}", "owner": email_of(org)}
            for member in range(1, size.members + 1):
                email = email_of(org, member)
                role = "admin" if member == 1 else "member"
                key = {"key_1": org, "key_2": email}
                yield "accounts", {"key": email, "email": email, **account}
                yield "members", {**key, "org": org, "email": email, "role": role}

    def _notes(self):
        sampler = self._sampler
        for note_id, org in self._interleaved("notes"):
            yield (
                "notes",
                {
                    "id": note_id,
                    "org": org,
                    "author": email_of(org, sampler.integer(1, self._sizes[org].members)),
                    "title": sampler.phrase(2, 6),
                    "body": sampler.prose(NOTE_BYTES),
                },
            )

    def _clients(self):
        for client_id, org in self._interleaved("clients"):
            self._client_ids[org].append(client_id)
            yield (
                "clients",
                {
                    "id": client_id,
                    "org": org,
                    "name": f"{self._sampler.phrase(2, 3)} {client_id}",  # the id makes it unique
                    "terms": self._sampler.choice([14, 30, 60]),
                    "about": self._sampler.prose(200),
                },
            )

    def _invoices(self):
        """Yield the invoices, their payments, and the counters of their numbers."""
        sampler = self._sampler
        count = sum(size.invoices for size in self._sizes.values())
        issued = Counter()
        for invoice_id, org in self._interleaved("invoices"):
            lines = [self._line() for _ in range(sampler.integer(1, 8))]
            total = sum(map(gross, lines))
            due = FIRST_DAY + timedelta(days=DAYS * invoice_id // count)
            stage = sampler.choice(STAGES)
            number = None
            if stage != "unsent":
                issued[org] += 1
                number = f"INV-{issued[org]}"
            yield (
                "invoices",
                {
                    "id": invoice_id,
                    "org": org,
                    "client": sampler.choice(self._client_ids[org]),
                    "number": number,
                    "stage": stage,
                    "total": total,
                    "paid": total if stage == "paid" else 0,
                    "due": due,
                    "lines": json.dumps(lines),
                },
            )
            if stage == "paid":
                yield (
                    "payments",
                    {
                        "id": invoice_id,
                        "org": org,
                        "invoice": invoice_id,
                        "amount": total,
                        "refunded": 0,
                        "method": sampler.choice(["transfer", "card", "cash"]),
                        "day": due,
                    },
                )
        for org, last_number in issued.items():
            yield "counters", {"key_1": org, "key_2": "INV", "value": last_number}

    def _line(self):
        return {
            "text": self._sampler.phrase(2, 4),
            "quantity": self._sampler.integer(1, 20),
            "price": str(Decimal(self._sampler.integer(100, 50_000)).scaleb(-2)),
            "tax": self._sampler.choice([0, 7, 19]),
        }


def gross(line):
    """Return the amount of an invoice's line with its tax, as `Sums.gross` rounds it."""
    amount = Decimal(line["price"]) * line["quantity"] * (100 + line["tax"]) / 100
    return amount.quantize(Decimal("0.01"), ROUND_HALF_UP)
