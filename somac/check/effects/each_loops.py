"""Checks of `each` loops: their placement, their bodies and their callers (design/execution.md).

`run` also rejects a program that breaks these rules, because it could not behave as intended.
"""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.each_loops import has_each, tail_each_nodes
from ...resolve.code.name_resolution import Resolution, resolve
from ...resolve.data_flow.each_sources import EachSources
from ..context import CheckContext, diagnose, error

TRANSACTIONS = ("handler", "every", "after")
"""The kinds of body that are called externally or by a timer, and so may span transactions."""

_AROUND: dict[type[n.Node], str] = {
    n.For: "a loop",
    n.While: "a loop",
    n.Lambda: "a lambda",
    n.Try: "a `try`",
    n.Each: "another `each`",
}


def check_steps(context: CheckContext) -> Iterator[Diagnostic]:
    """Report `step_errors` as a checker pass, and loops over stale rows."""
    yield from step_errors(context.program)
    yield from _stale_items(context.program)


def _stale_items(program: Program) -> Iterator[Diagnostic]:
    """Report loops that change a slot on the basis of rows that steps cannot read again."""
    resolution = resolve(program)
    bodies = [body for body in resolution.bodies() if has_each(resolution.written(body.root))]
    graph = call_graph(program) if bodies else None
    for body in bodies:
        if graph is None:
            continue
        sources = EachSources(graph, body)
        for node in resolution.nodes(body):
            if isinstance(node, n.Each) and (slot := sources.stale_slot(node)) is not None:
                yield diagnose(
                    "W225",
                    f"this `each` changes '{slot.name}' from items that were read before its first"
                    " step, so it can undo writes and deletions made between steps",
                    node,
                    f"iterate over the rows themselves, as in `each {node.size} row in"
                    f" {slot.name}.values |> filter(…)`, and transform each row in the loop body",
                )


def step_errors(program: Program) -> tuple[Diagnostic, ...]:
    """Return the errors in the program's `each` loops."""
    resolution = resolve(program)
    bodies = [body for body in resolution.bodies() if has_each(resolution.written(body.root))]
    if not bodies:
        return ()
    found = [*_body(body, resolution) for body in bodies]
    return (*found, *_calls(program, {id(body.root) for body in bodies}))


def _body(body: Body, resolution: Resolution) -> Iterator[Diagnostic]:
    possible = body.kind in TRANSACTIONS
    standing = {id(node) for node in tail_each_nodes(body.root)} if possible else set()
    running = {id(node) for node in resolution.nodes(body)}
    outside = "" if possible else f"{'an' if body.kind[0] in 'aei' else 'a'} {body.kind}"
    for node, around in _with_enclosing(body.root, outside):
        if id(node) not in running:
            continue  # inside an interpolation that is left as literal text
        if id(node) not in standing:
            yield _misplaced(node, around or "an `if` or `match` that is not the last statement")
        if not node.size:
            yield error(
                "E224",
                "other",
                "the batch size of `each` must be at least 1",
                node,
                "specify the number of items per transaction, such as `each 1000`",
            )
        yield from _unrepeatable(node, body, resolution)


def _misplaced(node: n.Each, around: str) -> Diagnostic:
    return error(
        "E221",
        "other",
        f"`each` is not allowed in {around}, because it commits the handler's transaction",
        node,
        "move it to the top level of the handler, or into a branch of its final `if` or `match`",
    )


def _with_enclosing(node: n.Node, around: str) -> Iterator[tuple[n.Each, str]]:
    """Yield each `each` under `node` with the enclosing construct that forbids it, or ""."""
    if isinstance(node, n.Each):
        yield node, around
        yield from _with_enclosing(node.iterable, around)
        yield from _with_enclosing(node.loop.body, around or _AROUND[n.Each])
        yield from _with_enclosing(node.following, around)
        return
    around = around or _AROUND.get(type(node), "")
    for child in children(node):
        yield from _with_enclosing(child, around)


# --- retry safety of the loop body ----------------------------------------------------------------


def _unrepeatable(each: n.Each, body: Body, resolution: Resolution) -> Iterator[Diagnostic]:
    """Report early exits from a step, and assignments that would survive its retry."""
    for node, word in _early_exits(each.loop.body, False):
        yield error(
            "E222",
            "other",
            f"{word} cannot exit an `each`, because earlier batches are already committed",
            node,
            "use `require` to roll back this batch and stop the loop, or `continue` to skip the"
            " item",
        )
    scopes = resolution.scopes(body)
    own = scopes.functions.get(id(each.step))
    for node in walk(each.loop.body):
        var = scopes.var(node) if isinstance(node, n.Assign) else None
        if var is not None and var.function is own and var.origin in ("copy", "assigned"):
            yield error(
                "E222",
                "other",
                f"`each` cannot assign to the outer variable '{var.name}', because a batch may be"
                " retried",
                node,
                f"declare a per-item variable with `let {var.name} = …`, or store the value in a"
                " slot",
            )


def _early_exits(node: n.Node, in_loop: bool) -> Iterator[tuple[n.Node, str]]:
    if isinstance(node, n.Lambda | n.Each):
        return
    if isinstance(node, n.Return):
        yield node, "`return`"
    elif isinstance(node, n.Propagate):
        yield node, "`?`"
    elif isinstance(node, n.Break) and not in_loop:
        yield node, "`break`"
    for child in children(node):
        yield from _early_exits(child, in_loop or isinstance(node, n.For | n.While))


# --- callers -------------------------------------------------------------------------------------


def _calls(program: Program, several: set[int]) -> Iterator[Diagnostic]:
    """Report calls that are known to reach a handler with an `each`.

    `delegate` and `emit` with computed names fail at run time instead.
    """
    graph = call_graph(program)
    for body in graph.bodies:
        for step in graph.steps(body):
            allowed = body.is_test and step.kind == "call"
            if id(step.callee.root) in several and not step.computed and not allowed:
                name = step.callee.name
                yield error(
                    "E223",
                    "other",
                    f"'{name}' uses `each`, so it cannot run inside its caller's transaction",
                    step.node,
                    f"call '{name}' from a client, or move the `each` here and call a handler for"
                    " each item",
                )
