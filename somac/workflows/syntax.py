"""Builds the syntax nodes of generated code.

    when(equal("a", text("x")), [returning()])

is `if a == "x" { return }`. Where an expression is expected, a `str` is the name of a variable.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import reduce
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite
from ..frontend.source import NOWHERE, Span

Operand = n.Expr | str
Lines = list[n.Stmt]

ANY, BOOL, INT, LIST, MAP, STRING = map(n.TypeRef, ("Any", "Bool", "Int", "List", "Map", "String"))


class Statements(n.Node):
    """Statements that take the place of one statement in a block."""

    items: tuple[n.Stmt, ...]


def flattened(node: n.Block) -> n.Block:
    """Return a block with its `Statements` spliced in."""
    written: Iterable[Any] = node.statements
    groups = (item.items if isinstance(item, Statements) else [item] for item in written)
    return replace(node, statements=tuple(*group for group in groups))


class Placer:
    """Gives generated code a position in the source, and collects those `spans`."""

    def __init__(self) -> None:
        self.spans: set[Span] = set()

    def node[N: n.Node](self, root: N, span: Span) -> N:
        """Return a copy of a tree in which new nodes have `span`, and the others keep their own.

        Later phases tell nodes apart by identity, so each use of the program's code needs a copy.
        """
        self.spans.add(span)
        return rewrite(root, lambda x: replace(x, span=span if x.span is NOWHERE else x.span))

    def statements(self, lines: Iterable[n.Stmt], span: Span) -> Statements:
        return self.node(Statements(tuple(lines)), span)


# --- types ---


def plain(declared: n.TypeRef) -> n.TypeRef:
    """Return a type without constraints, wire notes and type variables."""
    return n.TypeRef(declared.name, tuple(map(plain, declared.args)), declared.optional)


def optional(declared: n.TypeRef, is_optional: bool = True) -> n.TypeRef:
    return replace(declared, optional=is_optional and declared.name != ANY.name)


def list_of(item: n.TypeRef) -> n.TypeRef:
    return LIST if item.name in (ANY.name, n.TUPLE) else n.TypeRef(LIST.name, (item,))


def item_of(collection: n.TypeRef) -> n.TypeRef:
    return collection.args[-1] if collection.args else ANY


# --- expressions ---


def expr(value: Operand) -> n.Expr:
    return n.Name(value) if isinstance(value, str) else value


def _all(values: Iterable[Operand]) -> tuple[n.Expr, ...]:
    return tuple(map(expr, values))


def text(value: str) -> n.Str:
    return n.Str(value, (value,))


def pair(first: Operand, second: Operand) -> n.ListLit:
    return n.ListLit(_all((first, second)), is_tuple=True)


def map_of(entries: Mapping[str, Operand]) -> n.Call:
    return n.MapLit(tuple(x for key, value in entries.items() for x in (text(key), expr(value))))


def record(name: str, fields: Mapping[str, Operand]) -> n.Record:
    return n.Record(name, tuple((key, expr(value)) for key, value in fields.items()))


def call(name: str, *args: Operand, machine: str = "") -> n.Call:
    return n.Call(name, _all(args), machine=machine)


def method(target: Operand, name: str, *args: Operand) -> n.Method:
    return n.Method(expr(target), name, _all(args))


def field(target: Operand, name: str) -> n.Field:
    return n.Field(expr(target), name)


def binary(left: Operand, op: str, right: Operand) -> n.Binary:
    return n.Binary(op, expr(left), expr(right))


def equal(left: Operand, right: Operand) -> n.Binary:
    return binary(left, "==", right)


def is_present(value: Operand) -> n.Binary:
    return binary(value, "!=", n.Unit())


def is_absent(value: Operand) -> n.Binary:
    return equal(value, n.Unit())


def negated(condition: n.Expr) -> n.Unary:
    return n.Unary("!", condition)


def both(left: n.Expr, right: n.Expr) -> n.Expr:
    return binary(left, "&&", right)


def either(*conditions: n.Expr) -> n.Expr:
    return reduce(lambda left, right: binary(left, "||", right), conditions)


# --- statements ---


def block(lines: Iterable[n.Stmt]) -> n.Block:
    return n.Block(tuple(lines))


def do(value: Operand) -> n.ExprStmt:
    return n.ExprStmt(expr(value))


def let(name: str, value: Operand, declared: n.TypeRef | None = None) -> n.Let:
    return n.Let(name, expr(value), declared)


def when(condition: Operand, then: Lines, otherwise: Lines | None = None) -> n.If:
    return n.If(expr(condition), block(then), None if otherwise is None else block(otherwise))


def returning(value: Operand | None = None) -> n.Return:
    return n.Return(n.Unit() if value is None else expr(value))


def later(name: str, *args: Operand, options: Iterable[n.Option] = ()) -> n.Later:
    return n.Later(name, _all(args), tuple(options))


def require(condition: n.Expr, status: int, message: n.Expr) -> n.Require:
    return n.Require(condition, "", n.Refusal(status, message))


def reject(status: int, message: n.Expr) -> n.Require:
    return n.Fail(n.Bool(False), "", n.Refusal(status, message))
