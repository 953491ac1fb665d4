"""Checks of `scale` sections against the cell's slots, and of agent cells."""

from collections.abc import Iterable, Iterator, Mapping

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.declarations.program_scale import inherits_scale
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import slots_of
from ...resolve.annotations.scale_settings import (
    SINGLE_SHARD,
    consistency_of,
    program_entries,
    reference_conflict,
    scale_entries,
    shards_of,
    size_in_bytes,
)
from ...resolve.annotations.slot_annotations import written_annotations
from ...resolve.annotations.slot_properties import REFERENCE
from ..context import CheckContext, diagnose, error
lazy from .shard_routing import routings


def check_scale(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Check that `shard` and `[reference]` name slots that can be distributed as declared."""
    entries = scale_entries(cell)
    if names := shards_of(cell):
        findings = [*_shard(cell, name, entries) for name in names]
        yield from findings or _strong_shards(cell, entries["shard"])
    yield from _references(cell)
    yield from _invalid_memory(entries, f"cell '{cell.name}'")


def _settings(entries: Iterable[n.ScaleEntry]) -> set[tuple[str, int | str, tuple[str, ...]]]:
    return {(entry.key, entry.value, entry.others) for entry in entries}


def check_program_scale(context: CheckContext) -> Iterator[Diagnostic]:
    """Check that top-level `scale` sections are in the main file, and shard existing slots."""
    program = context.program
    own = _settings(program_entries(program).values())
    for scale in (*module.scales for module in program.modules[1:]):
        if not own or not _settings(scale.entries) <= own:  # a script may import a main file
            yield diagnose(
                "W172",
                "a top-level `scale` has no effect in an imported file",
                scale,
                f"move or copy it to the main file, {program.source.path}, or move it into a cell",
            )
    yield from _invalid_memory(program_entries(program), "the program")
    if (entry := program_entries(program).get("shard")) is None:
        return
    heirs = [cell for cell in program.all_cells if inherits_scale(program, cell)]
    slots = [*slots_of(cell) for cell in heirs]
    slots += (f"{cell.name}.{name}" for cell in heirs for name in slots_of(cell))
    for name in (name for name in (str(entry.value), *entry.others) if name not in slots):
        near = nearest(name, slots)
        yield error(
            "E160",
            "shard_not_found",
            f"scale: shard '{name}' is not a slot of a cell to which this section applies",
            entry,
            "name a slot of a cell that is not `local` and has no `scale` of its own"
            + (f": `shard: {near}`" if near else ""),
        )


def _invalid_memory(entries: Mapping[str, n.ScaleEntry], owner: str) -> Iterator[Diagnostic]:
    entry = entries.get("memory")
    if entry is not None and size_in_bytes(entry.value) is None:
        yield error(
            "E165",
            "other",
            f"scale: invalid memory size '{entry.value}' in {owner}",
            entry,
            f"write the memory of {owner} as a whole number with Ki, Mi, Gi or Ti"
            ' (or K, M, G, T): "8Gi"',
        )


def _strong_shards(cell: n.Cell, entry: n.ScaleEntry) -> Iterator[Diagnostic]:
    if consistency_of(cell) == "strong":
        names = ", ".join(f"'{name}'" for name in shards_of(cell))
        yield diagnose(
            "A166",
            f"under `consistency: strong`, shard {names} needs several PostgreSQL databases:"
            " with the embedded engine, every node stores all strong memory",
            entry,
            "repeat `--database` to spread the keys, or size each node for all the data",
        )


def _references(cell: n.Cell) -> Iterator[Diagnostic]:
    for slot in slots_of(cell).values():
        for prop in slot.properties:
            if prop.name == REFERENCE and (reason := reference_conflict(cell, slot)):
                yield diagnose(
                    "W167",
                    f"`reference` has no effect on '{slot.name}' because {reason}",
                    prop,
                    f"remove `reference` from the properties of slot '{slot.name}'",
                )


def _shard(cell: n.Cell, name: str, entries: dict[str, n.ScaleEntry]) -> Iterator[Diagnostic]:
    entry = entries["shard"]
    slots = slots_of(cell)
    slot = slots.get(name)
    if slot is None:
        near = nearest(name, slots)
        yield error(
            "E160",
            "shard_not_found",
            f"scale: shard '{name}' is not a declared memory slot in cell '{cell.name}'",
            entry,
            f"declare slot '{name}' in cell '{cell.name}', or name one of its slots"
            + (f": `shard: {near}`" if near else ""),
        )
        return
    written = written_annotations(slot)
    consistency = entries["consistency"].value if "consistency" in entries else "strong"
    if written.ephemeral and consistency == "strong":
        yield error(
            "E161",
            "consistency_mismatch",
            f"scale: shard '{name}' uses [ephemeral] but scale declares consistency: strong"
            " — contradictory",
            entry,
            f"remove `ephemeral` from slot '{name}' of cell '{cell.name}', or choose"
            " `consistency: eventual`",
        )
    if written.local:
        yield error(
            "E162",
            "other",
            f"scale: shard '{name}' uses [local] — a node-local slot cannot be distributed",
            entry,
            f"remove `local` from slot '{name}' of cell '{cell.name}', or shard another slot",
        )
    replicas = entries.get("replicas")
    if replicas is not None and replicas.value == 1 and name == entry.value:
        yield error(
            "E163",
            "other",
            f"scale: replicas: 1 with shard '{name}' in cell '{cell.name}'"
            " — a shard needs at least 2 replicas",
            replicas,
            f"raise `replicas` in cell '{cell.name}' to 2 or more, or remove `shard: {name}`",
        )
    if written.consistent and consistency == "eventual":
        yield diagnose(
            "W164",
            f"cell '{cell.name}' uses eventual consistency on shard '{name}'"
            " — reads after writes may return stale data",
            entry,
            f"choose `consistency: strong` in cell '{cell.name}', or drop `consistent` from"
            f" slot '{name}'",
        )


def check_single_shard(context: CheckContext) -> Iterator[Diagnostic]:
    """Check that each `[single_shard]` handler stays on one shard."""
    handlers = (body.handler for body in context.bodies if body.handler is not None)
    marked = {handler.span: handler for handler in handlers if SINGLE_SHARD in handler.annotations}
    if not marked:
        return
    for found in routings(context.program):
        if found.causes and found.span in marked:
            yield error(
                "E168",
                "other",
                f"handler '{found.name}' is [single_shard], but it {found.verdict}",
                marked[found.span],
                "start all its keys with the same value, add its slots to `shard` or make them"
                " `[reference]`, or remove `single_shard`",
            )
