"""Finds what stays on its node in a program for several nodes, without being declared `local`."""

from collections.abc import Iterator
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.program_scale import is_local
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections, slots_of
from ...resolve.annotations.scale_settings import consistency_of, scale_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body, all_bodies
from ...resolve.code.effects import effects_of
from ...workflows.sequential import without_generated_code
from ..context import CheckContext, diagnose

_BY_EFFECT = {Effect.ENQUEUE: "job queue", Effect.WRITE_STREAM: "progress streams"}
_INHERITED = ("replicas", "consistency", "tolerance")
_CHANGES = (Effect.TRANSACTIONAL & ~Effect.NEXT_ID) | Effect.SEND | Effect.DELEGATE | Effect.PYTHON
"""The effects that other nodes and systems may see."""


def _unshared_parts(context: CheckContext, cell: n.Cell) -> list[str]:
    """Describe what each node of a cluster has for itself in a cell, unless that is declared."""
    program, effects = context.program, context.effects
    if cell.kind != "cell" or scale_of(cell) is not None or is_local(cell):
        return []
    cells = without_generated_code(program).all_cells
    written = next(other for other in cells if (other.name, other.span) == (cell.name, cell.span))
    parts = [
        f"slot '{name}'"
        for name, slot in slots_of(written).items()
        if not slot_annotations(program, slot).is_per_process
    ]
    parts += [f"state machine '{machine.name}'" for machine in sections(cell, n.Machine)]
    bodies = list(all_bodies(cell))
    exempt = [body.root.span for body in bodies if _maintains_own_slots(program, body)]
    parts += [
        f"timer `{_schedule(timer)}`"
        for timer in written.sections
        if isinstance(timer, n.Every | n.After) and timer.body.span not in exempt
    ]
    parts += [part for effect, part in _BY_EFFECT.items() if effects.in_bodies(bodies, effect)]
    if effects.in_bodies(bodies, Effect.NEXT_ID) and _ids_leave_node(context, cell):
        parts.append("next_id() counter")
    return parts


def _ids_leave_node(context: CheckContext, cell: n.Cell) -> bool:
    """Return whether a cell's ids are drawn for anything but the rows of one node."""
    for body in context.bodies:
        draws = (draw for draw, _ in context.effects.reached(body, Effect.NEXT_ID))
        is_user = body.kind != "test" and any(draw.body.cell is cell for draw in draws)
        if is_user and not _maintains_own_slots(context.program, body):
            return True
    return False


def _maintains_own_slots(program: Program, body: Body) -> bool:
    """Return whether a body writes `local` or `ephemeral` slots, and changes nothing else.

    Its timer must run on each node, and its ids name that node's rows.
    """
    slots = [change.slot for change, _ in effects_of(program).reached(body, _CHANGES)]
    own = (slot and slot_annotations(program, slot[1]).is_per_process for slot in slots)
    return bool(slots) and all(own)


def _schedule(timer: n.Every | n.After) -> str:
    return " ".join(timer.span.source.text[timer.span.start : timer.body.span.start].split())


def cluster_scale(program: Program) -> str | None:
    """Return the `scale` section that shares a cell, or None if the program has only one node.

    It is always `strong`, because any other level would give up serializable transactions.
    """
    scaled = [(cell, scale) for cell in program.all_cells if (scale := scale_of(cell)) is not None]
    scaled = [(cell, scale) for cell, scale in scaled if int(scale.get("replicas", 1)) > 1]
    if not scaled:
        return None
    model, scale = max(scaled, key=lambda pair: consistency_of(pair[0]) == "strong")
    if consistency_of(model) != "strong":
        scale = {"replicas": scale["replicas"], "consistency": "strong"}
    entries = ", ".join(f"{key}: {scale[key]}" for key in _INHERITED if key in scale)
    return f"scale {{ {entries} }}"


def check_unshared_cells(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each cell that would differ from node to node."""
    program = context.program
    if (scale := cluster_scale(program)) is None:
        return
    for cell in program.all_cells:
        if parts := _unshared_parts(context, cell):
            message = (
                f"in a cluster, each node has its own {', '.join(parts)} of cell '{cell.name}'"
            )
            fix = (
                f"share it with `{scale}` in the cell or at the top level of the main file. If"
                f" each node should have its own, declare it `cell {cell.name} [local]`"
            )
            yield replace(diagnose("W171", message, cell, fix), span=cell.name_span)
