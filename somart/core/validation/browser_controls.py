"""Translates what the controls of a web page send (WHATWG HTML, 4.10) for the codecs."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from datetime import UTC, datetime, tzinfo
from decimal import Decimal
from difflib import get_close_matches
from functools import cached_property

from ..base.lazy_pattern import lazy_pattern
from ..model.time_zones import UnknownZone, instant_of, zone_of
from ..values import Value
from ..values.dates import datetime_text
from ..values.decimals import PATTERN
from ..values.number_notation import NumberNotation
from ..values.scalars import NUMBERS
from .constraints import ConstrainedType
from .declared_types import (
    ANYTHING,
    IntType,
    ListType,
    MapType,
    OptionalType,
    RecordType,
    Type,
    is_string,
)
from .forms import MAX_FORM_DEPTH, BrowserForm, Form, ignored_fields, outer_name
from .mismatch import LONGEST_NAME, TypeMismatch
from .sum_types import SumType
from .tagged_unions import TaggedUnion

ZONE_FIELD = "_timezone"
"""Names the zone of a form's `datetime-local` controls, which send no offset."""
SEEN_FIELD = "_seen"
"""Has a digest of each field as an edit page has shown it (see `form_merge.py`)."""
NOTATION_FIELD = "_notation"
"""Stands beside each control for a number that Soma has drawn, with a sample of its notation."""
_OWN_FIELDS = (ZONE_FIELD, NOTATION_FIELD, SEEN_FIELD, "_key", "_charset_")
_LOCAL_TIME = lazy_pattern(r"\d{4}-\d\d-\d\d[T ](?!24)\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?", re.ASCII)
_KEY = lazy_pattern(r"\[([^\[\]]*+)\]")
_INT_DIGITS = 30
_SIMILARITY = 0.8


def constrained(kind: Type) -> ConstrainedType | None:
    """Return a type without its `?` if it has constraints."""
    inner = kind.inner if isinstance(kind, OptionalType) else kind
    return inner if isinstance(inner, ConstrainedType) else None


def item_type(kind: Type) -> Type:
    """Return the type of one value of a control: that of a List's items, or else `kind`."""
    return kind.base.item if isinstance(kind.base, ListType) else kind


class Conventions:
    """The zone and the notation of a form's texts. A handwritten form has no `numbers`."""

    def __init__(
        self, stated_zone: str | None = None, numbers: NumberNotation | None = None
    ) -> None:
        self.stated_zone = stated_zone
        self.zone_name = stated_zone or "UTC"
        self.numbers = numbers

    @classmethod
    def of(cls, form: Form) -> Conventions:
        """Return those that a submission names."""
        zone = form.get(ZONE_FIELD, [""])[-1]
        zone_name = zone[:LONGEST_NAME] if zone and type(zone) is str else None
        samples = dict.fromkeys(x for x in form.get(NOTATION_FIELD, ()) if type(x) is str)
        if not samples:
            return cls(zone_name)
        notations = list(map(NumberNotation.of_sample, samples))
        signs = {notation.currency_sign for notation in notations} - {""}
        # Among several currencies, a typed sign might be that of another control.
        sign = signs.pop() if len(signs) == 1 else ""
        return cls(zone_name, notations[0]._replace(currency_sign=sign))

    @cached_property
    def zone(self) -> tzinfo:
        try:
            return zone_of(self.zone_name)
        except UnknownZone:  # reading a changed time then fails at its field
            return UTC


NEUTRAL_CONVENTIONS = Conventions()


def is_number(kind: Type) -> bool:
    return kind.base.name in NUMBERS


def normalized(kind: Type, word: str, conventions: Conventions) -> str:
    """Return the text of a control as the codec of a scalar reads it."""
    if is_string(kind) or type(kind.base) is Type:
        rules = constrained(kind)
        is_email = rules is not None and "email" in dict(rules.constraints)
        return word.strip() if is_email else word.replace("\r\n", "\n")
    word = word.strip()
    if word and conventions.numbers and is_number(kind):
        # The codec must reject a text such as a German `12.50`, although it could read it.
        word = conventions.numbers.read(word) or f"{word}?"
    if isinstance(kind.base, IntType) and "e" in word.lower() and re.fullmatch(PATTERN, word):
        number = Decimal(word)  # a `number` control sends `1e3` as it was typed
        return (
            str(int(number)) if number.adjusted() < _INT_DIGITS and number == int(number) else word
        )
    if kind.base.name == "DateTime" and _LOCAL_TIME.fullmatch(word):
        with suppress(ValueError, OverflowError):  # the codec rejects the word
            instant = _instant(word, conventions)
            return word if instant is None else datetime_text(instant)
    return word


def _instant(word: str, conventions: Conventions) -> datetime | None:
    """Read a local time, unless the clocks skip it. Raises ValueError and OverflowError."""
    local = datetime.fromisoformat(word)
    instant = instant_of(local, place := zone_of(conventions.zone_name))
    return instant if instant.astimezone(place).replace(tzinfo=None) == local else None


def is_skipped_time(kind: Type, word: str, conventions: Conventions) -> bool:
    """Return whether a text is a local time that the clocks of the form's zone skip."""
    if kind.base.name == "DateTime" and _LOCAL_TIME.fullmatch(word):
        with suppress(ValueError, OverflowError):
            return _instant(word, conventions) is None
    return False


def as_browsers_send(word: str) -> str:
    """Replace the characters that HTML cannot hold, as a browser does."""
    return word.replace("\r", "\n").replace("\0", "\ufffd")


def is_readable(kind: Type, word: Value) -> bool:
    """Return whether a type accepts the text or the file of a control."""
    try:
        kind.read_all([word])
    except TypeMismatch:
        return False
    return True


def adapted(form: Form, params: Iterable[tuple[str, Type]]) -> Form:
    """Return a form for parameters other than `Form<T>`.

    Only what they would reject changes, and the numbers of a form that names its notation.
    """
    params = list(params)
    declared = _merged([dict(params), *(_members(kind) for _, kind in params)])
    is_open = any(_takes_any_field(kind.base) for _, kind in params)
    dropped = () if is_open else _undeclared_controls(form, declared)
    conventions, result = Conventions.of(form), type(form)()
    for name, values in form.items():
        if name not in dropped:
            kind = _control_type(declared, name)
            result[name] = [_repaired(kind, value, conventions) for value in values]
    return result


def _repaired(kind: Type, value: Value, conventions: Conventions) -> Value:
    if type(value) is not str or (word := normalized(kind, value, conventions)) == value:
        return value
    is_local = conventions.numbers is not None and is_number(kind)
    return value if not is_local and is_readable(kind, value) else word


def _takes_any_field(base: Type) -> bool:
    is_payload = type(base) is SumType and not base.plain
    return is_payload or type(base) in (Type, MapType)


def _members(kind: Type) -> Mapping[str, Type]:
    """Return the fields of a record, or of all variants of a tagged union, by their wire names."""
    base = kind.base
    if isinstance(base, TaggedUnion):
        contents = (_members(base.content_of(variant)) for variant in base.variants.values())
        return _merged([{base.options.tag: ANYTHING}, *contents])
    if isinstance(base, RecordType):
        return {wire: base.fields[name] for wire, name in base.by_wire_name.items()}
    return {}


def _merged(groups: Iterable[Mapping[str, Type]]) -> dict[str, Type]:
    """Combine groups of fields. A name with several types gets `Any`, which changes no value."""
    merged: dict[str, Type] = {}
    for group in groups:
        for name, kind in group.items():
            merged[name] = kind if merged.get(name, kind).name == kind.name else ANYTHING
    return merged


def _control_type(declared: Mapping[str, Type], name: str) -> Type:
    """Return the type of one value of a field such as `lines[0][price]`."""
    if name in declared:
        return item_type(declared[name])
    kind = declared.get(outer_name(name), ANYTHING)
    if kind is not ANYTHING:
        for key in _KEY.findall(name)[:MAX_FORM_DEPTH]:
            base = kind.base
            kind = (
                base.item
                if isinstance(base, ListType | MapType)
                else _members(kind).get(key, ANYTHING)
            )
    return item_type(kind)


def _undeclared_controls(form: Form, declared: Mapping[str, Type]) -> list[str]:
    """Return the fields that describe the form itself, and the button that has submitted it."""
    unknown = [name for name in form if name not in declared and outer_name(name) not in declared]
    own = [name for name in unknown if name in _OWN_FIELDS]
    if not isinstance(form, BrowserForm):
        return own
    ignored = ignored_fields(form)
    others = [name for name in unknown if name not in _OWN_FIELDS and name not in ignored]
    match others:
        case [x, y] if x.rpartition(".")[2] == "x" and y == f"{x[:-1]}y":  # an image button
            return [*own, x, y]
        case [name] if [*map(type, form[name])] == [str]:
            omitted = [field for field in declared if field not in form]
            is_typo = get_close_matches(name[:LONGEST_NAME], omitted, 1, _SIMILARITY)
            return own if is_typo else [*own, name]
    return own
