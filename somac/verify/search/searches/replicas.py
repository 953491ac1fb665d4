"""Exploration of two nodes that replicate cells with `consistency: eventual` or `causal`.

Each node runs handlers on its local state. Its writes reach the other node later, and conflicts are
resolved by the merge functions that real nodes use. The memory of `strong` cells is always
identical on both nodes.

A state of the model has each node's facts and the batches in flight to it. A step runs an action on
one node, or delivers one batch: in order under `causal`, and in any order under `eventual`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from somart.core.protocols.conflict_resolution import HlcTimestamp, tick
from somart.core.protocols.key_versions import ABSENT, NEVER, KeyState, Version, increment, merge
from somart.core.storage.rows import IncrementEntry, TableEntry
from somart.core.txn.machines.entity_state_machine import SINCE
lazy from somart.core.txn.cell import Cell
lazy from somart.core.txn.program import ProgramSpec

from ..model.actions import ActionGenerator
from ..model.program_state import Action, ActionResult, Location, State
from ..model.properties import Decided, StateProperty
from ..model.search_budget import SearchBudget
from ..model.trace_runner import NodeModel, Step, Trace
from ..model.trace_step import DELIVERY, Script, TraceEvent
from .search import OnViolations, SearchResult, Violation

NODE_NAMES = ("n1", "n2")
_DELIVERIES = tuple(
    f"{receiver} {DELIVERY} {sender}" for receiver, sender in (NODE_NAMES, NODE_NAMES[::-1])
)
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
    in_flight: tuple[tuple[Batch, ...], tuple[Batch, ...]]


def merged_tables(spec: ProgramSpec) -> frozenset[str]:
    """Return the names of the tables that replicas merge."""
    names = set()
    for cell in spec.all_cells:
        if cell.soma_scale is not None and cell.soma_scale.consistency in _WEAK:
            names |= set(_replicated_tables(cell))
    return frozenset(names)


def nodes_differ(spec: ProgramSpec) -> bool:
    """Return whether two nodes can diverge, through merged tables or unreplicated memory."""
    cells = spec.all_cells
    if not any(cell.soma_scale is not None and cell.soma_scale.replicas > 1 for cell in cells):
        return bool(merged_tables(spec))
    slots = any(not slot.shared for cell in cells for slot in cell.soma_slots.values())
    machines = any(not machine.shared for cell in cells for machine in cell.soma_machines.values())
    return slots or machines or bool(merged_tables(spec))


def _replicated_tables(cell: type[Cell]) -> Iterator[str]:
    """Yield the names of the tables of a cell's shared slots and state machines."""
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

    nodes = NODE_NAMES
    start: ClusterState

    def __init__(self, actions: ActionGenerator, props: Sequence[StateProperty]) -> None:
        world = actions.world
        spec = world.app.spec
        self.merged = merged_tables(spec)
        scales = [cell.soma_scale for cell in spec.all_cells if cell.soma_scale is not None]
        self._in_order = all(scale.consistency != "eventual" for scale in scales)
        strong = [cell for cell in spec.all_cells if _is_strong(cell)]
        self._synchronous = {*_replicated_tables(cell) for cell in strong}
        """The tables whose writes reach both nodes at once."""
        self._synchronous |= {f"{cell.soma_path}.#next_id" for cell in strong}
        self._synchronous |= {world.taken.name, world.names.name}
        self._versions: dict[str, Version] = {}
        super().__init__(actions, props)

    def _started(self) -> ClusterState:
        """Start the first node, then let the second one join and start."""
        world = self.world
        hook = self.actions.start_hook
        weak = (
            cell for cell in world.app.spec.all_cells if cell.soma_scale and not _is_strong(cell)
        )
        names = {f"{cell.soma_path}.#next_id" for cell in weak}
        counters = (table for table in world.tables if table.name in names)
        # The second node takes its ids from the next block.
        second_counters = frozenset(
            world.intern(table, "next_id", TableEntry(ID_BLOCK)) for table in counters
        )
        first = ReplicaState(frozenset(), frozenset(), 0)
        state = ClusterState((first, first._replace(facts=second_counters)), ((), ()))
        if hook is not None:
            start = Action(TraceEvent(), lambda inspect: world.run(hook, (), inspect))
            for node in range(len(NODE_NAMES)):
                state, _ = self.converge(self.step(state, node, start).state)
        return state

    def facts(self, state: ClusterState, node: int) -> State:
        return state.nodes[node].facts

    def located(self, event: TraceEvent, node: int) -> TraceEvent:
        return event if event.wait else replace(event, node=NODE_NAMES[node])

    def events(self, state: ClusterState, node: int) -> list[Action]:
        """Return a node's jobs, timers and deliveries. The first node leads `strong` cells."""
        self.world.load_state(state.nodes[node].facts)
        actions = list(self.actions.times.all(lambda cell: node == 0 or not _is_strong(cell)))
        waits = [action for action in actions if action.event.wait]
        others = [action for action in actions if not action.event.wait]
        # Time passes on both nodes at once, so only the first offers a wait: the shortest, since
        # only that skips no timer.
        first_wait = waits[:1] if node == 0 else []
        return [*others, *first_wait, *self.deliveries(state, node)]

    def deliveries(self, state: ClusterState, node: int) -> list[Action]:
        """Return an action for each batch that `node` may receive next, oldest first."""
        count = len(state.in_flight[node])
        if self._in_order:
            count = min(count, 1)
        return [
            Action(TraceEvent(_DELIVERIES[node], args=(index,), kind="delivery"), _undefined)
            for index in range(count)
        ]

    def converge(self, state: ClusterState) -> tuple[ClusterState, Trace]:
        """Deliver all writes in order, and return the state and the steps."""
        events = []
        for node in range(len(NODE_NAMES)):
            while pending := self.deliveries(state, node):
                state, event, _, _ = self.step(state, node, pending[0])
                events.append(event)
        return state, tuple(events)

    def decided(self, state: ClusterState, node: int = 0) -> Decided:
        """Return the properties that either node decides. The reasons of `node` come first."""
        decided: dict[str, tuple[StateProperty, str]] = {}
        for index in (node, 1 - node):
            for prop, reason in super().decided(state.nodes[index].facts):
                decided.setdefault(prop.name, (prop, f"{reason} on {NODE_NAMES[index]}"))
        return list(decided.values())

    def step(self, state: ClusterState, node: int, action: Action, script: Script = ()) -> Step:
        """Take an action on a node: a wait of both nodes, a delivery, or a local transaction."""
        world = self.world
        event = action.event
        world.meter.work += STEP_COST
        world.stubs.begin()
        world.guard_log.guards.clear()
        if event.wait:
            return Step(self._advance_time(state, event.wait), event)
        if event.is_delivery:
            number: Any = event.args[0]
            return Step(
                self._deliver_batch(state, node, number), self.located(event, node), None, node
            )
        world.load_state(state.nodes[node].facts)
        outcome = world.perform(action, script)
        if outcome.state != world.state:
            state = self._replicate(state, node, outcome.state)
        return Step(state, self.located(world.event_of(action), node), outcome.error, node)

    def _replicate(self, cluster: ClusterState, index: int, facts: State) -> ClusterState:
        """Return the state in which node `index` has `facts`, and its last writes are in flight."""
        world = self.world
        node = cluster.nodes[index]
        stamp = tick(HlcTimestamp(0, node.clock, ""), 0, NODE_NAMES[index])
        versions = dict(node.versions)
        batch: list[ReplicaWrite] = []
        synchronous_writes: list[tuple[Location, int | None]] = []
        for location, entry in world.written:
            table, _ = location
            if table.name in self.merged:
                # Both nodes number their log records alike, so give each record a unique key.
                if table.log and entry is not None:
                    facts -= {world.intern(*location, entry)}
                    location = (table, (stamp.logical * 2 + index) * RECORDS_MAX + len(batch))
                    facts |= {world.intern(*location, entry)}
                write = self._versioned_write(location, entry, versions, stamp, NODE_NAMES[index])
                versions[location] = write.version
                batch.append(write)
            elif table.name in self._synchronous:
                new = None if entry is None else world.intern(*location, entry)
                synchronous_writes.append((location, new))
        mine = ReplicaState(facts, frozenset(versions.items()), stamp.logical)
        other = cluster.nodes[1 - index]
        if synchronous_writes:
            other = other._replace(facts=self._with_changes(other.facts, synchronous_writes))
        in_flight = list(cluster.in_flight)
        if batch:
            in_flight[1 - index] = (*in_flight[1 - index], tuple(batch))
        return self._cluster_state(index, mine, other, in_flight)

    def _advance_time(self, cluster: ClusterState, span: int) -> ClusterState:
        """Advance time equally on both nodes, so that new writes are ordered after all others."""
        world = self.world
        nodes = []
        clock = max(node.clock for node in cluster.nodes)
        for node in cluster.nodes:
            world.load_state(node.facts)
            nodes.append(node._replace(facts=world.state_at(world.now + span), clock=clock))
        return cluster._replace(nodes=(nodes[0], nodes[1]))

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
            version_name = versions.get(location)
            before = world.entry(location)
            value = ABSENT if before is None else before.value
            current = (
                NEVER if version_name is None else KeyState(self._versions[version_name], value)
            )
            summed = increment(current, node, entry.amount, entry.default)
            return ReplicaWrite(
                location, self._version_name(summed.version), world.intern(*location, entry)
            )
        fact = None if entry is None else world.intern(*location, entry)
        return ReplicaWrite(location, self._version_name(Version(stamp)), fact)

    def _deliver_batch(self, cluster: ClusterState, index: int, number: int) -> ClusterState:
        """Deliver batch `number` to node `index`, and merge it into that node's state."""
        world = self.world
        node = cluster.nodes[index]
        batch = cluster.in_flight[index][number]
        world.load_state(node.facts)
        versions = dict(node.versions)
        clock = node.clock
        changes: list[tuple[Location, int | None]] = []
        for location, version, fact in batch:
            own_version = versions.get(location)
            entry = world.entry(location)
            mine = NEVER
            if own_version is not None:
                mine = KeyState(
                    self._versions[own_version], ABSENT if entry is None else entry.value
                )
            value = ABSENT if fact is None else world.facts[fact].entry.value
            theirs = KeyState(self._versions[version], value)
            merged = merge(mine, theirs)
            versions[location] = self._version_name(merged.version)
            clock = max(clock, theirs.stamp.logical)
            is_deleted = merged.value is ABSENT
            changes.append(
                (
                    location,
                    None if is_deleted else world.intern(*location, TableEntry(merged.value)),
                )
            )
        facts = self._with_changes(node.facts, changes) | world.violations_of(changes)
        in_flight = list(cluster.in_flight)
        in_flight[index] = in_flight[index][:number] + in_flight[index][number + 1 :]
        mine_after = ReplicaState(facts, frozenset(versions.items()), clock)
        return self._cluster_state(index, mine_after, cluster.nodes[1 - index], in_flight)

    def _with_changes(self, facts: State, changes: Sequence[tuple[Location, int | None]]) -> State:
        """Return `facts` with each changed location replaced or deleted."""
        locations = {location for location, _ in changes}
        retained = [number for number in facts if self.world.facts[number][:2] not in locations]
        return frozenset([*retained, *(fact for _, fact in changes if fact is not None)])

    def _version_name(self, version: Version) -> str:
        """Return a hashable name for a version, under which `_versions` has it."""
        name = repr(version)
        self._versions.setdefault(name, version)
        return name

    @staticmethod
    def _cluster_state(
        index: int, mine: ReplicaState, other: ReplicaState, in_flight: Sequence[tuple[Batch, ...]]
    ) -> ClusterState:
        """Return the cluster in which node `index` is in state `mine`, and its peer in `other`."""
        nodes = (mine, other) if index == 0 else (other, mine)
        return ClusterState(nodes, (in_flight[0], in_flight[1]))


def search_replicas(
    model: ReplicaModel, budget: SearchBudget, on_violations: OnViolations
) -> SearchResult:
    """Search two nodes breadth-first until the budget is exhausted or no property is undecided."""
    meter = model.world.meter
    actions = model.actions
    result = SearchResult(ids=actions.default_ids, sampled=actions.sampled)
    end = meter.seconds() + budget.seconds
    traces: dict[ClusterState, Trace] = {model.start: ()}
    level = [model.start]
    while level and model.props and result.depth < budget.depth:
        next_level: list[ClusterState] = []
        for state in level:
            for step in _successors(model, state):
                result.calls += 1
                result.has_draws |= bool(step.event.draws)
                if step.state not in traces:
                    trace = traces[step.state] = (*traces[state], step.event)
                    next_level.append(step.state)
                    for prop, reason in model.decided(step.state, step.node):
                        model.props.remove(prop)
                        result.violations.append(Violation(prop, reason, trace))
            on_violations(result.violations)
            continues = (
                budget.monitor.continues(len(traces), result.depth) and len(traces) <= budget.states
            )
            if meter.seconds() > end or not model.props or not continues:
                return result
        result.depth += 1
        result.sampled |= result.has_draws or not actions.complete
        level = next_level
        result.states = len(traces)
    result.is_complete = not level and actions.complete
    return result


def _successors(model: ReplicaModel, state: ClusterState) -> Iterator[Step]:
    """Yield the steps of both nodes, except calls that are memoized as having no effect."""
    world = model.world
    for index, node in enumerate(state.nodes):
        for action in [*model.actions.calls(node.facts), *model.events(state, index)]:
            world.load_state(node.facts)
            if not (action.memo and world.memoized_successor(action.memo) is node.facts):
                yield from model.outcomes(state, index, action)


def _is_strong(cell: Cell | type[Cell]) -> bool:
    return cell.soma_scale is not None and cell.soma_scale.consistency == "strong"


def _undefined(_: object) -> ActionResult:
    raise AssertionError("a delivery involves both nodes, so only `ReplicaModel.step` can take it")
