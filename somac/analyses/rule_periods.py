"""Recognizes a rule against overlapping periods, whose check reads only a row's neighbours.

    for a in stays, b in stays where a.room == b.room && a.id != b.id {
        a.end <= b.start || b.end <= a.start
    }

has the group `room`, the identity `id`, and periods from `start` up to but excluding `end`.
See design/schemas.md.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite, walk
from ..frontend.expansion.builtin_types import formatted_types, tuple_key
from ..frontend.program import Program
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..resolve.data_flow.rule_reads import Read, RuleReads, builtin_of

_NEGATED = {"==": "!=", "!=": "==", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}

Member = str | int | None
"""A field of a row, a component of its tuple key, or with None its whole key."""


class Periods(NamedTuple):
    """A rule that is violated by two rows of a group that overlap and differ in their `identity`.

    `partners` is the read of the second row. `pair_tests` has the truth that each test of both
    rows has in a violation, by the id of its node. If it `has_filter`, other tests exempt rows.
    `row_tests` are those of them that leave a field of the first row several values.
    """

    partners: Read
    group: tuple[str | int, ...]
    identity: Member
    start: str
    end: str
    includes_end: bool
    is_open_ended: bool
    pair_tests: dict[int, bool]
    has_filter: bool
    row_tests: tuple[n.Node, ...]


class _Operand(NamedTuple):
    """A member of the first (0) or the second (1) row."""

    row: int
    member: Member


class _Bound(NamedTuple):
    """The test that one row starts before the other ends."""

    start: str
    end: str
    includes_end: bool
    is_open_ended: bool


class _Unrecognized(Exception):
    """The rule has another form."""


def periods_of(program: Program, body: Body, part: RuleReads) -> Periods | None:
    """Return what a part of a rule says about periods, if that is all that it says."""
    partners = next((read for read in part.reads if read.quantifier), None)
    if partners is None or part.effects or part.over not in ("values", "keys"):
        return None
    slot = partners.member
    if any(read.member is not slot for read in part.reads) or len(part.lambdas) != 1:
        return None
    assert isinstance(slot, n.Slot)
    if slot_annotations(program, slot).is_encrypted_on_disk:
        return None
    try:
        return _Violation(program, body, part, slot).periods(partners)
    except _Unrecognized:
        return None


class _Violation:
    """The condition under which two rows violate a rule, as a conjunction of tests."""

    def __init__(self, program: Program, body: Body, part: RuleReads, slot: n.Slot) -> None:
        self._program, self._body, self._slot = program, body, slot
        row_type = slot.type.args[-1] if slot.type.args else None
        record = program.records.get(row_type.name) if row_type and not row_type.optional else None
        if record is None or part.condition is None:
            raise _Unrecognized
        self._fields = {field.name: field.type for field in record.fields}
        self._rows: dict[str, int] = {}
        self._keys: dict[str, int] = {}
        self._has_second_range = False
        self._bind(part.lambdas[0].param, 0, is_key=part.over == "keys")
        self._tests = list(self._conjuncts(part.condition, False))

    def _bind(self, name: str, row: int, is_key: bool) -> None:
        if name in self._rows or name in self._keys:
            raise _Unrecognized
        (self._keys if is_key else self._rows)[name] = row

    def _conjuncts(self, node: n.Node, truth: bool) -> Iterator[tuple[n.Node, bool]]:
        """Yield the tests, each with its truth, that together give a node this truth."""
        builtin, args = builtin_of(self._program, self._body, node)
        match node:
            case n.Unary("!", operand):
                yield from self._conjuncts(operand, not truth)
            case n.Binary(op, left, right) if op == ("&&" if truth else "||"):
                yield from self._conjuncts(left, truth)
                yield from self._conjuncts(right, truth)
            case n.Block((*lookups, n.ExprStmt(last))):
                for lookup in lookups:
                    self._bind_lookup(lookup)
                yield from self._conjuncts(last, truth)
            case _ if builtin == ("any" if truth else "all") and not self._has_second_range:
                self._has_second_range = True
                match args:
                    case (n.Field(n.Name(), "values" | "keys" as items), n.Lambda() as test):
                        self._bind(test.param, 1, is_key=items == "keys")
                        yield from self._conjuncts(test.written, truth)
                    case _:
                        raise _Unrecognized
            case _:
                yield node, truth

    def _bind_lookup(self, statement: n.Node) -> None:
        match statement:
            case n.Let(name, n.Method(n.Name(slot), "get", (n.Name(key),)), None) if (
                key in self._keys and slot not in self._rows and slot not in self._keys
            ):
                self._bind(name, self._keys[key], is_key=False)
            case _:
                raise _Unrecognized

    def periods(self, partners: Read) -> Periods:
        """Raises `_Unrecognized` unless the tests treat both rows alike, and compare periods."""
        pair_tests = [test for test in self._tests if len(self._rows_in(test[0])) == 2]
        group: list[str | int] = []
        identities: list[Member] = []
        bounds: list[tuple[int, _Bound]] = []
        for node, truth in pair_tests:
            if bound := self._bound(node, truth):
                bounds.append(bound)
                continue
            left, op, right = self._comparison(node, truth) or (None, "", None)
            if left is None or right is None or left.member != right.member:
                raise _Unrecognized
            if op == "==" and left.member is not None and self._is_indexable(left.member):
                group.append(left.member)
            elif op in ("!=", "<") and self._identifies(left.member, op):
                identities.append(left.member)
            else:
                raise _Unrecognized
        bounds.sort()
        if len(identities) != 1 or not bounds or bounds != [(0, bounds[0][1]), (1, bounds[0][1])]:
            raise _Unrecognized
        truths = {id(node): truth for node, truth in pair_tests}
        row_tests = [test for test in self._tests if id(test[0]) not in truths]
        has_filter = self._has_filter(row_tests, group)
        # Both rows must have such a value, so the index can keep the exempt rows apart.
        fixed = (self._fixed_field(*test) for test in row_tests)
        members = tuple(dict.fromkeys([*group, *filter(None, fixed)]))
        others = tuple(node for node, _ in row_tests if self._divides_group(node, members))
        return Periods(partners, members, identities[0], *bounds[0][1], truths, has_filter, others)

    # --- tests of both rows -----------------------------------------------------------------------

    def _rows_in(self, node: n.Node) -> set[int]:
        variables = self._rows | self._keys
        names = (name.name for name in walk(node) if isinstance(name, n.Name))
        return {variables[name] for name in names if name in variables}

    def _operand(self, node: n.Node) -> _Operand | None:
        match node:
            case n.Field(n.Name(name), field) if name in self._rows and field in self._fields:
                return _Operand(self._rows[name], field)
            case n.Name(name) if name in self._keys:
                return _Operand(self._keys[name], None)
            case n.Method(n.Name(name), n.INDEX, (n.Int(position), *_)) if name in self._keys:
                is_component = 0 <= position < len(tuple_key(self._slot))
                return _Operand(self._keys[name], position) if is_component else None
        return None

    def _comparison(
        self, node: n.Node, truth: bool
    ) -> tuple[_Operand | None, str, _Operand | None] | None:
        """Return the comparison that holds if a node has some truth, without `>` and `>=`."""
        if not (isinstance(node, n.Binary) and node.op in _NEGATED):
            return None
        op = node.op if truth else _NEGATED[node.op]
        left, right = self._operand(node.left), self._operand(node.right)
        return (right, op.replace(">", "<"), left) if ">" in op else (left, op, right)

    def _bound(self, node: n.Node, truth: bool) -> tuple[int, _Bound] | None:
        """Recognize `a.start < b.end`, also after `b.end == () ||`. Return the row of the start."""
        missing = None
        if isinstance(node, n.Binary) and node.op in ("&&", "||"):
            absence = self._comparison(node.left, truth)
            has_unit = isinstance(node.left, n.Binary) and node.left.right == n.Unit()
            if absence is None or absence[1] != "==" or not has_unit:
                return None
            missing, node = absence[0], node.right
            if missing is None:
                return None
        match self._comparison(node, truth):
            case (_Operand(row, str(start)), "<" | "<=" as op, _Operand(other, str(end)) as last):
                if start == end or row == other or missing not in (None, last):
                    return None
                first_type, last_type = self._fields[start], self._fields[end]
                is_ordered = first_type.name == "Decimal" or self._is_indexable(start)
                if is_ordered and first_type.name == last_type.name and not first_type.optional:
                    return row, _Bound(start, end, op == "<=", missing is not None)
        return None

    def _is_indexable(self, member: str | int) -> bool:
        """Return whether equal values of a member are exactly those with equal index entries."""
        is_field = isinstance(member, str)
        name = self._fields[str(member)].name if is_field else tuple_key(self._slot)[int(member)]
        return name in ("Int", "String", *formatted_types(self._program))

    def _identifies(self, member: Member, op: str) -> bool:
        """Return whether a comparison of a member holds for some order of any two values."""
        if member is None:
            return op == "!=" or not tuple_key(self._slot)
        is_optional = isinstance(member, str) and self._fields[member].optional
        return self._is_indexable(member) and (op == "!=" or not is_optional)

    # --- tests of one row -------------------------------------------------------------------------

    def _has_filter(self, tests: list[tuple[n.Node, bool]], group: list[str | int]) -> bool:
        """Return whether tests exempt any row. Raises `_Unrecognized` if only from one side."""
        by_row: list[list[tuple[n.Node, bool]]] = [[], []]
        has_filter = False
        for node, truth in tests:
            match node:
                case n.Binary("==" | "!=" as op, n.Name(name), n.Unit()) if name in self._rows:
                    if truth == (op == "!="):
                        continue  # the row of a key exists
            rows = self._rows_in(node)
            if len(rows) != 1 or not self._is_simple(node):
                raise _Unrecognized
            has_filter = True
            operands = filter(None, map(self._operand, walk(node)))
            if any(operand.member not in group for operand in operands):  # else both rows agree
                by_row[rows.pop()].append((rewrite(node, self._without_variable), truth))
        first, second = by_row
        if any(test not in second for test in first) or any(test not in first for test in second):
            raise _Unrecognized
        return has_filter

    def _fixed_field(self, node: n.Node, truth: bool) -> str:
        """Return the field to which a simple test of one row leaves only one value, or ""."""
        match node:
            case n.Binary("==" | "!=" as op, n.Field(_, field), constant) if truth == (op == "=="):
                is_fixed = not self._rows_in(constant) and self._fields[field].name != "Float"
                return field if is_fixed else ""
            case n.Field(_, field) if self._fields[field].name == "Bool":
                return "" if self._fields[field].optional else field
        return ""

    def _divides_group(self, node: n.Node, group: tuple[str | int, ...]) -> bool:
        """Return whether a test reads a field of the first row in which a group may differ."""
        fields = (self._operand(part) for part in walk(node) if isinstance(part, n.Field))
        return any(field and field.row == 0 and field.member not in group for field in fields)

    def _is_simple(self, node: n.Node) -> bool:
        """Return whether a test only compares fields with constants, so that it cannot fail."""
        match node:
            case n.Binary("==" | "!=" | "&&" | "||", left, right):
                return self._is_simple(left) and self._is_simple(right)
            case n.Unary("!", operand):
                return self._is_simple(operand)
            case n.Name(name):
                return name in self._program.variants
            case n.Field():
                return self._operand(node) is not None
        return isinstance(node, n.Int | n.Bool | n.Unit) or literal_string(node) is not None

    def _without_variable(self, node: n.Node) -> n.Node:
        return n.Name("") if isinstance(node, n.Name) and node.name in self._rows else node
