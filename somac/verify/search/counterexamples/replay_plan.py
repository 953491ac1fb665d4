"""Records a trace of the search as the inputs that an ordinary node needs to repeat it."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import NamedTuple

from somart.core.context.call_context import Identity
from somart.core.storage.rows import Key, TableEntry

from ..model.access_model import AccessModel, Call
from ..model.program_state import ModelWorld, State
from ..model.trace_runner import NodeModel, Step
from ..model.trace_step import TraceEvent
from ..model.work_log import Work

Rows = dict[tuple[str, Key], TableEntry | None]
"""Writes by the name of their table and their key."""


class PlannedStep(NamedTuple):
    """A step on the node at the index `node`, after which the clock shows `time`.

    * `caller`: who makes the call, if policies apply.
    * `generated`: the results of `uuid` and `call_key`, in order.
    * `work`: the timers and the job that run.
    * `received`: for each node, the rows that replication changes, or that a test has stored.
    """

    event: TraceEvent
    time: int
    generated: tuple[str, ...] = ()
    work: tuple[Work, ...] = ()
    is_rejected: bool = False
    caller: Identity | None = None
    node: int = 0
    received: Sequence[Rows] = ()


class Plan(NamedTuple):
    """The `start` of the nodes, their `steps`, and the facts that the search expects of each."""

    start: PlannedStep
    steps: list[PlannedStep]
    ends: list[State]


def plan_of(model: NodeModel, trace: Iterable[TraceEvent]) -> Plan:
    """Return the plan for a trace. A step that is not enabled is left out."""
    world = model.world
    nodes = range(len(model.nodes))
    state = model.start
    start = _start(model)
    steps = []
    for event in trace:
        world.work_log = work = list[Work]()
        step = model.repeat(state, event)
        world.work_log = None
        if step is None:
            continue
        generated = tuple(world.stubs.generated)
        is_rejected = step.error is not None
        world.load_state(model.facts(step.state, step.node))
        planned = PlannedStep(step.event, world.now, generated, tuple(work), is_rejected)
        received = [_received(model, state, step, node) for node in nodes]
        steps.append(
            planned._replace(caller=_caller(step.event), node=step.node, received=received)
        )
        state = step.state
    return Plan(start, steps, [model.facts(state, node) for node in nodes])


def plan_of_calls(model: NodeModel, access: AccessModel, calls: Iterable[Call]) -> Plan:
    """Return the plan for calls whose callers the search for policy faults has chosen."""
    world = model.world
    state = model.start
    start = _start(model)
    steps = []
    for call in calls:
        world.work_log = work = list[Work]()
        step = access.step(state, call)
        world.work_log = None
        state = step.after
        generated = tuple(world.stubs.generated)
        is_rejected = step.error is not None
        world.load_state(state)
        planned = PlannedStep(call.event, world.now, generated, tuple(work), is_rejected)
        if call.event.is_test_data:
            planned = planned._replace(received=[_difference(world, step.before, state)])
        steps.append(planned._replace(caller=call.caller))
    return Plan(start, steps, [state])


def _start(model: NodeModel) -> PlannedStep:
    """Return the first step of a plan.

    One node runs its start hook. Several nodes instead receive the rows on which they have agreed.
    """
    world = model.world
    nodes = range(len(model.nodes))
    model.actions.start()
    rows = partial(_difference, world, frozenset())
    received = [rows(model.facts(model.start, node)) for node in nodes if len(nodes) > 1]
    return PlannedStep(TraceEvent(), world.now, tuple(world.stubs.generated), received=received)


def _caller(event: TraceEvent) -> Identity | None:
    """Return the identity of the user who makes a call, or None if there is none."""
    claims = event.claims if isinstance(event.claims, dict) else None
    return Identity(event.user, event.roles, claims) if event.user else None


def _received(model: NodeModel, before: object, step: Step, node: int) -> Rows:
    """Return what a step changes on a node that does not run it."""
    event = step.event
    if event.is_test_data:
        return _difference(model.world, model.facts(before, node), step.state)
    if event.wait or (node == step.node and not event.is_delivery):
        return {}
    return _difference(model.world, model.facts(before, node), model.facts(step.state, node))


def _difference(world: ModelWorld, before: State, after: State) -> Rows:
    """Return the writes that turn the state `before` into `after`."""
    rows: Rows = {}
    for number in (*sorted(before - after), *sorted(after - before)):
        table, key, entry = world.facts[number]
        rows[table.name, key] = entry if number in after else None
    return rows
