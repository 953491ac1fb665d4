"""The combined settings of a cell's `scale` sections."""

import re

from ...frontend import nodes as n
from ...frontend.declarations.program_scale import is_local, top_level_scales
from ...frontend.program import Program, per_program, sections, tracked
from .slot_annotations import slot_annotations, written_annotations

_SIZE = re.compile(r"(\d+)(Ki|Mi|Gi|Ti|K|M|G|T|B)?")
_UNITS = {
    **{unit: 1024**i for i, unit in enumerate(("Ki", "Mi", "Gi", "Ti"), 1)},
    **{unit: 1000**i for i, unit in enumerate("KMGT", 1)},
    **{"B": 1, "": 1},
}

SINGLE_SHARD = "single_shard"
"""The annotation of a handler that `check` must prove to stay on one shard."""
SCAN, BOUNDED = "scan", "bounded"
"""The annotations of a handler that may read a whole slot, and of one that must not grow."""


def scale_entries(cell: n.Cell) -> dict[str, n.ScaleEntry]:
    """Return the entries of all `scale` sections by key. The last of a duplicate key wins."""
    return {e.key: e for scale in sections(cell, n.Scale) for e in scale.entries}


def program_entries(program: Program) -> dict[str, n.ScaleEntry]:
    """Return the entries of the main file's top-level `scale` sections by key."""
    return {entry.key: entry for scale in top_level_scales(program) for entry in scale.entries}


def scale_of(cell: n.Cell) -> dict[str, int | str] | None:
    """Return a cell's `scale` settings, or None if it has no `scale` section."""
    if not sections(cell, n.Scale):
        return None
    return {key: entry.value for key, entry in scale_entries(cell).items()}


def shards_of(cell: n.Cell) -> tuple[str, ...]:
    """Return the names in a cell's `shard`, each once."""
    entry = scale_entries(cell).get("shard")
    return () if entry is None else tuple(dict.fromkeys((str(entry.value), *entry.others)))


@per_program
def has_shards(program: Program) -> bool:
    """Return whether any cell has a `shard`."""
    return any(map(shards_of, program.all_cells))


def scale_json(cell: n.Cell) -> dict[str, object] | None:
    """Return the settings for output. If `shard` has several names, `shards` lists them all."""
    scale, shards = scale_of(cell), shards_of(cell)
    return None if scale is None else {**scale, **({"shards": [*shards]} if shards[1:] else {})}


def reference_conflict(cell: n.Cell, slot: n.Slot) -> str | None:
    """Return why a slot cannot be a `[reference]` slot, or None if it can."""
    written = written_annotations(slot).names
    if slot.name in shards_of(cell):
        return "it is listed in `shard`"
    if slot.type.name != "Map":
        return "it is not a Map"
    excluded = (name for name in written if name in ("local", "ephemeral", "capacity", "evict"))
    return next((f"it has `{name}`" for name in excluded), None)


def consistency_of(cell: n.Cell) -> str | None:
    """Return a cell's consistency level, or None if it has no `scale` section."""
    scale = scale_of(cell)
    return None if scale is None else str(scale.get("consistency", "strong"))


def is_replicated(program: Program, cell: n.Cell, slot: n.Slot) -> bool:
    """Return whether the nodes of a cluster replicate a slot."""
    return scale_of(cell) is not None and not slot_annotations(program, slot).is_per_process


@tracked
def is_shared(program: Program, cell: n.Cell) -> bool:
    """Return whether all nodes on PostgreSQL share a cell's machines, jobs, timers and ids.

    That needs no `scale`, unless the cell opts out.
    """
    return scale_of(cell) is not None or (cell.kind == "cell" and not opts_out(cell))


def opts_out(cell: n.Cell) -> bool:
    """Return whether `local` marks a cell, all its persistent slots, or all slots if it has none.

    Without `scale`, its ids and states then stay on the disk that has its rows.
    """
    slots = [*memory.slots for memory in sections(cell, n.Memory)]
    declared = [written_annotations(slot) for slot in slots]
    deciding = [written for written in declared if written.persistent] or declared
    return is_local(cell) or (bool(slots) and all(written.local for written in deciding))


def is_shared_slot(program: Program, cell: n.Cell, slot: n.Slot) -> bool:
    """Return whether PostgreSQL stores a slot."""
    return is_shared(program, cell) and not slot_annotations(program, slot).is_per_process


def size_in_bytes(value: int | str) -> int | None:
    """Parse a size such as `8Gi` or `64M`. Return None if it is invalid."""
    size = _SIZE.fullmatch(str(value).strip())
    return int(size[1]) * _UNITS[size[2] or ""] if size else None
