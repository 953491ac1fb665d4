"""Finds the fields that can follow `form.`, `form.fields.` and longer paths into a `Form<T>`."""

import re

from somart.core.model.stored_types import HIDDEN, SUBMISSION

from ..frontend import nodes as n
from ..frontend.expansion.form_records import FORM, FORM_FIELD, NEW_FORM, form_record
from ..frontend.program import Program

_FOR_THE_LIBRARY = (SUBMISSION, HIDDEN, "error_segments", "left_out", "currency_sign")
_PATH = re.compile(r"(?<![\w.])(\w+)((?:\??\.\w+)*)\??\.\w*$")


def form_members(program: Program | None, cell: str) -> tuple[n.Param, ...]:
    """Return the fields of the path at the end of `cell`, if it starts at a form or a field."""
    path = _PATH.search(cell.rpartition("\n")[2])
    if program is None or path is None:
        return ()
    fields = _fields(program, _declared_type(program, cell, path[1]))
    for name in re.findall(r"\w+", path[2]):
        fields = _fields(program, next((f.type.name for f in fields if f.name == name), ""))
    return tuple(field for field in fields if field.name not in _FOR_THE_LIBRARY)


def _declared_type(program: Program, cell: str, variable: str) -> str:
    """Return the record that the last declaration of a variable as a form or a field stands for."""
    declaration = rf"\b{variable}\s*(?::\s*{FORM_FIELD}\b|(?::\s*{FORM}<|=\s*{NEW_FORM}\()(\w+))"
    for written in re.findall(declaration, cell)[-1:]:
        forms = (
            name
            for name in program.records
            if form_record(program, n.TypeRef(name)) == n.TypeRef(written)
        )
        return next(forms, "") if written else FORM_FIELD
    return ""


def _fields(program: Program, record: str) -> tuple[n.Param, ...]:
    return program.records[record].fields if record in program.records else ()
