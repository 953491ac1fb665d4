"""Finds what stays on its node in a program for several nodes, without being declared `local`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.program_scale import is_local
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections, slots_of
from ...frontend.text_edits import Edit
from ...manifest import Manifest
from ...resolve.annotations.scale_settings import consistency_of, opts_out, scale_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import all_bodies
from ...resolve.code.effects import effects_of
from ...workflows.sequential import without_generated_code
from ..context import CheckContext, diagnose

_BY_EFFECT = {
    Effect.ENQUEUE: "job queue",
    Effect.WRITE_STREAM: "progress streams",
    Effect.NEXT_ID: "next_id() counter",
}
_INHERITED = ("replicas", "consistency", "tolerance")
_HEADER = re.compile(r"\s*(?:<[^>]*>)?\s*(?:\[\s*was\s[^\],]*\](?=\s*\[))?\s*\[")
"""From the end of a cell's name to the bracket that opens its options."""


def unshared_parts(program: Program, cell: n.Cell) -> tuple[str, ...]:
    """Describe what each node of a cluster has for itself in a cell, unless that is declared."""
    if cell.kind != "cell" or scale_of(cell) is not None or is_local(cell):
        return ()
    if all(scale_of(other) is None for other in program.all_cells):
        return ()  # it cannot join a cluster
    cells = without_generated_code(program).all_cells
    written = next(other for other in cells if (other.name, other.span) == (cell.name, cell.span))
    parts = [
        f"slot '{name}'"
        for name, slot in slots_of(written).items()
        if not slot_annotations(program, slot).is_per_process
    ]
    parts += [f"state machine '{machine.name}'" for machine in sections(cell, n.Machine)]
    parts += [
        f"timer `{_schedule(timer)}`"
        for timer in written.sections
        if isinstance(timer, n.Every | n.After)
    ]
    operations = effects_of(program).in_bodies(all_bodies(cell))
    parts += [
        part
        for effect, part in _BY_EFFECT.items()
        if any(operation.effects & effect for operation in operations)
    ]
    return tuple(parts)


def _schedule(timer: n.Every | n.After) -> str:
    return " ".join(timer.span.source.text[timer.span.start : timer.body.span.start].split())


def cluster_scale(program: Program, manifest: Manifest) -> tuple[str, bool] | None:
    """Return the `scale` section that would share a cell, and whether it is `strong`.

    It is that of a `strong` cell if there is one. Return None if the program has only one node.
    """
    scaled = [(cell, scale) for cell in program.all_cells if (scale := scale_of(cell)) is not None]
    scaled = [(cell, scale) for cell, scale in scaled if int(scale.get("replicas", 1)) > 1]
    if not scaled:
        return None
    model, scale = max(scaled, key=lambda pair: consistency_of(pair[0]) == "strong")
    entries = ", ".join(f"{key}: {scale[key]}" for key in _INHERITED if key in scale)
    return f"scale {{ {entries or 'replicas: 1'} }}", consistency_of(model) == "strong"


def check_unshared_cells(context: CheckContext) -> Iterator[Diagnostic]:
    """Warn about each cell that would differ from node to node."""
    program = context.program
    shared = cluster_scale(program, context.manifest)
    if shared is None:
        return
    for cell in program.all_cells:
        if parts := unshared_parts(program, cell):
            message = (
                f"in a cluster, each node has its own {', '.join(parts)} of cell '{cell.name}'"
            )
            fix, edits = _remedy(cell, *shared)
            yield replace(diagnose("W171", message, cell, fix), span=cell.name_span, edits=edits)


def _remedy(cell: n.Cell, scale: str, is_strong: bool) -> tuple[str, tuple[Edit, ...]]:
    """Return the advice and the edits. A weaker consistency is never chosen for the user."""
    local = f"declare it `cell {cell.name} [local]`"
    fix = f"share it with `{scale}` in the cell or at the top level of the main file, or {local}"
    if not is_strong:
        fix = (
            f"{local}, or give it a `scale` section. `soma fix` cannot choose its consistency:"
            " only `strong` keeps its transactions serializable, and an existing cluster needs a"
            " restore to gain its first `strong` cell"
        )
    if opts_out(cell):
        return fix, (_declared_local(cell),)
    return fix, (_appended(cell, scale),) if is_strong else ()


def _declared_local(cell: n.Cell) -> Edit:
    text, end = cell.span.source.text, cell.name_span.end
    if options := _HEADER.match(text, end):
        return Edit(options.end(), options.end(), "local, ")
    return Edit(end, end, " [local]")


def _appended(cell: n.Cell, section: str) -> Edit:
    """Return an edit that adds a last section. A cell that ends within a line stays on it."""
    text, brace = cell.span.source.text, cell.span.end - 1
    line = text.rfind("\n", 0, brace) + 1
    if text[line:brace].strip():
        return Edit(brace, brace, f"{section} " if text[brace - 1].isspace() else f" {section} ")
    return Edit(line, line, f"\n{text[line:brace]}    {section}\n")
