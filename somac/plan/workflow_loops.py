"""The loops of lowered workflows, in which reaching a step is a `return`."""

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import Program


def is_single_round(program: Program, loop: n.For | n.While) -> bool:
    """Return whether a workflow's loop begins at most one round in each transaction."""
    if not program.is_in_workflow(loop.span):
        return False
    for statement in loop.body.statements:
        if _has_jump(statement, n.Continue):
            return False
        if always_leaves(program, statement):
            return True
    return False


def written_items(program: Program, loop: n.For) -> n.Expr | None:
    """Return the List in the source, if a loop visits what a run has stored of it."""
    if loop.iterable.span not in program.generated_spans or not isinstance(loop.iterable, n.Name):
        return None
    written = (x for flow in program.workflows for x in walk(flow.node) if isinstance(x, n.For))
    start = loop.span.source, loop.span.start
    return next((x.iterable for x in written if (x.span.source, x.span.start) == start), None)


def _has_jump(code: n.Node, kind: type[n.Node]) -> bool:
    own = walk(code, lambda node: not isinstance(node, n.For | n.While))
    return any(isinstance(node, kind) for node in own)


def always_leaves(program: Program, node: n.Node | None) -> bool:
    """Return whether the code after a statement is never reached."""
    match node:
        case n.Block(statements):
            return any(always_leaves(program, statement) for statement in statements)
        case n.If(_, then, otherwise):
            return always_leaves(program, then) and always_leaves(program, otherwise)
        case n.ExprStmt(n.Match(_, arms)):
            return _is_exhaustive(arms) and all(always_leaves(program, arm.body) for arm in arms)
        case n.While(n.Bool(True), body):
            return not _has_jump(body, n.Break)
        case n.For(body=body) if _is_nonempty(written_items(program, node)):
            return is_single_round(program, node) and not _has_jump(body, n.Break)
        case n.Fail():
            return True
    return isinstance(node, n.Return | n.Break)


def _is_exhaustive(arms: tuple[n.Arm, ...]) -> bool:
    """Return whether some arm always matches. `check` rejects a `match` that lacks a variant."""
    patterns = [*arm.patterns for arm in arms if arm.guard is None]
    if all(n.LiteralPattern(n.Bool(value)) in patterns for value in (True, False)):
        return True
    return any(isinstance(x, n.Wildcard | n.Binding | n.VariantPattern) for x in patterns)


def _is_nonempty(items: n.Expr | None) -> bool:
    match items:
        case n.Call("range", (n.Int(low), n.Int(high))):
            return low < high
    return isinstance(items, n.ListLit) and bool(items.items)
