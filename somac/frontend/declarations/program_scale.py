"""Gives the main file's top-level `scale` to each cell that has none and is not `[local]`.

    scale { replicas: 3, shard: a, b }
    cell A { memory { a: … } }  →  cell A { memory { a: … } scale { replicas: 3, shard: a } }
    cell C [local] { memory { c: … } }  →  cell C [local] { memory { c: … [local] } }

Later phases thus see only the sections of cells and the properties of slots.
"""

from collections.abc import Iterator
from dataclasses import replace

from .. import nodes as n
from ..diagnostics import Diagnostic, Severity
from ..program import Program, sections, slots_of

LOCAL = n.Annotation("local", ())
_SIZES = ("memory", "disk")
"""The entries that are sums over cells, so that no cell inherits them."""
_SHARED = ("consistent", "eventual")
"""The slot properties that contradict `local`."""


def top_level_scales(program: Program) -> tuple[n.Scale, ...]:
    """Return the `scale` sections at the top level of the main file."""
    return program.modules[0].scales if program.modules else ()


def is_local(cell: n.Cell) -> bool:
    """Return whether a cell is `[local]`, or is an interior cell that follows such a cell."""
    return cell.kind == "cell" and LOCAL in cell.annotations


def inherits_scale(program: Program, cell: n.Cell) -> bool:
    """Return whether a cell has its `scale` from the top level."""
    spans = {scale.span for scale in top_level_scales(program)}
    return any(scale.span in spans for scale in sections(cell, n.Scale))


def with_program_scale(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with `scale` and `local` applied to its cells, and the errors."""
    scales = top_level_scales(program)
    if not scales and not any(map(is_local, program.all_cells)):
        return program, []
    program = program.with_cells(tuple(_applied(cell, scales, None) for cell in program.cells))
    local_cells = filter(is_local, program.all_cells)
    return program, [*_contradictions(cell) for cell in local_cells]


def _applied(cell: n.Cell, scales: tuple[n.Scale, ...], outer: n.Annotation | None) -> n.Cell:
    """`outer` is the `local` of an enclosing cell."""
    if cell.kind != "cell":
        return cell
    has_scale = bool(sections(cell, n.Scale))
    local = next((note for note in cell.annotations if note == LOCAL), None)
    if local is None and outer is not None and not has_scale:
        local = replace(outer)
        cell = replace(cell, annotations=(*cell.annotations, local))

    def applied(section: n.Section) -> n.Section:
        if isinstance(section, n.Interior):
            return replace(section, cells=tuple(_applied(c, scales, local) for c in section.cells))
        if isinstance(section, n.Memory) and local is not None:
            return replace(section, slots=tuple(_as_local(slot, local) for slot in section.slots))
        return section

    inherited = () if has_scale or local else (_inherited(scale, cell) for scale in scales)
    return replace(cell, sections=(*map(applied, cell.sections), *inherited))


def _as_local(slot: n.Slot, local: n.Annotation) -> n.Slot:
    if any(prop.name == LOCAL.word for prop in slot.properties):
        return slot
    return replace(slot, properties=(*slot.properties, n.Property(LOCAL.word, span=local.span)))


def _inherited(scale: n.Scale, cell: n.Cell) -> n.Scale:
    """Return a copy of a top-level section, whose `shard` names only the cell's own slots."""
    entries: list[n.ScaleEntry] = []
    for entry in scale.entries:
        if entry.key == "shard":
            names = (x.removeprefix(f"{cell.name}.") for x in (str(entry.value), *entry.others))
            own = [name for name in names if name in slots_of(cell)]
            entries += [replace(entry, value=own[0], others=tuple(own[1:]))] if own else []
        elif entry.key not in _SIZES:
            entries.append(replace(entry))
    return replace(scale, entries=tuple(entries))


def _contradictions(cell: n.Cell) -> Iterator[Diagnostic]:
    properties = (*slot.properties for slot in slots_of(cell).values())
    shared: list[tuple[str, n.Node]] = [("scale", scale) for scale in sections(cell, n.Scale)]
    shared += [(prop.name, prop) for prop in properties if prop.name in _SHARED]
    for word, node in shared:
        message = f"cell '{cell.name}' is local to each node, so it cannot have `{word}`"
        fix = f"remove `{word}`, or remove `local` from the cell"
        yield Diagnostic("E169", Severity.ERROR, message, node.span, fix=fix)
