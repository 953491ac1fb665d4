"""The form in which a program stores values: their stored names and defaults."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from somart.core.model.stored_types import StoredTypes
from somart.core.storage.default_codec import encode_default

from ...frontend import nodes as n
from ...frontend.program import Program, per_program, sections
from .constant_values import NotConstant, default_of
from .stored_names import Named, stored_name
from .type_facts import runtime_types


@per_program
def stored_types(program: Program) -> StoredTypes:
    """Return the types as the compiled program has them."""
    return runtime_types(program, **translation_facts(program))


def translation_facts(program: Program) -> dict[str, Any]:
    """Return the arguments of `StorageFacts` by which stored rows differ from the declared ones."""
    return {
        "former_names": dict(_former_names(program)),
        "field_defaults": dict(_defaults(program)),
    }


def _former_names(program: Program) -> Iterator[tuple[str, str]]:
    for cell in (cell for cell in program.all_cells if cell.kind == "type"):
        if cell.was is not None:
            yield cell.name, stored_name(cell)
        fields = [*record.fields for record in sections(cell, n.RecordFields)]
        variants = [*block.variants for block in sections(cell, n.Variants)]
        members: list[Named] = [*fields, *variants]
        for member in members:
            if member.was is not None:
                yield f"{cell.name}.{member.name}", stored_name(member)


def _defaults(program: Program) -> Iterator[tuple[str, tuple[str, str]]]:
    for name, record in program.records.items():
        for field in (field for field in record.fields if field.default is not None):
            with suppress(NotConstant):  # `check` has reported it
                yield f"{name}.{field.name}", encode_default(default_of(field, program))
