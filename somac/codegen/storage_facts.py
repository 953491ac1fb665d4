"""Collects what the runtime needs to know about a program's stored data (`StorageFacts`)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from somart.core.storage.default_codec import encode_default

from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..resolve.constant_values import NotConstant, default_of
from ..resolve.id_flow import id_sources, seeded_id_tables
from ..resolve.jobs import job_calls
from ..resolve.stored_names import Named, stored_name, stored_names
from ..resolve.type_facts import type_facts


def storage_facts(program: Program) -> dict[str, object]:
    """Return the arguments of `StorageFacts` that are not empty."""
    facts = {
        "former_names": dict(_former_names(program)),
        "field_defaults": dict(_defaults(program)),
        "enqueued": sorted(set(_enqueued(program))),
        "id_sources": id_sources(program),
        "seeded_id_tables": seeded_id_tables(program),
        **type_facts(program),
    }
    return {name: value for name, value in facts.items() if value}


def _former_names(program: Program) -> Iterator[tuple[str, str]]:
    for cell in (cell for cell in program.all_cells if cell.kind == "type"):
        if cell.was is not None:
            yield cell.name, stored_name(cell)
        fields = [one for record in sections(cell, n.RecordFields) for one in record.fields]
        variants = [one for block in sections(cell, n.Variants) for one in block.variants]
        members: list[Named] = [*fields, *variants]
        for member in members:
            if member.was is not None:
                yield f"{cell.name}.{member.name}", stored_name(member)


def _defaults(program: Program) -> Iterator[tuple[str, tuple[str, str]]]:
    for name, record in program.records.items():
        for field in (field for field in record.fields if field.default is not None):
            with suppress(NotConstant):  # `check` has reported it
                yield f"{name}.{field.name}", encode_default(default_of(field, program))


def _enqueued(program: Program) -> Iterator[tuple[str, str, int]]:
    names = stored_names(program)
    for call in job_calls(program):
        callee, cell = call.callee, call.caller.cell
        if callee and callee.handler and not call.cancels and cell.kind != "test":
            yield names.path(cell), names.of(callee.cell, callee.handler), len(call.node.args)
