"""Finds what a group key needs of its row if it looks up other rows.

`o => { country: customers[o.customer]?.country, month: date_parts(o.day).month }` has one result
for all orders that agree in `customer` and in `date_parts(day).month`. The store groups by those,
and the lambda then runs once per group, on a row with only that customer and one of those days.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import Effect
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.name_resolution import FoundSlot
from .code import Args
from .columns import ColumnFinder, Path, Term
from .expressions import value_path


class KeyInput(NamedTuple):
    """A value that an index computes from one `field`.

    Without a `path`, any value of the field will do. It `is_key` if it is the argument of a lookup,
    which is in `slot`, or of a helper that reads.
    """

    field: str
    path: Path | None
    is_key: bool = False
    slot: FoundSlot | None = None


Inputs = Iterator[KeyInput | None]
"""None stands for a use of the row by which an index cannot group."""


class KeyInputs:
    """Finds the inputs of the keys of the `agg` at `term`."""

    def __init__(self, columns: ColumnFinder, row: Path, term: Term) -> None:
        self._columns = columns
        self._code = columns.code
        self._row = row
        self._term = term

    def of_rows(self, keys: Args) -> Inputs:
        """Yield the inputs of keys that are given the rows themselves."""
        for key in keys:
            if (name := literal_string(key)) is not None:
                yield self._field(name)
            elif applied := self._columns.applied(self._term.at(key), self._row):
                yield from self._parts(applied)
            else:
                yield None

    def of_mapped(self, record: Term, keys: Args) -> Inputs:
        """Yield the inputs of a `map` to a record literal, whose fields the keys name."""
        members, base = self._columns.written(record)
        names = [literal_string(key) or "" for key in keys]
        is_literal = members and self._code.builtin(record.body, record.node)[0]
        if not (is_literal and all(names)) or (base and not self._is_row(base, base.node)):
            yield None
            return
        yield from (self._field(name) for name in names if name not in members)
        for name, member in members.items():
            if name not in names and self._is_arithmetic(member):  # such as a measure
                yield from (KeyInput(field, None) for field in self._fields_in(member))
            else:
                yield from self._parts(member)

    def _field(self, name: str) -> KeyInput | None:
        path = self._columns.field(self._row, name)
        return path and KeyInput(name, path)

    def _is_row(self, term: Term, node: n.Node) -> bool:
        return (
            isinstance(node, n.Name) and term.bound.get(self._columns.var(term, node)) == self._row
        )

    def _fields_in(self, term: Term) -> list[str]:
        fields = (node for node in walk(term.node) if isinstance(node, n.Field))
        return [field.name for field in fields if self._is_row(term, field.target)]

    def _is_arithmetic(self, term: Term) -> bool:
        """Return whether a term only adds or multiplies fields, and so accepts any values."""
        match term.node:
            case n.Binary("+" | "-" | "*", left, right):
                return all(self._is_arithmetic(term.at(side)) for side in (left, right))
            case n.Field(target):
                return self._is_row(term, target)
        return isinstance(term.node, n.Int)

    def _parts(self, term: Term, is_key: bool = False, key_of: FoundSlot | None = None) -> Inputs:
        """Yield the largest parts of an expression that an index can group by."""
        nodes = list(walk(term.node))
        variables = filter(None, (self._columns.var(term, node) for node in nodes))
        if any(var.origin == "copy" for var in variables):  # which may be one of the row
            yield None
        uses = sum(self._is_row(term, node) for node in nodes)
        if not uses:
            return
        fields = self._fields_in(term)
        # The value of a `return` is not that of the expression around it.
        is_value = isinstance(term.node, n.Expr) and not any(isinstance(x, n.Return) for x in nodes)
        if is_value and len(fields) == uses and len(set(fields)) == 1:
            path = value_path(self._columns, term)
            if path is not None and is_group_key(self._columns, path):
                yield KeyInput(fields[0], path, is_key, key_of)
                return
        if self._is_row(term, term.node):
            yield None
        reads = Effect.READ_SLOT in self._code.effects_at(term.body, term.node)
        operation = self._code.effects.at(term.body, term.node)
        slot = operation.slot if operation and operation.name in ("get", n.INDEX) else None
        for child in children(term.node):
            yield from self._parts(self._in_helper(term, child) or term.at(child), reads, slot)

    def _in_helper(self, call: Term, argument: n.Node) -> Term | None:
        """Return the body of a helper that gets the row as an argument without validating it."""
        callee, args = self._code.helper(call.body, call.node)
        if callee is None or callee.handler is None or not self._is_row(call, argument):
            return None
        position = [id(arg) for arg in args].index(id(argument))
        var = self._code.resolution.scopes(callee).function.variables[position]
        converted = map(self._code.types.conversion, (argument, callee.handler.params[position]))
        if var.writes > 1 or any(converted):
            return None
        return Term(callee, callee.root, {var: self._row})


def is_group_key(columns: ColumnFinder, path: Path) -> bool:
    """Return whether a fold can group by a path."""
    return not path.type.dynamic and bool(columns.group_column(path))
