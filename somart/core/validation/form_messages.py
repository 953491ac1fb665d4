"""The errors of a `Form<T>`, in words for the person who has filled it in.

None quotes what was entered. Each has at most one variable part, so that a page can translate it.
"""

import json
from collections.abc import Sequence
from typing import Literal, NamedTuple

from ..values import Value
from ..values.number_notation import NumberNotation
from .browser_controls import constrained, is_readable, item_type
from .constraints import size_limit, unconstrained
from .declared_types import IntType, ListType, Type, is_binary
from .forms import DISCARDED, read_field
from .mismatch import TypeMismatch
from .sum_types import SumType


class Segment(NamedTuple):
    """A part of a message that quotes stored data. Its `kind` tells a page how to show it.

    A date or a time has its stored `value`, and "passages" have the whole text there. The `field`
    of a "value" may have a lookup, which gives it a label.
    """

    text: str
    kind: Literal["text", "label", "date", "time", "value", "passages"] = "text"
    value: str = ""
    field: str = ""


class FormError(NamedTuple):
    """An error's `code`, by which a page can reword it, and its `message`.

    The message of a conflict consists of `segments`.
    """

    code: str
    message: str
    segments: Sequence[Segment] = ()

    def with_label(self, label: str) -> FormError:
        """Return this error as one of the whole form, which must name its field."""
        segments = [Segment(f"{label}: "), *self.segments] if self.segments else []
        return FormError(self.code, f"{label}: {self.message}", segments)


REQUIRED = FormError("required", "This field is required.")
INVALID = FormError("invalid", "Enter a valid value.")
TOO_LARGE = FormError("max_size", "Choose a smaller file.")
STALE = FormError("stale", "This list has changed since the page was loaded. Edit it again.")
ROWS_DROPPED = FormError("max_length", "The last rows were not kept.")
REPEATED_KEY = FormError("invalid", "Give each value a key of its own.")
_BY_TYPE = {
    **dict.fromkeys(("Int", "BigInt"), "Enter a whole number."),
    **dict.fromkeys(("Float", "Decimal"), "Enter a number."),
    "Date": "Enter a valid date.",
    "DateTime": "Enter a valid date and time.",
    "UUID": "Enter a valid UUID.",
}
_BY_CONSTRAINT = {
    "ge": "Enter {} or more.",
    "gt": "Enter more than {}.",
    "le": "Enter {} or less.",
    "lt": "Enter less than {}.",
    "email": "Enter a valid e-mail address.",
    "pattern": "Use the required format.",
    "time_zone": "Choose one of the options.",
}
_PLACES = {
    "0": _BY_TYPE["Int"],
    "1": "Enter at most {} decimal place.",
    "": "Enter at most {} decimal places.",
}
_EXAMPLES: dict[str | None, str] = {"0": "1234", "1": "1234.5"}
_LENGTHS = {"min_length": "at least", "max_length": "at most"}
_UNITS = {"String": ("Enter", "character"), "Bytes": ("Choose a file of", "byte")}


def error_for(kind: Type, entered: Sequence[Value]) -> FormError:
    """Describe the first problem of the values of a field that its type has rejected."""
    if any(type(value) is dict and DISCARDED in value for value in entered):
        rules = constrained(item_type(kind))
        size = dict(rules.constraints).get("max_size") if rules else None
        arrived = max(value["bytes"] for value in entered if type(value) is dict)
        return _size_error(size) if size and arrived > size_limit(size) else TOO_LARGE
    if isinstance(kind.base, ListType):
        item = item_type(kind)
        for value in entered:
            if type(value) in (str, dict) and not is_readable(item, value):
                return error_for(item, [value])
    elif entered[-1:] == [""]:
        return REQUIRED
    try:
        value = unconstrained(read_field, kind, list(entered))
    except TypeMismatch:
        return INVALID._replace(message=_type_message(kind))
    return unmet_constraint(kind, value) or INVALID


def notation_error(kind: Type, typed: str, numbers: NumberNotation) -> FormError | None:
    """Describe a number that is not written in a page's notation, or has too many places.

    Zeros count as places, because `1.200` may have been meant as 1200.
    """
    rules = constrained(kind)
    places = dict(rules.constraints).get("places") if rules else None
    digits = numbers.read(typed)
    typed_places = len(digits.lower().partition("e")[0].partition(".")[2]) if digits else 0
    if isinstance(kind.base, IntType):
        is_whole = digits is not None and (typed_places == 0 or "e" in digits.lower())
        return None if is_whole else INVALID._replace(message=_BY_TYPE["Int"])
    if digits is None:
        example = numbers.grouped(_EXAMPLES.get(places, "1234.50"))
        return INVALID._replace(message=f"Enter a number such as {example}.")
    return _places_error(places) if places and typed_places > int(places) else None


def _places_error(places: str) -> FormError:
    return FormError("places", _PLACES.get(places, _PLACES[""]).format(places))


def unmet_constraint(kind: Type, value: Value) -> FormError | None:
    """Describe the first of a type's own constraints that a value violates."""
    if (rules := constrained(kind)) is None:
        return None
    for (name, argument), holds in zip(rules.constraints, rules.tests, strict=True):
        if holds(value):
            continue
        if name == "max_size":
            return _size_error(argument)
        if name == "accept":
            return FormError(name, f"Choose a file of the type {json.loads(argument)}.")
        if name == "places":
            return _places_error(argument)
        if name not in _LENGTHS:
            return FormError(name, _BY_CONSTRAINT[name].format(argument))
        verb, unit = _UNITS.get(kind.base.name, ("Choose", "item"))
        units = unit if argument == "1" else f"{unit}s"
        return FormError(name, f"{verb} {_LENGTHS[name]} {argument} {units}.")
    return None


def skipped_time_error(zone: str) -> FormError:
    return INVALID._replace(message=f"This time does not exist in {zone}, as the clocks skip it.")


def conflict(theirs: Sequence[Segment]) -> FormError:
    """Describe the value that was stored, by anyone, while the user was changing it too."""
    if not theirs:
        return FormError("conflict", "This was cleared meanwhile. Save again to keep yours.")
    advice = "This was changed meanwhile. Save again to replace that version"
    segments = [Segment(f"{advice}: "), *theirs]
    return FormError("conflict", "".join(segment.text for segment in segments), segments)


def _size_error(argument: str) -> FormError:
    return TOO_LARGE._replace(message=f"Choose a file of at most {json.loads(argument)}.")


def _type_message(kind: Type) -> str:
    if is_binary(kind):
        return "Choose a file."
    if isinstance(kind.base, SumType) and kind.plain:
        return "Choose one of the options."
    return _BY_TYPE.get(kind.base.name, INVALID.message)
