"""Describes the stored value in a conflict, in segments that a page can translate and look up.

    lines: [{ part: 7, due: "2027-03-01" }]   →   "Part", " ", "7", ", ", "Due", " ", "2027-03-01"

Joined, the segments are the English text. A page shows "Teil Schraube, Fällig 01.03.2027".
"""

from collections.abc import Iterable, Iterator

from ..values import Value, text
from .browser_controls import Conventions, is_readable, item_type
from .declared_types import RecordType
from .form_controls import Control, controls_of
from .form_descriptions import description, field_label
from .form_messages import FormError, Segment, conflict
from .form_values import Fields, items_of, shown_texts
from .forms import Form
from .subforms import subform_value
from .text_passages import differing_passages


def conflict_with(
    record: RecordType, control: Control, stored: Value, sent: list[Value], conventions: Conventions
) -> FormError:
    """Return the error for a control whose `stored` value another user has changed too."""
    mine = "\n".join(_strings_in(sent)).replace("\r\n", "\n")
    return conflict(_TheirVersion(mine, conventions).of(record, control, stored))


def conflict_with_amount(
    record: RecordType, pair: Iterable[Control], row: Fields, conventions: Conventions
) -> FormError:
    """Return the error for the `pair` of an amount and its currency, which quotes both."""
    theirs = _TheirVersion("", conventions)
    return conflict(_joined(" ", (theirs.of(record, part, row.get(part.field)) for part in pair)))


def _strings_in(sent: Iterable[Value]) -> Iterator[str]:
    for value in sent:
        if isinstance(value, Form):
            yield from (*_strings_in(values) for values in value.values())
        elif type(value) is str:
            yield value


class _TheirVersion:
    """Of a long text, it has the passages that differ from the user's own text, `mine`."""

    def __init__(self, mine: str, conventions: Conventions) -> None:
        self._mine, self._conventions = mine, conventions

    def of(self, record: RecordType, control: Control, value: Value) -> list[Segment]:
        if control.subform:
            values = subform_value(control.type, value) or {}
            members = controls_of(control.subform, control.as_subform)
            return _joined(
                ", ", (self.of(control.subform, x, values.get(x.field)) for x in members)
            )
        if control.record is None:
            shown = shown_texts(control, value, self._conventions)
            pairs = zip(items_of(control, value), shown, strict=False)
            return _joined(
                ", ", ([self._item(record, control, *pair)] for pair in pairs if pair[1])
            )
        if control.is_list:
            rows = enumerate(items_of(control, value))
            return _joined("; ", (self.of(record, control.row(at), row) for at, row in rows))
        if type(value) is not dict:
            return []
        members = controls_of(control.record, control)
        return _joined(
            ", ", (self._labelled(control.record, x, value.get(x.field)) for x in members)
        )

    def _labelled(self, record: RecordType, control: Control, value: Value) -> list[Segment]:
        if not (segments := self.of(record, control, value)):
            return []
        return [Segment(field_label(record, control.field), "label"), Segment(" "), *segments]

    def _item(self, record: RecordType, control: Control, item: Value, shown: str) -> Segment:
        described = description(record, control)
        if type(item) is bool:
            return Segment("Yes" if item else "No", "label")
        if choice := next((x for x in described["choices"] if x["value"] == shown), None):
            return Segment(choice["label"], "label")
        base = item_type(control.type).base
        if base.name in ("Date", "DateTime") and is_readable(base, text(item)):
            return Segment(shown, "date" if base.name == "Date" else "time", text(item))
        passages = differing_passages(shown, self._mine)
        return Segment(passages, "value" if passages == shown else "passages", shown, control.field)


def _joined(separator: str, groups: Iterable[list[Segment]]) -> list[Segment]:
    return [*[Segment(separator), *group] for group in groups if group][1:]
