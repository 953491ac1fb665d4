"""The named schemas of an OpenAPI document: those in use, and their forms for requests."""

from collections.abc import Iterable, Mapping
from typing import Any

from ...values.json_codec import to_json

Json = dict[str, Any]

_PATH = "#/components/schemas/"
_OWN = "$"
"""Marks a schema that Soma adds, until it has a name that no type of the program has."""


def own_name(name: str) -> str:
    """Return the provisional name of a schema that Soma adds."""
    return _OWN + name


def own_reference(name: str) -> Json:
    """Return a reference to a schema that Soma adds."""
    return {"$ref": _PATH + own_name(name)}


def with_schemas(document: Json, schemas: Json) -> Json:
    """Return a document with the schemas that it refers to. The others describe private data."""
    schemas = _separate_inputs(document, schemas)
    used = _reachable(document, schemas)
    names = {name: name for name in schemas if name in used}
    for name in names:
        if name.startswith(_OWN):
            names[name] = _unused(name.removeprefix(_OWN), names.values())
    named = {final: schemas[name] for name, final in names.items()}
    components = {"schemas": named, **document["components"]}
    return dict(_redirected(document | {"components": components}, names))


def _separate_inputs(document: Json, schemas: Json) -> Json:
    """Point the requests of `document` at schemas without defaults, and return all schemas.

    Generators take a field with a `default` for one that is always present, which holds only in a
    response. So a `Card` that is both sent and returned gets a second schema, `CardInput`. So
    does one with a Decimal, which only a request may give as a number.
    """
    operations = [*methods.values() for methods in document["paths"].values()]
    requests = [
        {key: operation[key] for key in ("parameters", "requestBody") if key in operation}
        for operation in operations
    ]
    responses = [operation["responses"] for operation in operations]
    returned = _reachable([responses, document["components"]], schemas)
    inputs = {name: _without_defaults(schemas[name]) for name in _reachable(requests, schemas)}
    schemas = dict(_as_sent(schemas))
    changed = {name for name, schema in inputs.items() if schema != schemas[name]}
    names = {
        name: own_name(f"{name}Input")
        for name in inputs.keys() & returned
        if changed & _reachable(_PATH + name, schemas)
    }
    for operation, request in zip(operations, requests, strict=True):
        operation.update(_redirected(request, names))
        operation["responses"] = _as_sent(operation["responses"])
    return schemas | {
        names.get(name, name): _redirected(inputs[name], names) for name in sorted(inputs)
    }


def _as_sent(part: Any) -> Any:
    """Return a part of a document in which each Decimal is a string."""
    if isinstance(part, list):
        return list(map(_as_sent, part))
    if not isinstance(part, dict):
        return part
    if part.get("format") == "decimal" and part.get("type") == ["string", "number"]:
        return part | {"type": "string"}
    return {key: _as_sent(item) for key, item in part.items()}


def _without_defaults(schema: Json) -> Json:
    """Move the defaults of an object's fields into their descriptions."""
    schema = dict(schema)
    if "default" in schema:
        note = f"Default: `{to_json(schema.pop('default'))}`"
        schema["description"] = f"{schema.get('description', '')}\n\n{note}".lstrip()
    if fields := schema.get("properties"):
        schema["properties"] = {name: _without_defaults(field) for name, field in fields.items()}
    for key in schema.keys() & {"anyOf", "oneOf"}:
        schema[key] = [_without_defaults(choice) for choice in schema[key]]
    return schema


def _reachable(start: object, schemas: Json) -> set[str]:
    """Return the names of the schemas that a part of a document refers to, also indirectly."""
    names = set[str]()
    pending = [start]
    for part in pending:  # grows during iteration
        if isinstance(part, dict | list):
            pending += part.values() if isinstance(part, dict) else part
        elif isinstance(part, str) and part.startswith(_PATH):
            name = part.removeprefix(_PATH)
            if name in schemas and name not in names:
                names.add(name)
                pending.append(schemas[name])
    return names


def _redirected(part: Any, names: Mapping[str, str]) -> Any:
    """Return a part of a document whose references use the new `names`."""
    if isinstance(part, dict):
        return {key: _redirected(item, names) for key, item in part.items()}
    if isinstance(part, list):
        return [_redirected(item, names) for item in part]
    if isinstance(part, str) and part.startswith(_PATH):
        name = part.removeprefix(_PATH)
        return _PATH + names.get(name, name)
    return part


def _unused(name: str, others: Iterable[str]) -> str:
    """Return a name that differs from the `others`, also once a generator has normalized them."""
    taken = {other.replace("_", "").lower() for other in others}
    while name.replace("_", "").lower() in taken:
        name = f"Soma{name}"
    return name
