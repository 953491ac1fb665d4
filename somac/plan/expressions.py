"""Reads a pure expression of a row as a column (`somart/core/model/row_expression.py`)."""

from collections.abc import Sequence
from functools import reduce

from somart.core.model.index_spec import ITEMS, STATE
from somart.core.model.query import Columns, opposite
from somart.core.model.row_expression import Tree, path_tree, step_of, subtrees
lazy from somart.core.storage.value_codec import encode

from ..frontend import nodes as n
from ..frontend.catalogue import builtins
from ..frontend.catalogue.operators import COMPARISONS
from ..resolve.code.call_syntax import is_plain, literal_string
from ..resolve.code.name_resolution import BuiltinCall
from ..typecheck import model as t
from ..typecheck.conversions import Action
from .code import Args
from .columns import ColumnFinder, Path, Term

EXPRESSION_NODES = 120
"""The size of an indexed expression. Each write evaluates it, and inlining can multiply it."""


class _Unindexable(Exception):
    """An expression depends on more than its row, or on values that an index cannot interpret."""


def value_path(columns: ColumnFinder, value: Path | Term | None) -> Path | None:
    """Return the path of a term: its plain steps, or else the expression that computes it."""
    if not isinstance(value, Term):
        return value
    if path := columns.path(value):
        return path
    reader = _ExpressionReader(columns)
    try:
        tree, result = reader.read(value), reader.type_of(value)
    except _Unindexable:
        return None
    has_row = any(node[0] == "path" for node in subtrees(tree))
    is_typed = result.kind in (*t.SCALARS, "Variant", "List")
    return Path((step_of(tree),), result) if has_row and is_typed else None


def sort_columns(columns: ColumnFinder, key: Term | None) -> Columns:
    """Return the columns for the result of a lambda: a value, its negation, or a tuple."""
    inner = key and columns.expanded(key)
    if inner and isinstance(inner.node, n.ListLit):
        parts = [sort_columns(columns, inner.at(one)) for one in inner.node.items]
        return sum(parts, ()) if all(parts) else ()
    if inner and isinstance(inner.node, n.Unary):
        path = value_path(columns, inner.at(inner.node.operand))
        kinds = ("Bool",) if inner.node.op == "!" else ("Int", "Decimal")
        if path and path.type.kind in kinds and not path.type.absence:
            return opposite(columns.sort_column(path))
    return columns.sort_column(value_path(columns, key))


def followed(branch: n.Block | n.If | None, rest: Sequence[n.Stmt]) -> n.Block:
    """Return the statements of a branch, and those that follow its `if`."""
    own = branch.statements if isinstance(branch, n.Block) else (branch,) if branch else ()
    return n.Block((*own, *rest))


def pattern_constant(pattern: n.Pattern) -> n.Expr | None:
    if isinstance(pattern, n.LiteralPattern):
        value = pattern.value
        return None if isinstance(value, n.Str) and not is_plain(value) else value
    if isinstance(pattern, n.VariantPattern) and pattern.shape == "unit":
        return n.Name(pattern.name)
    return None


def _constant(value: object) -> Tree:
    return ["value", *encode(value)]


def _has_variants(declared: t.Type) -> bool:
    inner = (*declared.members, *declared.parts, *([declared.item] if declared.item else []))
    return declared.kind == "Variant" or any(map(_has_variants, inner))


class _ExpressionReader:
    """Its methods raise `_Unindexable`."""

    def __init__(self, columns: ColumnFinder) -> None:
        self._columns, self._code, self._types = columns, columns.code, columns.code.types
        self._nodes_left = EXPRESSION_NODES
        self._depth = 0

    def type_of(self, term: Term) -> t.Type:
        if (conversion := self._types.conversion(term.node)) and conversion.action is Action.WIDEN:
            return conversion.wanted
        own = self._types.of(term.node)
        if not (own.dynamic or own.kind == "Variable"):
            return own
        if inner := self._columns.inlined(term):
            return self.type_of(inner)
        match term.node:  # a helper may know less about a row than its slot declares
            case n.Binary("+" | "-" | "*" | "%", left, right):
                is_int = all(self.type_of(term.at(side)).kind == "Int" for side in (left, right))
                return t.INT if is_int else own
        return path.type if (path := self._columns.path(term)) else own

    def read(self, term: Term | None) -> Tree:
        self._nodes_left -= 1
        if term is None or self._nodes_left < 0:
            raise _Unindexable
        conversion = self._types.conversion(term.node)
        if conversion and (conversion.action is not Action.WIDEN or conversion.first):
            raise _Unindexable
        if inner := self._columns.inlined(term):
            tree = self.read(inner)
        elif path := self._columns.path(term):
            narrowed = self._types.of(term.node)
            tree = self._leaf(path, is_present=not (narrowed.absence or narrowed.dynamic))
        else:
            tree = self._operation(term)
        return ["call", conversion.wanted.kind, tree] if conversion else tree

    def _leaf(self, path: Path | None, is_present: bool = False, is_opaque: bool = False) -> Tree:
        """The items of a List are read as paths, which know their stored names and types."""
        if path is None or {(ITEMS,), (STATE,)} & {*path.steps} or self._columns.is_tuple_key(path):
            raise _Unindexable
        kind = path.type.kind
        if kind not in (*t.SCALARS, "List") and not self._columns.enum(path):
            raise _Unindexable
        tree = path_tree(path.steps, kind, is_present and bool(path.type.absence))
        if kind != "List" or is_opaque or path.type.element.kind in ("String", "Int", "Bool"):
            return tree
        item = path.then((ITEMS, self._depth), path.type.element)
        if item.type.kind == "List" or (path.type.absence and not is_present):
            raise _Unindexable
        return ["each", "map", tree, self._leaf(item)]

    def _operands(self, term: Term, nodes: Sequence[n.Node], compared: bool = False) -> list[Tree]:
        """A variant is only its name here, so it can do no more than be compared for equality."""
        if not compared and any(_has_variants(self.type_of(term.at(one))) for one in nodes):
            raise _Unindexable
        return [self.read(term.at(node)) for node in nodes]

    def _operation(self, term: Term) -> Tree:
        match term.node:
            case n.Int(value) | n.Float(value) | n.Bool(value) | n.Duration(value):
                return _constant(value)
            case n.Unit():
                return _constant(None)
            case n.Str() as string:
                return self._string(term, string)
            case n.Name(name) if not self._columns.var(term, term.node):
                if name in self._code.program.variants:
                    return _constant(self._code.program.variants[name].decl.name)
            case n.ListLit(items):
                return ["list", *self._operands(term, items, compared=True)]
            case n.Unary(op, operand):
                return ["call", "!" if op == "!" else "negated", self.read(term.at(operand))]
            case n.Binary() as binary:
                return self._binary(term, binary)
            case n.If(test, then, otherwise) if otherwise:
                return ["if", *self._operands(term, (test, then, otherwise), compared=True)]
            case n.Block((n.If(test, then, otherwise), *rest)):
                branches = test, followed(then, rest), followed(otherwise, rest)
                return ["if", *self._operands(term, branches, compared=True)]
            case n.Match(subject, arms):
                return self._arms(term, subject, arms)
            case n.Method(target, n.INDEX, (position,)):
                return ["call", "item", *self._operands(term, (target, position))]
            case n.Field(target, name) | n.Method(target, name, ()):
                return self._property(term, target, name)
        return self._call(term)

    def _string(self, term: Term, node: n.Str) -> Tree:
        if node.type or self._types.of(node).kind not in ("String", "Any"):
            raise _Unindexable
        if is_plain(node):
            return _constant(literal_string(node))
        parts = []
        for part in node.parts:
            parts += (
                [_constant(part)]
                if isinstance(part, str)
                else self._operands(term, [part.expr or part])
            )
        return ["call", "interpolated", *parts]

    def _property(self, term: Term, target: n.Expr, name: str) -> Tree:
        if self._code.builtin(*self._columns.expanded(term.at(target))[:2])[0] != "date_parts":
            raise _Unindexable
        if name not in (self._types.of(target).fields or ()):
            raise _Unindexable
        return ["call", "entry", self.read(term.at(target)), _constant(name)]

    def _length(self, term: Term) -> Tree:
        is_list = self.type_of(term).kind == "List"
        return ["call", "len", self._items(term)[0] if is_list else self.read(term)]

    def _binary(self, term: Term, node: n.Binary) -> Tree:
        op, sides = node.op, (node.left, node.right)
        if (
            op in COMPARISONS
            and op not in ("==", "!=")
            and self._types.of(node.left).kind == "List"
        ):
            raise _Unindexable
        left, right = self._operands(term, sides, compared=op in ("==", "!=", "??"))
        if op in ("&&", "||"):
            if any(self._types.of(x).kind != "Bool" or self._types.of(x).absence for x in sides):
                raise _Unindexable
            settled = _constant(op == "||")
            return ["if", left, *((right, settled) if op == "&&" else (settled, right))]
        if function := self._types.time_function(node):
            if self._types.of(node.right).is_time:
                return ["call", function, right, left]
            return ["call", function, left, ["call", "negated", right] if op == "-" else right]
        return [op, left, right] if op == "??" else ["call", op, left, right]

    def _arms(self, term: Term, subject: n.Expr, arms: Sequence[n.Arm]) -> Tree:
        """Read a `match` on constants as a chain of `if`."""
        if not arms:  # the program fails or gives `()` here, and this makes the query find out
            return ["call", "item", ["list"], _constant(0)]
        arm, inner, tests = arms[0], term, list[Tree]()
        for pattern in arm.patterns:
            if isinstance(pattern, n.Wildcard | n.Binding):
                var = self._columns.var(term, pattern)
                inner = term.binding(var, term.at(subject)) if var else term
                tests.append(_constant(True))
            elif (value := pattern_constant(pattern)) and self._types.of(subject).kind not in (
                "Float",
                "Decimal",
            ):
                tests.append(["call", "==", *self._operands(term, (subject, value), compared=True)])
            else:
                raise _Unindexable
        test = reduce(lambda a, b: ["if", a, _constant(True), b], tests)
        if arm.guard is not None:
            test = ["if", test, self.read(inner.at(arm.guard)), _constant(False)]
        body = self.read(inner.at(arm.body))
        return (
            body
            if test == _constant(True)
            else ["if", test, body, self._arms(term, subject, arms[1:])]
        )

    def _call(self, term: Term) -> Tree:
        target, args = self._code.call(term.body, term.node)
        if not isinstance(target, BuiltinCall) or not args:
            raise _Unindexable
        name = "round_places" if target.builtin is builtins.ROUND_PLACES else target.builtin.name
        if name == "len":
            return self._length(term.at(args[0]))
        if name in ("map", "sum_by", "filter", "any", "all", "count") and len(args) == 2:
            return self._each(term, name, args)
        if not target.builtin.runs_in_index or (
            name == "sort" and self._types.of(args[0]).element.kind == "List"
        ):
            raise _Unindexable
        operands = self._operands(term, args, compared=name == "contains")
        if name == "decimal" and isinstance(args[0], n.Float) and args[0].digits:
            operands[0] = _constant(args[0].digits)
        for arg, tree in zip(args[1:], operands[1:], strict=True):
            may_be_zone = self._types.of(arg).kind != "Int" and not self._types.of(arg).is_time
            if target.builtin.family in ("time", "dates") and may_be_zone and tree[0] != "value":
                raise _Unindexable  # an index must know the time zones whose rules may change
        return ["call", name, *operands]

    # --- Lists ------------------------------------------------------------------------------------

    def _items(self, term: Term) -> tuple[Tree, Path]:
        """Return a List whose items may be stored records, and the path of one of them."""
        inner = self._columns.expanded(term)
        name, args = self._code.builtin(inner.body, inner.node)
        if name == "filter" and len(args) == 2:
            items, item = self._items(inner.at(args[0]))
            return ["each", name, items, self._body(inner.at(args[1]), item)], item
        if path := self._columns.path(term):
            items = self._leaf(path, not self._types.of(term.node).absence, is_opaque=True)
        else:
            items = self.read(term)
            path = Path((step_of(["list"]),), self.type_of(term))
        if path.type.kind != "List":
            raise _Unindexable
        return items, path.then((ITEMS, self._depth), path.type.element)

    def _body(self, function: Term, item: Path) -> Tree:
        self._depth += 1
        if isinstance(function.node, n.Str):
            tree = self._leaf(self._columns.field(item, literal_string(function.node)))
        else:
            tree = self.read(self._columns.applied(function, item))
        self._depth -= 1
        return tree

    def _each(self, term: Term, name: str, args: Args) -> Tree:
        if name == "filter":
            items, item = self._items(term)
            if item.type.kind == "List":
                raise _Unindexable
            return ["each", "map", items, self._leaf(item)]
        items, item = self._items(term.at(args[0]))
        body = self._body(term.at(args[1]), item)
        if name == "sum_by":
            return ["call", "sum", ["each", "map", items, ["??", body, _constant(0)]]]
        return ["each", name, items, body]
