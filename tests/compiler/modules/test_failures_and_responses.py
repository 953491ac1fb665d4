"""A failure keeps its status and value, and a response is a typed value that must be used."""

from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

SHOP = """cell type Item { id: Int }
cell Shop {
    memory { rows: Map<Int, Int> }
    on _reserve(n: Int) -> Int { require n < 5 else 402 { left: 4 }  n }
    on _typed(n: Int) -> Int { rows.set(1, 1)  try { _reserve(n) }? }
    on _guard(n: Int) { if n > 1 { return response(403, "no") } }
    on _send<T>(status: Int, body: T) -> Response<T> { response(status, body, "ETag", "a") }
    on f(n: Int) %s [POST "/f"] { %s }
}
"""


def test_the_status_and_value_of_a_failure_can_be_read(project):
    body = "let r = try { _typed(n) }  [r.status, r.reason, r.keys, rows.len]"
    checks = """test "failures" {
        assert f(9) == [402, { left: 4 }, ["value", "error"], 0]
        let failed = try { _typed(9) }
        assert f(1) == [200, (), ["value", "error"], 1]
        assert failed.status == 402 && failed.reason.left == 4
        let { status, reason } = try { 1 / (rows.len - 1) }
        assert [status, reason] == [500, "division by zero"]
    }"""
    assert "1 passed" in project.write({"main": SHOP % ("", body) + checks}).soma("test")


def test_a_response_has_only_the_fields_of_its_type(project):
    checks = """test "response" {
        let r = f(1)
        assert [r.status, r.body, r.headers] == [201, { id: 1 }, { etag: "a" }]
    }"""
    text = SHOP % ("-> Response<Item>", "_send(201, { id: n, secret: 1 })") + checks
    assert "1 passed" in project.write({"main": text}).soma("test")


@pytest.mark.parametrize(
    ("result", "body", "codes"),
    [
        ("-> Response<Item>", '_send(200, { id: "a" })', ["A370"]),
        ("-> Response<Item>", "{ id: n }", ["A370"]),
        ("-> Response", "n", ["A370"]),
        ("-> Response<Item>", 'if n > 1 { redirect("/") } else { response(404, "no") }', []),
        ("", "_guard(n)  n", ["A480"]),
        ("", "_guard(n)?  n", ["A480"]),
        ("", "let unused = _guard(n)  n", ["A480"]),
        ("", "for i in [n] { _send(200, i) }  n", ["A480"]),
        ("", "let r = _guard(n)  if r != () { return r }  rows.set(1, 1)", []),
        ("", "rows.set(1, 1)  response(400, n)", ["A481"]),
        ("", "_typed(n)  _send(409, n)", ["A481"]),
        ("", "rows.set(1, 1)  _send(201, n)", []),
        ("", "if n > 0 { rows.set(1, 1)  return n }  response(400, n)", []),
        ("", "if !rows.delete(n) { return response(404, n) }  n", []),
        ("", "let r = try { _typed(n) }  if r.error != () { return response(400, n) }  n", []),
    ],
)
def test_a_misused_response_is_reported(project, result, body, codes):
    assert project.write({"main": SHOP % (result, body)}).codes() == codes


def test_fix_makes_the_guard_fail_and_never_keeps_a_write(project):
    project.write({"main": SHOP % ("", "_guard(n)  rows.set(1, 1)  response(400, n)")})
    project.attempt("fix")
    assert project.codes() == ["A481"]
    assert 'fail(403, "no")' in Path("main.cell").read_text()
    assert "commit_on_error" not in Path("main.cell").read_text()
