"""Expands destructuring, `?.`, `fail`, `T { ...r }` and function values into simpler nodes.

The variables that an expansion introduces have a space in their names, so no program can use them.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import reduce
from itertools import groupby

from .. import nodes as n
from ..ast_walk import walk
from ..catalogue.slot_operations import HIDDEN_FIELDS
from ..source import NOWHERE, Span
from .printer import type_text
from .records import map_literal

_VALUE = "the value"


def _match(subject: n.Expr, span: Span, *arms: tuple[n.Pattern, n.Expr | n.Block]) -> n.Match:
    built = (n.Arm((replace(one, span=span),), None, body, span=span) for one, body in arms)
    return n.Match(subject, tuple(built), sugar=True, span=span)


def _block(span: Span, *statements: n.Stmt) -> n.Block:
    return n.Block(statements, span=span)


def _result(span: Span) -> n.ExprStmt:
    return n.ExprStmt(n.Name(_VALUE, span=span), span=span)


# --- Lambdas and records --------------------------------------------------------------------------


def lambda_of(
    params: Sequence[n.Name], body: n.Expr | n.Block, inner: Span, span: Span
) -> n.Lambda:
    """Return a lambda with one or more parameters. `inner` is the span of its body."""
    whole = ", ".join(param.name for param in params)
    if len(params) == 1:
        return n.Lambda(whole, body, span=span)
    lets = (
        n.Let(one.name, _item(whole, index, len(params), one.span), span=one.span)
        for index, one in enumerate(params)
    )
    rest = body.statements if isinstance(body, n.Block) else (n.ExprStmt(body, span=inner),)
    return n.Lambda(whole, _block(inner, *lets, *rest), span=span)


def _item(whole: str, index: int, count: int, span: Span) -> n.Method:
    position = (n.Int(index, span=span), n.Int(count, span=span))
    return n.Method(n.Name(whole, span=span), n.ARGUMENT, position, span=span)


def function_value(name: str, count: int, span: Span) -> n.Lambda:
    """Return a lambda that passes `count` arguments to the function `name`."""
    params = tuple(n.Name(f"argument {at + 1}", span=span) for at in range(count))
    return lambda_of(params, n.Call(name, params, span=span), span, span)


def list_with_spread(node: n.Node) -> n.Node:
    """Expand `[a, ...xs, b]` to `[a] + xs + [b]`. Other nodes are unchanged."""
    if not isinstance(node, n.ListLit) or not any(map(_is_spread, node.items)):
        return node
    parts: list[n.Expr] = []
    for is_spread, items in groupby(node.items, _is_spread):
        if is_spread:
            parts += (item.operand for item in items if isinstance(item, n.Unary))
        else:
            parts.append(n.ListLit(tuple(items), span=node.span))
    if all(map(_is_spread, node.items)):  # `+` alone would also accept numbers and Strings
        parts.append(n.ListLit((), span=node.span))
    return reduce(lambda left, right: n.Binary("+", left, right, span=node.span), parts)


def _is_spread(item: n.Expr) -> bool:
    return isinstance(item, n.Unary) and item.op == n.SHARED


def record_with_spread(record: n.Record) -> n.Match:
    """Expand `User { ...u, age: 3 }` to the value of `let v: User = { ...u, age: 3 }`."""
    span = record.span
    entries = [(None if key == n.SHARED else _string(key, span), v) for key, v in record.fields]
    typed = n.Let(_VALUE, map_literal(entries, span), n.TypeRef(record.name, span=span), span=span)
    return _match(n.Unit(span=span), span, (n.Wildcard(), _block(span, typed, _result(span))))


def spread_binding(node: n.Node) -> n.Let | None:
    """Return the `let` in a result of `record_with_spread`, or None for another node."""
    match node:
        case n.Match(n.Unit(), (n.Arm(body=n.Block((n.Let(name) as binding, _))),)):
            return binding if name == _VALUE else None
    return None


def is_unnamed(binding: n.Binding) -> bool:
    """Return whether an expansion introduced a binding. Its arm only reads it, and at once."""
    return binding.name == _VALUE


def type_value(ref: n.TypeRef) -> n.Str:
    """Return the argument that stands for a type in `from_json(text, T)`."""
    return replace(_string(type_text(ref, constraints=True), ref.span), type=ref)


def _string(text: str, span: Span) -> n.Str:
    return n.Str(text, (text,), span=span)


# --- Destructuring --------------------------------------------------------------------------------


def whole_name(pattern: n.Pattern) -> str:
    """Return the name of the variable that holds the value which `pattern` takes apart."""
    names = (node.name for node in walk(pattern) if isinstance(node, n.Binding))
    return f"{' '.join(names) or 'no'} {n.PARTS}"


def without_patterns(statements: Sequence[n.Stmt]) -> Iterator[n.Stmt]:
    """Yield the statements with one `let` for each name in the patterns of `let` and `for`."""
    for one in statements:
        if isinstance(one, n.Let) and one.pattern is not None:
            yield replace(one, pattern=None)
            yield from _bindings(one.pattern, one.name)
        elif isinstance(one, n.For) and one.pattern is not None:
            body = _block(one.body.span, *_bindings(one.pattern, one.name), *one.body.statements)
            yield replace(one, pattern=None, body=body)
        else:
            yield one


def _bindings(pattern: n.Pattern, whole: str) -> Iterator[n.Let]:
    for inner, value in _parts(pattern, whole):
        name = inner.name if isinstance(inner, n.Binding) else f"inner {whole}"
        yield n.Let(name, value, span=inner.span)
        yield from _bindings(inner, name)


def _parts(pattern: n.Pattern, whole: str) -> Iterator[tuple[n.Pattern, n.Expr]]:
    """Yield each pattern directly in `pattern`, with the expression for its value."""
    span = pattern.span
    if isinstance(pattern, n.MapPattern):
        for key, inner in pattern.fields:
            owner, at = n.Name(whole, span=span), inner.span
            if key == n.SHARED:
                taken = (_string(name, span) for name, _ in pattern.fields[:-1])
                yield inner, n.Call("without", (owner, *taken), span=at)
            elif key in HIDDEN_FIELDS:
                yield inner, n.Method(owner, n.INDEX, (_string(key, span),), span=at)
            else:
                yield inner, n.Field(owner, key, span=at)
    elif isinstance(pattern, n.ListPattern) and pattern.rest is None:
        for index, inner in enumerate(pattern.items):
            yield inner, _item(whole, index, len(pattern.items), span)
    elif isinstance(pattern, n.ListPattern) and pattern.rest is not None:
        for index, inner in enumerate(pattern.items):
            position = (n.Int(index, span=span),)
            yield inner, n.Method(n.Name(whole, span=span), n.INDEX, position, span=span)
        yield pattern.rest, _rest(whole, len(pattern.items), span)


def _rest(whole: str, count: int, span: Span) -> n.Match:
    """Return the items after the first `count`, without `drop`, which a handler may shadow."""
    skipped = tuple(n.Wildcard(span=span) for _ in range(count))
    failure = n.Fail(n.Bool(False, span=span), "the pattern needs a List", span=span)
    return _match(
        n.Name(whole, span=span),
        span,
        (n.ListPattern(skipped, n.Binding(_VALUE, span=span)), n.Name(_VALUE, span=span)),
        (n.Wildcard(), _block(span, failure)),
    )


# --- Optional chaining ----------------------------------------------------------------------------


def is_optional_access(node: n.Node) -> bool:
    """Return whether `node` is written `x?.name` or `x?[key]`, and not `(x?).name`."""
    return (
        isinstance(node, n.Field | n.Method)
        and isinstance(node.target, n.Propagate)
        and node.target.span.start == node.span.start
    )


def optional_chain(node: n.Node) -> n.Node:
    """Expand `x?.a`, or extend its expansion: all of `x?.a.b` is skipped if `x` is `()`."""
    if not isinstance(node, n.Field | n.Method):
        return node
    span = node.span
    match node.target:
        case n.Propagate(subject) if is_optional_access(node):
            present: n.Expr = n.Name(_VALUE, span=subject.span)
        case n.Match(subject, (n.Arm(body=n.Unit()), last), sugar=True):
            if node.target.span.start != span.start or isinstance(last.body, n.Block):
                return node
            present = last.body
        case _:
            return node
    absent = n.LiteralPattern(n.Unit(span=span)), n.Unit(span=span)
    return _match(subject, span, absent, (n.Binding(_VALUE), replace(node, target=present)))


def optional_field(subject: n.Expr, name: str) -> n.Match:
    """Return the expansion of `subject?.name`, for generated code."""
    absent = n.LiteralPattern(n.Unit()), n.Unit()
    return _match(subject, NOWHERE, absent, (n.Binding(_VALUE), n.Field(n.Name(_VALUE), name)))


# --- `fail(status, value)` ------------------------------------------------------------------------


def with_failures(node: n.Node) -> n.Node:
    """Expand `fail(…)` to a statement, in the plainest form that its context allows."""
    span = node.span
    match node:
        case n.Call("fail", (n.Int(status), value)):
            refusal = n.Refusal(status, value, span=span)
            always = n.Fail(n.Bool(False, span=span), "", refusal, span=span)
            return _match(n.Unit(span=span), span, (n.Wildcard(), _block(span, always)))
        case n.ExprStmt(value) if failure := _failure(value):
            return failure
        case n.Arm(body=body) if failure := _failure(body):
            return replace(node, body=_block(body.span, failure))
        case n.Binary("??", left, right) if failure := _failure(right):
            checked = _block(span, _unless_present(_VALUE, failure), _result(span))
            return _match(left, span, (n.Binding(_VALUE), checked))
        case n.Block(statements):
            flat = tuple(*_let_and_require(one) for one in statements)
            return node if len(flat) == len(statements) else replace(node, statements=flat)
    return node


def _failure(node: n.Node) -> n.Fail | None:
    match node:
        case n.Match(_, (n.Arm(body=n.Block((n.Fail() as failure,))),), sugar=True):
            return failure
    return None


def _unless_present(name: str, failure: n.Require) -> n.Require:
    at = Span(failure.span.source, failure.span.start, failure.span.start)
    test = n.Binary("!=", n.Name(name, span=at), n.Unit(span=at), span=failure.span)
    return n.Require(test, failure.otherwise, failure.refusal, span=failure.span)


def _let_and_require(statement: n.Stmt) -> tuple[n.Stmt, ...]:
    """Split `let x = e ?? fail(…)`, so that the analyses of keys and rows see `let x = e`."""
    match statement:
        case n.Let(name, n.Match(value, (n.Arm(body=n.Block((check, _))),), sugar=True), None):
            names = (one.name for one in walk(check) if isinstance(one, n.Name | n.Call))
            if isinstance(check, n.Require) and name not in names:
                return replace(statement, value=value), _unless_present(name, check)
    return (statement,)
