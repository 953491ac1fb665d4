"""Exploration of two nodes that replicate cells with `consistency: eventual` or `causal`.

Each node runs handlers on its local state. Its writes reach the other node later, and conflicts are
resolved by the merge functions that real nodes use. The memory of `strong` cells is always
identical on both nodes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from somart.core.protocols.conflict_resolution import HlcTimestamp, tick
from somart.core.protocols.key_versions import ABSENT, NEVER, Version, increment, merge
from somart.core.protocols.key_versions import KeyState as Kept
from somart.core.storage.rows import IncrementEntry, TableEntry
from somart.core.txn.entity_state_machine import SINCE

from .actions import ActionGenerator
from .program_state import Action, ActionResult, Location, State
from .properties import Decided, StateProperty
from .search import SearchBudget, SearchResult, Violation
from .trace_runner import NodeModel, Step, Trace
from .trace_step import DELIVERY, Script, TraceEvent

if TYPE_CHECKING:
    from somart.core.txn.cell import Cell
    from somart.core.txn.program import ProgramSpec

NODES = ("n1", "n2")
_DELIVERIES = tuple(f"{one} {DELIVERY} {other}" for one, other in (NODES, NODES[::-1]))
RECORDS_MAX = 1_000_000
"""Maximum log records per call. Records are numbered by timestamp, then by position in the call."""
ID_BLOCK = 64
"""The number of ids that a node reserves for `next_id` at once."""
STEP_COST = 60
"""The nominal microseconds that it takes to replicate a step."""
_WEAK = ("eventual", "causal")


class ReplicaWrite(NamedTuple):
    """A versioned write to one location. `fact` is None for a deletion."""

    location: Location
    version: str
    fact: int | None


Batch = tuple[ReplicaWrite, ...]
"""The writes of one transaction, which are delivered atomically."""


class ReplicaState(NamedTuple):
    """A node's facts, the versions of its replicated entries, and its logical clock."""

    facts: State
    versions: frozenset[tuple[Location, str]]
    clock: int


class ClusterState(NamedTuple):
    """The state of both nodes and the batches in flight to each."""

    nodes: tuple[ReplicaState, ReplicaState]
    coming: tuple[tuple[Batch, ...], tuple[Batch, ...]]


def merged_tables(spec: ProgramSpec) -> frozenset[str]:
    """Return the names of the tables that replicas merge."""
    found = set()
    for cell in spec.all_cells:
        if cell.soma_scale is not None and cell.soma_scale.consistency in _WEAK:
            found |= set(_replicated_tables(cell))
    return frozenset(found)


def nodes_differ(spec: ProgramSpec) -> bool:
    """Return whether two nodes can diverge, through merged tables or unreplicated memory."""
    cells = spec.all_cells
    if not any(cell.soma_scale is not None and cell.soma_scale.replicas > 1 for cell in cells):
        return bool(merged_tables(spec))
    slots = any(not slot.shared for cell in cells for slot in cell.soma_slots.values())
    machines = any(not one.shared for cell in cells for one in cell.soma_machines.values())
    return slots or machines or bool(merged_tables(spec))


def _replicated_tables(cell: type[Cell]) -> Iterator[str]:
    for slot in cell.soma_slots.values():
        if slot.shared:
            yield f"{cell.soma_path}.{slot.name}"
            yield f"{cell.soma_path}.{slot.name}#log"
    for machine in cell.soma_machines.values():
        if machine.shared:
            yield f"{cell.soma_path}.#machine.{machine.name}"
            yield f"{cell.soma_path}.#machine.{machine.name}{SINCE}"


class ReplicaModel(NodeModel):
    """Two nodes. They may be partitioned for any time, so each runs the timers of its side."""

    nodes = NODES
    start: ClusterState

    def __init__(self, actions: ActionGenerator, props: Sequence[StateProperty]) -> None:
        world = actions.world
        spec = world.app.spec
        self.merged = merged_tables(spec)
        scales = [cell.soma_scale for cell in spec.all_cells if cell.soma_scale is not None]
        self._in_order = all(scale.consistency != "eventual" for scale in scales)
        strong = [cell for cell in spec.all_cells if _is_strong(cell)]
        self._everywhere = {name for cell in strong for name in _replicated_tables(cell)}
        self._everywhere |= {f"{cell.soma_path}.#next_id" for cell in strong}
        self._everywhere |= {world.taken.name, world.names.name}
        self._versions: dict[str, Version] = {}
        super().__init__(actions, props)

    def _started(self) -> ClusterState:
        """Start the first node, then let the second one join and start."""
        world, hook = self.world, self.actions.hook
        weak = (c for c in world.app.spec.all_cells if c.soma_scale and not _is_strong(c))
        names = {f"{cell.soma_path}.#next_id" for cell in weak}
        counters = (table for table in world.tables if table.name in names)
        later = frozenset(world.number(one, "next_id", TableEntry(ID_BLOCK)) for one in counters)
        first = ReplicaState(frozenset(), frozenset(), 0)
        state = ClusterState((first, first._replace(facts=later)), ((), ()))
        if hook is not None:
            start = Action(TraceEvent(), lambda look: world.run(hook, (), look))
            for at in range(len(NODES)):
                state, _ = self.converge(self.step(state, at, start).state)
        return state

    def facts(self, state: ClusterState, node: int) -> State:
        return state.nodes[node].facts

    def located(self, event: TraceEvent, node: int) -> TraceEvent:
        return event if event.wait else replace(event, node=NODES[node])

    def _may_be_skipped(self, title: str) -> bool:
        return title in _DELIVERIES

    def events(self, state: ClusterState, node: int) -> list[Action]:
        """Return a node's jobs, timers and deliveries. The first node leads `strong` cells."""
        self.world.load_state(state.nodes[node].facts)
        found = list(self.actions.times.all(lambda cell: node == 0 or not _is_strong(cell)))
        waits = [action for action in found if action.happening.wait]
        others = [action for action in found if not action.happening.wait]
        # Only the shortest wait skips no timer.
        return [*others, *waits[: node == 0], *self.deliveries(state, node)]

    def deliveries(self, state: ClusterState, node: int) -> list[Action]:
        count = len(state.coming[node])
        numbers = range(min(1, count) if self._in_order else count)
        return [Action(TraceEvent(_DELIVERIES[node], args=(at,)), _undefined) for at in numbers]

    def converge(self, state: ClusterState) -> tuple[ClusterState, Trace]:
        """Deliver all writes in order, and return the state and the steps."""
        events = []
        for at in range(len(NODES)):
            while pending := self.deliveries(state, at):
                state, event, _, _ = self.step(state, at, pending[0])
                events.append(event)
        return state, tuple(events)

    def decided(self, state: ClusterState, node: int = 0) -> Decided:
        found: dict[str, tuple[StateProperty, str]] = {}
        for at in (node, 1 - node):
            for prop, why in super().decided(state.nodes[at].facts):
                found.setdefault(prop.name, (prop, f"{why} on {NODES[at]}"))
        return list(found.values())

    def step(self, state: ClusterState, node: int, action: Action, script: Script = ()) -> Step:
        world, event = self.world, action.happening
        world.meter.work += STEP_COST
        world.stubs.begin()
        if event.wait:
            return Step(self._advance_time(state, event.wait), event)
        if event.description in _DELIVERIES:
            number: Any = event.args[0]
            world.stubs.passed.clear()
            return Step(
                self._deliver_write(state, node, number), self.located(event, node), None, node
            )
        world.load_state(state.nodes[node].facts)
        outcome = world.perform(action, script)
        if outcome.state != world.state:
            state = self._replicate(state, node, outcome.state)
        return Step(state, self.located(world.event_of(action), node), outcome.error, node)

    def _replicate(self, joint: ClusterState, at: int, facts: State) -> ClusterState:
        """Return the state in which the node has `facts`, and its last writes are under way."""
        world, node = self.world, joint.nodes[at]
        stamp = tick(HlcTimestamp(0, node.clock, ""), 0, NODES[at])
        versions = dict(node.versions)
        batch: list[ReplicaWrite] = []
        everywhere: list[tuple[Location, int | None]] = []
        for written, entry in world.written:
            location = written
            if location[0].name in self.merged:
                if location[0].log and entry is not None:
                    facts -= {world.number(*location, entry)}
                    location = (location[0], (stamp.logical * 2 + at) * RECORDS_MAX + len(batch))
                    facts |= {world.number(*location, entry)}
                write = self._versioned_write(location, entry, versions, stamp, NODES[at])
                versions[location] = write.version
                batch.append(write)
            elif location[0].name in self._everywhere:
                new = None if entry is None else world.number(*location, entry)
                everywhere.append((location, new))
        mine = ReplicaState(facts, frozenset(versions.items()), stamp.logical)
        other = joint.nodes[1 - at]
        if everywhere:
            other = other._replace(facts=self._put(other.facts, everywhere))
        coming = list(joint.coming)
        if batch:
            coming[1 - at] = (*coming[1 - at], tuple(batch))
        return self._cluster_state(at, mine, other, coming)

    def _advance_time(self, joint: ClusterState, span: int) -> ClusterState:
        """Advance time equally on both nodes, so that new writes are ordered after all others."""
        world, nodes = self.world, []
        clock = max(node.clock for node in joint.nodes)
        for node in joint.nodes:
            world.load_state(node.facts)
            nodes.append(node._replace(facts=world.at(world.now + span), clock=clock))
        return joint._replace(nodes=(nodes[0], nodes[1]))

    def _versioned_write(
        self,
        location: Location,
        entry: TableEntry | None,
        versions: dict[Location, str],
        stamp: HlcTimestamp,
        node: str,
    ) -> ReplicaWrite:
        """Return a write with the version that a cluster node would assign to it."""
        world = self.world
        if isinstance(entry, IncrementEntry):
            held = versions.get(location)
            before = world.entry(location)
            value = ABSENT if before is None else before.value
            retained = NEVER if held is None else Kept(self._versions[held], value)
            summed = increment(retained, node, entry.amount, entry.default)
            return ReplicaWrite(
                location, self._version_name(summed.version), world.number(*location, entry)
            )
        fact = None if entry is None else world.number(*location, entry)
        return ReplicaWrite(location, self._version_name(Version(stamp)), fact)

    def _deliver_write(self, joint: ClusterState, at: int, number: int) -> ClusterState:
        """Deliver batch `number` to node `at` and merge it into that node's state."""
        world, node = self.world, joint.nodes[at]
        batch = joint.coming[at][number]
        world.load_state(node.facts)
        versions, clock = dict(node.versions), node.clock
        changes: list[tuple[Location, int | None]] = []
        for location, version, fact in batch:
            held, entry = versions.get(location), world.entry(location)
            mine = NEVER
            if held is not None:
                mine = Kept(self._versions[held], ABSENT if entry is None else entry.value)
            value = ABSENT if fact is None else world.facts[fact].entry.value
            theirs = Kept(self._versions[version], value)
            merged = merge(mine, theirs)
            versions[location] = self._version_name(merged.version)
            clock = max(clock, theirs.stamp.logical)
            gone = merged.value is ABSENT
            changes.append(
                (location, None if gone else world.number(*location, TableEntry(merged.value)))
            )
        facts = self._put(node.facts, changes) | world.violations_of(changes)
        coming = list(joint.coming)
        coming[at] = coming[at][:number] + coming[at][number + 1 :]
        mine_after = ReplicaState(facts, frozenset(versions.items()), clock)
        return self._cluster_state(at, mine_after, joint.nodes[1 - at], coming)

    def _put(self, facts: State, changes: Sequence[tuple[Location, int | None]]) -> State:
        locations = {location for location, _ in changes}
        retained = [one for one in facts if self.world.facts[one][:2] not in locations]
        return frozenset([*retained, *(fact for _, fact in changes if fact is not None)])

    def _version_name(self, version: Version) -> str:
        name = repr(version)
        self._versions.setdefault(name, version)
        return name

    @staticmethod
    def _cluster_state(
        at: int, mine: ReplicaState, other: ReplicaState, coming: Sequence[tuple[Batch, ...]]
    ) -> ClusterState:
        nodes = (mine, other) if at == 0 else (other, mine)
        return ClusterState(nodes, (coming[0], coming[1]))


def search_replicas(model: ReplicaModel, budget: SearchBudget) -> SearchResult:
    """Search two nodes breadth-first until the budget is exhausted or no property is undecided."""
    meter, actions = model.world.meter, model.actions
    found, end = SearchResult(ids=actions.usual, sampled=actions.sampled), meter.seconds()
    end += budget.seconds
    traces: dict[ClusterState, Trace] = {model.start: ()}
    level = [model.start]
    while level and model.props and found.depth < budget.depth:
        after: list[ClusterState] = []
        for state in level:
            for step in _successors(model, state):
                found.calls += 1
                found.guessed |= bool(step.event.draws)
                if step.state not in traces:
                    trace = traces[step.state] = (*traces[state], step.event)
                    after.append(step.state)
                    for prop, why in model.decided(step.state, step.node):
                        model.props.remove(prop)
                        found.broken.append(Violation(prop, why, trace))
            continues = (
                budget.pace.continues(len(traces), found.depth) and len(traces) <= budget.states
            )
            if meter.seconds() > end or not model.props or not continues:
                return found
        found.depth += 1
        found.sampled |= found.guessed or not actions.complete
        level = after
        found.states = len(traces)
    found.whole = not level and actions.complete
    return found


def _successors(model: ReplicaModel, state: ClusterState) -> Iterator[Step]:
    world = model.world
    for at, node in enumerate(state.nodes):
        for action in [*model.actions.calls(node.facts), *model.events(state, at)]:
            world.load_state(node.facts)
            if not (action.memory and world.recall(action.memory) is node.facts):
                yield from model.outcomes(state, at, action)


def _is_strong(cell: Cell | type[Cell]) -> bool:
    return cell.soma_scale is not None and cell.soma_scale.consistency == "strong"


def _undefined(_: object) -> ActionResult:
    raise AssertionError("a delivery involves both nodes, so only `ReplicaModel.step` can take it")
