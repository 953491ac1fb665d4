"""A query's equalities go into the read policy, so that a page does not read its whole tenant."""

import re
from itertools import product

import pytest
import trio

from somac.check.storage.query_costs import cost_verdicts
from somac.load import load_text
from somac.reports.query_plans import plans_text
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.queries import policies as query_policies
from somart.core.values import Variant
from somart.postgres.store.statements.reader import StatementReader

PROGRAM = """
cell type Plan { variants { Free, Paid } }
cell type Site { org: Int }
cell type Member { role: String }
cell type Ticket { id: Int, org: Int, site: Site, plan: Plan, project: Int?, author: String }
cell A {
    SCALE()
    memory {
        staff: Map<(Int, String), Bool> [persistent, public]
        members: Map<(Int, String), Member> [persistent, public]
        tickets: Map<(Int, Int), Ticket> [persistent]
    }
    POLICIES
    on _is_staff(org: Int, user: String) -> Bool { staff.has((org, user)) }
    on _may_see(row: Ticket, user: String) -> Bool {
        members[(row.org, user)]?.role == "agent" || row.author == user
    }
    on _is_listed(row: Ticket, user: String) -> Bool {
        (staff.keys |> any(k => k[0] == row.org && k[1] == user)) || row.author == user
    }
    on _role(org: Int, user: String) -> String {
        (members[(org, user)] ?? fail(403, "no member")).role
    }
    on _of(rows: List<Ticket>, org: Int) -> List<Ticket> { rows |> filter(t => t.org == org) }
    on fill(rows: List<Ticket>) {
        staff.set((1, "sam"), true)
        members.set((1, "sam"), { role: "agent" })
        for org in [0, 1] { members.set((org, "ann"), { role: "customer" }) }
        for t in rows { tickets.set((t.org, t.id), t) }
    }
    HANDLERS
}
"""
ROWS = [
    {"id": n, "org": n % 2, "site": {"org": n % 2}, "project": n % 2 or None}
    | {"plan": Variant("Plan", "Paid" if n % 2 else "Free"), "author": "ann" if n < 6 else f"u{n}"}
    for n in range(160)
]
AUTHOR = "t.author == caller.user"
STAFF = "staff.has((t.org, caller.user))"
MEMBER = "members[(t.org, caller.user)]"
PAGE = '|> sort_by("id", "desc") |> take(5) |> map(t => t.id)'
OF_ORG = f"tickets.values |> filter(t => t.org == org) {PAGE}"

# In each, Sam sees the tickets of organization 1, and Ann her own.
CASES = [
    (f"{STAFF} || {AUTHOR}", OF_ORG),
    (f"{AUTHOR} || _is_staff(t.org, caller.user)", f"_of(tickets.values, org) {PAGE}"),
    ("_may_see(t, caller.user)", OF_ORG),
    ("_is_listed(t, caller.user)", OF_ORG),
    (f'{AUTHOR} || _role(t.org, caller.user) == "agent"', OF_ORG),
    (f'let role = {MEMBER}?.role\n if role == "agent" {{ true }} else {{ {AUTHOR} }}', OF_ORG),
    (f'match _role(t.org, caller.user) {{ "agent" -> true  _ -> {AUTHOR} }}', OF_ORG),
    (f'"{{t.org}}:{{caller.user}}" == "1:sam" || {AUTHOR}', OF_ORG),
    (f"{MEMBER} != () ; {STAFF} || {AUTHOR}", OF_ORG),
    (
        f"{STAFF} || {AUTHOR}",
        f"tickets.values |> filter(t => t.id >= 0) |> filter(t => org == t.org) {PAGE}",
    ),
    (
        f"{STAFF} || {AUTHOR}",
        f"tickets.values |> filter(t => org < 0 || t.org == org) {PAGE}",
    ),
    (
        f"staff.has((t.site.org, caller.user)) || {AUTHOR}",
        f"tickets.values |> filter(t => t.site.org == org) {PAGE}",
    ),
    (
        f"_is_staff(key[0], caller.user) || {AUTHOR}",
        "tickets.keys |> filter(k => k[0] == org) |> reverse() |> take(5) |> map(k => k[1])",
    ),
    (
        f"_is_staff(if t.plan == Paid {{ 1 }} else {{ 0 }}, caller.user) || {AUTHOR}",
        "let plan = if org == 1 { Paid } else if org == 0 { Free } else { return [] }\n"
        f"tickets.values |> filter(t => t.plan == plan) {PAGE}",
    ),
]
CALLERS = Identity("ann"), Identity("sam"), Identity("eve"), Identity()


def source(policies, handlers):
    declared = (
        f'policy "p{at}" for (key, t) in tickets {{ {policy} }}'
        for at, policy in enumerate(policies.split(" ; "))
    )
    return PROGRAM.replace("POLICIES", "\n".join(declared)).replace("HANDLERS", handlers)


def loaded(policies, handlers):
    text = source(policies, handlers).replace("SCALE()", "")
    return load_text(text, "app.cell").program


def page(caller, orgs):
    rows = (t for t in ROWS[::-1] if t["org"] in orgs)
    return [t["id"] for t in rows if caller.user in (t["author"], t["org"] and "sam")][:5]


async def call(app, caller, *args):
    with call_scope("A", "page", PYTHON, caller) as context:
        return await app.run(app.A, True, app.A.page, [*args]), context


async def check_pages(backend, policies, query, confirmed):
    async with backend.deploy(source(policies, f"on page(org: Int) {{ {query} }}")) as it:
        await it.app.invoke("A", "fill", [ROWS], caller=SYSTEM)
        for caller, org in product(CALLERS, range(3)):
            confirmed.clear()
            result, context = await call(it.app, caller, org)
            assert result == page(caller, [org]), (caller, org)
            assert context.rows_read <= 20, (caller, org)
            assert backend.name != "postgres" or confirmed, (caller, org)


@pytest.fixture
def confirmed(monkeypatch):
    """The runs that have read nothing but the result of their statement."""
    runs, confirm = [], StatementReader.confirm
    monkeypatch.setattr(StatementReader, "confirm", lambda *args: runs.append(confirm(*args)))
    return runs


@pytest.mark.slow
@pytest.mark.parametrize(("policies", "query"), CASES, ids=range(len(CASES)))
@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_a_page_reads_only_the_rows_of_its_caller(backend, policies, query, confirmed):
    trio.run(check_pages, backend, policies, query, confirmed)


@pytest.mark.soak
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_fails_if_a_policy_gets_a_wrong_value(backend, monkeypatch):
    monkeypatch.setattr(query_policies, "partial_row", lambda _: ([], {"org": 0}))
    with pytest.RaisesGroup(AssertionError, flatten_subgroups=True, allow_unwrapped=True):
        trio.run(check_pages, backend, *CASES[0], [])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("field", "test", "orgs_by_operand"),
    [
        ("t.org", "t.org == x", [(1.0, [1]), (1.5, []), (None, [])]),
        ("t.org", "x == () || t.org == x", [(None, [0, 1]), (0, [0]), (1, [1])]),
        ("t.org", "t.org == x || t.org == 1", [(0, [0, 1]), (1, [1])]),
        ("t.org", "t.org == x || t.id >= 0", [(0, [0, 1])]),
        ("t.org", "t.org == idiv(1, x)", [(1, [1])]),
        ("t.project ?? 0", "t.project == x", [(None, [0]), (1, [1]), (1.0, [1])]),
    ],
)
@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_only_a_certain_and_identical_value_is_substituted(backend, field, test, orgs_by_operand):
    policy = f"staff.has(({field}, caller.user)) || {AUTHOR}"
    handler = f"on page(x: Any) {{ tickets.values |> filter(t => {test}) {PAGE} }}"

    async def main():
        async with backend.deploy(source(policy, handler)) as version:
            await version.app.invoke("A", "fill", [ROWS], caller=SYSTEM)
            for caller, (operand, orgs) in product(CALLERS, orgs_by_operand):
                result, _ = await call(version.app, caller, operand)
                assert result == page(caller, orgs), (caller, operand)

    trio.run(main)


def test_explain_and_the_verdicts_know_which_queries_fix_the_tenant():
    handlers = f"""on page(org: Int) {{ {OF_ORG} }}
        on rounded(org: Float) {{ {OF_ORG} }}
        on optional(org: Int?) {{ tickets.values |> filter(t => org == () || t.org == org) {PAGE} }}
    """
    program = loaded("_may_see(t, caller.user)", handlers)
    verdicts = {verdict.name: str(verdict.cost) for verdict in cost_verdicts(program)}
    assert verdicts["page"].startswith("bounded")
    assert verdicts["rounded"].startswith("grows with the rows of tickets with org == org, because")
    assert verdicts["optional"].startswith('grows with the slot tickets, because policy "p0"')
    assert "first 5 rows with org == org and author == caller.user ordered" in plans_text(program)


SCALARS = """
cell type Plan { variants { Free, Paid } }
cell A {
    SCALE()
    memory {
        staff: Map<String, Bool> [persistent, public]
        rows: Map<TYPE_OF_KEY, TYPE> [persistent]
    }
    policy "staff" for (key, row) in rows { staff.has("{TESTED}:{caller.user}") }
    on fill() { staff.set("{VALUE}:ann", true)  rows.set(KEY, VALUE) }
    on page() { let wanted = VALUE  rows.PART |> filter(x => x == wanted) |> map(x => 1) }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize("part", ["values", "keys"])
@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
@pytest.mark.parametrize(
    ("kind", "value"), [("Int", "7"), ("String", 'lowercase("X")'), ("Plan", "Paid")]
)
def test_an_equality_on_a_whole_row_or_key_loses_no_row(backend, kind, value, part):
    is_key = part == "keys"
    words = {"TYPE_OF_KEY": kind if is_key else "Int", "TYPE": kind, "PART": part}
    words |= {"TESTED": "key" if is_key else "row", "KEY": value if is_key else "1", "VALUE": value}
    text = re.sub("|".join(words), lambda word: words[word[0]], SCALARS)

    async def check():
        async with backend.deploy(text) as version:
            await version.app.invoke("A", "fill", caller=SYSTEM)
            assert await version.app.invoke("A", "page", caller=Identity("ann")) == [1]
            assert await version.app.invoke("A", "page", caller=Identity("eve")) == []

    trio.run(check)
