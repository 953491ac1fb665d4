"""Draws the arguments of a route from its OpenAPI schema, and encodes them as JSON or as a form."""

import json
import re
from datetime import date
from itertools import count
from urllib.parse import quote, urlencode

MARK = re.compile(r"marked\d+x")
"""Begins each text of a user, and tells which one it is."""
HOSTILE = '<x-m onx="1">\'&lt;'
_FIRST_TYPED_MARK = 1000
_FUTURE = date.today().year + 10


class Route:
    """An operation. `fields` has the schemas of its parameters and of its body's fields."""

    def __init__(self, openapi, method, path):
        self._method, self._path = method, path
        self._schemas = openapi.get("components", {}).get("schemas", {})
        operation = openapi["paths"][path][method.lower()]
        params = [x for x in operation.get("parameters", ()) if x["in"] in ("path", "query")]
        self._places = {param["name"]: param["in"] for param in params}
        self.fields = {param["name"]: self._expanded(param["schema"]) for param in params}
        if body := operation.get("requestBody"):
            self.fields |= self._expanded(body["content"]["application/json"]["schema"])[
                "properties"
            ]

    def _expanded(self, schema):
        """Return a schema without references, in which `optional` stands for a null variant."""
        schema = dict(schema)
        if reference := schema.pop("$ref", None):
            return self._expanded(self._schemas[reference.rpartition("/")[2]] | schema)
        if variants := schema.pop("anyOf", None):
            is_optional = {"type": "null"} in variants
            return self._expanded(variants[0] | schema) | {"optional": is_optional}
        if isinstance(kinds := schema.get("type"), list):
            schema |= {"type": kinds[0], "optional": "null" in kinds}
        if "oneOf" in schema:
            schema["oneOf"] = [self._expanded(variant) for variant in schema["oneOf"]]
        if "items" in schema:
            schema["items"] = self._expanded(schema["items"])
        if "properties" in schema:
            schema["properties"] = {x: self._expanded(y) for x, y in schema["properties"].items()}
        return schema

    def flattened(self, given):
        """Return a button's arguments by field, whether it passes scalars or a part of a record."""
        values = {}
        for name, value in given.items():
            values |= {name: value} if name in self.fields else value
        return values

    def request(self, values):
        """Return the method, the address and the body of a request with all of the `fields`."""
        places = self._places
        path = re.sub(r"\{(\w+)\}", lambda m: quote(_text(values[m[1]]), safe=""), self._path)
        query = {
            x: _text(y) for x, y in values.items() if places.get(x) == "query" and y is not None
        }
        body = {name: value for name, value in values.items() if name not in places}
        address = f"{path}?{urlencode(query)}" if query else path
        return self._method, address, json.dumps(body) if body else ""


class Typist:
    """Makes up values, a few of them invalid. `hints` has likely values by a field's name."""

    def __init__(self, rng, hints):
        self._rng, self._hints = rng, hints
        self._marks = count(_FIRST_TYPED_MARK)
        self._last_text = ""

    def value(self, name, schema):
        rng = self._rng
        if name in self._hints and (rng.random() < 0.9 or "pattern" in schema):
            return rng.choice(self._hints[name])
        if schema.get("optional") and rng.random() < 0.3:
            return None
        if "oneOf" in schema:
            return self.value("", rng.choice(schema["oneOf"]))
        if item := _map_item(schema):
            return {self._marked_text(): self.value("", item) for _ in range(rng.randrange(3))}
        if "enum" in schema:
            return rng.choice(schema["enum"])
        match schema.get("format"), schema.get("type"):
            case "date", _:
                return f"{_FUTURE}-02-{rng.randint(10, 28)}"
            case "date-time", _:
                return f"{_FUTURE}-03-{rng.randint(10, 28)}T09:30:00Z"
            case "decimal", _:
                return rng.choices(["1", "2.50", "0.05", "1.005", "-1"], [9, 9, 9, 1, 1])[0]
            case _, "integer":
                return rng.choices([1, 2, 3, 4, 5, -1], [9, 9, 6, 3, 3, 1])[0]
            case _, "number":
                return rng.choice([0.1, 2.0, 1e-7])
            case _, "boolean":
                return rng.random() < 0.5
            case _, "array":
                return [self.value("", schema["items"]) for _ in range(rng.randrange(3))]
            case _, "object":
                return {x: self.value(x, inner) for x, inner in schema["properties"].items()}
        return self._marked_text()

    def _marked_text(self):
        if not self._last_text or self._rng.random() < 0.9:  # a repeated one may violate `unique`
            self._last_text = f"marked{next(self._marks)}x{HOSTILE}"
        return self._last_text


def _map_item(schema):
    return "properties" not in schema and schema.get("additionalProperties")


def controls(name, schema, value):
    """Return what a browser sends for a value, as a List of texts for each control."""
    if "oneOf" in schema:
        (variant,) = value if isinstance(value, dict) else [value]
        chosen = [x for x in schema["oneOf"] if variant in x.get("properties", ())]
        fields = controls(name, chosen[0], value) if chosen else {}
        return fields | {f"{name}[_variant]": [variant]}
    if item := _map_item(schema):
        rows = {"type": "array", "items": {"properties": {"key": {}, "value": item}}}
        entries = [{"key": key, "value": inner} for key, inner in value.items()]
        return controls(f"{name}[_entries]", rows, entries) | {f"{name}[_entries]": [""]}
    if "properties" in schema:
        return {
            control: texts
            for field, inner in schema["properties"].items()
            for control, texts in controls(
                f"{name}[{field}]", inner, (value or {}).get(field)
            ).items()
        }
    if "properties" in schema.get("items", ()):
        rows = enumerate(value or [None])  # a blank row is left out
        each = (controls(f"{name}[{number}]", schema["items"], row) for number, row in rows)
        return {control: texts for row in each for control, texts in row.items()}
    if schema.get("type") == "array":
        return {name: [*map(_text, value or ())] or [""]}
    if schema.get("type") == "boolean" and not schema.get("optional"):
        return {name: ["on"] if value else []}
    if schema.get("format") == "date-time" and value:
        value = value.removesuffix(":00Z")
    return {name: [_text(value)]}


def _text(value):
    if value is None:
        return ""
    return value if isinstance(value, str) else json.dumps(value)
