"""Merges a submitted edit, field by field, with what others have stored since its page was made.

The page has a digest of each field as it was shown. A List of records is one field, as are a Map
and a variant.

    the user     others       result
    any          unchanged    the user's value
    unchanged    changed      the stored value
    changed      changed      a conflict, unless both values are equal

An amount and the field with its currency are also in conflict if each side has changed one of them.

A form that has been saved before may have made the "others'" change itself, and its user may now
want the old value back. So in a resent form, "unchanged" and "changed" are a conflict too.
"""

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum, auto
from hashlib import sha256
from urllib.parse import parse_qsl, urlencode

from ..model.stored_types import HIDDEN
from ..values import Value, text
from ..values.markup import SHOWS_ROW
from .browser_controls import SEEN_FIELD, Conventions, as_browsers_send, item_type, normalized
from .declared_types import RecordType
from .form_binding import UNBOUND, Binding, is_sent_as_subform, nested_form, stored_field
from .form_conflicts import conflict_with, conflict_with_amount
from .form_controls import Control, controls_of
from .form_messages import FormError
from .form_values import Fields, items_of, shown_texts, shown_values
from .forms import Form, grouped, listed_items, unsent_control
from .mismatch import TypeMismatch
from .subforms import marker_of, subform_value
from .sum_types import SumType

_DIGEST_LENGTH = 12
_RESENT = "_resent"


def seen_digests(record: RecordType, stored: Fields, conventions: Conventions) -> str:
    """Return the value of `_seen` for a page that shows a row."""
    digests = [
        (control.name, _digest(control, _as_sent(control, value, conventions), conventions))
        for control, value in _merged_fields(record, stored, None)
    ]
    return f"{SHOWS_ROW}&{urlencode(digests)}" if stored and digests else urlencode(digests)


def as_resent(form: Fields) -> Fields:
    """Return an edit form whose `_seen` says that it has been saved before. Others stay as is."""

    def marked(name: str, value: str) -> Fields:
        has_row = name == SEEN_FIELD and value.startswith(SHOWS_ROW)
        return {"name": name, "value": f"{value}&{_RESENT}=1" if has_row else value}

    return {**form, HIDDEN: [marked(field["name"], field["value"]) for field in form[HIDDEN]]}


def _merged_fields(
    record: RecordType, stored: Value, parent: Control | None
) -> Iterator[tuple[Control, Value]]:
    """Yield the fields that have a digest. That of a secret would let a reader guess it."""
    shown = shown_values(record, stored)
    for control in controls_of(record, parent):
        if control.record and not control.is_list:
            yield from _merged_fields(control.record, shown.get(control.field), control)
        elif control.record or control.subform or control.can_prefill:
            yield control, shown.get(control.field)


class _Changed(Enum):
    """Who has made the user's value of a field differ from the stored one."""

    BY_USER = auto()
    BY_OTHERS = auto()


class Merge:
    """The merge of one submission. `conflicts` are the errors, by the names of their controls."""

    def __init__(self, seen: str, binding: Binding) -> None:
        self._seen = dict(parse_qsl(seen))
        self._binding = binding
        self._changes: dict[str, _Changed] = {}
        self.conflicts: dict[str, FormError] = {}

    def form(self, record: RecordType, form: Form, stored: Value, parent: Control | None) -> Form:
        """Return a submission as if its page had shown the others' changes."""
        form = grouped(form, record.by_wire_name)
        for control in controls_of(record, parent):
            sent = form.get(control.wire_name, [])
            value = (
                record.defaults.get(control.field)
                if stored is None
                else stored_field(stored, control.field)
            )
            if value is UNBOUND:
                continue
            if control.record and not control.is_list:
                if inner := self.form(control.record, nested_form(sent), value, control):
                    form[control.wire_name] = [inner]
            elif control.name in self._seen and _is_merged(control, sent):
                if merged := self._field(record, control, sent, value):
                    form[control.wire_name] = merged
                else:
                    form.pop(control.wire_name, None)
        self._keep_amounts_with_currencies(record, stored, parent)
        return form

    def _keep_amounts_with_currencies(
        self, record: RecordType, stored: Value, parent: Control | None
    ) -> None:
        controls = {control.field: control for control in controls_of(record, parent)}
        row = shown_values(record, stored)
        for field, amount in controls.items():
            code = record.types.currency_fields.get(f"{record.full_name}.{field}", "")
            if code not in controls:
                continue
            pair = amount, controls[code]
            changed = {self._changes.get(control.name): control for control in pair}
            if changed.keys() == {_Changed.BY_USER, _Changed.BY_OTHERS}:
                error = conflict_with_amount(record, pair, row, self._binding.conventions)
                self.conflicts[changed[_Changed.BY_USER].name] = error

    def _field(
        self, record: RecordType, control: Control, sent: list[Value], stored: Value
    ) -> list[Value]:
        binding, seen = self._binding, self._seen[control.name]
        current = _as_sent(control, stored, binding.conventions)
        mine, theirs = (_digest(control, each, binding.conventions) for each in (sent, current))
        is_on_page = sent or control.is_list or unsent_control(control.type) is not None
        if not is_on_page:
            mine = seen
        if theirs == mine:
            return sent
        if theirs == seen:
            self._changes[control.name] = _Changed.BY_USER
            return sent
        if mine == seen:
            self._changes[control.name] = _Changed.BY_OTHERS
        if not is_on_page:
            return sent
        if mine == seen and not (binding.removes_from(control) or _RESENT in self._seen):
            binding.forget_versions(control)
            return current
        self.conflicts[control.name] = conflict_with(
            record, control, stored, sent, binding.conventions
        )
        return sent


def _is_merged(control: Control, sent: list[Value]) -> bool:
    return control.record is not None or control.can_prefill or is_sent_as_subform(control, sent)


def _as_sent(control: Control, value: Value, conventions: Conventions) -> list[Value]:
    """Return what a browser sends for the untouched controls of a value, as in a grouped form."""
    if control.subform:
        (form,) = _as_sent(control.as_subform, subform_value(control.type, value), conventions)
        form.setdefault(marker_of(control.subform), [""])
        return [form]
    if (record := control.record) is None:
        return list(shown_texts(control, value, conventions))
    if control.is_list:
        rows = enumerate(items_of(control, value))
        parts = {str(at): _as_sent(control.row(at), row, conventions) for at, row in rows}
    else:
        shown, inner = shown_values(record, value), controls_of(record, control)
        parts = {
            part.wire_name: _as_sent(part, shown.get(part.field), conventions) for part in inner
        }
    return [Form((name, sent) for name, sent in parts.items() if sent)]


def _digest(control: Control, sent: list[Value], conventions: Conventions) -> str:
    return sha256(ascii(_meaning(control, sent, conventions)).encode()).hexdigest()[:_DIGEST_LENGTH]


def _meaning(control: Control, sent: list[Value], conventions: Conventions) -> list[Value]:
    """Return what was entered, apart from its spelling. Empty controls and rows give nothing."""
    if is_sent_as_subform(control, sent):
        control = control.as_subform
    if (record := control.record) is None:
        words = [word for value in sent if (word := _word(control, value, conventions))]
        # A selection is sent in the order of its options.
        return sorted(words) if isinstance(item_type(control.type).base, SumType) else words
    if not control.is_list:
        form, inner = grouped(nested_form(sent), record.by_wire_name), controls_of(record, control)
        parts = [_meaning(part, form.get(part.wire_name, []), conventions) for part in inner]
        return parts if any(parts) else []
    try:
        rows = listed_items(grouped(nested_form(sent)))
    except TypeMismatch:
        return ["unreadable"]
    return [row for at, values in rows if (row := _meaning(control.row(at), values, conventions))]


def _word(control: Control, value: Value, conventions: Conventions) -> str:
    if type(value) is not str or not control.can_prefill:
        return "entered" if value else ""
    item = item_type(control.type)
    # HTML drops a line break that directly follows `<textarea>`.
    word = as_browsers_send(normalized(item, value, conventions)).lstrip("\n")
    with suppress(TypeMismatch):
        word = text(item.base.read(word)) if word else ""
    return "" if word == "false" and unsent_control(control.type) is False else word
