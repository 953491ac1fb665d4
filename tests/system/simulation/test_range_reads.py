"""A strong transaction that reads a range of a slot conflicts only with changes in that range."""

from collections import Counter
from random import Random

import pytest

from somart.cluster.raft import replicated_state as state
from somart.cluster.strong.transactions import StrongCommitter
from somart.core.storage.range_reads import RangeRead
from somart.sim.client_operations import OK
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow


@pytest.fixture
def runs(monkeypatch):
    """A line for each time that a handler has run up to its commit."""
    found, plain = [], StrongCommitter.commit
    monkeypatch.setattr(
        StrongCommitter, "commit", lambda self, one: found.append(1) or plain(self, one)
    )
    return found


def directed(seed, script):
    async def whole(stage):
        await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.machines))
        await stage.wait(1_000)
        for name in ("x", "y", "z"):
            assert (await stage.ask(stage.machines[0], "book", name, name)).status == OK
        await stage.wait(1_000)
        await script(stage)

    Stage(program("desks")[0], 3, seed).direct(whole)


async def all_at_once(stage, calls):
    asked = [stage.call(stage.machines[n % 3], *call) for n, call in enumerate(calls)]
    await stage.until(
        lambda: all(
            o.ended >= 0 or stage.machines[n % 3] not in stage.up for n, o in enumerate(asked)
        )
    )
    return asked


async def of_twelve_customers(stage, runs):
    """How often their handlers run, when each books at the same time."""
    runs.clear()
    asked = await all_at_once(stage, [("book", f"b{n}", f"customer {n}") for n in range(12)])
    assert [(one.status, one.result) for one in asked] == [(OK, 0)] * 12
    return len(runs)


def test_transactions_of_different_customers_do_not_conflict(runs):
    async def script(stage):
        assert await of_twelve_customers(stage, runs) == 12

    directed(1, script)


async def crowd(stage):
    """Few customers book, cancel and claim on all nodes, which crash now and then."""
    rng, claimed = Random(stage.settings.seed), Counter()
    for turn in range(12):
        calls = [("book", f"b{turn}.{n}", rng.choice("abc")) for n in range(6)]
        calls += [("claim",), ("claim",), ("claim",)]
        rng.shuffle(calls)
        down = rng.choice(stage.machines) if turn % 4 == 3 else None
        if down is not None:
            stage.world.after(rng.randrange(20), down.crash)
        asked = await all_at_once(stage, calls)
        claimed.update(o.result for o in asked if o.handler == "claim" and o.status == OK)
        if down is not None:
            await stage.wait(100)
            down.start()
            await stage.wait(8_000)
        rows = (await stage.ask(stage.machines[0], "all")).result
        assert max(Counter(row["customer"] for row in rows).values()) <= 2, "a phantom"
        await all_at_once(stage, [("cancel", r["id"]) for r in rows if r["id"].startswith("b")])
    del claimed[""]
    assert max(claimed.values()) == 1
    await stage.wait(1_000)
    tables = [list(stage.member(m).engine.log.tables.dump()) for m in stage.machines]
    assert tables[0] == tables[1] == tables[2]


@pytest.mark.parametrize("seed", range(3))
def test_range_reads_prevent_phantoms(seed):
    directed(seed, crowd)


def test_the_workload_would_detect_a_phantom(monkeypatch):
    monkeypatch.setattr(RangeRead, "conflicts_with", lambda span, key, row, state: key in span.seen)
    with pytest.raises(ExceptionGroup) as raised:
        directed(0, crowd)
    assert "a phantom" in str(raised.value.exceptions[0])


def test_the_conflict_window_shrinks_after_large_transactions(monkeypatch):
    """Also for a node that has read it from its disk, or it would decide otherwise."""
    monkeypatch.setattr(state, "WINDOW_KEYS", 50)

    def windows(stage):
        states = [stage.member(machine).engine.log.service.state for machine in stage.machines]
        return [([change.revision for change in s.changes], len(s.key_revisions)) for s in states]

    async def script(stage):
        for number in range(6):
            assert (await stage.ask(stage.machines[0], "fill", f"f{number}", 20)).status == OK
        await stage.wait(1_000)
        before = windows(stage)
        assert [(len(revisions), keys) for revisions, keys in before] == [(2, 40)] * 3
        stage.machines[1].crash()
        stage.machines[1].start()
        assert windows(stage) == before

    directed(2, script)
