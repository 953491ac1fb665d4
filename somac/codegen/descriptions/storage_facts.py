"""Collects what the runtime needs to know about a program's stored data (`StorageFacts`)."""

from collections.abc import Iterator

from ...analyses.field_habits import field_habits
from ...analyses.id_flow import id_sources, seeded_id_tables
from ...frontend.program import Program
from ...resolve.code.jobs import job_calls
from ...resolve.stored.stored_forms import translation_facts
from ...resolve.stored.stored_names import stored_names
from ...resolve.stored.type_facts import type_facts


def storage_facts(program: Program) -> dict[str, object]:
    """Return the arguments of `StorageFacts` that are not empty."""
    facts = {
        **translation_facts(program),
        "enqueued": sorted(set(_enqueued(program))),
        "id_sources": id_sources(program),
        "seeded_id_tables": seeded_id_tables(program),
        **field_habits(program),
        **type_facts(program),
        "snapshots": list(program.snapshots),
    }
    return {name: value for name, value in facts.items() if value}


def _enqueued(program: Program) -> Iterator[tuple[str, str, int]]:
    names = stored_names(program)
    for call in job_calls(program):
        callee, cell = call.callee, call.caller.cell
        if callee and callee.handler and not call.cancels and cell.kind != "test":
            yield names.path(cell), names.of(callee.cell, callee.handler), len(call.node.args)
