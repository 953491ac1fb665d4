"""Finds the protected values that an entry point gives to a possibly wider audience.

    notes.set(id, { owner: req.user, title })
    activity.set(next_id(), "{title} was added")        copies notes.title to activity

A value counts if it is read from a slot with a read policy, or also stored in one. Its audience is
no wider if each condition for reading the source follows from one for reading the target. The rows
that a call looks up, or selects by a tenant or a parent, count as those of the target's tenant.

A copy has a direction: with a stricter policy, `activity` is still not the source of `notes`.
"""

from collections.abc import Iterator
from functools import cache, reduce
from typing import NamedTuple

from ...flow import values as v
from ...flow.trace import Sink, Trace, all_hold
from ...flow.typed_values import any_request, as_number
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


Alternatives = frozenset[str]
"""The digests of the operands of a condition's `||`."""


class CopyFinder:
    """The audiences of the rows of one program."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._tenant = tenant_of(program)
        self._readers = cache(self._find_readers)
        self._meaning = cache(self._find_meaning)
        self._links = {
            (id(key.slot), key.path) for cell in program.all_cells for key in foreign_keys(cell)
        }

    def copies_in(self, trace: Trace) -> Iterator[Copy]:
        tests = [*trace.filters, *map(v.negation, trace.requirements)]
        stored = self._stored_arguments(trace)
        for position, sink in enumerate(trace.sinks):
            ids = self._ids_in(sink)
            confined = trace.confined.union(self._selected([*tests, all_hold(sink.path)]))
            keys = [sink.rows[0].key] if sink.is_stored else []
            for part in (*v.leaves(sink.value), *keys):
                exposed = set()
                for shown in part.shows:
                    for at, (row, name, _) in stored.get(shown, [(position, shown)]):
                        # A later row that has the id of this one only refers to it.
                        if row is None or (at > position and shown in ids):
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

    def _stored_arguments(self, trace: Trace) -> dict[Origin, list[tuple[int, Origin]]]:
        """Return the fields that store each part of the request, with the positions of their sinks.

        Once a protected field has an argument as it is, one that mentions it is just a copy.
        """
        stored: dict[Origin, list[tuple[int, Origin]]] = {}
        protected = set[Origin]()
        for position, sink in enumerate(trace.sinks):
            if not sink.is_stored:
                continue
            plain = set[Origin]()
            for name, part in (sink.value.fields or {VALUE: sink.value}).items():
                arguments = {origin for origin in part.shows if origin.row is None}
                if _is_composed(part):
                    arguments -= protected
                else:
                    plain |= arguments
                for argument in arguments:
                    stored.setdefault(argument, []).append((position, Origin(sink.rows[0], name)))
            if plain and self._readers(sink.rows[0]):
                protected |= plain
        return stored

    def _ids_in(self, sink: Sink) -> set[Origin]:
        """Return the arguments that identify an updated protected row, or one that it refers to."""
        if not (sink.is_stored and self._readers(row := sink.rows[0])):
            return set()
        ids = [part for name, part in (sink.value.fields or {}).items() if self._refers(row, name)]
        if any(origin.row and is_same_row(origin.row, row) for origin in sink.value.shows):
            ids.append(row.key)
        return {origin for origin in v.shown_by(ids) if origin.row is None}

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
        same_slot = (x for x in sink.rows if x.name == source.name)
        if any(is_same_row(source, x) or source.value is x.value for x in same_slot):
            return False
        readers = set[Alternatives]().union(*map(self._readers, sink.rows))
        if (readers or is_key) and self._refers(source, name):
            return False  # In a key or among protected rows, an id is how one refers to another.
        conditions = self._readers(source, in_tenant)
        return not all(any(held <= needed for held in readers) for needed in conditions)

    def _find_readers(self, row: Row, among_members: bool = False) -> set[Alternatives]:
        """Return the conditions under which a caller, or a member, reads a row."""
        policies = restricting(self._program, row.slot)
        policies = [x for x in policies if not (among_members and x.node.of_tenant)]
        conditions = policy_conditions(self._program, row, policies)
        tests = [*v.parts_of("&&", condition) for condition in conditions]
        facts = self._of_members(row) if among_members else set()
        facts.add(v.negation(v.equality(row.value, v.UNIT)).digest)  # The row exists.
        return {self._alternatives(test) for test in tests if not _follows(test, facts)}

    def _alternatives(self, test: Value) -> Alternatives:
        return frozenset(map(self._meaning, _operands(test)))

    def _find_meaning(self, value: Value) -> str:
        """Return a digest that is the same for `key[0]` and for that part of a written key."""
        match value.operator, value.operands:
            case ".[]()", (Value(operator="list", operands=parts), index):
                if (at := as_number(index)) is not None and at in range(len(parts)):
                    return self._meaning(parts[int(at)])
        meanings = [*map(self._meaning, value.operands)]
        if value.operator in ("==", "&&"):
            meanings.sort()
        return v.digest_of(value.operator, *meanings)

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


def _is_composed(value: Value) -> bool:
    """Return whether a value is a sentence, or is computed from several fields or arguments."""
    if value.operator in ("if", "either"):
        return any(map(_is_composed, value.operands[-2:]))
    is_one_value = value.operator.startswith(("sent ", ".")) or value.fields or value.item
    return value.operator == "interpolation" or (len(value.shows) > 1 and not is_one_value)


def _operands(test: Value) -> Iterator[Value]:
    """Yield the operands of a test's `||`, or else the test."""
    return map(v.negation, v.parts_of("&&", v.negation(test)))


def _follows(test: Value, facts: set[str]) -> bool:
    """Return whether a test, or one operand of its `||`, is among some facts."""
    return test.digest in facts or any(operand.digest in facts for operand in _operands(test))
