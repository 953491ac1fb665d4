"""The report block for a cell with `scale`: quorum arithmetic, declarations and guarantees.

A claim that follows from the declaration alone is reported as is. A claim that depends on the
runtime passes if the runtime supports it, or trivially if there is one replica. Otherwise it is a
warning with the suffix `NOT_ENFORCED`.
"""

from collections.abc import Callable, Iterator

from somart.core.base.lazy_dataclass import Frozen

from ....frontend import nodes as n
from ....frontend.program import sections, slots_of
from ....resolve.annotations.scale_settings import scale_of, shards_of
from ....resolve.annotations.slot_annotations import SlotAnnotations, written_annotations
from ..results.report import CheckResult, ReportBlock, advisory, failed, passed, warned

NOT_ENFORCED = " — not enforced by this runtime"
STATES = ("single", "distributed", "partitioned", "recovering")

Delivers = Callable[[str], bool]


class ScalePlan(Frozen):
    """The settings of a `scale` section, with defaults applied."""

    replicas: int
    tolerance: int
    consistency: str
    shards: tuple[str, ...]

    @property
    def quorum(self) -> int:
        return self.replicas // 2 + 1

    @property
    def spare(self) -> int:
        """The number of nodes that can fail without losing the quorum."""
        return self.replicas - self.quorum


def plan_of(cell: n.Cell) -> ScalePlan:
    entries = scale_of(cell) or {}
    return ScalePlan(
        replicas=int(entries.get("replicas", 1)),
        tolerance=int(entries.get("tolerance", 0)),
        consistency=str(entries.get("consistency", "strong")),
        shards=shards_of(cell),
    )


def distribution_block(cell: n.Cell, delivers: Delivers) -> ReportBlock | None:
    """Return a cell's block, or None without `scale`. `delivers` tests for a runtime feature."""
    if scale_of(cell) is None:
        return None
    checks = tuple(_DistributionChecker(cell, plan_of(cell), delivers).checks())
    return ReportBlock(f"{cell.name}/scale", STATES, STATES[0], (), checks)


class _DistributionChecker:
    def __init__(self, cell: n.Cell, plan: ScalePlan, delivers: Delivers) -> None:
        self.cell = cell
        self.plan = plan
        self.delivers = delivers
        self.slots = slots_of(cell)

    def claim(self, message: str, *needs: str) -> CheckResult:
        """Return a claim that passes only with one replica or if the runtime delivers `needs`."""
        if self.plan.replicas <= 1 or all(map(self.delivers, needs)):
            return passed(message)
        return warned(message + NOT_ENFORCED)

    def checks(self) -> Iterator[CheckResult]:
        plan = self.plan
        if plan.replicas > 0:
            yield passed(f"replicas: {plan.replicas} instances declared")
        else:
            yield failed("replicas must be > 0")
        yield self.tolerance()
        yield from self.shards()
        if sections(self.cell, n.Every):
            is_raft = plan.consistency == "strong"
            leader = "Raft leader" if is_raft else "lowest node ID"
            leader += ", or the lease holder on PostgreSQL"
            text = f"scheduler: 'every' blocks run on leader node only (leader = {leader})"
            yield self.claim(text, "leader")
        yield from self.quorum()
        yield from self.local_slots()

    def tolerance(self) -> CheckResult:
        """Check the declared fault tolerance.

        Node-local data survives no failure, and `strong` is unavailable without a majority.
        """
        plan = self.plan
        if plan.tolerance >= plan.replicas:
            return failed(f"tolerance ({plan.tolerance}) must be < replicas ({plan.replicas})")
        text = f"tolerance: survives {plan.tolerance} node failures (of {plan.replicas} replicas)"
        if plan.tolerance == 0:
            return passed(text)
        if plan.consistency == "strong" and plan.tolerance > plan.spare:
            return warned(f"{text} — with a quorum of {plan.quorum}, only {plan.spare}")
        if local := next(filter(self.on_one_node, plan.shards), None):
            return warned(
                f"{text} — except the data of '{local}', which is stored on one node only"
            )
        return self.claim(text, "replication")

    def on_one_node(self, name: str) -> bool:
        """Return whether a slot is node-local."""
        slot = self.slots.get(name)
        return slot is not None and written_annotations(slot).is_per_process

    def shards(self) -> Iterator[CheckResult]:
        names = self.plan.shards
        if not names:
            text = "no shard declared — all memory replicated to all nodes"
            yield self.claim(text, "replication")
        for name in names:
            yield from self.shard(name)
        if self.plan.tolerance > 0 and not self.slots.keys().isdisjoint(names):
            yield self.trade_off()

    def shard(self, name: str) -> Iterator[CheckResult]:
        slot = self.slots.get(name)
        if slot is None:
            yield failed(f"shard '{name}' is not a declared memory slot")
            return
        written = written_annotations(slot)
        yield passed(f"shard: '{name}' is a valid memory slot")
        if written.persistent and self.delivers("durable"):
            yield passed(f"shard '{name}' is [persistent] — data survives node restart")
        elif written.persistent:
            yield warned(
                f"shard '{name}' is [persistent] — data survives node restart{NOT_ENFORCED}"
            )
        else:
            yield warned(
                f"shard '{name}' is [ephemeral] — data lost on node failure"
                " (tolerance provides no durability guarantee)"
            )
        yield self.consistency(name, written)

    def consistency(self, shard: str, written: SlotAnnotations) -> CheckResult:
        level = self.plan.consistency
        if level == "eventual":
            return advisory(
                f"consistency: eventual — reads from '{shard}' may return stale data after writes"
            )
        if level == "causal":
            text = f"consistency: causal — operations on '{shard}' respect causal ordering"
        elif written.consistent:
            text = f"consistency: strong — [consistent] memory '{shard}'"
            text += " with linearizable reads/writes"
        else:
            text = f"consistency: strong — all reads/writes to '{shard}' are linearizable"
        if self.on_one_node(shard) and self.plan.replicas > 1:
            return warned(f"{text} — separately on each node: the data is not shared")
        return self.claim(text, level)

    def trade_off(self) -> CheckResult:
        if self.plan.consistency == "eventual":
            return self.claim(
                "CAP: AP mode — available + partition-tolerant"
                " (consistency relaxed during partitions)",
                "eventual",
            )
        if self.plan.consistency == "causal":
            text = "CAP: causal consistency — weaker than linearizable, stronger than eventual"
            return self.claim(text, "causal")
        return self.claim(
            "CAP: CP mode — consistent + partition-tolerant"
            " (availability reduced during partitions)",
            "strong",
            "quorum",
        )

    def quorum(self) -> Iterator[CheckResult]:
        """Check the quorum arithmetic, which does not depend on the runtime."""
        plan = self.plan
        if plan.consistency != "strong" or plan.replicas <= 1:
            return
        if plan.tolerance <= plan.spare:
            yield passed(
                f"quorum: {plan.quorum}/{plan.replicas} nodes needed"
                f" — tolerates {plan.spare} failures"
            )
        else:
            yield failed(
                f"tolerance ({plan.tolerance}) exceeds maximum for strong consistency quorum"
                f" ({plan.spare}/{plan.replicas})"
            )

    def local_slots(self) -> Iterator[CheckResult]:
        for slot in self.slots.values():
            if slot.name not in self.plan.shards and self.on_one_node(slot.name):
                text = f"memory '{slot.name}' is node-local — not distributed (fast path)"
                yield self.claim(text, "node_local")


def notes_on(cell: n.Cell, delivers: Delivers) -> Iterator[str]:
    """Yield notes on how a replicated cell's guarantees are met, and on their limits."""
    plan = plan_of(cell)
    if plan.replicas <= 1:
        return
    name = f"cell '{cell.name}'"
    if plan.shards:
        yield f"{name}: {_backends(plan)}"
    for slot in slots_of(cell).values():
        if slot.name in plan.shards and written_annotations(slot).evicts:
            yield f"{name}: on PostgreSQL, '{slot.name}' has `evict` and is in the first database"
    if delivers("leader") and (text := _schedule(cell, plan)):
        yield f"{name}: {text}"
    if delivers("replication") and plan.tolerance > 0 and plan.consistency != "strong":
        yield (
            f"{name}: under `consistency: {plan.consistency}` a node acknowledges a write before"
            " replicating it, so the write is lost if the node fails permanently in between;"
            " `consistency: strong` waits for a majority"
        )


def _backends(plan: ScalePlan) -> str:
    """Describe what each backend does with the slots in `shard`."""
    names = ", ".join(f"'{name}'" for name in plan.shards)
    others = (
        "with the embedded engine, every node stores all strong memory"
        if plan.consistency == "strong"
        else f"the embedded engine stores each key on {plan.tolerance + 1} of the nodes"
    )
    return f"shard {names}: on PostgreSQL, the keys are spread over the databases; {others}"


def _schedule(cell: n.Cell, plan: ScalePlan) -> str | None:
    """Describe which node runs a cell's timers.

    The block's line covers neither `after` nor partitions.
    """
    kinds = [
        name for name, kind in (("every", n.Every), ("after", n.After)) if sections(cell, kind)
    ]
    if not kinds:
        return None
    who = " and ".join(f"`{kind}`" for kind in kinds)
    run = "run" if len(kinds) > 1 else "runs"
    if plan.consistency == "strong":
        return (
            f"{who} {run} on the current Raft leader: each run takes effect once, even during a"
            " partition"
        )
    return (
        f"{who} {run} on the live node with the lowest id, and so on both sides of a partition;"
        " with `consistency: strong` each run takes effect once"
    )
