"""Compares `scale` sections for `soma migrate`, its dry run and a node's start. No I/O.

Only the embedded cluster stores rows differently for each consistency level, so only there can a
change do harm.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from ..backends.placement import STRONG
from .model import Scale, Schema

SEVERAL = 2
"""The number of members from which every harmful change applies."""

STOP = "stop all nodes, then start them with the new version"
_MERGE = f"{STOP}: each member of a cluster merges its rows, or exits if they may conflict"
_FRESH = "take a backup with the old version, and restore it into a fresh cluster"


class ScaleChange(NamedTuple):
    """It breaks an embedded cluster that has at least `members` members, or with 0 none."""

    text: str
    advice: str = STOP
    members: int = 0

    def breaks(self, members: int) -> bool:
        """Return whether it breaks data with so many members, which is 0 outside such a cluster."""
        return 0 < self.members <= members

    @property
    def remedy(self) -> str:
        """What to do about it, on any backend."""
        cluster = "an embedded cluster"
        if self.members == SEVERAL:
            cluster += " of several nodes"
        return f"in {cluster}, {_FRESH}; otherwise {self.advice}" if self.members else self.advice


def scale_changes(old: Schema, new: Schema) -> Iterator[ScaleChange]:
    """Yield the changes for each cell, and for each table that has changed its cell."""
    with_data = {table.cell for table in old.tables.values() if table.kept}
    for path in (path for path in old.cells if path in new.cells):
        if path not in with_data and path not in old.scales:
            continue  # it has nothing to merge, like many cells that a top-level `scale` reaches
        for change in _of_cell(path, old.scales.get(path), new.scales.get(path)):
            yield change if path in with_data else change._replace(members=0)
    for name, was in old.tables.items():
        now = new.tables.get(name)
        if now is not None and now.cell != was.cell and was.kept:
            stored = name.rpartition(".")[2]
            scales = old.scales.get(was.cell), new.scales.get(now.cell)
            own = (s and replace(s, shards=(stored,) if stored in s.shards else ()) for s in scales)
            yield from _of_cell(name, *own)
        if now is not None and was.kept and _loses_local(old, new, name):
            yield ScaleChange(f"{now} is now shared: it was local to each node", _MERGE)
    yield from _of_raft_log(old, new)


def _loses_local(old: Schema, new: Schema, table: str) -> bool:
    """Return whether a table of a cell that already had `scale` is no longer `local`."""
    before, after = ((schema.declarations or {}).get(table) for schema in (old, new))
    if before is None or after is None or old.tables[table].cell not in old.scales:
        return False
    return "local" in before.properties and "local" not in after.properties


def _of_cell(path: str, before: Scale | None, after: Scale | None) -> Iterator[ScaleChange]:
    if before is None or after is None:
        if before is not None:
            text = f"'{path}' is no longer scaled: the nodes' data would diverge"
            yield ScaleChange(text, members=SEVERAL)
        elif after is not None:
            text = f"'{path}' is now scaled: its memory was previously local to each node"
            yield ScaleChange(text, _MERGE)
        return
    if before.shards != after.shards:
        was, now = (", ".join(scale.shards) or "none" for scale in (before, after))
        advice = f"{STOP}; on PostgreSQL, deploy it to all nodes and run `soma reshard`"
        yield ScaleChange(f"shard of '{path}' changes from {was} to {now}", advice)
    for name in ("consistency", "replicas", "tolerance"):
        one, other = getattr(before, name), getattr(after, name)
        if one != other:
            text = f"{name} of '{path}' changes from {one} to {other}"
            yield ScaleChange(text, members=SEVERAL if STRONG in (one, other) else 0)


def _of_raft_log(old: Schema, new: Schema) -> Iterator[ScaleChange]:
    """A cluster has a Raft log from its creation to its end, or never (design/consensus.md).

    The cluster of a lone member ends when its program has no `scale` left.
    """
    before, after = (
        [path for path, scale in schema.scales.items() if scale.consistency == STRONG]
        for schema in (old, new)
    )
    if old.scales and after and not before:
        text = f"'{after[0]}' is the first strong cell: the running cluster has no Raft log for it"
        yield ScaleChange(text, members=1)
    elif before and not after:
        text = f"'{before[0]}' was the last strong cell: a cluster cannot give up its Raft log"
        yield ScaleChange(text, members=1 if new.scales else SEVERAL)
