"""Reads a submitted form into a `Form<T>`: its value if it is valid, and each field's outcome."""

from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from itertools import count
from typing import NamedTuple

from ..model.stored_types import SUBMISSION
from ..values import Value, Variant, text
from .browser_controls import (
    NOTATION_FIELD,
    SEEN_FIELD,
    ZONE_FIELD,
    is_number,
    is_readable,
    item_type,
    normalized,
)
from .constraints import unconstrained
from .declared_types import WITHIN, ListType, RecordType, Type, is_file, is_string, json_in
from .form_binding import (
    REMOVE_FIELD,
    UNBOUND,
    Binding,
    is_sent_as_subform,
    nested_form,
    stored_field,
    with_stored,
)
from .form_controls import Control, controls_of
from .form_descriptions import field_label
from .form_merge import Merge, seen_digests
from .form_messages import (
    INVALID,
    REPEATED_KEY,
    REQUIRED,
    STALE,
    FormError,
    error_for,
    notation_error,
    unmet_constraint,
)
from .form_values import (
    Fields,
    as_declared,
    field_value,
    filled_form,
    filled_rows,
    form_value,
    shown_texts,
    with_parts,
    with_stored_parts,
)
from .forms import Form, grouped, listed_items, outer_name, read_field, unsent_control
from .list_versions import list_version, unversioned_form
from .mismatch import TypeMismatch
from .subforms import ENTRIES, from_entries, from_payload, subform_value
from .sum_types import SumType
from .work_budget import spend

_FIELD_WORK = 3
_MOST_STORED_ROWS = 10**9
_SHOWN_AS_JSON = (bool, int, float, Decimal, list, dict)
_OMITTED = sentinel("_OMITTED")
"""Stands for a field that gets its default, or stays absent from a patch."""

_Reading = tuple[Value, FormError | None]


class _Outcome(NamedTuple):
    """What was read for one field of a record, and what the page `shows` for it."""

    value: Value
    shows: Value
    is_valid: bool


def submitted_form(record: RecordType, form: Form) -> Fields:
    """Return the `Form<T>` of a submission, whose undeclared fields are ignored."""
    declared = {*record.by_wire_name, ZONE_FIELD, NOTATION_FIELD, SEEN_FIELD, REMOVE_FIELD}
    sent = {name: form[name] for name in form if name in declared or outer_name(name) in declared}
    return _read_form(record, form, UNBOUND, {"sent": sent})


def with_default_notation(record: RecordType, form: Fields, samples: list[str]) -> Fields:
    """Read a submission again with these values of `_notation`, if no page has described it."""
    match form.get(SUBMISSION):
        case {"sent": dict(sent)} if NOTATION_FIELD not in sent and SEEN_FIELD not in sent:
            return submitted_form(record, Form({**sent, NOTATION_FIELD: list(samples)}))
    return form


def bound_form(record: RecordType, form: Fields, stored: Fields) -> Fields:
    """Return a form as an edit of a stored row. One that has no submission stays as it is."""
    match form.get(SUBMISSION), form["value"]:
        case {"sent": dict(sent)}, _:
            return _read_form(record, Form(sent), stored, None)
        case {"omitted": list(omitted)}, dict(value):
            return filled_form(record, with_stored(record, value, stored, omitted))
    return form


def _read_form(record: RecordType, form: Form, stored: Value, submission: Value) -> Fields:
    binding, plain = Binding(form), unversioned_form(form)
    seen = next(reversed(_sent_strings(form, SEEN_FIELD)), "")
    merge = Merge(seen, binding)
    if seen and stored is not UNBOUND:
        plain = merge.form(record, plain, stored, None)
        # The next page shows every change or its conflict, so the user has then seen the row.
        seen = seen_digests(record, stored, binding.conventions)
    reader = _SubmissionReader(binding, merge.conflicts, is_edit=bool(seen))
    value, fields, is_valid = reader.record(record, plain, None, True, stored)
    removals = _sent_strings(form, REMOVE_FIELD) if stored is UNBOUND else reader.removed_rows
    hidden = [
        (SEEN_FIELD, seen),
        *((ZONE_FIELD, zone) for zone in _sent_strings(form, ZONE_FIELD)[-1:]),
        *((REMOVE_FIELD, name) for name in removals),
    ]
    return form_value(value if is_valid else None, fields, reader.errors, submission, hidden)


def _sent_strings(form: Form, name: str) -> list[str]:
    return [value for value in form.get(name, ()) if type(value) is str]


class _SubmissionReader:
    """Reads one form. `errors` are those that belong to no control.

    Each `stored` is the part of the edited row that corresponds to what is read, or `UNBOUND`.
    The next page has no controls for the `removed_rows`, and so must remove them again.
    """

    def __init__(self, binding: Binding, conflicts: Mapping[str, FormError], is_edit: bool) -> None:
        self._conventions = binding.conventions
        self._binding = binding
        self._conflicts = conflicts
        self._is_edit = is_edit
        self.errors: list[FormError] = []
        self.removed_rows: list[str] = []

    def record(
        self, record: RecordType, form: Form, parent: Control | None, is_used: bool, stored: Value
    ) -> _Outcome:
        """Read a record. One that is not used, as it was left blank, only shows its texts."""
        spend(_FIELD_WORK * len(record.fields))
        form = grouped(form, record.by_wire_name)
        outcomes = {}
        for control in controls_of(record, parent):
            sent, old = form.get(control.wire_name, []), stored_field(stored, control.field)
            outcomes[control.field] = self._field(record, control, sent, is_used, old)
        shows = {field: outcome.shows for field, outcome in outcomes.items()}
        is_valid = all(outcome.is_valid for outcome in outcomes.values())
        if not (is_used and is_valid):
            return _Outcome(None, shows, is_valid)
        values = {
            field: value for field, (value, _, _) in outcomes.items() if value is not _OMITTED
        }
        return _Outcome(record.convert(values, WITHIN), shows, True)

    def _field(
        self, record: RecordType, control: Control, sent: list[Value], is_used: bool, stored: Value
    ) -> _Outcome:
        kind, is_bound = control.type, stored is not UNBOUND
        is_cleared = not record.partial and _may_send_nothing(kind)
        is_read = is_used and bool(sent or is_bound or record.needs(control.field) or is_cleared)
        if is_sent_as_subform(control, sent):
            return self._subform(record, control, nested_form(sent), is_used, stored)
        if (inner := control.record) is None:
            outcome = self._single(record, control, sent, is_read, stored)
            if not control.subform:
                return outcome
            shown = record.defaults.get(control.field) if stored is UNBOUND else stored
            shows = with_stored_parts(outcome.shows, control, shown, self._conventions)
            return outcome._replace(shows=shows)
        if control.is_list:
            label = field_label(record, control.field)
            outcome = self._rows(control, label, nested_form(sent), is_read, stored)
            if conflict := self._conflicts.get(control.name):
                return self._rejected(label, conflict, outcome.shows)
        else:
            is_left_out = kind.optional and self._is_left_out(control, sent, stored)
            is_used = is_read and not is_left_out
            outcome = self.record(inner, nested_form(sent), control, is_used, stored)
        return outcome if is_read else outcome._replace(value=_OMITTED)

    def _single(
        self, record: RecordType, control: Control, sent: list[Value], is_read: bool, stored: Value
    ) -> _Outcome:
        """Read a field that has one `FormField`."""
        texts = _texts(control.type, sent)
        if conflict := self._conflicts.get(control.name):
            shows = field_value(record, control, texts, stored, self._conventions, conflict)
            return _Outcome(None, shows, False)
        if is_read and stored is not UNBOUND:
            return self._edited(record, control, sent, stored)
        value, error = self._control(record, control.field, sent) if is_read else (_OMITTED, None)
        shows = field_value(record, control, texts, stored, self._conventions, error)
        return _Outcome(value, shows, error is None)

    def _subform(
        self, record: RecordType, control: Control, form: Form, is_used: bool, stored: Value
    ) -> _Outcome:
        """Read a Map, a variant or a List of these, from the controls of its subform."""
        assert control.subform is not None
        read = self._entries if ENTRIES in control.subform.fields else self._variant
        value, shows, is_valid = read(record, control, grouped(form), is_used, stored)
        error = self._conflicts.get(control.name)
        if isinstance(value, FormError):
            error = error or value
        field = field_value(record, control, [], None, self._conventions, error)
        return _Outcome(value, with_parts(field, control, shows), is_valid and error is None)

    def _entries(
        self, record: RecordType, control: Control, form: Form, is_used: bool, stored: Value
    ) -> _Outcome:
        """Read the rows of a Map or a List. If they do not fit together, the value is an error."""
        assert control.subform is not None
        kind, label = control.type, field_label(record, control.field)
        (rows,) = controls_of(control.subform, control.as_subform)
        old_rows = stored_field(subform_value(kind, stored), ENTRIES)
        sent = nested_form(form.get(ENTRIES, []))
        entries, shown, is_valid = self._rows(rows, label, sent, is_used, old_rows)
        value = None if entries is None else from_entries(kind, entries)
        if kind.optional and not value and value != stored:
            value = None
        elif isinstance(value, dict) and _lacks_keys(value, entries, stored):
            value = REPEATED_KEY
        elif value is not None:
            value = unmet_constraint(kind, value) or value
        return _Outcome(value, {ENTRIES: shown}, is_valid)

    def _variant(
        self, record: RecordType, control: Control, form: Form, is_used: bool, stored: Value
    ) -> _Outcome:
        """Read the chosen variant. If one is required and missing, the value is an error."""
        assert control.subform is not None
        old = subform_value(control.type, stored)
        selection, *payloads = controls_of(control.subform, control.as_subform)
        sent = form[selection.wire_name]
        value, shown, is_valid = self._single(control.subform, selection, sent, is_used, UNBOUND)
        shows = {selection.field: shown}
        for payload in payloads:
            assert payload.record is not None
            is_chosen = type(value) is Variant and value.name == payload.field
            fields = nested_form(form.get(payload.wire_name, []))
            old_fields = stored_field(old, payload.field)
            outcome = self.record(payload.record, fields, payload, is_chosen, old_fields)
            shows[payload.field] = outcome.shows
            is_valid = is_valid and outcome.is_valid
            if outcome.value is not None:
                value = from_payload(value, outcome.value)
        if value is None and is_valid:
            value, error = self._control(record, control.field, [])
            value = error or value
        return _Outcome(value, shows, is_valid)

    def _is_left_out(self, control: Control, sent: list[Value], stored: Value) -> bool:
        """Return whether an optional record, or a row, is no part of the value."""
        if stored is UNBOUND:
            return _is_blank(sent)
        if control.name in self._binding.removed:
            return True
        if self._binding.is_record_untouched(control, nested_form(sent), stored):
            return stored is None
        return _is_blank(sent) and not self._binding.holds_unshown(control, stored)

    def _rows(
        self, control: Control, label: str, form: Form, is_used: bool, stored: Value
    ) -> _Outcome:
        """Read a List of records. Blank rows are shown again, but are not part of the value."""
        row = control.record
        assert row is not None
        if self._binding.is_stale(control, stored):
            current = filled_rows(control, row, stored, self._conventions)
            return self._rejected(label, STALE, current)
        version = list_version(control, stored)
        old_rows = dict(enumerate(stored)) if type(stored) is list else {}
        stored_count = len(old_rows)
        if stored is UNBOUND and self._is_edit:  # `bind_form` will find the rows by their names
            version, stored_count = self._binding.sent_version(control), _MOST_STORED_ROWS
        if (sent := _numbered_rows(form, stored_count)) is None:
            return self._rejected(label, INVALID._replace(message="These rows cannot be read."), [])
        for at, old in old_rows.items():
            if at not in sent and control.row(at).name in self._binding.removed:
                self.removed_rows.append(control.row(at, version).versioned_name)
            elif self._binding.holds_unshown(control.row(at), old):  # it may send nothing
                sent.setdefault(at, Form())
        rows = []
        for at, part in sorted(sent.items()):
            own, old = control.row(at, version), old_rows.get(at, UNBOUND)
            is_kept = is_used and not self._is_left_out(own, [part], old)
            rows.append(self.record(row, part, own, is_kept, old))
        shows = [outcome.shows for outcome in rows]
        if not (is_used and all(outcome.is_valid for outcome in rows)):
            return _Outcome(None, shows, not is_used)
        values = [outcome.value for outcome in rows if outcome.value is not None]
        if control.type.optional and not values and stored != []:
            return _Outcome(None, shows, True)
        error = unmet_constraint(control.type, values)
        return self._rejected(label, error, shows) if error else _Outcome(values, shows, True)

    def _rejected(self, label: str, error: FormError, shows: Value) -> _Outcome:
        self.errors.append(error._replace(message=f"{label}: {error.message}"))
        return _Outcome(None, shows, False)

    def _edited(
        self, record: RecordType, control: Control, sent: list[Value], stored: Value
    ) -> _Outcome:
        """Read a field that is not a record, and that has a stored value."""
        kind, binding = control.type, self._binding
        if binding.is_stale(control, stored):
            shows = field_value(record, control, [], stored, self._conventions, STALE)
            return _Outcome(None, shows, False)
        kept, texts = binding.remaining(control, stored), _texts(kind, sent)
        has_value = kept is not UNBOUND and (kept is not None or kind.optional)
        if has_value and binding.is_untouched(control, sent, kept):
            value, error = _validated(kind, kept)
            texts = texts or shown_texts(control, kept, self._conventions)
        elif type(kept) is list and is_file(kind):
            value, error = _with_uploads(kind, kept, _values(kind, sent))
        elif binding.erases_secret(control, sent, kept):
            value, error = None, REQUIRED
        elif type(kind.base) is Type and type(kept) in _SHOWN_AS_JSON and any(sent[-1:]):
            value, error = _as_json(sent)
        elif kept is UNBOUND and not any(sent):  # an empty control is no new value
            value, error = self._control(record, control.field, [])
            if value is _OMITTED and record.partial:  # the patch would keep what was removed
                error = REQUIRED
        else:
            value, error = self._control(record, control.field, sent)
        shows = field_value(
            record, control, texts, stored, self._conventions, error, binding.removed
        )
        return _Outcome(value, shows, error is None)

    def _control(self, record: RecordType, field: str, sent: list[Value]) -> _Reading:
        """Return the value of a field that is not a record, or its error."""
        kind = record.fields[field]
        item, is_list = item_type(kind), isinstance(kind.base, ListType)
        if error := self._notation_error(item, _values(kind, sent) if is_list else sent[-1:]):
            return None, error
        entered = [
            normalized(item, value, self._conventions) if type(value) is str else value
            for value in _values(kind, sent)
        ]
        entered = [value for value in entered if value != ""] if is_list else entered
        if is_string(kind) and entered and _is_blank(entered[-1]) and not is_readable(kind, ""):
            entered = [""]  # spaces do not fill in a required text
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
            return None, error_for(kind, entered)

    def _notation_error(self, item: Type, sent: list[Value]) -> FormError | None:
        numbers = self._conventions.numbers
        if numbers is None or not is_number(item):
            return None
        typed = (word for word in sent if type(word) is str and word.strip())
        return next(filter(None, (notation_error(item, word, numbers) for word in typed)), None)


def _lacks_keys(value: Fields, entries: list[Fields], stored: Value) -> bool:
    """Return whether the user has repeated a key of a Map, or left one empty."""
    return len(value) < len(entries) or ("" in value and stored_field(stored, "") is UNBOUND)


def _as_json(sent: list[Value]) -> _Reading:
    """Read the new text of an `Any` whose stored value is no String, and was shown as JSON."""
    try:
        return json_in(text(sent[-1]), "JSON"), None
    except TypeMismatch:
        return None, INVALID


def _validated(kind: Type, stored: Value) -> _Reading:
    """Validate a stored value, since the form's type may be stricter than that of the row."""
    with suppress(TypeMismatch):
        return as_declared(kind, stored), None
    try:
        return None, unmet_constraint(kind, unconstrained(as_declared, kind, stored)) or INVALID
    except TypeMismatch:
        return None, INVALID


def _with_uploads(kind: Type, stored: list[Value], sent: list[Value]) -> _Reading:
    """Add the chosen files to a stored List. Its length counts both."""
    if not (uploads := [value for value in sent if value != ""]):
        return _validated(kind, stored)
    try:
        return _validated(kind, [*stored, *_converted(kind.base, uploads)])
    except TypeMismatch:
        return None, error_for(kind.base, uploads)


def _numbered_rows(form: Form, stored_count: int) -> dict[int, Form] | None:
    """Return the rows of a List by their numbers on the next page, or None if some are no rows.

    A stored row keeps its number, by which the next submission finds it. New rows follow.
    """
    fields = grouped(form)
    try:
        items = listed_items(fields)
    except TypeMismatch:
        return None
    rows: dict[int, Form] = {}
    new_numbers = count(stored_count)
    for number, (*_, row) in items:
        if not isinstance(row, Form):
            return None
        is_stored = number < stored_count and str(number) in fields and number not in rows
        rows[number if is_stored else next(new_numbers)] = row
    return rows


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
