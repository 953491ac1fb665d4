"""The members of a `FormField` that follow from its declaration, such as `label` and `kind`."""

import json
from decimal import Decimal

from ..model.time_zones import places_with_zones
from ..values import Value
from .browser_controls import constrained, item_type
from .declared_types import BoolType, RecordType, Type, is_binary, is_string
from .form_controls import Control
from .forms import is_valid, unsent_control
from .sum_types import SumType

_LONG_TEXT = 500
"""From this `max_length` on, a String is prose. Names, titles and addresses have lower limits."""
_KINDS = {
    **dict.fromkeys(("Int", "BigInt", "Float", "Decimal"), "number"),
    "Date": "date",
    "DateTime": "datetime-local",
}


def description(record: RecordType, control: Control) -> dict[str, Value]:
    """Return the members that are the same on every page. The caller must not change them."""
    key = control.field, control.is_secret
    if key not in record.descriptions:
        record.descriptions[key] = _described(record, control)
    return record.descriptions[key]


def _described(record: RecordType, control: Control) -> dict[str, Value]:
    item = item_type(control.type)
    rules = _constraints(item)
    path = f"{record.full_name}.{control.field}"
    return {
        "limit": max_length(item),
        "minimum": rules.get("ge") or rules.get("gt") or rules.get("min_length"),
        "maximum": rules.get("le") or rules.get("lt"),
        "step": _step(item),
        "currency": record.types.currencies.get(path),
        "currency_sign": None,
        "label": field_label(record, control.field),
        "help": record.types.helps.get(path),
        "group": record.types.groups.get(path),
        "accept": json.loads(rules["accept"]) if "accept" in rules else None,
        "kind": _kind(record, control),
        "secret": control.is_write_only and control.type.plain,
        "required": _is_required(record, control),
        "optional": control.type.optional,
        "multiple": control.is_list,
        "choices": _choices(record, control),
    }


def field_label(record: RecordType, field: str) -> str:
    """Return the label of a field. Those of a tuple variant have only a position."""
    if not field.isdigit():
        return record.types.label(record.full_name, field)
    return "Value" if len(record.fields) == 1 else f"Value {int(field) + 1}"


def max_length(kind: Type) -> int | None:
    """Return the most characters, items or keys that a type allows."""
    limit = _constraints(kind).get("max_length")
    return None if limit is None else int(limit)


def _constraints(kind: Type) -> dict[str, str]:
    return dict(rules.constraints) if (rules := constrained(kind)) else {}


def _step(item: Type) -> str | None:
    if item.base.name not in ("Float", "Decimal"):
        return "1" if item.base.name in ("Int", "BigInt") else None
    places = _constraints(item).get("places")
    return "any" if places is None else f"{Decimal(1).scaleb(-int(places)):f}"


def _kind(record: RecordType, control: Control) -> str:
    """Return the `type` of an HTML input, "textarea", "select", "parts", or "none"."""
    item = item_type(control.type)
    rules = _constraints(item)
    if is_binary(control.type):
        return "file"
    if not control.type.plain:
        return "parts" if control.subform else "none"
    is_multiline = f"{record.full_name}.{control.field}" in record.types.multiline
    if control.is_write_only:  # a password's input would drop the line breaks
        return "textarea" if is_multiline else "password"
    if isinstance(item.base, SumType | BoolType):
        return "checkbox" if unsent_control(control.type) is False else "select"
    if "time_zone" in rules and not control.is_list:
        return "select"
    if "email" in rules:
        return "email"
    is_long = int(rules.get("max_length", 0)) >= _LONG_TEXT and "pattern" not in rules
    if is_long or is_multiline:
        return "textarea"
    return _KINDS.get(item.base.name, "text")


def _is_required(record: RecordType, control: Control) -> bool:
    """Return whether an empty control is an error."""
    kind = control.type
    if kind.optional:
        return False
    empty = "" if is_string(kind) else unsent_control(kind)
    return record.needs(control.field) if empty is None else not is_valid(kind, empty)


def _choices(record: RecordType, control: Control) -> list[dict[str, str]]:
    if _kind(record, control) != "select":
        return []
    base = item_type(control.type).base
    if isinstance(base, SumType):
        labels = {x.name: record.types.label(base.name, x.name) for x in base.variants.values()}
    elif isinstance(base, BoolType):
        labels = {"true": "Yes", "false": "No"}
    else:
        labels = {name: name.replace("_", " ") for name in places_with_zones()}
    return [{"value": value, "label": label} for value, label in labels.items()]
