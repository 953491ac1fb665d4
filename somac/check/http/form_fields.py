"""Finds the fields of a form whose stored values a page cannot show: files, secrets and Maps."""

from collections.abc import Iterator
from typing import NamedTuple

from somart.core.base.secret_text import is_secret_field

from ...frontend import nodes as n
from ...frontend.expansion.wire_notes import NOT_SECRET, WIRE, note_of
from ...frontend.program import Program
from ...resolve.annotations.wire_options import is_file, is_scalar


class UnshownField(NamedTuple):
    """A field that comes back empty from its page."""

    path: tuple[tuple[str, n.TypeRef], ...]
    """The names and types of the fields around it, and then its own."""
    may_be_empty: bool
    """Whether the form is then valid, and has an empty value for it."""


def unshown_fields(
    program: Program, record_name: str, is_in_secret: bool = False
) -> Iterator[UnshownField]:
    """Yield the unshown fields of a record, including those of its nested records and rows."""
    record = program.records[record_name]
    for field in record.fields:
        declared = field.type
        path = ((field.name, declared),)
        is_list = declared.name == "List" and bool(declared.args)
        item = declared.args[0] if is_list else declared
        is_secret = is_in_secret or is_secret_field(f"{field.name} {note_of(declared, WIRE)}")
        is_secret = is_secret and note_of(declared, NOT_SECRET) is None
        may_be_empty = declared.optional or is_list or field.default is not None
        if item.name in program.records and not is_file(program, item):
            for inner in unshown_fields(program, item.name, is_secret):
                yield inner._replace(path=path + inner.path)
        elif is_secret and item.name in ("String", "Any"):
            accepts_empty = all(each.name == "max_length" for each in declared.constraints)
            yield UnshownField(path, may_be_empty or accepts_empty)
        elif not is_scalar(program, item):
            yield UnshownField(path, may_be_empty and not record.partial)
