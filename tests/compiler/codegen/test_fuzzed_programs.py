"""Programs on which the compiler's fuzzer once found a fault (tests/soak/fuzz_compiler.py)."""

import pytest

from somart import App, SomaError, StandaloneEngine, std
from tests.support.programs import compile_text

PROGRAMS = {
    "a scale key twice": "cell A { memory { s: Map [persistent] } scale { replicas: 2 replicas: 3 }"
    " on f() { 1 } }",
    "an invariant without slots": "cell A { memory { invariant s.len < 3 } on f() { 1 } }",
    "a lambda in a hole that stays text": """cell A {
        on f() { let xs = [1] xs = push(xs, 2) g() xs.get(0) }
        on g() { if 1 > 3 { "sum {ys |> reduce(0, (acc, val) => acc + val)}" } } }""",
    "a lambda that waits beside one that does not": """cell A {
        memory { e: Map<String, Int> [persistent, consistent] }
        scale { replicas: 3 shard: e }
        on f() { e.set("a", 1) e.values |> reduce(0, (acc, val) => acc + val) }
        on g() { let get = k => e.get(k) e.keys |> map(get) } }""",
    "cells named like imports": "cell A { on f() { 1 } } cell path { on g() { 1 } }"
    " cell baseApp { on h() { 1 } } cell Lru_cache { on i() { 1 } }",
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_it_compiles_and_runs(name: str) -> None:
    spec = compile_text(PROGRAMS[name])
    with App(spec, StandaloneEngine(None)) as app:
        assert app.call("A", "f", []) == 1


def test_an_oversized_range() -> None:
    with pytest.raises(SomaError, match="range: more items than a List can hold"):
        std.range(1, 99999999999999999999)


def test_a_loop_over_a_range_builds_no_list() -> None:
    source = "cell A { on f(n: Int) { for i in range(0, n) { if i == 3 { return i } } } }"
    spec = compile_text(source)
    with App(spec, StandaloneEngine(None)) as app:
        assert app.call("A", "f", [2**63]) == 3


def test_an_oversized_range_in_batches() -> None:
    spec = compile_text("cell A { on f(n: Int) { each 2 i in range(0, n) { i } } }")
    with App(spec, StandaloneEngine(None)) as app, pytest.raises(SomaError, match="more items"):
        app.call("A", "f", [2**63])


def test_the_last_duplicate_scale_key_wins() -> None:
    spec = compile_text(PROGRAMS["a scale key twice"])
    scale = spec.cells[0].soma_scale
    assert scale is not None
    assert scale.replicas == 3
