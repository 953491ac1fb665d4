"""On every backend, a listener receives exactly the events of its channels whose rows it may read.

So no row that it may not read changes what it receives. A replay adds nothing to that, except for
the rows that the listener can read as they are now.
"""

from random import Random

import pytest
import trio

from somart.core.base import limits
from somart.core.context.call_context import SYSTEM
from somart.core.policies.event_audiences import EventAudiences
from tests.backends.stores.embedded_cluster import embedded_nodes
from tests.backends.stores.engine_hosts import on_postgres
from tests.runtime.policies.job_dispatch import running
from tests.runtime.policies.stream_clients import END, clients_of
from tests.runtime.rules.rule_backends import BACKENDS
from tests.runtime.schema.schema_programs import compiled
from tests.support.soak_cases import soak_count
from tests.support.waiting import until

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Doc { team: String, text: String, score: Float = 0.5, tags: List<String> = [] }
cell A {
    SCALE(docs)
    memory {
        members: Map<(String, String), Bool> [persistent, public]
        docs: Map<Int, Doc> [persistent]
        diaries: Map<Int, String> [persistent]
        log: List<Doc> [persistent]
    }
    policy "docs" for d in docs { members.has((d.team, caller.user)) }
    policy "log" for d in log { members.has((d.team, caller.user)) }
    policy "diaries" for owner in diaries { owner == caller.user }

    on enrol(team: String, user: String) { members.set((team, user), true) }
    on store(id: Int, team: String, text: String) { docs.set(id, { text, team }) }
    on erase(id: Int) { docs.delete(id) }
    on post(id: Int, team: String, text: String, channels: List<String>) {
        store(id, team, text)
        publish("update", text) [to channels, row docs[id]]
    }
    on signal_to(id: Int, team: String, text: String, channels: List<String>) {
        store(id, team, text)
        emit update(text) [row docs[id], to channels]
    }
    on post_unnamed(id: Int, team: String, text: String, channels: List<String>) {
        store(id, team, text)
        publish("update", text) [to channels]
    }
    on append(team: String, text: String) {
        log.append({ team, text })
        publish("update", text) [to "news"]
    }
    on report(id: Int, text: String) { progress("run", text) [row docs[id]] }
    on confide(id: Int, owner: String) {
        diaries.set(id, owner)
        publish("update", "diary") [to "news", row diaries[id]]
        diaries.delete(id)
    }
    on finish(users: List<String>) {
        let homes = users |> map(user => "home:{user}")
        publish("end", "the end") [to ["news", "other", ...homes], public]
        progress("run", "the end") [public]
    }

    on home(req: Request) [GET "/home", user] { sse("home:{req.user}") }
    on both(req: Request) [GET "/both", user] { sse("home:{req.user}", "news") }
    on news() [GET "/news", user] { sse("news") }
    on chosen(name: String) [GET "/chosen/{name}", user] { sse(name, "other") }
    on everything() [GET "/everything", user] { sse() }
    on follow() [GET "/follow", user] { sse_progress("run") }
    on ws(req: Request, message: String) [user, events(news)] { sse("home:{req.user}") }
}
"""
TEAMS = {"ann": "red", "bob": "red", "eve": "blue"}
CHANNELS = ["news", "other", *(f"home:{user}" for user in TEAMS)]
STREAMS = {
    "/home": {"home:USER"},
    "/both": {"home:USER", "news"},
    "/news": {"news"},
    "/chosen/update": {"other"},  # an event's name is no channel
    "/chosen/home:nobody": {"other"},
    "/everything": {"news", "other"},
}
"""The channels that each stream delivers. `chosen` and `everything` give nobody another's home."""
SENDERS = ["post", "signal_to", "post_unnamed"]
GAP = ("gap", "{}")


async def call(app, handler, *args):
    await app.invoke("A", handler, list(args), caller=SYSTEM)


def expected(posts, user, channels):
    own = {channel.replace("USER", user) for channel in channels}
    return [("update", text) for _, team, text, to in posts if team == TEAMS[user] and own & {*to}]


async def check_delivery(app, clients, seed):
    rng = Random(seed)
    streams = {
        (user, target): await clients.stream(target.replace("nobody", rng.choice(others)), user)
        for user in TEAMS
        for target in STREAMS
        if (others := [other for other in TEAMS if other != user])
    }
    ids = {listener: client.last_id for listener, client in streams.items()}
    sockets = {user: await clients.socket(user, "") for user in TEAMS}
    posts = [
        (id, rng.choice(["red", "blue"]), f"doc {id}", rng.choices(CHANNELS, k=rng.randrange(5)))
        for id in range(100 * seed, 100 * seed + 18)
    ]
    for post in posts:
        await call(app, rng.choice(SENDERS), *post)
    await call(app, "finish", [*TEAMS])
    for (user, target), client in streams.items():
        assert await client.events() == expected(posts, user, STREAMS[target]), (user, target)
        replay = await clients.stream(target, user, ids[user, target])
        assert await replay.events() == expected(posts, user, STREAMS[target]), (user, target)
    for user, events in sockets.items():
        await until(lambda events=events: ("end", END) in events)
        assert events[:-1] == expected(posts, user, STREAMS["/both"])


@pytest.mark.parametrize("seeds", [1, soak_count(20)])
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_listener_receives_what_it_may_read_on_its_channels_once(backend, seeds):
    async def main():
        async with running(backend, PROGRAM) as app:
            for user, team in TEAMS.items():
                await call(app, "enrol", team, user)
            for seed in range(seeds):
                async with clients_of(app) as clients:
                    await check_delivery(app, clients, seed)

    trio.run(main)


def replicated(replicas):
    scale = f"scale {{ replicas: {replicas}, consistency: strong }}"
    return compiled(PROGRAM.replace("SCALE(docs)", scale))


async def check_across(sender, receiver):
    with trio.fail_after(240):
        for user, team in TEAMS.items():
            await call(sender, "enrol", team, user)
        async with clients_of(receiver) as clients:
            await check_delivery(sender, clients, 0)


def test_the_same_holds_on_another_raft_node(tmp_path):
    async def main():
        async with embedded_nodes(replicated(3), tmp_path, 3) as nodes:
            await check_across(nodes[0].app, nodes[2].app)

    trio.run(main)


def test_the_same_holds_on_another_postgres_node(database_url):
    async def main():
        async with on_postgres(database_url)(replicated(1)) as apps:
            await check_across(*apps)

    trio.run(main)


CHANGES = {
    "deleted": [("erase",)],
    "edited": [("store", "red", "harmless")],
    "moved": [("store", "blue", "secret")],
    "replaced": [("erase",), ("store", "red", "harmless")],
}


async def replays(backend):
    """Return what a new member is replayed after each change of a row, and what a stranger is."""
    replayed = {}
    async with running(backend, PROGRAM) as app, clients_of(app) as clients:
        for name, changes in CHANGES.items():
            last_id = (await clients.stream("/news", name)).last_id
            for id, sender in enumerate(SENDERS):
                await call(app, sender, id, "red", "secret", ["news"])
                for handler, *args in changes:
                    await call(app, handler, id, *args)
            await call(app, "post", 9, "red", "still there", ["news"])
            await call(app, "confide", 1, name)
            await call(app, "enrol", "red", name)
            await call(app, "finish", [])
            for user in (name, "stranger"):
                replayed[name, user] = await (await clients.stream("/news", user, last_id)).events()
    return replayed


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_replay_has_a_gap_for_rows_that_a_new_reader_never_saw(backend):
    for (_, user), events in trio.run(replays, backend).items():
        of_member = [GAP, ("update", "still there"), ("update", "diary")]
        assert events == ([] if user == "stranger" else of_member)


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_a_new_row_of_a_list_is_not_recognized_and_is_replayed_as_a_gap(backend):
    async def main():
        async with running(backend, PROGRAM) as app, clients_of(app) as clients:
            await call(app, "enrol", "red", "ann")
            live = await clients.stream("/news", "ann")
            last_id = live.last_id
            await call(app, "append", "red", "first")
            await call(app, "finish", [])
            assert await live.events() == [("update", "first")]
            return await (await clients.stream("/news", "ann", last_id)).events()

    assert trio.run(main) == [GAP]


def test_a_node_that_had_no_listener_replays_by_the_same_rules(database_url):
    async def main():
        async with on_postgres(database_url)(replicated(1)) as (a, b), clients_of(a) as at_a:
            last_id = (await at_a.stream("/news", "eve")).last_id
            await call(a, "post", 1, "red", "secret", ["news"])
            await call(a, "post", 2, "red", "still there", ["news"])
            await call(a, "post", 3, "red", "elsewhere", ["other"])
            await call(a, "erase", 1)
            await call(a, "enrol", "red", "eve")
            await call(a, "finish", [])
            async with clients_of(b) as at_b:
                return await (await at_b.stream("/news", "eve", last_id)).events()

    assert trio.run(main) == [GAP, ("update", "still there")]


@pytest.mark.soak
@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_replay_shows_the_secret_without_that_check(backend, monkeypatch):
    monkeypatch.setattr(EventAudiences, "is_outdated", lambda *_: False)
    assert ("update", "secret") in trio.run(replays, backend)["deleted", "deleted"]


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_stored_progress_is_shown_while_its_row_is_readable(backend):
    async def main():
        async with running(backend, PROGRAM) as app, clients_of(app) as clients:
            await call(app, "enrol", "red", "ann")
            live = await clients.stream("/follow", "ann")
            for id, name in enumerate(("deleted", "moved", "edited")):
                await call(app, "store", id, "red", "secret")
                await call(app, "report", id, name)
                for handler, *args in CHANGES[name]:
                    await call(app, handler, id, *args)
            await call(app, "finish", [])
            assert len(await live.events()) == 3
            finished = app.engine.clock()
            await until(lambda: app.engine.clock() > finished)
            await call(app, "enrol", "red", "eve")
            gap, (_, value) = await (await clients.stream("/follow", "eve")).events()
            assert gap == GAP
            assert '"edited"' in value

    trio.run(main)


@pytest.mark.parametrize("backend", ["node"], indirect=True)
def test_a_client_gains_nothing_by_not_reading_until_it_has_access(backend, monkeypatch):
    monkeypatch.setattr(limits, "EVENT_LATE_SECONDS", 0)

    async def main():
        async with running(backend, PROGRAM) as app, clients_of(app) as clients:
            client = await clients.stream("/news", "eve")
            client.is_reading = trio.Event()
            await call(app, "finish", [])
            await call(app, "post", 1, "red", "secret", ["news"])
            await call(app, "erase", 1)
            await call(app, "enrol", "red", "eve")
            await call(app, "finish", [])
            client.is_reading.set()
            assert [await client.events(), await client.events()] == [[], [GAP]]

    trio.run(main)
