"""Finds the protected values that an entry point gives to a possibly wider audience.

    notes.set(id, { owner: req.user, title })
    activity.set(next_id(), "{title} was added")        copies notes.title to activity

A value counts if it is read from a slot with a read policy, or also stored in one. Its audience is
no wider if each condition for reading the source is one for reading the target too.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, reduce
from typing import NamedTuple

from ..flow import values as v
from ..flow.trace import Sink, Trace, all_hold
from ..flow.values import Origin, Row, Value
from ..frontend.declarations.foreign_keys import KEY, VALUE, fields_of, foreign_keys
from ..frontend.declarations.tenant_slots import has_members_policy, tenant_path
from ..frontend.program import Program
from ..resolve.access.policies import restricting
from .slots import any_row, policy_conditions


class Copy(NamedTuple):
    """A `field` of the slot `source` in a sink. `value` says who gets what of it, and when."""

    source: str
    field: str
    sink: Sink
    value: Value


class CopyFinder:
    """The audiences of the rows of one program."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._readers = cache(self._find_readers)
        self._links = {
            (id(key.slot), key.path) for cell in program.all_cells for key in foreign_keys(cell)
        }

    def copies_in(self, trace: Trace) -> Iterator[Copy]:
        stored: dict[Origin, list[Origin]] = {}  # where the parts of the request end up
        for sink in (sink for sink in trace.sinks if sink.is_stored):
            for name, part in (sink.value.fields or {VALUE: sink.value}).items():
                for given in (origin for origin in part.shows if origin.row is None):
                    stored.setdefault(given, []).append(Origin(sink.rows[0], name))
        for sink in trace.sinks:
            keys = [sink.rows[0].key] if sink.is_stored else []
            for part in (*v.leaves(sink.value), *keys):
                origins = (origin for x in part.shows for origin in stored.get(x, [x]))
                exposed = {
                    (x.row.name, x.field)
                    for x in origins
                    if x.row and self._exposes(sink, x.row, x.field, is_key=part in keys)
                }
                for source, name in sorted(exposed):
                    parts = self._deciding_parts(sink)
                    audience = v.outcome(sink.name, all_hold(sink.path), *parts)
                    yield Copy(source, name, sink, v.apply(f"copy {source}.{name}", audience, part))

    def _exposes(self, sink: Sink, source: Row, name: str, is_key: bool) -> bool:
        if any(_is_same_row(source, target) for target in sink.rows):
            return False
        readers = set[str]().union(*map(self._readers, sink.rows))
        is_link = (id(source.slot), name) in self._links
        if (readers or is_key) and (is_link or name in ("id", KEY, tenant_path(source.slot))):
            return False  # In a key or among protected rows, an id is how one refers to another.
        # Rows that refer to each other share their tenant, unless the request names another.
        in_same_tenant = any(map(_has_stored_tenant, sink.rows))
        return not self._readers(source, in_same_tenant) <= readers

    def _find_readers(self, row: Row, ignores_tenant: bool = False) -> frozenset[str]:
        """Return the digests of the conditions under which a caller can read a row."""
        policies = restricting(self._program, row.slot)
        policies = [x for x in policies if not (ignores_tenant and x.node.of_tenant)]
        conditions = policy_conditions(self._program, row, policies)
        return frozenset(x.digest for test in conditions for x in v.parts_of("&&", test))

    def _deciding_parts(self, sink: Sink) -> Iterator[Value]:
        """Yield the parts of a sink's rows on which their read policies depend."""
        for row in sink.rows:
            sample, policies = (
                any_row(self._program, row.slot),
                restricting(self._program, row.slot),
            )
            conditions = policy_conditions(self._program, sample, policies)
            paths = {x.field for test in conditions for x in test.uses if x.row is sample}
            yield from (v.apply(row.name, _part_at(row, path)) for path in sorted(paths))


def _part_at(row: Row, path: str) -> Value:
    """Return a part of a row, or its whole key. `path` has the form of `ForeignKey.path`."""
    fields = fields_of(path)
    return row.key if fields is None else reduce(v.field, fields, row.value)


def _has_stored_tenant(row: Row) -> bool:
    """Return whether only members read a row, of a tenant that is taken from another row."""
    if not has_members_policy(row.slot):
        return False
    origins = _part_at(row, tenant_path(row.slot) or KEY).shows
    return bool(origins) and all(origin.row and origin.row is not row for origin in origins)


def _is_same_row(source: Row, target: Row) -> bool:
    """Return whether a row is stored again, also under an id that is taken from its fields."""
    if source.slot is not target.slot:
        return False
    is_from_row = bool(target.key.shows) and all(x.row is source for x in target.key.shows)
    is_own_id = is_from_row and {x.field for x in target.key.shows} <= {"id", KEY}
    return is_own_id or source.key.digest == target.key.digest or source.value is target.value
