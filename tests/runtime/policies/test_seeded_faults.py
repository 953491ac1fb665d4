"""Three programs state each permission once. Each seeded fault is reported or harmless."""

import re
import shutil
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from somac.check import check
from somac.cli.commands import invoke
from somac.verify.search import SearchBudget, access_search
from tests.runtime.policies.policy_findings import findings, loaded
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow


class Subject(NamedTuple):
    """A program. After `setup`, `row` is private to the current user and contains "Plan".

    The other fields are the edits that seed a fault: a pattern and its replacement.
    """

    folder: Path
    setup: str
    row: str
    absent: dict[str, str]
    hidden_check: dict[str, str]
    open_membership: dict[str, str]


def policy(name):
    return rf'(?s)policy "{name}.*?\}}\n'


HERE = Path(__file__).parent
SUBJECTS = {
    "chat": Subject(
        HERE / "chat",
        'as_user("ann")  let id = Chat.create("Plan", true)',
        "channels[id]",
        {
            policy("private"): 'policy "p" [read, public] for c in channels'
            " { c.owner == caller.user || c.deputy == caller.user }"
        },
        {
            r" && !bans.has\(.*?\)\)": "",
            r"(?=messages.set)": 'require !bans.has((channel, req.user)) else 403 "banned"\n',
        },
        {policy("members see"): "", policy("owners invite"): ""},
    ),
    "folders": Subject(
        HERE / "folders",
        'as_user("ann")  let id = Drive.create("Plan")',
        "folders[id]",
        {
            policy("folders are"): 'policy "p" [read, public] for f in folders'
            " { f.owner == caller.user || f.reviewer == caller.user }"
        },
        {policy("a hold"): "", r"(?=notes.delete)": 'require !holds.has(id) else 409 "held"\n'},
        {policy("owners share"): ""},
    ),
    "helpdesk": Subject(
        ROOT / "examples/helpdesk",
        'as_user(Users.signup({ email: "a@example.com", password: "12345678" }).id)\n'
        'let id = Tickets.create(Orgs.create({ name: "A" }).id, { title: "Plan" }).id',
        "tickets[id]",
        {
            policy("a ticket is"): 'policy "p" [read, write, public] for t in tickets'
            " { t.author == caller.user || t.assignee == caller.user }",
            r"tenant\(org\)": "tenant(org, custom_policies)",
        },
        {r"(?=members.set\(\(org, user)": 'require !Users.is_superuser(user) else 409 "staff"\n'},
        {
            r"tenant\(_key\[0\]\)": "no_tenant",
            policy("owners manage"): "",
            r".*their own role.*": "",
        }
        | {r"let seats = by_id\(org\).seats": "let seats = FREE_SEATS"},
    ),
}
each_subject = pytest.mark.parametrize(
    "name", [x if x == "chat" else pytest.param(x, marks=pytest.mark.soak) for x in SUBJECTS]
)


@pytest.fixture(autouse=True)
def _own_adapters(monkeypatch):
    """Keep the Python module of a copied help desk apart from that of the example."""
    monkeypatch.delitem(sys.modules, "adapters", raising=False)
    monkeypatch.setattr(sys, "path", [*sys.path])
    yield
    sys.modules.pop("adapters", None)


def seeded(folder, name, edits, more=""):
    shutil.copytree(SUBJECTS[name].folder, folder, dirs_exist_ok=True)
    for pattern, replacement in edits.items():
        [path] = (x for x in folder.rglob("*.cell") if re.search(pattern, x.read_text()))
        path.write_text(re.sub(pattern, replacement, path.read_text(), count=1))
    main = folder / "main.cell"
    main.write_text(main.read_text().replace("use lib::tests\n", "") + more)
    return main


def codes(path):
    return [diagnostic.code for diagnostic in check(*loaded(path))]


@pytest.mark.parametrize("name", ["chat", "folders"])  # `test_helpdesk.py` has the third.
def test_the_program_has_no_warning_and_is_proved(name, capsys):
    path = SUBJECTS[name].folder / "main.cell"
    assert codes(path) == []
    assert invoke(["verify", "--strict", str(path)]) == 0
    assert "⚠" not in capsys.readouterr().out


CARELESS = """
cell Seeded [local] {
    on order(id: Int) [POST "/seeded", user] { later report(id) [unique "report"] }
    on report(id: Int) { ROW }
    on outcome() [GET "/seeded", user] { "{job_status("report")}" }
    on spread(id: Int) [POST "/spread", user] { later tell("{ROW}") }
    on tell(text: String) { publish("told", text) }
    on peek(id: Int) [GET "/peek", public] { "{ROW}" }
}
test "seeded faults" {
    SETUP
    Seeded.order(id)
    advance_clock(0)
    assert contains(Seeded.outcome(), "Plan") && contains(Seeded.peek(id), "Plan")
    as_user(STRANGER)
    assert !contains(Seeded.outcome(), "Plan")
    as_user(())
    assert !contains(Seeded.peek(id), "Plan")
}
"""


@pytest.mark.usefixtures("policy_faults_run")
@pytest.mark.parametrize("name", SUBJECTS)
def test_job_results_and_absent_fields_leak_nothing_and_events_are_reported(name, tmp_path):
    subject = SUBJECTS[name]
    more = CARELESS.replace("ROW", subject.row).replace("SETUP", subject.setup)
    signup = 'Users.signup({ email: "eve@example.com", password: "12345678" }).id'
    more = more.replace("STRANGER", signup if name == "helpdesk" else '"eve"')
    path = seeded(tmp_path, name, subject.absent, more)
    warned = [one.span.line for one in check(*loaded(path)) if one.code == "W257"]
    assert any("publish" in path.read_text().splitlines()[line - 1] for line in warned)
    assert invoke(["test", str(path)]) == 0


@pytest.mark.parametrize(
    ("name", "is_short"),
    [
        ("chat", False),  # Only the long search reaches this one.
        pytest.param("folders", True, marks=pytest.mark.soak),
        ("helpdesk", True),  # Only an argument from a stored row reaches this one.
        pytest.param("helpdesk", False, marks=pytest.mark.soak),
    ],
)
def test_a_check_that_a_policy_switches_off_is_reported(name, is_short, tmp_path):
    path = seeded(tmp_path, name, SUBJECTS[name].hidden_check)
    assert "W129" in codes(path)
    budget = SearchBudget(is_short=is_short)
    assert any("is hidden" in finding for finding in findings(path, budget))


@each_subject
def test_an_open_membership_is_reported(name, tmp_path):
    path = seeded(tmp_path, name, SUBJECTS[name].open_membership)
    assert "W123" in codes(path)
    reported = findings(path, SearchBudget(is_short=True))
    assert any("grant themselves" in finding for finding in reported)


ACCOUNTS = """
cell Teams {
    memory {
        accounts: Map<String, String> [persistent]
        members: Map<(Int, String), Bool> [persistent]
        plans: Map<Int, String> [persistent]
    }
    policy "for members" for (id, plan) in plans { members.has((id, caller.user)) }
    on signup(name: String) [POST "/signup", public] {
        require !contains(accounts.values, name) else 409 "taken"
        accounts.set(uuid(), name)
    }
    on start(req: Request) [POST "/plans", user] {
        require accounts.has(req.user) else 403 "no account"
        let id = next_id()
        members.set((id, req.user), true)
        plans.set(id, "Plan")
    }
    on add(req: Request, id: Int, name: String) [POST "/members", user] {
        require accounts.has(req.user) else 403 "no account"
        require members.keys |> any(k => k[0] == id) else 404 "no team"
        let user = (accounts.keys |> find(k => accounts[k] == name)) ?? fail(404, "no account")
        members.set((id, user), false)
    }
}
"""


def test_a_new_account_names_itself_to_gain_access(tmp_path, monkeypatch):
    def idle(search, _):
        search._world.meter.work += 1_000

    monkeypatch.setattr(access_search._Search, "_walk", idle)  # Luck would suffice here.
    (tmp_path / "soma.toml").write_text('[package]\nname = "teams"\n')
    (tmp_path / "main.cell").write_text(ACCOUNTS)
    reported = findings(tmp_path / "main.cell")
    assert any(re.search("`add` lets user .* grant themselves", finding) for finding in reported)
