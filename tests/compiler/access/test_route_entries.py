"""A route gets a line exactly if it does more than the policies allow."""

import pytest

from somac.manifest import Manifest
from somac.prove.access.table import access_table
from somac.prove.smt.solver import Solver
from tests.compiler.access.tables import route_lines, table_of, teams
from tests.support.programs import load_program

MEMBER = 'require is_member(org, req.user) else 404 "none"\n'
OWN = "docs.values |> filter(d => d.org == org)"
READS, DELETES = ["read docs: outsider"], ["delete docs: outsider", "delete remarks: outsider"]
TOUCH = 'on touch(id: Int) { docs.set(id, { ...doc(id), text: "" }) }'
TOUCHES = ["read, update docs: outsider"]


def route(code, others="", marks="user, bypass_policies"):
    params = "req: Request, org: Int, id: Int, token: String?"
    return teams(f'on r({params}) [POST "/r", {marks}] {{ {code} }}\n{others}')


@pytest.mark.parametrize(
    "code",
    [
        OWN,
        "let rows = docs.values\n rows |> filter(d => d.org == org) |> map(d => d.text)",
        'docs.values |> sort_by("id") |> filter(d => d.org == org) |> take(3)',
        'docs.values |> text_search("a", "text") |> filter(d => d.org == org)',
        "everything() |> filter(d => d.org == org)",
        "docs.values |> count(d => d.org == org)",
        "docs.values |> find(d => d.org == org)",
        "for d in docs.values { if d.org == org { print(d) } }",
        "for d in docs.values { if d.org != org { continue }\n print(d) }",
        'let d = doc(id)\n require d.org == org else 404 "no doc {id}"\n d',
        'let d = docs.values |> find(d => d.id == id)\n require d?.org == org else 404 "no"\n d',
    ],
)
def test_a_read_needs_its_check(code):
    helper = "on everything() -> List<Doc> { docs.values }"
    assert route_lines(route(MEMBER + code, helper)) == []
    assert route_lines(route(code, helper)) == READS


@pytest.mark.parametrize(
    "code",
    [
        "docs.len",
        "docs.has(id)",
        "docs.values |> map(d => d.text)",
        "docs.values |> filter(d => d.org == org || d.id == id)",
        "docs.values |> all(d => d.org == org)",
        "docs.values |> filter(d => { print(d)\n d.org == org })",
        "let rows = docs.values\n print(rows)\n rows |> filter(d => d.org == org)",
        "let rows = docs.values\n return [1] |> map(n => rows)",
        "for d in docs.values { if d.org == org { print(1) } else { print(d) } }",
        'let d = doc(id)\n require d.org == org else 403 "{d.text} is not yours"',
        'require false else 409 "{docs[id]?.text}"',
        'for n in range(0, id) { require n < 3 else 409 "{docs[n]?.text}" }',
        "let n = 0\n while n < 3 { print(docs[id])\n n += 1 }",
    ],
)
def test_a_check_of_the_callers_tenant_does_not_cover_other_rows(code):
    assert route_lines(route(MEMBER + code)) == READS


@pytest.mark.parametrize("loop", ["for", "each 10"])
def test_a_loop_deletes_the_rows_that_it_has_selected(loop):
    code = f"{loop} d in {OWN} {{ docs.delete(d.id) }}"
    assert route_lines(route(MEMBER + code)) == []
    assert route_lines(route(code)) == ["read, delete docs: outsider", DELETES[1]]


def test_an_id_that_a_client_can_change_is_not_the_key():
    forge = 'on forge(id: Int, to: Int) [PUT "/f", user] { docs.set(id, { ...doc(id), id: to }) }'
    assert route_lines(route(f"{MEMBER} for d in {OWN} {{ docs.delete(d.id) }}", forge)) == DELETES


def test_a_batch_stays_committed_if_a_later_check_fails():
    code = 'each 1 n in [id] { docs.delete(n) }\n require false else 403 "no"'
    assert route_lines(route(code)) == DELETES


def test_a_cascade_exceeds_a_stricter_policy():
    policy = """policy "authors" [delete, except_cascade] for r in remarks {
        r.author == caller.user || is_admin(r.org, caller.user) }"""
    assert route_lines(route("docs.delete(id)", marks="user")) == []
    lines = route_lines(route("docs.delete(id)", policy, "user"))
    assert lines == ["delete remarks: Member (depending on docs.org)"]


LATER_WORK = {
    "job": ("later work(id) [caller]", "on work(id: Int) [bypass_policies] { touch(id) }"),
    "job of the system": (
        "work(id)",
        "on work(id: Int) [bypass_policies] { later touch(id) [caller] }",
    ),
    "callback": (
        "later send(id) [caller]",
        """on send(id: Int) [outside] { 1 }
        on send_done(id: Int, result: Int) [bypass_policies] { touch(id) }""",
    ),
    "repeating job": (
        "later work(id, 0) [caller]",
        """on work(id: Int, round: Int) [bypass_policies] {
            if round > 5 { touch(id) } else { later work(id, round + 1) [caller] } }""",
    ),
    "run": (
        "work(uuid(), id)",
        """workflow work(name: String, id: Int) [bypass_policies, public] {
            step resting: sleep 1h
            step waiting: until board.has(1)
            step touching: touch(id) }""",
    ),
}


@pytest.mark.parametrize("name", LATER_WORK)
def test_later_work_counts_for_the_route_that_starts_it(name):
    start, work = LATER_WORK[name]
    assert route_lines(route(f"doc(id)\n {start}", f"{work}\n{TOUCH}", "user")) == []
    assert route_lines(route(start, f"{work}\n{TOUCH}", "user")) == TOUCHES


def test_a_job_may_find_another_tenants_row_under_a_key_that_clients_choose():
    start, work = LATER_WORK["job"]
    put = 'on put(d: Doc) [PUT "/docs", user] { docs.set(d.id, d) }'
    assert route_lines(route(f"doc(id)\n {start}", f"{work}\n{TOUCH}\n{put}", "user")) == TOUCHES


def test_a_repeating_job_may_move_on_to_other_rows():
    work = "on work(id: Int) [bypass_policies] { touch(id)\n later work(id + 1) [caller] }"
    code = "doc(id)\n later work(id) [caller]"
    lines = route_lines(route(code, f"{work}\n{TOUCH}", "user"))
    assert lines == ["read, update docs: outsider (undecided)"]


@pytest.mark.parametrize(
    ("test", "marks", "who"),
    [
        ("d.open", "public", "anonymous (if open)"),
        ("token != () && d.code == token", "public", "anonymous (knows docs.code)"),
        ('d.code == sha256(token ?? "")', "public", "anonymous (knows docs.code)"),
        ('d.code == (req.headers["x-key"] ?? "")', "public", "anonymous (knows docs.code)"),
        ("d.code == token", "public", "anonymous"),
        ('(d.code ?? "") == token', "public", "anonymous"),
        ('check_password(token ?? "", d.code)', "public", "anonymous (knows a password)"),
        ("d.author == req.user", "user", "outsider (own author)"),
        ("true", "role(staff)", "outsider (role staff)"),
        ('contains(req.roles, "staff")', "user", "outsider (role staff)"),
        ("req.claims.audits == d.org", "user", "outsider (claim audits)"),
    ],
)
def test_an_entry_says_what_it_requires(test, marks, who):
    code = f'let d = doc(id)\n require {test} else 404 "none"\n d'
    assert route_lines(route(code, marks=f"{marks}, bypass_policies")) == [f"read docs: {who}"]


LINKS = """memory { links: Map<String, Link> [persistent] }
policy "nobody" for link in links { false }"""


@pytest.mark.parametrize(
    ("test", "condition"),
    [
        ("link.doc == id", "for this row"),
        ("link.expiry > now_ms()", "depending on links.expiry"),
        ("link.doc == d.org", "for its org"),
        ('orgs[d.org]?.name == "open"', "if orgs.name is open"),
        ("token == KEY", "depending on KEY"),
        ("len(d.text) < 9", "depending on text"),
    ],
)
def test_each_check_of_a_shared_link_is_a_condition(test, condition):
    code = f"""let link = links[token ?? fail(404, "none")] ?? fail(404, "none")
    let d = doc(id)\n require {test} else 404 "none"\n d"""
    types = "setting KEY: String\ncell type Link { doc: Int, expiry: Int }"
    lines = route_lines(types + route(code, LINKS, "public, bypass_policies"))
    assert lines[0] == f"read docs: anonymous (knows a key of links; {condition})"


def test_a_variable_keeps_its_scan_when_the_query_runs_again_under_the_policies():
    helpers = f"""on own(org: Int) -> List<Doc> {{ {OWN} }}
    on every_one(org: Int) -> List<Doc> [bypass_policies] {{ own(org) }}"""
    code = "let rows = every_one(org)\n let visible = own(org)\n return { rows, visible }"
    assert route_lines(route(code, helpers, "user")) == READS


def test_a_filter_can_test_the_membership():
    assert route_lines(route("docs.values |> filter(d => is_member(d.org, req.user))")) == []


@pytest.mark.parametrize(
    "loop", ["for (i, d) in enumerate(docs.values) {", 'for d in docs.values { board.set(1, "")\n']
)
def test_a_loop_under_the_policies_changes_no_other_route(loop):
    start, work = LATER_WORK["job"]
    other = f'on s() [PUT "/s", user] {{ {loop} docs.set(d.id, {{ ...d, open: true }}) }} }}'
    assert route_lines(route(f"doc(id)\n {start}", f"{work}\n{TOUCH}\n{other}", "user")) == []


def test_a_webhook_needs_its_signature():
    program = load_program(route("doc(id)", marks="signed(github), bypass_policies"))
    (grant,) = access_table(program, Manifest()).grants("A.r", "docs", "read")
    assert str(grant) == "anonymous (signed)"


def test_founding_a_tenant_differs_from_joining_one():
    join = "members.set((key, req.user), Admin)"
    create = f'let key = next_id()\n orgs.set(key, {{ name: "" }})\n {join}'
    assert route_lines(route(create)) == ["insert members: founder", "insert orgs: founder"]
    assert route_lines(route(f"let key = org\n {join}")) == [
        "insert members: outsider (own _key[1])",
        "update members: Member (own _key[1])",
    ]


def test_a_transition_updates_its_row():
    machine = "state life [rows(docs)] { initial: draft  draft -> sent }"
    assert route_lines(route('transition(id, "sent")', machine)) == ["update docs: outsider"]
    assert route_lines(route("get_status(id)", machine)) == READS


@pytest.mark.parametrize(
    ("code", "target"),
    [
        ("board.set(1, title(id))", "board"),
        ('let text = token ?? ""\n add(req, org, text, true)\n board.set(1, text)', "board"),
        ('publish("news", title(id)) [public]', "a public event"),
        ('publish("news", doc(id)) [row docs[id]]', None),
        ('later title(id) [unique "t", public]', "a public job"),
        ('later title(id) [unique "t", caller]', None),
        ('doc(id)\n board.set(1, "{docs.len} documents")', None),
    ],
)
def test_protected_values_that_become_public(code, target):
    source = route(code, "on title(id: Int) -> String { doc(id).text }", "user")
    assert route_lines(source) == ([f"copy to {target} docs: anonymous"] if target else [])


def test_recursion_under_a_bypass_is_undecided():
    helper = "on climb(id: Int, n: Int) { if n > 0 { climb(id, n - 1) } else { docs[id] } }"
    assert route_lines(route("climb(id, 3)", helper)) == ["read docs: user (undecided)"]


def test_a_solver_that_gives_up_excludes_nothing(monkeypatch):
    monkeypatch.setattr(Solver, "check", lambda *_: "unknown")
    table = table_of(route(MEMBER + OWN))
    assert [*map(str, table.grants("A.r", "docs", "read"))] == ["user (undecided)"]
    assert [*map(str, table.grants("", "docs", "read"))] == ["anonymous (undecided)"]
