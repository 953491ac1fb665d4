"""Policies together with constraints, entities, jobs, events, replays and each kind of caller."""

from types import SimpleNamespace

import pytest
import trio

from somart import SomaError
from somart.core.context.call_context import SYSTEM, Identity
from somart.core.executor.app import App
from somart.core.http.access.exchange import Exchange
from somart.core.http.messages.message import Request
from somart.core.http.servers.websocket import SocketAccess
from somart.core.policies.slot_policy import Denial, Forbidden
from somart.core.storage.value_codec import encode
from somart.core.txn.event_hub import Event
from somart.core.values.json_codec import from_json, to_json
from somart.data_commands.row_import import import_rows
from somart.testing import TestApp
from tests.runtime.policies.policy_programs import Service
from tests.support.exchanges import respond

PROGRAM = """
cell type Doc { team: String, title: String, size: Int }
cell type Note { doc: Int, owner: String }
cell A {
    memory {
        members: Map<String, String> [persistent]
        seen: Map<String, Int> [persistent]
        notes: Map<String, Note> [persistent, references(doc -> docs, cascade)]
    }
    memory {
        docs: Map<Int, Doc> [persistent, unique(title)]
        invariant docs.len < 4
    }
    state flow [rows(docs)] { initial: draft  draft -> sent }
    rule "small" [enforced, scan] (docs.values |> sum_by("size")) < 100
    policy "team" for d in docs { members[caller.user] == d.team }
    policy "grows" [update] for old -> new in docs { new.size >= old.size }
    policy "own" for n in notes { n.owner == caller.user || caller.claims.audit == true }

    on init() { docs.set(1, { team: "red", title: "plan", size: 60 }) }
    on enrol(user: String, team: String) { members.set(user, team) }
    on put(id: Int, team: String, title: String, size: Int) { docs.set(id, { team, title, size }) }
    on show(id: Int) { docs[id] }
    on erase(id: Int) { [docs.delete(id), forget(id)] }
    on send(id: Int) { transition(id, "sent").to }
    on note(owner: String) { notes.set(owner, { doc: 1, owner }) }
    on note_count() { notes.len }
    on total() -> Int [bypass_policies] { docs.len }
    on _all() -> List<Doc> [bypass_policies] { docs.values }
    on _broken() [bypass_policies] { require docs.len == 0 else 409 "no" }
    on mixed() { [total(), _all() |> count(d => d.size > 0), (try { _broken() }).value, docs.len] }
    on sweep() [bypass_policies] { each 1 id in docs.keys { docs.delete(id) } }
    on around(user: String) {
        let before = docs.len
        let rows = docs.values |> filter(d => d.size > 0)
        members.delete(user)
        [before, len(rows), docs.len]
    }
    on enqueue(name: String) { later _look(name) }
    on _look(name: String) [outside] { docs.len }
    on _look_done(name: String, found: Int) { seen.set(name, found + docs.len) }
    every 1h { later _look("timer") }
    on looked() { seen.values }
    on announce(kind: Int) {
        if kind == 0 { publish("news", docs[1]) }
        if kind == 1 { publish("news", docs[1]?.size) }
        if kind == 2 { publish("news", "new: {docs[1]?.title}") }
        if kind == 3 { publish("news", docs.keys) }
        if kind == 4 { publish("news", docs.len) }
        if kind == 5 { publish("news", docs.values |> map(d => d.title) |> distinct()) }
        if kind == 6 { publish("news", get_status(1)) }
        if kind == 7 { publish("news", "other") }
        if kind == 8 {
            note("joe")
            publish("news", docs[1])
            publish("news", docs[1]?.size)
        }
    }
    on news() { sse("news") }
    on watch(id: Int) {
        require docs.has(id) else 404 "none"
        sse("doc {id}")
    }
    on ws(message: String) [events(news)] { docs.len }
}
"""


@pytest.fixture(scope="module")
def service():
    found = Service(PROGRAM)
    found.app.call("A", "init", caller=SYSTEM)
    found.app.call("A", "enrol", ["ann", "red"])
    return found


@pytest.fixture
def app(service):
    with TestApp(service.spec, None) as found:
        found.A.enrol("ann", "red")
        found.A.enrol("eve", "blue")
        yield found


@pytest.mark.parametrize(
    ("user", "row"),
    [
        ("eve", (2, "red", "planted", 1)),
        ("eve", (1, "blue", "taken over", 60)),
        ("eve", (2, "red", "plan", 1)),  # before `unique`
        ("ann", (1, "blue", "given away", 60)),
        ("ann", (1, "red", "shrunk", 59)),
        (None, (2, "red", "anonymous", 1)),
    ],
)
def test_a_write_needs_the_old_and_the_new_row(app, user, row):
    with pytest.raises(Forbidden, match="a policy of 'docs' rejects this write"):
        app.as_user(user).A.put(*row)


def test_constraints_and_cascades_see_hidden_rows(app):
    ann, eve = app.as_user("ann").A, app.as_user("eve").A
    for title, size, error in (("plan", 1, "unique"), ("big", 40, '"small" violated')):
        with pytest.raises(SomaError, match=error):
            eve.put(2, "blue", title, size)
    eve.put(2, "blue", "b", 1)
    eve.put(3, "blue", "c", 1)
    with pytest.raises(SomaError, match="invariant"):
        eve.put(4, "blue", "d", 1)
    with pytest.raises(SomaError, match="foreign key"):
        eve.note("eve")
    app.as_system().A.note("eve")
    auditor = app.as_user("joe", claims={"audit": True}).A
    assert (ann.note_count(), auditor.note_count()) == (0, 1)
    ann.erase(1)
    assert auditor.note_count() == 0


def test_an_entity_follows_its_row(app):
    ann, eve = app.as_user("ann").A, app.as_user("eve").A
    assert ann.send(1) == "sent"
    for hidden_or_missing in (1, 2):
        with pytest.raises(Forbidden):
            eve.send(hidden_or_missing)
    assert (eve.erase(1), ann.erase(1)) == ([False, False], [True, True])


def test_more_rights_end_with_the_handler_that_has_them(app):
    assert app.A.mixed() == [1, 1, None, 0]
    app.A.sweep()
    assert app.A.total() == 0


def test_a_call_sees_its_own_revocation(app):
    assert app.as_user("ann").A.around("ann") == [1, 1, 0]


def test_jobs_run_as_their_caller_and_timers_as_the_system(app):
    for name, view in enumerate((app, app.as_user("ann"), app.as_user("eve"), app.as_system())):
        view.A.enqueue(str(name))
    app.clock.move(hours=1, seconds=1)
    assert app.A.looked() == [0, 2, 0, 2, 2]


def test_the_observer_sees_each_denial(service):
    with App(service.spec) as app:
        app.call("A", "init", caller=SYSTEM)
        app.policies.observer = (denials := []).append
        app.call("A", "show", [1], Identity("eve"))
        with pytest.raises(Forbidden):
            app.call("A", "note", ["ann"], Identity("eve"))
    assert denials == [Denial("team", "docs", "read", "1"), Denial("own", "notes", "insert", "ann")]


def test_an_import_runs_as_the_system(service):
    row = {"team": "red", "title": "imported", "size": 1}
    payload = to_json({"step": "store", "rows": [encode([["A.docs", 7, row]])[1]]})
    with App(service.spec) as app:
        trio.run(import_rows, app, SimpleNamespace(payload=payload), print)
        assert app.call("A", "show", [7], SYSTEM) == row


def opening(service, user, target):
    return Request(
        "GET", target, {k.encode(): v.encode() for k, v in service.headers(user).items()}
    )


@pytest.mark.parametrize("user", ["ann", "eve", None])
def test_listeners_receive_only_rows_that_they_may_read(service, user):
    async def main():
        stream = await respond(service.site, opening(service, user, "/news"), False)
        socket = SocketAccess(service.site, opening(service, user, "/"))
        assert await socket.handle_message("") == str(int(user == "ann"))
        with service.app.events.subscribe() as feed:
            for kind in range(9):
                await service.app.invoke("A", "announce", [kind], caller=SYSTEM)
            events = [await feed.receive() for _ in range(10)]
        expected = [user == "ann"] * 7 + [True, user == "ann", False]
        forwarded = [Event.of(*from_json(to_json(list(one.wire_form)))) for one in events]
        for screen in (stream.screen, socket.receives):
            assert [await screen(one) is one for one in forwarded] == expected

    trio.run(main)


def test_a_stream_is_checked_again_with_the_rights_of_its_client(service):
    async def main():
        exchange = Exchange(opening(service, "joe", "/watch/1"))
        await service.app.invoke("A", "enrol", ["joe", "red"])
        assert (await service.site.respond(exchange)).stream
        assert await service.site.streams._dry_run(exchange, exchange.route, False)
        await service.app.invoke("A", "enrol", ["joe", "blue"])
        with pytest.raises(SomaError, match="none"):
            await service.site.streams._dry_run(exchange, exchange.route, False)

    trio.run(main)


def test_a_replay_is_withheld_once_its_row_is_hidden(service):
    def send(user):
        return service.send(user, "POST /show", {"id": 1}, **{"idempotency-key": "k"})

    service.app.call("A", "enrol", ["bob", "red"])
    first, again = send("bob"), send("bob")
    assert first.json["title"] == again.json["title"] == "plan"
    assert again.headers.keys() - first.headers.keys() == {"idempotent-replayed"}
    assert "plan" not in send("eve").body
    service.app.call("A", "enrol", ["bob", "blue"])
    assert send("bob").status == 403


@pytest.mark.parametrize("author", [{}, {"by": "ann@laptop"}])
def test_a_state_survives_the_import_of_its_row_and_a_move_by_the_runtime(service, author):
    row = {"team": "red", "title": "imported", "size": 1}
    payload = to_json({"step": "store", "rows": [encode([["A.docs", 7, row]])[1]], **author})
    with App(service.spec) as app:
        app.call("A", "send", [7], SYSTEM)
        trio.run(import_rows, app, SimpleNamespace(payload=payload), print)
        with app.transaction() as transaction:
            transaction.write(app.A.docs.table, "7", None)
        with app.transaction():
            assert app.A.get_status(7) == "sent"
