"""A call means the same to `check`, to `verify` and to the running program.

Each reveals in its own way whether a call reaches a handler named like a builtin: `check` counts
the handler's parameters, `verify` sees recursion, and the program returns the handler's result.
"""

import pytest

from somac.frontend.catalogue.builtins import BUILTINS
from tests.compiler.resolve.program_runner import about_termination, errors, refinement_doubts, run

LATE = sorted(name for name, builtin in BUILTINS.items() if builtin.late)
LAMBDA_ONLY = sorted(name for name, builtin in BUILTINS.items() if builtin.lambda_only)
PURE = sorted(
    name
    for name, builtin in BUILTINS.items()
    if name not in {*LATE, *LAMBDA_ONLY} and not builtin.effects and not builtin.rare
)
CALLS = {  # with the number of arguments
    "{0}()": 0,
    "{0}(7)": 1,
    "{0}(7, 8)": 2,
    "{0}([7], x => x)": 2,
    "7 |> {0}": 1,
    "7 |> {0}(8)": 2,
}


def handler(name: str, count: int, body: str) -> str:
    params = ", ".join(f"p{number}: Any" for number in range(count))
    return f"on {name}({params}) {{ {body} }}"


def reached(name: str, call: str, count: int) -> dict[str, bool]:
    """Return whether the call reaches the handler, according to each of the three."""
    go = f"on go() {{ let r = {call.format(name)} r }}"
    too_many = handler(name, count + 1, "0")
    circle = handler(name, count, f"let r = {call.format(name)} r")
    plain = handler(name, count, 'return "reached"')
    wrong = f"E203 {name}() expected"  # the handler's argument count error
    return {
        "check": any(text.startswith(wrong) for text in errors(f"cell A {{ {too_many} {go} }}")),
        "verify": any("recursive" in text for text in about_termination(f"cell A {{ {circle} }}")),
        "run": run(f"cell A {{ {plain} {go} }}", "go") == "reached",
    }


@pytest.mark.parametrize("name", LATE)
def test_handlers_shadow_late_builtins(name: str) -> None:
    for call, count in CALLS.items():
        assert reached(name, call, count) == {
            "check": True,
            "verify": True,
            "run": True,
        }, call


@pytest.mark.parametrize("name", LAMBDA_ONLY)
def test_calls_without_a_lambda_resolve_to_the_handler(name: str) -> None:
    for call, count in CALLS.items():
        expected = "=>" not in call
        found = reached(name, call, count)
        assert found == {"check": expected, "verify": expected, "run": expected}, call


@pytest.mark.parametrize("name", PURE)
def test_other_builtins_shadow_handlers_given_enough_arguments(name: str) -> None:
    for call, count in CALLS.items():
        expected = count < BUILTINS[name].min_args
        found = reached(name, call, count)
        assert found == {"check": expected, "verify": expected, "run": expected}, call


@pytest.mark.parametrize("name", [*LAMBDA_ONLY, "accept"])
def test_effects_are_inferred_for_handlers_named_like_builtins(name: str) -> None:
    """Covers infinite recursion, wrong argument counts and transitions made for a caller."""
    endless = f"cell A {{ on {name}(id: String) {{ {name}(id) }} }}"
    assert about_termination(endless) == [
        f"handler `{name}`: recursive call without provable decreasing argument"
    ]
    assert run(endless, name, "x") == "error: stack overflow (recursion depth exceeded)"

    wrong = f"cell A {{ on {name}(id: String) {{ id }} on go() {{ {name}() }} }}"
    message = f"{name}() expected 1 argument, got 0"
    assert errors(wrong) == [f"E203 {message}"]
    assert run(wrong, "go") == f"error: {message}"

    order = f"""cell A {{
        state life {{ initial: open  open -> checked  checked -> paid }}
        on {name}(id: String) {{ transition(id, "checked") }}
        on pay(id: String) {{
            if get_status(id) == "open" {{ {name}(id)  transition(id, "paid") }}
        }}
    }}"""
    assert refinement_doubts(order) == []
    assert run(order, "pay", "x") == {"id": "x", "from": "checked", "to": "paid"}
