"""A read policy selects indexes like a filter, and the cost verdicts hold at run time."""

from random import Random

import pytest
import trio

from somac.check import check
from somac.check.storage.query_costs import cost_verdicts
from somac.load import load_text
from somac.manifest import Manifest
from somac.reports.query_plans import plans_text
from somart.core.context.call_context import SYSTEM, Identity, call_scope

PROGRAM = """
cell type Doc { id: Int, owner: String, org: Int, size: Int, open: Bool, readers: List<String> }
cell A {
    SCALE(docs)
    memory { docs: Map<(Int, Int), Doc> [persistent]  staff: Map<String, Int> [persistent] }
    policy "p" for (key, d) in docs { POLICY }
    policy "staff is secret" for org in staff { false }
    on _owns(d: Doc, user: String) -> Bool { d.owner == user }
    on _org_of(user: String) -> Int { staff[user] ?? fail(403, "no staff") }
    on _all() -> List<Doc> { docs.values }
    on fill(rows: List<Doc>) {
        staff.set("u1", 2)
        for d in rows { docs.set((d.org, d.id), d) }
    }
    HANDLERS
}
"""
BACKENDS = ("node", "raft", "postgres", "shards")
OWNER = "d.owner == caller.user"
PLANNED = {
    OWNER: lambda d, c: d["owner"] == c.user,
    "d.org == caller.claims.org": lambda d, c: d["org"] == c.claims.get("org"),
    "key[0] == caller.claims.org": lambda d, c: d["org"] == c.claims.get("org"),
    "d.org == _org_of(caller.user)": lambda d, c: (d["org"], c.user) == (2, "u1"),
    "d.open || _owns(d, caller.user)": lambda d, c: d["open"] or d["owner"] == c.user,
    "contains(d.readers, caller.user)": lambda d, c: c.user in d["readers"],
    f'{OWNER} || contains(caller.roles, "admin")': lambda d, c: d["owner"] == c.user or c.roles,
    f"{OWNER} || _org_of(caller.user) == 2": lambda d, c: c.user in (d["owner"], "u1"),
    f"{OWNER} && d.size % 2 == 0": lambda d, c: d["owner"] == c.user and d["size"] % 2 < 1,
}
UNPLANNED = {
    f"{OWNER} && d.size % len(caller.user) == 0": lambda d, c: (
        d["owner"] == c.user and d["size"] % 2 < 1
    )
}
PAGES = {
    "docs.values |> take(3)": lambda rows: rows[:3],
    "docs.keys |> reverse() |> take(2)": lambda rows: [[d["org"], d["id"]] for d in rows[:-3:-1]],
    '_all() |> sort_by("id") |> take(3)': lambda rows: sorted(rows, key=lambda d: d["id"])[:3],
    "docs.values |> filter(d => d.size == 1) |> take(2)": lambda rows: having(rows, size=1)[:2],
    'docs.values |> any(d => d.owner == "u2")': lambda rows: bool(having(rows, owner="u2")),
}
QUERIES = PAGES | {
    "docs.values": list,
    "docs.len": len,
    'docs.values |> sum_by("size")': lambda rows: sum(d["size"] for d in rows),
    "docs.values |> count(d => d.size != 1)": lambda rows: len(rows) - len(having(rows, size=1)),
    "docs.values |> count(d => d.org == 2)": lambda rows: len(having(rows, org=2)),
    "docs.values |> map(d => d.size) |> distinct()": lambda rows: [*{d["size"]: 0 for d in rows}],
    "let n = 0  for d in docs.values { n += 1 }  n": len,
}
CALLERS = [
    Identity("u1", (), {"org": 3}),
    Identity("u2", ("admin",), {"org": "3"}),
    Identity("stranger", (), {}),
    Identity(None, (), {}),
    SYSTEM,
]


def having(rows, **fields):
    return [row for row in rows if fields.items() <= row.items()]


def source(policy, handlers):
    # A shard key pins a query to its range, which gives other verdicts than on one node.
    text = PROGRAM.replace("SCALE(docs)", "SCALE(staff)") if "key[0]" in policy else PROGRAM
    return text.replace("POLICY", policy).replace("HANDLERS", handlers)


def loaded(policy, handlers):
    text = source(policy, handlers).replace("SCALE(docs)", "").replace("SCALE(staff)", "")
    return load_text(text, "app.cell").program


def costs(policy, handlers):
    return {verdict.name: verdict.cost for verdict in cost_verdicts(loaded(policy, handlers))}


def random_rows():
    rng = Random(0)
    return [
        {"id": number, "owner": f"u{rng.randrange(9)}", "org": org, "size": rng.randrange(4)}
        | {"open": rng.random() < 0.05, "readers": [f"u{rng.randrange(9)}"]}
        for org in range(4)
        for number in range(org, 160, 4)
    ]


def combinations():
    """Yield each policy on one backend, and for a soak test on the others."""
    for at, policy in enumerate(PLANNED | UNPLANNED):
        for backend in BACKENDS:
            is_usual = backend == BACKENDS[at % len(BACKENDS)]
            yield pytest.param(backend, policy, marks=() if is_usual else pytest.mark.soak)


@pytest.mark.slow
@pytest.mark.parametrize(("backend", "policy"), list(combinations()), indirect=["backend"])
def test_queries_give_the_visible_rows_within_their_bounds(backend, policy):
    handlers = "\n".join(f"on h{at}() {{ {query} }}" for at, query in enumerate(QUERIES))
    rows, verdicts, admits = random_rows(), costs(policy, handlers), (PLANNED | UNPLANNED)[policy]

    async def check_queries(app, caller):
        visible = [d for d in rows if caller is SYSTEM or (caller.user and admits(d, caller))]
        for at, (query, expected) in enumerate(QUERIES.items()):
            with call_scope("A", f"h{at}", caller=caller) as call:
                result = await app.run(app.A, True, getattr(app.A, f"h{at}"), [])
            assert result == expected(visible), (query, caller)
            cost = verdicts[f"h{at}"]
            keeps_plan = policy.startswith("d.open ||") and " == " in query  # it has its own key
            is_planned = (policy in PLANNED or "d.size == 1" in query) and not keeps_plan
            assert bool(cost.growth) == (query not in PAGES or not is_planned), (query, cost)
            if not cost.growth:
                assert call.rows_read <= cost.rows.constant, (query, caller)
            elif policy in PLANNED and not keeps_plan:
                assert call.rows_read <= 2 * len(visible) + 5, (query, caller)

    async def main():
        async with backend.deploy(source(policy, handlers)) as version:
            await version.app.invoke("A", "fill", [rows], caller=SYSTEM)
            for caller in CALLERS:
                await check_queries(version.app, caller)

    trio.run(main)


def test_a_shared_helper_is_costed_with_the_rights_of_each_caller():
    handlers = """on _sum() -> Int { docs.values |> sum_by("size") }
        on mine() { _sum() }
        on total() [bypass_policies] { _sum() }
        on indirect() { total() }
        on size() [bypass_policies, bounded] { docs.len }
        on _report() { _sum() }
        every 1h { later _report() }"""
    verdicts = {name: str(cost) for name, cost in costs(OWNER, handlers).items()}
    assert verdicts["mine"].startswith("grows with the index entries of docs with owner == caller")
    assert verdicts["size"].startswith("bounded")
    for name in ("total", "indirect", "_report"):
        assert verdicts[name].startswith("grows with the slot docs")


def test_a_page_under_a_policy_without_an_index_is_reported_as_a_scan():
    handlers = """on page() { docs.values |> take(5) }
        on team(org: Int) { docs.values |> filter(d => d.org == org) |> take(5) }"""
    program = loaded("staff.has(d.owner)", handlers)
    [warning] = [one.message for one in check(program, Manifest()) if one.code == "A470"]
    assert "'page' grows with the slot docs, because policy \"p\" selects no index" in warning
    assert "A.team grows with the rows of docs with org == org, because" in plans_text(program)


def test_explain_shows_the_plans_of_a_caller_and_of_the_system():
    text = plans_text(loaded("_owns(d, caller.user)", "on page() { docs.values |> take(5) }"))
    assert "reads the first 5 rows with owner == caller.user\n    using the index of owner" in text
    assert "or as the system, reads the first 5 rows" in text
