"""The builtins for forms (design/web-pages.md)."""

from datetime import UTC, datetime, tzinfo
from decimal import Decimal
from functools import lru_cache

from ...base.pacing import walked
from ...errors import invalid_value, type_error
from ...http.messages.browser_requests import KEY_FIELD
from ...model.stored_types import HIDDEN, SUBMISSION, parse_type
from ...model.time_zones import UnknownZone, zone_of
from ...ops import text
from ...validation.browser_controls import SEEN_FIELD, ZONE_FIELD
from ...validation.codecs import current_codecs
from ...validation.form_merge import seen_digests
from ...validation.form_submission import bound_form
from ...validation.form_values import filled_form, form_record, hidden_inputs
from ...values import Value, Variant
from ...values.markup import escaped, is_markup, markup_of
from ..containers.row_queries import join
from .form_keys import new_form_key

_USAGE = "new_form(T, values, zone) takes a record type and a record"
_BIND_USAGE = "bind_form(form, row) takes a Form and a record"
_SHOWN_AS_IS = frozenset({str, int, float, Decimal})


def new_form(*_: Value) -> Value:
    """Raise SomaError. This runs only where the compiler has not found the record type."""
    raise type_error(_USAGE)


def typed_new_form(values: Value, declared: str, zone: Value = None, *_: Value) -> Value:
    """Evaluate `new_form(T, values, zone)`, where `declared` is `Form<T>`. Raises SomaError."""
    record = form_record(current_codecs().of(declared))
    if record is None or not (values is None or type(values) is dict):
        raise type_error(_USAGE)
    name = "UTC" if zone is None else text(zone)
    shown_in = _zone(name)
    seen = seen_digests(record, values or {}, shown_in, name)
    hidden = hidden_inputs([(SEEN_FIELD, seen), (ZONE_FIELD, name)])
    return filled_form(record, values or {}, shown_in) | {HIDDEN: hidden}


@lru_cache(maxsize=64)
def _zone(name: str) -> tzinfo:
    try:
        return zone_of(name)
    except UnknownZone as unknown:
        raise invalid_value(str(unknown)) from None


def hidden_fields(form: Value = None, *_: Value) -> Value:
    """Return the markup of the hidden inputs of a form, or of a button if there is no form."""
    if form is not None and (type(form) is not dict or HIDDEN not in form):
        raise type_error("hidden_fields(form) takes a Form")
    inputs = [(text(each["name"]), text(each["value"])) for each in form[HIDDEN]] if form else []
    inputs.append((KEY_FIELD, new_form_key()))
    template = "<input type='hidden' name='{}' value='{}'>"
    return markup_of("".join(template.format(*map(escaped, pair)) for pair in inputs))


def display(value: Value, zone: Value = None, words: Value = None, *_: Value) -> Value:
    """Return a value of an unknown type as a page shows it."""
    return typed_display("", value, zone, words)


def typed_display(
    declared: str, value: Value, zone: Value = None, words: Value = None, *_: Value
) -> Value:
    """Evaluate `display`. `declared` is the type of the value or its items, if that matters."""
    kind = type(value)
    if value is None or (kind in _SHOWN_AS_IS and not declared):
        return value
    if kind is list:
        shown = (typed_display(declared, item, zone, words) for item in walked(value))
        return join([item for item in shown if item is not None], ", ")
    if kind is bool:
        return _translated("Yes" if value else "No", words)
    if kind is Variant and not is_markup(value):
        return _translated(current_codecs().types.label(value.type_name, value.name), words)
    if kind is dict and current_codecs().types.options(declared).is_file:
        return value["name"]
    if kind is str and declared == "DateTime":
        return _local_time(value, UTC if zone is None else _zone(text(zone)))
    places = dict(parse_type(declared).constraints).get("places")
    if kind is Decimal and places is not None:
        padded = Decimal(f"{value:.{places}f}")
        return padded if padded == value else value  # a row may predate the constraint
    return value


def _local_time(instant: str, zone: tzinfo) -> str:
    try:
        local = datetime.fromisoformat(instant).astimezone(zone)
    except ValueError, OverflowError:  # the zone has moved it out of the years 1 to 9999
        return instant
    return local.replace(tzinfo=None).isoformat(" ", "minutes")


def _translated(label: str, words: Value) -> Value:
    return words.get(label, label) if type(words) is dict else label


def bind_form(_form: Value, _row: Value, *_: Value) -> Value:
    """Raise SomaError. This runs only where the compiler has not found the type of the form."""
    raise type_error(_BIND_USAGE)


def typed_bind_form(declared: str, form: Value, row: Value = None, *_: Value) -> Value:
    """Evaluate `bind_form(form, row)`, where `declared` is `Form<T>`. Raises SomaError."""
    record = form_record(current_codecs().of(declared))
    if record is None or type(form) is not dict or not (row is None or type(row) is dict):
        raise type_error(_BIND_USAGE)
    return form if row is None else bound_form(record, form, row)


def error_code(field: Value, *_: Value) -> Value:
    """Return the code of the first error of a field, or of a form's own errors."""
    if type(field) is not dict or "code" not in field:
        raise type_error("error_code(field) takes a FormField or a Form")
    return field["code"]


def with_error(form: Value, message: Value, field: Value = None, *_: Value) -> Value:
    """Return a form without a value, and with an error at one of its fields or else its own."""
    if type(form) is not dict or type(form.get("errors")) is not list or "fields" not in form:
        raise type_error("with_error(form, message, field) takes a Form")
    marked: list[Value] = []

    def with_message(part: Value) -> Value:
        if type(part) is list:
            return [with_message(row) for row in part]
        if type(part) is not dict:
            return part
        if type(part.get("name")) is not str:  # a record's own `name` is a field, not a String
            return {key: with_message(inner) for key, inner in part.items()}
        if part["name"] != field.get("name"):
            return part
        marked.append(part)
        return {
            **_with_code(part),
            "error": " ".join(filter(None, (part.get("error"), text(message)))),
        }

    fields = with_message(form["fields"]) if type(field) is dict else form["fields"]
    form = {**form, "value": None, "fields": fields}
    form[SUBMISSION] = None  # reading it again would drop this error
    return form if marked else {**_with_code(form), "errors": [*form["errors"], text(message)]}


def _with_code(part: dict[str, Value]) -> dict[str, Value]:
    return {**part, "code": part.get("code") or "custom"}
