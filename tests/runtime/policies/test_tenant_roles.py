"""`tenant(org, roles(…))` and `admits(…)`: who may do what, the plans, and the diagnostics."""

import re
from itertools import product

import pytest
import trio

from somac.formatter import format_text
from somac.load import load_text
from somac.lsp.indexer import build_symbol_index
from somac.reports.query_plans import plans_text
from somart import SomaError
from somart.core.context.call_context import SYSTEM, Identity
from tests.runtime.policies.policy_diagnostics import reported
from tests.runtime.rules.rule_backends import BACKENDS

PROGRAM = """
cell type Role { variants { Admin Member Customer Contractor Guest } }
cell type Job { org: Int, customer: String, contractor: String, step: Int }
cell A [user] {
    SCALE(jobs)
    memory {
        orgs: Map<Int, String>
        members: Map<(Int, String), Role> [tenant(_key[0], roles(Admin))]
        jobs: Map<Int, Job> [tenant(org, roles(Admin, Member))]
        prices: Map<(Int, Int), Int> [tenant(_key[0], roles(Admin), except_cascade)]
    }
    tenant org in orgs { members[(org, caller.user)] }
    policy "fixed" [write] for name in orgs { false }
    policy "assigned" [write] for role in members { false }
    policy "own jobs" [read, insert, admits(Customer)] for j in jobs { j.customer == caller.user }
    policy "given jobs" [read, admits(Contractor)] for j in jobs { j.contractor == caller.user }
    policy "one step" [update, admits(Contractor)] for old -> new in jobs {
        let next = old.step + 1
        new.step == next
    }
    policy "small steps" [write] for j in jobs { j.step < 9 }
    policy "listed prices" [read, admits(Customer, Member)] for price in prices { price > 0 }

    on enrol(org: Int, user: String, role: Role) { members.set((org, user), role) }
    on put(id: Int, job: Job) [PUT "/jobs/{id}"] { jobs.set(id, job) }
    on remove(id: Int) [DELETE "/jobs/{id}"] { jobs.delete(id) }
    on listed(org: Int) [GET "/jobs", bounded] {
        jobs.values |> filter(j => j.org == org) |> take(9)
    }
    on set_price(org: Int, price: Int) [PUT "/prices"] { prices.set((org, price), price) }
    on price_of(org: Int, id: Int) [GET "/prices"] { prices[(org, id)] }
}
"""
CHECKABLE = PROGRAM.replace("SCALE(jobs)", "")
ROLES = ["Admin", "Member", "Customer", "Contractor", "Guest"]


def rights(role, is_own):
    """Return what a role may do with a job of its tenant."""
    if role in ("Admin", "Member"):
        return {"read", "insert", "step", "jump", "delete"}
    own_rights = {"Customer": {"read", "insert"}, "Contractor": {"read", "step"}}
    return own_rights.get(role, set()) if is_own else set()


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_each_role_has_exactly_its_rights(backend):
    async def scenario():
        async with backend.deploy(PROGRAM) as version:

            async def do(caller, handler, *args):
                try:
                    result = await version.app.invoke("A", handler, [*args], caller=caller)
                except SomaError as error:
                    assert error.status == 403  # noqa: PT017
                    return False
                return result is None or bool(result)

            for role, org, is_own in product(ROLES, (1, 2), (True, False)):
                caller, name = Identity(role), role if is_own else "other"
                job = {"org": org, "customer": name, "contractor": name, "step": 0}
                await do(SYSTEM, "enrol", 1, role, role)
                attempts = {
                    "read": ("listed", org),
                    "step": ("put", 1, job | {"step": 1}),
                    "jump": ("put", 1, job | {"step": 5}),
                    "too far": ("put", 1, job | {"step": 9}),
                    "delete": ("remove", 1),
                    "insert": ("put", 2, job),
                }
                granted = set()
                for right, call in attempts.items():
                    await do(SYSTEM, "put", 1, job)
                    granted |= {right} if await do(caller, *call) else set()
                assert granted == (rights(role, is_own) if org == 1 else set()), (role, org, is_own)
                for key in (1, 2):
                    await do(SYSTEM, "remove", key)
            assert [await do(Identity(x), "set_price", 1, 5) for x in ROLES[:2]] == [True, False]
            prices = [
                await version.app.invoke("A", "price_of", [1, 5], caller=Identity(x)) for x in ROLES
            ]
            assert prices == [5, 5, 5, None, None]

    trio.run(scenario)


def test_an_outsider_reads_by_an_index_of_their_own():
    assert reported(CHECKABLE) == []
    program = load_text(CHECKABLE, "a.cell").program
    assert "customer == caller.user" in plans_text(program)


def test_an_editor_finds_exactly_the_written_names():
    source = CHECKABLE.replace("price in prices { price > 0 }", "p in prices { p > 0 }")
    mentions = build_symbol_index(load_text(source, "a.cell").program).mentions
    for name in ("Member", "Customer", "p"):
        starts = {x.start for symbol in mentions if symbol.name == name for x in mentions[symbol]}
        assert starts == {word.start() for word in re.finditer(rf"\b{name}\b", source)}


def test_roles_are_formatted_like_other_arguments():
    formatted = format_text(CHECKABLE.replace("roles(Admin, Member)", "roles (Admin,Member)")).text
    assert "[tenant(org, roles(Admin, Member))]" in formatted
    assert '"given jobs" [read, admits(Contractor)]' in formatted


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("org, roles(Admin, Member)", "org", "is not limited to some roles"),
        ("_key[0], roles(Admin))", "_key[0])", "'members' is open to every role"),
        ("Admin, Member)", "Admin, Member), custom_policies", "only the policies of 'jobs' decide"),
        ("Admin, Member)", "Admin, Membr)", "Membr"),
        ("Admin, Member)", 'Admin, "member")', "String"),
        ("[read, admits(Contractor)]", "[admits(Contractor)]", "does not say what"),
        ("[read, admits(Contractor)]", "[read, admits]", "names no role"),
        ("[read, admits(Contractor)]", "[read, admits(Member)]", "Member already uses all rows"),
        ("tenant org in orgs { members[(org, caller.user)] }", "", "has no tenant"),
        ("[update, admits", "[write, admits", "an old or a new row"),
        ("{ members[(org, caller.user)] }", "{ members.has((org, caller.user)) }", "Bool"),
        ('"assigned" [write]', '"assigned" [write, admits(Guest)]', "its roles could write"),
    ],
)
def test_a_mistake_is_an_error(old, new, problem):
    assert old in CHECKABLE
    messages = [item.message for item in reported(CHECKABLE.replace(old, new))]
    assert any(problem in message for message in messages), messages


def test_a_check_that_a_role_cannot_see_is_an_error():
    check = "{ require !prices.has((job.org, 0)) else 409\n jobs.set(id, job) }"
    (error,) = reported(CHECKABLE.replace("{ jobs.set(id, job) }", check))
    assert "prices" in error.message


def test_a_cascade_does_not_delete_what_the_roles_protect():
    fees = "fees: Map<Int, Fee> [tenant(org, roles(ROLES)), references(job -> jobs, cascade)]"
    source = CHECKABLE.replace("    }\n    tenant", f"{fees}\n}}\ntenant")
    source += "cell type Fee { org: Int, job: Int }"
    assert [item.code for item in reported(source.replace("ROLES", "Admin"))] == ["W124"]
    assert reported(source.replace("ROLES", "Admin, Member")) == []


@pytest.mark.slow
def test_the_access_table_reports_a_further_role(soma_on, tmp_path):
    soma_on(CHECKABLE, "access", "--write")
    assert soma_on(CHECKABLE, "access", "--check").code == 0
    for old, new in (
        ("Admin, Member)", "Admin, Member, Guest)"),
        ("Customer)]", "Customer, Guest)]"),
    ):
        result = soma_on(CHECKABLE.replace(old, new), "access", "--check")
        assert (result.code, "jobs" in result.out) == (1, True), result
    assert soma_on(CHECKABLE.replace("Admin, Member)", "Admin)"), "access", "--check").code == 0


@pytest.mark.slow
def test_the_access_table_has_a_copy_that_another_role_can_read(soma_on):
    source = """cell type Role { variants { Admin Customer } }
    cell type Note { org: Int, text: String }
    cell A [user] {
        memory {
            orgs: Map<Int, String>
            members: Map<(Int, String), Role> [tenant(_key[0])]
            notes: Map<Int, Note> [tenant(org, roles(Admin))]
            titles: Map<Int, Note> [tenant(org)]
        }
        tenant org in orgs { members[(org, caller.user)] }
        policy "fixed" [write] for name in orgs { false }
        policy "assigned" [write] for role in members { false }
        on put(id: Int, note: Note) [PUT "/notes/{id}"] { notes.set(id, note) }
        on announce(id: Int) [PUT "/titles/{id}"] {
            let note = notes[id] ?? fail(404, "none")
            titles.set(id, { org: note.org, text: note.text })
        }
    }"""
    assert "copy notes to titles: text" in soma_on(source, "access").out
    for_admins = source.replace("[tenant(org)]", "[tenant(org, roles(Admin))]")
    assert "copy notes" not in soma_on(for_admins, "access").out


@pytest.mark.slow
def test_the_search_finds_a_check_that_a_role_cannot_see(soma_on, policy_faults_run):
    source = """cell type Role { variants { Admin Customer } }
    cell A [user] {
        memory {
            orgs: Map<Int, String>
            members: Map<(Int, String), Role> [tenant(_key[0], roles(Admin, Customer))]
            bans: Map<(Int, String), Bool> [tenant(_key[0], roles(Admin))]
            posts: Map<Int, Int> [tenant(_value, roles(Admin, Customer))]
        }
        tenant org in orgs { members[(org, caller.user)] }
        policy "fixed" [write] for name in orgs { false }
        policy "assigned" [write] for role in members { false }
        on ban(org: Int, user: String) [PUT "/bans"] { bans.set((org, user), true) }
        on post(req: Request, org: Int) [POST "/posts"] {
            require !bans.has((org, req.user)) else 403 "banned"
            posts.set(next_id(), org)
        }
    }
    test "a ban" {
        orgs.set(1, "a")
        members.set((1, "ann"), Admin)
        members.set((1, "cat"), Customer)
        as_user("ann")
        ban(1, "cat")
        as_user("cat")
        post(1)
    }"""
    assert '✗ policy "only Admin use bans"' in soma_on(source, "verify").out
    own = 'policy "own" [read, admits(Customer)] for (key, b) in bans { key[1] == caller.user }'
    assert "✗" not in soma_on(source.replace("on ban", f"{own}\non ban"), "verify").out
