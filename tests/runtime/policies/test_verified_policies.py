"""`soma verify` accepts handlers that rely on policies, and finds what a policy cannot stop.

See design/verifier.md.
"""

import json
import shlex
import shutil
from pathlib import Path
from random import Random

import pytest

from somac.check import check
from somac.cli.commands import invoke
from somac.resolve.access.absence_checks import AbsenceCheck, HiddenRead
from somac.resolve.access.policies import policies_of
from somac.resolve.access.policy_gaps import PolicyGaps
from somac.resolve.access.rights import rights_of
from somac.verify.prover import prove
from somac.verify.prover.goals.prover import Prover
from somac.verify.search import SearchBudget, explore
from somac.verify.search.access_search import AccessResults, find_faults
from tests.runtime.policies.policy_findings import findings, loaded
from tests.runtime.policies.policy_programs import CONDUIT, ROOM_CHECKS, ROOMS
from tests.support.policy_verdicts import policy_verdicts

pytestmark = pytest.mark.slow

NOTES = """
cell type Claims { org: String }
cell type Note { id: Int, owner: String, text: String }
cell Notes {
    memory {
        notes: Map<Int, Note> [persistent]
        plans: Map<String, Int> [persistent]
        trail: List<String> [persistent]
        totals: Map<String, Int> [persistent]
    }
    state review [rows(notes)] {
        initial: draft
        draft -> open
        open -> done
    }
    policy "own notes" for note in notes {
        note.owner == caller.user || contains(caller.roles, "admin")
    }
    policy "own plan" for (org, seats) in plans { org == caller.claims.org }
    policy "own trail" for name in trail { name == caller.user }
    on add(req: Request) [POST "/notes", user] {
        let id = next_id()
        notes.set(id, { id, owner: req.user, text: "secret" })
        transition(id, "open")
        plans.set(req.claims.org, 1)
        trail.append(req.user)
    }
    on owned(user: String, id: Int) -> Note {
        let note = notes[id]
        require note != () && note.owner == user else 404 "no note {id}"
        note
    }
    on purge(id: Int) { notes.delete(id) }
    on purge_own(user: String, id: Int) { notes.delete(owned(user, id).id) }
    on exists(id: Int) -> Bool [bypass_policies] { notes.has(id) }
    on depth(id: Int) -> Int { if notes.has(id) { 1 + depth(id + 1) } else { 0 } }
    HANDLERS
}
"""
MINE = "notes.values |> filter(x => x.owner == req.user)"
LOADED = 'let note = notes[id] ?? fail(404, "missing")\n'
WORDS = 'all(split(name, " "), w => contains(split(x.text, " "), w))'
REPEATING = {
    "search": f"{MINE} |> filter(x => {WORDS}) |> take(5) |> map(x => get_status(x.id))",
    "get": "owned(req.user, id)",
    "forbidden": LOADED + 'require note.owner == req.user else 403 "not yours"\n note',
    "page": f'{MINE} |> sort_by("id") |> take(5)',
    "two_filters": "notes.values |> filter(x => x.id > id) |> count(x => x.owner == req.user)",
    "variable": "let rows = notes.values\n rows |> find(x => x.owner == req.user)",
    "keys": "plans.keys |> filter(k => k == req.claims.org)",
    "claim": "plans[req.claims.org]",
    "role": 'require contains(req.roles, "admin") else 403 "no"\n notes.len',
    "log": "trail.list |> count(x => x == req.user)",
    "update": "notes.set(id, { ...owned(req.user, id), text: name })",
    "delete_all": f"for x in {MINE} {{ notes.delete(x.id) }}",
    "status": "owned(req.user, id)\n get_status(id)",
    "transition": 'owned(req.user, id)\n transition(id, "done")',
    "forget": "owned(req.user, id)\n notes.delete(id)\n forget(id)",
    "error": 'let note = owned(req.user, id)\n require name == "" else 409 "it is {note.text}"',
    "event": 'publish("read", owned(req.user, id))',
    "job": "later purge_own(req.user, id)",
    "early_return": "let x = notes[id]\n if x == () || x.owner != req.user { return 0 }\n x.id",
    "if_owned": "if notes.has(id) && notes[id]?.owner == req.user { notes.delete(id) }\n 0",
    "bypass": "exists(id)",
    "logged": "let x = notes[id]\n if x == () || x.owner != req.user { trail.append(req.user) }",
    "own_quota": f'require len({MINE}) < 2 else 409 "full"\n trail.append(req.user)',
}
RELYING = {
    "search": f"notes.values |> filter(x => x.owner == req.user || !{WORDS})",
    "get": "notes[id]",
    "has": "notes.has(id)",
    "keys": "notes.keys",
    "len": "notes.len",
    "count": "notes.values |> count(x => x.id == id)",
    "all": "notes.values |> all(x => x.owner == req.user)",
    "or_filter": "notes.values |> filter(x => x.owner == req.user || x.id == id)",
    "limit_first": "notes.values |> take(1) |> filter(x => x.owner == req.user)",
    "total": "let rows = notes.values\n [rows |> count(x => x.owner == req.user), len(rows)]",
    "assigned": f"let rows = notes.values\n if id > 1 {{ rows = {MINE} }}\n rows",
    "interpolated": 'let rows = notes.values\n "{rows}"',
    "failing_filter": "notes.values |> any(x => idiv(1, x.id - 1) < 0)",
    "group": 'notes.values |> group_by("owner")',
    "user_from_input": "owned(name, id)",
    "tenant_from_input": "plans[name]",
    "wrong_role": 'require contains(req.roles, "staff") else 403 "no"\n notes.len',
    "other_row": "owned(req.user, id)\n notes[id + 1]",
    "join": f"{MINE} |> map(x => notes[x.id + 1])",
    "loop": "let sum = 0\n for k in range(0, 3) { if notes.has(k) { sum += 1 } }\n sum",
    "while": "let k = 0\n while k < 3 { notes.delete(k)\n k += 1 }",
    "recursion": "depth(id)",
    "stored_lambda": "let look = k => notes[k]\n look(id)",
    "log": "trail.list",
    "forged_log": "trail.append(name)",
    "overwrite": "notes.set(id, { id, owner: req.user, text: name })",
    "mass_assignment": "notes.set(id, { ...owned(req.user, id), owner: name })",
    "delete": "notes.delete(id)\n 0",
    "caught": "let result = try { plans.set(name, 2) }\n 0",
    "status": "get_status(id)",
    "targets": "valid_transitions(id)",
    "transition": 'transition(id, "done")',
    "forget": "forget(id)",
    "error": LOADED + 'require note.owner == req.user else 403 "it says {note.text}"',
    "read_in_error": 'require id < 0 else 409 "it is {notes[id]}"',
    "event": 'publish("read", notes[id])',
    "request": LOADED
    + 'http_request("POST", "http://localhost/", { json: note })\n owned(req.user, id)',
    "job": "later purge(id)",
    "weak_check": "let x = notes[id]\n if x == () || x.owner == name { return 0 }\n x.id",
    "no_return": "let x = notes[id]\n if x == () || x.owner != req.user { print(id) }\n x",
    "returns_row": "let x = notes[id]\n if x == () || x.owner != req.user { return x }\n ()",
    "insert": 'require !plans.has(name) else 409 "taken"\n plans.set(name, 1)',
    "own_row": 'require !plans.has(req.claims.org) else 409 "paid"\n trail.append(req.user)',
    "upsert": "if plans.has(name) { return 0 }\n plans.set(name, 1)\n 1",
    "if_found": 'let x = notes[id]\n if x != () { require x.id > 1 else 409 "no"  purge(id) }',
    "after_bypass": "if exists(id) { notes[id] } else { () }",
}
ACT = "trail.append(req.user)"
DEFEATED = {
    "absent": 'require !notes.has(id) else 409 "taken"',
    "variable": f'let x = notes[id]\n print(id)\n require x == () else 403 "no"\n {ACT}',
    "failure": f'if notes.has(id) {{ fail(403, "no") }}\n {ACT}',
    "response": 'if notes.has(id) { return response(403, "no") }\n response(200, totals.len)',
    "early_return": f"if notes[id] != () {{ return () }}\n {ACT}",
    "branch": f"if !notes.has(id) {{ {ACT} }}",
    "lock": f"let x = notes[id]\n if x == () || x.owner == req.user {{ {ACT} }}",
    "default": f'require (plans[name] ?? 0) < 1 else 403 "no"\n {ACT}',
    "optional": f'require notes[id]?.text != "secret" else 403 "no"\n {ACT}',
    "match": f'match notes[id] {{ () -> {ACT}\n _ -> fail(403, "no") }}',
    "flag": f'let ok = true\n if notes.has(id) {{ ok = false }}\n require ok else 403 "no"\n {ACT}',
    "lambda": f'require !any([id], k => notes.has(k)) else 403 "no"\n {ACT}',
    "loop": f'for k in range(0, 2) {{ require !notes.has(k) else 403 "no" }}\n {ACT}',
    "recursion": f'require depth(id) == 0 else 403 "no"\n {ACT}',
    "caught": f'if try {{ notes[id] ?? fail(404, "no") }}.error != () {{ {ACT} }}',
    "status": f'require get_status(id) != "open" else 409 "busy"\n {ACT}',
}
IN_CI = ("absent", "response", "default", "status")


def write(folder: Path, bodies: dict[str, str], more: str = "") -> Path:
    head = 'on try_{0}(req: Request, id: Int, name: String) [POST "/{0}", user]'
    handlers = [f"{head.format(name)} {{\n{body}\n}}" for name, body in bodies.items()]
    (folder / "soma.toml").write_text('[package]\nname = "notes"\n')
    (folder / "main.cell").write_text(NOTES.replace("HANDLERS", "\n".join([*handlers, more])))
    return folder / "main.cell"


@pytest.mark.parametrize("bodies", [REPEATING, RELYING], ids=["repeating", "relying"])
def test_handlers_may_repeat_a_policy_or_rely_on_it(tmp_path: Path, bodies: dict[str, str]) -> None:
    path = write(tmp_path, bodies, 'on everything() [GET "/all", role(admin)] { notes.values }')
    assert findings(path, SearchBudget(0.3, is_deep=True)) == []
    assert not [one.message for one in check(*loaded(path)) if one.code == "W129"]


@pytest.mark.parametrize(
    "name", [x if x in IN_CI else pytest.param(x, marks=pytest.mark.soak) for x in DEFEATED]
)
def test_a_check_that_a_hidden_row_passes_is_violated(tmp_path: Path, name: str) -> None:
    [finding] = findings(write(tmp_path, {name: DEFEATED[name]}))
    assert finding.startswith(f"fail: `try_{name}` succeeds for user")


@pytest.mark.parametrize(
    "body",
    ["_act(notes[id])", "if notes.has(id) { return [] }\n totals.values |> take(5)"],
    ids=["bypass", "read"],
)
def test_a_proof_does_not_rest_on_finding_no_check(tmp_path, monkeypatch, body):
    act = 'on _act(x: Note?) [bypass_policies] { require x == () else 403 "no"  totals.set("", 1) }'
    program, manifest = loaded(write(tmp_path, {"it": body}, act))
    assert "W129" in [x.code for x in check(program, manifest)]
    monkeypatch.setattr("somac.verify.scheduler.policy_verification.absence_checks", lambda _: [])
    monkeypatch.setattr(
        "somac.verify.scheduler.policy_verification.find_faults", lambda *_: AccessResults([], [])
    )
    results = policy_verdicts(program, manifest).results
    assert [bool(finding.proved) for finding, _ in results] == [False, True, True]


@pytest.mark.parametrize(
    ("rejection", "is_proved"),
    [
        ('response(403, "banned")', False),
        ('redirect("/banned")', False),
        ('{ error: "banned" }', False),
        ("{ items: [] }", False),
        ("{ items: items, is_noted: true }", True),
    ],
)
def test_a_response_may_reject_a_call_after_its_reads(tmp_path, rejection, is_proved):
    body = f"let items = totals.values |> take(5)\n if notes.has(id) {{ return {rejection} }}"
    program, manifest = loaded(write(tmp_path, {"it": body + "\n return { items: items }"}))
    finding, _ = policy_verdicts(program, manifest, SearchBudget(0.01)).results[0]
    assert bool(finding.proved) == is_proved


def test_a_job_argument_that_counts_rows_has_no_proof_but_is_no_violation(verify):
    code, report = verify("later purge_own(req.user, notes.len)")
    assert (code, {rule["status"] for rule in report["rules"]}) == (0, {"pass"})
    assert "may change a value that is passed to a job" in str(report)


def test_a_fallback_has_no_proof_but_fails_nothing(verify):
    required = 'policy "required" [read, proved] for note in notes { note.owner == caller.user }'
    code, report = verify("notes[id]?.id ?? totals[name]", required)
    assert (code, verdicts(report)['policy "required"']) == (0, "enforced")
    assert "rows of `notes` switch off no check" not in str(report)


def test_a_query_that_passes_because_it_sees_only_own_rows_fails(tmp_path: Path) -> None:
    [finding] = findings(write(tmp_path, {"it": f'require notes.len < 1 else 409 "full"\n {ACT}'}))
    assert finding.startswith("fail: `try_it` succeeds for user")


@pytest.mark.parametrize("mark", ["", "[proved]"])
def test_only_a_required_policy_proof_has_unlimited_effort(tmp_path, monkeypatch, mark):
    attempts, original = [], Prover.begin

    def recording(prover, properties, allowances, *others):
        limited = {prop.name for prop in allowances}
        attempts.append((allowances.keys().isdisjoint(properties), "unrelated" in limited))
        assert "unrelated" not in {prop.name for prop in properties}
        return original(prover, properties, allowances, *others)

    monkeypatch.setattr(Prover, "begin", recording)
    monkeypatch.setattr(
        "somac.verify.scheduler.policy_verification.find_faults", lambda *_: AccessResults([], [])
    )
    path = write(tmp_path, {"it": DEFEATED["absent"]}, 'rule "unrelated" for n in plans { n > 0 }')
    path.write_text(path.read_text().replace('"own notes"', f'"own notes" {mark}'))
    policy_verdicts(*loaded(path))
    assert attempts[-1] == (bool(mark), True)


def test_parameters_may_have_defaults_and_wire_names(tmp_path: Path) -> None:
    head = 'on page(by: Order, id: Int = 2, all: Bool = true, age: Int = 1h) [GET "/", user]'
    path = write(tmp_path, {}, f"{head} {{ {DEFEATED['absent']} }}")
    path.write_text(path.read_text() + 'cell type Order { variants { Newest = "newest" } }')
    assert findings(path)[0].startswith("fail: `page`")


CONDITIONS = (
    *("row == ()", "row != ()", "row?.owner == req.user", "row?.owner != req.user", "id > 1"),
    *("row?.owner == name", "notes.has(id)", 'get_status(id) == "open"', "name == req.user"),
)
ACTIONS = (
    *("notes.delete(id)", "forget(id)", 'transition(id, "done")', "owned(req.user, id)"),
    *('return "{row}"', 'return ""', "later purge_own(name, id)", 'publish("e", row)'),
    *("notes.set(id, { id, owner: req.user, text: name })", "totals.set(name, 1)"),
)


def random_statement(rng: Random, depth: int = 2) -> str:
    if not depth:
        return rng.choice(ACTIONS)
    test = rng.choice((" && ", " || ")).join(rng.sample(CONDITIONS, 2))
    inner = random_statement(rng, rng.randrange(depth))
    return rng.choice(
        (
            f'require {test} else 404 "no"',
            f'require {test} else 409 "it is {{row}}"',
            f"if {test} {{ {inner} }}",
            f"if row != () && row.owner == req.user {{ {inner} }}",
            'if row == () || row.owner != req.user { return "" }',
            f"for k{depth} in range(0, 2) {{ {inner} }}",
            f"for x{depth} in {MINE} {{ {inner} }}",
            f'if (try {{ {rng.choice(ACTIONS[:4])} }}).error != () {{ return "" }}',
            "owned(req.user, id)",
            inner,
        )
    )


def random_body(rng: Random) -> str:
    statements = [random_statement(rng) for _ in range(rng.randint(1, 3))]
    return "\n".join(["let row = notes[id]", *statements, 'totals.set("calls", 1)', '"end"'])


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(10))
def test_no_random_handler_that_is_proved_passes_a_check_wrongly(tmp_path: Path, seed: int) -> None:
    """The search ignores the static analysis here, and suspects every handler."""
    rng, proved = Random(seed), {}
    for number in range(20):
        body = {str(number): random_body(rng)}
        results = policy_verdicts(*loaded(write(tmp_path, body)), SearchBudget(0)).results
        proved |= body if all(proof.proved for _, proof in results) else {}
    assert proved
    program, manifest = loaded(write(tmp_path, proved))
    read = HiddenRead(policies_of(program)[0].slot, None, column="")
    checks = [AbsenceCheck(entry, read, entry.root, True) for entry in rights_of(program).entries]
    results = find_faults(program, manifest, checks, PolicyGaps([], [], [], []), SearchBudget(0.5))
    assert not [
        (proved[calls[-1].handler[4:]], fault.sentence) for calls, fault in results.examples
    ]


RULES = """
rule "owners stay" for old -> new in notes where old != () && new != () { new.owner == old.owner }
rule "notes stay" for old -> new in notes { new != () }
rule "notes are opened" for (id, note) in notes { get_status(id) != "draft" }
rule "states have rows" notes.keys |> any(k => "{k}" == _id) || get_status(_id) == "draft"
rule "nothing is done" for (id, note) in notes { get_status(id) != "done" }
rule "reads agree" !totals.has("differs")
"""


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(40))
def test_no_rule_that_is_proved_under_policies_is_violated(tmp_path: Path, seed: int) -> None:
    rng = Random(seed)
    read = rng.choice(("notes.has(id)", "any(notes.keys, k => k == id)", "(row != ())"))
    probe = f'if exists(id) != {read} {{ totals.set("differs", 1) }}\n "end"'
    path = write(tmp_path, {"it": random_body(rng).replace('"end"', probe)}, RULES)
    admits = rng.choice(("false", 'note.text != "secret"', "plans.has(note.text)"))
    path.write_text(path.read_text().replace('contains(caller.roles, "admin")', admits))
    program, manifest = loaded(path)
    proved = {name for name, proof in prove(program, manifest).items() if proof.proved}
    explored = explore(program, manifest, SearchBudget(0.3)).findings
    assert proved.isdisjoint(one.prop for one in explored if one.status == "fail")


@pytest.mark.parametrize("path", [ROOMS, CONDUIT], ids=["rooms", "conduit"])
def test_the_examples_are_proved(path: Path) -> None:
    assert findings(path) == []


@pytest.mark.parametrize(
    "case",
    [x if x is ROOM_CHECKS[0] else pytest.param(x, marks=pytest.mark.soak) for x in ROOM_CHECKS],
)
def test_removing_a_repeated_check_is_no_violation(tmp_path, case):
    mutant = shutil.copytree(ROOMS.parent, tmp_path / "app") / ROOMS.name
    mutant.write_text(ROOMS.read_text().replace(*case[:2]))
    assert findings(mutant) == []


@pytest.fixture
def verify(tmp_path, monkeypatch, capsys, policy_faults_run):
    """Verifies the notes with more code, and returns the exit code and the JSON report."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("somac.verify.scheduler.order.SearchBudget", lambda **_: SearchBudget(0.2))

    def run(body, more=""):
        write(tmp_path, {"it": body}, more)
        code = invoke(["verify", "--thorough", "--json", "main.cell"])
        return code, json.loads(capsys.readouterr().out)

    return run


RULE = 'rule "positive" for total in totals { total > 0 }'


def verdicts(report):
    return {one["demand"]: one.get("verdict") for one in report["rules"] if one.get("demand")}


def test_an_authenticator_is_listed_apart_from_the_declared_bypasses(verify):
    handler = 'on identify(token: String) -> Caller? [authenticate("Token")] { { user: token } }'
    _, report = verify("1", handler)
    [note] = [note for note in report["notes"] if "Notes.identify" in note]
    assert note.startswith("handlers that identify the caller")


def test_the_reported_calls_replay_and_the_limits_are_stated(verify, capsys):
    code, report = verify('totals.set("n", 1)\n' + DEFEATED["absent"], RULE)
    assert code == 1
    assert list(verdicts(report).values()) == ["violated", "enforced", "enforced", "proved"]
    assert [invoke(shlex.split(one)[1:]) for one in report["rules"][0]["calls"]] == [0, 0]
    assert invoke(["run", "--scratch", "main.cell", "try_it", "1", "x"]) == 1  # as the system
    assert "taken" in capsys.readouterr().err
    assert any("`[bypass_policies]`: Notes.exists (main.cell:" in one for one in report["notes"])
    assert any("not verified" in one for one in report["notes"])


def test_the_counterexample_of_a_rule_replays_with_its_user_and_roles(verify, capsys):
    reset = "on reset(req: Request) [role(admin)] { totals.set(req.user, 0) }"
    _, report = verify('totals.set("n", 1)', f"{RULE} {reset}")
    [[call]] = (one["calls"] for one in report["rules"] if one.get("demand") == "positive")
    assert "--user a --role admin" in call
    assert invoke(shlex.split(call)[1:]) == 1
    assert 'rule "positive" violated' in capsys.readouterr().err
    assert "_policy_" not in str(report)


def test_a_rule_that_a_hidden_row_breaks_is_violated(verify):
    _, report = verify('totals.set("n", if exists(id) == notes.has(id) { 1 } else { 0 })', RULE)
    assert verdicts(report)["positive"] == "violated"


def test_a_policy_without_a_proof_fails_only_if_it_requires_one(verify):
    required = 'policy "required" [read, proved] for note in notes { note.owner == caller.user }'
    code, report = verify(
        'if sha256(name) == "0" && !notes.has(id) { totals.set("n", 1) }', required
    )
    own, *_, marked = (one for one in report["rules"] if one.get("demand"))
    assert (code, own["status"], own["verdict"], marked["status"]) == (
        1,
        "pass",
        "enforced",
        "fail",
    )
    assert "may pass a check in `try_it`" in own["hint"]


def test_a_job_need_not_check_again_but_its_own_checks_count(tmp_path: Path) -> None:
    job = 'on tidy(id: Int) { if !notes.has(id) { totals.set("gone", id) } }'
    bodies = {"purge": "later purge(owned(req.user, id).id)", "tidy": "later tidy(id)"}
    [finding] = findings(write(tmp_path, bodies, job))
    assert finding.startswith("fail: `tidy` succeeds")


def test_a_rule_may_rely_on_a_policy_unless_a_handler_bypasses_it(verify):
    rule = 'rule "small" for n in plans { n < 2 } policy "cap" [write] for n in plans { n < 2 }'
    grow = 'on grow(org: String, n: Int) [POST "/grow", user%s] { plans.set(org, n) }'
    code, report = verify("0", rule + grow % "")
    assert (code, verdicts(report)["small"]) == (0, "proved")
    assert "not as the system" in str(report)
    assert verdicts(verify("0", rule + grow % ", bypass_policies")[1])["small"] == "violated"
