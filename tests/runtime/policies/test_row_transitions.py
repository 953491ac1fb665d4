"""The transitions in `slot.history` follow the rule of the row's versions."""

import pytest
import trio

from somart import App, SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.context.call_context import BY_HAND, LATER, SYSTEM, Identity, call_scope
from somart.core.storage.rows import TableEntry
from somart.core.txn.transaction import CURRENT
from tests.backends.stores.engine_hosts import BACKENDS, host_of
from tests.runtime.auth.served_programs import Served
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.pages.visitor import Visitor
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

SOURCE = """
cell type Visit { owner: String, fee: Int }
cell Vet [user] {
    memory { visits: Map<Int, Visit> [versioned] }
    state stage [rows(visits)] { initial: open  open -> held  held -> open }
    policy "own visits" [read] for v in visits { v.owner == caller.user }

    on put(owner: String, fee: Int) [bypass_policies] { visits.set(1, { owner, fee }) }
    on remove() [bypass_policies] { visits.delete(1) }
    on flip() [bypass_policies] {
        if get_status(1) == "open" { transition(1, "held") } else { transition(1, "open") }
    }
    on past(limit: Int, names: List<String>) { visits.history(1, limit, names) }
}
"""
MINUTE, DAY = 60_000, 86_400_000


@pytest.fixture(scope="module")
def spec():
    return spec_of(SOURCE)


class Practice:
    def __init__(self, spec):
        self.now = 1_800_000_000_000
        self.app = App(spec, StandaloneEngine(clock=lambda: self.now))
        self.cell = self.app.Vet

    def run(self, user, action, *args, after=2 * MINUTE, handler="handler"):
        self.now += after
        caller = Identity(user) if user else SYSTEM
        with call_scope("Vet", handler, user or "", caller):
            return trio.run(self.app.run, self.cell, True, action, args)

    def put(self, owner, fee=1):
        self.run("clerk", self.cell.put, owner, fee)

    def flip(self, user, **options):
        self.run(user, self.cell.flip, **options)

    def past(self, user, limit=100):
        changes = self.run(user, self.cell.past, limit, ["stage"])
        return [summary(change) for change in changes]


def summary(change):
    if (states := change["transition"]) is None:
        return change["action"]
    return f"{change['author'] or change['by']}: {states['old']} > {states['new']}"


@pytest.fixture
def vet(spec):
    vet = Practice(spec)
    vet.put("ann")
    vet.flip("ann")
    return vet


def test_transitions_are_among_the_changes(vet):
    vet.put("ann", 2)
    vet.flip("bob")
    whole = ["bob: held > open", "changed", "ann: open > held", "created"]
    assert vet.past("ann") == vet.past(None) == whole
    assert [vet.past("ann", limit)[-1] for limit in (2, 3, 4)] == whole[1:]
    assert vet.past("bob") == []


def test_a_new_owner_sees_nothing_up_to_the_handover(vet):
    vet.put("bob")
    vet.flip("clerk", after=5)
    assert vet.past("bob") == ["gap"]
    vet.flip("bob")
    assert vet.past("bob") == ["bob: None > held", "gap"]
    assert vet.past("ann") == []


def test_an_unrecorded_handover_hides_the_transitions_before_it(vet):
    row = TableEntry({"owner": "bob", "fee": 1})
    slot = vet.cell.visits.local
    vet.run(None, lambda: CURRENT.get().write(slot.table, slot.row_key(1), row))
    assert vet.past("bob") == ["gap"]
    vet.put("bob", 2)
    vet.flip("bob")
    assert vet.past("bob") == ["bob: None > open", "changed", "gap"]


def test_a_new_row_has_only_its_own_transitions(vet):
    vet.run(None, vet.cell.remove)
    vet.run("clerk", vet.cell.put, "bob", 1, after=1)
    vet.flip("bob", after=1)
    assert vet.past("bob") == vet.past(None) == ["bob: open > held", "created"]


def test_no_address_is_shown(vet):
    vet.flip("2001:db8::7")
    vet.flip("root from 10.0.0.7", handler=BY_HAND)
    vet.flip(LATER)
    assert [x.split(":")[0] for x in vet.past("ann")[:3]] == ["system", "operator", "user"]


def test_a_user_is_not_taken_for_another_caller_of_the_same_name():
    routes = """
        on enter(name: String) [POST "/login", public] { sign_in(name) }
        on act() [POST "/act", user, bypass_policies] {
            if !visits.has(1) { put("ann", 1) }
            flip()
        }
        on latest() [GET "/latest", user, bypass_policies] {
            visits.history(1, 100, ["stage"]) |> find(change => change.transition != ())
        }
        on put("""
    user = Visitor(Served(SOURCE.replace("on put(", routes)))
    for name in ("operator", "timer", "later", "10.0.0.7", "timer (user)", "ann (user)"):
        user.api("POST", "/login", {"name": name})
        user.api("POST", "/act", {})
        change = user.api("GET", "/latest").json
        assert (change["by"], change["author"]) == ("user", name)


def test_a_gap_stands_for_transitions_that_are_not_retained(vet):
    for _ in range(20):
        vet.flip("ann")
    assert vet.past("ann")[11:] == ["ann: None > open", "gap", "created"]
    vet.now += 91 * DAY
    assert vet.past("ann") == ["gap", "created"]


def test_an_unknown_machine_is_rejected(vet):
    with pytest.raises(SomaError, match=r"machines with `rows\(visits\)`"):
        vet.run("ann", vet.cell.past, 1, ["stag"])


@pytest.mark.parametrize("backend", ["raft-3", "eventual", "postgres", "postgres-shards"])
def test_each_backend_has_the_transitions(backend, request):
    scale = BACKENDS[backend][1].replace("brief, ", "")
    section = f"scale {{ replicas: 3, {scale}, tolerance: 1 }} memory {{"
    spec, ann = compile_text(SOURCE.replace("memory {", section)), Identity("ann")
    host = host_of(backend, request)

    async def history():
        async with host(spec) as (app, *_):
            for name, args in (("put", ["ann", 1]), ("flip", []), ("flip", [])):
                await app.invoke("Vet", name, args, by="ann", caller=ann)
            return await app.invoke("Vet", "past", [100, ["stage"]], caller=ann)

    expected = ["ann: held > open", "ann: open > held", "created"]
    assert [summary(change) for change in trio.run(history)] == expected
