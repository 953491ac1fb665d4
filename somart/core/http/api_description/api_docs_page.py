"""The `/docs` page, which has a form for calling each operation of the OpenAPI document.

It is one self-contained HTML page. All names and descriptions are escaped, and responses are
inserted as text. The Content-Security-Policy allows only the page's own script, by digest, and only
requests to this server.
"""

from __future__ import annotations

import json
import re
from base64 import b64encode
from hashlib import sha256
from html import escape
from typing import Any

from ..messages.message import HTML_TYPE, JSON_TYPE, Response

Json = dict[str, Any]

_DEEPEST = 8
"""The depth limit for examples, since record types may be recursive."""
_STYLE = """
body { font: 15px/1.5 system-ui, sans-serif; max-width: 64rem; margin: 2rem auto; padding: 0 1rem }
details { border: 1px solid #8886; border-radius: .4rem; margin: .4rem 0; padding: .4rem .8rem }
summary { cursor: pointer } code, pre, textarea { font: 13px/1.5 ui-monospace, monospace }
textarea { box-sizing: border-box; width: 100% } label { display: block; margin: .4rem 0 }
pre { background: #8882; overflow: auto; padding: .6rem; white-space: pre-wrap }
pre:has(output:empty) { display: none } body { overflow-wrap: anywhere } nav a { margin-right: 1em }
b { display: inline-block; min-width: 4.4rem; color: #a50 } small { color: #666; margin-left: .5em }
.post b { color: #07c } .get b { color: #084 } .delete b { color: #c22 } h4 { margin: 1em 0 .3em }
mark { float: right; background: #fed; border-radius: 1em; padding: 0 .7em; font-size: 13px }
td { padding: .1rem .8rem .1rem 0; vertical-align: top } input { min-width: 16rem }
label span { display: inline-block; min-width: 9rem } td:first-child { white-space: nowrap }
"""

_SCRIPT = """
const key = document.getElementById("key");
function requestOf(form, signal) {
  const { method, path, media } = form.dataset, headers = {}, query = new URLSearchParams();
  if (key?.value && !form.dataset.login) {
    const { header, prefix } = key.dataset;
    headers[header] = prefix + (prefix === "Basic " ? btoa(key.value) : key.value);
  }
  let address = "." + path, body = form.querySelector("textarea")?.value;
  if (body !== undefined) headers["Content-Type"] = media;
  else if (media) body = media.startsWith("multipart") ? new FormData() : new URLSearchParams();
  for (const field of form.querySelectorAll("input")) {
    if (field.dataset.in === "cookie") continue; // the browser sends its own
    if (field.dataset.in === "header") {
      if (field.value) headers[field.name] = field.value;
    } else if (field.dataset.in === "path") {
      address = address.replace("{" + field.name + "}", encodeURIComponent(field.value));
    } else for (const value of field.files ?? [field.value]) {
      if (value !== "") (field.dataset.in === "query" ? query : body).append(field.name, value);
    }
  }
  if (String(query)) address += "?" + query;
  const root = new URL(document.body.dataset.root, location);
  return new Request(new URL(address, root), { method, headers, body, signal });
}
for (const form of document.forms) form.addEventListener("submit", async event => {
  event.preventDefault();
  const shown = form.querySelector("output"), stop = new AbortController();
  try {
    const response = await fetch(requestOf(form, stop.signal));
    let text = "an event stream: open it with EventSource";
    if (response.headers.get("Content-Type")?.startsWith("text/event-stream")) stop.abort();
    else text = await response.text();
    if (form.dataset.login && response.ok) key.value = JSON.parse(text).access_token;
    shown.textContent = response.status + " " + response.statusText + "\\n" + text;
  } catch (error) { shown.textContent = String(error); }
});
"""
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
        f'<h2 id="tag-{escape(name)}">{escape(name)}</h2>{_paragraphs(tags.get(name, {}))}{group}'
        for name, group in groups.items()
    )
    return (
        f'<!doctype html><html lang="en"><head><meta charset="utf-8"><title>{title}</title>'
        f'<meta name="viewport" content="width=device-width"><style>{_STYLE}</style></head>'
        f'<body data-root="{escape(root)}"><h1>{title}</h1>{about}'
        f'<nav>{links}<a href="{escape(source)}">openapi.json</a></nav>{_key(document)}'
        f"{operations}{_records(document)}<script>{_SCRIPT}</script></body></html>\n"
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
    return f"<h2>Authentication</h2><label><span>{label}</span> {field}{hint}</label>"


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
        _input(one["name"], one["in"], one["schema"], one["required"])
        for one in operation.get("parameters", ())
    )
    content = operation.get("requestBody", {}).get("content", {})
    if media := next(iter(content), ""):
        fields += _body(media, content[media]["schema"], document)
    responses = "".join(
        f"<tr><td>{escape(status)}</td><td>{_describe_response(response, document)}</td></tr>"
        for status, response in operation["responses"].items()
    )
    badge, callers = _callers(operation)
    title = operation.get("description", operation["summary"].partition("(")[0])
    sentence = re.split(r"\.\s|\.$|\n\n", title)[0]
    login = ' data-login="1"' if (method, path) == ("post", _token_url(document)) else ""
    return (
        f'<details class="{method}"><summary>{badge}<b>{method.upper()}</b> '
        f"<code>{escape(path)}</code> <small>{_inline(sentence)}</small></summary>"
        f"<p><code>{escape(operation['summary'])}</code></p>{_paragraphs(operation)}{callers}"
        f'<form data-method="{method.upper()}" data-path="{escape(path)}" data-media="{media}"'
        f"{login}>{fields}<p><button>Send</button></p><pre><output></output></pre></form>"
        f"<h4>Responses</h4><table>{responses}</table></details>"
    )


def _body(media: str, schema: Json, document: Json) -> str:
    heading = f"<h4>Body <small>{media}</small></h4>"
    if media != JSON_TYPE:
        fields, needed = schema["properties"].items(), schema["required"]
        return heading + "".join(_input(name, "form", one, name in needed) for name, one in fields)
    example = json.dumps(sample(schema, document), indent=2, ensure_ascii=False)
    rows = example.count("\n") + 1
    return f'{heading}<textarea name="body" rows="{rows}">{escape(example)}</textarea>'


def _input(name: str, location: str, schema: Json, needed: bool) -> str:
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
        attributes += f' value="{escape(default if type(default) is str else json.dumps(default))}"'
    note = f"{_type(schema)}, in the {location}"
    if needed:
        note += ", required"
    return f"<label><span>{escape(name)}</span> <input {attributes}><small>{note}</small></label>"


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
    return f"<h2>Schemas</h2>{shown}"


def sample(schema: Json, document: Json, depth: int = 0) -> Any:
    """Return an example value for a schema."""
    if "default" in schema:
        return schema["default"]
    if "enum" in schema:
        return schema["enum"][0]
    if depth > _DEEPEST:
        return None
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return sample(document["components"]["schemas"][name], document, depth + 1)
    if "anyOf" in schema:
        return sample(schema["anyOf"][0], document, depth)
    kinds = schema.get("type", "object")
    kind = kinds if isinstance(kinds, str) else kinds[0]
    if kind == "object":
        needed = schema.get("required", ())
        fields = schema.get("properties", {}).items()
        return {
            name: sample(inner, document, depth + 1) for name, inner in fields if name in needed
        }
    if kind == "array":
        return [sample(schema["items"], document, depth + 1)] if depth < 3 else []
    return {"string": "", "integer": 0, "number": 0.0, "boolean": False}.get(kind)
