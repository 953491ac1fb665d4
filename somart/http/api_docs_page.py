"""The `/docs` page, which has a form for calling each operation of the OpenAPI document.

It is one self-contained HTML page. All names and descriptions are escaped, and responses are
inserted as text. The Content-Security-Policy allows only the page's own script, by digest, and only
requests to this server.
"""

from __future__ import annotations

import json
from base64 import b64encode
from hashlib import sha256
from html import escape
from typing import Any

from .message import HTML_TYPE, JSON_TYPE, Response

Json = dict[str, Any]

_DEEPEST = 8
"""The depth limit for examples, since record types may be recursive."""
_STYLE = """
body { font: 15px/1.5 system-ui, sans-serif; max-width: 56rem; margin: 2rem auto; padding: 0 1rem }
details { border: 1px solid #8886; border-radius: .4rem; margin: .6rem 0; padding: .4rem .8rem }
summary { cursor: pointer } code, pre, textarea { font: 13px/1.5 ui-monospace, monospace }
textarea { box-sizing: border-box; width: 100% } label { display: block; margin: .4rem 0 }
pre { background: #8882; overflow: auto; padding: .6rem; white-space: pre-wrap }
b { display: inline-block; min-width: 3.2rem } .post b { color: #07c } .get b { color: #084 }
td { padding: .1rem .8rem .1rem 0; vertical-align: top } input { min-width: 16rem }
"""

_SCRIPT = """
for (const form of document.forms) form.addEventListener("submit", async event => {
  event.preventDefault();
  const shown = form.querySelector("output"), body = form.querySelector("textarea");
  const asked = { method: form.dataset.method, headers: {} };
  const key = document.getElementById("key");
  if (key && key.value) asked.headers.Authorization = "Bearer " + key.value;
  let address = "." + form.dataset.path;
  if (body) {
    asked.body = body.value;
    asked.headers["Content-Type"] = "application/json";
  }
  const query = new URLSearchParams();
  for (const field of form.querySelectorAll("input")) {
    const variable = "{" + field.name + "}";
    if (address.includes(variable)) {
      address = address.replace(variable, encodeURIComponent(field.value));
    } else if (field.value !== "") query.append(field.name, field.value);
  }
  if (String(query)) address += "?" + query;
  const stop = new AbortController();
  asked.signal = stop.signal;
  try {
    const root = new URL(document.body.dataset.root, location);
    const answer = await fetch(new URL(address, root), asked);
    const head = answer.status + " " + answer.statusText + "\\n";
    if ((answer.headers.get("Content-Type") || "").startsWith("text/event-stream")) {
      stop.abort();
      shown.textContent = head + "an event stream: open it with EventSource";
    } else shown.textContent = head + await answer.text();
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
    about = f"<p>{escape(info['description'])}</p>" if "description" in info else ""
    operations = "".join(
        _operation(path, method, operation, document)
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
    )
    return (
        f'<!doctype html><html lang="en"><head><meta charset="utf-8"><title>{title}</title>'
        f'<meta name="viewport" content="width=device-width"><style>{_STYLE}</style></head>'
        f'<body data-root="{escape(root)}"><h1>{title}</h1>{about}'
        f'<p><a href="{escape(source)}">openapi.json</a></p>{_key(document)}{operations}'
        f"{_records(document)}<script>{_SCRIPT}</script></body></html>\n"
    )


def _key(document: Json) -> str:
    """Return the API key input, if any handler requires authentication. The key is not stored."""
    if "securitySchemes" not in document["components"]:
        return ""
    return '<label>Key <input id="key" type="password" autocomplete="off"></label>'


def _callers(operation: Json) -> str:
    """Return a paragraph that describes the operation's access requirements, if it has any."""
    found = [operation["description"]] if "description" in operation else []
    if {} in operation.get("security", ()):
        found.append("Authentication is optional.")
    elif "security" in operation:
        schemes = [roles for scheme in operation["security"] for roles in scheme.values()]
        roles = dict.fromkeys(role for some in schemes for role in some)
        needed = f", with the role {' or '.join(roles)}" if roles else ""
        found.append(f"Requires a session or an API key{needed}.")
    return f"<p>{escape(' '.join(found))}</p>" if found else ""


def _operation(path: str, method: str, operation: Json, document: Json) -> str:
    fields = "".join(map(_input, operation.get("parameters", ())))
    if "requestBody" in operation:
        schema = operation["requestBody"]["content"][JSON_TYPE]["schema"]
        example = json.dumps(sample(schema, document), indent=2, ensure_ascii=False)
        rows = example.count("\n") + 1
        fields += f'<textarea name="body" rows="{rows}">{escape(example)}</textarea>'
    responses = "".join(
        f"<tr><td>{escape(status)}</td>"
        f"<td>{escape(_describe_response(response, document))}</td></tr>"
        for status, response in operation["responses"].items()
    )
    return (
        f'<details class="{method}"><summary><b>{method.upper()}</b> '
        f"<code>{escape(path)}</code> {escape(operation['summary'])}</summary>"
        f"{_callers(operation)}"
        f'<form data-method="{method.upper()}" data-path="{escape(path)}">{fields}'
        f"<p><button>Send</button></p><pre><output></output></pre></form>"
        f"<table>{responses}</table></details>"
    )


def _input(field: Json) -> str:
    name = escape(field["name"])
    needed = " required" if field["required"] else ""
    value = escape(str(field["schema"].get("default", "")))
    return f'<label>{name} <input name="{name}" value="{value}"{needed}></label>'


def _describe_response(response: Json, document: Json) -> str:
    name = response.get("$ref", "").rpartition("/")[2]
    found: Json = document["components"]["responses"][name] if name else response
    return str(found["description"])


def _records(document: Json) -> str:
    """Return the section that lists the schemas, as a reference for writing request bodies."""
    shown = "".join(
        f"<details><summary><code>{escape(name)}</code></summary>"
        f"<pre>{escape(json.dumps(schema, indent=2, ensure_ascii=False))}</pre></details>"
        for name, schema in document["components"]["schemas"].items()
    )
    return f"<h2>Schemas</h2>{shown}"


def sample(schema: Json, document: Json, depth: int = 0) -> Any:
    """Return an example value for a schema."""
    if "default" in schema:
        return schema["default"]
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
