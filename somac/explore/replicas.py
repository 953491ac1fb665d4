"""Exploration of two nodes that replicate cells with `consistency: eventual` or `causal`.

Each node runs handlers on its local state. Its writes reach the other node later, and conflicts are
resolved by the merge functions that real nodes use. The memory of `strong` cells is always
identical on both nodes.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from somart.protocols.conflict_resolution import HlcTimestamp, tick
from somart.protocols.replica.key_versions import ABSENT, NEVER, Version, increment, merge
from somart.protocols.replica.key_versions import KeyState as Kept
from somart.storage.rows import IncrementEntry, TableEntry
from somart.txn.entity_state_machine import SINCE

from .actions import ActionGenerator
from .program_state import Action, ModelWorld, Place, State
from .properties import StateProperty
from .search import SearchBudget, SearchResult, Violation
from .trace_step import TraceEvent

if TYPE_CHECKING:
    from somart.txn.cell import Cell
    from somart.txn.program import ProgramSpec

NODES = ("n1", "n2")
RECORDS_MAX = 1_000_000
"""Maximum log records per call. Records are numbered by timestamp, then by position in the call."""
_WEAK = ("eventual", "causal")


class ReplicaWrite(NamedTuple):
    """A versioned write to one location. `fact` is None for a deletion."""

    place: Place
    version: str
    fact: int | None


Batch = tuple[ReplicaWrite, ...]
"""The writes of one transaction, which are delivered atomically."""


class ReplicaState(NamedTuple):
    """A node's facts, the versions of its replicated entries, and its logical clock."""

    facts: State
    versions: frozenset[tuple[Place, str]]
    clock: int


class ClusterState(NamedTuple):
    """The state of both nodes and the batches in flight to each."""

    nodes: tuple[ReplicaState, ReplicaState]
    coming: tuple[tuple[Batch, ...], tuple[Batch, ...]]


Way = tuple[ClusterState, TraceEvent]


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


class ReplicaSearch:
    """A search of the state space of two nodes."""

    def __init__(
        self, world: ModelWorld, actions: ActionGenerator, demands: Sequence[StateProperty]
    ) -> None:
        self._world = world
        self.actions = actions
        self._open = [demand for demand in demands if not demand.wish]
        spec = world.app.spec
        self._merged = merged_tables(spec)
        scales = [cell.soma_scale for cell in spec.all_cells if cell.soma_scale is not None]
        self._in_order = all(scale.consistency != "eventual" for scale in scales)
        strong = (
            c for c in spec.all_cells if c.soma_scale and c.soma_scale.consistency == "strong"
        )
        self._everywhere = {name for cell in strong for name in _replicated_tables(cell)}
        # Sharing the id counters models the mechanism that keeps ids unique across nodes.
        self._everywhere |= {f"{c.soma_path}.#next_id" for c in spec.all_cells if c.soma_scale}
        self._everywhere |= {world.taken.name, world.names.name}
        self._versions: dict[str, Version] = {}
        self._ways: dict[ClusterState, Way | None] = {}
        self.found = SearchResult(ids=actions.usual, sampled=actions.sampled)

    def run(self, budget: SearchBudget) -> SearchResult:
        """Search breadth-first until the budget is exhausted or no property is undecided."""
        found, end = self.found, time.thread_time() + budget.seconds
        node = ReplicaState(frozenset(), frozenset(), 0)
        start = ClusterState((node, node), ((), ()))
        self._ways[start] = None
        level = [start]
        while level and self._open and found.depth < budget.depth:
            after: list[ClusterState] = []
            for joint in level:
                for reached, happening, why in self._successors(joint):
                    if reached in self._ways:
                        continue
                    self._ways[reached] = (joint, happening)
                    after.append(reached)
                    self._judge(reached, why)
                goes_on = budget.pace.goes_on(len(self._ways), found.depth)
                goes_on &= len(self._ways) <= budget.states
                if time.thread_time() > end or not self._open or not goes_on:
                    found.late = bool(self._open)
                    return found
            found.depth += 1
            level = after
            found.states = len(self._ways)
        found.whole = not level and self.actions.complete
        return found

    def violation_after(self, steps: Sequence[str]) -> str:
        """Replay the steps with these titles and return why a property is violated, or "".

        A rejected step, or a delivery with nothing in flight, changes nothing. Raises ValueError
        for a step that no node can take.
        """
        node = ReplicaState(frozenset(), frozenset(), 0)
        # A set of states, because a delivery step does not say which batch arrives.
        reached = {ClusterState((node, node), ((), ())): ""}
        for step in steps:
            if not any(self._is_enabled(step, joint) for joint in reached):
                raise ValueError(f"this cannot happen here: {step}")
            after = [found for joint in reached for found in self._successors(joint)]
            taken = {
                joint: why[0][1] if why else "" for joint, one, why in after if one.title == step
            }
            reached = taken or reached
        return next(filter(None, reached.values()), "")

    def _is_enabled(self, step: str, joint: ClusterState) -> bool:
        for at, name in enumerate(NODES):
            if step == _delivery_event(at).title:
                return True
            self._world.load_state(joint.nodes[at].facts)
            for action in self._actions_of(at, joint.nodes[at]):
                there = replace(action.happening, node="" if action.happening.wait else name)
                if step in (there.title, replace(there, bad=True).title):
                    return True
        return False

    def _judge(self, joint: ClusterState, why: list[tuple[StateProperty, str]]) -> None:
        for demand, reason in why:
            if demand in self._open:
                self._open.remove(demand)
                self.found.broken.append(Violation(demand, reason, self._steps(joint)))

    def _steps(self, joint: ClusterState) -> tuple[TraceEvent, ...]:
        steps = []
        while (way := self._ways[joint]) is not None:
            joint, happening = way
            steps.append(happening)
        return tuple(reversed(steps))

    # --- Successor states -------------------------------------------------------------------------

    def _successors(
        self, joint: ClusterState
    ) -> Iterator[tuple[ClusterState, TraceEvent, list[tuple[StateProperty, str]]]]:
        for at, name in enumerate(NODES):
            node = joint.nodes[at]
            self._world.load_state(node.facts)
            for action in self._actions_of(at, node):
                if action.happening.wait:
                    reached = self._advance_time(joint, action.happening.wait)
                    yield reached, action.happening, self._seen(reached.nodes[at].facts, at)
                    break  # Only the shortest wait skips no timer.
                for bad in (False, True):
                    self.found.calls += 1
                    called, asked = self._call(joint, at, action, bad), self._world.luck.asked
                    if called is not None:
                        yield called[0], replace(action.happening, node=name, bad=bad), called[1]
                    if not asked:
                        break
            coming = joint.coming[at]
            for number in range(min(1, len(coming)) if self._in_order else len(coming)):
                reached, why = self._deliver_write(joint, at, number)
                yield reached, _delivery_event(at), why

    def _actions_of(self, at: int, node: ReplicaState) -> list[Action]:
        """Return the actions enabled on a node, whose state must be loaded.

        The first node runs the timers, as a cluster's leader does. Each node runs the jobs that it
        enqueued.
        """
        if at == 0:
            return list(self.actions.all(node.facts))
        return [*self.actions.calls(node.facts), *self.actions.times.stored()]

    def _seen(self, facts: State, at: int) -> list[tuple[StateProperty, str]]:
        """Return the properties that a node's local state violates, with the reasons."""
        self._world.load_state(facts)
        return self._world.run(_noop, look=self._property_checker(NODES[at])).found or []

    def _property_checker(self, where: str) -> Callable[[State], list[tuple[StateProperty, str]]]:
        def look(state: State) -> list[tuple[StateProperty, str]]:
            ids = self.actions.ids(state)
            found = [(demand, demand.broken(ids)) for demand in self._open]
            return [(demand, f"{why} on {where}") for demand, why in found if why]

        return look

    def _call(
        self, joint: ClusterState, at: int, action: Action, bad: bool
    ) -> tuple[ClusterState, list[tuple[StateProperty, str]]] | None:
        """Run an action on a node. Return None if it does not change that node's state."""
        world, node = self._world, joint.nodes[at]
        outcome = action.do(bad, self._property_checker(NODES[at]))
        if outcome.state == node.facts:
            return None
        stamp = tick(HlcTimestamp(0, node.clock, ""), 0, NODES[at])
        versions = dict(node.versions)
        batch: list[ReplicaWrite] = []
        everywhere: list[tuple[Place, int | None]] = []
        facts = outcome.state
        for written, entry in world.written:
            place = written
            if place[0].name in self._merged:
                if place[0].log and entry is not None:
                    facts -= {world.number(*place, entry)}
                    place = (place[0], (stamp.logical * 2 + at) * RECORDS_MAX + len(batch))
                    facts |= {world.number(*place, entry)}
                write = self._versioned_write(place, entry, versions, stamp, NODES[at])
                versions[place] = write.version
                batch.append(write)
            elif place[0].name in self._everywhere:
                new = None if entry is None else world.number(*place, entry)
                everywhere.append((place, new))
        mine = ReplicaState(facts, frozenset(versions.items()), stamp.logical)
        other = joint.nodes[1 - at]
        if everywhere:
            other = other._replace(facts=self._put(other.facts, everywhere))
        coming = list(joint.coming)
        if batch:
            coming[1 - at] = (*coming[1 - at], tuple(batch))
        return self._cluster_state(at, mine, other, coming), outcome.found or []

    def _advance_time(self, joint: ClusterState, span: int) -> ClusterState:
        """Advance time equally on both nodes, so that new writes are ordered after all others."""
        world, nodes = self._world, []
        clock = max(node.clock for node in joint.nodes)
        for node in joint.nodes:
            world.load_state(node.facts)
            nodes.append(node._replace(facts=world.at(world.now + span), clock=clock))
        return joint._replace(nodes=(nodes[0], nodes[1]))

    def _versioned_write(
        self,
        place: Place,
        entry: TableEntry | None,
        versions: dict[Place, str],
        stamp: HlcTimestamp,
        node: str,
    ) -> ReplicaWrite:
        """Return a write with the version that a cluster node would assign to it."""
        world = self._world
        if isinstance(entry, IncrementEntry):
            held = versions.get(place)
            before = world.entry(place)
            value = ABSENT if before is None else before.value
            kept = NEVER if held is None else Kept(self._versions[held], value)
            summed = increment(kept, node, entry.amount, entry.default)
            return ReplicaWrite(
                place, self._version_name(summed.version), world.number(*place, entry)
            )
        fact = None if entry is None else world.number(*place, entry)
        return ReplicaWrite(place, self._version_name(Version(stamp)), fact)

    def _deliver_write(
        self, joint: ClusterState, at: int, number: int
    ) -> tuple[ClusterState, list[tuple[StateProperty, str]]]:
        """Deliver batch `number` to node `at` and merge it into that node's state."""
        world, node = self._world, joint.nodes[at]
        batch = joint.coming[at][number]
        world.load_state(node.facts)
        versions, clock = dict(node.versions), node.clock
        changes: list[tuple[Place, int | None]] = []
        for place, version, fact in batch:
            held, entry = versions.get(place), world.entry(place)
            mine = NEVER
            if held is not None:
                mine = Kept(self._versions[held], ABSENT if entry is None else entry.value)
            value = ABSENT if fact is None else world.facts[fact].entry.value
            theirs = Kept(self._versions[version], value)
            merged = merge(mine, theirs)
            versions[place] = self._version_name(merged.version)
            clock = max(clock, theirs.stamp.logical)
            gone = merged.value is ABSENT
            changes.append(
                (place, None if gone else world.number(*place, TableEntry(merged.value)))
            )
        facts = self._put(node.facts, changes)
        why = self._seen(facts, at)
        coming = list(joint.coming)
        coming[at] = coming[at][:number] + coming[at][number + 1 :]
        mine_after = ReplicaState(facts, frozenset(versions.items()), clock)
        return self._cluster_state(at, mine_after, joint.nodes[1 - at], coming), why

    def _put(self, facts: State, changes: Sequence[tuple[Place, int | None]]) -> State:
        places = {place for place, _ in changes}
        kept = [one for one in facts if self._world.facts[one][:2] not in places]
        return frozenset([*kept, *(fact for _, fact in changes if fact is not None)])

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


def _delivery_event(at: int) -> TraceEvent:
    return TraceEvent(f"{NODES[at]} hears of what {NODES[1 - at]} has written", node=NODES[at])


def _noop() -> None:
    return
