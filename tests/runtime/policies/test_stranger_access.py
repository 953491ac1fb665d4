"""`soma verify` shows what a stranger can do around a policy, and says only what it knows."""

import pickle

import pytest

from somac.verify.model_checker.results.json_report import summary
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.scheduler.policy_verification import _with_own_nodes
from somac.verify.search import SearchBudget
from somac.verify.search.counterexamples.replay_node import ReplayNode
from tests.runtime.policies.policy_findings import loaded
from tests.support.policy_verdicts import policy_verdicts

pytestmark = pytest.mark.slow

NOTES = """
cell type Account { is_admin: Bool, reset: String? }
cell type Note { owner: String, title: String, link: String? }
cell Notes [user] {
    memory {
        accounts: Map<String, Account> [persistent]
        notes: Map<Int, Note> [persistent]
    }
    policy "private" [proved] for note in notes { note.owner == caller.user }
    policy "own account" for (name, account) in accounts { name == caller.user }
    on confirm(name: String, token: String) [POST "/accounts", public, bypass_policies] {
        require slice(sha256(token), 0, 8) == "2cf24dba" else 400 "bad link"
        accounts.set(name, { is_admin: false, reset: () })
    }
    on add(req: Request, title: String) [POST "/notes"] {
        require accounts.has(req.user) else 401 "no account"
        notes.set(next_id(), { owner: req.user, title })
    }
    on share(id: Int) [POST "/links"] { notes.set(id, { ...by_id(id), link: uuid() }) }
    on by_id(id: Int) -> Note { notes[id] ?? fail(404, "no such note") }
    %s
}
"""
ACCOUNTS = 'for name in ["ann", "bob"] { accounts.set(name, { is_admin: false }) }'
WRITTEN = f'{ACCOUNTS}  as_user("ann")  add("Plan")  share(1)'
STORED = f'{ACCOUNTS}  notes.set(7, {{ owner: "ann", title: "Plan" }})'
TITLE = "by_id(id).title"
BY_LINK = f'require by_id(id).link == token else 404 "no"\n {TITLE}'


def route(body, params="", notes=""):
    return f'on it(req: Request, id: Int{params}) [POST "/it", bypass_policies{notes}] {{ {body} }}'


@pytest.fixture
def program_with(tmp_path):
    def load(handlers, test=WRITTEN):
        (tmp_path / "soma.toml").write_text('[package]\nname = "notes"\n')
        (tmp_path / "main.cell").write_text(NOTES % handlers + f'test "t" {{ {test} }}')
        return loaded(tmp_path / "main.cell")

    return load


def verdicts_of(program, **options):
    return policy_verdicts(*program, SearchBudget(0.1), **options)


FAULTS = {
    "read": (route(TITLE), WRITTEN, "read"),
    "read of a test's row": (route(TITLE), STORED, "read"),
    "needs an account": (
        route(f"require accounts.has(req.user) else 403 0\n {TITLE}"),
        WRITTEN,
        "read",
    ),
    "absent token": (route(BY_LINK, ", token: String?"), WRITTEN, "read"),
    "ignored token": (route(TITLE, ", token: String"), WRITTEN, "read"),
    "key called code": (route("notes[code]", ", code: Int"), WRITTEN, "read"),
    "delete": (route("notes.delete(id)"), STORED, "delete"),
    "update": (route("notes.set(id, { ...by_id(id), owner: req.user })"), WRITTEN, "update"),
    "insert": (route("notes.set(next_id(), by_id(id))"), WRITTEN, "insert"),
}


@pytest.mark.parametrize(("handler", "test", "operation"), FAULTS.values(), ids=FAULTS)
def test_a_leak_behind_the_sign_up_fails_and_a_foreign_write_fails_strictly(
    program_with, handler, test, operation
):
    verdicts = verdicts_of(program_with(handler, test))
    [access] = verdicts.shown
    assert (access.route.name, access.slot.name, access.operation) == ("it", "notes", operation)
    assert access.calls[0].startswith('# start with the data of the test "t"')
    assert "--user secret" not in str(access.calls)
    finding, proof = verdicts.results[0]
    expected = ("violated", "fail") if operation == "read" else ("enforced", "warning")
    assert (finding.verdict, finding.status) == expected
    assert finding.fails_strict
    assert proof.proved
    assert "soma access --write" in dict(finding.remarks)["fix"]


def test_a_leak_that_a_node_does_not_show_is_only_a_warning(program_with, monkeypatch):
    monkeypatch.setattr(ReplayNode, "response", property(lambda _: None, lambda *_: None), False)
    finding, _ = verdicts_of(program_with(route(TITLE))).results[0]
    assert (finding.verdict, finding.status) == ("enforced", "warning")
    assert "the response does not have that data" in finding.sentence


RESET = 'accounts.set(name, { ...(accounts[name] ?? fail(404, "no")), reset: sha256(uuid()) })'
HARMLESS = {
    "share link": (route(BY_LINK, ", token: String"), WRITTEN),
    "a test's link": (
        route(BY_LINK, ", token: String"),
        STORED.replace('"Plan"', '"Plan", link: "abc"'),
    ),
    "reset": (route(RESET, ", name: String", ", public"), WRITTEN),
    "a test's admin": (
        route(f"require accounts[req.user]?.is_admin == true else 403 0\n {TITLE}"),
        WRITTEN.replace("false", 'name == "bob"'),
    ),
}


@pytest.mark.parametrize(("handler", "test"), HARMLESS.values(), ids=HARMLESS)
def test_a_legitimate_bypass_gets_no_warning(program_with, handler, test):
    verdicts = verdicts_of(program_with(handler, test))
    assert (verdicts.shown, verdicts.warnings) == ([], [])


def test_a_slot_that_the_search_leaves_empty_gets_a_warning(program_with):
    [warning] = verdicts_of(
        program_with(route(TITLE), ACCOUNTS.replace('"ann", "bob"', ""))
    ).warnings
    assert "never stored a row of `accounts` or `notes`" in warning.sentence
    assert not warning.fails_strict


def test_an_intended_access_leaves_the_policy_enforced_with_its_routes(program_with):
    program, manifest = program_with(route(TITLE))
    verdicts = verdicts_of(
        (program, manifest), is_intended=lambda access: access.route.name == "it"
    )
    finding, _ = verdicts.results[0]
    assert (finding.status, finding.extent) == ("pass", "except in `Notes.it`")
    [certified] = summary(VerifyReport(findings=(finding,)))["rules"]
    assert (certified["verdict"], certified["bypassed_by"]) == ("enforced", ["Notes.it"])
    assert certified["proved"] == "hidden rows of `notes` switch off no check"

    [access] = verdicts.shown
    received = _with_own_nodes(pickle.loads(pickle.dumps(access)), program)
    assert received.route is access.route
    assert received.slot is access.slot
