"""Maps the fields of a record type to the controls of an HTML form, such as its `<input>`s.

    address: { city: String }     →   address[city]
    lines: List<{ qty: Int }>     →   lines[0][qty], lines[1][qty], …
    prices: Map<String, Int>      →   prices[_entries][0][key], prices[_entries][0][value], …

A nested record is a group of controls, and each item of a List is a *row*. A Map, a variant with
fields or a List of Lists is edited through a *subform*: a generated record type that holds the same
data, here `{ _entries: List<{ key: String, value: Int }> }`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from ..base.secret_text import is_secret_field
from .browser_controls import item_type
from .declared_types import ListType, RecordType, Type, is_binary, is_string
from .subforms import subform_of


class Control(NamedTuple):
    """The control, or the group of controls, for one `field` of a record."""

    field: str
    wire_name: str
    """The name of the field in requests, which `wire("…")` can change."""
    type: Type
    name: str
    """The path from the form to the control, such as `lines[0][qty]`."""
    versioned_name: str
    """The `name` attribute in an edit page, such as `lines[0~1f0c9a2e][qty]`.

    A position has a digest if its List holds files or secrets, to detect an outdated page.
    """
    name_in_row: str
    """The path from the innermost row, such as `qty`, or else from the form."""
    is_secret: bool
    is_in_optional_group: bool
    """Whether it is in a row or an optional record, all of whose controls may stay empty."""
    subform: RecordType | None

    @property
    def record(self) -> RecordType | None:
        """The record whose fields form this group, or each of its rows."""
        return nested_record(self.type)

    @property
    def is_list(self) -> bool:
        return isinstance(self.type.base, ListType)

    @property
    def is_write_only(self) -> bool:
        """Whether a page never shows what was entered, as for a password or a file."""
        item = item_type(self.type)
        accepts_strings = is_string(item) or type(item.base) is Type  # the latter is `Any`
        return not item.plain or (accepts_strings and self.is_secret)

    @property
    def can_prefill(self) -> bool:
        """Whether a page can show a stored value as a string, which the browser sends back."""
        return self.type.plain and not self.is_write_only

    @property
    def as_subform(self) -> Control:
        """This control as a group, whose record is its `subform`."""
        assert self.subform is not None
        return self._replace(type=self.subform, subform=None)

    def row(self, position: int, version: str = "") -> Control:
        """Return the control for one item of a List. `version` is as in `versioned_name`."""
        return self._replace(
            type=item_type(self.type),
            name=control_name(self.name, position),
            versioned_name=control_name(self.versioned_name, f"{position}{version}"),
            name_in_row="",
            is_in_optional_group=True,
        )


def controls_of(record: RecordType, parent: Control | None = None) -> Iterator[Control]:
    """Yield a control for each field of a form's record, or of the group `parent`."""
    is_optional = parent is not None and (parent.is_in_optional_group or parent.type.optional)
    for wire_name, field in record.by_wire_name.items():
        declared = record.fields[field]
        names = wire_name if nested_record(declared) else f"{wire_name} {field}"
        is_secret = is_secret_field(names) or (parent is not None and parent.is_secret)
        # A `plain` type is a scalar or a List of scalars, and needs just one control.
        has_own_controls = declared.plain or nested_record(declared) or is_binary(declared)
        yield Control(
            field,
            wire_name,
            declared,
            control_name(parent.name if parent else "", wire_name),
            control_name(parent.versioned_name if parent else "", wire_name),
            control_name(parent.name_in_row if parent else "", wire_name),
            is_secret and field not in record.options.not_secret,
            is_optional,
            None if has_own_controls else subform_of(record, field),
        )


def nested_record(declared: Type) -> RecordType | None:
    """Return the record whose fields are the controls for a type or its items. A File has none."""
    base = item_type(declared).base
    return base if type(base) is RecordType else None


def control_name(prefix: str, key: str | int) -> str:
    """Return the `name` attribute of a control inside another, such as `address[city]`."""
    return f"{prefix}[{key}]" if prefix else str(key)
