"""A finite model of the cluster phases: single → distributed → partitioned → recovering.

Two or three nodes start, join, crash and restart. Links are cut and heal, and nodes write and catch
up. Under `eventual` and `causal`, a long-absent member is removed until it is seen again. A node's
phase, and whether it acknowledges writes, are decided by the runtime's own code in
`core.protocols.cluster_phase`. Nodes can reach each other through other nodes. A crash cuts all
of a node's links.

The model tracks the writes of one watched node at a time. Under `strong` all writes form one log,
and a write needs a majority that has all earlier writes, as consensus guarantees.
"""

from collections.abc import Iterator
from functools import cached_property, lru_cache
from itertools import combinations
from typing import NamedTuple

from somart.core.protocols.cluster_phase import (
    DISTRIBUTED,
    PHASES,
    SINGLE,
    accepts_writes,
    can_finish_catch_up,
    must_sync_new_member,
    phase,
    required_members,
    still_behind,
)

from ..logic.ctl import parse
from ..logic.path_queries import ProductGraph
from ..logic.state_space import Trace, explore, unfold

NODES = (2, 3)
FAULTS = ("cut", "crashes")
WORDS = {
    "joins": "{} joins via {}",
    "crashes": "{} crashes",
    "rejoins": "{} restarts",
    "cut": "the link {}–{} fails",
    "heals": "the link {}–{} recovers",
    "forgets": "the partition of {} removes {}",
    "writes": "{} acknowledges a write",
    "catches": "{} catches up",
}

Action = tuple[str | int, ...]  # An event and the nodes that it involves.


class MembershipState(NamedTuple):
    """A cluster state, with sets of nodes and links as bitmasks.

    A node that has not joined yet has no members.
    """

    up: int
    cut: int  # links
    members: tuple[int, ...]  # each node's view of the membership
    behind: int  # nodes that must catch up
    lacks: int  # nodes that miss an acknowledged write of the watched node


class MembershipSystem:
    """The transition system of joins, crashes and partitions. Node 0 founds the cluster.

    The other nodes are symmetric, so watching the writes of nodes 0 and 1 is enough.
    """

    def __init__(self, nodes: int, consistency: str, watched: int = 0) -> None:
        self.nodes = nodes
        self.watched = watched
        self.consistency = consistency
        self.strong = consistency == "strong"
        self.links = list(combinations(range(nodes), 2))
        self._connected: dict[tuple[int, int], list[int]] = {}
        # The links of each node, as a bitmask.
        self.ends = [
            sum(1 << link for link, ends in enumerate(self.links) if node in ends)
            for node in range(nodes)
        ]
        self._seen: dict[tuple[int, int, tuple[int, ...], int], tuple[tuple[int, ...], int]] = {}

    def initial(self) -> Iterator[MembershipState]:
        every_link = (1 << len(self.links)) - 1
        yield MembershipState(1, every_link, (1, *(0,) * (self.nodes - 1)), 0, 0)

    def connected(self, now: MembershipState) -> list[int]:
        """Return the nodes that each node reaches, including itself; none if it is down."""
        known = self._connected.get((now.up, now.cut))
        if known is None:
            groups = [now.up & 1 << node for node in range(self.nodes)]
            for _ in range(self.nodes):
                for link, (a, b) in enumerate(self.links):
                    if groups[a] and groups[b] and not now.cut >> link & 1:
                        groups[a] |= groups[b]
                        groups[b] |= groups[a]
            known = self._connected[now.up, now.cut] = groups
        return known

    def reached(self, now: MembershipState, node: int) -> tuple[int, int]:
        """Return the size of a node's membership, and how many of those members it reaches."""
        members = now.members[node]
        return members.bit_count(), (members & self.connected(now)[node]).bit_count()

    def phase(self, now: MembershipState, node: int) -> str:
        """Return a node's cluster phase, "(down)", or "(outside)" if it has not joined."""
        if not now.members[node]:
            return "(outside)"
        if not now.up >> node & 1:
            return "(down)"
        return phase(*self.reached(now, node), bool(now.behind >> node & 1), self.consistency)

    def may_write(self, now: MembershipState, node: int) -> bool:
        """Return whether a node can acknowledge a write.

        Under `strong` it must also belong to a connected majority that has all earlier writes.
        """
        shown = self.phase(now, node)
        if shown not in PHASES or not accepts_writes(shown, self.consistency):
            return False
        if not self.strong:
            return True
        has_all = self.connected(now)[node] & now.members[node] & ~now.lacks
        enough = required_members(now.members[node].bit_count(), self.consistency)
        return bool(has_all >> node & 1) and has_all.bit_count() >= enough

    def steps(self, now: MembershipState) -> Iterator[tuple[Action, MembershipState]]:
        """Yield each enabled action with its next state, omitting those that change nothing."""
        up, cut, members, behind, lacks = now
        for link, (a, b) in enumerate(self.links):
            if up >> a & up >> b & 1:
                changed = self._after_gossip(up, cut ^ 1 << link, members, behind, lacks)
                yield ("heals" if cut >> link & 1 else "cut", a, b), changed
        for node in range(self.nodes):
            bit = 1 << node
            if not members[node]:
                yield from self._joins(now, node)
            elif up & bit:
                lost = cut | self.ends[node]
                yield (
                    ("crashes", node),
                    self._after_gossip(up & ~bit, lost, members, behind, lacks),
                )
                if self.strong or node == self.watched:
                    yield from self._writes(now, node)
                yield from self._catches_up(now, node)
                yield from self._removals(now, node)
            else:
                back = self._after_gossip(up | bit, cut, members, behind | bit, lacks)
                yield ("rejoins", node), back

    def _after_gossip(
        self, up: int, cut: int, members: tuple[int, ...], behind: int, lacks: int
    ) -> MembershipState:
        """Return the state after connected nodes merge memberships and recheck reachability."""
        known = self._seen.get((up, cut, members, behind))
        if known is None:
            now = MembershipState(up, cut, members, behind, lacks)
            known = self._seen[up, cut, members, behind] = self._merged_members(now)
        return MembershipState(up, cut, *known, lacks)

    def _merged_members(self, now: MembershipState) -> tuple[tuple[int, ...], int]:
        members, behind = list(now.members), now.behind
        for node, group in enumerate(self.connected(now)):
            if not group or not now.members[node]:
                continue
            for other in _nodes(group):
                members[node] |= now.members[other]
            if members[node] != now.members[node] and must_sync_new_member(self.consistency):
                behind |= 1 << node
            count = members[node].bit_count()
            reach = (members[node] & group).bit_count()
            if still_behind(bool(behind >> node & 1), count, reach, self.consistency):
                behind |= 1 << node
        return tuple(members), behind

    def _joins(self, now: MembershipState, node: int) -> Iterator[tuple[Action, MembershipState]]:
        """Yield the joins of `node` through each seed. Under `strong` a majority must admit it."""
        for seed in _nodes(now.up):
            if self.strong and not self.may_write(now, seed):
                continue
            link = self.links.index((min(node, seed), max(node, seed)))
            known = now.members[seed] | 1 << node
            joined = self._after_gossip(
                now.up | 1 << node,
                now.cut & ~(1 << link),
                (*now.members[:node], known, *now.members[node + 1 :]),
                now.behind | 1 << node,
                now.lacks | (self.strong or node != self.watched) << node,
            )
            yield ("joins", node, seed), joined

    def _removals(
        self, now: MembershipState, node: int
    ) -> Iterator[tuple[Action, MembershipState]]:
        """Yield the steps in which a connected group removes an unreachable member."""
        group = self.connected(now)[node]
        if self.strong or group & -group != 1 << node:  # The lowest node acts for its group.
            return
        for gone in _nodes(now.members[node] & ~group):
            members = tuple(
                known & ~(1 << gone) if group >> k & 1 else known
                for k, known in enumerate(now.members)
            )
            yield ("forgets", node, gone), MembershipState(*now[:2], members, *now[3:])

    def _writes(self, now: MembershipState, node: int) -> Iterator[tuple[Action, MembershipState]]:
        """Yield a write that reaches connected nodes at once; the others must catch up."""
        joined = sum(1 << k for k, known in enumerate(now.members) if known)
        lacks = now.lacks | joined & ~self.connected(now)[node]
        if lacks != now.lacks and self.may_write(now, node):
            yield ("writes", node), MembershipState(*now[:4], lacks)

    def _catches_up(
        self, now: MembershipState, node: int
    ) -> Iterator[tuple[Action, MembershipState]]:
        """Yield a catch-up from the reachable nodes. Under `strong` this needs a majority."""
        if not (now.behind | now.lacks) >> node & 1:
            return
        enough = can_finish_catch_up(*self.reached(now, node), self.consistency)
        if self.strong and not enough:
            return
        lacks = now.lacks
        if self.connected(now)[node] & ~lacks:
            lacks &= ~(1 << node)
        after = MembershipState(*now[:3], now.behind & ~(enough << node), lacks)
        if after != now:
            yield ("catches", node), after

    def lacking(self, now: MembershipState, node: int) -> bool:
        """Return whether a node misses an acknowledged write from one of its members."""
        counted = self.strong or now.members[node] >> self.watched & 1
        return bool(counted and now.lacks >> node & 1)

    def has_split_brain(self, now: MembershipState) -> bool:
        """Return whether nodes that cannot reach each other can both acknowledge writes."""
        groups = self.connected(now)
        return len({groups[k] for k in range(self.nodes) if self.may_write(now, k)}) > 1


def _all(system: MembershipSystem) -> range:
    return range(system.nodes)


def _nodes(bits: int) -> Iterator[int]:
    node = 0
    while bits:
        if bits & 1:
            yield node
        bits >>= 1
        node += 1


class MembershipClaim(NamedTuple):
    """A claim about the cluster and its counterexample diagram, which is empty if it holds."""

    claim: str
    diagram: tuple[str, ...]


NO_DEADLOCK = "no partition or crash deadlocks the cluster"
ALL_REACHED = (
    "every node can reach 'distributed', 'partitioned' and 'recovering'; the first also 'single'"
)
IN_ORDER = "a node passes through 'recovering' between 'partitioned' and 'distributed'"
UP_TO_DATE = "a 'distributed' node has every write acknowledged by the members in its view"
HEALS = "after partitions and crashes stop, all nodes return to 'distributed'"
ONE_SIDE = "a partitioned node acknowledges no writes, and at most one side of a partition does"
AVAILABLE = "a partitioned node continues to acknowledge writes"


def claims(consistency: str) -> Iterator[tuple[str, str, bool]]:
    """Yield (claim, formula for node `k`, whether it assumes that faults have stopped)."""
    yield NO_DEADLOCK, "AG EX true", False
    yield (
        ALL_REACHED,
        "EF k_distributed & EF k_partitioned & EF k_recovering & EF 'single'",
        False,
    )
    yield IN_ORDER, "AG (k_partitioned -> !E[k_partitioned U k_distributed])", False
    yield UP_TO_DATE, "AG (k_distributed -> !k_lacks)", False
    yield HEALS, "AF AG at_rest", True
    if consistency == "strong":
        yield ONE_SIDE, "AG (!sides & (k_partitioned -> !k_acknowledges))", False
    else:
        yield AVAILABLE, "AG (k_partitioned -> k_acknowledges)", False


@lru_cache
def check_membership(
    consistency: str, sizes: tuple[int, ...] = NODES
) -> tuple[int, tuple[MembershipClaim, ...]]:
    """Check the claims for a consistency level and the given cluster sizes.

    Return the number of states explored and the result of each claim.
    """
    found: dict[str, tuple[str, ...]] = {}
    states = 0
    for nodes in sizes:
        model = _MembershipModel(MembershipSystem(nodes, consistency))
        states += len(model.unfolded.states)
        for claim, formula, calm in claims(consistency):
            if not found.get(claim):
                found[claim] = model.refutation(formula, calm)
        if consistency != "strong":
            walked, counterexample = _others_up_to_date(MembershipSystem(nodes, consistency, 1))
            states += walked
            found[UP_TO_DATE] = found[UP_TO_DATE] or counterexample
    return states, tuple(MembershipClaim(claim, diagram) for claim, diagram in found.items())


def _others_up_to_date(system: MembershipSystem) -> tuple[int, tuple[str, ...]]:
    """Check `UP_TO_DATE` for the writes of a non-founding node, without storing edges."""

    def out_of_date(now: MembershipState) -> list[str]:
        lacking = [k for k in range(system.nodes) if system.lacking(now, k)]
        return [UP_TO_DATE] if any(system.phase(now, k) == DISTRIBUTED for k in lacking) else []

    found = explore(system.initial(), system.steps, out_of_date)
    counterexample = found.broken.get(UP_TO_DATE)
    return found.states, tuple(diagram(system, counterexample, None)) if counterexample else ()


class _MembershipModel:
    """The system's state graph, both in full and without fault actions."""

    def __init__(self, system: MembershipSystem) -> None:
        self.system = system
        self.unfolded = unfold(system.initial(), system.steps)
        shown = [[system.phase(now, k) for now in self.unfolded.states] for k in _all(system)]
        fine = (*PHASES[:2], "(outside)")
        self.labels = {
            "single": bytearray(name == SINGLE for name in shown[0]),
            "sides": bytearray(map(system.has_split_brain, self.unfolded.states)),
            "at_rest": bytearray(all(n in fine for n in row) for row in zip(*shown, strict=True)),
        }
        for k in _all(system):
            for name in PHASES:
                self.labels[f"{k}_{name}"] = bytearray(other == name for other in shown[k])
            held = {"lacks": system.lacking, "acknowledges": system.may_write}
            for name, holds in held.items():
                self.labels[f"{k}_{name}"] = bytearray(
                    holds(now, k) for now in self.unfolded.states
                )
        self.all = ProductGraph(self.unfolded, self.labels)

    @cached_property
    def fault_free(self) -> ProductGraph[MembershipState]:
        return ProductGraph(
            self.unfolded,
            self.labels,
            retained=lambda action: action[0] not in FAULTS,
        )

    def refutation(self, formula: str, calm: bool) -> tuple[str, ...]:
        """Return a counterexample diagram, or () if `formula` holds for every node.

        With `calm`, the formula is checked without faults, starting from every state.
        """
        product = self.fault_free if calm else self.all
        for node in range(self.system.nodes if "k_" in formula else 1):
            wanted = parse(formula.replace("k_", f"{node}_"))
            starts = product.checker.states(wanted)
            at = starts.find(0) if calm else starts.find(0, 0, 1)
            if at >= 0:
                stem = self.all.graph.shortest_path(0, at.__eq__) or [at]
                counterexample = self.unfolded.trace(stem)
                path, loop = product.counter_example(wanted, at)
                return tuple(diagram(self.system, counterexample + path[1:], loop))
        return ()


def diagram(
    system: MembershipSystem, trace: Trace[MembershipState], loop: int | None
) -> Iterator[str]:
    """Yield a space-time diagram of a trace: a column per node and a labelled line per step."""
    yield "".join(f"node {k + 1}".ljust(15) for k in range(system.nodes)).rstrip()
    for action, now in trace:
        cells = "".join(system.phase(now, k).ljust(15) for k in range(system.nodes))
        yield f"{cells}{describe_action(action) if action else 'node 1 founds the cluster'}"
    if loop is not None:
        yield "… repeated forever"


def describe_action(action: Action) -> str:
    """Describe an action, numbering nodes from 1."""
    kind, *nodes = action
    return WORDS[str(kind)].format(*(int(node) + 1 for node in nodes))
