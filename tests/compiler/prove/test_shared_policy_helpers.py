"""A helper that both a handler and the policy of its slot call is not recursive."""

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove

PROGRAM = """cell Teams [user] {
    memory {
        admins: Map<(Int, String), Bool> [persistent]
        owners: Map<Int, String> [persistent, public]
    }
    on is_member(org: Int, user: String) -> Bool { admins.has((org, user)) }
    policy "members read" [read] for (key, row) in admins { is_member(key[0], caller.user) }
    policy "anyone writes" [write] for row in admins { true }
    rule "owner" for (id, owner) in owners { admins[(id, owner)] == true }

    on create(req: Request) [POST "/teams", bypass_policies] {
        let id = next_id()
        owners.set(id, req.user)
        admins.set((id, req.user), true)
    }
    on enter(req: Request, org: Int) [POST "/members"] {
        require !is_member(CHECKED, req.user) else 409 "a member already"
        admins.set((org, req.user), false)
    }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(("checked", "is_proved"), [("org", True), ("org + 1", False)])
def test_its_check_counts_in_a_proof(checked, is_proved):
    program = load_text(PROGRAM.replace("CHECKED", checked)).program
    assert (prove(program, Manifest())["owner"].obstacle is None) == is_proved
