"""The access table as data: who can do what, and whether one table allows more than another.

`somac/prove/access` decides its entries. See design/access-proofs.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ..frontend.declarations.policies import READ, WRITES
from ..frontend.program import Program, bare_name, per_program, slots_of
from ..frontend.source import Span
from ..resolve.code.bodies import Body

ANONYMOUS = "anonymous"
"""Includes all other classes, because anybody can log out."""
USER = "user"
OUTSIDER = "outsider"
FOUNDER = "founder"
ANY_ROLE = "any role"
NOT_ROLES = (ANONYMOUS, USER, OUTSIDER, FOUNDER)

NO_POLICY = "no policy"
IS, OR = " is ", " or "
"""The words in a condition such as `if status is Live or Trial`."""


def route_name(route: Body) -> str:
    return f"{route.cell.name}.{route.name}"


@per_program
def slot_names(program: Program) -> dict[int, str]:
    """Return the name of each of the program's own slots by its id. A shared name has its cell."""
    slots = [
        (cell, slot, bare_name(slot.name))
        for cell in program.all_cells
        for slot in slots_of(cell).values()
        if cell.kind != "test" and not program.is_generated(slot.name)
    ]
    counts = Counter(name for _, _, name in slots)
    return {
        id(slot): name if counts[name] == 1 else f"{cell.name}.{name}" for cell, slot, name in slots
    }


class Grant(NamedTuple):
    """A class of callers who have an access if all `conditions` hold: `member (own author)`."""

    who: str
    conditions: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.who} ({'; '.join(self.conditions)})" if self.conditions else self.who

    @property
    def rank(self) -> int:
        """Its place in a list. Callers from outside come first, where a reviewer sees them."""
        return (*NOT_ROLES, self.who).index(self.who)

    def covers(self, other: Grant) -> bool:
        """Return whether this allows all that `other` does."""
        needed = set(self.conditions) - {NO_POLICY}
        if self.who == ANY_ROLE and other.who not in (*NOT_ROLES, ANY_ROLE):
            needed = {x for x in needed if not x.startswith("not ") or x == f"not {other.who}"}
        elif self.who not in (other.who, ANONYMOUS):
            is_narrower = self.who == USER and other.who != ANONYMOUS
            if not (is_narrower or (self.who, other.who) == (OUTSIDER, FOUNDER)):
                return False
        return all(any(_implies(known, x) for known in other.conditions) for x in needed)


def _implies(known: str, needed: str) -> bool:
    """Return whether a condition is another one, or allows fewer values of the same field."""
    test, _, allowed = known.partition(IS)
    other_test, _, named = needed.partition(IS)
    if test.startswith("if ") and allowed and named:
        values, others = set(allowed.split(OR)), set(named.split(OR))
        if other_test == test.replace("if", "unless", 1):
            return values.isdisjoint(others)
        return other_test == test and values <= others
    return known == needed


class Entry(NamedTuple):
    """One grant of an operation on a slot. Without a `route`, the slot's policies allow it.

    `location` is the code that makes the access, or a policy.
    """

    route: str
    slot: str
    operation: str
    grant: Grant
    location: Span | None = None

    @property
    def subject(self) -> tuple[str, str, str]:
        return self.route, self.slot, self.operation


class Line(NamedTuple):
    """The operations of one route and slot that have the same grants."""

    route: str
    slot: str
    operations: tuple[str, ...]
    grants: tuple[Grant, ...]


class AccessTable:
    """A set of entries, none of which covers another. Each of `slots` has all its operations."""

    def __init__(self, entries: Iterable[Entry], slots: Iterable[str] = ()) -> None:
        self._by_subject: dict[tuple[str, str, str], list[Entry]] = {
            ("", slot, operation): [] for slot in slots for operation in (READ, *WRITES)
        }
        for entry in entries:
            if not self.allows(entry):
                others = self._by_subject.get(entry.subject, [])
                kept = [other for other in others if not entry.grant.covers(other.grant)]
                self._by_subject[entry.subject] = [*kept, entry]

    def __iter__(self) -> Iterator[Entry]:
        for subject in sorted(self._by_subject, key=_order_of_subject):
            yield from sorted(self._by_subject[subject], key=lambda x: _order_of_grant(x.grant))

    def grants(self, route: str, slot: str, operation: str) -> tuple[Grant, ...]:
        entries = self._by_subject.get((route, slot, operation), ())
        return tuple(sorted((entry.grant for entry in entries), key=_order_of_grant))

    def allows(self, entry: Entry) -> bool:
        return any(grant.covers(entry.grant) for grant in self.grants(*entry.subject))

    def beyond(self, other: AccessTable) -> list[Entry]:
        """Return the entries that another table does not allow."""
        return [entry for entry in self if not other.allows(entry)]

    def lines(self) -> list[Line]:
        """Return the lines of the policies and then those of the routes, each in name order."""
        operations: dict[tuple[str, str, tuple[Grant, ...]], list[str]] = {}
        for route, slot, operation in sorted(self._by_subject, key=_order_of_subject):
            grants = self.grants(route, slot, operation)
            operations.setdefault((route, slot, grants), []).append(operation)
        return [
            Line(route, slot, tuple(names), grants)
            for (route, slot, grants), names in operations.items()
        ]


def _order_of_subject(subject: tuple[str, str, str]) -> tuple[str, str, int, str]:
    route, slot, operation = subject
    return route, slot, (READ, *WRITES, operation).index(operation), operation


def _order_of_grant(grant: Grant) -> tuple[int, Grant]:
    return grant.rank, grant
