"""A read policy with alternatives keeps a query's plan, its warnings and its number of indexes."""

from itertools import product
from random import Random

import pytest
import trio

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest
from somac.reports.query_plans import plans_text
from somart.core.context.call_context import SYSTEM, Identity, call_scope

PROGRAM = """
cell type Level { variants { Open, Closed } }
cell type Post {
    id: Int, author: String, editor: String, tag: String, topic: Int, at: Int, level: Level
    open: Bool, stage: String, readers: List<String>, text: String
}
cell A {
    SCALE()
    memory {
        posts: Map<Int, Post> [persistent]
        follows: Map<(String, String), Bool> [persistent, public]
    }
    policy "p" [any_caller] for p in posts { POLICY }
    on fill(rows: List<Post>, pairs: List<List<String>>) {
        for p in rows { posts.set(p.id, p) }
        for pair in pairs { follows.set((pair[0], pair[1]), true) }
    }
    HANDLERS
}
"""
BACKENDS = ("node", "raft", "postgres")
OWN = "p.author == caller.user"
PERSONAL = {
    f"{OWN} || p.editor == caller.user": lambda p, user: user in (p["author"], p["editor"]),
    f"{OWN} || p.editor == caller.user || contains(p.readers, caller.user)": lambda p, user: (
        user in (p["author"], p["editor"], *p["readers"])
    ),
}
COMMON = {
    f"p.open || {OWN} || contains(p.readers, caller.user)": lambda p, user: (
        p["open"] or user in (p["author"], *p["readers"])
    ),
    f"{OWN} || p.level == Open || p.level == Closed && follows.has((caller.user, p.author))": (
        lambda p, user: p["level"] == "Open" or p["author"] in (user, *FOLLOWED[user])
    ),
    f'p.stage == "live" || {OWN}': lambda p, user: p["stage"] == "live" or p["author"] == user,
}
SHARES = {
    "p.level == Open": lambda p, _: p["level"] == "Open",
    'p.stage == "live"': lambda p, _: p["stage"] == "live",
    "p.at > 10": lambda p, _: p["at"] > 10,
}
POLICIES = PERSONAL | COMMON | SHARES
FOLLOWED = {"ann": (), "bob": ("ann", "cy"), "cy": tuple(f"u{n}" for n in range(0, 40, 2))}
NEWEST = 'sort_by("id", "desc") |> take(5)'
IS_FOLLOWED = "follows.has((user, p.author))"
JOINS = {
    IS_FOLLOWED: lambda p, user: p["author"] in FOLLOWED[user],
    f"p.author == user || {IS_FOLLOWED}": lambda p, user: p["author"] in (user, *FOLLOWED[user]),
    f"{IS_FOLLOWED} || p.editor == user": lambda p, user: (
        p["author"] in FOLLOWED[user] or p["editor"] == user
    ),
}
FILTERS = JOINS | {
    'p.tag == "t1"': lambda p, _: p["tag"] == "t1",
    "p.topic == 2 && p.at % 3 == 0": lambda p, _: p["topic"] == 2 and p["at"] % 3 == 0,
    "ends_with(p.text, user)": lambda p, user: p["text"].endswith(user),
    "p.id > 3 && ends_with(p.text, user)": lambda p, user: p["id"] > 3 and p["text"].endswith(user),
}
ENDS = {
    f"{NEWEST} |> map(p => p.id)": lambda ids: ids[::-1][:5],
    "map(p => p.id)": list,
    "len()": len,
}


def rows(count):
    """Return posts, of which only the first 30 concern the three callers."""
    rng = Random(0)

    def person(number):
        return rng.choice([*FOLLOWED]) if number < 30 else f"u{rng.randrange(40)}"

    return [
        {"id": n, "author": person(n), "editor": person(n), "readers": [person(n)]}
        | {"tag": f"t{n % 2}", "topic": n % 3, "at": rng.randrange(100), "text": person(n)}
        | {"level": rng.choice(("Open", "Closed")), "open": rng.random() < 0.3}
        | {"stage": rng.choice(("live", "draft"))}
        for n in range(count)
    ]


def source(policy, bodies, annotations=""):
    handlers = (f"on h{at}(user: String) {annotations} {{ {x} }}" for at, x in enumerate(bodies))
    return PROGRAM.replace("POLICY", policy).replace("HANDLERS", "\n".join(handlers))


def query(test, end):
    return f"posts.values |> filter(p => {test}) |> {end}"


def loaded(policy, bodies, annotations=""):
    text = source(policy, bodies, annotations).replace("SCALE()", "")
    return load_text(text, "app.cell").program


def warned(policy, bodies):
    """Return the queries of which `soma check` says that they may read the whole slot."""
    messages = [x.message for x in check(loaded(policy, bodies), Manifest()) if x.code == "A470"]
    return {x for at, x in enumerate(bodies) if any(f"'h{at}'" in text for text in messages)}


def indexes(policy, bodies, annotations=""):
    text = plans_text(loaded(policy, bodies, annotations))
    return text.partition("A  posts")[2].partition("\n\n")[0].count("has an index")


async def fill(app, posts):
    pairs = [[user, other] for user, others in FOLLOWED.items() for other in others]
    await app.invoke("A", "fill", [posts, pairs], caller=SYSTEM)


async def measured(app, number, user):
    with call_scope("A", f"h{number}", caller=Identity(user)) as call:
        result = await app.run(app.A, True, getattr(app.A, f"h{number}"), [user])
    return result, call.rows_read


def combinations():
    """Yield each policy on one backend, and for a soak test on the others."""
    for (at, policy), backend in product(enumerate(PERSONAL | COMMON), BACKENDS):
        is_usual = backend == BACKENDS[at % len(BACKENDS)]
        yield pytest.param(backend, policy, marks=() if is_usual else pytest.mark.soak)


@pytest.mark.slow
@pytest.mark.parametrize(("backend", "policy"), list(combinations()), indirect=["backend"])
def test_queries_give_exactly_the_visible_rows(backend, policy):
    pairs, posts = list(product(FILTERS, ENDS)), rows(400)

    async def main():
        async with backend.deploy(source(policy, [query(*x) for x in pairs])) as version:
            await fill(version.app, posts)
            for (at, (test, end)), user in product(enumerate(pairs), FOLLOWED):
                visible = [p for p in posts if POLICIES[policy](p, user) and FILTERS[test](p, user)]
                result = await version.app.invoke("A", f"h{at}", [user], caller=Identity(user))
                assert result == ENDS[end]([p["id"] for p in visible]), (test, end, user)

    trio.run(main)


@pytest.mark.slow
@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_query_without_a_warning_reads_no_more_in_a_larger_slot(backend, policy):
    """That holds for joins, for personal policies, and for what warns without the policy."""
    pairs = list(product(FILTERS, ENDS))
    bodies = [query(*pair) for pair in pairs]
    scans, warnings = warned("true", bodies), warned(policy, bodies)
    promised = {
        at: body
        for at, ((test, _), body) in enumerate(zip(pairs, bodies, strict=True))
        if body not in warnings and (test in JOINS or policy in PERSONAL or body in scans)
    }
    assert len(promised) >= len(JOINS) * len(ENDS)

    async def main():
        async with backend.deploy(source(policy, bodies)) as version:
            await fill(version.app, rows(3000))
            for (at, body), user in product(promised.items(), ("ann", "bob")):
                _, read = await measured(version.app, at, user)
                assert read <= 300, (body, user)

    trio.run(main)


@pytest.mark.parametrize("policy", COMMON | SHARES)
def test_a_policy_that_admits_a_share_of_the_slot_silences_no_warning(policy):
    bodies = [query(*pair) for pair in product(FILTERS, ENDS)] + ["posts.values"]
    scans = warned("true", bodies)
    assert len(scans) >= 5
    assert warned(policy, bodies) >= scans


LISTS = [query(f"p.{x}", NEWEST) for x in ("tag == user", "topic == 1", "stage == user")]
LISTS.append('posts.values |> filter(p => p.tag == user) |> text_search(user, "text") |> take(5)')


@pytest.mark.parametrize("policy", COMMON)
def test_alternatives_that_admit_a_share_add_no_index_to_lists_with_a_key(policy):
    assert indexes(policy, LISTS) == indexes("true", LISTS) >= len(LISTS)


@pytest.mark.parametrize("policy", PERSONAL)
def test_personal_alternatives_add_one_index_each(policy):
    assert indexes(policy, LISTS[:3]) == 3 + policy.count("caller.user")


@pytest.mark.parametrize("policy", PERSONAL | COMMON)
def test_alternatives_do_not_multiply_with_orders(policy):
    bodies = [f'posts.values |> sort_by("{x}") |> take(5)' for x in ("at", "topic", "text", "tag")]
    assert indexes(policy, bodies) <= len(bodies) + policy.count("||") + 1
    assert warned(policy, bodies) == (set() if policy in PERSONAL else {*bodies})


SHARES_OF_ROWS = [
    query("p.level == Open", NEWEST),
    query("p.level == Open", "len()"),
    query('contains(["t0", "t1"], p.tag)', "len()"),
    query("p.tag == user", 'sort_by("at") |> take(5)'),  # its index is not in the order of keys
]


@pytest.mark.slow
@pytest.mark.parametrize("policy", PERSONAL)
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_caller_with_few_rows_reads_no_share_of_the_slot(backend, policy):
    async def main():
        async with backend.deploy(source(policy, SHARES_OF_ROWS)) as version:
            await fill(version.app, rows(3000))
            for at, body in enumerate(SHARES_OF_ROWS):
                _, read = await measured(version.app, at, "ann")
                assert read <= 300, body

    trio.run(main)


@pytest.mark.parametrize("policy", PERSONAL | COMMON)
def test_an_enum_and_a_download_get_an_index_for_each_alternative(policy):
    download = 'stream_jsonl(posts.values |> filter(p => p.tag == user), "posts.jsonl")'
    for body in (download, query("p.level == Closed", NEWEST)):
        assert "in step with" not in plans_text(loaded(policy, [body]))
        assert indexes(policy, [body]) > 2 or "level" in policy


@pytest.mark.slow
@pytest.mark.parametrize("policy", [*PERSONAL, next(iter(COMMON))])
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_bounded_handler_has_an_index_for_each_alternative(backend, policy):
    bodies = [query('p.tag == "t1"', NEWEST)]
    found = check(loaded(policy, bodies, "[bounded]"), Manifest())
    assert not [one.message for one in found if one.severity is Severity.ERROR]
    assert indexes(policy, bodies, "[bounded]") == policy.count("||") + 2

    async def main():
        async with backend.deploy(source(policy, bodies, "[bounded]")) as version:
            await fill(version.app, rows(500))
            page, read = await measured(version.app, 0, "ann")
            assert len(page) >= 3
            assert read <= 5 * 3

    trio.run(main)


def test_explain_names_the_rows_that_a_query_may_read_instead():
    text = plans_text(loaded(next(iter(PERSONAL)), [LISTS[0], query(IS_FOLLOWED, NEWEST)]))
    assert "keys with author == caller.user or editor == caller.user in step with the query" in text
    text = plans_text(loaded(next(iter(COMMON)), [query(IS_FOLLOWED, NEWEST)]))
    assert "A.h0 grows with the rows of follows with key[0] == user, and the rows they" in text
