"""Generated read-only handlers with joins, counts and pages, and the data that they read."""

import re
from random import Random

USERS = ("ann", "bo b", "é!'\\", "root")
TAGS = ("red", "green", 'x"y')

PROGRAM = """
cell type Kind { variants { Note, Task } }
cell type Place { id: Int, owner: String }
cell type Doc {
    place: Place
    id: Int
    owner: String [was author]
    size: Int
    kind: Kind
    tags: List<String>
    parent: Int?
    team: String = "red"
}
cell type User { name: String, is_admin: Bool, best: Int }  // flat, unlike Doc
cell A {
    SCALE(docs, stars)
    memory {
        users: Map<String, User> [persistent]
        docs: Map<Int, Doc> [persistent]
        owned: Map<Int, Doc> [persistent]
        shared: Map<String, Doc> [persistent]
        guarded: Map<Int, Doc> [persistent]
        fresh: Map<Int, Doc> [persistent, ttl(1h)]
        stars: Map<(Int, String), Bool> [persistent]
        follows: Map<(String, String), Bool> [persistent, ttl(1h)]
        log: List<Doc> [persistent]
    }
    state flow [rows(docs)] { initial: draft  draft -> sent }
    policy "open" [public] for d in docs { true }
    policy "owned" for d in owned { _is_admin(caller.user) || d.owner == caller.user }
    policy "shared" for d in shared { follows.has((caller.user, d.owner)) }
    policy "guarded" for d in guarded { _may_see(d, caller.user) }

    on add_user(user: User) { users.set(user.name, user) }
    on add_doc(d: Doc, converted: Doc, is_live: Bool, fans: List<String>) {
        docs.set(d.id, converted)
        owned.set(d.id, d)
        guarded.set(d.id, d)
        shared.set("{d.id}", d)
        log.append(d)
        if is_live { fresh.set(d.id, d) }
        if d.id % 3 == 0 { transition(d.id, "sent") }
        for fan in fans { stars.set((d.id, fan), true) }
    }
    on follow(a: String, b: String) { follows.set((a, b), true) }
    on _is_admin(name: String) -> Bool { users[name]?.is_admin ?? false }
    on _user(name: String) -> User { users[name] ?? fail(404, "no user {name}") }
    on _may_see(d: Doc, name: String) -> Bool {
        d.place.owner == name || _user(d.owner).best > 4 && !stars.has((d.size, name))
    }
    on _peek(id: Int) -> Int? [bypass_policies] { owned[id]?.size }
    on _followed(name: String) -> List<String> {
        follows.keys |> filter(k => k[0] == name) |> map(k => k[1])
    }
    on _page(rows: List<Doc>, skip: Int) -> List<Doc> {
        rows |> sort_by("size", "desc") |> drop(skip) |> take(3)
    }
    HANDLERS
}
"""
MIGRATION = "migrate 1 { convert docs(d: Doc) { { ...d, size: 9 - d.size } } }"

_SOURCES = tuple(
    f"{slot}.values" for slot in ("docs", "docs", "owned", "shared", "guarded", "fresh")
)
_CONDITIONS = (
    "d.owner == name",
    "d.owner == me.name",
    "tag == () || contains(d.tags, tag)",
    "contains(followed, d.owner)",
    'contains([name, "ann"], d.owner)',
    "d.owner == name && d.size == n",
    "tag == () || d.owner == name",
    "d.size > n",
    "d.size <= me.best",
    "d.size > me.best",
    "d.kind == Task",
    "d.owner == name || d.size == n",
    "d.owner != name",
    "stars.has((d.id, name))",
    "users[d.owner]?.best == n",
    "fresh[d.id]?.owner == name",
    "docs[d.parent ?? 0]?.size == n",
    "!me.is_admin || d.size == n + 1",
)
_PAGES = (
    "{}",
    "{} |> take(n + 1)",
    "{} |> reverse() |> take(2)",
    "_page({}, n)",
    '{} |> sort_by(if n > 1 {{ "size" }} else {{ "owner" }}) |> take(2)',
    '{} |> sort_by("size") |> slice(1, 4)',
    '{} |> sort_by("id", if n > 1 {{ "desc" }} else {{ "asc" }}) |> take(2)',
)
_JOINS = (
    "_user(d.owner)",
    "users[d.place.owner]",
    "stars.keys |> count(k => k[0] == d.id)",
    "stars.keys |> filter(k => k[0] == d.id) |> map(k => users[k[1]]?.best)",
    "stars.has((d.id, name))",
    "owned[d.parent ?? 0]?.size",
    "fresh[d.id + 1]?.id",
    'shared["{d.place.id}"]?.id',
    "_peek(d.id)",
    'fresh.values |> filter(e => e.owner == d.owner) |> sum_by("size")',
    "get_status(d.id)",
    "d.tags |> map(t => docs.values |> count(e => contains(e.tags, t)))",
    "docs.values |> count(e => e.kind == d.kind)",
    "fresh.values |> count(e => e.parent == d.parent)",
    "(docs.values |> find(e => e.owner == d.owner))?.id",
    "if d.size > 4 { users[d.owner] } else { users[name] }",
    "try { _user(d.team) }",
)
_RESULTS = (
    "{page} |> map(d => [d.id, {join}, {other}])",
    "[{page} |> map(d => [d.id, {join}]), len({rows})]",
    "let out = []\n for d in {page} {{ out = push(out, [d.id, {join}]) }}\n out",
    'let d = ({rows} |> first()) ?? fail(404, "none")\n let out = [d.id, {join}]\n out',
    "[{rows} |> any(d => d.id > 20), {rows} |> len()]",
    "{rows} |> map(d => d.owner) |> distinct()",
)
_FIXED = (
    "[docs.len, fresh.len, owned.len, log.len]",
    "[users.keys, users.values, log.list |> last()]",
    "docs.values |> map(d => d.tags) |> flatten() |> distinct() |> sort()",
    'docs.values |> agg("kind", "id:count")',
    'docs.values |> filter(d => get_status(d.id) == "sent") |> take(2)',
    'docs.values |> filter(d => d.id > n) |> agg("owner", "size:sum") |> sort_by("owner")',
    'docs.values |> filter(d => contains(followed, d.owner)) |> sum_by("size")',
    "docs.values |> map(d => { a: d.size * 2, b: d.id }) |> filter(p => p.a == n) |> take(2)",
    "guarded.values |> filter(d => d.owner == name) |> take(2)",
    "guarded.values |> filter(d => d.owner == me.name && (tag == () || d.size == n))",
    'inner_join(_page(owned.values, n) |> select("size"), docs.values, "size")',
    'left_join(_page(docs.values, n) |> map(d => { name: d.owner }), users.values, "name")',
    "range(0, n) |> map(i => owned[i])",
    "stars.keys |> filter(k => k[0] == me.best && k[1] > name) |> take(2)",
    'shared.keys |> filter(k => starts_with(k, "{me.best}"))',
)


def handlers(rng: Random, count: int) -> list[str]:
    """Return the bodies of handlers with the parameters `name`, `n` and `tag`."""

    def generated() -> str:
        filters = [f"filter(d => {test})" for test in rng.sample(_CONDITIONS, rng.randrange(3))]
        rows, (join, other) = " |> ".join([rng.choice(_SOURCES), *filters]), rng.sample(_JOINS, 2)
        page = rng.choice(_PAGES).format(rows)
        return rng.choice(_RESULTS).format(rows=rows, page=page, join=join, other=other)

    return [
        ("let me = _user(name)\n" if "me." in body else "")
        + ("let followed = _followed(name)\n" if "followed" in body else "")
        + (f"return {body}" if body[0] == "[" else body)
        for body in (*_FIXED, *(generated() for _ in range(count)))
    ]


def program(bodies: list[str], migration: str = "") -> str:
    declared = (
        f"on h{at}(name: String, n: Int, tag: String?) {{\n{x}\n}}" for at, x in enumerate(bodies)
    )
    return PROGRAM.replace("HANDLERS", "\n".join([*declared, migration]))


def naive(source: str) -> str:
    """Return a program that copies each slot into a List before it queries it."""
    return re.sub(r"\w+\.(values|keys|list)\b", r"([\g<0>][0])", source)
