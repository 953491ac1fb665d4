"""Example values for the schemas of an OpenAPI document, which `/docs` offers as request bodies."""

from collections.abc import Iterator
from math import inf
from typing import Any

from ...model.stored_types import RECORD_MARK
from ...validation.patterns import pattern_test
from ...values.scalars import SCALARS

Json = dict[str, Any]

_FORMATS = {
    "email": "ann@example.com",
    **{
        scalar.format.json_schema: scalar.format.example or scalar.samples[0]
        for scalar in SCALARS.values()
        if scalar.format
    },
}
_COMMON_STRINGS = ("https://example.com/", "ann@example.com", "+15555550100", "#336699", "09:30")
_LONGEST = 256
"""An example ignores a minimum length above this."""
_OPTIONAL_DEPTH = 4
"""Types that are nested more deeply show only what is required, which keeps an example short."""
_DEEPEST = 12


def example_of(schema: Json, schemas: Json, within: tuple[str, ...] = ()) -> Any:
    """Return a value of a schema. `within` names the `schemas` that enclose it."""
    is_minimal = len(set(within)) < len(within) or len(within) > _OPTIONAL_DEPTH
    for stated in (schema.get("const"), schema.get("default"), *schema.get("enum", ())):
        if stated is not None:
            return stated
    if name := schema.get("$ref", "").rpartition("/")[2]:
        if len(within) > _DEEPEST or within.count(name) > 1:
            return None
        return example_of(schemas[name], schemas, (*within, name))
    if choices := schema.get("anyOf") or schema.get("oneOf"):
        if is_minimal:  # a recursive type must end
            choices = sorted(choices, key=lambda choice: "$ref" in str(choice))
        return example_of(choices[0], schemas, within)
    for constraint in schema.get("allOf", ()):
        schema = schema | constraint
    types = schema.get("type", "string")
    match types if isinstance(types, str) else types[0]:
        case "object":
            fields = _fields(schema, schemas, is_minimal)
            return {name: example_of(field, schemas, within) for name, field in fields.items()}
        case "array":
            count = _size(schema, "Items", 0 if is_minimal else 1)
            items = schema.get("prefixItems") or [schema.get("items", {})] * count
            return [example_of(item, schemas, within) for item in items]
        case "string":
            return _string(schema)
        case "integer" | "number":
            return _number(schema)
        case "boolean":
            return False
    return None


def _fields(schema: Json, schemas: Json, is_minimal: bool) -> Json:
    """Return the schemas of the fields to show. A patch has only optional ones."""
    if "properties" in schema:
        names = schema.get("required", ()) if is_minimal else schema["properties"]
        return {name: schema["properties"][name] for name in names if name != RECORD_MARK}
    if is_minimal:
        return {}
    key = example_of(schema.get("propertyNames", {"const": "key"}), schemas)
    item = schema.get("additionalProperties")
    return {str(key): item if isinstance(item, dict) else {}}


def _size(schema: Json, unit: str, usual: int) -> int:
    least, most = schema.get(f"min{unit}", 0), schema.get(f"max{unit}", _LONGEST)
    return int(min(max(usual, least), most, _LONGEST))


def _number(schema: Json) -> Any:
    """Return 1, or else a number near it that is within the bounds."""
    above, below = schema.get("exclusiveMinimum", -inf), schema.get("exclusiveMaximum", inf)
    low, high = max(above, schema.get("minimum", -inf)), min(below, schema.get("maximum", inf))
    candidates = (1, low, high, low + 1, high - 1, (low + high) / 2)
    return next((x for x in candidates if low <= x <= high and above < x < below), 1)


def _string(schema: Json) -> str:
    if schema.get("format") == "decimal":
        return str(_number(schema))
    if schema.get("format") in _FORMATS:
        return str(_FORMATS[schema["format"]])
    if schema.get("contentEncoding") == "base64":
        return "A" * _size(schema, "Length", 4)
    usual = ("string" * _LONGEST)[: _size(schema, "Length", len("string"))]
    if "pattern" not in schema:
        return usual
    fitting = (text for text in _guesses(usual) if len(text) == _size(schema, "Length", len(text)))
    return next(filter(pattern_test(schema["pattern"]), fitting), usual)


def _guesses(usual: str) -> Iterator[str]:
    """Yield strings that match the commonest patterns, such as those of codes and URLs."""
    yield usual
    yield from _COMMON_STRINGS
    yield from (character * length for length in range(1, 65) for character in "aA1")
