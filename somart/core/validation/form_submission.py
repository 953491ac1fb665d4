"""Reads a submitted form into a `Form<T>`: its value if it is valid, and each field's outcome."""

from __future__ import annotations

from contextlib import suppress
from typing import NamedTuple

from ..values import Value, text
from .browser_controls import item_type, normalized, zone_in
from .declared_types import WITHIN, ListType, RecordType, Type, is_string
from .form_messages import REQUIRED, message_for, unmet_constraint
from .form_values import Fields, control_name, field_value, form_value, nested_record
from .forms import Form, grouped, listed_items, read_field, unsent_control
from .mismatch import TypeMismatch
from .sum_types import SumType
from .work_budget import spend

_FIELD_WORK = 3
_OMITTED = object()
"""Stands for a field that gets its default, or stays absent from a patch."""


class _Outcome(NamedTuple):
    """What was read for one field of a record, and what the page `shows` for it."""

    value: Value
    shows: Value
    is_valid: bool


def submitted_form(record: RecordType, form: Form) -> Fields:
    """Return the `Form<T>` of a submission, whose undeclared fields are ignored."""
    reader = _SubmissionReader(zone_in(form))
    value, fields, is_valid = reader.record(record, form, "", True)
    return form_value(value if is_valid else None, fields, reader.errors)


class _SubmissionReader:
    """Reads one form. `errors` are those that belong to no control."""

    def __init__(self, zone: str) -> None:
        self._zone = zone
        self.errors: list[str] = []

    def record(self, record: RecordType, form: Form, prefix: str, is_used: bool) -> _Outcome:
        """Read a record. One that is not used, as it was left blank, only shows its texts."""
        spend(_FIELD_WORK * len(record.fields))
        form = grouped(form, record.by_wire_name)
        outcomes = {
            field: self._field(
                record, field, form.get(wire, []), control_name(prefix, wire), is_used
            )
            for wire, field in record.by_wire_name.items()
        }
        shows = {field: outcome.shows for field, outcome in outcomes.items()}
        is_valid = all(outcome.is_valid for outcome in outcomes.values())
        if not (is_used and is_valid):
            return _Outcome(None, shows, is_valid)
        values = {
            field: value for field, (value, _, _) in outcomes.items() if value is not _OMITTED
        }
        return _Outcome(record.convert(values, WITHIN), shows, True)

    def _field(
        self, record: RecordType, field: str, sent: list[Value], name: str, is_used: bool
    ) -> _Outcome:
        kind = record.fields[field]
        is_cleared = not record.partial and _may_send_nothing(kind)
        is_read = is_used and bool(sent or record.needs(field) or is_cleared)
        if (inner := nested_record(kind)) is None:
            value, error = self._control(record, field, sent) if is_read else (_OMITTED, None)
            shows = field_value(name, field, kind, _texts(kind, sent), error)
            return _Outcome(value, shows, error is None)
        form = next((part for part in sent if isinstance(part, Form)), Form())
        if isinstance(kind.base, ListType):
            outcome = self._rows(kind, inner, form, name, is_read)
        else:
            is_left_out = kind.optional and _is_blank(sent)
            outcome = self.record(inner, form, name, is_read and not is_left_out)
        return outcome if is_read else outcome._replace(value=_OMITTED)

    def _rows(self, kind: Type, row: RecordType, form: Form, name: str, is_used: bool) -> _Outcome:
        """Read a List of records. Blank rows are shown again, but are not part of the value."""
        try:
            sent = [values[-1] for _, values in listed_items(grouped(form))]
        except TypeMismatch:
            sent = [None]
        if not all(isinstance(part, Form) for part in sent):
            return self._rejected(name, "These rows cannot be read.", [])
        rows = [
            self.record(row, part, control_name(name, at), is_used and not _is_blank(part))
            for at, part in enumerate(sent)
        ]
        shows = [outcome.shows for outcome in rows]
        if not (is_used and all(outcome.is_valid for outcome in rows)):
            return _Outcome(None, shows, not is_used)
        values = [outcome.value for outcome in rows if outcome.value is not None]
        if kind.optional and not values:
            return _Outcome(None, shows, True)
        error = unmet_constraint(kind, values)
        return self._rejected(name, error, shows) if error else _Outcome(values, shows, True)

    def _rejected(self, name: str, error: str, shows: Value) -> _Outcome:
        label = name.removesuffix("]").rpartition("[")[2].replace("_", " ").capitalize()
        self.errors.append(f"{label}: {error}")
        return _Outcome(None, shows, False)

    def _control(
        self, record: RecordType, field: str, sent: list[Value]
    ) -> tuple[Value, str | None]:
        """Return the value of a field that is not a record, or its error."""
        kind = record.fields[field]
        item, is_list = item_type(kind), isinstance(kind.base, ListType)
        entered = [
            normalized(item, value, self._zone) if type(value) is str else value
            for value in _values(kind, sent)
        ]
        entered = [value for value in entered if value != ""] if is_list else entered
        if entered[-1:] in ([], [""]):
            if kind.optional:
                return None, None
            if (unsent := unsent_control(kind)) is not None:
                return unsent, unmet_constraint(kind, unsent)
            if not (entered and is_string(kind)):
                has_default = field in record.defaults or record.partial
                return _OMITTED, None if has_default else REQUIRED
        try:
            return _converted(kind, entered), None
        except TypeMismatch:
            return None, message_for(kind, entered)


def _may_send_nothing(kind: Type) -> bool:
    """Return whether a field has only controls that a browser omits if the user clears them."""
    if type(record := kind.base) is RecordType and not kind.optional:
        return all(map(_may_send_nothing, record.fields.values()))
    return unsent_control(kind) is not None


def _converted(kind: Type, entered: list[Value]) -> Value:
    if isinstance(kind.base, ListType) and not isinstance(entered[-1], Form):
        # One by one, so that a single text such as `["a"]` is not taken for JSON.
        return kind.convert([kind.base.item.read_all([value]) for value in entered], WITHIN)
    return read_field(kind, entered)


def _values(kind: Type, sent: list[Value]) -> list[Value]:
    """Return the values of a control. Those of a List may also be named `a[]` or `a[0]`."""
    if isinstance(kind.base, ListType) and sent and isinstance(sent[-1], Form):
        with suppress(TypeMismatch):
            items = [values[-1] for _, values in listed_items(grouped(sent[-1]))]
            if not any(isinstance(item, Form) for item in items):
                return [*sent[:-1], *items]
    return sent


def _texts(kind: Type, sent: list[Value]) -> list[str]:
    """Return what was typed. A variant has its own name, whichever name was sent."""
    item = item_type(kind).base
    texts = [value for value in _values(kind, sent) if type(value) is str]
    if isinstance(item, SumType):
        for at, word in enumerate(texts):
            with suppress(TypeMismatch):
                texts[at] = text(item.read(word))
    return texts


def _is_blank(sent: Value) -> bool:
    if isinstance(sent, Form | list):
        return all(map(_is_blank, sent.values() if isinstance(sent, Form) else sent))
    return type(sent) is str and not sent.strip()
