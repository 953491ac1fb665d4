"""A computed transition target is known if only literals can reach it."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somac.frontend.catalogue.builtins import Effect
from somac.load import load_text
from somac.resolve.code.effects import effects_of
from somac.verify.model_checker.machines.known_targets import VALUES_MAX, known_targets
from tests.compiler.verify.verify_programs import about, report_on

MACHINE = "state m { new -> paid paid -> sent new -> gone }"


def program(*handlers: str, more: str = "") -> str:
    return f"cell A {{\n{MACHINE}\n" + "\n".join(handlers) + f"\n}}\n{more}"


def known(text: str, name: str = "_go") -> list[str]:
    """Return the possible targets of a handler's `transition`, or none if it may have any."""
    loaded = load_text(text)
    assert loaded.program is not None, loaded.diagnostics
    effects = effects_of(loaded.program)
    calls = effects.in_bodies(effects.graph.bodies, Effect.TRANSITION)
    (call,) = [call for call in calls if call.body.name == name]
    return known_targets(loaded.program, call.body, call.args[1])


GO = "on _go(id: String, to: String) { transition(id, to) }"
PAY = 'on pay(id: String) { _go(id, "paid") }'
SEND = 'on send(id: String) { _go(id, "sent") }'
DROP = 'on drop(id: String) { _go(id, "gone") }'


def test_literals_of_all_calls_are_the_targets() -> None:
    report = report_on(program(PAY, SEND, DROP, GO))
    assert about(report, "refinement") == [
        "P refinement: handler `_go` ⟶ {gone, paid, sent}",
    ]


def test_an_edge_that_no_call_takes_is_found() -> None:
    assert about(report_on(program(PAY, SEND, GO)), "never reached") == [
        "W refinement: declared transition `new → gone` is never reached by any handler — spec may"
        " be aspirational or stale"
    ]


def test_an_invalid_state_literal_is_reported_at_the_transition() -> None:
    report = report_on(program(PAY, 'on lose(id: String) { _go(id, "lost") }', GO))
    (line,) = about(report, '"lost"')
    assert line.startswith('F refinement: handler `_go` calls transition(_, "lost") but')
    assert not report.passed


def test_a_counterexample_names_the_handler() -> None:
    report = report_on(program(PAY, SEND, GO), '[verify]\nnever = ["sent"]')
    (verdict,) = [v for v in report.verdicts if not v.passed]
    assert [step.takers for step in verdict.steps] == [("_go",), ("_go",)]


@pytest.mark.parametrize(
    ("more", "values"),
    [
        ('id |> _go("gone")', "gone paid"),
        ('delegate("A", "_go", id, "gone")', "gone paid"),
        ('_go(id, if b { "gone" } else { "sent" })', "gone paid sent"),
        ('let t = "gone" if b { t = "sent" } _go(id, t)', "gone paid sent"),
        ('_go(id, match b { true -> "gone" _ -> "sent" })', "gone paid sent"),
        ('try { _go(id, "gone") }', "gone paid"),
        ('[id] |> map(id => _go(id, "gone"))', "gone paid"),
        ("_go(id, Gone)", "Gone paid"),
        ('["gone"] |> sum_by(t => _go(id, t))', "gone paid"),
        ('_go(id, { to: "gone", id }.to)', "gone paid"),
        ('let g = t => _go(id, t) g("gone")', "gone paid"),
        ('_go(id, _same("gone")) _same(id) } on _same(t: String) { t', "gone paid"),
        ('delegate("A", id, id, "gone")', "gone paid"),
        ('_f(id, "gone") } on _f(id: String, t: String) { _go(id, t)', "gone paid"),
        ("1 } on _f(id: String, t: String) { _f(id, t) _go(id, t)", "paid"),
        ('1 } every 5s { _go("1", "gone")', "gone paid"),
    ],
)
def test_constants_propagate_through_all_call_forms(more: str, values: str) -> None:
    more = f"on f(id: String, b: Bool) {{ {more} }}"
    variants = "cell type End { variants { Gone } }"
    assert known(program(PAY, more, GO, more=variants)) == values.split()


@pytest.mark.parametrize(
    "more",
    [
        "on f(id: String, t: String) { _go(id, t) }",  # public, so any argument is possible
        "on f(id: String, t: String) { let u = t _go(id, u) }",
        'on f(id: String) { _go(id, "go{id}") }',
        'on f(id: String) { _go(id, lower("GONE")) }',
        "on f(id: String) { _go(id) }",
        'on f(id: String, h: String) { delegate("A", h, id, id) }',
        'on f(id: String) { later _go(id, "gone") }',  # an earlier version may have enqueued any
        'memory { to: List<String> } on f(id: String) { to.append("gone") _go(id, to.list[0]) }',
        'on f(id: String) { let t = "gone" t += "x" _go(id, t) }',
        'on f(ids: List) { let t = "gone" for t in ids { _go(t, t) } }',
        "on f(xs: List) { map(xs, _go) }",
        'on f(id: String, b: Bool) { _go(id, if b { "gone" } else { id }) }',
    ],
)
def test_nonliteral_arguments_leave_the_target_unknown(more: str) -> None:
    assert known(program(PAY, more, GO)) == []


def test_arguments_of_public_handlers_are_unknown() -> None:
    public = GO.replace("_go", "go")
    calls = 'on pay(id: String) { go(id, "paid") }'
    assert known(program(calls, public), "go") == []
    assert about(report_on(program(calls, public)), "non-literal")


def test_an_uncalled_handler_has_unknown_arguments() -> None:
    assert known(program(GO)) == []


@pytest.mark.parametrize(
    ("rebinding", "targets"), [('to = "gone"', ["gone"]), ("let to = id", []), ("to += id", [])]
)
def test_a_rebound_parameter_has_its_new_value(rebinding: str, targets: list[str]) -> None:
    go = f"on _go(id: String, to: String) {{ {rebinding} transition(id, to) }}"
    assert known(program(PAY, go)) == targets


def test_other_cells_and_tests() -> None:
    beside = 'cell B { on f(id: String) { delegate("A", "_go", id, "gone") } }\n'
    tests = 'cell test T { test "t" { assert _go("1", "nowhere") == 1 } }\n'
    assert known(program(PAY, GO, more=beside + tests)) == ["gone", "paid"]
    emits = 'cell B { on f(id: String) { emit _go(id, "sent") } }\n'
    assert known(program(PAY, GO, more=emits)) == ["paid", "sent"]


def test_too_many_values_widen_to_unknown() -> None:
    calls = [f'on f{i}(id: String) {{ _go(id, "s{i}") }}' for i in range(VALUES_MAX + 1)]
    assert known(program(*calls[:-1], GO)) == sorted(f"s{i}" for i in range(VALUES_MAX))
    assert known(program(*calls, GO)) == []


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 4), st.integers(0, 4)), max_size=10), st.data())
@settings(max_examples=40, deadline=None)
def test_propagated_values_match_the_call_chains(
    edges: list[tuple[int, int]], data: st.DataObject
) -> None:
    """Private handlers pass their parameter to each other, including in cycles."""
    given_to = data.draw(st.dictionaries(st.integers(0, 4), st.sampled_from("abc"), max_size=3))
    handlers = []
    for at in range(5):
        calls = " ".join(f"_h{to}(p)" for source, to in edges if source == at)
        handlers.append(f"on _h{at}(p: String) {{ {calls} transition(p, p) }}")
    outside = " ".join(f'_h{at}("{text}")' for at, text in given_to.items())
    text = program(*handlers, f"on f() {{ {outside} () }}")
    for at in range(5):
        leading, todo = {at}, [at]
        while todo:
            here = todo.pop()
            for source, to in edges:
                if to == here and source not in leading:
                    leading.add(source)
                    todo.append(source)
        wanted = sorted({given_to[source] for source in leading if source in given_to})
        assert known(text, f"_h{at}") == wanted
