"""Decides which rows and optional records of a submitted form are part of its value.

A blank one is not, nor is one that still has the defaults with which its page has shown it.
"""

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from itertools import count
from typing import NamedTuple

from ..values import Value
from .declared_types import RecordType
from .form_binding import UNBOUND, Binding, nested_form
from .form_controls import Control
from .form_merge import seen_digests
from .forms import Form, grouped, listed_items
from .list_versions import list_version
from .mismatch import TypeMismatch

_MOST_STORED_ROWS = 10**9
_FIRST_ADDED_ROW = 10**6
"""From this number on, ui.js numbers the rows that the user adds."""


class Page(Enum):
    """What the page that has sent a form was showing, as far as the submission tells."""

    UNKNOWN = auto()
    DEFAULTS = auto()
    UNBOUND_ROW = auto()
    BOUND_ROW = auto()


class SentRow(NamedTuple):
    """A row of a submission with its `stored` value. If it `is_kept`, it is part of the value."""

    control: Control
    form: Form
    stored: Value
    is_kept: bool


def page_of(record: RecordType, seen: str, stored: Value, binding: Binding) -> Page:
    if stored is not UNBOUND:
        return Page.BOUND_ROW
    if not seen:
        return Page.UNKNOWN
    is_new = seen == seen_digests(record, {}, binding.conventions)
    return Page.DEFAULTS if is_new else Page.UNBOUND_ROW


class RowSelection:
    """The rows of one submission.

    The next page has no controls for the `removed_rows`, and so must remove them again.
    """

    def __init__(self, binding: Binding, page: Page) -> None:
        self._binding = binding
        self._page = page
        self.removed_rows: list[str] = []

    def sent_rows(
        self, control: Control, form: Form, stored: Value, is_used: bool, has_default_rows: bool
    ) -> Iterator[SentRow] | None:
        """Return the rows of a List in their order, or None if some are no rows."""
        version = list_version(control, stored)
        old_rows = dict(enumerate(stored)) if type(stored) is list else {}
        stored_count = len(old_rows)
        if stored is UNBOUND and self._page is not Page.UNKNOWN:  # `bind_form` needs their names
            version, stored_count = self._binding.sent_version(control), _MOST_STORED_ROWS
        if (sent := _numbered_rows(form, stored_count)) is None:
            return None
        for at, old in old_rows.items():
            if at not in sent and control.row(at).name in self._binding.removed:
                self.removed_rows.append(control.row(at, version).versioned_name)
            elif self._binding.holds_unshown(control.row(at), old):  # it may send nothing
                sent.setdefault(at, Form())
        knows_shown_rows = self._knows_shown_values and not has_default_rows

        def read(at: int) -> SentRow:
            part = sent[at]
            own, old = control.row(at, version), old_rows.get(at, UNBOUND)
            is_added = knows_shown_rows or _FIRST_ADDED_ROW <= at < _MOST_STORED_ROWS
            is_kept = is_used and not self._is_left_out(own, [part], old, is_added)
            return SentRow(own, part, old, is_kept)

        return map(read, sorted(sent))

    def is_record_left_out(
        self, control: Control, sent: list[Value], stored: Value, has_default: bool
    ) -> bool:
        """Return whether an optional record is no part of the value."""
        return self._is_left_out(
            control, sent, stored, self._knows_shown_values and not has_default
        )

    @property
    def _knows_shown_values(self) -> bool:
        """Whether the page has shown the defaults in each control that has no stored value."""
        return self._page in (Page.DEFAULTS, Page.BOUND_ROW)

    def _is_left_out(
        self, control: Control, sent: list[Value], stored: Value, was_absent: bool
    ) -> bool:
        """Return whether an optional record, or a row, is no part of the value.

        One that `was_absent` has been shown with its defaults, which the user has not entered.
        """
        if stored is UNBOUND:
            if has_only_blanks(sent):
                return True
            return was_absent and self._binding.is_record_untouched(
                control, nested_form(sent), None
            )
        if control.name in self._binding.removed:
            return True
        if self._binding.is_record_untouched(control, nested_form(sent), stored):
            return stored is None
        return has_only_blanks(sent) and not self._binding.holds_unshown(control, stored)


def first_rows(rows: Iterable[SentRow], most: int | None) -> tuple[list[SentRow], bool]:
    """Return at most this many rows in their order, and whether they lack any that is kept.

    Rows that are left out are dropped first.
    """
    read: list[SentRow] = []
    kept_count = 0
    for row in rows:
        if row.is_kept and kept_count == most:
            return [x for x in read if x.is_kept], True
        kept_count += row.is_kept
        read.append(row)
    positions = sorted(range(len(read)), key=lambda at: not read[at].is_kept)[:most]
    return [read[at] for at in sorted(positions)], False


def _numbered_rows(form: Form, stored_count: int) -> dict[int, Form] | None:
    """Return the rows of a List by their numbers on the next page, or None if some are no rows.

    A stored row keeps its number, by which the next submission finds it, and so does one that the
    script has added. Other new rows follow the stored ones.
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
        is_known = number < stored_count or _FIRST_ADDED_ROW <= number < _MOST_STORED_ROWS
        keeps_number = is_known and str(number) in fields and number not in rows
        rows[number if keeps_number else next(new_numbers)] = row
    return rows


def has_only_blanks(sent: Value) -> bool:
    if isinstance(sent, Form | list):
        return all(map(has_only_blanks, sent.values() if isinstance(sent, Form) else sent))
    return type(sent) is str and not sent.strip()
