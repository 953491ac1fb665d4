"""The OpenAPI 3.1 document of a served program. No I/O.

It describes the input that validation accepts; `openapi_responses.py` describes the responses.
Each public handler is one operation: a GET with a query if it writes nothing and its parameters fit
in a URL, otherwise a POST with a JSON body. A handler with a route has that method and path
instead. The server accepts forms everywhere, but the document lists them only for uploads, token
endpoints and `form` routes.
"""

import json
import re
from collections.abc import Mapping, Sequence
from copy import deepcopy
from itertools import product

from ...base.units import TIME_UNITS, format_exactly
from ...model.parameter_sources import BODY, FIELD, QUERY
from ...model.path_template import REMAINDER, VARIABLE
from ...model.program_spec import HandlerInfo, HttpRoute
from ...txn.program import ProgramSpec
from ...txn.sessions import starts_sessions
from ...validation.codecs import Codecs
from ...validation.declared_types import (
    BytesType,
    FileType,
    ListType,
    OptionalType,
    RecordType,
    Type,
    is_file,
)
from ...validation.declared_types import StringType as String
from ...validation.handler_signature import CATCH_ALL, ContractRegistry, HandlerContract, takes_maps
from ...validation.sum_types import SumType
from ...validation.tagged_unions import TaggedUnion
from ...values.byte_strings import TYPE as BINARY
from ...values.json_codec import to_json
from ..auth.credential_sources import handler_schemes, session_cookie_name
from ..messages.body_parsing import FORM, MULTIPART
from ..messages.message import JSON_TYPE
from ..messages.oauth import is_token_endpoint
from ..routes.route_parameters import HeadParameter, RouteParameters
from .openapi_responses import BYTES, ResponseDescriptions
from .openapi_schemas import Json, with_schemas

VERSION = "3.1.0"
_NESTED: Json = {"style": "deepObject", "explode": True}
_TOKEN, _PASSWORD = "token", "password"
_OAUTH_FIELDS: Json = {
    "grant_type": {"type": "string", "enum": [_PASSWORD], "default": _PASSWORD},
    **{name: {"type": "string"} for name in ("scope", "client_id", "client_secret")},
}
_SCHEMES: Json = {
    "key": {"type": "http", "scheme": "bearer", "description": "An API key from `soma auth new`"},
    "header": {"type": "apiKey", "in": "header", "name": "X-API-Key", "description": "An API key"},
}
_ELSEWHERE = "All other paths are handled by `on request`."


def document(
    spec: ProgramSpec,
    handlers: Mapping[str, tuple[str, HandlerInfo]],
    contracts: ContractRegistry,
) -> Json:
    """Return the OpenAPI document. `handlers` has each public handler and its cell, by path."""
    manifest, infos = spec.manifest, [info for _, info in handlers.values()]
    about = [manifest.description, _ELSEWHERE if f"/{CATCH_ALL}" in handlers else ""]
    logins = (one.route.path for one in infos if one.route and is_token_endpoint(one, contracts))
    schemes = _schemes(spec, next(logins, None))
    responses = ResponseDescriptions(spec, contracts.codecs)
    paths, tags = _paths(handlers, contracts, schemes, spec.comments, responses)
    info = {"title": manifest.name, "version": manifest.version}
    if text := " ".join(filter(None, about)):
        info["description"] = text
    described = {
        "openapi": VERSION,
        "info": info,
        **({"tags": tags} if tags else {}),
        "paths": paths,
        "components": {
            "responses": responses.shared(),
            **(
                {"securitySchemes": schemes}
                if schemes is not _SCHEMES or any(map(_requires_user, infos))
                else {}
            ),
        },
    }
    schemas = responses.schemas | _declared_schemas(contracts.codecs, spec.comments)
    # Defaults are Soma values.
    return with_schemas(*json.loads(to_json(contracts.codecs.to_wire([described, schemas]))))


def _declared_schemas(codecs: Codecs, comments: Mapping[str, str]) -> Json:
    schemas: Json = {}
    for name, kind in codecs.declared.items():
        schemas[name] = _commented(kind, comments)
        schemas |= kind.variant_definitions() if isinstance(kind, TaggedUnion) else {}
    return schemas


def mounted_at(found: Json, root: str) -> Json:
    """Return the document for a server under the path `root`."""
    if root:
        found = deepcopy(found) | {"servers": [{"url": root}]}
        if scheme := found["components"].get("securitySchemes", {}).get(_PASSWORD):
            scheme["flows"][_PASSWORD]["tokenUrl"] = root + scheme["flows"][_PASSWORD]["tokenUrl"]
    return found


def _paths(
    handlers: Mapping[str, tuple[str, HandlerInfo]],
    contracts: ContractRegistry,
    schemes: Json,
    comments: Mapping[str, str],
    responses: ResponseDescriptions,
) -> tuple[Json, list[Json]]:
    """Return the operations by path and method, and their tags."""
    paths: Json = {}
    tags: Json = {}
    templates: dict[str, str] = {}
    comments = dict(comments)  # a cell's comment describes only its first tag
    has_groups = len({cell for cell, _ in handlers.values()}) > 1
    for path, (cell, handler) in handlers.items():
        if (route := handler.route) is not None:
            # OpenAPI forbids two paths that differ only in the names of their variables.
            template = templates.setdefault(
                re.sub(r"\w+\}", "}", route.path), route.path.replace(REMAINDER, "{")
            )
            operation = _route_operation(path, template, route, handler, contracts)
            path, method = template, route.method.lower()
        elif handler.name != CATCH_ALL:
            method, operation = _named_operation(path, handler, contracts)
        else:
            continue
        operation["summary"] = _summary(cell, handler.name, comments)
        operation["responses"] = responses.of(operation["operationId"], handler, method == "get")
        operation |= _access(handler, schemes)
        if handler.rate_limits:
            own = operation["responses"].get("429", {"content": responses.rejection_content()})
            operation["responses"]["429"] = own | _rate_limited(handler)
        texts = comments.get(f"{cell}.{handler.name}"), operation.get("description")
        operation |= _description("\n\n".join(filter(None, texts)))
        if tag := (route and route.tag) or (has_groups and cell):
            operation["tags"] = [tag]
            tags.setdefault(tag, {"name": tag, **_description(comments.pop(cell, None))})
        paths.setdefault(path, {})[method] = operation
    return paths, list(tags.values())


def _rate_limited(info: HandlerInfo) -> Json:
    """Describe the 429 of a handler. The value of a setting is not published."""
    rates = (
        f"{limit.most if isinstance(limit.most, int) else 'a configured number of'}"
        f" {'failed requests' if limit.only_failures else 'requests'}"
        f" in {format_exactly(limit.period, TIME_UNITS)} by {limit.by}"
        for limit in info.rate_limits
    )
    retry = {"description": "The seconds until the limit resets", "schema": {"type": "integer"}}
    return {
        "description": f"Rate limit exceeded: {'; '.join(rates)}",
        "headers": {"Retry-After": retry},
    }


def _description(text: str | None) -> Json:
    return {"description": text} if text else {}


def _commented(kind: RecordType | SumType, comments: Mapping[str, str]) -> Json:
    """Return the schema of a type with its doc comment and those of its fields."""
    name, schema = kind.name, kind.definition()
    own_names = kind.by_wire_name if isinstance(kind, RecordType) else {}
    fields = {
        field: one | _description(comments.get(f"{name}.{own_names.get(field)}"))
        for field, one in schema.get("properties", {}).items()
    }
    return schema | _description(comments.get(name)) | ({"properties": fields} if fields else {})


def is_read_only(info: HandlerInfo, contract: HandlerContract) -> bool:
    """Return whether a handler uses GET: it writes nothing and its parameters fit in a URL."""
    return info.is_safe and all(kind.plain for kind in contract.types)


def _named_operation(path: str, info: HandlerInfo, contracts: ContractRegistry) -> tuple[str, Json]:
    info, contract = info.given, contracts.of(info)
    name = path[1:].replace("/", ".")
    operation: Json = {"operationId": name}
    reading = is_read_only(info, contract)
    if reading and info.params:
        operation["parameters"] = [_field(contract, at) for at in range(len(info.params))]
    elif info.params:
        whole = _is_sent_whole(contract, bool(info.access and info.access.signed))
        operation["requestBody"] = _body(contract, contract.params, whole)
    return "get" if reading else "post", operation


def _route_operation(
    name: str, template: str, route: HttpRoute, info: HandlerInfo, contracts: ContractRegistry
) -> Json:
    declared = RouteParameters(info, contracts)
    contract, source = declared.contract, declared.body_source
    variables = dict(zip(VARIABLE.findall(route.path), VARIABLE.findall(template), strict=True))
    types = dict(zip(contract.params, contract.types, strict=True))
    in_body = contract.body_params(variables)
    if route.method in ("GET", "DELETE") and not declared.has_declared_body:
        in_body = [param for param in in_body if not types[param].plain]
    elif route.form or declared.has_declared_body or any(map(is_file, contract.types)):
        in_body = [param for param in contract.params if param not in variables]
    operation: Json = {"operationId": name[1:].replace("/", ".")}
    parameters = [
        _field(contract, at)
        | ({"name": variables[param], "in": "path", "required": True} if param in variables else {})
        for at, param in enumerate(contract.params)
        if param not in in_body
    ]
    for parameter in declared.head:
        parameters += _head_parameters(parameter, contracts.codecs)
    if parameters:
        operation["parameters"] = parameters
    if in_body:
        first = types[in_body[0]]
        is_field = source == FIELD or first.plain or is_file(first)
        whole = source == BODY or (len(in_body) == 1 and not is_field)
        is_login = is_token_endpoint(info, contracts)
        body = operation["requestBody"] = _body(contract, in_body, whole, route.form or is_login)
        if source == BODY and isinstance(first.base, String):
            body["content"] = {"text/plain": body["content"][JSON_TYPE]}
        elif source == BODY and isinstance(first.base, BytesType):
            body["content"] = {BINARY: {"schema": BYTES}}
        if route.max_body:
            _describe_streaming(body, route, declared)
        if is_login and FORM in body["content"]:
            fields = body["content"][FORM]["schema"]["properties"]
            fields |= {name: one for name, one in _OAUTH_FIELDS.items() if name not in fields}
    return operation


def _requires_user(info: HandlerInfo) -> bool:
    return info.access is not None and (info.access.user or bool(info.access.roles))


def _schemes(spec: ProgramSpec, token_url: str | None) -> Json:
    """Return the security schemes. Next to tokens, API keys are listed only if configured."""
    manifest, tokens = spec.manifest, handler_schemes(spec.exposure)
    if manifest.bearer_tokens:
        tokens[_TOKEN] = {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"}
    session = _session_scheme(spec)
    if not tokens:
        return _SCHEMES | session if session else _SCHEMES
    flows: Json = {_PASSWORD: {"tokenUrl": token_url, "scopes": {}}}
    login = {_PASSWORD: {"type": "oauth2", "flows": flows}} if token_url else {}
    return {**tokens, **login, **(_SCHEMES if manifest.auth.get("keys") else {}), **session}


def _session_scheme(spec: ProgramSpec) -> Json:
    if not starts_sessions(spec):
        return {}
    name = session_cookie_name(spec)
    about = f"Set by a login. Over HTTPS, its name is `__Host-{name}`"
    return {"session": {"type": "apiKey", "in": "cookie", "name": name, "description": about}}


def _access(info: HandlerInfo, schemes: Json) -> Json:
    """Describe the access policy. Any one scheme and one role of each group are sufficient."""
    found: Json = {}
    if info.access is not None and info.access.signed:
        signers = ", and by ".join(map(" or ".join, info.access.signer_groups))
        found["description"] = f"Signed by {signers}."
    if info.access is not None and _requires_user(info):
        choices = product(*info.access.role_groups)
        found["security"] = [
            {one: list(roles)} for roles in choices for one in schemes if one != _PASSWORD
        ]
        if _PASSWORD in schemes:  # its list would name scopes, which roles are not
            found["security"].append({_PASSWORD: []})
    elif info.identifies_caller and schemes is not _SCHEMES:
        found["security"] = [{}, *({scheme: []} for scheme in schemes)]  # optional authentication
    return found


def _summary(cell: str, handler: str, comments: Mapping[str, str]) -> str:
    """Return the summary that a handler's author has written, or else its name in words."""
    words = handler.replace("_", " ").strip()
    return comments.get(f"{cell}.{handler} summary") or words[:1].upper() + words[1:]


# --- requests -------------------------------------------------------------------------------------


def _schema(contract: HandlerContract, at: int) -> Json:
    found = dict(contract.types[at].schema())
    name = contract.params[at]
    if name in contract.defaults:
        found["default"] = contract.to_wire.renamed(
            contract.defaults[name], contract.types[at].name
        )
    return found


def _is_required(contract: HandlerContract, at: int) -> bool:
    return not (contract.types[at].optional or contract.params[at] in contract.defaults)


def _field(contract: HandlerContract, at: int) -> Json:
    """Describe a query parameter, which cannot be null."""
    kind = contract.types[at]
    schema = kind.inner.schema() if isinstance(kind, OptionalType) else _schema(contract, at)
    needed = not isinstance(kind, OptionalType) and contract.params[at] not in contract.defaults
    name = contract.params[at]
    return {"name": name, "in": "query", "required": needed, "schema": schema or {"type": "string"}}


def _head_parameters(parameter: HeadParameter, codecs: Codecs) -> list[Json]:
    """Describe a parameter from the query, a header or a cookie, or each field of its record."""
    _, source, wire, kind, default = parameter
    is_required = not (default or kind.optional)
    if not wire and isinstance(record := kind.base, RecordType):
        fields = []
        for name, field in record.fields.items():
            own = (record.defaults[name],) if name in record.defaults else ()
            inner = HeadParameter(0, source, parameter.sent_name(name), field, own)
            (described,) = _head_parameters(inner, codecs)
            fields.append(described | {"required": is_required and record.needs(name)})
        return fields
    schema = (kind.inner if isinstance(kind, OptionalType) else kind).schema() or {"type": "string"}
    if default and default[0] is not None:
        schema["default"] = codecs.to_wire.renamed(default[0], kind.name)
    style = _NESTED if source == QUERY and not kind.plain else {}
    return [{"name": wire, "in": source, "required": is_required, "schema": schema, **style}]


def _is_sent_whole(contract: HandlerContract, signed: bool) -> bool:
    """Return whether to describe the body as the value of the only parameter.

    A Map with a key of the parameter's name could be mistaken for the argument passed by name, so
    clients are asked for the form by name, which is never ambiguous. Webhook senders have no
    choice.
    """
    if len(contract.params) != 1 or not takes_maps(contract.types[0]):
        return False
    kind = contract.types[0].base
    return signed or (isinstance(kind, RecordType) and contract.params[0] not in kind.by_wire_name)


def _body(contract: HandlerContract, names: Sequence[str], whole: bool, form: bool = False) -> Json:
    """Describe a body that holds the parameters `names`, or with `whole` is the only one."""
    locations = {name: contract.params.index(name) for name in names}
    needed = [name for name, at in locations.items() if _is_required(contract, at)]
    if whole:
        schema = _schema(contract, locations[names[0]])
    else:
        schema = {
            "type": "object",
            "properties": {name: _schema(contract, at) for name, at in locations.items()},
            "required": needed,
            "additionalProperties": not contract.strict,
        }
    content: Json = {JSON_TYPE: {"schema": schema}}
    if len(names) == 1 and contract.takes_bytes:
        content[BINARY] = {"schema": BYTES}
    fields = {name: contract.types[at] for name, at in locations.items()}
    forms = _form(fields, needed, form)
    if whole and isinstance(record := fields[names[0]].base, RecordType):
        fields = {record.wire_name(name): kind for name, kind in record.fields.items()}
        forms = _form(fields, record.definition()["required"], form)
    elif whole and isinstance(record, TaggedUnion) and form:
        forms = {FORM: {"schema": schema}}
    return {"required": bool(needed), "content": forms | content}


def _describe_streaming(body: Json, route: HttpRoute, declared: RouteParameters) -> None:
    body["description"] = f"At most {route.max_body} bytes."
    if declared.raw_file(()) is not None:  # any other type of body is taken as that file
        body["content"] = {MULTIPART: body["content"][MULTIPART], BINARY: {"schema": BYTES}}


def _form(fields: Mapping[str, Type], needed: list[str], declared: bool) -> Json:
    """Describe a body as a form, if it is `declared` as one or has files, and its fields fit."""
    properties, encoding, media = {}, Json(), FORM
    has_files = any(map(is_file, fields.values()))
    for name, kind in fields.items():
        kind = kind.inner if isinstance(kind, OptionalType) else kind  # a form has no null
        item = kind.base.item if isinstance(kind.base, ListType) else kind
        if isinstance(item.base, BytesType | FileType) or (declared and item.base.name == "Map"):
            properties[name] = BYTES if item is kind else {"type": "array", "items": BYTES}
            media = MULTIPART
        elif kind.plain or declared or has_files:
            properties[name] = kind.schema()
            encoding |= {} if kind.plain else {name: _NESTED}
        else:
            return {}
    schema = {"type": "object", "properties": properties, "required": needed}
    content = {"schema": schema} | ({"encoding": encoding} if encoding and media == FORM else {})
    return {media: content} if declared or media == MULTIPART else {}
