"""Reads a submitted form into a `Form<T>`: its value if it is valid, and each field's outcome."""

from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from typing import NamedTuple

from ..model.stored_types import SUBMISSION
from ..values import Value, Variant, text
from .browser_controls import (
    NOTATION_FIELD,
    SEEN_FIELD,
    ZONE_FIELD,
    is_number,
    is_readable,
    is_skipped_time,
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
    ROWS_DROPPED,
    STALE,
    FormError,
    error_for,
    notation_error,
    skipped_time_error,
    unmet_constraint,
)
from .form_rows import Page, RowSelection, first_rows, has_only_blanks, page_of
from .form_values import (
    Fields,
    as_declared,
    as_left_out,
    field_value,
    filled_form,
    filled_rows,
    form_value,
    most_shown,
    shown_texts,
    with_parts,
    with_stored_parts,
)
from .forms import Form, grouped, listed_items, outer_name, read_field, unsent_control
from .list_versions import unversioned_form
from .mismatch import TypeMismatch
from .subforms import ENTRIES, from_entries, from_payload, subform_value
from .sum_types import SumType
from .work_budget import spend

_FIELD_WORK = 3
_LONGEST_SEEN, _MOST_REMOVALS = 100_000, 1000
"""More than any page sends. The next page repeats these fields."""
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
    seen = next(reversed(_sent_strings(form, SEEN_FIELD)), "")[:_LONGEST_SEEN]
    merge = Merge(seen, binding)
    if seen and stored is not UNBOUND:
        plain = merge.form(record, plain, stored, None)
        # The next page shows every change or its conflict, so the user has then seen the row.
        seen = seen_digests(record, stored, binding.conventions)
    reader = _SubmissionReader(binding, merge.conflicts, page_of(record, seen, stored, binding))
    value, fields, is_valid = reader.record(record, plain, None, True, stored)
    removals = reader.selection.removed_rows
    if stored is UNBOUND:
        removals = _sent_strings(form, REMOVE_FIELD)[:_MOST_REMOVALS]
    hidden = [
        (SEEN_FIELD, seen),
        (ZONE_FIELD, binding.conventions.stated_zone or ""),
        *((REMOVE_FIELD, name) for name in removals),
    ]
    return form_value(value if is_valid else None, fields, reader.errors, submission, hidden)


def _sent_strings(form: Form, name: str) -> list[str]:
    return [value for value in form.get(name, ()) if type(value) is str]


class _SubmissionReader:
    """Reads one form. `errors` are those that belong to no control.

    Each `stored` is the part of the edited row that corresponds to what is read, or `UNBOUND`.
    """

    def __init__(self, binding: Binding, conflicts: Mapping[str, FormError], page: Page) -> None:
        self._conventions = binding.conventions
        self._binding = binding
        self._conflicts = conflicts
        self._page = page
        self.errors: list[FormError] = []
        self.selection = RowSelection(binding, page)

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
            outcome = self._rows(record, control.field, control, nested_form(sent), is_read, stored)
            if conflict := self._conflicts.get(control.name):
                return self._rejected(field_label(record, control.field), conflict, outcome.shows)
        else:
            has_default = record.defaults.get(control.field) is not None
            is_left_out = kind.optional and self.selection.is_record_left_out(
                control, sent, stored, has_default
            )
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
        value, error = self._entered(record, control, sent, stored) if is_read else (_OMITTED, None)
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
        return _Outcome(
            value, with_parts(field, control, shows, self._conventions), is_valid and error is None
        )

    def _entries(
        self, record: RecordType, control: Control, form: Form, is_used: bool, stored: Value
    ) -> _Outcome:
        """Read the rows of a Map or a List. If they do not fit together, the value is an error."""
        assert control.subform is not None
        kind = control.type
        (rows,) = controls_of(control.subform, control.as_subform)
        old_rows = stored_field(subform_value(kind, stored), ENTRIES)
        sent = nested_form(form.get(ENTRIES, []))
        entries, shown, is_valid = self._rows(record, control.field, rows, sent, is_used, old_rows)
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
            if value is _OMITTED and self._is_emptied(record, control, stored):
                error = REQUIRED
            value = error or value
        return _Outcome(value, shows, is_valid)

    def _rows(
        self,
        record: RecordType,
        field: str,
        control: Control,
        form: Form,
        is_used: bool,
        stored: Value,
    ) -> _Outcome:
        """Read the rows of a field: a List of records, or the entries of a subform.

        Blank and untouched rows are shown again, but are not part of the value.
        """
        kind, label, row = record.fields[field], field_label(record, field), control.record
        assert row is not None
        if self._binding.is_stale(control, stored):
            current = filled_rows(control, row, stored, self._conventions)
            return self._rejected(label, STALE, current)
        has_default_rows = stored is UNBOUND and bool(record.defaults.get(field))
        if (
            sent := self.selection.sent_rows(control, form, stored, is_used, has_default_rows)
        ) is None:
            return self._rejected(label, INVALID._replace(message="These rows cannot be read."), [])
        shown, lacks_rows = first_rows(sent, most_shown(kind, stored))
        rows = [self.record(row, x.form, x.control, x.is_kept, x.stored) for x in shown]
        shows = [
            outcome.shows if x.is_kept else as_left_out(outcome.shows)
            for x, outcome in zip(shown, rows, strict=True)
        ]
        if lacks_rows:
            self._rejected(label, unmet_constraint(kind, shown) or INVALID, shows)
            return self._rejected(label, ROWS_DROPPED, shows)
        if not (is_used and all(outcome.is_valid for outcome in rows)):
            return _Outcome(None, shows, not is_used)
        values = [outcome.value for outcome in rows if outcome.value is not None]
        if control.type.optional and not values and stored != []:
            return _Outcome(None, shows, True)
        error = unmet_constraint(control.type, values)
        return self._rejected(label, error, shows) if error else _Outcome(values, shows, True)

    def _rejected(self, label: str, error: FormError, shows: Value) -> _Outcome:
        self.errors.append(error.with_label(label))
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
            value, error = self._entered(record, control, sent, stored)
        shows = field_value(
            record, control, texts, stored, self._conventions, error, binding.removed
        )
        return _Outcome(value, shows, error is None)

    def _entered(
        self, record: RecordType, control: Control, sent: list[Value], stored: Value
    ) -> _Reading:
        """Return the value of a control, or its error."""
        value, error = self._control(record, control.field, sent)
        is_empty = value is _OMITTED and bool(sent) and control.can_prefill
        if is_empty and self._is_emptied(record, control, stored):
            return None, REQUIRED
        return value, error

    def _is_emptied(self, record: RecordType, control: Control, stored: Value) -> bool:
        """Return whether an empty control of an edit form would store a value that it hides.

        That is its default, or for a patch the stored value.
        """
        is_edit = self._page in (Page.UNBOUND_ROW, Page.BOUND_ROW)
        has_stored = stored is not UNBOUND and stored is not None
        return is_edit and (control.field in record.defaults or has_stored)

    def _control(self, record: RecordType, field: str, sent: list[Value]) -> _Reading:
        """Return the value of a field that is not a record, or its error."""
        kind = record.fields[field]
        item, is_list = item_type(kind), isinstance(kind.base, ListType)
        if error := self._local_error(item, _values(kind, sent) if is_list else sent[-1:]):
            return None, error
        entered = [
            normalized(item, value, self._conventions) if type(value) is str else value
            for value in _values(kind, sent)
        ]
        entered = [value for value in entered if value != ""] if is_list else entered
        if (
            is_string(kind)
            and entered
            and has_only_blanks(entered[-1])
            and not is_readable(kind, "")
        ):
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

    def _local_error(self, item: Type, sent: list[Value]) -> FormError | None:
        """Describe a number or a time that the page's notation or its zone does not have."""
        typed = (word for word in sent if type(word) is str and word.strip())
        numbers = self._conventions.numbers
        if numbers is not None and is_number(item):
            return next(filter(None, (notation_error(item, word, numbers) for word in typed)), None)
        if any(is_skipped_time(item, word, self._conventions) for word in typed):
            return skipped_time_error(self._conventions.zone_name)
        return None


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
