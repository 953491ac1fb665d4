"""The `/docs` page, which has a form for calling each operation of the OpenAPI document.

It is one self-contained HTML page. All names and descriptions are escaped, and responses are
inserted as text. The Content-Security-Policy allows only the page's own script, by digest, and only
requests to this server.
"""

import json
import re
from base64 import b64encode
from hashlib import sha256
from html import escape
from pathlib import Path
from typing import Any

from ..messages.message import HTML_TYPE, JSON_TYPE, Response
from ..routes.page_theme import theme_style
from .example_values import example_of

Json = dict[str, Any]

_ASSETS = Path(__file__).parent / "assets"
_STYLE = theme_style() + (_ASSETS / "docs.css").read_text("utf-8")
_SCRIPT = (_ASSETS / "docs.js").read_text("utf-8")
_METHOD_COLORS = {"get": "ok", "post": "post", "delete": "bad"}
_PATCH_TYPE = "#/components/schemas/PatchOf"
"""How a reference to a `Patch<…>` begins."""
_DIGEST = b64encode(sha256(_SCRIPT.encode()).digest()).decode()
_POLICY = (
    f"default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{_DIGEST}'; "
    "connect-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'"
)


def docs_reply(document: Json, root: str, source: str) -> Response:
    """Return the page. `root` and `source` are relative URLs of the handlers and the document."""
    headers = (("Content-Security-Policy", _POLICY), ("Cache-Control", "no-cache"))
    return Response(200, docs_page(document, root, source).encode(), HTML_TYPE, headers)


def docs_page(document: Json, root: str, source: str) -> str:
    """Return the page's HTML."""
    info = document["info"]
    title = escape(f"{info['title']} {info['version']}")
    about = _paragraphs(info)
    tags = {tag["name"]: tag for tag in document.get("tags", ())}
    groups = dict.fromkeys(tags, "")
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            name = operation.get("tags", ["Operations"])[0]
            groups[name] = groups.get(name, "") + _operation(path, method, operation, document)
    links = "".join(f'<a href="#tag-{escape(name)}">{escape(name)}</a> ' for name in tags)
    operations = "".join(
        f'<section><h2 id="tag-{escape(name)}">{escape(name)}</h2>'
        f"{_paragraphs(tags.get(name, {}))}{group}</section>"
        for name, group in groups.items()
    )
    return (
        f'<!doctype html><html lang="en"><head><meta charset="utf-8"><title>{title}</title>'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f'<style>{_STYLE}</style></head><body data-root="{escape(root)}">'
        f"<header><h1>{escape(info['title'])}</h1>"
        f'<span class="dim">API, version {escape(info["version"])}</span>'
        f'<a href="{escape(source)}">openapi.json</a></header>'
        f'<main>{about}<nav>{links}<a href="#schemas">Schemas</a></nav>{_key(document)}'
        f"{operations}{_records(document)}</main><script>{_SCRIPT}</script></body></html>\n"
    )


def _paragraphs(described: Json) -> str:
    texts = described.get("description", "").split("\n\n")
    return "".join(f"<p>{_inline(text)}</p>" for text in texts if text)


def _inline(text: str) -> str:
    return re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text))


def _token_url(document: Json) -> str | None:
    scheme = document["components"].get("securitySchemes", {}).get("password")
    return scheme["flows"]["password"]["tokenUrl"] if scheme else None


def _key(document: Json) -> str:
    """Return the credential input, if any handler requires authentication. It is not stored."""
    if "securitySchemes" not in document["components"]:
        return ""
    url = _token_url(document)
    hint = f"<small>{_inline(f'Sending `POST {url}` fills this in.')}</small>" if url else ""
    schemes = document["components"]["securitySchemes"].values()
    first: Json = next((scheme for scheme in schemes if scheme.get("in") != "cookie"), {})
    label, header, prefix = "Token or API key", "Authorization", "Bearer "
    if first.get("scheme") == "basic":
        label, prefix = "Name:password", "Basic "
    elif first.get("in") == "header":
        label, header, prefix = escape(first["name"]), escape(first["name"]), ""
    sent = f'data-header="{header}" data-prefix="{prefix}"'
    field = f'<input id="key" type="password" autocomplete="off" {sent}>'
    return f"<section><h2>Authentication</h2><label>{label} {hint}{field}</label></section>"


def _callers(operation: Json) -> tuple[str, str]:
    """Return a badge and a paragraph for the operation's access requirements, if it has any."""
    security = operation.get("security", ())
    if not security or {} in security:
        return "", "<p>Authentication is optional.</p>" if security else ""
    choices = (" and ".join(roles) for scheme in security for roles in scheme.values() if roles)
    roles = escape(" or ".join(dict.fromkeys(choices)))
    proof = {"token": "a bearer token", "key": "a session or an API key"}.get(
        next(iter(security[0])), "authentication"
    )
    needed = f", with the role {roles}" if roles else ""
    badge = f"role {roles}" if roles else "authenticated"
    return f"<mark>{badge}</mark>", f"<p>Requires {proof}{needed}.</p>"


def _operation(path: str, method: str, operation: Json, document: Json) -> str:
    fields = "".join(
        _input(one["name"], one["in"], one["schema"], one["required"], document)
        for one in operation.get("parameters", ())
    )
    content = operation.get("requestBody", {}).get("content", {})
    if media := _media_type(content):
        fields += _body(media, content[media]["schema"], document, method == "patch")
    responses = "".join(
        f"<tr><td><code>{escape(status)}</code></td>"
        f"<td>{_describe_response(response, document)}</td></tr>"
        for status, response in operation["responses"].items()
    )
    badge, callers = _callers(operation)
    login = ' data-login="1"' if (method, path) == ("post", _token_url(document)) else ""
    breakable_path = escape(path).replace("/", "<wbr>/")
    color = _METHOD_COLORS.get(method, "warn")
    repeats_summary = operation.get("description", "").rstrip(".") == operation["summary"]
    about = "" if repeats_summary else _paragraphs(operation)
    return (
        f'<details><summary><b class="tag {color}">{method.upper()}</b> '
        f'<code>{breakable_path}</code> <span class="dim">{_inline(operation["summary"])}</span>'
        f' {badge}</summary>{about}{callers}<div class="operation">'
        f'<form data-method="{method.upper()}" data-path="{escape(path)}" data-media="{media}"'
        f"{login}><h3>Request</h3>{fields}<p><button>Send</button></p>"
        '<pre tabindex="0"><output></output></pre></form>'
        f"<div><h3>Responses</h3><table>{responses}</table>{_result(operation, document)}</div>"
        "</div></details>"
    )


def _example(schema: Json, document: Json) -> str:
    value = example_of(schema, document["components"]["schemas"])
    return escape(json.dumps(value, indent=2, ensure_ascii=False), quote=False)


def _result(operation: Json, document: Json) -> str:
    """Return an example of the successful response, if that is JSON of a known type."""
    for status, response in operation["responses"].items():
        schema = response.get("content", {}).get(JSON_TYPE, {}).get("schema")
        if status.startswith("2") and schema:
            return f"<h3>Example response</h3><pre>{_example(schema, document)}</pre>"
    return ""


def _body(media: str, schema: Json, document: Json, is_patch: bool) -> str:
    """Return the controls of a body. Those of a patch start empty, or they would overwrite data."""
    if media != JSON_TYPE:
        fields = schema["properties"]
        if is_patch:
            fields = {name: {**field, "default": None} for name, field in fields.items()}
        return "".join(
            _input(name, "form", field, name in schema["required"], document)
            for name, field in fields.items()
        )
    example = _example(schema, document)
    text, note, below = example, "as JSON", ""
    if is_patch or schema.get("$ref", "").startswith(_PATCH_TYPE):
        text = "[\n  \n]" if example.startswith("[") else "{\n  \n}"
        note = "as JSON with only the fields to change"
        below = f'<h3>Example with all fields</h3><pre class="example">{example}</pre>'
    rows = text.count("\n") + 1
    return (
        f"<label>Body <small>{_type(schema)}, {note}</small>"
        f'<textarea name="body" rows="{rows}" spellcheck="false">{text}</textarea></label>{below}'
    )


def _media_type(content: Json) -> str:
    """Return the first media type of a body that the page has controls for, or ""."""
    for media, body in content.items():
        if media == JSON_TYPE or "properties" in body["schema"]:
            return media
    return ""


def _attribute_text(value: Any) -> str:
    return escape(value if type(value) is str else json.dumps(value))


def _input(name: str, location: str, schema: Json, needed: bool, document: Json) -> str:
    attributes = f'name="{escape(name)}" data-in="{location}"'
    if needed:
        attributes += " required"
    if schema.get("items", schema).get("format") == "binary":
        attributes += ' type="file"'
        if "items" in schema:
            attributes += " multiple"
    elif name in ("password", "client_secret"):
        attributes += ' type="password"'
    elif (default := schema.get("default")) is not None:
        attributes += f' value="{_attribute_text(default)}"'
    else:
        example = example_of(schema.get("items", schema), document["components"]["schemas"])
        attributes += f' placeholder="{_attribute_text(example)}"'
    note = f"{_type(schema)}, in the {location}"
    if needed:
        note += ", required"
    return f"<label>{escape(name)} <small>{note}</small><input {attributes}></label>"


def _type(schema: Json) -> str:
    """Return the name of a schema's type as HTML, with links to declared types."""
    if name := escape(schema.get("$ref", "").rpartition("/")[2]):
        return f'<a href="#type-{name}">{name}</a>'
    if "items" in schema:
        return f"array of {_type(schema['items'])}"
    kinds = list(map(_type, schema.get("anyOf", ()))) or schema.get("type", "any")
    return str(schema.get("format", kinds if isinstance(kinds, str) else " or ".join(kinds)))


def _describe_response(response: Json, document: Json) -> str:
    if name := response.get("$ref", "").rpartition("/")[2]:
        return _inline(document["components"]["responses"][name]["description"])
    bodies = (
        _type(one.get("schema", {})) if media == JSON_TYPE else escape(media)
        for media, one in response.get("content", {}).items()
    )
    return f"{escape(response['description'])} <small>{', '.join(bodies)}</small>"


def _records(document: Json) -> str:
    """Return the section that lists the schemas, as a reference for writing request bodies."""
    shown = "".join(
        f"<details><summary><code>{escape(name)}</code></summary>{_paragraphs(schema)}"
        f'<pre id="type-{escape(name)}">{escape(json.dumps(schema, indent=2, ensure_ascii=False))}'
        "</pre></details>"
        for name, schema in document["components"]["schemas"].items()
    )
    return f'<section><h2 id="schemas">Schemas</h2>{shown}</section>'
