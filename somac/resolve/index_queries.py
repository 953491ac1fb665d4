"""Extraction of indexable queries from pipelines over a slot's values.

`orders.values |> filter(o => o.customer == c && o.total > 5)` has two column predicates. This
module decides which predicates an index can evaluate, for the generated code, `soma explain` and
`soma check`. They are the leading conditions of the lambda whose other operand is the same for all
rows and can be evaluated once with no observable difference. The rest of the lambda is applied to
the rows found.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.builtins import Effect, builtins_with
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program, sections
from ..frontend.slot_operations import HIDDEN_FIELDS, OPERATIONS
from .bodies import Body
from .call_syntax import calls, literal_string, pipe_parts
from .name_resolution import BuiltinCall, FoundSlot, Resolution, resolve
from .pagination import is_offset
from .scopes import Scopes

if TYPE_CHECKING:
    from somart.model.query import Columns

INDEXED = "indexed"
"""The slot property that declares an index."""

EQUAL = "=="
RANGES = ("<", "<=", ">", ">=")
STATE_OF = "state of "
"""Duplicated from `somart/model/query.py`, because importing that takes longer than checking a
program. A test keeps the two in sync.
"""

_FILTERS = frozenset({"filter", "find", "any", "count"})
_FEW = frozenset({"find", "any"})
"""The filters that stop at the first matching row."""
_FIRST = frozenset({"top", "take", "first"})
_TURNED = {"==": "==", "<": ">", ">": "<", "<=": ">=", ">=": "<="}
_STATE_READS = builtins_with(Effect.READ_STATE)


class ColumnPredicate(Frozen):
    """The predicate `column op value`, where `value` is an expression."""

    column: str
    op: str
    value: n.Expr


class SlotQuery(Frozen):
    """A query for the rows of `slot` that the expression `read` reads.

    `few` means that the consumer may stop early, and changes nothing before it does.
    """

    slot: FoundSlot
    read: n.Node
    conditions: tuple[ColumnPredicate, ...]
    few: bool = False

    @property
    def columns(self) -> Columns:
        """The columns of the index that serves the query."""
        from somart.model.query import index_columns_for

        return index_columns_for((query.column, query.op) for query in self.conditions)


class TopNQuery(Frozen):
    """A query for the first rows in some order: `… |> sort_by(order) |> top(most)`.

    `test` is the filter's lambda, which `conditions` cover completely. `node` is the callee node of
    the last call. If `most` is None the call is `first()`, which returns the row itself.

    With `… |> drop(skip) |> top(most)`, `node` is the call before `drop`, and the query is for as
    many rows as those two calls need.
    """

    slot: FoundSlot
    read: n.Node
    node: n.Node
    most: n.Expr | None
    test: n.Lambda | None
    conditions: tuple[ColumnPredicate, ...]
    order: str = ""
    descending: bool = False
    skip: n.Expr | None = None

    @property
    def columns(self) -> Columns:
        """The columns of the index that serves the query."""
        from somart.model.query import index_columns_for

        return index_columns_for(
            ((query.column, query.op) for query in self.conditions), self.order
        )


class GroupCountQuery(Frozen):
    """A query for the number of rows per value: `… |> agg(column, "column:count")`."""

    slot: FoundSlot
    read: n.Node
    node: n.Node
    column: str

    @property
    def columns(self) -> Columns:
        """The columns of the index that serves the query."""
        return (self.column,)


IndexQuery = SlotQuery | TopNQuery | GroupCountQuery


class _FilteredScan(NamedTuple):
    """`slot.values |> filter(test)`, where `conditions` cover `test` completely."""

    slot: FoundSlot
    read: n.Expr
    test: n.Lambda
    conditions: tuple[ColumnPredicate, ...]


class QueryAnalysis:
    """The indexable queries of a program."""

    def __init__(self, resolution: Resolution) -> None:
        self.resolution = resolution
        self._known: dict[int, tuple[IndexQuery, ...]] = {}
        self._columns: dict[int, dict[Columns, None]] | None = None

    def of(self, body: Body) -> tuple[IndexQuery, ...]:
        """Return the queries of one body."""
        found = self._known.get(id(body.root))
        if found is None:
            is_indexable = body.cell.kind != "test" and body.kind != "guard" and not body.native
            found = tuple(QueryFinder(self.resolution, body).find()) if is_indexable else ()
            self._known[id(body.root)] = found
        return found

    def late(self, body: Body) -> Iterator[tuple[n.Node, n.Expr]]:
        """Yield each full scan with a condition that could use an index if it came first."""
        if body.cell.kind != "test" and not body.native:
            yield from QueryFinder(self.resolution, body).late()

    def indexes(self, slot: n.Slot) -> tuple[Columns, ...]:
        """Return the columns of a slot's indexes: the declared ones, then those queries need."""
        if self._columns is None:
            self._columns = {}
            for body in self.resolution.bodies():
                for query in self.of(body):
                    self._columns.setdefault(id(query.slot[1]), {})[index_of(query)] = None
        return tuple(dict.fromkeys((*declared_indexes(slot), *self._columns.get(id(slot), ()))))


def declared_indexes(slot: n.Slot) -> tuple[Columns, ...]:
    """Return a slot's declared indexes, as in `[indexed(customer), indexed(customer, due)]`."""
    found = []
    for prop in slot.properties:
        names = [arg.value for arg in prop.args if isinstance(arg, n.Str)]
        if prop.name == INDEXED and names and all(map(_is_column, names)):
            found.append(tuple(names))
    return tuple(found)


def index_of(query: IndexQuery) -> Columns:
    """Return the columns of the index that serves a query.

    This is a declared index if the query tests all its columns for equality, or else an implicit
    one.
    """
    if not isinstance(query, SlotQuery):
        return query.columns
    from somart.model.query import best_declared_index

    return best_declared_index(
        [(one.column, one.op) for one in query.conditions], declared_indexes(query.slot[1])
    )


def analyze_queries(program: Program) -> QueryAnalysis:
    """Return the program's query analysis, which is cached on the program."""
    found = program.analyses.get(QueryAnalysis)
    if not isinstance(found, QueryAnalysis):
        found = program.analyses[QueryAnalysis] = QueryAnalysis(resolve(program))
    return found


class QueryFinder:
    """Finder of the queries in one body."""

    def __init__(self, resolution: Resolution, body: Body) -> None:
        self.resolution = resolution
        self.body = body
        self.scopes: Scopes = resolution.scopes(body)

    def find(self) -> Iterator[IndexQuery]:
        nodes = self.resolution.nodes(self.body)
        taken: set[int] = set()
        for name, args, node in calls(nodes):
            if name in _FIRST and (first := self._top_n(name, args, node)) is not None:
                taken |= {id(inner) for arg in args for inner in walk(arg)}
                yield first
            elif name == "agg" and (tally := self._group_count(name, args, node)) is not None:
                yield tally
            elif name in _FILTERS and id(node) not in taken:
                filtered = self._filtered(name, args, node)
                if filtered is not None:
                    yield filtered
        for node in nodes:
            if isinstance(node, n.For) and (filtered := self._loop(node)) is not None:
                yield filtered

    def late(self) -> Iterator[tuple[n.Node, n.Expr]]:
        """Yield each filter that scans all rows only because its indexable condition is not first
        in the lambda, with that condition.
        """
        for name, args, node in calls(self.resolution.nodes(self.body)):
            slot = self._values(args[0]) if name in _FILTERS and len(args) == 2 else None
            test = args[1] if slot is not None else None
            if slot is None or not isinstance(test, n.Lambda) or _expression(test) is None:
                continue
            if self._filtered(name, args, node) is None and self._is_builtin(node, name, args):
                parts = list(conjuncts(_expression(test) or test))
                found = (part for part in parts[1:] if self._condition(part, test, slot))
                if (condition := next(found, None)) is not None:
                    yield node, condition

    # --- Query forms ------------------------------------------------------------------------------

    def _filtered(self, name: str, args: Sequence[n.Expr], node: n.Node) -> SlotQuery | None:
        slot = self._values(args[0]) if len(args) == 2 else None
        if slot is None or not self._is_builtin(node, name, args):
            return None
        test = args[1]
        if not isinstance(test, n.Lambda) or (condition := _expression(test)) is None:
            return None
        if self.scopes.functions[id(test)].copies:
            return None
        conditions, _ = self._conditions(condition, test, slot)
        quiet = self._is_pure(condition)
        if not quiet:  # The lambda may change the state of later rows.
            conditions = tuple(c for c in conditions if not c.column.startswith(STATE_OF))
        return self._query(slot, args[0], conditions, few=quiet and name in _FEW)

    def _loop(self, node: n.For) -> SlotQuery | None:
        """Match `for x in s.values { if … { … return … } }`, which has no effect until it exits."""
        slot = self._values(node.iterable)
        only = node.body.statements[0] if len(node.body.statements) == 1 else None
        if slot is None or not isinstance(only, n.If) or only.otherwise is not None:
            return None
        last = only.then.statements[-1] if only.then.statements else None
        if not isinstance(last, n.Return | n.Break) or not self._is_pure(only.condition):
            return None
        if any(isinstance(inner, n.Continue) for inner in walk(only.then)):
            return None
        conditions, _ = self._conditions(only.condition, node, slot)
        return self._query(slot, node.iterable, conditions, few=True)

    def _query(
        self, slot: FoundSlot, read: n.Node, conditions: tuple[ColumnPredicate, ...], few: bool
    ) -> SlotQuery | None:
        return SlotQuery(slot, read, conditions, few) if conditions else None

    def _top_n(self, name: str, args: Sequence[n.Expr], node: n.Node) -> TopNQuery | None:
        wanted = 1 if name == "first" else 2
        if len(args) != wanted or not self._is_builtin(node, name, args):
            return None
        most = args[1] if wanted == 2 else None
        if most and not (isinstance(most, n.Int | n.Name) and self._is_row_independent(most, None)):
            return None
        source, skip = args[0], None
        dropped = self._call(source, "drop") if most else None
        if dropped is not None and len(dropped) == 2 and is_offset(self.scopes, dropped[1]):
            source, skip = dropped
            node = source.right if isinstance(source, n.Pipe) else source
        rows, order, descending = self._order(source)
        if rows is None:
            return None
        slot, read = self._values(rows), rows
        test: n.Lambda | None = None
        conditions: tuple[ColumnPredicate, ...] = ()
        if slot is None:
            found = self._filter(rows)
            if found is None:
                return None
            slot, read, test, conditions = found
        if not (order or conditions):
            return None  # No index would help.
        return TopNQuery(slot, read, node, most, test, conditions, order, descending, skip)

    def _group_count(
        self, name: str, args: Sequence[n.Expr], node: n.Node
    ) -> GroupCountQuery | None:
        column, *measures = [literal_string(arg) for arg in args[1:]] or [None]
        if column is None or not _is_column(column) or set(measures) != {f"{column}:count"}:
            return None
        slot = self._values(args[0])
        if slot is None or not self._is_builtin(node, name, args):
            return None
        return GroupCountQuery(slot, args[0], node, column)

    def _order(self, rows: n.Expr) -> tuple[n.Expr | None, str, bool]:
        """Return a `sort_by`'s rows, column and direction. The rows are None if no index fits."""
        found = self._call(rows, "sort_by")
        if found is None:
            return rows, "", False
        texts = [literal_string(arg) for arg in found[1:]]
        if not texts or len(texts) > 2 or not _is_column(texts[0]) or texts[1:] not in _DIRECTIONS:
            return None, "", False
        return found[0], texts[0] or "", texts[1:] == ["desc"]

    def _filter(self, rows: n.Expr) -> _FilteredScan | None:
        """Match a filter whose lambda consists only of indexable conditions."""
        args = self._call(rows, "filter")
        if args is None or len(args) != 2:
            return None
        slot, test = self._values(args[0]), args[1]
        if slot is None or not isinstance(test, n.Lambda):
            return None
        condition = _expression(test)
        if condition is None or self.scopes.functions[id(test)].copies:
            return None
        conditions, complete = self._conditions(condition, test, slot)
        states = any(query.column.startswith(STATE_OF) for query in conditions)
        return _FilteredScan(slot, args[0], test, conditions) if complete and not states else None

    def _call(self, node: n.Expr, wanted: str) -> tuple[n.Expr, ...] | None:
        """Return the arguments if `node` is a plain or piped call of the builtin `wanted`."""
        parts = pipe_parts(node) if isinstance(node, n.Pipe) else None
        if isinstance(node, n.Call):
            parts = node, node.name, node.args
        if parts is None or parts[1] != wanted or not self._is_builtin(*parts):
            return None
        return parts[2]

    def _is_builtin(self, node: n.Node, name: str, args: Sequence[n.Expr]) -> bool:
        return isinstance(self.resolution.call(self.body, node, name, args), BuiltinCall)

    def _values(self, node: n.Expr) -> FoundSlot | None:
        """Return the slot if `node` is `slot.values`."""
        if not isinstance(node, n.Field | n.Method) or node.name != "values":
            return None
        return self.resolution.slot(self.body, node.target)

    # --- Conditions -------------------------------------------------------------------------------

    def _conditions(
        self, condition: n.Expr, over: n.Lambda | n.For, slot: FoundSlot
    ) -> tuple[tuple[ColumnPredicate, ...], bool]:
        """Return the leading indexable conditions, and whether they are the whole condition."""
        found: list[ColumnPredicate] = []
        for part in conjuncts(condition):
            query = self._condition(part, over, slot)
            if query is None:
                return tuple(found), False
            found.append(query)
        return tuple(found), True

    def _condition(
        self, part: n.Expr, over: n.Lambda | n.For, slot: FoundSlot
    ) -> ColumnPredicate | None:
        if not isinstance(part, n.Binary) or part.op not in (EQUAL, *RANGES):
            return None
        for row, value, op in (
            (part.left, part.right, part.op),
            (part.right, part.left, _TURNED[part.op]),
        ):
            column = self._column(row, over, slot)
            if column is not None and self._is_row_independent(value, over):
                if column.startswith(STATE_OF) and op != EQUAL:
                    return None
                return ColumnPredicate(column, op, value)
        return None

    def _column(self, node: n.Expr, over: n.Lambda | n.For, slot: FoundSlot) -> str | None:
        """Return the column for `x.customer` or `get_status(x.id)`, where `over` binds `x`."""
        if isinstance(node, n.Call) and node.name == "get_status" and len(node.args) == 1:
            own = slot[0] is self.body.cell and bool(sections(slot[0], n.Machine))
            field = self._column(node.args[0], over, slot)
            if not own or field is None or not self._is_builtin(node, node.name, node.args):
                return None
            return None if field.startswith(STATE_OF) else f"{STATE_OF}{field}"
        if not isinstance(node, n.Field) or not _is_column(node.name):
            return None
        var = self.scopes.var(node.target)
        return node.name if var is not None and var is self.scopes.var(over) else None

    def _is_row_independent(self, value: n.Expr, over: n.Lambda | n.For | None) -> bool:
        """Return whether `value` is the same for all rows and has no side effects."""
        loop = None if over is None else self.scopes.var(over)
        for node in walk(value, self.scopes.runs):
            var = self.scopes.var(node)
            if isinstance(node, n.Name) and (var is None or var is loop):
                return False
            indexes = isinstance(node, n.Method) and node.name == n.INDEX
            if not (indexes or isinstance(node, _FREE)) or not self._is_pure_node(node):
                return False
            if isinstance(node, n.Field) and self.resolution.slot(self.body, node.target):
                return False
            if isinstance(node, n.Call) and node.name in _STATE_READS:
                return False
        return True

    def _is_pure(self, condition: n.Expr) -> bool:
        """Return whether `condition` neither changes anything nor calls anything that might."""
        return all(self._is_pure_node(node) for node in walk(condition, self.scopes.runs))

    def _is_pure_node(self, node: n.Node) -> bool:
        if isinstance(node, n.Pipe | n.Lambda | n.Emit | n.Later | n.PythonCall | n.Try):
            return False
        if isinstance(node, n.Field | n.Method):
            operation = OPERATIONS.get(node.name)
            slot = self.resolution.slot(self.body, node.target)
            return slot is None or operation is None or not operation.writes
        if not isinstance(node, n.Call):
            return True
        target = self.resolution.call(self.body, node, node.name, node.args)
        if not isinstance(target, BuiltinCall):
            return False
        return target.builtin.effects in Effect.REPEATABLE


_DIRECTIONS: tuple[list[str | None], ...] = ([], ["desc"], ["asc"])
_FREE = (
    n.Int | n.Float | n.Str | n.Hole | n.Bool | n.Unit | n.Duration | n.Percent | n.Name | n.Field
    | n.Binary | n.Unary | n.Call | n.ListLit
)  # fmt: skip


def _is_column(name: str | None) -> bool:
    return name is not None and name.isidentifier() and name not in HIDDEN_FIELDS


def _expression(test: n.Lambda) -> n.Expr | None:
    """Return the lambda's body if it is a single expression."""
    body = test.body
    if not isinstance(body, n.Block):
        return body
    only = body.statements[0] if len(body.statements) == 1 else None
    return only.value if isinstance(only, n.ExprStmt | n.Return) else None


def conjuncts(condition: n.Expr) -> Iterator[n.Expr]:
    """Yield the operands of `a && b && c` in evaluation order."""
    if isinstance(condition, n.Binary) and condition.op == "&&":
        yield from conjuncts(condition.left)
        yield from conjuncts(condition.right)
    else:
        yield condition
