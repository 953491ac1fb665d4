"""Which handlers' results a body uses.

`on quote(id) { rate(id) }` only passes a result on. `paid.set(id, quote(id))` uses the results of
both `quote` and `rate`, and the statement `quote(id)` uses neither.
"""

from collections import defaultdict
from collections.abc import Iterator

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.catalogue.builtins import Effect
from ....frontend.program import Program, per_program
from ....resolve.code.bodies import Body
from ....resolve.code.callgraph import call_graph
from ....resolve.code.effects import effects_of
from ....resolve.code.jobs import is_unique, job_calls


@per_program
def used_results(program: Program) -> dict[int, list[Body]]:
    """Map the id of each body's root to the handlers and jobs whose results it uses."""
    graph, jobs = call_graph(program), _jobs_with_read_results(program)

    def passed_on(body: Body) -> list[Body]:
        results = set(_results(body.root))
        return [edge.callee for edge in graph.steps(body) if id(edge.node) in results]

    def used_by(body: Body) -> list[Body]:
        blocks = (node for node in graph.resolution.nodes(body) if isinstance(node, n.Block))
        discarded = (*block.statements[:-1] for block in blocks)
        unused = {*_results(statement) for statement in discarded}
        if body.handler:  # Its callers decide whether its own result is used.
            unused.update(_results(body.root))
        callees = [edge.callee for edge in graph.steps(body) if id(edge.node) not in unused]
        return graph.reachable([*callees, *jobs[id(body.root)]], passed_on)

    return {id(body.root): used_by(body) for body in graph.bodies}


def _jobs_with_read_results(program: Program) -> defaultdict[int, list[Body]]:
    """Map the id of each body's root to its jobs whose result a callback or `job_status` reads."""
    polls = effects_of(program).in_bodies(call_graph(program).bodies, Effect.READ_JOBS)
    jobs: defaultdict[int, list[Body]] = defaultdict(list)
    for call in job_calls(program):
        done = call.done
        is_received = done and done.params and n.Name(done.params[-1]) in walk(done.root)
        if call.callee and (is_received or (polls and is_unique(call.node))):
            jobs[id(call.caller.root)].append(call.callee)
    return jobs


def _results(node: n.Node | None) -> Iterator[int]:
    """Yield the ids of the expressions that may give a statement or a block its value."""
    match node:
        case n.Block((*_, last)) | n.ExprStmt(last) | n.Try(last) | n.Arm(body=last):
            yield from _results(last)
        case n.For(body=block) | n.While(body=block):
            yield from _results(block)
        case n.If(_, then, otherwise):
            yield from (*_results(then), *_results(otherwise))
        case n.Match(_, arms):
            yield from (*_results(arm) for arm in arms)
        case n.Node():
            yield id(node)
