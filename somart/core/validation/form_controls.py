"""The controls of a record in a form: their names, and which of them show their values."""

from collections.abc import Iterator
from typing import NamedTuple

from ..base.secret_text import is_secret_field
from .browser_controls import item_type
from .declared_types import ListType, RecordType, Type, is_binary, is_string
from .form_parts import parts_record


class Control(NamedTuple):
    """A `field` of a record, which is submitted as `name`, such as `address[city]`."""

    field: str
    wire: str
    name: str
    kind: Type
    is_secret: bool
    page_name: str
    """The name with the versions of the Lists around it (see `list_versions.py`)."""
    may_be_left_out: bool
    """Whether it is in a row or an optional record, all of whose controls may stay empty."""
    row_name: str
    """The name within the innermost row, or else within the form."""
    parts: RecordType | None
    """The record by which a page shows a Map or a variant with fields (see `form_parts.py`)."""

    @property
    def record(self) -> RecordType | None:
        return nested_record(self.kind)

    @property
    def is_list(self) -> bool:
        return isinstance(self.kind.base, ListType)

    @property
    def hides_input(self) -> bool:
        """Whether a page never gets what was entered, as for a secret or a file."""
        item = item_type(self.kind)
        is_text = is_string(item) or type(item.base) is Type
        return not item.plain or (is_text and self.is_secret)

    @property
    def has_text(self) -> bool:
        """Whether a page can show a stored value, so that the browser sends it back."""
        return self.kind.plain and not self.hides_input

    @property
    def in_parts(self) -> Control:
        """The nested record of its `parts`."""
        assert self.parts is not None
        return self._replace(kind=self.parts, parts=None)

    def row(self, number: int, version: str = "") -> Control:
        """Return one item of a List."""
        name = control_name(self.name, number)
        page_name = control_name(self.page_name, f"{number}{version}")
        kind = item_type(self.kind)
        return self._replace(
            name=name, page_name=page_name, row_name="", kind=kind, may_be_left_out=True
        )


def controls_of(record: RecordType, parent: Control | None = None) -> Iterator[Control]:
    """Yield the controls of the record of a form, or of the one that is nested as `parent`."""
    may_be_left_out = parent is not None and (parent.may_be_left_out or parent.kind.optional)
    for wire, field in record.by_wire_name.items():
        kind = record.fields[field]
        names = wire if nested_record(kind) else f"{wire} {field}"
        is_secret = is_secret_field(names) or (parent is not None and parent.is_secret)
        name = control_name(parent.name if parent else "", wire)
        page_name = control_name(parent.page_name if parent else "", wire)
        is_secret = is_secret and field not in record.options.not_secret
        row_name = control_name(parent.row_name if parent else "", wire)
        has_own_controls = kind.plain or nested_record(kind) or is_binary(kind)
        parts = None if has_own_controls else parts_record(record, field)
        yield Control(
            field, wire, name, kind, is_secret, page_name, may_be_left_out, row_name, parts
        )


def nested_record(kind: Type) -> RecordType | None:
    """Return the record whose fields are the controls for a type or its items. A File has none."""
    base = item_type(kind).base
    return base if type(base) is RecordType else None


def control_name(prefix: str, key: str | int) -> str:
    """Return the `name` attribute of a control inside another, such as `address[city]`."""
    return f"{prefix}[{key}]" if prefix else str(key)
