"""The inferred responses of a handler: its result type and its other responses."""

import pytest

from tests.support.programs import compile_text


def told(source, name="f"):
    spec = compile_text(source)
    info = spec.cells[0].soma_handlers[name]
    return info.returns, info.responses


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("on f() -> Order { g() } on g() { random(5) }", ("Order", ())),
        ("face { signal f() -> List<Int> } on f() { [1] }", ("List<Int>", ())),
        ("face { signal f() -> Map } on f() { 5 }", ("Map", ())),
        ("on f(a: Int) { a }", ("Int", ())),
        ('on f(a: Int) { if a > 1 { "x" } else { "y" } }', ("String", ())),
        ("on f() { response(404, ()) }", ("Map", ("404",))),
        ("on f(s: Int) { response(s, 1) }", ("Map", ("default",))),
        ('on f() { response(200, "a,b", "Content-Type", "text/csv") }', ("Map", ("200 text/csv",))),
        ("on f(h: String) { response(201, 1, h, 2) }", ("Map", ("201 */*",))),
        ('on f(a: Int) { require a > 1 else "no" 7 }', ("Int", ("409",))),
        ('on f(a: Int) { require a > 1 else 422 "no" 7 }', ("Int", ("422",))),
        ('on f() { html(500, "x") }', ("Map", ("500 text/html",))),
        ('on f() { g() } on g() { h() } on h() { redirect("/") }', ("Map", ("302",))),
        ('on f() { delegate("A", "g") } on g() { 1 |> html() }', ("Map", ("200 text/html",))),
    ],
)
def test_response_types(source, expected):
    assert told(f"cell A {{ {source} }}") == expected


def test_a_transition_may_be_rejected():
    machine = "state m { initial: a a -> b }"
    assert told(f'cell A {{ {machine} on f() {{ transition("1", "b") }} }}')[1] == ("409",)


def test_mutually_recursive_handlers_share_their_response_types():
    source = "cell A { on f(n: Int) { g(n) } on g(n: Int) { if n > 1 { f(n) } response(404, n) } }"
    assert told(source)[1] == told(source, "g")[1] == ("404",)
