"""A wait is proved to end only if it does for every user who can start the run."""

import pytest

from somac.cli.commands import invoke
from somac.verify.model_checker.results.report import verdict_of
from tests.compiler.verify.workflow_verdicts import termination

__all__ = ["termination"]  # fixtures


pytestmark = pytest.mark.slow

ACCESS = """cell type Claims { org: Int }
cell type Ask { user: String, org: Int }
cell Access [user] {
    memory {
        asks: Map<String, Ask> [persistent]
        approvals: Map<String, Ask> [persistent]
    }
    policy "asks" for a in asks { a.user == caller.user || contains(caller.roles, "admin") }
    policy "approvals" for a in approvals { contains(caller.roles, "admin") || READERS }
    workflow review(id: String) [HEAD] {
        step waiting: until approvals.has(id)
    }
    on ask(req: Request, id: String [min_length(1)]) [PUT "/asks/{id}" GUARD] {
        require !asks.has(id) else 409 "taken"
        asks.set(id, { user: req.user, org: req.claims.org })
        review(id)
    }
    on approve(id: String) [POST "/asks/{id}/approval", role(admin)] {
        approvals.set(id, asks[id] ?? fail(404, "no such ask"))
    }
    MORE
}"""
OWNER = "a.user == caller.user"
TRANSFER = """on transfer(id: String, user: String) [POST "/transfers", role(admin)] {
    asks.set(id, { ...asks[id] ?? fail(404, "no such ask"), user })
}"""
RESTART = 'on again(id: String) [POST "/reviews"] { review(id) }'
AWAITS_AN_ASK = 'on other() [POST "/other", role(admin)] { asks.set("", { user: "boss", org: 0 }) }'


def access(readers="false", head="rows(asks)", guard="", more=""):
    source = ACCESS.replace("READERS", readers).replace("HEAD", head)
    return source.replace("GUARD", guard).replace("MORE", more)


HIDDEN = {
    "for admins": access(),
    "without rows": access(head="public"),
    "another role": access('contains(caller.roles, "staff")', guard=", role(clerk)"),
    "a second starter": access(guard=", role(admin)", head="public", more=RESTART),
    "a new owner": access(OWNER, more=TRANSFER),
    "another row of its slot": access(more=AWAITS_AN_ASK).replace(
        "approvals.has(id)", 'asks.has("")'
    ),
}
VISIBLE = {
    "any user": access("true", head="public").replace('"approvals"', '"approvals" [any_caller]'),
    "started by admins": access(guard=", role(admin)"),
    "owner": access(OWNER),
    "tenant": access("a.org == caller.claims.org"),
    "system": access(head="rows(asks), bypass_policies"),
}


@pytest.mark.parametrize("name", HIDDEN)
def test_a_wait_for_a_row_that_its_user_may_not_see_is_not_proved(termination, name):
    verdict = termination(HIDDEN[name])
    assert verdict_of(verdict) == "inconclusive"
    assert "a run acts as its user" in verdict.message


@pytest.mark.parametrize("name", VISIBLE)
def test_a_wait_for_a_row_that_its_user_sees_is_proved(termination, name):
    verdict = termination(VISIBLE[name])
    assert verdict_of(verdict) == "proved", verdict.message
    needs = dict(verdict.remarks)["needs"]
    assert "`approve`" in needs
    assert "`ask`" not in needs


@pytest.mark.parametrize(("name", "may_park"), [("owner", True), ("system", False)])
def test_a_proof_assumes_that_no_run_loses_access(termination, name, may_park):
    assumed = dict(termination(VISIBLE[name]).remarks).get("assumes", "")
    assert ("lost access to its row in `asks`" in assumed) == may_park


def test_nothing_is_known_about_the_user_of_a_run_that_is_handed_over(termination):
    more = """on assign(id: String, user: String) [POST "/assign", role(admin), bypass_policies] {
        hand_over(id, "review", user, [], { org: 0 })
    }"""
    verdict = termination(access(guard=", role(admin)", more=more))
    assert verdict_of(verdict) == "inconclusive"
    assert "a run acts as its user" in verdict.message


LEAVING = """cell Billing [user] {
    memory {
        members: Map<String, Bool> [persistent, public]
        subs: Map<Int, Int> [persistent]
        seats: Map<Int, Int> [persistent]
        bills: Map<Int, Bool> [persistent, public]
    }
    policy "subs" for sub in subs { members.has(caller.user) }
    policy "seats" for seat in seats { members.has(caller.user) }
    rule "every bill has its seat" for has_seat in bills { has_seat }
    workflow billing(id: Int) [HEAD] {
        step looking: let has_seat = look(id) [tries forever]
        bills.set(id, has_seat && seats.has(id))
    }
    on look(id: Int) -> Bool [outside] { seats.has(id) }
    on subscribe(req: Request, id: Int) [POST "/subs/{id}"] {
        members.set(req.user, true)
        subs.set(id, 0)
        seats.set(id, 0)
        billing(id)
    }
    on leave(req: Request) [DELETE "/members"] { members.delete(req.user) }
}"""


@pytest.mark.parametrize(("head", "parks"), [("rows(subs)", True), ("public", False)])
def test_the_search_parks_a_run_as_a_node_does(head, parks, tmp_path, capsys):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (tmp_path / "app.cell").write_text(LEAVING.replace("HEAD", head))
    assert invoke(["verify", str(tmp_path / "app.cell"), "--thorough"]) == (0 if parks else 1)
    assert ("every bill has its seat (violated" in capsys.readouterr().out) != parks
