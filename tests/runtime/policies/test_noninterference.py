"""Hidden rows never change a caller's responses, which are those of data without these rows."""

import re
from random import Random

import pytest
import trio

from somart import SomaError
from somart.core.context.call_context import SYSTEM, Identity, call_scope
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.queries import execution
from somart.core.queries.policies import readable_rows
from somart.core.workflows.run_table import RunRecord
from tests.runtime.policies.straight_line_faults import LEAKS
from tests.runtime.rules.rule_backends import BACKENDS
from tests.support.soak_cases import soak_count

pytestmark = pytest.mark.slow

READS = """
docs.get(n)
docs.has(n)
[docs.len, stars.len, names.len, log.len]
[docs.keys, stars.keys, names.keys]
[docs.values, docs.list, names.values, log.list]
docs.keys |> take(3)
docs.keys |> reverse() |> take(2)
names.keys |> filter(k => k > "n{n}") |> take(2)
names.values |> last()
[log.list |> first(), log.list |> last(), log.list |> count(d => d.size > 2)]
docs.values |> count(d => d.tag == "t1")
docs.values |> count(d => d.size > n % 5)
docs.values |> count(d => d.tag != "t1")
docs.values |> any(d => d.size == n % 5)
docs.values |> all(d => d.team == "red")
docs.values |> filter(d => d.team == "blue") |> take(2)
docs.values |> filter(d => d.team == "red" && d.size > 1) |> sort_by("size") |> take(3)
docs.values |> count(d => n % 2 == 0 || d.team == "blue")
docs.values |> find(d => d.tag == "t2")
docs.values |> filter(d => d.tag == "t0" || d.size == 3)
docs.values |> filter(d => contains(["t0", "t2"], d.tag)) |> sort_by("size") |> take(3)
docs.values |> filter(d => d.size > 1) |> sort_by("tag", "desc") |> drop(1) |> take(2)
docs.values |> map(d => d.team) |> distinct()
docs.values |> agg("team", "id:count")
[docs.values |> sum_by("size"), docs.values |> map(d => d.size) |> sum()]
docs.values |> max_by("size")
docs.values |> text_search("t", "tag", "team") |> take(2)
[docs.values |> text_search("blue t{n % 3}", "tag", "team") |> len(), own.len]
own.values |> text_search("t{n % 3}", "tag")
own.values |> text_search("t", "tag") |> sort_by("size", "desc") |> drop(1) |> take(2)
docs.values |> text_search("t", "tag", "team") |> sort_by("id", "desc") |> drop(1) |> take(2)
own.values |> filter(d => ["t0", "red"] |> all(w => contains([d.tag, d.team], w)))
open.values |> filter(d => ["t{n % 3}"] |> all(t => stars.has((d.id, t))))
docs.values |> count(d => contains(d.tag, "1"))
[docs.values |> count(d => d.team == "red"), docs.values |> count(d => d.team == "blue")]
docs.values |> filter(d => d.team == "blue") |> agg("tag", "size:sum")
[own.values |> agg("tag", "size:sum"), own.values |> agg("team", "count")]
own.values |> agg("tag", "size:sum") |> sort_by("size_sum", "desc") |> take(1)
own.values |> agg(d => docs[d.size]?.tag, "id:sum")
docs.values |> filter(d => idiv(9, d.size) > 0) |> len()
docs.values |> filter(d => get_status(d.id) == "sent")
docs.values |> count(d => get_status(d.id) == "draft")
open.values |> filter(d => docs[d.id]?.tag == "t1") |> take(1)
stars.keys |> find(k => docs[k[0]]?.size == n % 5)
inner_join([{ size: 0 }, { size: n % 5 }], docs.values, "size")
open.values |> filter(d => get_status(d.id) == "sent") |> map(d => d.id)
[get_status(n), "{valid_transitions(n)}"]
stars.keys |> filter(k => k[0] == n)
stars.keys |> count(k => k[0] == n)
stars.keys |> count(k => k[1] == "t1")
range(0, 12) |> map(i => docs[i])
range(0, 12) |> map(i => if i % 2 == 0 { _is_valid(i) } else { docs.has(i) })
for d in docs.values { if d.size > 2 { return d.id } }  0
for d in docs.values { require d.team == "red" else 409 "{d}" }  0
each 2 d in docs.values { require d.team == "red" else 409 "{d}" }
_undone(docs.delete(n))
_undone([forget(n), docs.delete(n), docs.len])
_undone([members.delete(("red", "bob")), docs.len])
""".strip().splitlines()

PROGRAM = """
cell type Doc { id: Int, team: String, tag: String, size: Int = 1 }
cell A {
    SCALE(docs, stars)
    memory {
        members: Map<(String, String), Bool> [persistent]
        docs: Map<Int, Doc> [persistent]
        open: Map<Int, Doc> [persistent]
        own: Map<Int, Doc> [persistent]
        names: Map<String, String> [persistent]
        stars: Map<(Int, String), Bool> [persistent]
        log: List<Doc> [persistent]
    }
    state flow [rows(docs)] { initial: draft  draft -> sent }
    policy "docs" for d in docs { members.has((d.team, caller.user)) }
    policy "own" for d in own { d.team == (if caller.user == "ann" { "red" } else { "blue" }) }
    policy "names" for team in names { members.has((team, caller.user)) }
    policy "stars" for (k, star) in stars { members.has((docs[k[0]]?.team ?? "", caller.user)) }
    policy "log" for d in log { members.keys |> any(k => k[0] == d.team && k[1] == caller.user) }

    on fill(rows: List<Doc>) {
        members.set(("red", "ann"), true)
        members.set(("blue", "bob"), true)
        for id in range(0, 12) {
            open.set(id, { id, team: "", tag: "", size: 1 })
            forget(id)
            docs.delete(id)
            own.delete(id)
            names.delete("n{id}")
        }
        for k in stars.keys { stars.delete(k) }
        for d in rows {
            docs.set(d.id, d)
            own.set(d.id, d)
            names.set("n{d.id}", d.team)
            stars.set((d.id, d.tag), true)
            if d.size % 2 == 0 { transition(d.id, "sent") }
        }
    }
    on note(rows: List<Doc>) { for d in rows { log.append(d) } }
    on _is_valid(id: Int) -> Bool [bypass_policies] { (docs[id]?.size ?? 0) >= 0 }
    on _undone(result: Any) { require false else 409 "{result}" }
    HANDLERS
}
""".replace("HANDLERS", "\n".join(f"on h{at}(n: Int) {{ {x} }}" for at, x in enumerate(READS)))


ANN = Identity("ann")


def rows(rng, ids, team):
    sizes = range(team == "red", 5)  # only a hidden row can cause a division by zero
    return [
        {"id": n, "team": team, "tag": f"t{rng.randrange(3)}", "size": rng.choice(sizes)}
        for n in ids
    ]


def forget_rows(app):
    store = getattr(app.engine, "databases", None) or getattr(app.engine, "first", None)
    if store:
        for row in list(store.node.cache.rows):
            store.node.cache.forget(row)


async def responses(app, caller, n):
    found = {}
    for at, text in enumerate(READS):
        forget_rows(app)
        try:
            found[text] = await app.invoke("A", f"h{at}", [n], caller=caller)
        except SomaError as error:
            found[text] = error.status, str(error)
    return found


async def check_seed(app, seed, ann):
    rng = Random(seed)
    ids = rng.sample(range(12), 12)
    own, n = rows(rng, ids[:5], "red"), ids[-(seed % 2)]
    await app.invoke("A", "fill", [own], caller=SYSTEM)
    await app.invoke("A", "note", [own], caller=SYSTEM)
    expected = await responses(app, ann, n)
    if seed == 0:  # later, the log has hidden rows
        assert expected == await responses(app, SYSTEM, n)
        assert {one[0] for one in expected.values() if type(one) is tuple} == {409}
    hidden = rows(rng, ids[rng.randrange(5, 9) :], "blue")
    await app.invoke("A", "fill", [own + hidden], caller=SYSTEM)
    await app.invoke("A", "note", [hidden], caller=SYSTEM)
    assert await responses(app, ann, n) == expected
    assert await app.invoke("A", "h1", [ids[-1]], caller=Identity("bob"))


async def check_seeds(backend, source, seeds, caller=ANN):
    async with backend.deploy(source) as version:
        for seed in range(seeds):
            await check_seed(version.app, seed, caller)


@pytest.mark.parametrize("seeds", [2, soak_count(25)])
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_hidden_rows_change_no_response(backend, seeds):
    trio.run(check_seeds, backend, PROGRAM, seeds)


GUEST = Identity("guest", (), {"team": "red"})
WITH_GUESTS = re.sub(
    r"members\.has\(\((.*), caller\.user\)\)",
    r"members.has((\1, caller.user)) || (\1) == caller.claims.team",
    PROGRAM.replace("k[1] == caller.user)", "k[1] == caller.user) || d.team == caller.claims.team"),
).replace(
    '(if caller.user == "ann" { "red" } else { "blue" })',
    "caller.claims.team || d.tag == caller.user",
)
"""The holder of a link sees the rows that its claim names, without being a member."""


@pytest.mark.parametrize("seeds", [2, soak_count(25)])
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_hidden_rows_change_no_response_to_a_guest(backend, seeds):
    source = WITH_GUESTS
    if backend.name == "postgres":  # so that handlers have statements
        source = source.replace("SCALE(docs, stars)", "SCALE()")
    trio.run(check_seeds, backend, source, seeds, GUEST)


UNSHARDED = PROGRAM.replace("SCALE(docs, stars)", "SCALE()")
"""With `shard`, no handler has a statement."""


@pytest.mark.parametrize("seeds", [2, soak_count(25)])
@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_hidden_rows_change_no_response_of_straight_line_code(backend, seeds, straight_runs):
    trio.run(check_seeds, backend, UNSHARDED, seeds)
    assert len({handler for handler, _ in straight_runs}) > 0.75 * len(READS)


@pytest.mark.soak
@pytest.mark.parametrize("leak", LEAKS)
@pytest.mark.parametrize("backend", ["postgres"], indirect=True)
def test_the_law_finds_a_leak_in_straight_line_code(backend, plant, leak):
    plant(LEAKS[leak])
    with pytest.RaisesGroup(AssertionError, flatten_subgroups=True):
        trio.run(check_seeds, backend, UNSHARDED, 4)


@pytest.mark.soak
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_finds_a_count_of_hidden_rows(backend, monkeypatch):
    def always_exact(*args):
        return readable_rows(*args)._replace(is_exact=True)

    monkeypatch.setattr(execution, "readable_rows", always_exact)
    monkeypatch.setattr(execution, "leaves_nothing_out", lambda *_: True)
    with pytest.RaisesGroup(AssertionError, flatten_subgroups=True):
        trio.run(check_seeds, backend, PROGRAM, 2)


PLACES = ("start", "step", "part 1", "part 2", "next", "woken", "job", "undo", "undo step")
QUERIES = [x for x in READS if not x.startswith(("for ", "each ", "_undone"))]
RUNS = """
    memory {
        go: Map<Int, Bool> [persistent, public]
        seen: Map<String, String> [persistent, public]
    }
    workflow tour(id: Int, n: Int) [public] {
        look("start", n)
        undo { look("undo", n)  step undoing: look("undo step", n) }
        step calling: look("step", n)
        step spreading: all look("part {part}", n) for part in [1, 2]
        look("next", n)
        step waiting: until go.has(id)
        look("woken", n)
        later look("job", n) [public]
        step prying: until docs.values |> any(d => d.team == "blue")
    }
    on look(place: String, n: Int) { seen.set(place, to_string(try { [QUERIES] })) }
    on begin(id: Int, n: Int) { for place in seen.keys { seen.delete(place) }  tour(id, n) }
    on release(id: Int) { go.set(id, true) }
    on stop(id: Int) [bypass_policies] { cancel tour(id) }
    on progress(id: Int) { [get_status(id, "tour"), seen.keys, seen.values] }
""".replace("QUERIES", ", ".join(f"h{READS.index(x)}(n)" for x in QUERIES))
WITH_RUNS = re.sub(r"(get_status|valid_transitions)\(([\w.]+)\)", r'\1(\2, "flow")', PROGRAM)
WITH_RUNS = WITH_RUNS.replace("    on fill", RUNS + "    on fill")


async def observations(app, run, n):
    """Return the end of Ann's run, which Bob signals and cancels, and what it has read where."""

    async def after(user, handler, args, state, place):
        await app.invoke("A", handler, args, caller=Identity(user))
        while True:
            reached, places, reads = await app.invoke("A", "progress", [run], caller=SYSTEM)
            if reached == "done" or (reached == state and place in places):
                return reached, dict(zip(places, reads, strict=True))
            await trio.sleep(0.02)

    with trio.fail_after(60):
        await after("ann", "begin", [run, n], "waiting", "next")
        await after("bob", "release", [run], "prying", "job")
        return await after("bob", "stop", [run], "failed", "undo step")


async def compare_runs(backend, seeds):
    """Return pairs of observations, without and with hidden rows."""
    pairs = []
    async with backend.deploy(WITH_RUNS) as version, trio.open_nursery() as nursery:
        app = version.app
        nursery.start_soon(JobDispatcher(app, print).run)
        for seed in range(seeds):
            rng = Random(seed)
            ids = rng.sample(range(12), 12)
            own, hidden, n = rows(rng, ids[:5], "red"), rows(rng, ids[7:], "blue"), ids[-1]
            await app.invoke("A", "fill", [own], caller=SYSTEM)
            expected = await observations(app, 100 + seed, n)
            await app.invoke("A", "fill", [own + hidden], caller=SYSTEM)
            await app.invoke("A", "note", [hidden], caller=SYSTEM)
            pairs.append((expected, await observations(app, 200 + seed, n)))
        nursery.cancel_scope.cancel()
    return pairs


@pytest.mark.parametrize("seeds", [1, soak_count(10)])
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_hidden_rows_change_nothing_in_a_run_or_its_jobs(backend, seeds):
    for (state, reads), actual in trio.run(compare_runs, backend, seeds):
        assert (state, reads) == ("failed", dict.fromkeys(PLACES, reads["start"]))
        assert "red" in reads["start"]
        assert actual == (state, reads)


@pytest.mark.soak
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_the_law_fails_if_a_run_acts_as_the_system(backend, monkeypatch):
    monkeypatch.setattr(RunRecord, "identity", SYSTEM)
    (((_, expected), (_, actual)),) = trio.run(compare_runs, backend, 1)
    assert actual["start"] == expected["start"]
    assert actual["woken"] != expected["woken"]


TEAMS = """
cell type Doc { team: String }
cell A {
    SCALE(docs)
    memory { members: Map<(String, String), Bool> [persistent]  docs: Map<Int, Doc> [persistent] }
    policy "docs" for d in docs { members.has((d.team, caller.user)) }
    on fill() {
        for id in range(0, 60) {
            docs.set(id, { team: "t{id}" })
            members.set(("t{id}", "ann"), true)
        }
        publish("added", docs[1])
    }
    on page(skip: Int) { docs.values |> drop(skip) |> take(50) }
}
"""


@pytest.mark.parametrize("backend", ["raft", "postgres"], indirect=True)
def test_a_page_takes_one_more_round_trip_and_logged_events_keep_their_rows(backend):
    async def round_trips(app, caller, skip):
        forget_rows(app)
        with call_scope("A", "page", caller=caller) as call:
            assert len(await app.run(app.A, True, app.A.page, [skip])) == 50
        return call.round_trips

    async def main():
        async with backend.deploy(TEAMS) as version:
            app = version.app
            with app.events.subscribe() as feed:
                await app.invoke("A", "fill", caller=SYSTEM)
                event = await feed.receive()
            for user in ("ann", "eve"):
                args = Identity(user), event.rows
                assert await app.run(app.A, True, app.policies.may_receive, args) == (user == "ann")
            without = await round_trips(app, SYSTEM, 0)
            assert await round_trips(app, Identity("ann"), 1) <= without + 1

    trio.run(main)
