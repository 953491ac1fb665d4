"""What a job may do after its user has left, and who shares its key, result and cancellation."""

from dataclasses import replace
from functools import partial

import pytest
import trio

from somart.core.context.call_context import SYSTEM, Identity, fields_of
from somart.core.executor.app import App
from somart.core.policies.registry import Policies
from somart.core.policies.rights import current_caller
from somart.core.txn.outbox import job_status
from somart.testing import TestApp
from tests.runtime.policies.job_dispatch import running
from tests.runtime.policies.policy_programs import Service
from tests.runtime.rules.rule_backends import BACKENDS

PROGRAM = """
cell type Order { team: String, receipt: Int = 0, locked: Bool = false }
cell A {
    SCALE(orders)
    memory {
        members: Map<(String, String), Bool> [persistent, references(_key[0] -> teams, cascade)]
        teams: Map<String, Bool> [persistent]
        orders: Map<Int, Order> [persistent, ttl(30d)]
    }
    state order [rows(orders)] { initial: new  new -> paying -> paid }
    policy "teams" for (team, t) in teams { members.has((team, caller.user)) }
    policy "team" for o in orders { members.has((o.team, caller.user)) }
    policy "guests read" [write] for o in orders { members[(o.team, caller.user)] == true }
    policy "locks" [update] for old -> new in orders { !old.locked }

    on fill() {
        for team in ["red", "blue"] { teams.set(team, true) }
        for user in ["ann", "bob", "guest"] { members.set(("red", user), user != "guest") }
        members.set(("blue", "eve"), true)
        for id in [1, 2] { orders.set(id, { team: "red" }) }
    }
    on leave(user: String) { members.delete(("red", user)) }
    on close() { teams.delete("red")  publish("closed", 1) [row teams["red"]] }
    on put(id: Int, order: Order) { orders.set(id, order) }
    on erase(id: Int) { orders.delete(id) }
    on show(id: Int) { [get_status(id), orders[id]?.receipt] }
    on status(key: String) { [job_status(key)?.state, job_status(key)?.result] }

    on pay(id: Int) { transition(id, "paying")  later _charge(id) [row orders[id]] }
    on _charge(id: Int) [outside] { orders.len }
    on _charge_done(id: Int, receipt: Int) { later _settle(id, receipt) [row orders[id]] }
    on _settle(id: Int, receipt: Int) {
        orders.set(id, { team: "red", receipt })
        transition(id, "paid")
    }

    on plan(id: Int, order: Order) { later _store(id, order) [in 1h, unique "k", row orders[1]] }
    on unplan(id: Int, order: Order) { cancel _store(id, order) }
    on _store(id: Int, order: Order) { try { orders.set(id, order) }.error == () }

    on bill(id: Int) { later _bill(id) [in 1h, unique "bill"] }
    on unbill(id: Int) { cancel _bill(id) }
    on _bill(id: Int) {
        orders.set(id, { team: "red", receipt: (orders[id]?.receipt ?? 0) + 1 })
        "secret"
    }
    on audit() [bypass_policies] { later _count() [unique "count"] }
    on announce() { later _count() [unique "count", public] }
    on _count() { orders.len }
}
"""
RED, NONE = {"team": "red", "receipt": 7}, [None, None]


@pytest.fixture(scope="module")
def spec():
    return Service(PROGRAM.replace("SCALE(orders)", "")).spec


@pytest.fixture
def app(spec):
    with TestApp(spec, None) as app:
        app.as_system().A.fill()
        yield app


def users(app):
    return [app.as_user(name).A for name in ("ann", "bob", "guest", "eve")]


@pytest.mark.slow
@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_callbacks_finish_their_row_after_a_revocation_and_a_restart(backend):
    async def main():
        async with backend.deploy(PROGRAM) as version:
            await version.app.invoke("A", "fill", caller=SYSTEM)
            await version.app.invoke("A", "pay", [1], caller=Identity("ann"))
            await version.app.invoke("A", "leave", ["ann"], caller=SYSTEM)
        async with running(backend, PROGRAM) as app:
            with trio.fail_after(60):
                show = partial(app.invoke, "A", "show", [1], caller=SYSTEM)
                while await show() != ["paid", 1]:  # noqa: ASYNC110
                    await trio.sleep(0.01)
            assert await app.invoke("A", "show", [1], caller=Identity("ann")) == ["new", None]

    trio.run(main)


@pytest.mark.parametrize(
    ("user", "write", "meanwhile", "is_stored"),
    [
        ("ann", (1, RED), None, True),
        ("ann", (2, RED), None, False),
        ("ann", (1, {"team": "blue"}), None, False),
        ("guest", (1, RED), None, False),
        ("eve", (1, RED), None, False),
        ("ann", (1, RED), "locked", False),
        ("ann", (1, RED), "recreated", False),
    ],
)
def test_a_job_keeps_only_the_rights_that_its_user_had(app, user, write, meanwhile, is_stored):
    system = app.as_system().A
    app.as_user(user).A.plan(*write)
    system.leave(user)
    if meanwhile == "recreated":
        system.erase(1)
    system.put(1, {"team": "red", "locked": meanwhile == "locked"})
    app.clock.move(hours=2)
    assert system.status("k") == ["done", is_stored]


def test_the_readers_of_a_row_see_its_job_and_its_writers_cancel_it(app):
    ann, bob, guest, eve = users(app)
    ann.plan(1, RED)
    bob.leave("ann")
    for user in (ann, guest, eve):
        user.unplan(1, RED)
    assert [user.status("k")[0] for user in users(app)] == [None, "waiting", "waiting", None]
    bob.unplan(1, RED)
    assert guest.status("k")[0] == "cancelled"


@pytest.fixture(params=["0.3", "current"])
def billed(app, request, monkeypatch):
    """The app with a job of Ann that names no audience, as each version stores it."""
    with monkeypatch.context() as patch:
        if request.param == "0.3":
            patch.setattr(job_status, "_record_owner", lambda *_: None)
            patch.setattr(
                Policies,
                "owned",
                lambda _, job, *__: replace(job, caller=fields_of(current_caller())),
            )
        app.as_user("ann").A.bill(1)
    return app


def test_an_unnamed_job_runs_once_for_its_row_and_only_its_user_gets_the_result(billed):
    ann, bob, guest, eve = users(billed)
    ann.bill(1)
    bob.bill(1)
    guest.unbill(1)
    eve.unbill(1)
    billed.clock.move(hours=2)
    assert ann.show(1) == ["new", 1]
    assert [user.status("bill")[1] for user in users(billed)] == ["secret", None, None, None]
    assert eve.status("bill") == NONE


def test_a_writer_of_its_row_still_cancels_an_unnamed_job(billed):
    billed.as_user("bob").A.unbill(1)
    assert billed.as_user("ann").A.status("bill")[0] == "cancelled"


def test_a_job_of_the_system_belongs_to_the_user_of_its_call_unless_it_is_public(app):
    ann, bob, _, eve = users(app)
    app.as_system().A.audit()
    eve.audit()
    app.clock.move(seconds=1)
    assert [user.status("count") for user in (eve, ann, app.A)] == [["done", 2], NONE, NONE]
    bob.announce()
    app.clock.move(seconds=1)
    assert app.A.status("count") == ["done", 2]


def test_a_state_ends_when_its_row_is_deleted_or_has_expired(app):
    ann, _, _, eve = users(app)
    ann.pay(1)
    ann.pay(2)
    app.clock.move(seconds=1)
    ann.erase(1)
    assert [app.as_system().A.show(id)[0] for id in (1, 2)] == ["new", "paid"]
    app.clock.move(days=31)
    eve.put(2, {"team": "blue"})
    assert eve.show(2) == ["new", 0]


def test_the_members_that_a_cascade_removes_hear_of_the_deletion(spec):
    async def main(app):
        await app.invoke("A", "fill", caller=SYSTEM)
        with app.events.subscribe() as feed:
            await app.invoke("A", "close", caller=Identity("ann"))
            rows = (await feed.receive()).rows
        for user in ("bob", "eve"):
            args = Identity(user), rows
            assert await app.run(app.A, True, app.policies.may_receive, args) == (user == "bob")
        assert await app.invoke("A", "leave", ["bob"]) is False

    with App(spec) as app:
        trio.run(main, app)
