"""Notes that qualify the distribution block, whose lines are the same for all cells."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.program import sections, slots_of
from .distribution import Delivers, ScalePlan, plan_of


def notes_on(cell: n.Cell, delivers: Delivers) -> Iterator[str]:
    """Yield notes on how a replicated cell's guarantees are met, and on their limits."""
    plan = plan_of(cell)
    if plan.replicas <= 1:
        return
    name = f"cell '{cell.name}'"
    if plan.shards:
        yield f"{name}: {_backends(plan)}"
    for slot in slots_of(cell).values():
        if slot.name in plan.shards and any(prop.name == "evict" for prop in slot.properties):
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
        "with the embedded engine or etcd, every node stores all strong memory"
        if plan.consistency == "strong"
        else f"the embedded engine stores each key on {plan.tolerance + 1} of the nodes"
    )
    return f"shard {names}: on PostgreSQL, the keys are spread over the databases; {others}"


def _schedule(cell: n.Cell, plan: ScalePlan) -> str | None:
    """Describe which node runs a cell's timers.

    The block's line says only "lowest node ID", and covers neither `after` nor partitions.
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
