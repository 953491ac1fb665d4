"""The responses in an OpenAPI document, as `response_builder` produces them. No I/O."""

from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

from ...model.program_spec import ANY_STATUS, FAILURE, MESSAGE_BODY, RESPONSE, HandlerInfo
from ...txn.program import ProgramSpec
from ...validation.codecs import Codecs
from ...validation.declared_types import (
    BytesType,
    FloatType,
    ListType,
    MapType,
    OptionalType,
    RecordType,
    Type,
)
from ...validation.declared_types import StringType as String
from ...validation.sum_types import SumType
from ...validation.tagged_unions import TaggedUnion
from ...values.byte_strings import TYPE as BINARY
from ...values.media_types import is_json
from ..auth.credential_sources import authenticating_handlers
from ..messages.message import JSON_TYPE
from ..routes.result_encoding import wraps_strings
from .openapi_schemas import Json, own_name, own_reference

Content = list[tuple[str, Json]]
"""The bodies that a response may have, each as its media type and its schema."""

_ANY_MAP: Json = {"type": "object", "additionalProperties": True}
_ANY_LIST: Json = {"type": "array", "items": {}}
_SOMETHING: Json = {"anyOf": [_ANY_MAP, _ANY_LIST]}
"""Generators take a bare "object" for an empty one, and skip an array without `items`."""
BYTES: Json = {"type": "string", "format": "binary"}
_TEXT: Json = {"type": "string"}
_HTML, _EVENTS = "text/html", "text/event-stream"


class ResponseDescriptions:
    """Describes the responses of a program's handlers. `schemas` collects those that Soma adds."""

    def __init__(self, spec: ProgramSpec, codecs: Codecs) -> None:
        self._codecs = codecs
        handlers = {
            (cell.soma_name, name): info
            for cell in spec.live
            for name, info in cell.soma_handlers.items()
        }
        self._authenticators = [
            handlers[declared.cell, declared.handler]
            for declared in authenticating_handlers(spec.exposure)
        ]
        self._takes_tokens = bool(self._authenticators or spec.manifest.bearer_tokens)
        error = _error_schema()
        self.schemas = {own_name(name): error for name in ("Error", "Unfit", "DefaultError")}
        self._message = own_reference("Error")
        self._custom: Content = []
        """What the error handler sends in place of an error, under that error's status."""
        self._custom_statuses: dict[str, Content] = {}
        self._keeps_defaults = True
        if shaping := next((info for info in handlers.values() if info.error_handler), None):
            self._apply_error_handler(shaping)

    def _apply_error_handler(self, info: HandlerInfo) -> None:
        self._message = own_reference("DefaultError")
        self._keeps_defaults = MESSAGE_BODY in info.bodies.get("", ())
        custom: Content = []
        for source, shape in info.bodies.get("", ()):
            custom += self._body(info, source, shape)
        for status, source, content in self._built(info):
            if source == FAILURE:  # if the error handler fails, the default is sent
                custom.append((JSON_TYPE, self._message))
                self._keeps_defaults = True
            elif status in (ANY_STATUS, "200"):  # as `error.status` and `markup` give them
                custom += content
            else:
                self._custom_statuses.setdefault(status, []).extend(content)
        schema = _any_of([schema for media, schema in custom if is_json(media)] or [self._message])
        self.schemas |= {own_name("Error"): schema, own_name("Unfit"): schema}
        self._custom = custom

    def shared(self) -> Json:
        """Return the server's own responses, by name."""
        return {
            name: {"description": text, "content": _content(self._server_error(name))}
            for name, text in _RESPONSES.items()
        }

    def rejection_content(self) -> Json:
        """Return the `content` of a response with which the server rejects a request."""
        return _content(self._server_error("Refused"))

    def _server_error(self, name: str) -> Content:
        if name in ("Later", "Undecided"):  # no error handler sees these
            return [(JSON_TYPE, self._message)]
        named = own_reference("Unfit" if name == "Unfit" else "Error")
        content = [(JSON_TYPE, named)]
        content += [(media, named if is_json(media) else schema) for media, schema in self._custom]
        if name == "TooLarge":  # it sees only some of these
            content.append((JSON_TYPE, self._message))
        return content

    def of(self, operation_id: str, info: HandlerInfo, reading: bool) -> Json:
        """Return the responses of an operation by status. A `reading` one has no request body."""
        contents = self._own_contents(info)
        by_server = _server_statuses(info, reading)
        if info.identifies_caller and self._takes_tokens:  # an optional token may be invalid
            by_server["401"] = "Unknown"
        if info.rate_limits and "429" in contents:
            contents["429"] += self._server_error("Refused")
        # A computed status may also be one that is listed, and then `default` does not apply.
        computed = contents.get(ANY_STATUS, [])
        responses: Json = {}
        for status in contents.keys() | by_server.keys():
            content = contents.get(status, [])
            if status >= "4":
                content = content + computed
            name = by_server.get(status)
            usual = self._server_error(name) if name else []
            if name == "Unfit":  # `Error` is the same schema
                content = [body for body in content if body[1] != own_reference("Error")]
            if status not in contents and all(body in usual for body in content):
                responses[status] = {"$ref": f"#/components/responses/{name}"}
            else:
                responses[status] = _response(status, content + usual)
        if f"200 {_EVENTS}" in info.responses:
            responses["200"]["content"][_EVENTS]["x-events"] = self._events(operation_id, info)
        return dict(sorted(responses.items()))

    def _own_contents(self, info: HandlerInfo) -> dict[str, Content]:
        """Return the bodies that the program's code decides on, by status."""
        contents = self._successes(info)
        errors = [built for built in self._built(info) if not built[0].startswith("2")]
        if info.identifies_caller:
            for authenticator in self._authenticators:
                errors += self._built(authenticator)
        for status, source, content in errors:
            known = contents.setdefault(status, [])
            if source == FAILURE and self._custom:
                known += self._server_error("Refused")
            if source != FAILURE or self._keeps_defaults or not self._custom:
                known += content
        for status, content in self._custom_statuses.items():
            contents.setdefault(status, []).extend(content)
        return contents

    def _successes(self, info: HandlerInfo) -> dict[str, Content]:
        """Return the bodies of a handler's result and of its other 2xx responses, by status."""
        kind = _shaped(info.shape or info.returns, self._codecs)
        is_enforced = kind.base.name not in ("Map", "Any")
        usual = [(JSON_TYPE, _result(kind, wraps_strings(info, self._codecs)))]
        if isinstance(kind, BytesType):
            usual = [(BINARY, BYTES)]
        success = "200" if info.route is None else str(info.route.status)
        contents: dict[str, Content] = {success: []}
        for made in info.responses:
            status, _, media = made.partition(" ")
            if not status.startswith("2"):
                continue
            known = contents.setdefault(status, [])
            if is_enforced and not media:
                known += usual
            elif is_enforced and is_json(media) and not isinstance(kind, BytesType):
                known.append((media, _result(kind, True)))
            else:
                known.append((media or JSON_TYPE, _schema_of(media)))
        contents[success] += usual  # last, because generators parse the first media type
        if (BINARY, BYTES) in contents.get("200", ()):
            if f"200 {BINARY}" in info.responses:  # `send_file` sends the file's own type
                contents["200"].append(("*/*", BYTES))
            if info.route is not None and info.route.method == "GET":
                parts = [body for body in contents["200"] if body[1] == BYTES]
                contents = {"206": parts, "304": [], "412": [], "416": []} | contents
        return contents

    def _built(self, info: HandlerInfo) -> Iterator[tuple[str, str, Content]]:
        """Yield the status, the source and the bodies of each of `info.responses`."""
        for made in info.responses:
            status, _, media = made.partition(" ")
            if made == "302":
                yield status, RESPONSE, []
            elif made not in info.bodies and (media or status < "4"):
                yield status, RESPONSE, [(media or JSON_TYPE, _schema_of(media))]
            else:
                for source, shape in info.bodies.get(made, [MESSAGE_BODY]):
                    content = self._body(info, source, shape)
                    yield status, source, [(media, content[0][1])] if media else content

    def _body(self, info: HandlerInfo, source: str, shape: object) -> Content:
        kind = _shaped(shape, self._codecs)
        if shape == {"error": "String"}:
            content = [(JSON_TYPE, self._message)]
        elif source == FAILURE:
            content = [(JSON_TYPE, self._failure(kind))]
        elif type(kind.base) is SumType and not kind.plain:
            content = [(JSON_TYPE, _ANY_MAP)]  # only variants without fields are under `result`
        elif isinstance(kind, BytesType):
            content = [(BINARY, BYTES)]
        else:
            content = [(JSON_TYPE, _result(kind, False))]
        if shape == "Any" and f"200 {_HTML}" in info.responses:  # it may be markup
            content.append((_HTML, _TEXT))
        return content

    def _failure(self, kind: Type) -> Json:
        """Return the schema of the body that `error_reply` makes of the value of a `fail`."""
        if isinstance(kind, OptionalType):
            return _any_of([self._failure(kind.inner), self._message])
        if isinstance(kind.base, String):
            return self._message
        if isinstance(kind.base, ListType | MapType | RecordType):
            return kind.schema()
        if type(kind) is Type:
            return _SOMETHING
        return {"type": "object", "properties": {"error": kind.schema()}, "required": ["error"]}

    def _events(self, operation_id: str, info: HandlerInfo) -> Json:
        """Add a schema with the data of a stream's events, by name, and return its reference."""
        payloads: dict[str, list[Json]] = {}
        for event, shape in (("connected", {"status": "String"}), ("gap", "Map"), *info.events):
            payloads.setdefault(event, []).append(_shaped(shape, self._codecs).schema())
        words = operation_id.replace(".", "_").split("_")
        name = "".join(word[:1].upper() + word[1:] for word in words) + "Events"
        while own_name(name) in self.schemas:
            name += "_"
        self.schemas[own_name(name)] = {
            "description": "The `data` of each event, by its name. `*` stands for any text.",
            "type": "object",
            "properties": {event: _any_of(schemas) for event, schemas in payloads.items()},
            "required": list(payloads),
        }
        return own_reference(name)


def _server_statuses(info: HandlerInfo, reading: bool) -> dict[str, str]:
    """Return the names of the server's own responses to the calls of a handler, by status."""
    names = {"400": "Unreadable", "422": "Unfit", "500": "Failed", "503": "Later"}
    if not reading:
        names |= {"403": "Foreign", "413": "TooLarge", "415": "Packed"}
    if info.changes:  # invariants, rules, state machines or the Raft log may reject it
        names |= {"409": "Refused", "504": "Undecided"}
    if info.access is not None:
        names["401"] = "Unknown"
    if info.access is not None or info.runs_as == "caller":
        names["403"] = "Forbidden"
    return names


def _any_of(schemas: list[Json]) -> Json:
    """Return the choice of some schemas, in an order that does not depend on that of the code."""
    distinct = sorted({repr(schema): schema for schema in schemas}.values(), key=repr)
    for widest in ({}, _SOMETHING):
        if widest in distinct:
            return widest
    return distinct[0] if len(distinct) == 1 else {"anyOf": distinct}


def _content(bodies: Content) -> Json:
    content = {}
    for media in dict(bodies):
        schema = _any_of([schema for other, schema in bodies if other == media])
        content[media] = {"schema": schema} if schema else {}
    return content


def _response(status: str, bodies: Content) -> Json:
    try:
        phrase = HTTPStatus(int(status)).phrase
    except ValueError:
        is_computed = status == ANY_STATUS
        phrase = "The program computes the status" if is_computed else "Response from the handler"
    if status in ("204", "304") or not bodies:
        return {"description": phrase}
    return {"description": phrase, "content": _content(bodies)}


class _UnnamedRecord(RecordType):
    def schema(self) -> Json:
        return {**self.definition(), "additionalProperties": True}  # nothing restricts it


def _shaped(shape: Any, codecs: Codecs) -> Type:
    """Return the type that a `HandlerInfo.shape` describes."""
    if isinstance(shape, str):
        return codecs.of(shape)
    if isinstance(shape, dict):
        record = _UnnamedRecord("")
        record.fields = {name: _shaped(field, codecs) for name, field in shape.items()}
        return record
    name, item = shape[0], _shaped(shape[1], codecs)
    return (
        OptionalType(item) if name == "?" else (ListType if name == "List" else MapType)("", item)
    )


def _schema_of(media: str) -> Json:
    """Return the schema of a response that the program builds. No `media` means JSON."""
    if not media or is_json(media):
        return {} if media else _SOMETHING
    return {"type": "string"} if media.startswith("text/") else BYTES


def _result(kind: Type, wraps: bool) -> Json:
    """Return the schema of the body that `response_builder.body_of` produces for a type.

    Maps and Lists are sent as they are, `()` as an empty object, and others under `result`.
    """
    inner = kind.inner if isinstance(kind, OptionalType) else kind
    if isinstance(kind.base, ListType | MapType | RecordType | TaggedUnion):
        schema = inner.schema()
        return (
            schema if inner is kind else {"anyOf": [schema, {"type": "object", "maxProperties": 0}]}
        )
    if type(inner) is Type:
        return _SOMETHING
    value = inner.schema()
    if isinstance(inner, FloatType):  # NaN and infinity become null
        value = {"type": ["number", "null"]}
    whole: Json = {"type": "object", "properties": {"result": value}}
    if inner is kind:
        whole["required"] = ["result"]
    if isinstance(kind.base, String) and not wraps:
        as_it_is = "A String that contains JSON, sent unchanged"
        others = [{**kind, "description": as_it_is} for kind in (_ANY_MAP, _ANY_LIST)]
        return {"anyOf": [whole, *others]}  # some tools do not support a list of types here
    return whole


def _error_schema() -> Json:
    """Return one schema for all statuses: clients get their union, and cannot narrow it."""
    parts = {"field": _TEXT, "got": _TEXT, "wanted": _TEXT}
    parts["path"] = {
        "type": "array",
        "items": {"anyOf": [_TEXT, {"type": "integer"}]},
        "description": "The names and indexes that lead to the value in the request",
    }
    parts["code"] = _TEXT | {"description": "What is wrong, such as `required` or `max_length`"}
    parts["params"] = _ANY_MAP | {"description": "The values for a message, such as `limit`"}
    entry = {"type": "object", "properties": parts, "required": list(parts)}
    return {
        "type": "object",
        "properties": {
            "error": {"type": "string", "description": "What went wrong"},
            "fields": {
                "type": "array",
                "items": entry,
                "description": "The inputs that are to blame",
            },
            "definite": {
                "type": "boolean",
                "description": "Whether the request certainly had no effect",
            },
            "request_id": {"type": "string", "description": "Identifies the details in the log"},
        },
        "required": ["error"],
    }


_RESPONSES = {
    "Refused": "Rejected; the transaction was rolled back",
    "Unknown": "Authentication required",
    "Forbidden": "Missing role, denied by a policy, or cross-origin request forbidden",
    "Unreadable": "Malformed request",
    "Foreign": "Cross-origin request forbidden",
    "TooLarge": "The body is too large",
    "Packed": "The body is compressed",
    "Unfit": "Validation failed; nothing was stored",
    "Failed": "Internal error; the transaction was rolled back",
    "Later": "Temporarily unavailable: retry after `Retry-After` seconds",
    "Undecided": "The outcome is unknown: retry with the same `Idempotency-Key`",
}
