"""A change that a run in flight would notice is refused, and its drafted migration works."""

import re

import pytest
from migration_programs import one_quick, spec_of

from somac.data.migration_check import compare
from somart.core.errors import SomaError
from somart.testing import TestApp

pytestmark = pytest.mark.slow


def step(name, undo=False):
    code = f'step {name}: act() [tries forever, pause 1h]  notes.append("{name}")\n'
    return code + (f"undo {{ {step('un' + name)} }}\n" if undo else "")


def spec(body, more="", head="flow(id: Int)"):
    source = f"""cell Shop {{
        memory {{ go: Map<Int, Bool> [persistent]  notes: List<String> [persistent] }}
        workflow {head} {{ {body}\nabort }}
        on act() [outside] {{ http_request("POST", "https://a.example/", {{ json: call_key() }}) }}
        on seven() -> Int [outside] {{ 7 }}
        on wake() {{ go.set(1, true) }}
        on report() {{ join([...notes.list, get_status(1)], " ") }}
        {more}
    }}"""
    return spec_of(source, "2028")


A, W, B = step("a", undo=True), "step w: until go.has(id) [timeout 30d]\n", step("b")
Z, SEVEN, SHOW = step("z", undo=True), "step z: let n = seven()\n", 'notes.append("{n + 1}")\n'
CHANGES = {
    "add later": (A + W + step("c") + B, "", "a c b una"),
    "drop later": (A + W, "", "a una"),
    "drop current": (A + B, "have lost that step", "a b una"),
    "add variable": (A + SEVEN + W + SHOW + B, "have not stored 'n'", "a 8 b una"),
    "add earlier": (A + Z + W + B, "would skip 'z'", "a z b unz una"),
    "drop earlier": (W + B, "would not compensate with 'una'", "a b"),
    "move later": (W + A + B, "would repeat 'a'", "a b una"),
    "move earlier": (A + B + W, "would skip 'b'", "a b una"),
}
URL = "POST https://a.example/"


def begin(program, data, status=200):
    with TestApp(program, data) as app:
        app.stub(URL, {"status": status})
        app.Shop.flow(1)
        app.clock.move(minutes=1)
        return app.calls(URL)


def finish(program, data, wakes=True):
    with TestApp(program, data) as app:
        app.stub(URL, {"status": 200})
        if wakes:
            app.Shop.wake()
        app.clock.move(days=2)
        return app.Shop.report().removesuffix(" failed"), app.calls(URL)


def draft(program, data, reason):
    with pytest.raises(SomaError, match=re.escape(reason)) as refusal:
        finish(program, data)
    assert "_wf_" not in str(refusal.value)
    (line,) = re.findall("write `(.*?)`", str(refusal.value))
    return line.replace("migrate N", "migrate 1")


@pytest.mark.parametrize("around", one_quick("{}", "if id > 0 {{ {} }}"))
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_during_a_wait(tmp_path, change, around):
    body, reason, effects = CHANGES[change]
    body = around.format(body)
    begin(spec(around.format(A + W + B)), tmp_path)
    migration = reason and draft(spec(body), tmp_path, reason)
    assert finish(spec(body, migration), tmp_path)[0] == effects


@pytest.mark.parametrize(("test", "effects"), [("id > 0", "a b una"), ("id < 0", "b")])
def test_a_step_in_a_branch_is_not_repeated(tmp_path, test, effects):
    branch = f"if {test} {{ {A} }}\n"
    begin(spec(branch + W + B), tmp_path)
    migration = draft(spec(W + branch + B), tmp_path, "would repeat 'a'")
    assert finish(spec(W + branch + B, migration), tmp_path)[0] == effects


@pytest.mark.parametrize(("test", "effects"), [("id > 0", "a una"), ("id < 0", "failed")])
def test_only_the_runs_that_took_a_former_branch_compensate(tmp_path, test, effects):
    begin(spec(f"if {test} {{ {A} }}\n{W}"), tmp_path)
    migration = draft(spec(A + W), tmp_path, "would compensate with 'una'")
    assert finish(spec(A + W, migration), tmp_path)[0] == effects


def test_a_call_under_way_keeps_its_key_and_compensates_nothing_new(tmp_path):
    attempts = begin(spec(A), tmp_path, status=503)
    migration = draft(spec(Z + A), tmp_path, "would compensate with 'unz'")
    effects, requests = finish(spec(Z + A, migration), tmp_path)
    assert (effects, requests[0]) == ("a una", attempts[0])


def test_a_skipped_step_keeps_its_result(tmp_path):
    begin(spec(SEVEN + W + B + SHOW), tmp_path)
    body = W + SEVEN + B + SHOW
    assert finish(spec(body, draft(spec(body), tmp_path, "repeat")), tmp_path)[0] == "b 8"


def test_a_new_variable_needs_a_value(tmp_path):
    begin(spec(W), tmp_path)
    body = f"let n = 1\n{W}{SHOW}"
    migration = draft(spec(body), tmp_path, "have not stored 'n'")
    with pytest.raises(SomaError, match="cannot move run 1 to step 'w': it has not stored 'n'"):
        finish(spec(body, migration.replace("{ n: … }", "")), tmp_path)
    assert finish(spec(body, migration.replace("…", "id + 3")), tmp_path)[0] == "5"


@pytest.mark.parametrize(
    ("wait", "reason"), [("!go.has(id)", "new condition"), ("go.has(id) [timeout 1d]", "again")]
)
def test_a_changed_wait_needs_no_signal(tmp_path, wait, reason):
    begin(spec(f"step w: until go.has(id)\n{B}"), tmp_path)
    body = f"step w: until {wait}\n{B}"
    assert finish(spec(body, draft(spec(body), tmp_path, reason)), tmp_path, False)[0] == "b"


def test_renaming_needs_no_migration(tmp_path):
    begin(spec(A + W + B), tmp_path, status=503)
    body = (A + W + B).replace("step a", "step first")
    renamed = body.replace("step first", draft(spec(body), tmp_path, "have lost that step"))
    assert finish(spec(renamed, head="sale(id: Int) [was flow]"), tmp_path)[0] == "a b una"


def test_a_migration_covers_only_the_steps_that_it_names(tmp_path):
    begin(spec(A + W + B), tmp_path)
    other = "migrate 1 { convert workflow flow { b -> b } }"
    assert "w -> z" in draft(spec(A + Z + W + B, other), tmp_path, "would skip 'z'")


def test_a_step_at_the_end_allows_a_rolling_upgrade():
    findings = compare(spec(A + W), spec(A + W + B))
    assert {finding.weight for finding in findings} <= {"adds"}, findings
