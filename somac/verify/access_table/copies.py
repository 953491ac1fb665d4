"""Finds the protected values that an entry point gives to a possibly wider audience.

    notes.set(id, { owner: req.user, title })
    activity.set(next_id(), "{title} was added")        copies notes.title to activity

A value counts if it is read from a slot with a read policy, or also stored in one. Its audience is
no wider if each condition for reading the source is one for reading the target too. The rows that
a call looks up, or selects by a tenant or a parent, count as those of the target's tenant.
"""

from collections.abc import Iterator
from functools import cache, reduce
from typing import NamedTuple

from ...flow import values as v
from ...flow.trace import Sink, Trace, all_hold
from ...flow.typed_values import any_request
from ...flow.values import Origin, Row, Value
from ...frontend.declarations.foreign_keys import KEY, VALUE, fields_of, foreign_keys
from ...frontend.declarations.policies import READ
from ...frontend.declarations.tenant_slots import has_members_policy, tenant_path
from ...frontend.program import Program
from ...resolve.access.policies import restricting
from ...resolve.access.tenants import tenant_of
from .operations import evaluator_of
from .slots import policy_conditions, slot_policies, with_consequences
from .writes import is_same_row


class Copy(NamedTuple):
    """A `field` of the slot `source` in a sink. `value` says who gets what of it, and when.

    If it `spans_tenants`, nothing keeps the source's rows to one tenant.
    """

    source: str
    field: str
    spans_tenants: bool
    sink: Sink
    value: Value


class CopyFinder:
    """The audiences of the rows of one program."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._tenant = tenant_of(program)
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
        tests = [*trace.filters, *map(v.negation, trace.requirements)]
        for sink in trace.sinks:
            confined = trace.confined.union(self._selected([*tests, all_hold(sink.path)]))
            keys = [sink.rows[0].key] if sink.is_stored else []
            for part in (*v.leaves(sink.value), *keys):
                exposed = set()
                for shown in part.shows:
                    for row, name, _ in stored.get(shown, [shown]):
                        if row is None:
                            continue
                        spans = self._spans_tenants(row, confined)
                        in_tenant = not spans and _is_for_members(sink, shown)
                        if self._exposes(sink, row, name, part in keys, in_tenant):
                            exposed.add((row.name, name, spans))
                for source, name, spans in sorted(exposed):
                    parts = self._deciding_parts(sink)
                    audience = v.outcome(sink.name, all_hold(sink.path), *parts)
                    value = v.apply(f"copy {source}.{name} {spans}", audience, part)
                    yield Copy(source, name, spans, sink, value)

    def _refers(self, row: Row, name: str) -> bool:
        return (id(row.slot), name) in self._links or name in ("id", KEY, tenant_path(row.slot))

    def _selected(self, tests: list[Value]) -> Iterator[Row]:
        """Yield the rows that some tests select by their tenant, or by a row that they refer to."""
        for test in (*v.parts_of("&&", whole) for whole in tests):
            origins = v.shown_by(test.operands) if test.operator == "==" else ()
            yield from (x.row for x in origins if x.row and self._refers(x.row, x.field))

    def _spans_tenants(self, row: Row, confined: set[Row]) -> bool:
        """Return whether a row of a tenant comes from a listing that may have those of all."""
        rows = [row]  # and those from which its key is computed
        for source in rows:  # grows during iteration
            is_tenant = self._tenant is not None and source.slot is self._tenant.slot
            if source in confined or is_tenant or not tenant_path(source.slot):
                continue
            if source.key.operator == "key":
                return True
            rows += {x.row for x in source.key.shows if x.row}.difference(rows)
        return False

    def _exposes(self, sink: Sink, source: Row, name: str, is_key: bool, in_tenant: bool) -> bool:
        if any(is_same_row(source, x) or source.value is x.value for x in sink.rows):
            return False
        readers = set[str]().union(*map(self._readers, sink.rows))
        if (readers or is_key) and self._refers(source, name):
            return False  # In a key or among protected rows, an id is how one refers to another.
        return not self._readers(source, in_tenant) <= readers

    def _find_readers(self, row: Row, among_members: bool = False) -> frozenset[str]:
        """Return the digests of the conditions under which a caller, or a member, reads a row."""
        policies = restricting(self._program, row.slot)
        policies = [x for x in policies if not (among_members and x.node.of_tenant)]
        conditions = policy_conditions(self._program, row, policies)
        tests = [*v.parts_of("&&", condition) for condition in conditions]
        facts = self._of_members(row) if among_members else set()
        return frozenset(test.digest for test in tests if not _follows(test, facts))

    def _of_members(self, row: Row) -> set[str]:
        """Return the digests of the tests that hold for each member of a row's tenant."""
        if self._tenant is None or (path := tenant_path(row.slot)) is None:
            return set()
        args = [any_request(), _part_at(row, path)]
        test, role = (
            evaluator_of(self._program, Trace()).call(body, args)
            for body in (self._tenant.test, self._tenant.role)
        )
        facts = (test, v.negation(v.equality(role, v.UNIT)))
        return {x.digest for fact in facts for x in with_consequences(fact)}

    def _deciding_parts(self, sink: Sink) -> Iterator[Value]:
        """Yield the parts of a sink's rows on which their read policies depend."""
        for row in sink.rows:
            policies = slot_policies(self._program)[id(row.slot)]
            origins = (*test.uses for test in policies.conditions(READ))
            paths = {origin.field for origin in origins if origin.row is policies.row}
            yield from (v.apply(row.name, _part_at(row, path)) for path in sorted(paths))


def _part_at(row: Row, path: str) -> Value:
    """Return a part of a row, or its whole key. `path` has the form of `ForeignKey.path`."""
    fields = fields_of(path)
    return row.key if fields is None else reduce(v.field, fields, row.value)


def _is_for_members(sink: Sink, origin: Origin) -> bool:
    """Return whether a value stays in a tenant. Its guests may see what a member sends to them."""
    stays = has_members_policy if origin.row else tenant_path
    return any(stays(row.slot) for row in sink.rows)


def _follows(test: Value, facts: set[str]) -> bool:
    """Return whether a test, or one operand of its `||`, is among some facts."""
    operands = map(v.negation, v.parts_of("&&", v.negation(test)))
    return test.digest in facts or any(operand.digest in facts for operand in operands)
