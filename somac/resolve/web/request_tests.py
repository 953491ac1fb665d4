"""Finds where the code of a job may test the outcome of an HTTP request (design/jobs.md).

The runtime decides whether such an expression has the value of a failed request.
"""

from collections.abc import Iterator, Sequence

from somart.core.model.http_options import OUTCOME_FIELDS

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Builtin, Effect
from ...frontend.program import Program, per_program
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.effects import effects_of
from ..code.jobs import job_calls
from ..code.scopes import Scopes


def may_test_requests(program: Program, body: Body) -> bool:
    """Return whether `body` may run in a job that makes a request."""
    return id(body.root) in _bodies_of_requesting_jobs(program)


@per_program
def _bodies_of_requesting_jobs(program: Program) -> frozenset[int]:
    effects = effects_of(program)
    jobs = (call.callee for call in job_calls(program) if call.callee)
    requesting = [job for job in jobs if effects.summary(job) & Effect.NETWORK]
    return frozenset(id(body.root) for body in effects.graph.reachable(requesting))


def outcome_reads(program: Program, body: Body) -> dict[int, str]:
    """Return the field that is read, by the id of each expression whose outcome `body` reads."""
    return dict(_outcome_reads(program, body)) if may_test_requests(program, body) else {}


def _outcome_reads(program: Program, body: Body) -> Iterator[tuple[int, str]]:
    resolution = effects_of(program).resolution
    shown = _only_shown(resolution.scopes(body), resolution.nodes(body))
    for node in resolution.nodes(body):
        name: str | None
        match node:
            case n.Field(subject, name):
                pass
            case n.Method(subject, _, (key, *_)):  # as in `reply["status"]`
                name = literal_string(key)
            case n.Call(_, (subject, key, *_)) if _looks_up_key(resolution.builtin(body, node)):
                name = literal_string(key)
            case _:
                continue
        if name is not None and name in OUTCOME_FIELDS and id(node) not in shown:
            yield id(subject), name


def _only_shown(scopes: Scopes, nodes: Sequence[n.Node]) -> set[int]:
    """Return the ids of the values that are only printed, put into a string, or not used at all."""
    printed = (node for node in nodes if isinstance(node, n.Call) and node.name == "print")
    shown = {id(part) for call in printed for part in walk(call)}
    shown |= {id(node.expr) for node in nodes if isinstance(node, n.Hole)}
    captured = {*function.copies for function in scopes.functions.values()}
    for node in reversed(nodes):  # uses come after their declaration
        if isinstance(node, n.Let) and (var := scopes.var(node)) not in captured:
            uses = (use for use in nodes if isinstance(use, n.Name) and scopes.var(use) is var)
            if all(id(use) in shown for use in uses):
                shown.add(id(node.value))
    return shown


def _looks_up_key(builtin: Builtin | None) -> bool:
    """Return whether a builtin looks for its second argument, as `sum_by` and `contains` do."""
    if builtin is None:
        return False
    seconds = (*form.parameters[1:2] for form in builtin.signatures)
    return "searches" in builtin.traits or any(second.type == "FieldName" for second in seconds)
