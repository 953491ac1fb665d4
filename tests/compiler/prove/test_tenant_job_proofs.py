"""A job within a tenant does not see the rows of others, so a proof cannot rely on them."""

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover import prove

PROGRAM = """cell type Part { org: Int, stock: Int }
cell Stock [user] {
    memory {
        orgs: Map<Int, String>
        parts: Map<Int, Part> [tenant(org)]
        marks: Map<(Int, Int), Int> [tenant(_key[0])]
        unused: Map<Int, Bool> [public]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "fixed" [write] for owner in orgs { false }
    rule "unused" for (id, _) in unused { !parts.has(id) }
    rule "stock" for part in parts { part.stock >= 0 }
    rule "marks" for mark in marks { mark >= 0 }

    on ping() [GET "/ping"] { 1 }
    every 1d { later _add(1) [OPTION]  later _tidy(1) [OPTION]  later _mark(1) [OPTION] }
    on _add(id: Int) { if !unused.has(id) { parts.set(id, { org: 1, stock: 1 }) } }
    on _tidy(id: Int) { if !parts.has(id) { unused.set(id, true) } }
    on _mark(id: Int) { marks.set((id, id), (marks[(id, id)] ?? 0) + 1) }
}"""


@pytest.mark.slow
@pytest.mark.parametrize(("option", "is_proved"), [("public", True), ("tenant 2", False)])
def test_a_check_of_absence_holds_only_for_the_system(option, is_proved):
    outcomes = prove(load_text(PROGRAM.replace("OPTION", option)).program, Manifest())
    proved = {name for name in ("unused", "stock", "marks") if outcomes[name].obstacle is None}
    assert proved == {"stock", "marks"} | ({"unused"} if is_proved else set())
