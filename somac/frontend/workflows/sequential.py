"""A view of a program in which each workflow is one handler, for tools that show its source."""

from __future__ import annotations

from dataclasses import replace

from somart.core.model.workflow_spec import is_generated

from .. import nodes as n
from ..ast_walk import rewrite
from ..program import Program, per_program
from .template import Statements, flattened


@per_program
def without_generated_code(program: Program) -> Program:
    """Return a program that has the names and types of its source, but is not meant to run."""
    if not program.workflows:
        return program
    flows = {flow.node.span: flow.node for flow in program.workflows}
    generated = {span for flow in program.workflows for span in flow.spans}

    def is_written(part: n.Node) -> bool:
        is_hidden = part.span in generated or is_generated(getattr(part, "name", ""))
        return isinstance(part, n.Machine) or not is_hidden

    def written(node: n.Node) -> n.Node:
        match node:
            case n.Handler() if flow := flows.get(node.span):
                return replace(node, body=rewrite(flow.body, _as_statement))
            case n.Cell():
                return replace(node, sections=tuple(filter(is_written, node.sections)))
            case n.Block(statements) if not all(map(is_written, statements)):
                return replace(node, statements=tuple(filter(is_written, statements)))
        return node

    return program.with_cells(tuple(rewrite(x, written) for x in program.cells if is_written(x)))


def _as_statement(node: n.Node) -> n.Node:
    span = node.span
    match node:
        case n.Block():
            return flattened(node)
        case n.End():
            return n.Return(n.Unit(span=span), span=span)
        case n.Undo(body):
            return _perhaps(body)
        case n.Step():
            return _step(node)
    return node


def _perhaps(block: n.Block) -> n.If:
    return n.If(n.Bool(True, span=block.span), block, None, span=block.span)


def _step(step: n.Step) -> Statements:
    options = (x.value for x in step.options if not isinstance(x.value, n.Forever))
    code: list[n.Stmt] = [n.ExprStmt(option, span=option.span) for option in options]
    value = step.value
    if step.item and step.items:
        body = n.Block((*code, n.ExprStmt(value, span=value.span)), span=value.span)
        function = n.Lambda(step.item.name, body, span=step.item.span)
        code, value = [], n.Call("map", (step.items, function), span=step.span)
    if step.result:
        code.append(n.Let(step.result.name, value, step.type, span=step.result.span))
    else:
        code.append(n.ExprStmt(value, span=step.span))
    if otherwise := step.otherwise:
        errors = [step.error] if step.error else []
        lets = (n.Let(x.name, n.Call("map", (), span=x.span), span=x.span) for x in errors)
        code.append(_perhaps(replace(otherwise, statements=(*lets, *otherwise.statements))))
    return Statements(tuple(code))
