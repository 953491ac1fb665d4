"""`check` warns of policies that ignore the caller, and of loops that skip hidden rows."""

import pytest

from somac.check.access.ignored_callers import ignored_callers
from somac.check.access.partial_loops import partial_loops
from somac.load import load_text
from tests.runtime.policies.policy_diagnostics import reported

PROGRAM = """
cell type Role { variants { Admin, Agent, Guest } }
cell type Member { role: Role, is_admin: Bool }
cell type Note { org: Int, closed: Bool, published: Bool, readers: List<String> }
cell type Hook { id: Int, org: Int, note: Int, owner: String, active: Bool }
cell A [user] {
    memory {
        members: Map<(Int, String), Member> [persistent, public]
        bans: Map<(Int, String), Bool> [persistent, public]
        staff: Map<String, Bool> [persistent, public]
        notes: Map<Int, Note> [persistent]
        hooks: Map<Int, Hook> [persistent]
    }
    policy "notes" [read] for n in notes { n.published || is_member(n.org, caller.user) }
    policy "members write notes" [write] for n in notes { is_member(n.org, caller.user) }
    on is_member(org: Int, user: String) -> Bool { members.has((org, user)) }
    on is_admin(org: Int, user: String) -> Bool { members[(org, user)]?.role == Admin }
    on may_see(h: Hook, user: String) -> Bool {
        if h.owner == user { return true }
        is_member(h.org, h.owner)
    }
    on only_admins(org: Int, user: String) { if !is_admin(org, user) { fail(403, "no") } }
    on of_org(org: Int) -> List<Hook> { hooks.values |> filter(h => h.org == org) }
    on all_of_org(org: Int) -> List<Hook> [bypass_policies] { of_org(org) }
    on send(h: Hook) { later deliver(h.id) [caller] }
    on send_all(rows: List<Hook>) [bypass_policies] { for h in rows { send(h) } }
    on fan_out(org: Int) { for h in of_org(org) { send(h) } }
    on of_user(user: String) { for h in hooks.values |> filter(h => h.owner == user) { send(h) } }
    on deliver(id: Int) [outside] { print(id) }
    on act(req: Request, org: Int, user: String) [POST "/act"MARKS] { BODY }
    POLICIES
}
"""
MEMBER, ADMIN = "is_member(h.org, caller.user)", "is_admin(h.org, caller.user)"
OWN, ROLE = "h.owner == caller.user", 'contains(caller.roles, "admin")'
STAFF = "(members[(h.org, caller.user)]?.role ?? Guest) != Guest"
LOOP = "for h in of_org(org) { send(h) }"


def source(policies, body="1", marks=""):
    """`policies` are conditions on `h`, separated by ";". Each may begin with "annotations:"."""
    parts = (policy.rpartition(":") for policy in policies.split(";"))
    declared = (f'policy "p" {x and f"[{x}]"} for h in hooks {{ {test} }}' for x, _, test in parts)
    text = PROGRAM.replace("POLICIES", "\n".join(declared))
    return text.replace("BODY", body).replace("MARKS", marks)


def program(*parts):
    unit = load_text(source(*parts), "a.cell")
    assert not unit.diagnostics
    return unit.program


@pytest.mark.parametrize(
    "policies",
    [
        "is_member(h.org, h.owner)",
        "notes.has(h.note)",
        "notes[h.note] != ()",
        "notes[h.note]?.org == h.org",
        "let note = notes[h.note]\n note != () && !note.closed",
        "caller.user != () && notes.has(h.note)",
        "h.active && is_member(h.org, h.owner)",
        "members.keys |> any(k => k[0] == h.org && k[1] == h.owner)",
        "contains(notes[h.note]?.readers ?? [], h.owner)",
        "may_see(h, caller.user)",
        f"{OWN} || notes.has(h.note)",
        f"{OWN} || (h.active && is_member(h.org, h.owner))",
        f"{MEMBER}; write: {OWN} || is_admin(h.org, h.owner)",
        f"{MEMBER}; delete: is_admin(h.org, h.owner)",
        f"write: {OWN}; read: notes.has(h.note)",
        f"read: {MEMBER}; write: is_member(h.org, h.owner)",
    ],
)
def test_a_lookup_without_the_caller_is_reported(policies):
    assert len(list(ignored_callers(program(policies)))) == 1


@pytest.mark.parametrize(
    "policies",
    [
        "h.active",
        f"notes.has(h.note) && {MEMBER}",
        "let n = notes[h.note]\n if n == () { false } else { is_member(n.org, caller.user) }",
        "for k in members.keys { if k == (h.org, caller.user) { return true } }\n false",
        f"{MEMBER}; write: notes[h.note]?.closed == false",
        f"{MEMBER}; write: {ADMIN} || !notes[h.note].closed",
        f"{MEMBER}; insert, update: is_member(h.org, h.owner)",
        f"{MEMBER}; delete: !is_admin(h.org, h.owner)",
        f"{MEMBER}; notes.has(h.note)",
        f"{OWN} || (notes.has(h.note) && notes[h.note].published)",
        "notes[h.note]?.published == true",
        "!bans.has((h.org, h.owner))",
        "any_caller: notes.has(h.note)",
    ],
)
def test_a_lookup_that_only_restricts_or_shares_rows_is_not(policies):
    assert not list(ignored_callers(program(policies)))


@pytest.mark.parametrize(
    "case",
    [
        *((policy, LOOP) for policy in (ADMIN, ROLE, STAFF, OWN, f"{ADMIN} || {OWN}", "false")),
        ("staff.has(caller.user)", LOOP),
        ("members[(h.org, caller.user)]?.is_admin == true", LOOP),
        (f"h.active || {ADMIN}", LOOP),
        (ADMIN, "let rows = of_org(org)\n each 10 h in rows { send(h) }"),
        (ADMIN, "of_org(org) |> map(send)"),
        (ADMIN, "send_all(of_org(org))"),
        (ADMIN, "later fan_out(org) [caller]"),
        (ADMIN, "notes.delete(org)\n for id in hooks.keys { hooks.delete(id) }"),
        (ADMIN, "for id in hooks.keys { send(hooks[id]) }"),
        (ADMIN, f'require is_member(org, req.user) else 403 "no"\n {LOOP}'),
        (ADMIN, f"if is_admin(org, req.user) {{ print(1) }}\n {LOOP}"),
        (ROLE, LOOP, ", role(admin, clerk)"),
        (OWN, "of_user(user)"),
        (OWN, "for h in hooks.values { staff.set(h.owner, true) }"),
        (OWN, "for h in of_org(org) { if h.owner != req.user { send(h) } }"),
        (MEMBER, LOOP, ", public"),
        (ADMIN, "for h in of_org(org) { hooks.delete(h.id) }"),
    ],
    ids=str,
)
def test_a_loop_over_hidden_rows_is_reported(case):
    assert partial_loops(program(*case))


@pytest.mark.parametrize(
    "case",
    [
        (MEMBER, LOOP),
        (f"h.active && {MEMBER} && !bans.has((h.org, caller.user))", LOOP),
        ("members[(h.org, caller.user)]?.role != ()", LOOP),
        ("members.keys |> any(k => k[0] == h.org && k[1] == caller.user)", LOOP),
        ("is_member(notes[h.note]?.org ?? 0, caller.user)", LOOP),
        ("h.org == caller.claims.org", LOOP),
        (f"read: {MEMBER}; write: {ADMIN}", LOOP),
        (OWN, "for h in hooks.values |> filter(h => h.active) { send(h) }"),
        (OWN, "for h in of_org(org) { hooks.delete(h.id) }"),
        (f"{ADMIN} || {OWN}", "later of_user(req.user) [caller]"),
        (
            f"{ADMIN} || {OWN}",
            "for h in of_org(org) |> filter(row => row.owner == req.user) { send(h) }",
        ),
        (f"{ADMIN} || {OWN}", "for h in of_org(org) { if h.owner == req.user { send(h) } }"),
        (f"h.active || {ADMIN}", "for h in hooks.values |> filter(h => h.active) { send(h) }"),
        (ROLE, LOOP, ", role(admin)"),
        (ADMIN, "only_admins(org, req.user)\n later fan_out(org) [caller]"),
        (STAFF, f"if !is_admin(org, req.user) {{ return () }}\n {LOOP}"),
        (ADMIN, f'send(hooks[1] ?? fail(404, "no"))\n {LOOP}'),
        (ADMIN, "send_all(all_of_org(org))"),
        (ADMIN, "let n = 0\n for h in of_org(org) { n += 1 }\n notes.delete(n)"),
    ],
    ids=str,
)
def test_a_loop_that_sees_the_rows_it_is_meant_for_is_not(case):
    assert not partial_loops(program(*case))


def test_the_warnings_name_their_cause_and_can_be_accepted():
    [ignored] = reported(source("notes.has(h.note)"))
    assert (ignored.code, "looks up 'notes'" in ignored.message) == ("W128", True)
    [skipping] = reported(source(ADMIN, "fan_out(org)\n fan_out(1)"))
    assert skipping.message.startswith("in a call of 'act', this loop skips the rows of 'hooks'")
    assert reported(source(ADMIN, "fan_out(org)", ", per_user")) == []
