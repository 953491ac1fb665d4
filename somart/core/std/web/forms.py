"""The builtins for forms (design/web-pages.md)."""

from ...errors import type_error
from ...http.messages.browser_requests import KEY_FIELD
from ...model.stored_types import HIDDEN, SUBMISSION
from ...ops import text
from ...validation.browser_controls import SEEN_FIELD, ZONE_FIELD, Conventions
from ...validation.codecs import current_codecs
from ...validation.form_merge import seen_digests
from ...validation.form_submission import bound_form, with_default_notation
from ...validation.form_values import filled_form, form_record, hidden_inputs
from ...values import Value
from ...values.markup import escaped, markup_of
from .display import numbers_of
from .form_keys import new_form_key
from .page_locale import known_zone

_USAGE = "new_form(T, values, zone) takes a record type and a record"
_BIND_USAGE = "bind_form(form, row) takes a Form and a record"


def new_form(*_: Value) -> Value:
    """Raise SomaError. This runs only where the compiler has not found the record type."""
    raise type_error(_USAGE)


def typed_new_form(values: Value, declared: str, zone: Value = None, *_: Value) -> Value:
    """Evaluate `new_form(T, values, zone)`, where `declared` is `Form<T>`. Raises SomaError."""
    record = form_record(current_codecs().of(declared))
    if record is None or not (values is None or type(values) is dict):
        raise type_error(_USAGE)
    name = "UTC" if zone is None else text(zone)
    known_zone(name)
    conventions = Conventions(name)
    seen = seen_digests(record, values or {}, conventions)
    hidden = hidden_inputs([(SEEN_FIELD, seen), (ZONE_FIELD, name)])
    return filled_form(record, values or {}, conventions) | {HIDDEN: hidden}


def hidden_fields(form: Value = None, *_: Value) -> Value:
    """Return the markup of the hidden inputs of a form, or of a button if there is no form."""
    if form is not None and (type(form) is not dict or HIDDEN not in form):
        raise type_error("hidden_fields(form) takes a Form")
    inputs = [(text(each["name"]), text(each["value"])) for each in form[HIDDEN]] if form else []
    inputs.append((KEY_FIELD, new_form_key()))
    template = "<input type='hidden' name='{}' value='{}'>"
    return markup_of("".join(template.format(*map(escaped, pair)) for pair in inputs))


def bind_form(_form: Value, _row: Value, *_: Value) -> Value:
    """Raise SomaError. This runs only where the compiler has not found the type of the form."""
    raise type_error(_BIND_USAGE)


def typed_bind_form(
    declared: str, form: Value, row: Value = None, locale: Value = None, *_: Value
) -> Value:
    """Evaluate `bind_form(form, row, locale)`, where `declared` is `Form<T>`. Raises SomaError."""
    record = form_record(current_codecs().of(declared))
    if record is None or type(form) is not dict or not (row is None or type(row) is dict):
        raise type_error(_BIND_USAGE)
    if locale is not None:
        currencies = (record.types.currencies.get(f"{record.full_name}.{x}") for x in record.fields)
        samples = [numbers_of(locale, currency).sample for currency in set(currencies)]
        form = with_default_notation(record, form, samples)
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
