"""Reduces the lambda of a filter to comparisons of columns, and splits on row-independent tests.

The result is equivalent to the lambda, except where it is None: only the lambda decides that part.
`somart/core/queries/conditions.py` evaluates it.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from functools import reduce
from typing import cast

from somart.core.model import query as q
from somart.core.model.query import Comparison, Junction, Split

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.limits import QUERY_CONDITION_PARTS
from ..frontend.catalogue.builtins import Effect
from ..resolve.code.scopes import Var
from ..typecheck import model as t
from .code import text_of
from .columns import ColumnFinder, Path, Term, is_spread
from .expressions import followed, pattern_constant, value_path

_MIRRORED: dict[q.Operator, q.Operator] = {"<": ">", ">": "<", "<=": ">=", ">=": "<="}
_NEGATED: dict[q.Operator, q.Operator] = {
    "==": "!=",
    "!=": "==",
    "<": ">=",
    ">": "<=",
    "<=": ">",
    ">=": "<",
}
_FOR_ALL: dict[q.Operator, q.Operator] = {q.EQUAL: q.ALL_EQUAL, q.PREFIX: q.ALL_PREFIXES}
OPERATORS: dict[str, q.Operator] = {op: op for op in _NEGATED}
"""The operator for each comparison of the language."""
_BINDERS = (n.Let, n.Assign, n.For, n.Binding, n.PrefixPattern, n.Lambda)
_READS = Effect.READ_SLOT | Effect.READ_STATE


Condition = q.Condition[Term]


def junction(op: q.Connective, parts: Sequence[Condition]) -> Condition:
    """Join conditions. A split takes in those after it, whose operands may rely on its test."""
    neutral = op == "&&"
    flat: list[Condition] = []
    for part in parts:
        flat += part.parts if isinstance(part, Junction) and part.op == op else [part]
    found: list[Condition] = []
    for at, part in enumerate(flat):
        if isinstance(part, Split) and (not neutral) in part.branches:
            found.append(
                Split(part.test, *(junction(op, [x, *flat[at + 1 :]]) for x in part.branches))
            )
            break
        if part is (not neutral):
            return part
        if part is not neutral and (part is not None or None not in found):
            found.append(part)
    return Junction(op, tuple(found)) if found[1:] else found[0] if found else neutral


def parts_of(condition: Condition) -> Iterator[Condition]:
    """Yield a condition and all conditions in it."""
    yield condition
    if isinstance(condition, (Junction, Split)):
        parts = condition.parts if isinstance(condition, Junction) else condition.branches
        for part in parts:
            yield from parts_of(part)


def operands_of(condition: Condition) -> Iterator[Term]:
    """Yield the expressions that are evaluated once, before any row is read."""
    for part in parts_of(condition):
        if isinstance(part, (Comparison, Split)):
            yield part.operand if isinstance(part, Comparison) else part.test


def conjuncts(condition: Condition) -> tuple[Condition, ...]:
    if isinstance(condition, Junction) and condition.op == "&&":
        return condition.parts
    return (condition,)


def test_of(split: Split[Term]) -> tuple[Hashable, bool]:
    """Return what identifies the test of a split, and whether the split negates that."""
    body, node, bound = split.test
    inlined = tuple([id(one) for one in bound.values() if isinstance(one, Term)])
    if isinstance(node, n.Binary) and node.op in ("==", "!="):
        return (id(body.root), text_of(node.left), text_of(node.right), inlined), node.op == "!="
    return (id(body.root), text_of(node), inlined), False


def clauses_of(condition: Condition, outcomes: Mapping[Hashable, bool]) -> q.Clauses:
    """Return the clauses that the runtime gets if the tests have these outcomes."""
    if isinstance(condition, Comparison):
        return [(condition,)]
    if isinstance(condition, Junction):
        return q.combined(condition.op, (clauses_of(x, outcomes) for x in condition.parts))
    if isinstance(condition, Split):
        test, is_negated = test_of(condition)
        if test not in outcomes:
            return q.UNKNOWN
        holds = outcomes[test] != is_negated
        return clauses_of(condition.then if holds else condition.otherwise, outcomes)
    return q.UNKNOWN if condition is None else q.ALWAYS if condition else q.NEVER


class ConditionReader:
    """Reads the test that `scope`, a lambda or a loop, applies to each row.

    If the scope `writes`, memory may differ from row to row.
    """

    def __init__(self, columns: ColumnFinder, scope: Term, writes: bool = False) -> None:
        self._columns, self._code = columns, columns.code
        self._scope, self._writes = scope, writes
        self._varying = self._declared_in(scope)
        self._parts_left = QUERY_CONDITION_PARTS

    def read(self, term: Term, holds: bool = True) -> Condition:
        """Return the condition under which a term is true, or with `holds` unset, false."""
        self._parts_left -= 1
        if self._parts_left < 0:
            return None
        condition = self._by_parts(term, holds)
        if condition is None or _has_computed_alternative(condition):
            return self._as_flag(term, holds) or condition
        return condition

    def _as_flag(self, term: Term, holds: bool) -> Condition:
        """Read a test that depends only on the row as a column of its own."""
        path = value_path(self._columns, term)
        if path and path.type.kind == "Bool" and not path.type.absence:
            return self.compare(path, q.EQUAL, term.at(n.Bool(holds)))
        return None

    def _by_parts(self, term: Term, holds: bool) -> Condition:
        match term.node:
            case n.Bool(value):
                return value == holds
            case n.Unary("!", operand):
                return self.read(term.at(operand), not holds)
            case _ if self.is_invariant(term):
                return Split(term, holds, not holds)
            case n.Binary("&&" | "||" as op, left, right):
                return self._junction((op == "&&") == holds, term.at(left), term.at(right), holds)
            case n.Binary(op, left, right) if op in OPERATORS:
                return self._comparison(term.at(left), OPERATORS[op], term.at(right), holds)
            case n.If(test, then, otherwise) if otherwise:
                return self._choice(term.at(test), term.at(then), term.at(otherwise), holds)
            case n.Block((n.If(test, then, otherwise), *rest)):
                first, second = (term.at(followed(one, rest)) for one in (then, otherwise))
                return self._choice(term.at(test), first, second, holds)
            case n.Match(sugar=False) as node:
                return self._match(term, node, holds)
        if (inner := self._columns.inlined(term)) is not None:
            return self.read(inner, holds)
        path = self._columns.path(term)
        if path is not None and path.type.kind == "Bool" and (holds or not path.type.absence):
            return self.compare(path, q.EQUAL, term.at(n.Bool(holds)))
        return self._call(term) if holds else None

    def _junction(self, needs_both: bool, left: Term, right: Term, holds: bool) -> Condition:
        first, second = self.read(left, holds), self.read(right, holds)
        if None in parts_of(first) and self._writes:
            second = None
        # An index has one range, but a bound such as `r.total > 100` can be a flag before it.
        ranges = _bounded_columns(first), _bounded_columns(second)
        if needs_both and all(ranges) and ranges[0] != ranges[1]:
            if isinstance(second, Comparison) and (flag := self._as_flag(right, holds)):
                second = flag
            elif isinstance(first, Comparison):
                first = self._as_flag(left, holds) or first
        return junction("&&" if needs_both else "||", [first, second])

    def _choice(self, test: Term, then: Term, otherwise: Term, holds: bool) -> Condition:
        first, second = self.read(then, holds), self.read(otherwise, holds)
        if self.is_invariant(test):
            return Split(test, first, second)
        if self._writes:
            return None
        taken = True if second is True else self.read(test)
        skipped = True if first is True else self.read(test, False)
        return junction("||", [junction("&&", [taken, first]), junction("&&", [skipped, second])])

    def _match(self, term: Term, node: n.Match, holds: bool) -> Condition:
        """Read a `match` on constants as a chain of `if`."""
        if not node.arms or (arm := node.arms[0]).guard is not None:
            return None
        is_last = len(node.arms) == 1 and isinstance(arm.patterns[0], n.Wildcard | n.Binding)
        if is_last:
            var = self._columns.var(term, arm.patterns[0])
            inner = term.binding(var, term.at(node.subject)) if var else term
            return self.read(inner.at(arm.body), holds)
        tests: list[n.Expr] = []
        for pattern in arm.patterns:
            if (value := pattern_constant(pattern)) is None:
                return None
            tests.append(n.Binary("==", node.subject, value))
        test = reduce(lambda a, b: n.Binary("||", a, b), tests)
        rest = n.Match(node.subject, node.arms[1:]) if node.arms[1:] else n.Bool(False)
        return self._choice(term.at(test), term.at(arm.body), term.at(rest), holds)

    # --- comparisons ------------------------------------------------------------------------------

    def _comparison(self, left: Term, op: q.Operator, right: Term, holds: bool) -> Condition:
        if self.is_invariant(left):
            left, op, right = right, _MIRRORED.get(op, op), left
        if not self.is_invariant(right):
            return None
        inner = self._columns.expanded(left)
        if isinstance(inner.node, n.ListLit):
            return self._tuples(inner, inner.node.items, op, right) if holds else None
        path = value_path(self._columns, left)
        if path is None:
            return None
        sides = path.type, self._code.types.of(right.node)
        is_total = all(
            one.kind in ("Int", "Decimal", "String") and not one.absence for one in sides
        )
        if not holds and op in _MIRRORED and not is_total:
            return None  # with `()` or NaN, a comparison and its opposite are both false
        return self.compare(path, op if holds else _NEGATED[op], right)

    def compare(self, path: Path, op: q.Operator, operand: Term) -> Condition:
        """Return the condition `path op operand`."""
        column, value = self._columns.column(path), self._constant_of(operand)
        if q.is_state(column):
            is_usable = op in (q.EQUAL, q.IN) and not self._writes
            if is_spread(self._columns.source.slot):  # the owners of its rows may lag
                op = q.RESIDUAL
            return Comparison(column, op, operand) if is_usable else None
        if isinstance(value, n.Unit) and op in (q.EQUAL, q.UNEQUAL) and column != q.TUPLE_KEY:
            return Comparison(column, op if op == q.EQUAL else q.PRESENT, operand)
        if path.type.kind == "Variant" and op not in (q.EQUAL, q.IN):
            return self._variants(path, op, operand)
        if op == q.UNEQUAL:
            if q.is_computed(column):
                return None
            if path.type.kind == "Bool" and not path.type.absence and isinstance(value, n.Bool):
                return Comparison(column, q.EQUAL, operand.at(n.Bool(not value.value)))
            other = self._code.types.of(operand.node)
            is_countable = path.type.kind == other.kind in ("String", "Int") and not other.absence
            is_known = path.type.dynamic or (is_countable and self._columns.source.part != "keys")
            return Comparison(column, op, operand) if is_known else None
        if column == q.TUPLE_KEY:
            is_usable = op != q.IN and all(one.kind != "Variant" for one in path.type.parts)
        else:
            is_usable = path.type.kind in ("Any", "Variant", *t.SCALARS)
        found = Comparison(column, op, operand) if is_usable else None
        is_by_name = path.type.kind == "Variant" and not self._columns.enum(path)
        return junction("&&", [found, None]) if is_by_name else found

    def _constant_of(self, term: Term) -> n.Node:
        inner = self._columns.inlined(term) if isinstance(term.node, n.Name) else None
        return term.node if inner is None else self._constant_of(inner)

    def _variants(self, path: Path, op: q.Operator, operand: Term) -> Condition:
        """Return `!=` or an ordering as the List of the variants that satisfy it."""
        program, value = self._code.program, self._constant_of(operand)
        names = [name for name, one in program.variants.items() if one.type_name == path.type.name]
        if not (self._columns.enum(path) and isinstance(value, n.Name) and value.name in names):
            return None
        at, signs = names.index(value.name), "<>" if op == q.UNEQUAL else op
        groups = {"<": names[:at], "=": [value.name], ">": names[at + 1 :]}
        values: list[n.Expr] = [n.Name(name) for sign in signs for name in groups.get(sign, ())]
        values += [n.Unit()] if op == q.UNEQUAL and path.type.absence else []
        return self.compare(path, q.IN, operand.at(n.ListLit(tuple(values))))

    def _tuples(
        self, left: Term, items: Sequence[n.Expr], op: q.Operator, right: Term
    ) -> Condition:
        """Expand `(a, b) > (x, y)` to `a > x || a == x && b > y`."""
        values: Sequence[n.Expr] = ()
        if isinstance(right.node, n.ListLit):
            values = right.node.items
        elif isinstance(right.node, n.Name | n.Field):
            positions = range(len(self._code.types.of(right.node).parts))
            values = [n.Method(right.node, n.INDEX, (n.Int(at),)) for at in positions]
        is_tuple = isinstance(left.node, n.ListLit) and left.node.is_tuple
        if not is_tuple or len(values) != len(items) or op not in _MIRRORED:
            return None
        found: Condition = "=" in op
        for item, value in reversed(list(zip(items, values, strict=True))):
            beyond = self._component(left.at(item), OPERATORS[op[0]], right.at(value))
            tied = self._comparison(left.at(item), q.EQUAL, right.at(value), True)
            found = junction("||", [beyond, junction("&&", [tied, found])])
        return found

    def _component(self, left: Term, op: q.Operator, right: Term) -> Condition:
        """Read `<` or `>` between components of tuples, where `()` precedes all other values."""
        beyond, unit = self._comparison(left, op, right, True), right.at(n.Unit())
        left = self._columns.expanded(left)
        if isinstance(left.node, n.ListLit) and isinstance(right.node, n.ListLit):
            return beyond
        path = value_path(self._columns, left)
        if path is None or beyond is None:
            return None
        is_optional = path.type.dynamic or path.type.absence
        if op == "<" and is_optional:
            beyond = junction("||", [beyond, self.compare(path, q.EQUAL, unit)])
        operand = self._code.types.of(right.node)
        if not (operand.dynamic or operand.kind == "Unit" or operand.absence):
            return beyond
        present = self.compare(path, q.UNEQUAL, unit) if is_optional else True
        is_unit = n.Binary("==", cast("n.Expr", right.node), n.Unit())
        return Split(right.at(is_unit), present if op == ">" else False, beyond)

    def _call(self, term: Term) -> Condition:
        columns = self._columns
        name, args = self._code.builtin(term.body, term.node)
        if name not in (q.PREFIX, "contains", "any", "all") or len(args) != 2:
            return None
        whole, part = map(term.at, args)
        if name == "any":
            return self._any(whole, part)
        if name == "all":
            return self._all(whole, part)
        if self.is_invariant(part):
            path = value_path(columns, whole)
            if name == q.PREFIX:
                return path and self.compare(path, q.PREFIX, part)
            items = columns.items(path)
            return items and self.compare(items, q.EQUAL, part)
        path = value_path(columns, part) if name == "contains" and self._is_list(whole) else None
        return path and self.compare(path, q.IN, whole)

    def _is_list(self, term: Term) -> bool:
        return self.is_invariant(term) and self._code.types.of(term.node).kind in ("List", "Any")

    def _any(self, items: Term, test: Term) -> Condition:
        """Read `r.tags |> any(t => t == x)` or a prefix, and `wanted |> any(x => r.tag == x)`."""
        marker = test.at(n.ListLit(()))  # stands for one of the invariant items
        is_in = self._is_list(items)
        path = None if is_in else self._columns.items(value_path(self._columns, items))
        inner = self._columns.applied(test, marker if is_in else path)
        comparison = inner and self.read(inner)
        if not isinstance(comparison, Comparison) or q.is_untyped(comparison.column):
            return None
        if is_in:
            is_each = (
                comparison.op == q.EQUAL and self._constant_of(comparison.operand) is marker.node
            )
            return Comparison(comparison.column, q.IN, items) if is_each else None
        is_of_item = path and comparison.column.startswith(
            self._columns.column(path).rpartition(":")[0]
        )
        return (
            comparison
            if is_of_item and comparison.op in (q.EQUAL, q.IN, *self._item_bounds)
            else None
        )

    @property
    def _item_bounds(self) -> tuple[str, ...]:
        """The bounds on items that select a range. The owners of a spread slot cannot merge one."""
        is_usable = not is_spread(self._columns.source.slot)
        return (q.PREFIX,) if is_usable else ()

    def _all(self, items: Term, test: Term) -> Condition:
        """Read `wanted |> all(x => contains(r.tags, x))` as the range of the first item.

        The store intersects that with the ranges of the others.
        """
        if not self._is_list(items) or not isinstance(items.node, n.Expr):
            return None
        first = items.at(n.Method(items.node, n.INDEX, (n.Int(0),)))
        inner = self._columns.applied(test, first)
        condition = inner and self.read(inner)
        if not any(isinstance(one, Comparison) for one in parts_of(condition)):
            return None
        is_empty = items.at(n.Binary("==", items.node, n.ListLit(())))
        parts = [condition, self._of_each_item(condition, first, items), None]
        return Split(is_empty, True, junction("&&", parts))

    def _of_each_item(self, condition: Condition, first: Term, items: Term) -> Condition:
        """Return the condition for all `items`, given that for the `first`, or else None."""
        if not isinstance(condition, Comparison) or condition.op not in _FOR_ALL:
            return None
        if q.has_items(condition.column) and self._constant_of(condition.operand) is first.node:
            return Comparison(condition.column, _FOR_ALL[condition.op], items)
        return None

    # --- operands ---------------------------------------------------------------------------------

    def is_invariant(self, term: Term) -> bool:
        """Return whether a term is the same for all rows, and can be evaluated before them."""
        return self._is_invariant(term, may_declare=False)

    def _is_invariant(self, term: Term, may_declare: bool) -> bool:
        nodes = list(walk(term.node, self._code.resolution.scopes(term.body).runs))
        if isinstance(term.node, n.Block) or any(
            isinstance(node, (n.Propagate, n.Return, n.Try, n.Assign)) for node in nodes
        ):
            return False
        free = {self._columns.var(term, one) for one in nodes} - self._declared_in(term) - {None}
        is_foreign = term.body.root is not self._scope.body.root
        for var in free:
            value = term.bound.get(var)
            if value is None and (is_foreign or var in self._varying):
                return False
            if isinstance(value, Path) or (value and not self._is_invariant(value, may_declare)):
                return False
        is_inlined = is_foreign or not free.isdisjoint(term.bound)
        calls = (one for one in nodes if isinstance(one, n.Call) and self._columns.var(term, one))
        if is_inlined and (any(calls) or (self._declared_in(term) and not may_declare)):
            return False  # its variables could hide those of the scope
        excluded = _READS if self._writes else Effect.READ_STATE if is_foreign else Effect.NONE
        return self._code.effects_in(term.body, term.node) in Effect.REPEATABLE & ~excluded

    def _declared_in(self, term: Term) -> set[Var]:
        binders = (node for node in walk(term.node) if isinstance(node, _BINDERS))
        return {var for node in binders if (var := self._columns.var(term, node))}


def _has_computed_alternative(condition: Condition) -> bool:
    """Return whether one index on a whole `||` would replace several, some on expressions."""
    is_choice = isinstance(condition, Junction) and condition.op == "||"
    comparisons = (one for one in parts_of(condition) if isinstance(one, Comparison))
    return is_choice and any(q.is_computed(one.column) for one in comparisons)


def _bounded_columns(condition: Condition) -> set[str]:
    comparisons = (one for one in conjuncts(condition) if isinstance(one, Comparison))
    return {one.column for one in comparisons if one.op in _MIRRORED}
