"""`soma test` sends requests through the server, and shows what fails in the background."""

from pathlib import Path

import pytest

from somac.cli import run_command
from somac.lsp.documents import analyze_document

pytestmark = pytest.mark.slow

TOML = """[package]
name = "app"
[auth.jwt]
secret = "env:UNSET_IN_TESTS"
[webhooks.stripe]
secret = "env:UNSET_IN_TESTS"
"""
SERVICE = """
cell type Item { name: String [min_length(1)] }
cell Shop {
    memory { items: Map<Int, Item> [persistent] }
    on identify(token: String) -> Caller? [authenticate("Token")] {
        require token == "good" else 401 "Invalid token."
        return { user: "ann" }
    }
    on add(item: Item) [POST "/items", user, status(201)] { items.set(next_id(), item)  item }
    on me(req: Request) [GET "/me", user] { [req.user, req.headers["x-trace"], req.query.q] }
    on login() [POST "/login", public] { sign_in("bob")  return { token: issue_token("jo") } }
    on logout() [POST "/logout", user] { sign_out() }
    on paid() [POST "/hook", signed(stripe)] { 1 }
    on upload(req: Request) [POST "/files", public] { [req.files[0].filename] }
    on crash(n: Int) [GET "/crash", public] { idiv(1, n) }
    on failed(error: Map) [error_handler] { { detail: error.kind } }
}
"""
JOBS = """
cell A {
    memory { n: Map<String, Int> [persistent] }
    state order { initial: new  new -> open  open -> closed }
    on divide() { n.set("result", idiv(1, n["by"] ?? 0)) }
    on fetch() [outside] { 1 }
    on fetch_done(result: Int) { divide() }
    on busy() { fail(503, "try later") }
    on job() { later divide() }
    on callback() { later fetch() }
    on rejected() { later busy() }
    on timer() { n.set("tick", 1) }
    on timeout() { transition("o1", "open") }
    every 1s { if n.has("tick") { divide() } }
    after 1s in open { divide() }
}
"""


@pytest.fixture
def run_tests(tmp_path, monkeypatch, capsys):
    def run(source):
        Path("main.cell").write_text(source)
        return run_command(["test"]), "".join(capsys.readouterr())

    monkeypatch.chdir(tmp_path)
    Path("soma.toml").write_text(TOML)
    return run


def test_requests_pass_through_the_whole_server(run_tests):
    code, output = run_tests(
        SERVICE
        + """
    test "routing, authentication, validation and the error handler" {
        let headers = { Authorization: "Token good", "X-Trace": "t" }
        assert send_request("GET", "/me", { headers, query: { q: "é" } }).body == ["ann", "t", "é"]
        let denied = send_request("GET", "/me", { headers: { Authorization: "Token bad" } })
        assert [denied.status, denied.body] == [401, { detail: "unauthenticated" }]
        assert starts_with(denied.headers["www-authenticate"], "Token")
        assert send_request("PUT", "/me").status == 405
        assert send_request("POST", "/items", { headers, json: { name: "" } }).status == 422
        let again = { headers: { ...headers, "Idempotency-Key": "k" }, form: { name: "tea" } }
        for attempt in [1, 2] { assert send_request("POST", "/items", again).status == 201 }
        assert items.values == [{ name: "tea" }]
        let files = { photo: { filename: "a.txt", text: "a" } }
        assert send_request("POST", "/files", { files }).body == ["a.txt"]
    }
    test "cookies, tokens, stated users and signatures" {
        let token = send_request("POST", "/login").body.token
        let bearer = { headers: { Authorization: "Bearer {token}" } }
        assert send_request("GET", "/me").body[0] == "bob"
        send_request("POST", "/logout")
        assert send_request("GET", "/me").status == 401
        as_user("eve")
        assert send_request("GET", "/me").body[0] == "eve"
        assert send_request("GET", "/me", bearer).body[0] == "jo"
        advance_clock(25h)
        assert send_request("GET", "/me", bearer).status == 401
        assert send_request("POST", "/hook").status == 401
        assert send_request("POST", "/hook", { signed: "stripe" }).status == 200
    }
    test "a failure is explained" { assert send_request("GET", "/crash?n=0").status == 200 }
    test "a mistyped option" { send_request("GET", "/me", { header: {} }) }
    """
    )
    assert code == 1
    for expected in (
        "2 passed, 2 failed",
        "GET /crash?n=0 → 500",
        "by zero",
        "options are headers",
    ):
        assert expected in output, output


@pytest.mark.parametrize("start", ["job", "callback", "timer", "timeout"])
def test_a_crash_in_the_background_fails_the_test(run_tests, start):
    code, output = run_tests(JOBS + f'test "t" {{ {start}()  advance_clock(2s) }}')
    assert (code, "by zero" in output, "main.cell:5" in output) == (1, True, True), output


def test_intended_and_recovered_failures_pass(run_tests):
    code, output = run_tests(
        JOBS
        + """
    test "recovers" { job()  advance_clock(0)  n.set("by", 1)  advance_clock(1min) }
    test "rejects" { rejected()  advance_clock(0) }
    test "stubbed" { stub("fetch", failure("reset"))  callback()  advance_clock(0) }
    """
    )
    assert code == 0, output
    assert [word in output for word in ("A.divide crashed", "try later", "reset")] == [
        True,
        True,
        False,
    ]


@pytest.mark.parametrize(("status", "code"), [("done", 1), ("waiting", 0)])
def test_only_a_failed_test_names_a_parked_run(run_tests, status, code):
    exit_code, output = run_tests(f"""cell A {{
        memory {{ offers: Map<Int, String> [persistent] }}
        policy "own" for owner in offers {{ owner == caller.user }}
        workflow offer(id: Int) [rows(offers)] {{ step waiting: sleep 1d }}
        on make(req: Request) [POST "/offers", user] {{ offers.set(1, req.user)  offer(1) }}
    }}
    test "t" {{
        as_user("ann")
        make()
        offers.set(1, "bob")
        advance_clock(2d)
        assert get_status(1) == "{status}"
    }}""")
    assert (exit_code, "of 'offer' is parked" in output) == (code, bool(code)), output


def test_the_files_below_tests_are_found(run_tests, capsys):
    Path("tests/more").mkdir(parents=True)
    (passing := Path("tests/a.cell")).write_text('test "a" { assert two() == 2 }')
    Path("tests/more/b.cell").write_text('test "b" { assert A.two() == 3 }')
    code, output = run_tests("cell A { on two() { 2 } }")
    assert (code, "1 passed, 1 failed" in output, "tests/more/b.cell:1" in output) == (
        1,
        True,
        True,
    )
    assert run_command(["test", str(passing)]) == 0
    assert "1 tests: 1 passed" in capsys.readouterr().out
    assert analyze_document(str(passing.resolve()), passing.read_text(), {}).diagnostics == ()
    assert run_command(["check", "--strict"]) == 0
    Path("tests/c.cell").write_text('test "c" { three() }')
    assert run_command(["check"]) == 1


def test_a_test_names_a_machine_or_a_workflow_of_any_cell(run_tests):
    code, output = run_tests("""
    cell Doors {
        state door [public] { initial: shut  shut -> ajar -> shut }
        on push_open(id: String) { transition(id, "ajar") }
    }
    cell Ovens {
        workflow bake(id: String) { step heating: sleep 1h }
        on switch_on(id: String) { bake(id) }
    }
    test "each has its own state" {
        push_open("a")
        switch_on("a")
        assert [get_status("a", "door"), get_status("a", "bake")] == ["ajar", "heating"]
        assert valid_transitions("a", "door") == ["shut"]
    }""")
    assert code == 0, output
    assert "warning" not in output


def test_a_trace_omits_an_undo_that_the_run_has_only_passed(run_tests, capsys):
    run_tests("""cell A {
        workflow nap(id: Int) {
            undo { print(id) }
            step resting: sleep idiv(1, id)
        }
        on begin() { nap(0) }
    }""")
    assert run_command(["run", "main.cell", "begin"]) == 1
    trace = capsys.readouterr().err
    assert "called from begin" in trace
    assert "undo" not in trace
