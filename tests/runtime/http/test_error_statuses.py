"""A call that returns a status of 400 or above keeps no writes, unless it has `commit_on_error`."""

import pytest

from somac.check import check
from somac.manifest import Manifest
from tests.runtime.auth.served_programs import Served
from tests.support.nodes import ServedNode
from tests.support.programs import load_program

SHOP = """cell Shop {
    memory { rows: Map<Int, Int> [persistent] }
    on _send(status: Int) { response(status, "no", "X-Why", "funds") }
    on _store(n: Int) { rows.set(n, n) }
    on _show(n: Int) { if rows.has(n) { n } else { response(404, "none") } }
    on _count(n: Int) [commit_on_error] { rows.set(n, n)  response(n, "no") }
    on _refuse(n: Int) { rows.set(n, n)  response(402, "no") }
    on work(n: Int) { rows.set(0, n) }
    on size() [GET "/size"] { rows.len }
    on f(n: Int) [POST "/f/{n}"%s] { %s }
}
"""


@pytest.mark.parametrize(
    "body",
    [
        'rows.set(1, 1)  response(n, "no")',
        'rows.set(1, 1)  response("{n}", "no")',
        "_store(1)  _send(n)",
        'rows.set(1, 1)  html(n, "no")',
        'rows.set(1, 1)  { _status: n, _body: "no" }',
        "each 1 i in [1] { print(i) }  rows.set(1, 1)  _send(n)",
    ],
)
@pytest.mark.parametrize(("option", "rows"), [("", 0), (", commit_on_error", 1)])
def test_an_error_status_rolls_back(body, option, rows):
    shop = Served(SHOP % (option, body))
    assert shop.ask("POST", "/f/402").status == 402
    assert shop.ask("GET", "/size").json == {"result": rows}
    assert shop.ask("POST", "/f/201").status == 201
    assert shop.ask("GET", "/size").json == {"result": 1}


def test_the_response_is_sent_and_replayed_as_it_is():
    shop = Served(SHOP % ("", "_store(1)  _send(n)"))
    first, again = (shop.ask("POST", "/f/402", headers={"Idempotency-Key": "k"}) for _ in range(2))
    assert (first.status, first.headers["x-why"], first.json) == (402, "funds", {"result": "no"})
    assert (again.body, again.headers["idempotent-replayed"]) == (first.body, "true")
    assert shop.ask("GET", "/size").json == {"result": 0}


@pytest.mark.slow
@pytest.mark.parametrize("consistency", ["strong", "eventual", "PostgreSQL"])
def test_every_backend_rolls_back(tmp_path, request, consistency):
    url = request.getfixturevalue("database_url") if consistency == "PostgreSQL" else ""
    scale = "" if url else f"scale {{ replicas: 1, consistency: {consistency} }}"
    text = SHOP % ("", "_store(next_id())  _send(n)")
    (tmp_path / "app.cell").write_text(text.replace("memory", f"{scale} memory"))
    with ServedNode(tmp_path, "a", url, program=tmp_path / "app.cell") as node:
        for headers in ({}, {}, {"Idempotency-Key": "k"}):
            assert node.wait_ready().request("POST", "/f/402", headers=headers).status == 402
        assert node.request("POST", "/f/200").status == 200
        assert node.get("/size") == {"result": 1}


def test_tests_and_the_command_line_roll_back_too(soma_on):
    text = SHOP % ("", "_store(1)  later work(n)  _send(n)")
    test = 'test "undone" { assert f(402).status == 402  advance_clock(1s)  assert size() == 0 }'
    assert "1 passed" in soma_on(text + test, "test").check().out
    assert "402" in soma_on(text, "run", "f", 402).out
    assert soma_on(text, "run", "size").out == "0\n"


def test_the_verifier_knows_of_the_rollback(soma_on):
    text = """cell Shop {
        memory { rows: Map<Int, Int> [persistent] }
        rule "no rows" for value in rows { value == 0 }
        on f(n: Int) [POST "/f"%s] { rows.set(1, 1)  response(400 + len("a"), "no") }
    }"""
    assert "violated" not in soma_on(text % "", "verify").output
    assert "violated" in soma_on(text % ", commit_on_error", "verify").output


def a481(option, body):
    found = check(load_program(SHOP % (option, body)), Manifest())
    return [diagnostic for diagnostic in found if diagnostic.code == "A481"]


@pytest.mark.parametrize(
    "body",
    [
        'rows.set(1, 1)  if n > 0 { return response(402, "no") }  n',
        'if n > 0 { rows.set(1, 1) } else { _store(2) }  html(422, "no")',
        "_store(n)  _send(409)",
        "let reply = _send(409)  _store(n)  reply",
        'later work(n)  response(if n > 0 { 200 } else { 400 }, "no")',
        "_refuse(n)",
        "_count(n)",
        'each 1 i in [n] { if i > 0 { _store(i) } }  response(400, "no")',
    ],
)
def test_check_rejects_a_certain_write_before_an_error_status(body):
    (error,) = a481("", body)
    assert error.fix.index("fail(") < error.fix.index("commit_on_error")
    assert not error.edits
    assert a481(", commit_on_error", body) == []


@pytest.mark.parametrize(
    "body",
    [
        'if n > 0 { if n > 5 { _store(n) }  return response(401, "no") }  n',
        'if n == 0 { return n }  for i in range(0, n) { _store(i) }  response(401, "no")',
    ],
)
def test_check_rejects_a_write_that_is_always_undone(body):
    (error,) = a481("", body)
    assert "always undoes the write" in error.message
    assert a481(", commit_on_error", body) == []


@pytest.mark.parametrize(
    "body",
    [
        "_store(n)  _show(n)",
        "_store(n)  _send(201)",
        'if n > 0 { _store(n) }  if n <= 0 { return response(400, "no") }  n',
        'let gone = rows.delete(n)  if !gone { return response(404, "no") }  n',
        'let r = try { _store(n) }  if r.error != () { return response(409, "no") }  n',
        'if n > 0 { _store(n)  return n }  response(400, "no")',
        'let status = 400  if n > 0 { _store(n)  status = 200  return response(status, "") }  n',
    ],
)
def test_check_accepts_a_status_that_may_never_follow_the_write(body):
    assert a481("", body) == []
