"""The stored indexes of cluster nodes survive restarts, and always equal a scan.

Time and the network are simulated; the databases are real.
"""

from functools import cache, partial
from random import Random
from shutil import copytree

import pytest

from somart.cluster.data_preflight import DataPreflight
from somart.cluster.engine import ClusterEngine
from somart.core.backends.sqlite.database import Database
from somart.core.backends.sqlite.disk_health import storage_error
from somart.sim import cluster_node
from tests.support.programs import compile_text
from tests.system.simulation.index_audit import (
    drop_stored_indexes,
    finish_indexes,
    index_mismatches,
)
from tests.system.simulation.scripted import Stage
from tests.system.simulation.strong_clients import SHORT_LOG

pytestmark = pytest.mark.slow

TEXT = """
cell Shop {
    memory { orders: Map<String, Map> [persistent PROPERTIES] }
    state life { initial: open  open -> sent  sent -> open }
    scale { replicas: 3, consistency: CONSISTENCY, tolerance: 1 }

    on put(id: String, customer: Int) { orders.set(id, { id: id, customer: customer }) }
    on drop(id: String) { orders.delete(id) }
    on flip(id: String) { transition(id, if get_status(id) == "open" { "sent" } else { "open" }) }
    on of(customer: Int) { orders.values |> filter(o => o.customer == customer) }
    on sent() { orders.values |> filter(o => get_status(o.id) == "sent") }
}
"""
KEYS = [f"k{number}" for number in range(12)]


@cache
def shop(consistency, properties):
    text = TEXT.replace("CONSISTENCY", consistency).replace(" PROPERTIES", properties)
    return compile_text(text, path="a.cell")


class Cluster(Stage):
    """Three nodes whose tables are all on disk."""

    def __init__(self, spec, seed, folder, patch):
        super().__init__(spec, 3, seed)
        self.folder, self.rng, self.databases = folder, Random(seed), []
        patch.setattr(cluster_node, "ClusterEngine", self.engine)
        member = cluster_node.SimulatedMember.__init__
        short = lambda *given, **named: member(*given, **named, service=SHORT_LOG)  # noqa: E731
        patch.setattr(cluster_node.SimulatedMember, "__init__", short)

    def direct(self, script):
        try:
            super().direct(script)
        finally:
            for database in self.databases:
                database.close()

    def engine(self, spec, name, _folder, **options):
        options["disk"].open = lambda *_: self.open_database(name)
        return ClusterEngine(spec, name, self.folder / name, **{**options, "cache": 1})

    def open_database(self, name):
        database = Database(self.folder / name, role="member")
        self.databases.append(database)
        write, machine = database.write, next(one for one in self.machines if one.name == name)

        def write_unless_full(changes):
            if machine.disk.full:
                raise storage_error("the disk is full")
            write(changes)

        database.write = write_unless_full
        return database

    def table(self, machine):
        (table := self.member(machine).engine.local.known("Shop.orders")).ready()
        return table

    def is_indexed(self, machine):
        return all(index.complete for index in self.table(machine).indexes.values())

    def stop(self, machine, how):
        engine = self.member(machine).engine
        if how == "SIGTERM":
            engine.close()
        machine.crash()
        engine.local.close_database()

    def restart(self, machine):
        """Start a node, and return whether it has found complete indexes."""
        machine.start()
        return self.is_indexed(machine)

    async def fill(self):
        await self.wait(4_000)
        for machine in self.machines:  # each has its own rows if the slot is local
            for key in KEYS:
                self.call(machine, "put", key, 0)
        await self.wait(500)
        self.check()

    def traffic(self, calls, within):
        for _ in range(calls):
            name = self.rng.choice(["put", "put", "put", "flip", "drop"])
            key = self.rng.choice(KEYS)
            args = (key, self.rng.randrange(4)) if name == "put" else (key,)
            self.world.after(self.rng.randrange(within), partial(self.call_any, name, *args))

    def call_any(self, *call):
        self.call(self.rng.choice(self.up), *call)

    def check(self, machines=None):
        for machine in machines or self.up:
            finish_indexes(self.member(machine).engine.local)
            assert self.is_indexed(machine)
            assert not self.table(machine).resident
            assert not index_mismatches(self.member(machine).engine.local)


@pytest.mark.parametrize(
    ("seed", "consistency", "properties"),
    [
        (1, "strong", ""),
        (2, "strong", ", ttl(12s)"),
        (3, "strong", ", local"),
        (4, "eventual", ", ttl(12s)"),
        (5, "causal", ""),
    ],
)
def test_indexes_survive_restarts_under_load(seed, consistency, properties, tmp_path, monkeypatch):
    async def script(stage):
        await stage.fill()
        for turn in range(10):
            machine = stage.rng.choice(stage.machines)
            stage.traffic(15, 400)
            await stage.wait(stage.rng.randrange(20, 400))
            stage.check([machine])
            stage.stop(machine, ("SIGKILL", "SIGTERM")[turn % 2])
            assert stage.restart(machine)
            stage.check([machine])
            await stage.wait(1_500)
            stage.check()

    Cluster(shop(consistency, properties), seed, tmp_path, monkeypatch).direct(script)


@pytest.mark.parametrize("how", ["SIGKILL", "SIGTERM"])
def test_a_snapshot_replaces_a_stored_index(how, tmp_path, monkeypatch):
    async def script(stage):
        await stage.fill()
        machine = next(one for one in stage.machines if one is not stage.leader())
        stage.stop(machine, how)
        for number in range(60):
            await stage.ask(stage.up[0], "put", KEYS[number % len(KEYS)], 1)
        assert stage.restart(machine)
        before = stage.table(machine).stored_rows
        await stage.until(lambda: stage.table(machine).stored_rows is not before)
        assert len((await stage.ask(machine, "of", 1)).result) == len(KEYS)
        await stage.wait(500)
        stage.check()
        stage.stop(machine, how)
        assert stage.restart(machine)
        stage.check()

    Cluster(shop("strong", ""), 1, tmp_path, monkeypatch).direct(script)


@pytest.mark.parametrize("consistency", ["strong", "eventual"])
def test_indexes_stay_exact_when_the_disk_fills_up(consistency, tmp_path, monkeypatch):
    async def script(stage):
        await stage.fill()
        for how in ("SIGKILL", "SIGTERM"):
            machine = stage.machines[1]
            stage.traffic(20, 600)
            await stage.wait(150)
            machine.disk.full = True
            await stage.wait(600)
            stage.check()
            stage.stop(machine, how)
            machine.disk.full = False
            assert stage.restart(machine)
            stage.check()
            await stage.wait(2_000)

    Cluster(shop(consistency, ""), 1, tmp_path, monkeypatch).direct(script)


def test_an_index_is_rebuilt_after_another_version_has_written_the_data(tmp_path, monkeypatch):
    async def script(stage):
        await stage.fill()
        machine = stage.machines[1]
        stage.stop(machine, "SIGKILL")
        drop_stored_indexes(tmp_path / machine.name)
        assert not stage.restart(machine)
        stage.check()

    Cluster(shop("strong", ""), 1, tmp_path, monkeypatch).direct(script)


def test_the_preflight_check_leaves_the_files_of_a_killed_node_unchanged(tmp_path):
    database = Database(tmp_path / "running")
    killed = copytree(tmp_path / "running", tmp_path / "killed")
    database.close()
    before = {file: file.read_bytes() for file in killed.iterdir()}
    DataPreflight(shop("eventual", ""), killed)
    assert {file: file.read_bytes() for file in killed.iterdir()} == before
