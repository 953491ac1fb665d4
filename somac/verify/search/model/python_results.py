"""Which results of impure Python functions a body uses.

`on quote(id) { rate(id) }` only passes the result of `rate` on. `paid.set(id, quote(id))` uses it,
and the statement `quote(id)` does not.
"""

from collections import defaultdict
from collections.abc import Iterator

from ....flow.origins import OriginFinder, Role
from ....flow.term_graph import term_graph
from ....flow.terms import Choice, Origin
from ....flow.texts import CONTENT
from ....frontend import nodes as n
from ....frontend.ast_walk import children, walk
from ....frontend.catalogue.builtins import Effect
from ....frontend.program import Program, per_program
from ....resolve.code.bodies import Body
from ....resolve.code.callgraph import call_graph
from ....resolve.code.effects import effects_of
from ....resolve.code.jobs import is_unique, job_calls


def python_results(program: Program, body: Body) -> list[str]:
    """Return the functions whose results `body` or the callbacks of its jobs use."""
    graph, jobs = term_graph(program), _jobs_with_read_results(program)[id(body.root)]
    if not any(graph.effects.summary(code) & Effect.PYTHON for code in (body, *jobs)):
        return []
    used = [graph.term(body, operand) for operand in _operands(body)]
    used += (graph.function(job).result for job in jobs)
    if body.handler is None:  # the callers of a handler decide whether its own result is used
        used.append(graph.function(body).result)
    pieces = OriginFinder(_role).texts(Choice(used), CONTENT, is_closed=False)
    calls = (piece.mark.node for (piece,) in pieces if isinstance(piece, Origin))
    return [call.target for call in calls if isinstance(call, n.PythonCall) and not call.pure]


def _operands(body: Body) -> Iterator[n.Node]:
    """Yield the expressions that are more than the value of a statement or of a branch."""
    for node in walk(body.root):
        if isinstance(node, n.If):
            yield node.condition
        elif isinstance(node, n.Arm):
            yield from filter(None, [node.guard])
        elif not isinstance(node, n.Block | n.ExprStmt | n.Try):
            yield from (child for child in children(node) if isinstance(child, n.Expr))


def _role(origin: Origin) -> Role:
    if origin.mark.slot:
        return Role.CLEAN
    return Role.SOURCE if isinstance(origin.mark.node, n.PythonCall) else Role.PASSAGE


@per_program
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
