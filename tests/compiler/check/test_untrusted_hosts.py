"""The warning about a request whose host a client can choose. No program here is run."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """
setting API: String = "https://api.example"
setting ITEMS: String = "https://api.example/items/"
type Url = String [max_length(200)]
cell type Hook { url: String, name: String }
cell type Target { variants { Web { url: String }, Off } }
cell A {
    memory {
        hooks: Map<Int, Hook> [persistent]
        urls: Map<String, String> [persistent]
    }
    on add(req: Request, text: Url, hook: Hook, id: Int, target: Target) [POST "/"] { BODY }
    on send(url: String) [outside] { http_request("POST", url, { json: 1 }) }
    on stored(id: Int) -> Hook { hooks[id] ?? fail(404, "no hook") }
    on options() { { untrusted: true } }
    workflow ping(id: String, url: String) {
        step first: send(API)
        step second: send(url)
        end done
    }
}
"""
REPORTED = [
    "later send(match target { Web { url } -> url, Off -> API })",
    'later send(concat("https://", text))',
    'later send(join(["https:/", text], "/"))',
    'let url = "https://"; url = url + text; later send(url)',
    'let url = "https://{text}/"; later send(url + "a")',
    'let url = ITEMS; if id > 1 { url = "" }; later send(url + text)',
    'later send(http_request("GET", text, { untrusted: true }).body.image)',
    "http_get(text)",
    'http_request("GET", req.query.url, { headers: { name: "untrusted" } })',
    "later send(trim(hook.url))",
    "later send(uppercase(hook.url))",
    'later send("https://{text}.example/a")',
    "later send(API + text)",
    "later send(from_json(text, Hook).url)",
    'ping("a", text)',
    "hooks.set(id, hook); later send(stored(1).url)",
    'hooks.set(id, { ...hook, name: "a" }); for row in hooks.values { later send(row.url) }',
    'hooks.set(id, Hook { url: text, name: "a" }); later send(hooks[1]?.url ?? API)',
    "hooks.set(id, hook); each 9 row in hooks.values { later send(row.url) }",
    "hooks.set(id, hook); for url in hooks.values |> map(h => h.url) { later send(url) }",
    'urls.set("a", text); for url in urls.values |> filter(u => u != "") { later send(url) }',
    'urls.set(text, "a"); for url in urls.keys { later send(url) }',
]
SILENT = [
    'let base = "https://api.example/u/"; later send(base + text)',
    'let url = "{API}/?a=1"; url = url + "&q={text}"; later send(url)',
    'later send(join([API, "users", text], "/"))',
    'later send(http_request("GET", ITEMS + text).body.next)',
    'http_request("GET", text, { untrusted: true })',
    'let given = { untrusted: false }; http_request("GET", text, given)',
    'http_request("GET", text, { ...options(), timeout: 1s })',
    'later send("{API}/items/{text}")',
    'later send(API + "?q=" + text)',
    'later send("{ITEMS}{text}")',
    'later send("https://node{id}.example/")',
    "urls.set(text, API); later send(urls[text] ?? API)",
    "hooks.set(id, { url: API, name: text }); later send(stored(id).url)",
    "hooks.set(id, { ...hook, url: API }); later send(stored(id).url)",
]


@pytest.mark.parametrize("body", REPORTED + SILENT)
def test_a_host_from_a_client_is_reported(body):
    text = PROGRAM.replace("BODY", body.replace("; ", "\n"))
    diagnostics = check(load_text(text, "app.cell").program, Manifest())
    messages = [error.message for error in diagnostics if error.severity is Severity.ERROR]
    expected = ["a client of 'add' can choose the host to which this sends a request"]
    assert messages == (expected if body in REPORTED else [])
