"""`check` reports code that would fail at run time, with advice that can be followed."""

import pytest

from somac.check.passes import check
from somac.load import load_text
from somac.manifest import Manifest


def diagnostics(text):
    loaded = load_text(text, "app.cell")
    return [*loaded.diagnostics, *check(loaded.program, Manifest())]


def codes(text):
    return [diagnostic.code for diagnostic in diagnostics(text)]


@pytest.mark.parametrize(
    ("code", "fails"),
    [
        ("later job() [at day]", True),
        ("later job() [in time]", True),
        ("step waiting: sleep until day", True),
        ("step waiting: sleep time", True),
        ("step waiting: until done.has(id) [at day]", True),
        ("step waiting: until done.has(id) [timeout time]", True),
        ("later job() [at time]", False),
        ('later job() [at "{day}T09:00:00Z"]', False),
        ('step waiting: sleep until datetime(day, "Europe/Zurich")', False),
    ],
)
def test_a_due_time_that_no_job_can_have_is_reported(code, fails):
    text = f"""cell A {{
        memory {{ done: Map<Int, Bool> [persistent] }}
        on job() {{ done.set(1, true) }}
        workflow plan(id: Int, day: Date, time: DateTime) {{
            {code}
            step resting: sleep 1d
        }}
    }}"""
    assert codes(text).count("A498") == fails


@pytest.mark.parametrize(
    ("declared", "default", "fits"),
    [
        ("Map<Int, Int>", '{ "010": 1 }', False),
        ("Map<Int, Int>", "{ x: 1 }", False),
        ("List<Map<Int, Int>>", '[{ "010": 1 }]', False),
        ("Counts", '{ by_id: { "010": 1 } }', False),
        ("Map<Int, Int>", '{ "10": 1, "-1": 2 }', True),
        ("Map<String, Int>", '{ "010": 1 }', True),
        ("Counts", '{ by_id: { "10": 1 } }', True),
    ],
)
def test_the_keys_in_a_default_have_their_type(declared, default, fits):
    text = f"""const START = {default}
    cell type Counts {{ by_id: Map<Int, Int>, note: String = "" }}
    cell type Row {{ value: {declared} = START }}
    cell A {{ on f(value: {declared} = START) {{ 1 }} }}"""
    assert codes(text).count("E187") == (0 if fits else 2)


def test_a_helper_of_a_policy_is_told_how_to_get_the_caller():
    (error,) = diagnostics("""cell A {
        memory { owners: Map<Int, String> [persistent] }
        policy "own" for owner in owners { _is_own(owner) }
        on _is_own(owner: String) { owner == caller.user }
    }""")
    assert "pass `caller.user` from a policy" in error.fix
