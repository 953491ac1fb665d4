"""Test doubles in `soma test` and from Python, and the rule for HTTP statuses in jobs."""

from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from somac.cli.commands import invoke
from somac.cli.trace_replay import walk
from somac.frontend.catalogue.builtins import Effect, builtins_with
from somart.core.node.doubles import CONNECTIONS

pytestmark = pytest.mark.slow

SHOP = """
cell type Receipt { id: String }
cell Shop {
    memory { log: Map<String, Any> [persistent] }
    on pay(id: String) { later charge(id) [tries 3] }
    on charge(id: String) [outside, effects] { SEND }
    on charge_done(id: String, result: Any) { log.set(id, "done") }
    on charge_failed(id: String, error: Map) { log.set(id, [error.status, error.tries]) }
    on receipt(id: String, copies: Int = 1) -> Receipt [outside] { { id } }
    on total() [outside] { 1 }
    on mail(to: String) -> Bool [python("posixpath:isabs")]
    on base(path: String) -> String [python("posixpath:basename"), pure]
    MORE
}
"""
REQUEST = 'http_request("POST", "URL/c", { json: { id } })'


@pytest.fixture
def server():
    class Recorder(BaseHTTPRequestHandler):
        def do_GET(self):
            running.paths.append(self.path)
            self.send_response_only(204)
            self.end_headers()

        do_POST = do_GET

    with HTTPServer(("127.0.0.1", 0), Recorder) as running:
        running.paths, running.url = [], f"http://127.0.0.1:{running.server_port}"
        Thread(target=running.serve_forever, args=(0.005,)).start()
        yield running
        running.shutdown()


@pytest.fixture
def run(tmp_path, monkeypatch, capsys, server):
    """Return a function that runs a command on the shop with these test blocks."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("no_proxy", "*")

    def run(*tests, send=REQUEST, more="", command="test", text=SHOP):
        text = text.replace("SEND", send).replace("MORE", more)
        text += "".join(f'test "t{at}" {{\n{one}\n}}\n' for at, one in enumerate(tests))
        Path("main.cell").write_text(text.replace("URL", server.url))
        Path("soma.toml").write_text('[package]\nname = "shop"\n')
        code = invoke([*command.split(), "main.cell"])
        return code, "".join(capsys.readouterr()).replace(server.url, "URL")

    return run


def test_stubs_supply_results_and_record_calls(run, server):
    code, output = run(
        """stub("Shop.receipt", { id: "a" }, failure("down"), { id: "b" })
        assert receipt("x").id == "a"
        assert try { receipt("y", 2) }.error == "down"
        assert [receipt("z").id, receipt("z").id] == ["b", "b"]
        assert take(calls("receipt"), 2) == [{ id: "x", copies: 1 }, { id: "y", copies: 2 }]""",
        'assert receipt("x").id == "x"  assert len(calls("receipt")) == 1',
        'stub("mail", true)  assert mail("a")  assert base("a/b") == "b"',
        """stub("charge", failure("down"), { error: "busy" }, response(402, "no"))
        pay("a")  advance_clock(1h)  assert log["a"] == [402, 3]""",
        """stub("* *", { "status": 404 })
        stub("PUT URL/a", { status: 307, headers: { location: "/b" } })
        stub("PUT URL/b", { json: [1] })
        let options = { form: { n: 1 }, query: { q: "x y" }, headers: { Key: "k" } }
        assert http_request("PUT", "URL/a", options).body == [1]
        let sent = calls("PUT URL/*")[0]
        assert [sent.query.q, sent.headers.key, sent.body.n] == ["x y", "k", "1"]
        assert http_request("GET", "URL/a").status == 404""",
        """stub("GET URL", { events: ["a\\nb", [1], { event: "end", data: "x" }] }, failure("cut"))
        let reply = http_request("GET", "URL", { on_event: e => "{e.event} {e.data}" })
        assert reply.body == ["message a\\nb", "message [1]", "end x"]
        assert http_request("GET", "URL") == { status: 0, error: "URL: cut" }""",
        'stub("ws_send", ())  ws_send("hi")  assert calls("ws_send") == [{ message: "hi" }]',
    )
    assert (code, server.paths) == (0, []), output


def test_nothing_hides_a_call_without_a_stub(run, server):
    address = server.url.removeprefix("http://")
    sending = {
        "http_request": '"GET", "URL?key=secret"',
        **dict.fromkeys(CONNECTIONS, f'"ws://{address}"'),
    }
    assert sending.keys() == builtins_with(Effect.NETWORK | Effect.SEND)
    tests = [f"let r = try {{ {name}({args}) }}" for name, args in sending.items()]
    tests += ["hidden()", 'pay("a")  let r = try { advance_clock(1d) }']
    single = 'cell test Single { property "p" forall x: Int in 0..1 ensures hidden() }\n'
    more = 'on hidden() { try { mail("a") }.value ?? true }'
    code, output = run('stub("* *", { status: 200 })', *tests, more=more, text=SHOP + single)
    assert (code, server.paths) == (1, [])
    assert output.count("ERROR: no stub for") == len(tests) + 1, output
    assert 'stub("GET URL", {' in output


@pytest.mark.parametrize(
    ("setup", "sends"), [("", 0), ('passthrough("GET URL/*")', 1), ('stub("mail", true)', 0)]
)
def test_sending_needs_passthrough(run, server, setup, sends):
    code, output = run(f'{setup}  http_request("GET", "URL/a")')
    assert (code, server.paths) == (1 - sends, ["/a"] * sends)
    assert "really calls" not in output


def test_wrong_stubs_are_errors(run):
    wrong = {'"recipt", 1': "'recipt' is not", '"pay", 1': "'pay' is not"}
    wrong |= {'"receipt", { id: 1 }': "expected String", '"mail", 1': "expected Bool"}
    code, output = run(*(f"stub({one})" for one in (*wrong, '"total", "x"')), command="check")
    assert code == 1
    assert all(one in output for one in (*wrong.values(), "expected Int")), output
    wrong |= {'"GET URL", { staus: 1 }': "a response is", '"mail"': "needs a result"}
    code, output = run(*(f'let r = try {{ stub("" + {one}) }}' for one in wrong))
    assert all(one in output for one in (*wrong.values(), " 0 passed")), output


def test_init_sees_the_stubs_and_its_failure_fails_the_test(run):
    code, output = run(
        'TO = TO + "2"  stub("mail", true)  assert calls("mail") == [{ to: "root2" }]',
        'stub("mail", false)  let r = try { pay("a") }',
        'stub("mail", false)',
        more='on init() { require mail(TO) else "no mail" }',
        text=f'setting TO: String = "root"{SHOP}',
    )
    assert (code, output.count("init failed")) == (1, 2), output
    assert "1 passed" in output
    text = 'cell A { on init() { fail(500, "no") } }\n'
    text += 'cell test T { property "p" forall x: Int in 0..1 ensures true }'
    assert "init failed" in run(text=text)[1]


def test_a_built_package_has_the_same_doubles(run, run_pytest, server, tmp_path):
    assert run(command="build -o dist")[0] == 0
    package = next(tmp_path.glob("dist/**/program.py")).parent
    (package.parent / "test_shop.py").write_text(f"""import pytest
from {package.name}.testing import soma_app

def test_stubbed(soma_app):
    soma_app.stub("POST *", OSError("reset"), dict(json=1))
    soma_app.as_user("ann").Shop.pay("a")
    soma_app.clock.move(hours=1)
    assert [one["body"] for one in soma_app.calls("POST *")] == [dict(id="a")] * 2

def test_unstubbed(soma_app):
    soma_app.Shop.pay("a")
    with pytest.raises(AssertionError, match="no stub for POST"):
        soma_app.clock.move(hours=1)
    with pytest.raises(AssertionError, match="no stub for Shop.mail"):
        soma_app.Shop.mail("a")
""")
    output = run_pytest(package.parent).out
    assert "2 passed" in output, output
    assert server.paths == []


def test_a_replayed_counterexample_sends_nothing(run, server):
    text = """cell A {
        state order { initial: new  new -> paid }
        on pay(id: String) { http_request("GET", "URL")  transition(id, "paid") }
    }"""
    assert run(text=text, command="check")[0] == 0
    path = walk(Path("main.cell"), "order", "a", [("new", "paid", [("pay", [["a"]])])])
    assert (path, server.paths) == (["new", "paid"], [])


# --- HTTP statuses in jobs ------------------------------------------------------------------------


def outcomes(expected):
    return "\n".join(
        f'stub("* *", {{ status: {code} }})  pay("a")  advance_clock(1h)  assert log["a"] == {one}'
        for code, one in expected.items()
    )


@pytest.mark.parametrize("send", [REQUEST, 'http_request("GET", "URL/c")?'])
@pytest.mark.parametrize("mode", ["[outside, effects]", "[effects]"])
def test_every_builtin_fails_a_job_alike(run, send, mode):
    expected = {400: [400, 1], 402: [402, 1], 408: [408, 3], 429: [429, 3], 503: [503, 3]}
    test = outcomes({**expected, 200: '"done"' if "outside" in mode else [503, 3]})
    code, output = run(
        test, send=send, text=SHOP.replace("[outside, effects] { SEND", mode + "{ SEND")
    )
    assert code == 0, output


def test_the_search_passes_a_rejection_to_the_failure_callback(run):
    text = """cell Shop {
        memory { declined: Map<String, Bool> [persistent] }
        rule "none is declined" declined.len == 0
        on pay(id: String) { later charge(id) }
        on charge(id: String) [outside, effects] { SEND }
        on charge_failed(id: String, e: Map) { if e.status == 402 { declined.set(id, true) } }
    }\n"""
    test = 'stub("charge", failure("x"))  pay("a")  assert calls("charge") == []'
    code, output = run(test, send=REQUEST, text=text, command="verify")
    assert code == 1
    assert "the job charge_failed" in output, output
