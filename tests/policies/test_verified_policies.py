"""`soma verify` proves correct handlers, finds faulty ones, and never does both.

See design/verifier.md.
"""

from __future__ import annotations

import json
import shlex
import shutil
from pathlib import Path
from random import Random

import pytest
from policy_programs import CONDUIT, ROOMS
from test_removed_checks import CONDUIT_CHECKS, ROOM_CHECKS

from somac.check import check
from somac.cli.commands import invoke
from somac.cli.compile_pipeline import read
from somac.explore import SearchBudget, explore
from somac.explore.access_search import find_attempts
from somac.frontend.diagnostics import Severity
from somac.frontend.program import Program
from somac.manifest import Manifest
from somac.prove.access import AccessProver
from somac.reports.policy_verdicts import policy_verdicts
from somac.resolve.policies import policies_of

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
CORRECT = {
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
}
FAULTY = {
    "search": f"notes.values |> filter(x => x.owner == req.user || !{WORDS})",
    "get": "notes[id]",
    "has": "notes.has(id)",
    "absent": 'require !notes.has(id) else 409 "taken"',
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
    "copy": 'totals.set("notes", notes.len)',
    "status": "get_status(id)",
    "targets": "valid_transitions(id)",
    "transition": 'transition(id, "done")',
    "forget": "forget(id)",
    "error": LOADED + 'require note.owner == req.user else 403 "it says {note.text}"',
    "read_in_error": 'require id < 0 else 409 "it is {notes[id]}"',
    "event": 'publish("read", notes[id])',
    "request": LOADED + 'http_post("http://localhost/", note)\n owned(req.user, id)',
    "job": "later purge(id)",
    "job_argument": "later purge_own(req.user, notes.len)",
    "weak_check": "let x = notes[id]\n if x == () || x.owner == name { return 0 }\n x.id",
    "no_return": "let x = notes[id]\n if x == () || x.owner != req.user { print(id) }\n x",
    "returns_row": "let x = notes[id]\n if x == () || x.owner != req.user { return x }\n ()",
    "after_bypass": "if exists(id) { notes[id] } else { () }",
}
IN_CI = ("absent", "total", "mass_assignment", "status", "error", "job", "weak_check")


def write(folder: Path, bodies: dict[str, str], more: str = "") -> Path:
    head = 'on try_{0}(req: Request, id: Int, name: String) [POST "/{0}", user]'
    handlers = [f"{head.format(name)} {{\n{body}\n}}" for name, body in bodies.items()]
    (folder / "soma.toml").write_text('[package]\nname = "notes"\nedition = "2028"\n')
    (folder / "main.cell").write_text(NOTES.replace("HANDLERS", "\n".join([*handlers, more])))
    return folder / "main.cell"


def loaded(path: Path) -> tuple[Program, Manifest]:
    unit = read(str(path))
    assert unit is not None
    found = check(unit.program, unit.manifest)
    assert not [one.message for one in found if one.severity is Severity.ERROR]
    return unit.program, unit.manifest


def obstacles(program: Program, manifest: Manifest) -> dict[int, str]:
    proofs = AccessProver(program, manifest).prove(range(len(policies_of(program))), False)
    return {at: one.obstacle.message for at, one in proofs.items() if one.obstacle}


def test_correct_handlers_are_proved_and_the_runtime_agrees(tmp_path: Path) -> None:
    guarded = 'on everything() [GET "/all", role(admin)] { notes.values }'
    program, manifest = loaded(write(tmp_path, CORRECT, guarded))
    assert not find_attempts(program, manifest, (), SearchBudget(0.5)).examples
    assert not obstacles(program, manifest)


@pytest.mark.parametrize(
    "name", [x if x in IN_CI else pytest.param(x, marks=pytest.mark.soak) for x in FAULTY]
)
def test_a_faulty_handler_is_found_and_not_proved(tmp_path: Path, name: str) -> None:
    program, manifest = loaded(write(tmp_path, {name: FAULTY[name]}))
    unproved = obstacles(program, manifest)
    assert unproved
    found = find_attempts(program, manifest, unproved, SearchBudget(0.15)).examples
    assert found
    assert found.keys() <= unproved.keys()
    handlers = {one.calls[-1].handler for some in found.values() for one in some}
    assert ("purge" if name == "job" else f"try_{name}") in handlers


def test_parameters_may_have_defaults_and_wire_names(tmp_path: Path) -> None:
    head = 'on page(by: Order, most: Int = 2, all: Bool = true, age: Int = 1h) [GET "/", user]'
    path = write(tmp_path, {}, head + " { notes.values |> take(most) }")
    path.write_text(path.read_text() + 'cell type Order { variants { Newest = "newest" } }')
    program, manifest = loaded(path)
    assert obstacles(program, manifest) == {0: "`page` may attempt a forbidden access"}
    assert find_attempts(program, manifest, [0], SearchBudget(0.15)).examples.keys() == {0}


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


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(10))
def test_no_random_handler_that_is_proved_attempts_anything(tmp_path: Path, seed: int) -> None:
    rng, proved = Random(seed), {}
    for number in range(20):
        statements = [random_statement(rng) for _ in range(rng.randint(1, 3))]
        body = {str(number): "\n".join(["let row = notes[id]", *statements, '"end"'])}
        if not obstacles(*loaded(write(tmp_path, body))):
            proved |= body
    assert proved
    assert not find_attempts(*loaded(write(tmp_path, proved)), (), SearchBudget(0.5)).examples


@pytest.mark.parametrize("path", [ROOMS, CONDUIT], ids=["rooms", "conduit"])
def test_the_examples_are_proved_without_their_rules(path: Path) -> None:
    assert not obstacles(*loaded(path))


CULPRITS = """show agenda remove set_role book remove reschedule set_role remove_room confirm
    add_room invite invite update update remove remove_comment"""
CHECKS = [*((ROOMS, *x[:2]) for x in ROOM_CHECKS), *((CONDUIT, *x[:2]) for x in CONDUIT_CHECKS)]
MUTANTS = [
    pytest.param(*one, name, id=f"{at}-{name}", marks=() if at in (0, 15) else pytest.mark.soak)
    for at, (one, name) in enumerate(zip(CHECKS, CULPRITS.split(), strict=True))
]


@pytest.mark.parametrize(("path", "old", "new", "culprit"), MUTANTS)
def test_a_removed_check_names_the_handler(tmp_path, path, old, new, culprit):
    mutant = shutil.copytree(path.parent, tmp_path / "app") / path.name
    mutant.write_text(path.read_text().replace(old, new))
    results = policy_verdicts(*loaded(mutant)).results
    violated = [(found, proof) for found, proof in results if found.verdict == "violated"]
    assert not any(proof.proved for _, proof in violated)
    named = [found for found, _ in violated if f"`{culprit}`" in found.sentence]
    assert named, [found.sentence for found, _ in results]
    assert len({shlex.split(one)[3] for one in named[0].calls if "--user" in one}) > 1


@pytest.fixture
def verify(tmp_path, monkeypatch, capsys):
    """Verifies the notes with more code, and returns the exit code and the JSON report."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setattr("somac.reports.policy_verdicts.SearchBudget", lambda: SearchBudget(0.15))
    monkeypatch.setattr(
        "somac.explore.explore", lambda p, m, _, prior: explore(p, m, SearchBudget(0.2), prior)
    )

    def run(body, more=""):
        write(tmp_path, {"it": body}, more)
        return invoke(["verify", "--json", "main.cell"]), json.loads(capsys.readouterr().out)

    return run


RULE = 'rule "positive" for total in totals { total > 0 }'


def verdicts(report):
    return {one["demand"]: one.get("verdict") for one in report["rules"] if one.get("demand")}


def test_the_reported_calls_replay_and_the_limits_are_stated(verify, capsys):
    code, report = verify('totals.set("n", 1)\n' + FAULTY["overwrite"], RULE)
    assert code == 1
    assert list(verdicts(report).values()) == ["violated", "proved", "proved", "proved"]
    assert [invoke(shlex.split(one)[1:]) for one in report["rules"][0]["calls"]] == [0, 1]
    assert "a policy of 'notes' rejects this write" in capsys.readouterr().err
    assert any("`[bypass_policies]`: Notes.exists (main.cell:" in one for one in report["notes"])
    assert any("do not cover" in one for one in report["notes"])


def test_the_counterexample_of_a_rule_replays_with_its_user_and_roles(verify):
    reset = "on reset(req: Request) [role(admin)] { totals.set(req.user, 0) }"
    _, report = verify('totals.set("n", 1)', f"{RULE} {reset}")
    [[call]] = (one["calls"] for one in report["rules"] if one.get("demand") == "positive")
    assert "--user a --role admin" in call
    assert invoke(shlex.split(call)[1:]) == 0
    assert "_policy_" not in str(report)


def test_a_rule_that_a_hidden_row_breaks_is_violated(verify):
    _, report = verify('totals.set("n", if exists(id) == notes.has(id) { 1 } else { 0 })', RULE)
    assert verdicts(report)["positive"] == "violated"


def test_a_policy_without_a_proof_fails_only_if_it_requires_one(verify):
    required = 'policy "required" [read, proved] for note in notes { note.owner == caller.user }'
    code, report = verify('if sha256(name) == "0" { totals.set("n", notes.len) }', required)
    own, *_, marked = (one for one in report["rules"] if one.get("demand"))
    assert (code, own["status"], own["verdict"], marked["status"]) == (
        1,
        "warning",
        "enforced",
        "fail",
    )
    assert "no call of `try_it` changed any" in json.dumps(own)


def test_the_hint_names_a_job_that_does_not_check_again(tmp_path: Path) -> None:
    head = 'on remove(req: Request, id: Int) [DELETE "/{id}", user]'
    path = write(tmp_path, {}, head + " { later purge(owned(req.user, id).id) }")
    assert obstacles(*loaded(path)) == {
        0: "`purge` may lack its own access check, or `remove` may attempt a forbidden access"
    }
