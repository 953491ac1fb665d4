"""Searches, intersections, totals under policies and scans for substrings, on every backend.

They give the results of naive evaluation, and read only the rows that matter.
"""

from functools import cache
from itertools import product
from random import Random

import pytest
import trio

from somac.plan import policy_filters
from somart import App, SomaError
from somart.core.backends.tables.indexes import TableIndex
from somart.core.backends.tables.intersection import IntersectedEntries
from somart.core.base import limits
from somart.core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from somart.core.queries import execution, policies
from somart.core.storage.index_ranges import IndexRange
from somart.core.storage.rows import TableEntry
from somart.core.txn.slots.slot import Slot
from somart.core.txn.transaction import CURRENT
from somart.core.values import search_words
from somart.postgres.store.administration import index_maintenance
from somart.postgres.store.administration.index_maintenance import IndexMaintenance
from somart.postgres.store.administration.maintenance import Maintenance
from somart.postgres.store.cached import narrowed_ranges
from tests.runtime.policies.read_programs import naive
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Post {
    id: Int, org: Int, owner: String, title: String, body: String?, tags: List<String>, size: Int
    DEFAULTED
}
cell A {
    SCALE(posts)
    memory {
        posts: Map<Int, Post> [persistent]
        tenant: Map<Int, Post> [persistent]
        shared: Map<String, Post> [persistent]
        owned: Map<Int, Post> [persistent]
        fragile: Map<Int, Post> [persistent]
        eager: Map<Int, Post> [persistent]
        fresh: Map<Int, Post> [persistent, ttl(1h)]
        members: Map<(Int, String), Bool> [persistent]
        labels: Map<(Int, String), Bool> [persistent]
        labelled: Map<(String, Int), Bool> [persistent]
    }
    policy "tenant" for p in tenant { p.org == caller.claims.org }
    policy "fresh" for p in fresh { p.org == caller.claims.org }
    policy "shared" for p in shared { members.has((p.org, caller.user)) || p.owner == caller.user }
    policy "owned" for p in owned {
        p.org == _org_of(caller.user) || contains(caller.roles, "admin")
    }
    policy "fragile" for p in fragile { let share = idiv(9, p.size)  p.owner == caller.user }
    policy "eager" for p in eager { let org = _org_of(caller.user)  p.owner == caller.user }
    on _org_of(user: String) -> Int { if user == "ann" { 1 } else { fail(403, "unknown") } }
    on fill(rows: List<Post>) {
        members.set((1, "ann"), true)
        for p in rows {
            posts.set(p.id, p)  tenant.set(p.id, p)  shared.set("{p.id}", p)
            owned.set(p.id, p)  fragile.set(p.id, p)  eager.set(p.id, p)  fresh.set(p.id, p)
            for tag in p.tags { labels.set((p.id, tag), true)  labelled.set((tag, p.id), true) }
        }
    }
    HANDLERS
}
"""
IDS = "|> map(p => p.id)"
NEWEST = f'|> sort_by("id", "desc") |> take(4) {IDS}'
ALL_TAGS = "tags |> all(t => contains(p.tags, t))"
WORDS = 'split(lowercase(p.title), " ")'
SEARCHES = (
    f'posts.values |> text_search(q, "title", "body") {IDS}',
    f'tenant.values |> text_search(q, "title", "body") |> drop(1) |> take(3) {IDS}',
    'tenant.values |> text_search(q, "title", "body") |> len()',
    f'shared.values |> filter(p => p.org == n) |> text_search(q, "tags", p => p.title) {NEWEST}',
    f'posts.values |> text_search(q, "title", "body") |> filter(p => p.size > n) {IDS}',
    'posts.values |> text_search(q, "title", "body") |> agg("owner", "size:sum")',
    f'posts.values |> text_search(q, "id", p => tenant[p.id]?.title) |> take(5) {IDS}',
    f"posts.values |> filter(p => {WORDS} |> any(w => starts_with(w, q))) {NEWEST}",
    f"posts.values |> count(p => {WORDS} |> any(w => starts_with(w, q)))",
    f'posts.values |> filter(p => {WORDS} |> any(w => starts_with(w, q))) |> sum_by("size")',
    f"posts.values |> count(p => tags |> all(t => {WORDS} |> any(w => starts_with(w, t))))",
    f'posts.values |> count(p => any({WORDS}, w => starts_with(w, q)) && contains({WORDS}, "ink"))',
)
INTERSECTIONS = (
    f"posts.values |> filter(p => {ALL_TAGS}) {NEWEST}",
    f'posts.values |> filter(p => {ALL_TAGS}) |> sort_by("id") |> take(40) {IDS}',
    f"tenant.values |> count(p => {ALL_TAGS})",
    f'shared.values |> filter(p => p.size == n && contains(p.tags, "red") && {ALL_TAGS}) {IDS}',
    f'posts.values |> filter(p => contains(p.tags, "red") && contains(p.tags, q)) {IDS}',
    f"posts.values |> filter(p => tags |> all(t => labels.has((p.id, t)))) {NEWEST}",
    "posts.values |> count(p => tags |> all(t => labelled.has((t, p.id))))",
    'posts.values |> count(p => tags |> all(t => t == "red" || labels.has((p.id, t))))',
)
TOTALS = (
    "[tenant.len, shared.len, owned.len, fragile.len, eager.len, fresh.len]",
    'tenant.values |> agg("owner", "size:sum")',
    'tenant.values |> agg("owner", "count")',
    "tenant.values |> map(p => p.owner) |> distinct()",
    "shared.values |> count(p => p.org == n)",
    'shared.values |> filter(p => p.org == n) |> sum_by("size")',
    "tenant.values |> count(p => p.org == n && p.size != 2)",
    'owned.values |> agg("org", "size:max")',
)
SCANS = (
    f"posts.values |> filter(p => contains(lowercase(p.title), lowercase(q))) {NEWEST}",
    'shared.values |> count(p => contains(p.title, q) || ends_with(p.body ?? "", q))',
    f"tenant.values |> filter(p => n == 0 || contains(lowercase(p.title), q)) {IDS}",
    "posts.values |> count(p => !contains(p.title, q))",
    "posts.values |> count(p => contains(p.note, q))",
    "posts.values |> count(p => idiv(9, p.size) > 0 && contains(p.title, q))",
)
WRITES = (
    """for t in drop(tags, 1) { labels.set((n, t), true) }
    let ids = posts.values |> filter(p => tags |> all(t => labels.has((p.id, t)))) |> map(p => p.id)
    fail(409, "{ids}")""",
    f"""posts.set(n, {{ ...(posts[n] ?? fail(404, "none")), title: q, tags }})
    let ids = posts.values |> filter(p => {ALL_TAGS}) |> text_search(q, "title", "body") {IDS}
    fail(409, "{{ids}}")""",
)
BODIES = (*SEARCHES, *INTERSECTIONS, *TOTALS, *SCANS, *WRITES)

LONG = "x" * 300
VOCABULARY = [
    "Ink",
    "inkjet",
    "Invoice",
    "Café",
    "東京都",
    "京都",
    'a"b',
    "\u212aelvin",
    LONG,
    "Ωmega",
]
TAGS = ["red", "odd", "even", "rare", LONG + "a", LONG + "b"]
QUERIES = ["in", "the ink", "THE cafe in", "都", "京都 the", 'a"b', "kel", "ωm", "", "none", "rare"]
CALLERS = [
    SYSTEM,
    Identity("ann", (), {"org": 1}),
    Identity("bob", ("admin",), {"org": "1"}),
    Identity("ann", ("admin",), {}),
    Identity("bob", (), {"org": 2}),
]
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 9))]


def posts(count, seed=0):
    rng = Random(seed)

    def post(number):
        tags = ["red", "odd" if number % 2 else "even"]
        tags += [tag for tag in TAGS[1:] if rng.random() < 0.06]
        title = " ".join(["The", *rng.sample(VOCABULARY, rng.randrange(3))])
        row = {"id": number, "org": number % 3, "owner": rng.choice(["ann", "bob"]), "title": title}
        return row | {"body": rng.choice([None, *VOCABULARY]), "tags": tags, "size": number % 4}

    return list(map(post, range(count)))


def calls(seed):
    rng = Random(seed)
    fixed = [["red", "rare"], ["odd", "even"], ["red", "odd"], [], ["th", "in"], TAGS[-2:]]
    lists = [*fixed, *(rng.sample(TAGS, rng.randrange(1, 4)) for _ in QUERIES)]
    callers = rng.sample(CALLERS, len(CALLERS)) * len(QUERIES)
    return [
        (caller, [query, tags, at % 3])
        for at, (caller, query, tags) in enumerate(zip(callers, QUERIES, lists, strict=False))
    ]


def program(bodies):
    """Return a program. Without `bodies`, it is an earlier version that has no indexes."""
    parameters = "q: String, tags: List<String>, n: Int"
    handlers = (f"on h{at}({parameters}) {{\n{body}\n}}" for at, body in enumerate(bodies))
    source = PROGRAM.replace("DEFAULTED", 'note: String = "none yet"' if bodies else "")
    return source.replace("HANDLERS", "\n".join(handlers))


async def outcomes(app, bodies, seed):
    results = []
    for (at, body), (caller, args) in product(enumerate(bodies), calls(seed)):
        try:
            results.append((body, args, await app.invoke("A", f"h{at}", args, caller=caller)))
        except SomaError as error:
            results.append((body, args, (error.status, error.message)))
    return results


@cache
def expected(bodies, seed):
    async def main():
        await app.invoke("A", "fill", [posts(150, seed)], caller=SYSTEM)
        return await outcomes(app, bodies, seed)

    source = naive(program(bodies)).replace("SCALE(posts)", "")
    for slot in ("tenant", "shared", "owned", "fragile", "eager", "fresh"):
        source = source.replace(f"{slot}.len", f"len([{slot}.values][0])")
    with App(compiled(source)) as app:
        assert not app.A.posts.local.indexes
        return trio.run(main)


def for_backend(backend, source):
    # With `shard`, no handler has a statement.
    return source.replace("SCALE(posts)", "SCALE()") if backend.name == "postgres" else source


async def planned(backend, bodies, seed=0, upgrades=False):
    """Return the outcomes. If it `upgrades`, an earlier version has stored the rows."""
    rows, source = posts(150, seed), for_backend(backend, program(bodies))
    if upgrades:
        async with backend.deploy(for_backend(backend, program(()))) as version:
            await version.app.invoke("A", "fill", [rows], caller=SYSTEM)
    async with backend.deploy(source) as version:
        if not upgrades:
            await version.app.invoke("A", "fill", [rows], caller=SYSTEM)
        return await outcomes(version.app, bodies, seed)


def assert_equal(actual, wanted):
    for outcome, naive_outcome in zip(actual, wanted, strict=True):
        assert outcome == naive_outcome


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_compiled_equals_naive(backend, seed):
    assert_equal(trio.run(planned, backend, BODIES, seed), expected(BODIES, seed))


@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_compiled_equals_naive_in_small_pages(backend, monkeypatch):
    wanted = expected(BODIES, 0)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 16)
    assert_equal(trio.run(planned, backend, BODIES), wanted)


@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_compiled_equals_naive_while_the_indexes_are_built(backend, monkeypatch):
    wanted, started = expected(BODIES, 0), set()
    build_some, index_page = TableIndex.build_some, IndexMaintenance._index_page

    def build_one_page(index):
        if index not in started:
            started.add(index)
            build_some(index)
        return False

    async def index_one_page(maintenance, table, index, stored):
        if (table, index) not in started:
            started.add((table, index))
            await index_page(maintenance, table, index, stored)
        return False

    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 100)
    monkeypatch.setattr(TableIndex, "build_some", build_one_page)
    monkeypatch.setattr(IndexMaintenance, "_index_page", index_one_page)
    monkeypatch.setattr(index_maintenance, "_PAGE", 100)
    assert_equal(trio.run(planned, backend, BODIES, 0, True), wanted)
    assert started
    assert backend.name == "postgres" or not all(index.complete for index in started)


def _always_exact(reader):
    condition = policy_filters._plannable(reader._code, reader.read(reader._scope))
    return policy_filters.Reading(reader._fixed, condition, True)


def _ignoring_failures(*args):
    return policies.readable_rows(*args)._replace(is_exact=True)


FAULTS = {
    "single characters of Japanese are not indexed": (
        "node",
        SEARCHES[0],
        (search_words, "_pairs", lambda run: [run[at : at + 2] for at in range(len(run) - 1)]),
    ),
    "an intersection compares too little": (
        "node",
        INTERSECTIONS[0],
        (IntersectedEntries, "_suffix", lambda _, entry: entry[-2:]),
    ),
    "the server compares too little": (
        "postgres",
        INTERSECTIONS[0],
        (narrowed_ranges.EntryQuery, "_suffix", lambda _, __, alias: f"{alias}.owner"),
    ),
    "new links are ignored": ("node", WRITES[0], (IndexRange, "intersects_links", False)),
    "a policy that fails for some rows is exact": (
        "node",
        TOTALS[0],
        (policy_filters._PolicyReader, "reading", _always_exact),
    ),
    "a policy whose operand fails is exact": (
        "node",
        TOTALS[0],
        (execution, "readable_rows", _ignoring_failures),
    ),
    "upper case is not found": ("postgres", SCANS[0], (narrowed_ranges, "_other_cases", dict)),
    "a default is not found": ("postgres", SCANS[4], (Slot, "stores_text_of", lambda *_: True)),
}


@pytest.mark.soak
@pytest.mark.parametrize(
    ("backend", "body", "fault"), FAULTS.values(), ids=FAULTS, indirect=["backend"]
)
def test_the_law_finds_planted_faults(backend, body, fault, plant, monkeypatch):
    wanted = expected((body,), 0)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 16)  # more than a statement fetches
    plant(fault)
    assert trio.run(planned, backend, (body,), 0, "p.note" in body) != wanted


async def rows_read(app, at, args, caller=SYSTEM):
    with call_scope("A", f"h{at}", PYTHON, caller) as call:
        result = await app.run(app.A, True, getattr(app.A, f"h{at}"), args)
    return result, call.rows_read


def with_five_matches(start, end):
    """Return rows in which `the` is everywhere, and `left` and `right` meet only five times."""

    def post(number):
        words = ["left", "right", "rare"] if number < 5 else ["left" if number % 2 else "right"]
        row = {"id": number, "org": 1, "owner": "ann", "size": 1, "body": None}
        return row | {"title": " ".join(["the", *words]), "tags": ["the", *words]}

    return list(map(post, range(start, end)))


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_the_rows_read_do_not_grow_with_the_slot(backend, monkeypatch):
    if backend.name == "shards":
        # There, timing decides whether a handler's statement is used, which counts other rows.
        handler = "somart.postgres.store.statements.handlers.HandlerStatements.handler"
        monkeypatch.setattr(handler, lambda *_: None)
    bodies = [SEARCHES[0], SEARCHES[2], SEARCHES[7], INTERSECTIONS[0], *TOTALS[1:6]]
    if backend.name != "postgres":  # there, a join first tries statements with ever longer pages
        bodies.append(INTERSECTIONS[5])
    ann = CALLERS[1]
    searches = [("the rar", ["the", "rare"]), ("left right", ["left", "right"]), ("ra", ["rare"])]

    async def costs(app):
        return [
            (body, query, (await rows_read(app, at, [query, tags, 1], ann))[1])
            for (at, body), (query, tags) in product(enumerate(bodies), searches)
        ]

    async def main():
        async with backend.deploy(for_backend(backend, program(bodies))) as version:
            app = version.app
            await app.invoke("A", "fill", [with_five_matches(0, 200)], caller=SYSTEM)
            before = await costs(app)
            assert await rows_read(app, 0, ["the left rig", [], 0]) == ([0, 1, 2, 3, 4], 5)
            for start in (200, 400):
                await app.invoke(
                    "A", "fill", [with_five_matches(start, start + 200)], caller=SYSTEM
                )
            assert_equal(await costs(app), before)
            assert max(rows for _, _, rows in before) < 150

    trio.run(main)


@pytest.mark.parametrize("backend", ["node", "postgres"], indirect=True)
def test_a_page_with_its_total_is_as_cheap_without_words_as_without_a_search(backend):
    body = """let rows = tenant.values |> text_search(q, "title")
    return [len(rows), rows |> take(2) |> map(p => p.id)]"""

    async def main():
        async with backend.deploy(for_backend(backend, program([body]))) as version:
            app = version.app
            await app.invoke("A", "fill", [with_five_matches(0, 100)], caller=SYSTEM)
            assert await rows_read(app, 0, ["", [], 0], CALLERS[1]) == ([100, [0, 1]], 3)
            assert await rows_read(app, 0, ["rare", [], 0], CALLERS[1]) == ([5, [0, 1]], 5)

    trio.run(main)


@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_any_of_a_missing_claim_admits_no_row(backend):
    source = program(["[tenant.len, tenant.has(0)]"]).replace(
        "{ p.org == caller.claims.org }", "{ caller.claims.orgs |> any(org => org == p.org) }"
    )

    async def main():
        async with backend.deploy(source) as version:
            await version.app.invoke("A", "fill", [with_five_matches(0, 5)], caller=SYSTEM)
            assert (await rows_read(version.app, 0, ["", [], 0], CALLERS[1]))[0] == [0, False]

    trio.run(main)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_total_under_a_policy_leaves_out_expired_rows(backend, monkeypatch):
    bodies = ['[fresh.len, fresh.values |> sum_by("size")]']

    def expire(table, key):
        entry = CURRENT.get().get(table, key)
        CURRENT.get().write(table, key, TableEntry(entry.value, 1, 2))

    async def main():
        async with backend.deploy(for_backend(backend, program(bodies))) as version:
            app = version.app
            await app.invoke("A", "fill", [with_five_matches(0, 20)], caller=SYSTEM)
            await app.run(app.A, False, expire, [app.A.fresh.table, "3"])
            assert await rows_read(app, 0, ["", [], 0], CALLERS[1]) == ([19, 19], 2)

    async def idle(*_):
        await trio.sleep_forever()

    monkeypatch.setattr(Maintenance, "run", idle)  # it would delete the expired row
    trio.run(main)


@pytest.mark.parametrize("backend", ["postgres", "shards"], indirect=True)
def test_the_server_sends_only_the_rows_with_a_substring(backend):
    async def main():
        async with backend.deploy(for_backend(backend, program(SCANS[:3]))) as version:
            await version.app.invoke("A", "fill", [with_five_matches(0, 100)], caller=SYSTEM)
            for at in range(3):
                _, rows = await rows_read(version.app, at, ["t rare", [], 1], CALLERS[1])
                assert rows <= 10, SCANS[at]  # a backward page reads its last rows twice

    trio.run(main)
