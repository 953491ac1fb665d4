"""On each backend, `slot.history` equals a model's, and shows nothing that a policy hides."""

from collections import defaultdict
from functools import cache
from random import Random
from typing import NamedTuple

import pytest
import trio

from somart.core.context.call_context import BY_HAND, SYSTEM, Identity, call_scope
from somart.core.policies.slot_policy import SlotPolicy
from somart.core.storage.rows import TableEntry
from somart.core.txn.slots import row_changes, slot_history
from somart.core.txn.transaction import CURRENT, fetched
from tests.backends.stores.engine_hosts import BACKENDS, host_of, of_three, on_disk
from tests.support.programs import compile_text

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Row { org: Int, owner: String, text: String }
cell Shop {
    scale { replicas: 3, SCALE, tolerance: 1 }
    memory {
        orgs: Map<Int, String>
        rows: Map<Int, Row> [versioned]
        kept: Map<Int, Row> [versioned, tenant(org)]
    }
    tenant org in orgs { caller.claims.org == org }
    policy "fixed" [write] for name in orgs { false }
    policy "own rows" [read] for row in rows { row.owner == caller.user }
    policy "anybody gives rows" [write] for row in rows { true }

    on put(slot: String, key: Int, row: Row?) {
        if slot == "rows" {
            if row == () { rows.delete(key) } else { rows.set(key, row) }
        } else if row == () { kept.delete(key) } else { kept.set(key, row) }
    }
    on past(slot: String, key: Int, limit: Int) {
        if slot == "rows" { rows.history(key, limit) } else { kept.history(key, limit) }
    }
}
"""
USERS = [Identity(name, (), {"org": org}) for name, org in (("ann", 1), ("bob", 1), ("eve", 2))]
GAP = ("gap", None, "system", None, None)


class Write(NamedTuple):
    old: dict | None
    new: dict | None
    author: str | None
    by: str


def may_read(caller, slot, row):
    if caller is SYSTEM:
        return True
    return row["owner"] == caller.user if slot == "rows" else row["org"] == caller.claims["org"]


class Model:
    """The rows, and the recorded writes that have led to them. No two writes store equal rows."""

    def __init__(self):
        self.rows, self.writes = {}, defaultdict(list)

    def history(self, caller, slot, key, limit):
        row, writes = self.rows.get((slot, key)), self.writes[slot, key][::-1][:limit]
        is_visible = may_read(caller, slot, row) if row else caller is SYSTEM and writes
        if not is_visible:
            return []
        changes = []
        for write, earlier in zip(writes, [*writes[1:], None], strict=False):
            if (write.old and not may_read(caller, slot, write.old)) or (row and not write.new):
                break
            action = "changed" if write.old and write.new else "deleted" if write.old else "created"
            if write.new == row:
                changes.append((action, write.author, write.by, write.old, write.new))
            elif changes[-1:] != [GAP]:
                changes.append(GAP)
            row = write.old
            is_restored = write.by == "operator" and earlier and earlier[:2] == (write.new, None)
            if not (row or (is_restored and may_read(caller, slot, earlier.old))):
                return changes
        return (changes if changes[-1:] == [GAP] else [*changes, GAP])[:limit]


class Trial:
    def __init__(self, seed):
        self.rng, self.model, self.steps = Random(seed), Model(), 0
        self.actions = set()

    async def run(self, apps, steps):
        for _ in range(steps):
            slot, key = self.rng.choice(["rows", "kept"]), self.rng.choice([1, 2])
            await self.write(self.rng.choice(apps), slot, key)
            for caller in (SYSTEM, *USERS):
                await self.compare(self.rng.choice(apps), caller, slot, key)

    def next_row(self, slot, key):
        rng, old = self.rng, self.model.rows.get((slot, key))
        self.steps += 1
        if old and rng.random() < 0.2:
            return None
        user = rng.choice(USERS)
        row = {"org": user.claims["org"], "owner": user.user, "text": f"text {self.steps}"}
        if old and (slot == "kept" or rng.random() < 0.7):
            row |= {"org": old["org"], "owner": old["owner"]}
        return row

    async def write(self, app, slot, key):
        old, new = self.model.rows.get((slot, key)), self.next_row(slot, key)
        writes = self.model.writes[slot, key]
        readers = [user for user in USERS if may_read(user, slot, old or new)]
        by = self.rng.choices(["user", "system", "operator", "outside"], [5, 1, 2, 1])[0]
        caller = self.rng.choice(readers) if by == "user" else SYSTEM
        if by == "operator" and not old and writes and not writes[-1].new:
            new = writes[-1].old
        if by == "outside":  # as a bulk load does, or a version of the program without `versioned`
            table, entry = getattr(app.Shop, slot).table, new and TableEntry(new)
            await app.run(app.Shop, True, fetched, [lambda: self.store(table, key, entry)])
        else:
            with call_scope("Shop", BY_HAND if by == "operator" else "put", "olga", caller):
                await app.run(app.Shop, True, app.Shop.put, [slot, key, new])
            writes.append(Write(old, new, caller.user, by))
        self.model.rows[slot, key] = new

    @staticmethod
    def store(table, key, entry):
        CURRENT.get().get(table, str(key))
        CURRENT.get().write(table, str(key), entry)

    async def compare(self, app, caller, slot, key):
        limit = self.rng.choice([1, 3, 100, 100])
        changes = await app.invoke("Shop", "past", [slot, key, limit], caller=caller)
        versions = [row for change in changes for row in (change["old"], change["new"]) if row]
        assert all(may_read(caller, slot, row) for row in versions), "a hidden version is shown"
        fields = ("action", "author", "by", "old", "new")
        shown = [tuple(change[name] for name in fields) for change in changes]
        assert shown == self.model.history(caller, slot, key, limit), "the history differs"
        assert all((change["at"] is None) == (change["action"] == "gap") for change in changes)
        self.actions.update(change["action"] for change in changes)


@cache
def program(scale):
    return compile_text(PROGRAM.replace("SCALE", scale.replace("brief, ", "")))


def run_across_a_restart(host, scale, seed, steps, starts=2):
    trial = Trial(seed)

    async def run():
        async with host(program(scale)) as apps:
            # A replica that lags may lack the newest changes, as it may lack the row.
            await trial.run(apps if "strong" in scale else apps[:1], steps)

    for _ in range(starts):
        trio.run(run)
    return trial


@pytest.mark.parametrize(
    "seed", [1, *(pytest.param(x, marks=pytest.mark.soak) for x in range(2, 9))]
)
@pytest.mark.parametrize(
    "backend", ["sqlite", "raft-1", "raft-3", "eventual", "postgres", "postgres-shards"]
)
def test_a_history_equals_that_of_the_model(backend, seed, request):
    host, scale = host_of(backend, request), BACKENDS[backend][1]
    if backend == "raft-1":  # that host has no disk
        host = of_three(request.getfixturevalue("tmp_path"), 1)
    # The harness starts one node at a time, so it cannot restart a group that needs a quorum.
    starts = 1 if backend == "raft-3" else 2
    trial = run_across_a_restart(host, scale, seed, 80 // starts, starts)
    assert trial.actions == {"created", "changed", "deleted", "gap"}


FAULTS = {
    "old versions ignore policies": (SlotPolicy, "visible_versions", lambda _, rows: len(rows)),
    "a hidden row has a history": (SlotPolicy, "hides_rows", lambda _: False),
    "outside writes are missed": (row_changes.RowChanges, "_has_led_to", lambda *_: True),
    "a new row inherits a history": (row_changes, "_is_restoration", lambda _: True),
    "a restored row loses its history": (row_changes, "_is_restoration", lambda _: False),
    "authors are lost": (slot_history, "_author", lambda _: {}),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_planted_fault_is_found(fault, tmp_path, monkeypatch):
    monkeypatch.setattr(*FAULTS[fault])
    with pytest.raises(AssertionError, match=r"a hidden version is shown|the history differs"):
        run_across_a_restart(on_disk(tmp_path), BACKENDS["sqlite"][1], 1, 100)
