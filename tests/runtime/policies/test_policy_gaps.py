"""`soma verify` finds missed webhooks, self-granted access and leaks, but not what is intended."""

import shlex

import pytest

from somac.check import check
from somac.cli.commands import invoke
from somac.verify.search import SearchBudget
from tests.runtime.policies.policy_findings import findings, loaded
from tests.support.policy_verdicts import policy_verdicts

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("policy_faults_run")]

MANIFEST = """[package]
name = "teams"
[webhooks.pay]
scheme = "github"
secret = "env:PAY"
"""
TEAMS = """
cell type Doc { team: String, title: String, cents: Int }
cell Teams {
    memory {
        members: Map<(String, String), Bool> [persistent]
        docs: Map<Int, Doc> [persistent]
        board: Map<String, String> [persistent]
    }
    policy "teams" [proved] for d in docs { members.has((d.team, caller.user)) }
    on appoint(team: String, who: String) [POST "/members", role(admin), bypass_policies] {
        members.set((team, who), true)
    }
    on add(doc: Doc) [POST "/docs", user] { docs.set(next_id(), doc) }
    on by_id(id: Int) -> Doc { docs[id] ?? fail(404, "no such document") }
    on peek(id: Int) -> Doc [bypass_policies] { by_id(id) }
    MORE
}
"""
IT = 'on it(req: Request, id: Int, name: String) [POST "/it", user%s] { %s }'
JOIN, BYPASS = "members.set((name, req.user), true)", ", bypass_policies"
CLOSED = 'policy "closed" for m in members { false }'
BOARD = 'on news() [GET "/news", public] { board.values |> take(9) }'
HOOK = 'on paid(id: Int) [POST "/paid", signed(pay)%s] { %s }'
SETTLE = "if docs.has(id) { docs.delete(id) }"
LISTED = 'policy "secret" for (k, v) in board { contains(caller.roles, "mod") }' + (
    'on ban(who: String) [POST "/ban", role(mod)] { board.set(who, who) }'
)
GRANTS, SHOWS = "grant themselves the right to read", "data from a hidden row of `docs`, through"
FAULTS = {
    "webhook": (HOOK % ("", SETTLE), "fail", "changes that are now lost"),
    "join": (IT % ("", JOIN), "fail", GRANTS),
    "bypass": (IT % ("", "peek(id).title"), "fail", f"{SHOWS} `[bypass_policies]` on `peek`"),
    "copy": (IT % ("", "board.set(name, by_id(id).title)") + BOARD, "fail", f"{SHOWS} `board`"),
    "webhook's job": (
        HOOK % ("", "later end(id)") + f"on end(id: Int) {{ {SETTLE} }}",
        "fail",
        "`end`",
    ),
    "ban list": (
        LISTED
        + IT % ("", 'require !any(board.values, v => v == req.user) else 403 "no" by_id(id)'),
        "fail",
        "a row of `board` is hidden",
    ),
    "join under a bypass": (CLOSED + IT % (BYPASS, JOIN), "warning", GRANTS),
    "join by an own row": (
        'policy "own" for (k, m) in members { k[1] == caller.user }' + IT % ("", JOIN),
        "warning",
        GRANTS,
    ),
    "sum": (IT % (BYPASS, 'docs.values |> sum_by("cents")'), "fail", SHOWS),
    "error": (IT % ("", 'fail(409, "it is {peek(id).title}")'), "fail", SHOWS),
    "timer": (
        "every 1h { for d in docs.values { board.set(d.team, d.title) } }" + BOARD,
        "fail",
        SHOWS,
    ),
    "key": (
        IT % ("", 'board.set(by_id(id).title, "")') + BOARD.replace("values", "keys"),
        "fail",
        SHOWS,
    ),
    "two writes": (
        'on it(doc: Doc) [POST "/it", user] { add(doc) board.set("last", doc.title) }' + BOARD,
        "fail",
        SHOWS,
    ),
}
INTENDED = (
    HOOK % (BYPASS, SETTLE)
    + """
    on invite(req: Request, team: String, who: String) [POST "/invite", user] {
        require members.has((team, req.user)) else 403 "not a member"
        members.set((team, who), true)
    }
    on found(req: Request, team: String) [POST "/teams", user] {
        require !any(members.keys, k => k[0] == team) else 409 "taken"
        members.set((team, req.user), true)
    }
    on share(id: Int) [POST "/links", user] { by_id(id)  board.set(uuid(), "{id}") }
    on follow(link: String) [GET "/links/{link}", public] { peek(to_int(board[link] ?? "0") ?? 0) }
    on is_taken(id: Int) [GET "/taken", user, bypass_policies] { docs.has(id) }
    on audit(id: Int) [GET "/audit", role(admin)] { peek(id) }
"""
)


def write(folder, more):
    (folder / "soma.toml").write_text(MANIFEST)
    (folder / "main.cell").write_text(TEAMS.replace("MORE", more))
    return folder / "main.cell"


@pytest.mark.parametrize(
    "name",
    [pytest.param(x, marks=pytest.mark.soak) if at > 3 else x for at, x in enumerate(FAULTS)],
)
def test_a_fault_is_reported_with_calls_that_replay(name, tmp_path, monkeypatch, capsys):
    more, status, text = FAULTS[name]
    monkeypatch.chdir(tmp_path)
    program = loaded(write(tmp_path, more))
    results = policy_verdicts(*program, SearchBudget(0.25)).results
    [finding] = (found for found, _ in results if found.status != "pass")
    assert finding.status == status
    assert text in finding.sentence
    assert any(one.code == "W129" for one in check(*program)) == ("is hidden" in finding.sentence)
    if all(call.startswith("soma run") for call in finding.calls):
        for call in finding.calls:
            capsys.readouterr()
            assert invoke(shlex.split(call)[1:]) == 0 or name == "error"
        output = "".join(capsys.readouterr())
        assert SHOWS not in text or "secret" in output or "7919" in output


def test_invitations_share_links_and_guarded_bypasses_are_not_reported(tmp_path):
    assert findings(write(tmp_path, INTENDED), SearchBudget(0.5)) == []


@pytest.mark.parametrize(("audience", "code"), [("", 1), ("[row docs[id]]", 0)])
def test_a_job_ends_a_state_only_if_it_keeps_the_right_to_its_row(tmp_path, capsys, audience, code):
    more = f"""state flow [rows(docs)] {{ initial: new  new -> paying -> paid }}
        on pay(id: Int) [POST "/pay", user] {{
            transition(id, "paying")
            later settle(id) {audience}
        }}
        on settle(id: Int) {{ transition(id, "paid") }}"""
    path = write(tmp_path, more)
    (tmp_path / "soma.toml").write_text(MANIFEST + '[verify.flow]\neventually = ["paid"]\n')
    assert invoke(["verify", "--strict", str(path)]) == code
    assert ("may lose access" in "".join(capsys.readouterr())) == bool(code)


def test_a_check_without_a_proof_is_one_note_for_all_its_policies(tmp_path, capsys):
    more = """policy "titled" [read] for d in docs { d.title != "" }
        on pin(id: Int) [POST "/pins", user] { later note(docs.has(id)) }
        on note(exists: Bool) { print(exists) }"""
    assert invoke(["verify", str(write(tmp_path, more))]) == 0
    page = capsys.readouterr().out
    assert page.count("→ hidden rows of `docs` may switch off a check") == 1
    assert "0 warnings" in page


def test_a_hint_about_a_whole_call_is_at_its_handler(tmp_path, capsys):
    more = """on find(id: Int) -> String? { docs[id]?.title ?? board["default"] }
        on mine(id: Int) -> String? [GET "/mine", user]
        {
            find(id)
        }"""
    path = write(tmp_path, more)
    invoke(["verify", str(path), "--full"])
    line = path.read_text().partition("on mine")[0].count("\n") + 1
    assert f"in `mine` ({path}:{line})" in capsys.readouterr().out
