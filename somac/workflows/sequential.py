"""Reads a workflow as one sequential handler, for the type checker and for tools.

    step paying: let receipt = charge(id) else error { end declined }
    undo { refund(receipt) }

is read as

    let receipt = <suspension: charge(id)>
    if true { let error: Map = {}  return }
    undo { refund(receipt) }

`typecheck/rules/suspensions.py` has the rules for a suspension and an `undo`.
"""

from dataclasses import replace

from somart.core.model.workflow_spec import UNTIL

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite
from ..frontend.program import Program, per_program, sections
from ..typecheck.rules.suspensions import Suspension
from .control_flow import free_names, leaves, with_explicit_ends
from .syntax import MAP, Statements, flattened, optional

_RESULT = "the result"


def read_sequentially(program: Program) -> Program:
    """Return a program in which each workflow is a handler. It has types, but cannot run."""

    def read(cell: n.Cell) -> n.Cell:
        if not sections(cell, n.Workflow):
            return cell
        parts = (_reading(x) if isinstance(x, n.Workflow) else x for x in cell.sections)
        return replace(cell, sections=tuple(parts))

    return program.with_cells(tuple(map(read, program.cells)))


@per_program
def without_generated_code(program: Program) -> Program:
    """Return a lowered program with the code of its source, and the machines of its workflows."""
    if not program.workflows:
        return program
    flows = {flow.node.span: flow.node for flow in program.workflows}

    def is_written(part: n.Node) -> bool:
        name = getattr(part, "name", "")
        is_hidden = part.span in program.generated_spans or program.is_generated(name)
        return isinstance(part, n.Machine) or not is_hidden

    def written(node: n.Node) -> n.Node:
        match node:
            case n.Handler() if flow := flows.get(node.span):
                return replace(node, body=_reading(flow).body)
            case n.Cell():
                return replace(node, sections=tuple(filter(is_written, node.sections)))
            case n.Block(statements) if not all(map(is_written, statements)):
                return replace(node, statements=tuple(filter(is_written, statements)))
        return node

    return program.with_cells(tuple(rewrite(x, written) for x in program.cells if is_written(x)))


def _reading(flow: n.Workflow) -> n.Workflow:
    body = rewrite(with_explicit_ends(flow), _without_step)
    return replace(flow, body=rewrite(body, _without_end))


def _without_step(node: n.Node) -> n.Node:
    if isinstance(node, n.Step):
        return Statements(tuple(_step(node)))
    return flattened(node) if isinstance(node, n.Block) else node


def _without_end(node: n.Node) -> n.Node:
    return n.Return(n.Unit(span=node.span), span=node.span) if isinstance(node, n.End) else node


def _statement(value: n.Expr) -> n.ExprStmt:
    return n.ExprStmt(value, span=value.span)


def _step(step: n.Step) -> list[n.Stmt]:
    options = [_statement(x.value) for x in step.options if not isinstance(x.value, n.Forever)]
    is_wait = step.kind == UNTIL
    work: list[n.Stmt] = [*options] if is_wait else [*options, _statement(step.value)]
    if step.item and step.items:
        body = n.Block(tuple(work), span=step.value.span)
        work = [n.For(step.item.name, step.items, body, span=step.item.span)]
    may_lack_result = step.otherwise is not None and not leaves(step.otherwise)
    suspension = Suspension(n.Block(tuple(work), span=step.span), may_lack_result, span=step.span)
    value = suspension.as_expression()
    after = _otherwise(step)
    if is_wait:  # it is evaluated on the stored run too, so it may rely on nothing more
        after.insert(0, _statement(step.value))
    if step.result is None:
        return [_statement(value), *after]
    name, span, declared = step.result.name, step.result.span, step.type
    if declared and may_lack_result:
        declared = optional(declared)
    if step.otherwise and not may_lack_result and name in free_names([step.otherwise]):
        # That block means an earlier variable of the same name.
        result = n.Let(name, n.Name(_RESULT, span=span), declared, span=span)
        return [n.Let(_RESULT, value, span=span), *after, result]
    return [n.Let(name, value, declared, span=span), *after]


def _otherwise(step: n.Step) -> list[n.Stmt]:
    if (block := step.otherwise) is None:
        return []
    if error := step.error:
        declaration = n.Let(error.name, n.MapLit((), span=error.span), MAP, span=error.span)
        block = replace(block, statements=(declaration, *block.statements))
    return [n.If(n.Bool(True, span=block.span), block, None, span=block.span)]
