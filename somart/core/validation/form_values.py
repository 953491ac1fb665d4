"""Builds the values of `Form<T>`, whose records the compiler's `form_records.py` declares.

See design/web-pages.md.
"""

from collections.abc import Container, Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from ..model.stored_types import HIDDEN, SUBMISSION
from ..txn.outcomes.form_outcomes import is_control
from ..txn.outcomes.shown_files import image_type, offer_file
from ..values import Value, text
from ..values.dates import parse_datetime
from ..values.file_references import is_file_value
from .browser_controls import NEUTRAL_CONVENTIONS, Conventions, is_number, is_readable, item_type
from .declared_types import RESULT, WITHIN, BoolType, RecordType, Type, is_file, is_string
from .form_controls import Control, control_name, controls_of, nested_record
from .form_descriptions import description, field_label, max_length
from .form_messages import FormError
from .list_versions import list_version
from .mismatch import TypeMismatch
from .subforms import ENTRIES, subform_value
from .sum_types import SumType

Fields = dict[str, Value]

_SPARE_ITEMS, _SPARE_CHARACTERS = 10, 100_000
"""A person who has exceeded a `max_length` by up to this gets all back, to choose what to drop."""


def form_record(kind: Type) -> RecordType | None:
    """Return the `T` of a `Form<T>`, or None for any other type."""
    form = kind.base
    if not (isinstance(form, RecordType) and form.options.is_form):
        return None
    return nested_record(form.fields["value"])


def form_value(
    value: Value,
    fields: Fields,
    errors: Sequence[FormError],
    submission: Value,
    hidden: Sequence[tuple[str, str]] = (),
) -> Fields:
    """Return the form of a record. `submission` is what `bind_form` needs to read it again."""
    return {
        "value": value,
        "fields": fields,
        "errors": [error.message for error in errors],
        "code": errors[0].code if errors else None,
        "error_segments": [_segments(error) for error in errors if error.segments],
        SUBMISSION: submission,
        HIDDEN: hidden_inputs(hidden),
    }


def _segments(error: FormError) -> list[Fields]:
    return [segment._asdict() for segment in error.segments]


def hidden_inputs(pairs: Sequence[tuple[str, str]]) -> list[Fields]:
    return [{"name": name, "value": value} for name, value in pairs if value]


def field_value(
    record: RecordType,
    control: Control,
    texts: list[str],
    stored: Value,
    conventions: Conventions,
    error: FormError | None = None,
    removed: Container[str] = (),
) -> Fields:
    """Return the `FormField` of a control, without the texts of a secret or a file."""
    if control.is_write_only:
        texts = []
    texts = _within_limits(control, texts, stored, error)
    last = texts[-1] if texts else ""
    is_checked = control.is_write_only and control.name in removed
    if isinstance(control.type.base, BoolType):
        with suppress(TypeMismatch):
            is_checked = control.type.base.read(last.strip())
    name = control.versioned_name
    field: Fields = {"name": name, "text": last, "texts": texts, "checked": is_checked}
    field["error"] = error.message if error else None
    field["code"] = error.code if error else None
    field["error_segments"] = _segments(error) if error else []
    field["left_out"] = False
    field["files"] = list(_stored_files(control, stored, removed))
    field["parts"] = []
    field |= description(record, control)
    numbers = conventions.numbers if field["kind"] == "number" else None
    field["notation"] = numbers.sample if numbers else None
    field["zone"] = conventions.stated_zone if field["kind"] == "datetime-local" else None
    is_kept_unshown = control.is_write_only and type(stored) in (str, bytes, dict, list) and stored
    if control.is_in_optional_group or is_kept_unshown:
        field["required"] = False
    if field["kind"] == "text" and any("\n" in word or "\r" in word for word in texts):
        field["kind"] = "textarea"  # an input would drop the line breaks
    if field["kind"] == "password" and type(stored) is str and "\n" in stored:
        field["kind"] = "textarea"
    return field


def most_shown(kind: Type, stored: Value) -> int | None:
    """Return how many items of a List or a Map a rejected form shows, or None for all."""
    if (limit := max_length(kind)) is None:
        return None
    return max(limit, len(stored) if type(stored) in (list, dict) else 0) + _SPARE_ITEMS


def _within_limits(
    control: Control, texts: list[str], stored: Value, error: FormError | None
) -> list[str]:
    """Drop what a client has sent far beyond a type's limits, since a page would draw it all."""
    if not control.is_list:
        texts = texts[-_SPARE_ITEMS:]
    elif (most := most_shown(control.type, stored)) and len(texts) > most:
        texts = [word for word in texts if word][:most]
    if error is None:
        return texts
    item = item_type(control.type)
    if isinstance(item.base, SumType) and control.is_list:
        unknown = [word for word in texts if not is_readable(item, word)]
        dropped = set(unknown[_SPARE_ITEMS:])
        texts = [word for word in texts if word not in dropped]
    limit = max_length(item)
    if limit is None and (is_string(item) or type(item.base) is Type):
        return texts
    return [word[: (limit or 0) + _SPARE_CHARACTERS] for word in texts]


def as_left_out(shows: Fields) -> Fields:
    """Return the fields of a row that is shown, but is no part of the form's value."""
    return {name: x | {"left_out": True} if is_control(x) else x for name, x in shows.items()}


def _stored_files(control: Control, stored: Value, removed: Container[str]) -> Iterator[Fields]:
    version = list_version(control, stored)
    for at, file in enumerate(items_of(control, stored)):
        if is_file(control.type) and type(file) is dict:
            own = control.row(at, version) if control.is_list else control
            yield {
                "name": text(file.get("name", "")),
                "control": own.versioned_name,
                "removed": own.name in removed,
                "image": offer_file(file) if is_file_value(file) and image_type(file) else None,
            }


def as_declared(kind: Type, stored: Value) -> Value:
    """Convert a value of a row, whose records may have further fields. Raises TypeMismatch."""
    return kind.convert(kind.convert(stored, RESULT), WITHIN)  # the first drops fields


def filled_form(
    record: RecordType,
    values: Fields,
    conventions: Conventions = NEUTRAL_CONVENTIONS,
    sent: Fields | None = None,
) -> Fields:
    """Return a form without errors that shows `values`. If valid, they are its `value`.

    `sent` is the JSON that they were decoded from.
    """
    try:
        value = as_declared(record, values)
    except TypeMismatch:
        value = None
    submission = {"omitted": list(_omitted(record, values if sent is None else sent, None))}
    return form_value(value, _filled_fields(record, values, None, conventions), [], submission)


def _omitted(record: RecordType, given: Fields, parent: Control | None) -> Iterator[str]:
    for control in controls_of(record, parent):
        key = control.wire_name if control.wire_name in given else control.field
        if key not in given:
            yield control.name
        elif control.record and type(given[key]) is dict:
            yield from _omitted(control.record, given[key], control)


def _filled_fields(
    record: RecordType, values: Value, parent: Control | None, conventions: Conventions
) -> Fields:
    shown = shown_values(record, values)
    fields: Fields = {}
    for control in controls_of(record, parent):
        field, value = control.field, shown.get(control.field)
        if (inner := control.record) is None:
            texts = shown_texts(control, value, conventions)
            fields[field] = field_value(record, control, texts, value, conventions)
            if control.subform:
                fields[field] = with_stored_parts(fields[field], control, value, conventions)
        elif control.is_list:
            fields[field] = filled_rows(control, inner, value, conventions)
        else:
            fields[field] = _filled_fields(inner, value, control, conventions)
    return fields


def with_stored_parts(
    field: Fields, control: Control, stored: Value, conventions: Conventions
) -> Fields:
    """Return the `FormField` of a control with the `parts` that show a stored value."""
    assert control.subform is not None
    values = subform_value(control.type, stored)
    shows = _filled_fields(control.subform, values, control.as_subform, conventions)
    return with_parts(field, control, shows, conventions)


def with_parts(field: Fields, control: Control, shows: Fields, conventions: Conventions) -> Fields:
    """Return the `FormField` of a control with its `parts`, whose own fields are in `shows`.

    These are a List of entries, or a selection and then the fields of each variant.
    """
    assert control.subform is not None
    first, *payloads = _described_parts(control.subform, control.as_subform, shows, conventions)
    if ENTRIES in shows:
        # Without entries, nothing else would tell that the page has this control.
        marker = {"kind": "hidden", "name": control_name(control.versioned_name, ENTRIES)}
        return field | {"parts": [marker, first | {"label": field["label"]}]}
    selection = first | {member: field[member] for member in ("label", "required", "optional")}
    variants = [
        payload | {"kind": "variant", "checked": payload["name"] == first["text"]}
        for payload in payloads
    ]
    return field | {"parts": [selection, *variants]}


def _described_parts(
    record: RecordType, parent: Control | None, shows: Fields, conventions: Conventions
) -> list[Fields]:
    """Return the fields of a record in their order, so that a page can draw them without types."""
    parts = []
    for control in controls_of(record, parent):
        part = shows[control.field]
        label = field_label(record, control.field)
        if control.record and control.is_list:
            rows = [
                _described_parts(control.record, control.row(0), row, conventions) for row in part
            ]
            unnamed = _filled_fields(control.record, None, None, conventions)
            blank = _described_parts(control.record, None, unnamed, conventions)
            part = {"kind": "rows", "name": control.name_in_row, "label": label}
            part |= {"rows": rows, "blank": blank}
        elif control.record:
            inner = _described_parts(control.record, control, part, conventions)
            part = {"kind": "group", "name": control.field, "label": label, "parts": inner}
        parts.append(part)
    return parts


def filled_rows(
    control: Control, record: RecordType, stored: Value, conventions: Conventions
) -> list[Fields]:
    """Return the fields that show a List of records."""
    version = list_version(control, stored)
    rows = enumerate(items_of(control, stored))
    return [_filled_fields(record, row, control.row(at, version), conventions) for at, row in rows]


def shown_values(record: RecordType, values: Value) -> Fields:
    """Return what a page shows for a record, which may be absent or lack fields."""
    return record.defaults | (values if type(values) is dict else {})


def items_of(control: Control, value: Value) -> list[Value]:
    """Return the items of a List, or else the value alone."""
    if value is None:
        return []
    return value if control.is_list and type(value) is list else [value]


def shown_texts(control: Control, value: Value, conventions: Conventions) -> list[str]:
    """Return the texts with which a page shows a value."""
    if not control.can_prefill:
        return []
    return [_text_of(control.type, item, conventions) for item in items_of(control, value)]


def _text_of(kind: Type, value: Value, conventions: Conventions) -> str:
    """Return a value as its control takes it. `datetime-local` is empty if it gets an offset."""
    shown = text(value)
    if conventions.numbers and is_number(item_type(kind)):
        return conventions.numbers.written(shown)
    if item_type(kind).base.name == "DateTime" and (exact := parse_datetime(shown)):
        with suppress(OverflowError):
            local = datetime.fromisoformat(exact).astimezone(conventions.zone).replace(tzinfo=None)
            return local.isoformat(timespec="milliseconds").removesuffix(".000").removesuffix(":00")
    return shown
