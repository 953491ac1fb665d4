"""Which handlers' results a body uses.

on quote(id) { rate(id) }               passes the result of `rate` on
on buy(id) { paid.set(id, quote(id)) }  uses the results of `quote` and `rate`
on ping(id) { quote(id)  () }           uses neither
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, per_program
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import is_unique, job_calls


@per_program
def used_results(program: Program) -> dict[int, list[Body]]:
    """Map the id of each body's root to the handlers and jobs whose results it uses."""
    graph, jobs = call_graph(program), _jobs_with_read_results(program)

    def passed_on(body: Body) -> list[Body]:
        results = _values(_last_statement(body))
        return [edge.callee for edge in graph.steps(body) if id(edge.node) in results]

    def used_by(body: Body) -> list[Body]:
        blocks = (node for node in graph.resolution.nodes(body) if isinstance(node, n.Block))
        statements = [statement for block in blocks for statement in block.statements[:-1]]
        # The last statement is the result, so the callers decide whether it is used.
        unused = _values([*statements, *_last_statement(body)])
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


def _last_statement(body: Body) -> Sequence[n.Node]:
    """Return the statement that gives a handler its result, if there is one."""
    return body.root.statements[-1:] if isinstance(body.root, n.Block) else ()


def _values(statements: Iterable[n.Node]) -> set[int]:
    """Return the ids of the expressions that are whole statements, with or without `try`."""
    values = (statement.value for statement in statements if isinstance(statement, n.ExprStmt))
    return {id(value.body if isinstance(value, n.Try) else value) for value in values}
