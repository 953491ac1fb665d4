"""A342 and A372, based on inferred types: operations that only work in other languages."""

import re
from collections.abc import Iterator
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import has_trait
from ...frontend.catalogue.slot_operations import SIZE_FIELDS
from ...frontend.declarations.policies import is_policy_handler
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.syntax.foreign_syntax import hints, library_hint
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import is_pipe
from ...typecheck import ProgramTypes
from ...typecheck.model import JSON_STRING, MAPS, NUMBERS
from ..context import CheckContext, diagnose, findings_in
from ..handlers.unused_expressions import foreign_idiom

_FIELDS = frozenset(["first", "last", "keys", "values"])
_JUDGED = frozenset([n.Field, n.Unary, n.Binary, n.Block, n.For, n.While])
_POSTFIX_BANG = re.compile(r"(?<=[\w)\]])! *\r?\n")
_CONDITIONS = ("rule", "invariant", "guard")
_SIZED = ("String", "List", *MAPS)


def check_type_misuse(context: CheckContext) -> Iterator[Diagnostic]:
    """Report code like `"n: " + n` (fails), `xs.size` or an unused `push(xs, 1)`."""
    yield from findings_in(context, _check_body)


def _check_body(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    kinds = context.types
    yield from _hidden_sizes(body, context)
    for node in context.nodes(body.root):
        if type(node) not in _JUDGED:
            continue
        if isinstance(node, n.Field) and not context.resolution.slot(body, node.target):
            yield from _property(node, kinds)
        elif isinstance(node, n.Unary) and node.op == "!":
            yield from _check_negation(node, kinds)
        elif isinstance(node, n.Binary) and node.op == "+" and not kinds.time_function(node):
            yield from _number_in_concatenation(node, kinds)
        elif isinstance(node, n.Block):
            for statement in node.statements[:-1]:
                yield from _discarded_value(statement, context, body)
        elif isinstance(node, n.For | n.While) and node.body.statements:
            yield from _discarded_value(node.body.statements[-1], context, body)
        if isinstance(node, n.For):
            yield from _check_iteration(node, context)


def _source_text(node: n.Node) -> str:
    return node.span.source.text[node.span.start : node.span.end]


def _suggest_replacement(node: n.Node, message: str, hint: str, text: str) -> Diagnostic:
    """Return the error that says to replace `node` with `text`."""
    return Diagnostic(
        "A342",
        Severity.ERROR,
        message,
        node.span,
        hint=hint,
        fix=f"write `{text}`",
        foreign=True,
    )


def _property(node: n.Field, kinds: ProgramTypes) -> Iterator[Diagnostic]:
    if node.name in _FIELDS:
        return
    kind = kinds.of(node.target)
    if node.name in SIZE_FIELDS:
        if kinds.field_access(node) == "property":
            message = f"a value of type {kind} has no field '{node.name}'"
            yield foreign_idiom(node, message, hints()["length"])
        return
    text = kind.kind == "String" and kind.name != JSON_STRING.name
    if kind.kind in ("List", *NUMBERS) or (text and kind.declared):
        article = "an" if kind.kind == "Int" else "a"
        message = f"{article} {kind.kind} has no field '{node.name}', so the result is `()`"
        if not kind.is_time and (hint := library_hint(node.name)):
            yield foreign_idiom(node, message, hint)


def _hidden_sizes(body: Body, context: CheckContext) -> Iterator[Diagnostic]:
    """Report `x.len` of an untyped value where its failure would pass for an ordinary outcome."""
    nodes = context.nodes(body.root)
    if not any(type(node) is n.Field and node.name in SIZE_FIELDS for node in nodes):
        return
    if body.kind not in _CONDITIONS and not is_policy_handler(body.name):
        tries = (node for node in nodes if isinstance(node, n.Try))
        nodes = tuple({id(x): x for node in tries for x in context.nodes(node)}.values())
    for node in nodes:
        if not (isinstance(node, n.Field) and node.name in SIZE_FIELDS):
            continue
        if isinstance(node.target, n.Name) and not context.resolution.is_variable(
            body, node.target
        ):
            continue  # an undefined name has its own error
        kind = context.types.of(node.target)
        is_untyped = kind.dynamic or (kind.kind == "Map" and not kind.fields)
        if is_untyped and not context.resolution.slot(body, node.target):
            value = _source_text(node.target)
            message = (
                f"`.{node.name}` of an untyped value may fail, and here that would go unnoticed"
            )
            fix = f'write `len({value})` to count, or `{value}["{node.name}"]` for an entry'
            yield diagnose("A342", message, node, fix)


def _check_negation(node: n.Unary, kinds: ProgramTypes) -> Iterator[Diagnostic]:
    """Report truthiness tests such as `!user` and `!!name`."""
    value, sign = node.operand, "=="
    if isinstance(value, n.Unary) and value.op == "!":
        value, sign = value.operand, "!="
    elif node.span.source.text[: node.span.start].endswith("!"):
        return  # reported with the preceding `!`
    kind = kinds.of(value)
    tested = (
        f"({_source_text(value)})"
        if is_pipe(value) or isinstance(value, n.Binary)
        else _source_text(value)
    )
    is_misused = kind.kind != "Bool" and (kind.absence or not kind.dynamic)
    if is_misused and _POSTFIX_BANG.match(node.span.source.text, node.span.start):
        yield foreign_idiom(node, "this `!` negates the next line", hints()["non-null"])
    elif kind.absence and kind.kind != "Bool":
        message = "`!` expects a Bool, and fails if the value is missing"
        hint = "test for a missing value with `== ()`"
        error = _suggest_replacement(node, message, hint, f"{tested} {sign} ()")
        if kind.dynamic and sign == "==":
            # An untyped value may be a flag, for which `== ()` would not match `false`.
            error = replace(error, fix=f"{error.fix}, or `{tested} != true` if it is a flag")
        yield error
    elif kind.kind in _SIZED:
        hint = "test for an empty value with `len(x) == 0`"
        message = "`!` expects a Bool, and fails for this value"
        yield _suggest_replacement(node, message, hint, f"len({_source_text(value)}) {sign} 0")


def _number_in_concatenation(node: n.Binary, kinds: ProgramTypes) -> Iterator[Diagnostic]:
    for number, other in ((node.right, node.left), (node.left, node.right)):
        if kinds.of(number).kind in NUMBERS and kinds.of(other).kind == "String":
            message = "cannot add a String and a number"
            hint = "use string interpolation, or convert the number with `to_string`"
            yield _suggest_replacement(number, message, hint, f"to_string({_source_text(number)})")


def _discarded_value(
    statement: n.Stmt | n.Block | None, context: CheckContext, body: Body
) -> Iterator[Diagnostic]:
    """Check the expressions that produce a statement's value when that value is discarded."""
    if isinstance(statement, n.Block) and statement.statements:
        yield from _discarded_value(statement.statements[-1], context, body)
    elif isinstance(statement, n.If):
        yield from _discarded_value(statement.then, context, body)
        yield from _discarded_value(statement.otherwise, context, body)
    elif isinstance(statement, n.ExprStmt):
        yield from _unused_result(statement.value, context, body)


def _unused_result(value: n.Expr, context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report a call such as `push(xs, 1)` that is used as if it mutated `xs`."""
    if not (isinstance(value, n.Call) and has_trait(value.name, "updates") and value.args):
        return
    resolution, changed = context.resolution, value.args[0]
    if (
        isinstance(changed, n.Name)
        and resolution.is_variable(body, changed)
        and resolution.builtin(body, value)
    ):
        message = f"unused result of `{value.name}`: `{changed.name}` is not modified"
        hint = "values are immutable; assign the result to the variable"
        text = f"{changed.name} = {_source_text(value)}"
        yield replace(_suggest_replacement(value, message, hint, text), code="A372")


def _check_iteration(loop: n.For, context: CheckContext) -> Iterator[Diagnostic]:
    """Report `for k in m { m.get(k) }` and `for letter in word { … }`."""
    whole, kinds = _source_text(loop.iterable), context.types
    tested = (f"{whole}.get({loop.name})", f"{whole}[{loop.name}]")
    if kinds.of(loop.iterable).kind in MAPS and any(
        map(_source_text(loop.body).__contains__, tested)
    ):
        message = f"`{loop.name}` is a Map with `key` and `value`, not a key of `{whole}`"
        hint = "the keys of a Map are `m.keys`"
        yield _suggest_replacement(loop.iterable, message, hint, f"{whole}.keys")
