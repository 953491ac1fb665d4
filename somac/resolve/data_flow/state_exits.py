"""The timeouts and jobs that make an entity leave a state."""

from collections.abc import Iterable
from hashlib import sha256
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.linking.slot_names import without_qualifiers
from ...frontend.program import Program, per_program, sections
from ..code.bodies import Body
from ..code.call_syntax import literal_string
from ..code.callgraph import call_graph
from ..code.effects import effects_of
from ..code.jobs import job_calls, job_targets


def _targets(program: Program, bodies: Iterable[Body]) -> set[str | None]:
    """Return the states to which some bodies make transitions, with None for a computed one."""
    operations = effects_of(program).in_bodies(bodies)
    return {
        literal_string(call.args[1])
        for call in operations
        if call.name == "transition" and call.args[1:]
    }


_job_targets = per_program(job_targets)


def _with_jobs(program: Program, bodies: Iterable[Body]) -> list[Body]:
    """Return the bodies, and all that they run now or later."""
    graph, jobs = call_graph(program), _job_targets(program)
    return graph.reachable(bodies, lambda body: [*graph.callees(body), *jobs[id(body.root)]])


class _JobStates(NamedTuple):
    """The states that are entered around a `later`, and those to which its job may lead."""

    name: str
    entered: set[str | None]
    reached: set[str | None]


@per_program
def _job_states(program: Program) -> list[_JobStates]:
    graph = call_graph(program)
    return [
        _JobStates(
            call.node.name.rpartition(".")[2],
            _targets(program, graph.reachable(graph.reaching([call.caller]))),
            _targets(
                program, _with_jobs(program, filter(None, (call.callee, call.done, call.failed)))
            ),
        )
        for call in job_calls(program)
        if not call.cancels
    ]


def _bodies_of(program: Program, block: n.Block) -> list[Body]:
    return [body for body in call_graph(program).bodies if body.root is block]


def timeout_identity(program: Program, block: n.Block) -> tuple[str, bool]:
    """Return the digest of a timeout's code, and whether it may make a transition."""
    reached = call_graph(program).reachable(_bodies_of(program, block))
    code = "".join(without_qualifiers(block.span.text, block).split())
    return sha256(ascii(code).encode()).hexdigest()[:8], bool(_targets(program, reached))


def awaited_jobs(program: Program, cell: n.Cell, machine: n.Machine, state: str) -> list[str]:
    """Return the jobs that are enqueued on entering a state in order to leave it.

    There are none if a timeout also leads out of the state.
    """
    exits = {edge.target for edge in machine.transitions if edge.source in (state, "*")} - {state}

    def leaves(targets: set[str | None]) -> bool:
        return bool(exits and targets & {*exits, None})

    timeouts = (timer for timer in sections(cell, n.After) if timer.state == state)
    bodies = (*_bodies_of(program, timer.body) for timer in timeouts)
    if leaves(_targets(program, _with_jobs(program, bodies))):
        return []
    jobs = _job_states(program)
    return sorted({job.name for job in jobs if state in job.entered and leaves(job.reached)})


def jobs_by_state(program: Program, cell: n.Cell, machine: n.Machine) -> dict[str, list[str]]:
    """Return the `awaited_jobs` of each state that has any."""
    if not job_calls(program):
        return {}
    states = dict.fromkeys(edge.target for edge in machine.transitions)
    return {x: jobs for x in states if (jobs := awaited_jobs(program, cell, machine, x))}
