"""A failure that `?` passes on to the end of a call keeps its status and commits nothing."""

import pytest

from somac.check import check
from somac.cli.commands import invoke
from somac.manifest import Manifest
from somart.core.errors import SomaError
from tests.compiler.typecheck.typed_programs import responses, running
from tests.support.programs import load_program

SHOP = """cell Shop {
    memory { orders: Map<String, Int> [persistent] }
    on _reserve(n: Int) -> Int { require n <= 5 else 409 "out of stock"  n }
    on _attempt(n: Int) { try { _reserve(n) } }
    on _pass(n: Int) { let reserved = try { _reserve(n) }?  return { reserved } }
    on _plain(n: Int) { if n > 5 { return { error: "no" } }  return { value: n } }
    on order(n: Int) %s [POST "/orders", status(201)] {
        orders.set("a", n)
        %s
    }
    on stored() -> Int [GET "/stored"] { orders.len }
}
"""


def ordered(body, result=""):
    """Return the responses to an order that is too large, to a count, and to a small order."""
    calls = [("POST", "/orders", {"n": 9}), ("GET", "/stored", None), ("POST", "/orders", {"n": 1})]
    return responses(SHOP % (result, body), calls)


def codes(body, result=""):
    return [d.code for d in check(load_program(SHOP % (result, body)), Manifest())]


@pytest.mark.parametrize("result", ["", "-> Map"])
@pytest.mark.parametrize(
    "body",
    [
        "let r = try { _reserve(n) }?  return { r }",
        'let t = try { _reserve(n) }  orders.set("b", 1)  let r = t?  return { r }',
        "let t = try { _reserve(n) }  let _ = try { 1 / (n - 9) }  let r = t?  return { r }",
        "let r = _attempt(n)?  return { r }",
        "let r = _pass(n)?  return { r }",
        "_pass(n)",
        "let f = k => { let r = try { _reserve(k) }?  return { r } }  f(n)",
        'delegate("Shop", "_pass", n)',
        "let r = _pass(n)  sleep(1ms)  return r",
        "let r = _pass(n)  let same = r  same",
        "let r = if n > 0 { _pass(n) } else { _pass(0) }  r",
        'let r = _pass(n)  orders.set("a", 2)  let v = r?  return { v }',
    ],
)
def test_the_response_is_that_of_the_uncaught_error(body, result):
    failed, stored, succeeded = ordered(body, result)
    assert (failed.status_code, failed.json()["error"]) == (409, "out of stock")
    assert (stored.json(), succeeded.status_code) == ({"result": 0}, 201)
    assert codes(body, result) == []


@pytest.mark.parametrize(
    ("body", "rows"),
    [
        ("try { _reserve(n) }", 1),
        ("return { problem: _pass(n).error }", 1),
        ('let r = _pass(n)  if r.error != () { orders.set("failed", 1) }  r', 2),
        ("let _ = _pass(n)  n", 1),
        ('delegate("Shop", "_pass", n).error', 1),
        ('delegate("Shop", "_is_ok", _pass(n)) } on _is_ok(r: Any) { r.error == ()', 1),
        ("for r in [n] |> map(k => _pass(k)) { print(r.error) }  n", 1),
        ('_pass(n)["error"]', 1),
        ("let { error } = _pass(n)  error", 1),
        ("match _pass(n) { { error: () } -> 1, _ -> 0 }", 1),
        ("[n] |> map(k => _pass(k)) |> filter(r => r.error != ()) |> len", 1),
        (
            "[n] |> map(k => { let v = try { _reserve(k) }?  return { v } }) "
            "|> count(r => r.error != ())",
            1,
        ),
        ("let f = k => { let v = try { _reserve(k) }?  return { v, error: () } }  f(n).error", 1),
        ("[n] |> map(k => { let r = _attempt(k)  if r.error != () { return 0 }  r? })", 1),
        ("_is_ok(_pass(n)) } on _is_ok(r: Any) { r.error == ()", 1),
    ],
)
def test_a_handled_failure_commits(body, rows):
    failed, stored, _ = ordered(body)
    assert (failed.status_code, stored.json(), codes(body)) == (201, {"result": rows}, [])


@pytest.mark.parametrize(
    "body",
    [
        "_pass(n)  n",
        'delegate("Shop", "_pass", n)  n',
        '_via(n)  n } on _via(n: Int) { delegate("Shop", "_pass", n)',
        "let r = _pass(n)  return { r }",
        "[n] |> map(k => _pass(k))",
        "[n] |> map(k => _pass(k)?)",
        "[n] |> map(k => try { _reserve(k) }?) |> len",
        "[n] |> map(k => _attempt(k)?)",
        "[n] |> map(k => _plain(k)?)",
        "[_attempt(n)] |> map(r => r?)",
        "let f = k => try { _reserve(k) }?  [f(n)]",
        "_apply(k => try { _reserve(k) }?) } on _apply(f: Any) { [f(9)]",
        "response(201, _pass(n))",
        "[_pass(n)]",
        "_pass(n).reserved",
        "try { _pass(n) }",
        "let r = _pass(n)  next_id()  r",
        'let r = _pass(n)  publish("orders", n)  r',
        "let r = _pass(n)  if n > 5 { return 1 }  r",
        "let r = _plain(1)  for k in [n, 1] { r = _pass(k) }  r",
        "_wrap(_pass(n)) } on _wrap(r: Any) { [r]",
        "_plain(n)?",
    ],
)
def test_an_error_that_still_gives_a_success_gets_a_warning(body):
    assert ordered(body)[0].status_code == 201
    assert codes(body) == ["A456"]


@pytest.mark.parametrize("body", ["try { _reserve(n) }?", "_attempt(n)?", "(_pass(n)?).reserved"])
def test_a_handler_with_another_result_type_raises_the_error_again(body):
    failed, stored, succeeded = ordered(body, "-> Int")
    assert (failed.status_code, failed.json()["error"]) == (409, "out of stock")
    assert (stored.json(), succeeded.json()) == ({"result": 0}, {"result": 1})
    assert codes(body, "-> Int") == []


def test_a_lambda_does_not_raise_the_error_again_and_gets_a_warning():
    body = "let reserved = [n] |> map(k => try { _reserve(k) }?)  len(reserved)"
    assert ordered(body, "-> Int")[0].status_code == 201
    assert codes(body, "-> Int") == ["A456"]


def test_an_error_that_try_did_not_catch_does_not_fit_another_result_type():
    assert codes("_plain(n)?", "-> Int") == ["A444"]


def test_an_emitter_commits_after_its_receiver_has_left_early():
    receiver = 'cell Bonus { on placed(n: Int) { let r = try { fail(404, "none") }  r?  n } }'
    source = SHOP % ("", "emit placed(n)  n") + receiver
    placed, stored = responses(source, [("POST", "/orders", {"n": 9}), ("GET", "/stored", None)])
    assert (placed.status_code, stored.json()) == (201, {"result": 1})
    [warning] = check(load_program(source), Manifest())
    assert warning.code == "A456"
    assert "'Bonus.placed'" in warning.message


@pytest.mark.parametrize(
    ("ending", "is_lost"),
    [
        ("_pass(9)", False),
        ("_pass(9)  next_id()", True),
        ("_pass_plain(9)", True),
        ("print([9] |> map(k => try { _reserve(k) }?))", True),
    ],
)
@pytest.mark.parametrize(
    "section",
    [
        "every 1h { @ }",
        "after 1h { each 1 k in [1] { }  @ }",
        "state s { initial: new  new -> open }  after 1h in open { @ }",
        "state s { initial: new  new -> open { effect { @ } } }",
    ],
)
def test_a_timer_or_an_effect_gets_a_warning_only_if_it_commits(section, ending, is_lost):
    section = section.replace("@", ending)
    body = f"n }} {section} on _pass_plain(n: Int) {{ _plain(n)?"
    assert ("A456" in codes(body)) == is_lost


@pytest.mark.parametrize(
    "section",
    [
        "state s { initial: new  new -> open { guard { _pass(9) } } }",
        "workflow flow(id: String) { step passing: _pass(9) }",
        "workflow flow(id: String) { step waiting: sleep 1s  _pass(9)?  next_id() }",
        "on fetch() -> Int [outside] { 1 }  on fetch_done(result: Int) { _pass(result) }",
    ],
)
def test_a_guard_a_step_and_a_callback_that_fail_get_no_warning(section):
    assert "A456" not in codes(f"n }} {section} on other() {{ 1")


@pytest.mark.parametrize(("use", "is_lost"), [("print(r.error)", False), ("print(r)", True)])
def test_a_workflow_may_test_a_result_after_a_step(use, is_lost):
    flow = f"workflow flow(id: String) {{ let r = _pass(9)  step waiting: sleep 1s  {use} }}"
    assert ("A456" in codes(f"n }} {flow} on other() {{ 1")) == is_lost


@pytest.fixture
def main(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "soma.toml").write_text('[package]\nname = "shop"\n')
    return tmp_path / "main.cell"


def test_fix_passes_on_an_ignored_failure(main):
    main.write_text(SHOP % ("", "_pass(n)  n"))
    assert invoke(["fix", main.name]) == 0
    assert "_pass(n)?" in main.read_text()


def test_jobs_and_timers_fail_and_tests_see_what_callers_see(main, capsys):
    background = """
        later _ship(9) [tries 1, unique "k"]
        _pass(n) }
    on _ship(n: Int) -> Int { orders.set("job", 1)  try { _reserve(n) }? }
    on _ship_failed(n: Int, why: Map) { orders.set("failed", 1) }
    every 1h { orders.set("timer", 1)  try { _reserve(9) }?"""
    scenario = """test "failures" {
        assert _pass(9).error != ()
        assert try { order(9) }.error != ()
        order(1)
        assert try { advance_clock(1h) }.error != ()
        assert orders.keys == ["a", "failed"]
    }"""
    main.write_text(SHOP % ("", background) + scenario)
    assert invoke(["test", main.name]) == 0, capsys.readouterr()


def test_a_call_from_python_fails_like_a_request():
    app = running(SHOP % ("", "_pass(n)"))
    with pytest.raises(SomaError, match="out of stock"):
        app.call("Shop", "order", [9])
    assert app.call("Shop", "stored", []) == 0
