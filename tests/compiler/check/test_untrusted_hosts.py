"""The errors about a connection whose host a client can choose. No program here is run."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """
setting API: String = "https://api.example"
setting NETWORK: String
setting PORT: Int = 8080
setting ITEMS: String = "https://api.example/items/"
type Url = String [max_length(200)]
cell type Hook { url: String, name: String }
cell type Target { variants { Web { url: String }, Off } }
cell A {
    memory {
        hooks: Map<Int, Hook> [persistent]
        ports: Map<String, Int> [persistent]
        urls: Map<String, String> [persistent]
    }
    on add(req: Request, text: Url, hook: Hook, id: Int, target: Target) [POST "/"] { BODY }
    on send(url: String) [outside, effects] { http_request("POST", url, { json: 1 }) }
    on stored(id: Int) -> Hook { hooks[id] ?? fail(404, "no hook") }
    on linked(base: String, path: String) -> String { base + path }
    on applied(f: Any, value: Any) { f(value) }
    on recursive(a: String, b: String, c: String, n: Int) -> String {
        if n == 0 { a } else { recursive(b, c, a, n - 1) }
    }
    on numbered(n: Int) -> String { "http://10.0.0.{n}/" }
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
    'http_request("GET", text)',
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
    'http_request("GET", text, if id > 1 { { untrusted: true } } else { { timeout: 1s } })',
    'http_request("GET", text, { untrusted: true, ...from_json(text) })',
    'http_request("GET", text, without(options(), "untrusted"))',
    'http_request("GET", external_url(text))',
    'for (url, _) in { ...{}, "{text}": 1 } { later send(url) }',
    "for entry in { a: text } { later send(entry.value) }",
    "each 9 entry in { a: text } { later send(entry.value) }",
    'for line in "{API}/a\\n{text}" { later send(line) }',
    'later send(split("{API}/a {text}", " ")[1])',
    'http_request("GET", "https://{req.user}/")',
    "later send(slice(ITEMS + text, 26, 99))",
    'later send(replace("https://HOST/a", "HOST", text))',
    'later send(linked("https://", text))',
    'applied(url => http_request("GET", url), text)',
    "later send(applied(url => url, text))",
    "later send(applied(a => applied(b => applied(c => c, b), a), text))",
    "let f = applied(a => (b => a + b), text); later send(f(API))",
    'let f = applied(a => (b => a + b), "https://"); later send(f(text))',
    "later send(reduce([text], API, (last, next) => next))",
    "later send(recursive(API, API, text, 2))",
    "let a = API; let b = a; let c = a; for i in [1, 2, 3] { a = b; b = c; c = text };"
    ' http_request("GET", a)',
    'print(write_file("config/url.txt", text)); later send(read_file("config/url.txt"))',
    "later send(try { stored(to_int(text) ?? fail(400, text)) }.error ?? API)",
]
CHOSEN_NUMBERS = [
    'http_request("GET", "http://{id}/")',
    'http_request("GET", "http://10.0.0.{id}/")',
    'http_request("GET", "http://{id}.{id}.{id}.{id}/")',
    'http_request("GET", "http://10.{id}.0.1:8080/a")',
    'http_request("GET", "http://10.{id}.0.{PORT}/")',
    'http_request("GET", "http://10.0.0.1{id}./")',
    'http_request("GET", "http://{NETWORK}.{id}/")',
    'http_request("GET", "http://0x7f00000{id}/")',
    'http_request("GET", "http://[fd00::a{id}]/")',
    'http_request("GET", "http://name:secret@{id}/")',
    'http_request("GET", "http://localhost:{id}/")',
    'http_request("GET", "http://[::1]:80{id}/")',
    'http_request("GET", "{API}:{id}")',
    'http_request("GET", "http://{id + 1}/")',
    'http_request("GET", "http://{to_int(text) ?? 1}/")',
    'http_request("GET", "http://10.0.0.{len(text)}/")',
    'http_request("GET", "http://" + to_string(id * 2))',
    'http_request("GET", "http://" + join([10, id, 0, 1], "."))',
    'http_request("GET", replace("http://10.0.0.N/", "N", "{id}"))',
    'for n in [1, id] { http_request("GET", "http://10.0.0.{n}/") }',
    "later send(numbered(id))",
    'ports.set("a", id); let port = ports["a"] ?? 80; later send("http://localhost:{port}/")',
]
HARMLESS_NUMBERS = [
    'http_request("GET", "http://shard{id}.internal/")',
    'http_request("GET", "http://shard-{id}:{PORT}/")',
    'http_request("GET", "http://{id}.shards.internal/")',
    'http_request("GET", "http://name:{id}@10.0.0.1/")',
    'http_request("GET", "http://10.0.0.1:8080/{id}")',
    'http_request("GET", "http://10.0.0.1?page={id}")',
    'http_request("GET", "http://10.0.0.{PORT}/{id}/a:{id}")',
    'http_request("GET", "{NETWORK}/{id}")',
    'http_request("GET", "{ITEMS}{id}")',
    'http_request("GET", "http://10.0.0.{random(1, 9)}:{PORT + 1}/")',
    'let port = [8080, 8081][id]; http_request("GET", "http://localhost:{port}/")',
    'let n = if id > 1 { 1 } else { 2 }; http_request("GET", "http://10.0.0.{n}/")',
    'http_request("GET", "http://{id > 1}/")',
    'http_request("GET", "http://10.0.0.{id}/", { untrusted: false })',
    'link(external_url("10.0.0.{id}:7000"))',
    "later send(numbered(7)); print(numbered(id))",
    'ports.set(text, 81); let port = ports[text] ?? 80; later send("http://localhost:{port}/")',
]
SOCKETS = [
    "ws_connect(text)",
    'subscribe("wss://{text}/")',
    'link("{text}:7000")',
    'ws_connect("ws://{id}/")',
    'link("10.0.0.{id}:7000")',
    'link("localhost:{id}")',
]
UNKNOWN = [
    'later send(http_request("GET", ITEMS + text).body.next)',
    'http_request("GET", API, { on_event: event => http_request("GET", event.data) })',
    'later send(job_status("a")?.result ?? API)',
]
SILENT = [
    'let base = "https://api.example/u/"; later send(base + text)',
    'let url = "{API}/?a=1"; url = url + "&q={text}"; later send(url)',
    'later send(join([API, "users", text], "/"))',
    'ws_connect("wss://feed.example/{text}")',
    "subscribe(external_url(text))",
    'for (name, url) in { ...{}, "{text}": API } { later send(url); print(name) }',
    'later send(replace("https://api.example/ID", "ID", text))',
    'later send(linked(ITEMS, text)); print(linked(text, "a"))',
    "let (own, other) = (API, text); later send(own); print(other)",
    "for (own, other) in [(API, text)] { later send(own); print(other) }",
    'let get = url => http_request("GET", url); get(API); applied(x => x, text)',
    'later send(read_file("config/url.txt"))',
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


def errors_of(body):
    text = PROGRAM.replace("BODY", body.replace("; ", "\n"))
    diagnostics = check(load_text(text, "app.cell").program, Manifest())
    return [error for error in diagnostics if error.severity is Severity.ERROR]


@pytest.mark.parametrize("body", REPORTED + SILENT)
def test_a_host_from_a_client_is_reported(body):
    expected = ["a client of 'add' can choose the host to which this sends a request"]
    assert [error.message for error in errors_of(body)] == (expected if body in REPORTED else [])


@pytest.mark.parametrize("body", CHOSEN_NUMBERS + HARMLESS_NUMBERS)
def test_a_number_from_a_client_is_reported_in_an_ip_address_or_a_port(body):
    assert [error.code for error in errors_of(body)] == (["A520"] if body in CHOSEN_NUMBERS else [])


@pytest.mark.parametrize(
    ("address", "codes"),
    [("http://{id}/", ["A496"]), ("//1.2.3.{id}", ["A496"]), ("/{id}", []), ("{id}/edit", [])],
)
def test_a_redirect_to_an_ip_address_from_a_client_is_reported(address, codes):
    assert [error.code for error in errors_of(f'redirect("{address}")')] == codes


@pytest.mark.parametrize("body", SOCKETS)
def test_each_builtin_that_connects_is_checked(body):
    assert [error.code for error in errors_of(body)] == ["A520"]


@pytest.mark.parametrize("body", UNKNOWN)
def test_a_host_that_cannot_be_traced_to_the_program_is_reported(body):
    assert [error.code for error in errors_of(body)] == ["E580"]
