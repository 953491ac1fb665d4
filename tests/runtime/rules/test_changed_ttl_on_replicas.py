"""A changed `ttl` reaches `eventual` and `causal` rows, and their replicas converge."""

from contextlib import suppress
from functools import partial

import pytest

from somart import App, StandaloneEngine
from somart.cluster.engine import ClusterEngine
from somart.core.base import limits
from somart.core.bus.program_fingerprint import difference, digests_of
from somart.core.schema.check import SchemaCheck, SchemaMismatch
from somart.core.schema.deploy import Deploy
from somart.core.schema.start import check_schema_blocking
from somart.sim.cluster_node import SimulatedMember
from tests.runtime.schema.schema_programs import compiled
from tests.support.engine_shells import Bystander
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow

HOUR = 3_600_000
CONFIRMED = "ttl(1h), expire_existing(1h)"
LEVELS = ["eventual", "causal", "eventual, tolerance: 1, shard: carts"]
TABLES = ("Shop.carts", "Shop.visits#log")


def shop(properties, level):
    source = f"""cell Shop {{
        memory {{
            carts: Map<String, Int> [persistent, {properties}]
            visits: List<Int> [persistent, {properties}]
        }}
        scale {{ replicas: 3, consistency: {level} }}
        on fill() {{ for i in range(0, 5) {{ carts.set(i, i)  visits.append(i) }} }}
        on edit() {{ carts.set("0", 10)  carts.delete("1")  carts.set("new", 7) }}
        on count() {{ carts.set("n", (carts.get("n") ?? 0) + 1) }}
        on show() {{ [carts.values, visits.len] }}
    }}"""
    return compiled(source)


class Deploys(Stage):
    """Three nodes that check their schemas, and connect only if their programs are compatible."""

    def __init__(self, properties, level):
        self.level, self.first = level, properties
        super().__init__(shop(properties, level), 3, seed=3)
        for machine in self.machines:
            machine.admit = partial(self._admit, machine, machine.admit)

    def _admit(self, machine, admit, peer, dialled):
        pair = [
            digests_of(m.process.app.spec) for m in self.up if m.name in (machine.name, peer.id)
        ]
        return len(pair) == 2 and not difference(*pair) and admit(peer, dialled)

    def restart(self, machine, properties):
        """Kill and start a node. The returned list receives the outcome of its schema check."""
        machine.crash()
        machine._factory = partial(SimulatedMember, spec=shop(properties, self.level))
        machine.start()
        outcome = []

        async def check():
            with suppress(SchemaMismatch):
                await Deploy(machine.process.app, outcome.append).prepare()
                return outcome.append("ready")
            outcome.append("rejected")

        self.spawn(machine, check)
        return outcome

    async def deploy(self, properties, *machines, expect="ready"):
        for machine in machines or self.machines:
            outcome = self.restart(machine, properties)
            await self.until(outcome.copy)
            assert outcome == [expect]
            await self.wait(1_000)

    async def fill(self):
        await self.wait(3_000)
        await self.deploy(self.first)
        await self.ask(self.machines[0], "fill")
        await self.wait(1_000)

    def rows(self, *machines):
        """Return the distinct states that any replica has of any row."""
        return {
            (
                name,
                key,
                str(versions.get(key)),
                row.value,
                row.expires and row.expires - row.written,
            )
            for machine in machines or self.machines
            for name in TABLES
            for table, versions in [machine.process.engine.shared.replicated(name)]
            for key, row in table.scan()
        }

    async def converge(self, lifetime, values, visits=5):
        await self.wait(30_000)
        rows = self.rows()
        assert [row[-1] for row in rows] == [lifetime] * (len(values) + visits)
        for machine in self.machines:
            assert (await self.ask(machine, "show")).result == [values, visits]
        await self.wait(15_000)
        assert self.rows() == rows


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(limits, "VALIDATION_ROWS", 2)


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize(
    ("old", "new", "lifetime"),
    [
        ("", CONFIRMED, HOUR),
        ("ttl(2h)", CONFIRMED, HOUR),
        (CONFIRMED, "ttl(2h)", 2 * HOUR),
        (CONFIRMED, "", 0),
    ],
)
def test_a_rolling_change_keeps_the_writes_of_old_nodes(level, old, new, lifetime):
    async def script(stage):
        first, second, third = stage.machines
        await stage.fill()
        first.crash()
        await stage.ask(third, "edit")
        await stage.deploy(new, first)
        assert {row[-1] for row in stage.rows(first)} == {lifetime}
        await stage.deploy(new, second, third)
        await stage.converge(lifetime, [10, 2, 3, 4, 7])

    Deploys(old, level).direct(script)


@pytest.mark.parametrize("level", LEVELS[:2])
def test_a_new_ttl_needs_confirmation_and_keeps_concurrent_increments(level):
    async def script(stage):
        await stage.fill()
        for machine in stage.machines:
            machine.crash()
        for machine in stage.machines:
            await stage.deploy("", machine)
            await stage.ask(machine, "count")
            await stage.deploy("ttl(1h)", machine, expect="rejected")
            await stage.deploy(CONFIRMED, machine)
        await stage.converge(HOUR, [0, 1, 2, 3, 4, 3])

    Deploys("", level).direct(script)


def test_a_killed_node_continues_its_rewrite():
    async def script(stage):
        await stage.fill()
        for machine in stage.machines:
            stage.restart(machine, "")
            while sum(row[-1] == 0 for row in stage.rows(machine)) < 3:
                await stage.wait(1)
            assert HOUR in {row[-1] for row in stage.rows(machine)}
            await stage.deploy("", machine)
            assert {row[-1] for row in stage.rows(machine)} == {0}
        await stage.converge(0, [0, 1, 2, 3, 4])

    Deploys(CONFIRMED, "eventual").direct(script)


@pytest.mark.parametrize("is_in_time", [False, True])
def test_rows_outlive_a_removed_ttl_if_any_replica_was_in_time(is_in_time):
    async def script(stage):
        await stage.fill()
        if is_in_time:
            await stage.deploy("", stage.machines[0])
        await stage.wait(10_000)
        await stage.deploy("")
        await stage.converge(0, [0, 1, 2, 3, 4] if is_in_time else [], 5 if is_in_time else 0)
        await stage.wait(20_000)
        for replica in (machine.process.replica for machine in stage.machines):
            replica.expire()
            assert [bool(replica.segments(name)) for name in TABLES] == [is_in_time] * 2

    Deploys("ttl(10s)", "eventual").direct(script)


def test_a_standalone_run_changes_the_expiry_of_a_members_versions(tmp_path):
    def member(properties):
        spec = shop(properties, "eventual")
        return App(spec, ClusterEngine(spec, "a", tmp_path, host=Bystander()))

    with member(CONFIRMED) as app:
        assert SchemaCheck(app, print).adopt()
        app.call("Shop", "fill")
        before = app.engine.shared.replica.version("Shop.carts", "0")
    with App(shop("ttl(2h)", "eventual"), StandaloneEngine(tmp_path)) as app:
        check_schema_blocking(app, print)
    with member("ttl(2h)") as app:
        table, versions = app.engine.shared.replicated("Shop.carts")
        assert versions.info("0").expires == table.entry("0").written + 2 * HOUR
        assert versions.get("0") > before
