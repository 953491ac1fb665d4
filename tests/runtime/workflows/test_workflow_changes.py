"""A change behind a run lets it continue. One that would harm it is refused, with a draft."""

import re

import pytest
import trio

from somac.cli.commands import invoke
from somac.data.migration_check import compare
from somart.core.errors import SomaError
from somart.core.schema.check import SchemaCheck
from somart.testing import TestApp
from tests.runtime.migrations.migration_programs import one_quick, spec_of
from tests.runtime.workflows import workflow_trial as trial

pytestmark = pytest.mark.slow


def step(name, undo=False):
    code = f'step {name}: act() [tries forever, pause 1h]  notes.append("{name}")\n'
    return code + (f"undo {{ {step('un' + name)} }}\n" if undo else "")


def source(body, more="", head="flow(id: Int)", types=""):
    return f"""{types}\ncell Shop {{
        memory {{ go: Map<Int, Bool> [persistent]  notes: List<String> [persistent] }}
        workflow {head} {{ {body}\nabort }}
        on act() [outside] {{ http_request("POST", "https://a.example/", {{ json: call_key() }}) }}
        on seven() -> Int [outside] {{ 7 }}
        on wake() {{ go.set(1, true) }}
        on report() {{ join([...notes.list, get_status(1)], " ") }}
        {more}
    }}"""


def spec(*parts, **named):
    return spec_of(source(*parts, **named))


A, W, B = step("a", undo=True), "step w: until go.has(id) [timeout 30d]\n", step("b")
Z, SEVEN, SHOW = step("z", undo=True), "step z: let n = seven()\n", 'notes.append("{n + 1}")\n'
CHANGES = {
    "add later": (A + W + step("c") + B, "", "a c b una"),
    "drop later": (A + W, "", "a una"),
    "drop current": (A + B, "have lost that step", "a b una"),
    "add variable": (A + SEVEN + W + SHOW + B, "have not stored 'n'", "a 8 b una", "7"),
    "add earlier": (A + step("z") + W + B, "", "a b una"),
    "drop earlier": (W + B, "would not compensate with 'una'", "a b"),
    "move later": (W + A + B, "would repeat 'a'", "a b una"),
    "move earlier": (A + B + W, "would skip 'b'", "a b una", "b"),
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
    (line,) = set(re.findall("write `((?:migrate|step) .*?)`", str(refusal.value)))
    return line.replace("migrate N", "migrate 1")


@pytest.mark.parametrize("around", one_quick("{}", "if id > 0 {{ {} }}"))
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_during_a_wait(tmp_path, change, around):
    body, reason, effects, *decisions = CHANGES[change]
    body = around.format(body)
    begin(spec(around.format(A + W + B)), tmp_path)
    migration = reason and draft(spec(body), tmp_path, reason)
    assert migration.count("…") == len(decisions)
    migration = migration.replace("…", "".join(decisions))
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


def test_a_new_timeout_begins_the_wait_again(tmp_path):
    begin(spec(f"step w: until go.has(id)\n{B}"), tmp_path)
    body = f"step w: until go.has(id) [timeout 1d]\n{B}"
    assert finish(spec(body, draft(spec(body), tmp_path, "again")), tmp_path, False)[0] == "b"


def test_renaming_needs_no_migration(tmp_path):
    begin(spec(A + W + B), tmp_path, status=503)
    body = (A + W + B).replace("step a", "step first")
    renamed = body.replace("step first", draft(spec(body), tmp_path, "have lost that step"))
    assert finish(spec(renamed, head="sale(id: Int) [was flow]"), tmp_path)[0] == "a b una"


def test_a_migration_covers_only_the_steps_that_it_names(tmp_path):
    begin(spec(A + W + B), tmp_path)
    other = "migrate 1 { convert workflow flow { b -> b } }"
    assert "w -> w [skip unz]" in draft(spec(A + Z + W + B, other), tmp_path, "without cause")


@pytest.mark.parametrize("body", [A + W + B, B + A + W])
def test_a_new_step_allows_a_rolling_upgrade(body):
    findings = compare(spec(A + W), spec(body))
    assert {finding.weight for finding in findings} <= {"adds"}, findings


def deploy(program, data, status=503):
    """Start a version twice, because the second start forgets the schemas that no run needs."""
    for _ in range(2):
        with TestApp(program, data) as app:
            app.stub(URL, {"status": status})
            app.clock.move(hours=2)


NOTE, UNDO = 'notes.append("x")\n', 'undo { notes.append("u") }\n'
BEHIND = {
    "removed step": (B + W, W, "b"),
    "removed variable": (SEVEN + W + SHOW, W + NOTE, "x"),
    "step above a plain undo": (B + UNDO + W, B + SEVEN + UNDO + W, "b u"),
    "undo in a branch": (A + W, f"{A} if id > 0 {{ {SEVEN} undo {{ {SHOW} }} }}\n{W}", "a una"),
    "longer undo": (A + W, A.replace("undo {", "undo {" + B) + W, "a b una"),
    "wider condition": (W + B, W.replace("(id)", "(id) || id > 5") + B, "b"),
    "fewer fields": (
        f"let q = {{ n: 1, m: 2 }}\n{W} let n = q.n  {SHOW}",
        f"let q = {{ n: 1 }}\n{W} let n = q.n  {SHOW}",
        "2",
    ),
}


@pytest.mark.parametrize("change", BEHIND)
def test_a_run_continues_without_a_migration(tmp_path, change):
    old, new, effects = BEHIND[change]
    begin(spec(old), tmp_path)
    deploy(spec(new), tmp_path)
    assert finish(spec(new), tmp_path)[0] == effects


def test_a_run_never_compensates_with_a_block_that_it_has_not_passed(tmp_path):
    begin(spec(A + W + B), tmp_path)
    body = A + Z + W + B
    assert finish(spec(body, draft(spec(body), tmp_path, "'unz'")), tmp_path)[0] == "a b una"


@pytest.mark.parametrize("call", ["act()", "all act() for n in [1]"])
def test_a_call_outlasts_deploys_and_a_migration_of_other_runs(tmp_path, monkeypatch, call):
    monkeypatch.setattr("somart.core.base.limits.SCHEMA_HISTORY", 1)
    body, other = A.replace("act()", call, 1) + W, "migrate 1 { convert workflow flow { w -> w } }"
    attempts = begin(spec(body), tmp_path, status=503)
    with TestApp(spec(NOTE + body), tmp_path) as app:
        app.stub(URL, {"status": 503})
        app.Shop.flow(2)
    deploy(spec(B + body, other), tmp_path)
    effects, requests = finish(spec(SEVEN + body, other), tmp_path)
    assert sorted(effects.split()) == ["a", "a", "una", "x"]
    assert attempts[0] in requests


def test_the_outcome_of_a_continued_call_survives_a_rollback(tmp_path):
    body = f'step a: wake() [in 1h]  require FITS else 500 "fault"  {NOTE}'
    old = spec(body.replace("FITS", "id > 0"))
    begin(old, tmp_path)
    with TestApp(spec(B + body.replace("FITS", "id < 0")), tmp_path) as app:
        app.clock.move(hours=1, seconds=2)
    for _ in range(2):
        with TestApp(old, tmp_path) as app:
            assert app.Shop.report() == "a"
    assert finish(old, tmp_path)[0] == "x"


def paying(call, head="bank(id: Int, cents: Int)", more=""):
    amount = "euros" if "euros" in head else "cents"
    request = f'http_request("POST", "https://a.example/", {{ json: [id, {amount}] }})'
    handler = f"on {head} [outside] {{ {request} }}".replace("] [", ", ")
    return spec(f"step a: {call} [tries forever, pause 1h]", handler + more)


@pytest.mark.parametrize("form", ["{}", "all {} for n in [1]"])
@pytest.mark.parametrize(
    ("call", "head"),
    [
        ("other(id, 500)", "other(id: Int, cents: Int)"),
        ("bank(id, 5)", "bank(id: Int, cents: Int)"),
        ("bank(id, 500)", "bank(id: Int, euros: Int)"),
        ("bank(id, 500)", "bank(cents: Int, id: Int)"),
    ],
)
def test_a_changed_call_is_left_to_the_user(tmp_path, form, call, head):
    begin(paying(form.format("bank(id, 500)")), tmp_path, status=503)
    assert "a -> …" in draft(paying(form.format(call), head), tmp_path, "are calling 'Shop.bank'")


@pytest.mark.parametrize(
    ("program", "amount"),
    [
        (("bank(500, id)", "bank(cents: Int, id: Int)"), 500),
        (("other(id, 500)", "other(id: Int, cents: Int) [was bank]"), 500),
        (
            (
                "bank(id, 5)",
                "bank(id: Int, euros: Int)",
                "migrate 1 { convert workflow flow { a -> a } }",
            ),
            5,
        ),
    ],
)
def test_a_call_gets_the_arguments_that_it_means(tmp_path, program, amount):
    begin(paying("bank(id, 500)"), tmp_path, status=503)
    (request,) = finish(paying(*program), tmp_path)[1]
    assert f"[1, {amount}]" in str(request)


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        (NOTE + W, W + NOTE, "would repeat code"),
        (W + NOTE, NOTE + W, "would skip code"),
        (NOTE + B + W, W + NOTE + B, "would repeat 'b'"),
        (NOTE + W + B, SEVEN + NOTE + B, "have lost that step"),
        (W + NOTE + B, NOTE + B, "have lost that step"),
    ],
)
def test_a_draft_neither_repeats_nor_skips_plain_code(tmp_path, old, new, reason):
    begin(spec(old), tmp_path)
    assert "w -> …" in draft(spec(new), tmp_path, reason)


@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("{ cents: 1 }", "{ euros: 1 }", "q.euros must be Int"),
        ("{ a: { n: 1 } }", '{ a: { n: "1" } }', "q.a.n must be String"),
        ("push([], 1)", 'push([], "1")', "q[] must be String"),
        ("push([], { n: 1 })", "push([], { n: 1, m: 2 })", "q[].m must be Int"),
        ("push([], Line { n: 1 })", "push([], Line { m: 1 })", "write `m: Int [was n]`"),
        ("{ s: Big(1) }", '{ s: Big("1") }', "'0' of 'Big': Int is String now"),
    ],
)
def test_the_parts_of_an_undeclared_value_are_compared(tmp_path, old, new, reason):
    types = "cell type Line {{ {}: Int }}  cell type Size {{ variants {{ Small, Big({}) }} }}"
    begin(spec(f"let q = {old}\n{W} print(q)", types=types.format("n", "Int")), tmp_path)
    changed = spec(f"let q = {new}\n{W} print(q)", types=types.format("m", "String"))
    assert "{ q: … }" in draft(changed, tmp_path, reason)


def migrate(folder, capsys, new, old=None):
    """Return what `soma migrate` says about a source, given the old one or else the data."""
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    (folder / "new.cell").write_text(new)
    (folder / "old.cell").write_text(old or "")
    invoke(
        [
            "migrate",
            "--check",
            str(folder / ("old.cell" if old else "data")),
            str(folder / "new.cell"),
        ]
    )
    return "".join(capsys.readouterr())


def test_a_rollback_continues_a_run_that_has_passed_a_new_step(tmp_path):
    deploy(spec(A + W), tmp_path)
    begin(spec(A + B + W), tmp_path)
    assert finish(spec(A + W), tmp_path)[0] == "a b una"


def test_a_rollback_names_the_runs_that_wait_for_their_version(tmp_path, capsys):
    data = tmp_path / "data"
    deploy(spec(W), data)
    begin(spec(A + W), data)
    assert "cannot continue all" in migrate(tmp_path, capsys, source(W + B), source(W))
    assert re.search("'una'.*\n.*: '1'\nnot compatible", migrate(tmp_path, capsys, source(W)))
    with pytest.raises(SomaError, match="wait for a node that can run them"):
        finish(spec(W), data)
    assert finish(spec(A + W), data)[0] == "a una"


def test_a_variable_that_is_computed_differently_gets_a_warning(tmp_path, capsys):
    begin(spec(f"let n = 500\n{W}{SHOW}"), tmp_path / "data")
    assert re.match(
        "warning: .* keep 'n'", migrate(tmp_path, capsys, source(f"let n = 5\n{W}{SHOW}"))
    )


@pytest.mark.parametrize("is_screened", [False, True])
def test_a_proof_is_tested_on_the_runs_that_continue(tmp_path, capsys, is_screened):
    slots = "memory { screened: Map<Int, Bool> [persistent]  sent: Map<Int, Int> [persistent] }"
    rule = 'rule "screened" [proved, unchecked] for parcel in sent { screened.has(parcel) }'
    screen, send = "screened.set(id, true)\n", f"{W} sent.set(id, id)"
    old, new = screen + send if is_screened else send, source(B + screen + send, slots + rule)
    begin(spec(old, slots), tmp_path / "data")
    assert "warning: the proof of" in migrate(tmp_path, capsys, new, source(old, slots))
    assert ("breaks: the proof of" in migrate(tmp_path, capsys, new)) != is_screened


def test_an_aborted_call_outlasts_a_deploy(tmp_path):
    undo = f"undo {{ {step('una')} }}\n"
    begin(spec(undo + step("a") + W), tmp_path, status=503)
    new = spec(B + undo + step("a") + W, "on stop() { cancel flow(1) }")
    with TestApp(new, tmp_path) as app:
        app.Shop.stop()
    deploy(new, tmp_path)
    assert finish(new, tmp_path, wakes=False)[0] == "una"


@pytest.mark.parametrize("backend", ["raft-3", "postgres-3"])
def test_a_rolling_upgrade_inserts_a_step_behind_a_run(backend):
    def program(scale, is_upgraded):
        body = f"step s: sleep 20s\n{NOTE}"
        start = 'on begin() { if get_status(1) == "new" { flow(1) } }'
        return source(SEVEN + body.replace('"x"', '"y"') if is_upgraded else body, scale + start)

    async def check_schemas(cluster):
        """These nodes start without the check that `soma serve` makes."""
        for node in range(cluster.size):
            await cluster.run_on(node, lambda app: SchemaCheck(app, print).join(), print)

    async def script(cluster):
        await check_schemas(cluster)
        await trial.call(cluster, 0, "begin")
        await cluster.inject(trial.fault("upgrade"))
        await check_schemas(cluster)
        await trio.sleep(30)
        return await trial.call(cluster, 1, "report")

    assert trial.run_on_backend(backend, program, 1, trial.Provider(1), script) == "y failed"


GUARD, UNDO = "if !go.has(2) { abort }\n", "undo {{ {} }}\n".format
MARK, TRIED = 'notes.append("x")\n', 'let _ = try { notes.append("x") }\n'


@pytest.mark.parametrize(
    ("old", "new", "weight", "text"),
    [
        (UNDO(step("u") + step("v")) + W, UNDO(step("u")) + W, "breaks", "may not undo"),
        (UNDO(step("u")) + W, UNDO(step("u") + step("v")) + B + W, "breaks", "may not undo"),
        (UNDO(step("u")) + W, UNDO("step u: seven()") + W, "adds", "with the changed 'u'"),
        (W + GUARD, GUARD + W, "breaks", "would skip code"),
        (TRIED + W, W + TRIED, "breaks", "would repeat code"),
        (MARK + W, W + TRIED, "adds", "may repeat code"),
    ],
)
def test_changed_compensation_and_moved_code_are_never_silent(old, new, weight, text):
    findings = [x for x in compare(spec(old), spec(new)) if "step 'w'" in x.text and x.hint]
    assert [(x.weight, text in x.text) for x in findings] == [(weight, True)]


@pytest.mark.parametrize(("test", "effects"), [("id > 0", "x"), ("id < 0", "failed")])
def test_a_step_can_be_inserted_above_an_undo_in_a_branch(tmp_path, test, effects):
    body = f"if {test} {{ {UNDO(MARK)} }}\n{W}"
    begin(spec(body), tmp_path)
    assert finish(spec(B + body), tmp_path)[0] == effects


def when(test, code):
    return f"if {test} {{ {code} }}\n"


PLAIN, FIRST, SECOND = "report()\n", "step first: report()\n", "step second: report()\n"
BOOK, OTHER = step("book"), "step second: seven()\n"
PARTS, ELSE = "step w: let r = all seven() for n in [1] ", "else error { print(error) }\n"
MOVED_FOR_SOME_RUNS = {
    "step": (when("id > 1", FIRST) + W + when("id <= 1", SECOND), W + SECOND, "would repeat"),
    "down": (when("id > 1", MARK) + W + when("id <= 1", MARK), W + MARK, "would repeat"),
    "up": (when("id > 1", MARK) + W + when("id <= 1", MARK), MARK + W, "would skip"),
    "arm": (
        f"match id {{ 1 -> report()  _ -> {{ {B} }} }}\n{W}",
        f"{B}{W}{PLAIN}",
        "would repeat code",
    ),
    "plain call to step": (PLAIN + W, W + FIRST, "would repeat"),
    "step to plain call": (W + FIRST, PLAIN + W, "would skip"),
    "callee": (FIRST + W + OTHER, W + SECOND, "would repeat"),
    "swapped callees": (FIRST + W + OTHER, "step first: seven()\n" + W + SECOND, "would skip"),
    "condition": (W + when("go.has(2)", B), when("go.has(2)", W + B), "would skip a condition"),
    "continue": (
        f"for n in [1] {{ {W}{when('go.has(2)', 'continue')}{B} }}",
        f"for n in [1] {{ {when('go.has(2)', 'continue')}{W}{B} }}",
        "would skip",
    ),
    "step into undo": (
        when("id > 0", BOOK) + W + when("id > 0", FIRST),
        when("id > 0", BOOK + UNDO(FIRST)) + W,
        "moved into 'first'",
    ),
    "code into undo": (W + when("id > 0", MARK), when("id > 0", UNDO(MARK)) + W, "moved into"),
}


@pytest.mark.parametrize("change", MOVED_FOR_SOME_RUNS)
def test_an_effect_cannot_cross_a_run_in_another_form(tmp_path, change):
    old, new, reason = MOVED_FOR_SOME_RUNS[change]
    begin(spec(old), tmp_path)
    assert "w -> …" in draft(spec(new), tmp_path, reason)


@pytest.mark.parametrize(
    ("old", "new", "weight", "text"),
    [
        (PARTS + "\n", PARTS + ELSE, "breaks", "have not stored the items"),
        (PARTS + ELSE, PARTS + "else { print(1) }\n", "adds", "continue"),
        (UNDO(when("id > 0", B)) + W, UNDO(when("id < 0", B)) + W, "adds", "with the changed"),
        (
            UNDO("let n = 1\nprint(n)") + W,
            UNDO("let n = 2\nprint(n)") + W,
            "adds",
            "with the changed",
        ),
        (when("id > 0", W), when("id > 5", W), "adds", "have not been tested"),
        (
            when("id > 1", MARK) + W + "let due = id <= 1\n" + when("due", MARK),
            W + "let due = id > 0\n" + when("due", MARK),
            "adds",
            "may repeat code",
        ),
    ],
)
def test_what_a_run_has_not_stored_or_tested_is_reported(old, new, weight, text):
    findings = [x for x in compare(spec(old), spec(new)) if "step 'w'" in x.text]
    assert [(x.weight, text in x.text) for x in findings] == [(weight, True)]


def test_an_argument_that_is_computed_differently_gets_a_warning():
    def program(amount):
        body = f"let price = {amount}\nlet total = price * 2\nstep w: pay(total)"
        return spec(body, "on pay(amount: Int) {}")

    assert any("keep 'total'" in x.text and x.hint for x in compare(program(500), program(5)))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("let n = 5\nn *= 100", "let n = 5\nn += 100"),
        ("let a = 500\nlet b = 5\nlet n = a - b", "let b = 500\nlet a = 5\nlet n = a - b"),
        tuple(f"step p: let xs = all seven() for k in {k}\nlet n = sum(xs)" for k in ([1], [1, 2])),
    ],
    ids=["operator", "swapped variables", "items"],
)
def test_each_part_of_a_computation_counts(old, new):
    programs = (spec(f"{code}\nstep w: pay(n)", "on pay(amount: Int) {}") for code in (old, new))
    assert any("'w'" in x.text and "keep 'n'" in x.text and x.hint for x in compare(*programs))


@pytest.mark.parametrize(
    ("field", "result", "is_refused"),
    [("n: Int", "{ n: 1 }", False), ("n: String", '{ n: "1" }', True)],
)
def test_the_results_of_ended_parts_must_fit(field, result, is_refused):
    def program(field, result):
        body = "step w: let lines = all line() for n in [1]\nprint(lines)"
        handler = f"on line() -> Line {{ {result} }}"
        return spec(body, handler, types=f"cell type Line {{ {field} }}")

    findings = compare(program("n: Int", "{ n: 2 }"), program(field, result))
    assert any("results of another type" in x.text for x in findings) == is_refused


def saga(charge, head="flow(id: Int)", param=""):
    """A charge and its refund, which both pass `charge` after their amount."""
    calls = [f'post("{action}", 5{charge}) [tries forever, pause 1h]' for action in ("in", "out")]
    request = 'http_request("POST", "https://a.example/", { json: [action, unit, call_key()] })'
    unit = "" if param else 'let unit = "EUR"\n'
    post = f"on post(action: String, cents: Int{param}) [outside] {{ {unit}{request} }}"
    return spec(f"undo {{ step refund: {calls[1]} }}\nstep a: {calls[0]}\n{W}", post, head)


UNIT = ', unit: String = "EUR"'


def posted(requests):
    return [re.search(r"\b(in|out)\W+([A-Z]{3})", str(request)).groups() for request in requests]


@pytest.mark.parametrize("status", [200, 503], ids=["waiting", "calling"])
def test_passing_a_default_changes_no_call(tmp_path, status):
    attempts = begin(saga(""), tmp_path, status)
    new = saga(', "EUR"', param=UNIT)
    assert {finding.weight for finding in compare(saga(""), new)} == {"adds"}
    deploy(new, tmp_path)
    requests = finish(new, tmp_path)[1]
    assert posted(requests) == [("in", "EUR"), ("out", "EUR")][status == 200 :]
    assert status == 200 or requests[0] == attempts[0]


def accepting(program, data):
    with pytest.raises(SomaError, match="mark the workflow") as refusal:
        finish(program, data)
    (annotation,) = set(re.findall("mark the workflow `(.*?)`", str(refusal.value)))
    return f"flow(id: Int) {annotation}"


@pytest.mark.parametrize("status", [200, 503], ids=["waiting", "calling"])
def test_one_annotation_accepts_a_further_argument(tmp_path, status):
    attempts = begin(saga(""), tmp_path, status)
    head = accepting(saga(', "USD"', param=UNIT), tmp_path)
    new = saga(', "USD"', head, UNIT)
    findings = compare(saga(""), new)
    assert {finding.weight for finding in findings} == {"adds"}
    assert any(finding.is_warning and "keep the arguments" in finding.text for finding in findings)
    deploy(new, tmp_path)
    requests = finish(new, tmp_path)[1]
    assert posted(requests) == [("in", "EUR"), ("out", "USD")][status == 200 :]
    assert status == 200 or requests[0] == attempts[0]


def test_an_acceptance_ends_with_the_next_edit(tmp_path):
    begin(saga(""), tmp_path)
    head = accepting(saga(', "USD"', param=UNIT), tmp_path)
    assert accepting(saga(', "CHF"', head, UNIT), tmp_path) != head


def test_an_accepted_call_needs_a_default_for_the_jobs_that_lack_an_argument(tmp_path):
    begin(saga(""), tmp_path, status=503)
    head = accepting(saga(', "USD"', param=", unit: String"), tmp_path)
    with pytest.raises(SomaError, match="pending jobs would never run"):
        finish(saga(', "USD"', head, ", unit: String"), tmp_path)


@pytest.mark.parametrize("body", [W + B, W + A + B, A + B])
def test_lost_or_repeated_steps_cannot_be_accepted(tmp_path, body):
    begin(spec(A + W + B), tmp_path)
    with pytest.raises(SomaError) as refusal:
        finish(spec(body), tmp_path)
    assert "accepts" not in str(refusal.value)


def test_a_renamed_parameter_cannot_be_accepted(tmp_path):
    begin(paying("bank(id, 500)"), tmp_path, status=503)
    with pytest.raises(SomaError, match="are calling") as refusal:
        finish(paying("bank(id, 5)", "bank(id: Int, euros: Int)"), tmp_path)
    assert "accepts" not in str(refusal.value)
