"""Which databases hold a row, also while rows are moving. No I/O.

The hash, the ring and the form of `Placement.value` are a stored format.
"""

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import cached_property, lru_cache
from typing import Any

from ...core.backends.placement import IN_FIRST, REFERENCE, SHARDED
from ...core.model.query import EQUAL, is_shard_column
from ...core.node.database_url import FIRST
from ...core.protocols.hash_ring import HashRing
from ...core.protocols.ring_hash import segment_of
from ...core.storage.index_ranges import IndexRange
from ...core.storage.interface import KeyRange
from ...core.storage.rows import Key
from ...core.txn.machines.arrivals import entity_of
from ...core.txn.machines.entity_state_machine import SINCE
from ...core.txn.outbox.job_outbox import ATTEMPTS, OUTBOX
from ...core.values.slot_keys import unescaped
from ...core.values.tuple_keys import encode_key, first_component, fits

Names = tuple[str, ...]

_RING_POINTS = 1_024
"""The points of each database on the ring. They keep its share within 5 % of the mean."""
_JOB_SEGMENT = re.compile(r"\.@([0-9a-f]{3})\.[^.]*$")


@lru_cache(maxsize=1 << 16)
def shard_key(key: str) -> str:
    """Return the string by which a key is placed: itself, or a tuple key's first component."""
    while (first := first_component(key)) is not None:
        key = str(first[1])
    return unescaped(key)


def job_mark(mark: str, beside: str) -> str:
    """Return the end of the key of a job that is to be placed like the key `beside`."""
    return f"@{segment_of(shard_key(beside)):03x}.{mark}"


def _segment(table: str, key: str) -> int | None:
    """Return the segment of a row of a sharded table, or None if it stays in the first database."""
    if table.endswith((OUTBOX, ATTEMPTS)):
        found = _JOB_SEGMENT.search(key)
        return None if found is None else int(found[1], 16)
    return segment_of(shard_key(entity_of(key) if table.endswith(SINCE) else key))


def key_of_range(wanted: KeyRange) -> str | None:
    """Return a key that is placed like all keys of a range, if they share a first component."""
    if wanted.among:
        return min(wanted.among) if len(set(map(shard_key, wanted.among))) == 1 else None
    after, before = wanted.after, wanted.before
    if not (isinstance(after, str) and isinstance(before, str)):
        return None
    first = first_component(after)
    return after if first is not None and before <= f"{first[0]}!" else None


def key_of_entries(wanted: IndexRange, shard_fields: Collection[str]) -> str | None:
    """Return a key that is placed like all rows in a range of an index, if it fixes that."""
    for number, op, value in wanted.conditions:
        if op == EQUAL and number < wanted.fixed:
            column = wanted.index.columns[number]
            if is_shard_column(column.text, shard_fields) and fits(value, column.spec.type):
                return encode_key([value])
    return None


def in_order(*groups: Names) -> Names:
    """Return the databases of all groups, in the order in which they are locked."""
    return tuple(sorted({*group for group in groups}, key=int))


@dataclass(frozen=True)
class Layout:
    """The databases on the ring, and the kind of each table that is not only in the first."""

    databases: Names
    tables: Mapping[str, str]

    @cached_property
    def ring(self) -> HashRing:
        return HashRing.of(self.databases, _RING_POINTS)

    @cached_property
    def _owners(self) -> tuple[Names, ...]:
        return self.ring.table(1)

    def kind(self, table: str) -> str:
        return self.tables.get(table, IN_FIRST)

    def owner(self, key: str) -> str:
        """Return the database of a key in the slots that are sharded."""
        return self._owners[segment_of(shard_key(key))][0]

    def holders(self, table: str, key: Key | None) -> Names:
        """Return the databases that have a row, or with None any row of a table."""
        kind = self.kind(table)
        if kind == IN_FIRST:
            return (FIRST,)
        if kind == REFERENCE or key is None:
            return self.databases
        segment = _segment(table, key)
        return (FIRST,) if segment is None else self._owners[segment]

    def with_tables(self, kinds: Mapping[str, str]) -> Layout:
        tables = {**self.tables, **kinds}
        return Layout(self.databases, {k: v for k, v in tables.items() if v != IN_FIRST})


@dataclass(frozen=True)
class Placement:
    """The `current` layout, and the `target` to which rows are moving, if any.

    `number` grows with each change. `identities` and `addresses` describe every database that has
    ever been a member, by name. The identity of a database that is about to join is in `joining`,
    and nodes try to reach it until the time `join_deadline`. An address is only a place to look.
    """

    number: int
    identities: Mapping[str, str]
    addresses: Mapping[str, str]
    current: Layout
    target: Layout | None = None
    joining: Mapping[str, str] = field(default_factory=dict)
    join_deadline: int = 0

    @classmethod
    def of(cls, value: Mapping[str, Any]) -> Placement:
        """Decode a stored value."""
        current, target = (
            one and Layout(tuple(one["databases"]), one["tables"])
            for one in (value["current"], value["target"])
        )
        joining = value.get("joining", {}), value.get("join_deadline", 0)
        return cls(
            value["number"], value["identities"], value["addresses"], current, target, *joining
        )

    def value(self) -> dict[str, Any]:
        """Return the stored value."""
        current, target = (
            one and {"databases": list(one.databases), "tables": dict(one.tables)}
            for one in (self.current, self.target)
        )
        names = {"identities": dict(self.identities), "addresses": dict(self.addresses)}
        joining = {"joining": dict(self.joining), "join_deadline": self.join_deadline}
        return {"number": self.number, **names, **joining, "current": current, "target": target}

    @property
    def all_identities(self) -> dict[str, str]:
        """The identities of former, present and joining members, by name."""
        return {**self.joining, **self.identities}

    @property
    def final(self) -> Layout:
        return self.target or self.current

    @cached_property
    def members(self) -> Names:
        """The databases that are in use."""
        return in_order(self.current.databases, self.final.databases)

    def is_reference(self, table: str) -> bool:
        """Return whether any database of the current layout can answer a read of a table."""
        return self.current.kind(table) == REFERENCE

    def is_sharded(self, table: str) -> bool:
        return SHARDED in (self.current.kind(table), self.final.kind(table))

    def sources(self, table: str, key: Key | None) -> Names:
        """Return the databases of which at most one has a row, its final one first.

        With None, return those that together have each row once. Not for reference tables.
        """
        found = self.current.holders(table, key)
        if self.target is None or self.target.kind(table) == REFERENCE:
            return found
        return tuple(dict.fromkeys(self.target.holders(table, key) + found))

    def destinations(self, table: str, key: Key) -> Names:
        """Return the databases in which a write stores a row."""
        is_copied = self.final.kind(table) == REFERENCE
        return self.members if is_copied else self.final.holders(table, key)
