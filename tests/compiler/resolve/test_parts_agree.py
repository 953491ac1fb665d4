"""Regression tests for programs on which compiler stages disagreed."""

import pytest

from somac.resolve.annotations.scale_settings import scale_json
from tests.compiler.resolve.program_runner import (
    about_termination,
    advice,
    errors,
    refinement_doubts,
    run,
)
from tests.support.programs import load_program

LIFE = "state life { initial: open  open -> checked  checked -> paid }"


def test_a_name_of_an_inner_block_is_unknown_outside() -> None:
    text = "cell A { on f(x: Int) { if x > 0 { let y = 1 }  return y } }"
    assert errors(text) == ["E201 undefined variable: y"]
    assert run(text, "f", 1) == "error: undefined variable: y"


def test_a_name_assigned_in_an_inner_block_is_known_outside() -> None:
    text = "cell A { on f(x: Int) { if x > 0 { y = 1 }  return y } }"
    assert errors(text) == []
    assert run(text, "f", 1) == 1


def test_a_slot_is_a_value_in_guards_only() -> None:
    cell = "cell A {{ memory {{ s: Map }} state m {{ initial: a a -> b {{ {0} }} }} {1} }}"
    move = 'on f() { transition("x", "b").to }'
    guard = cell.format('guard { "{s}" == "{({})}" }', move)
    assert (errors(guard), run(guard, "f")) == ([], "b")
    effect = cell.format("effect { print(s) }", move)
    assert errors(effect) == ["E201 undefined variable: s"]
    assert run(effect, "f") == "error: undefined variable: s"


def test_a_variable_does_not_shadow_a_handler() -> None:
    text = "cell A { on twice(x: Int) { x * 2 } on f(twice: Int) { twice(twice, 3) } }"
    assert errors(text) == ["E203 twice() expected 1 argument, got 2"]
    assert run(text, "f", 1) == "error: twice() expected 1 argument, got 2"


@pytest.mark.parametrize("name", ["link", "subscribe", "ws_send"])
def test_a_pipe_skips_unpipeable_builtins(name: str) -> None:
    text = f"cell A {{ on {name}(x: Int, y: Int) {{ x + y }} on f() {{ 1 |> {name}(2) }} }}"
    assert (errors(text), run(text, "f")) == ([], 3)


def test_a_pipe_skips_variant_constructors() -> None:
    text = """cell type T { variants { Paid(Int) } }
        cell A { on Paid(x: Int) { x + 1 } on f() { 1 |> Paid } }"""
    assert (errors(text), run(text, "f")) == ([], 2)


def test_an_undeclared_variant_is_not_a_target_state() -> None:
    text = "cell A { state m { initial: a a -> Done } on f() { transition(1, Done) } }"
    assert run(text, "f") == "error: undefined variable: Done"
    assert "A306" in advice(text)
    assert refinement_doubts(text)


def test_a_capitalized_variable_is_not_a_state() -> None:
    text = 'cell A { state m { initial: a a -> b } on f() { let Q = "b" transition(1, Q).to } }'
    assert run(text, "f") == "b"
    assert "A306" not in advice(text)
    assert not any("not in state machine" in line for line in refinement_doubts(text))


def test_literal_braces_have_no_effects() -> None:
    text = f'cell A {{ {LIFE} on f(id: String) {{ "{{f(id, zz)}} {{transition(id, zz)}}" }} }}'
    assert run(text, "f", "x") == "{f(id, zz)} {transition(id, zz)}"
    assert about_termination(text) == ["termination: all 1 handlers structurally terminate"]
    assert not any("non-literal" in line for line in refinement_doubts(text))


def test_a_higher_order_builtin_runs_a_transitioning_lambda() -> None:
    text = f"""cell A {{ {LIFE} on pay(id: String) {{
        let check = x => transition(id, "checked")
        if get_status(id) == "open" {{ map([1], check)  transition(id, "paid").to }} }} }}"""
    assert run(text, "pay", "x") == "paid"
    assert refinement_doubts(text) == []


def test_an_effect_may_transition_through_a_handler() -> None:
    text = """cell A {
        state life { initial: open  open -> checked { effect { go_on(_id) } }
            checked -> ready -> paid }
        on go_on(id: String) { transition(id, "ready") }
        on pay(id: String) { transition(id, "checked")  transition(id, "paid").to } }"""
    assert run(text, "pay", "x") == "paid"
    assert refinement_doubts(text) == []


def test_a_computed_delegate_is_awaited() -> None:
    text = """cell A { on f(x: String) { delegate("B", "he{x}", 1) } }
        cell B { on help(x: Int) { sleep(0)  x + 1 } }"""
    assert run(text, "f", "lp") == 2


def test_an_interior_is_reached_from_its_own_parent_only() -> None:
    text = """cell A { on f() { delegate("Kid", "g") } }
        cell B { on h() { delegate("Kid", "g") }
            interior { cell Kid { face { signal g() } on g() { 1 } } } }"""
    message = "delegate error: no handler found for signal 'g' in cell 'Kid'"
    assert errors(text) == [f"E207 {message}"]
    assert run(text, "f") == f"error: {message}"


def test_a_list_argument_may_escape_through_a_handler() -> None:
    """A list is appended to in place only if it has no other reference."""
    text = """cell A { on count(xs: List) { xs }
        on f() { let xs = [1]  let kept = count(xs)  xs = push(xs, 2)  [kept, xs] }
        on g() { let xs = [1]  let m = { k: xs }  xs = push(xs, 2)  [m, xs] } }"""
    assert run(text, "f") == [[1], [1, 2]]
    assert run(text, "g") == [{"k": [1]}, [1, 2]]


def test_a_handler_named_append_takes_precedence() -> None:
    text = """cell A { on append(xs: List, v: Int) { "{v}" }
        on f() { let x = [1]  x = append(x, 22)  len(x) }
        on g() { let x = [1]  x = append(x)  x } }"""
    assert run(text, "f") == 2
    assert errors(text) == ["E203 append() expected 2 arguments, got 1"]
    assert run(text, "g") == "error: append() expected 2 arguments, got 1"


def test_a_cycle_through_a_test_cell_is_detected() -> None:
    text = "cell A { on f(x: Int) { g(x) } } cell test T { on g(x: Int) { f(x) } }"
    assert run(text, "f", 1) == "error: stack overflow (recursion depth exceeded)"
    assert about_termination(text) == [
        "handler `f`: recursive call without provable decreasing argument"
    ]


def test_scale_sections_are_merged() -> None:
    text = """cell A { memory { s: Map [ephemeral] } on f() { 1 }
        scale { shard: s replicas: 3 } scale { consistency: eventual } }"""
    assert errors(text) == []
    (cell,) = load_program(text).cells
    assert scale_json(cell) == {"consistency": "eventual", "replicas": 3, "shard": "s"}
