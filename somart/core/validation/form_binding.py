"""Decides which stored values an edit form keeps (design/web-pages.md)."""

from collections.abc import Container

from ..base.secret_text import is_secret_field
from ..values import Value
from .browser_controls import Conventions, as_browsers_send, item_type, normalized
from .declared_types import BoolType, ListType, RecordType, is_file
from .form_controls import Control, control_name, controls_of
from .form_values import Fields, shown_texts, shown_values
from .forms import Form, grouped, listed_items
from .list_versions import list_version, sent_versions, unversioned
from .mismatch import TypeMismatch
from .subforms import marker_of, subform_value
from .sum_types import SumType

REMOVE_FIELD = "_remove"
"""Each of its values names a control whose stored value is to be dropped."""
UNBOUND = sentinel("UNBOUND")
"""Stands for the stored value of a control that has none."""


def stored_field(stored: Value, field: str) -> Value:
    return stored.get(field, UNBOUND) if type(stored) is dict else UNBOUND


class Binding:
    """Compares one submission with the page that `new_form` has made of a stored row."""

    def __init__(self, form: Form) -> None:
        removed = [name for name in form.get(REMOVE_FIELD, ()) if type(name) is str]
        self.removed = set(map(unversioned, removed))
        self._versions = sent_versions([*form, *removed])
        self.conventions = Conventions.of(form)

    def is_stale(self, control: Control, stored: Value) -> bool:
        """Return whether the submitted positions of a List may mean other files than the stored."""
        if type(stored) is not list:
            return False
        if control.name in self._versions:
            return self._versions[control.name] != {list_version(control, stored)}
        # A position alone does not identify the file to remove.
        positions = (control_name(control.name, at) for at in range(len(stored)))
        return is_file(control.type) and not self.removed.isdisjoint(positions)

    def sent_version(self, control: Control) -> str:
        """Return the version with which the page has named the rows of a List, or ""."""
        return min(self._versions.get(control.name, ()), default="")

    def forget_versions(self, control: Control) -> None:
        """Ignore the submitted versions of a List and of those inside it."""
        sent = self._versions.items()
        self._versions = {name: own for name, own in sent if not _is_within(name, control)}

    def removes_from(self, control: Control) -> bool:
        """Return whether the user has asked to remove any part of a field."""
        return any(_is_within(name, control) for name in self.removed)

    def remaining(self, control: Control, stored: Value) -> Value:
        """Return a control's stored value without what the user has asked to remove."""
        if control.name in self.removed:
            return UNBOUND
        if type(stored) is list and is_file(control.type):
            named = ((control_name(control.name, at), file) for at, file in enumerate(stored))
            return [file for name, file in named if name not in self.removed]
        return stored

    def is_untouched(self, control: Control, sent: list[Value], stored: Value) -> bool:
        """Return whether a control was sent as it was shown, or is not on the page."""
        if is_sent_as_subform(control, sent):
            value = subform_value(control.type, stored)
            return self.is_record_untouched(control.as_subform, nested_form(sent), value)
        if any(type(value) is not str for value in sent):
            return False
        if not control.can_prefill:
            return not any(sent)
        base, shown = control.type.base, shown_texts(control, stored, self.conventions)
        if isinstance(base, ListType):
            before = [self._as_read(control, word) for word in shown if word]
            after = [self._as_read(control, word) for word in sent if word]
            # A selection is sent in the order of its options.
            return {*before} == {*after} if isinstance(base.item.base, SumType) else before == after
        if isinstance(base, BoolType):
            return (stored is True and sent[-1] in ("on", "true")) if sent else not stored
        if not sent:
            return True
        word = self._as_read(control, "".join(shown))
        # HTML drops a line break that directly follows `<textarea>`.
        return self._as_read(control, sent[-1]) in (word, word.removeprefix("\n"))

    def _as_read(self, control: Control, word: str) -> str:
        return as_browsers_send(normalized(item_type(control.type), word, self.conventions))

    def is_record_untouched(self, parent: Control, form: Form, stored: Value) -> bool:
        """Return the same for a nested record. The page shows an absent one with its defaults."""
        record = parent.record
        assert record is not None
        shown = shown_values(record, stored)
        form = grouped(form, record.by_wire_name)
        for control in controls_of(record, parent):
            sent, value = form.get(control.wire_name, []), shown.get(control.field)
            if control.name in self.removed:
                return False
            if control.record is None:
                is_same = self.is_untouched(control, sent, value)
            elif control.is_list:
                is_same = self._are_rows_untouched(control, nested_form(sent), value or [])
            else:
                is_same = self.is_record_untouched(control, nested_form(sent), value)
            if not is_same:
                return False
        return True

    def _are_rows_untouched(self, control: Control, form: Form, shown: list[Value]) -> bool:
        """Return whether all `shown` rows were sent unchanged, and others as they were added."""
        try:
            rows = dict(listed_items(grouped(form)))
        except TypeMismatch:
            return False
        old = dict(enumerate(shown))
        return old.keys() <= rows.keys() and all(
            self.is_record_untouched(control.row(at), nested_form(sent), old.get(at))
            for at, sent in rows.items()
        )

    def erases_secret(self, control: Control, sent: list[Value], stored: Value) -> bool:
        """Return whether a handwritten control for a Map or a variant has left a secret empty."""
        blank = [name for name, values in nested_form(sent).items() if "" in values]
        if not (control.subform and any(control.is_secret or is_secret_field(x) for x in blank)):
            return False
        return self.holds_unshown(control.as_subform, subform_value(control.type, stored))

    def holds_unshown(self, control: Control, stored: Value) -> bool:
        """Return whether a stored value has a file, a secret or another part without a text."""
        stored = self.remaining(control, stored)
        if stored is UNBOUND or not stored:
            return False
        if control.record is None:
            return not control.can_prefill
        if type(stored) is list:
            return any(self.holds_unshown(control.row(at), row) for at, row in enumerate(stored))
        inner = controls_of(control.record, control)
        return any(self.holds_unshown(part, stored_field(stored, part.field)) for part in inner)


def _is_within(name: str, control: Control) -> bool:
    return name == control.name or name.startswith(f"{control.name}[")


def nested_form(sent: list[Value]) -> Form:
    """Return the controls of a nested record, from the values of its field."""
    return next((part for part in sent if isinstance(part, Form)), Form())


def is_sent_as_subform(control: Control, sent: list[Value]) -> bool:
    """Return whether a page has rendered a control's subform. Others send `a[key]`, or JSON."""
    return control.subform is not None and marker_of(control.subform) in nested_form(sent)


def with_stored(
    record: RecordType,
    value: Fields,
    stored: Value,
    omitted: Container[str],
    parent: Control | None = None,
) -> Fields:
    """Return a record in which the `omitted` controls have their stored values."""
    completed = dict(value)
    for control in controls_of(record, parent):
        given, old = value.get(control.field), stored_field(stored, control.field)
        if control.name in omitted and old is not UNBOUND:
            completed[control.field] = old
        elif control.record and type(given) is dict:
            completed[control.field] = with_stored(control.record, given, old, omitted, control)
    return completed
