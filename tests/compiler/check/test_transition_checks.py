"""Transitions that `check` rejects, and those that it must accept."""

import pytest

from somart.core.errors import SomaError
from tests.compiler.check.checked_programs import app_of, errors, findings

TWO = (
    "state payment { initial: open open -> paid open -> cancelled }"
    " state parcel { initial: packed packed -> sent packed -> cancelled }"
)


@pytest.mark.parametrize(
    ("body", "code"),
    [
        ('transition(id, "payed")', "E230"),
        ('id |> transition("payed")', "E230"),
        ("transition(id, Payed)", "E230"),
        ('[1] |> map(x => transition(x, "payed"))', "E230"),
        ('try { transition(id, "payed") }', "E230"),
        ('transition(id, "cancelled")', "E231"),
        ('try { transition(id, "cancelled") }', "E231"),
        ('transition(id, "paid")', None),
        ('transition(id, "sent")', None),
        ('transition(id, "packed")', None),  # only an initial state, never a target
        ('try { transition(id, "nowhere") }', "E230"),
        ('transition(id, "{id}ed")', None),
    ],
)
@pytest.mark.parametrize("place", ["on f(id: String) { %s }", "every 1s { let id = 1 %s }"])
def test_literal_targets(body, code, place):
    text = f"cell Shop {{ {TWO} {place % body} }}"
    assert errors(text) == ([code] if code else [])


def test_a_state_of_another_cell_is_rejected():
    other = "cell Till { state till { initial: shut shut -> opened } }"
    text = f'cell Shop {{ {TWO} on f(id: String) {{ transition(id, "opened") }} }} {other}'
    assert errors(text) == ["E230"]
    with app_of(text) as app, pytest.raises(SomaError, match="invalid transition: open → opened"):
        app.call("Shop", "f", ["x"])


def test_an_ambiguous_transition_applies_to_the_first_machine():
    """The error message matches the run-time behavior."""
    text = f'cell Shop {{ {TWO} on f(id: String) {{ transition(id, "cancelled") }} }}'
    (found,) = [d for d in findings(text) if d.code == "E231"]
    assert "always applies to 'payment'" in found.message
    with app_of(text) as app:
        assert app.call("Shop", "f", ["x"])["from"] == "open"


@pytest.mark.parametrize(
    ("guard", "refused"),
    [
        ('transition(_id, "void")["to"] == "void"'.replace('["to"]', ".to"), True),
        ("frees(_id)", True),
        ("_id |> frees", True),
        ('delegate("Shop", "frees", _id)', True),
        ("through(_id)", True),
        ("looks(_id)", False),
        ("around(1)", False),
        ("moves_elsewhere(_id)", False),
        ('_id != "transition"', False),
    ],
)
def test_transitions_in_guards_are_rejected(guard, refused):
    text = f"""
    cell Shop {{
        state m {{ initial: new  new -> paid {{ guard {{ {guard} }} }}  new -> void }}
        on frees(id: String) {{ transition(id, "void") true }}
        on through(id: String) {{ if id != "" {{ return frees(id) }} true }}
        on looks(id: String) {{ get_status(id) == "new" }}
        on around(n: Int) {{ if n > 0 {{ around(n - 1) }} else {{ true }} }}
    }}
    cell Lamp {{
        state lamp {{ initial: dark dark -> lit }}
        on moves_elsewhere(id: String) {{ transition(id, "lit") true }}
    }}
    """
    assert errors(text) == (["E232"] if refused else [])


@pytest.mark.parametrize(
    ("machine", "refused"),
    [
        ("initial: opne open -> done", True),
        ("initial: open open -> done", False),
        ("initial: idle * -> done", False),
        ("initial: only", False),
    ],
)
def test_the_initial_state_needs_an_outgoing_transition(machine, refused):
    assert errors(f"cell A {{ state m {{ {machine} }} }}") == (["E233"] if refused else [])


COMPARED = """
cell Shop {
    memory { orders: Map<String, Map> [persistent] }
    state order { initial: new  new -> paid  paid -> shipped }
    on step(id: String) { transition(id, "paid") }
    on ship(id: String) { transition(id, "shipped") }
    on ask(id: String, s: String) { BODY }
}
"""


@pytest.mark.parametrize(
    ("body", "found"),
    [
        ('get_status(id) == "payed"', "payed"),
        ('"payed" != get_status(id)', "payed"),
        ('let now = get_status(id)  now == "payed"', "payed"),
        ('match get_status(id) { "new" -> 1  "shiped" -> 2  _ -> 3 }', "shiped"),
        ('orders.values |> filter(o => get_status(o.id) == "open")', "open"),
        ('get_status(id) == "paid"', None),
        ('get_status(id) == "{s}"', None),
        ('let now = get_status(id)  now = s  now == "payed"', None),
        ('s == "payed"', None),
    ],
)
def test_comparisons_with_unknown_states_are_reported(body: str, found: str | None) -> None:
    text = COMPARED.replace("BODY", body)
    told = [one.message for one in findings(text) if one.code == "A344"]
    assert len(told) == (found is not None)
    assert found is None or f"'{found}'" in told[0]
