"""The states that an entity must leave to satisfy a property, and the routes that it needs."""

from collections.abc import Iterable, Mapping, Sequence

from ....resolve.code.bodies import Body
from ..logic.kripke import members
from .handler_graph import EffectiveMachine
from .properties import TemporalProperty
from .trace_steps import edges_taken

LIVENESS = ("deadlock_free", "eventually", "after_eventually")
NEEDS = "needs"
"""The label of the remark on the calls that a verdict depends on."""
STATES_SHOWN = 12


def waiting_states(machine: EffectiveMachine, prop: TemporalProperty) -> list[str]:
    """Return the states in which an entity can be while it still owes a property's goal."""
    graph = machine.graph
    if prop.kind == "deadlock_free":
        ends = {graph.names[state] for state in machine.ends}
        reached = [x for x in members(graph.reachable) if graph.names[x] not in ends]
    else:
        inside = bytearray(name not in prop.names for name in graph.names)
        starts = graph.named(prop.start) if prop.start else [graph.initial]
        owing = [state for state in starts if inside[state] and graph.reachable[state]]
        reached = list(members(graph.forward(owing, inside)))
    resting = len(machine.declared.names)  # The others exist only inside a transaction.
    return [graph.names[state] for state in reached if state < resting]


def leaving_code(machine: EffectiveMachine, states: Iterable[str]) -> dict[str, list[Body]]:
    """Return the public handlers and timers that have a transition out of each state."""
    owner, fsm = machine.owner, machine.checked
    bodies: dict[str, list[Body]] = {state: [] for state in states}
    for _, sites in owner.reachable_transitions_of(fsm.name):
        edges = (*edges_taken(site, fsm) for site in sites)
        for source in {fsm.names[source] for source, target in edges if source != target}:
            bodies.get(source, []).append(sites[0].body)
    return {state: owner.running.entries_reaching(own) for state, own in bodies.items()}


def clients_remark(
    machine: EffectiveMachine, routes: Mapping[str, Sequence[Body]]
) -> tuple[tuple[str, str], ...]:
    """Name the calls without which an entity stays in each state, apart from its first call."""
    graph = machine.graph
    begins = "" if graph.predecessors[graph.initial] else graph.names[graph.initial]
    waits = [
        f"{route_names(x)} in '{state}'" for state, x in routes.items() if x and state != begins
    ]
    if more := len(waits[STATES_SHOWN:]):
        waits[STATES_SHOWN:] = [f"others in {more} more states"]
    return ((NEEDS, f"a successful call of {'; '.join(waits)}"),) if waits else ()


def route_names(bodies: Iterable[Body]) -> str:
    """Return alternative handlers, each with its route."""

    def name(body: Body) -> str:
        routes = body.handler.routes[:1] if body.handler else ()
        return f"`{body.name}`" + "".join(f" ({route.method} {route.path})" for route in routes)

    return " or ".join(dict.fromkeys(map(name, bodies)))
