"""Builds the nodes of workflows from their parse trees."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Protocol

from somart.core.model.workflow_spec import ALL, CALL, SLEEP, UNTIL

from .. import nodes as n
from ..ast_walk import rewrite
from ..source import Span
from .parse_tree import ParseTree


class Builder(Protocol):
    def build(self, tree: ParseTree) -> Any: ...

    def span(self, tree: ParseTree) -> Span: ...


def _was(builder: Builder, brackets: ParseTree | None) -> n.Was | None:
    if brackets is None:
        return None
    notes = (kid for kid in brackets.kids if kid.name == "was")
    return next((n.Was(note.kids[0].text, span=builder.span(note)) for note in notes), None)


def _workflow(builder: Builder, tree: ParseTree) -> n.Workflow:
    parts = {kid.name: kid for kid in tree.kids}
    listed = parts["properties"].kids if "properties" in parts else []
    return n.Workflow(
        parts["name"].text,
        builder.build(parts["params"]) if "params" in parts else (),
        (),
        rewrite(builder.build(parts["block"]), _with_ends),
        was=_was(builder, parts.get("properties")),
        properties=tuple(builder.build(kid) for kid in listed if kid.name == "property"),
        span=builder.span(tree),
    )


def _with_ends(node: n.Node) -> n.Node:
    """Find `abort` and `end state`. The grammar reads them as names, as it does in handlers."""
    if not isinstance(node, n.Block):
        return node
    statements: list[Any] = []
    for statement in node.statements:
        span = statement.span
        match statements[-1:], statement:
            case [n.ExprStmt(n.Name("end") as word)], n.ExprStmt(n.Name(state)):
                statements[-1] = n.End(state, span=Span(span.source, word.span.start, span.end))
            case _, n.ExprStmt(n.Name("abort")):
                statements.append(n.End(None, span=span))
            case _:
                statements.append(statement)
    return replace(node, statements=tuple(statements))


def _step(builder: Builder, tree: ParseTree) -> n.Step:
    def binding(name: ParseTree) -> n.Binding:
        return n.Binding(name.text, span=builder.span(name))

    fields: dict[str, Any] = {}
    for part in tree.kids[1:]:
        first, last = part.kids[0], part.kids[-1]
        match part.name:
            case "was_note":
                fields.update(was=_was(builder, part))
            case "step_result":
                fields.update(result=binding(first))
                fields.update(type=None if first is last else builder.build(last))
            case "step_until":
                fields.update(kind=UNTIL, value=builder.build(last))
            case "step_sleep":
                fields.update(kind=SLEEP, value=builder.build(last), is_deadline=first is not last)
            case "step_call":
                fields.update(kind=CALL, value=builder.build(last))
            case "step_all":
                fields.update(kind=ALL, value=builder.build(first))
                fields.update(item=binding(part.kids[1]), items=builder.build(last))
            case "step_options":
                fields.update(options=tuple(map(builder.build, part.kids)))
            case "step_else":
                fields.update(error=None if first is last else binding(first))
                fields.update(otherwise=builder.build(last))
    return n.Step(tree.kids[0].text, **fields, span=builder.span(tree))


def _undo(builder: Builder, tree: ParseTree) -> n.Undo:
    return n.Undo(builder.build(tree.kids[0]), span=builder.span(tree))


def _conversion(builder: Builder, tree: ParseTree) -> n.RunConversion:
    name, *moves = tree.kids
    return n.RunConversion(name.text, tuple(map(builder.build, moves)), span=builder.span(tree))


def _move(builder: Builder, tree: ParseTree) -> n.RunMove:
    source, target, *skipped = (kid.text for kid in tree.kids if kid.name == "any_name")
    fields = (kid.kids for kid in tree.kids if kid.name == "record_field")
    values = tuple((name.text, builder.build(value)) for name, value in fields)
    return n.RunMove(source, target, tuple(skipped), values, span=builder.span(tree))


VISITORS: dict[str, Callable[[Builder, ParseTree], n.Node]] = {
    "workflow": _workflow,
    "step": _step,
    "undo": _undo,
    "run_conversion": _conversion,
    "run_move": _move,
}
"""The function for each grammar rule."""
