"""A handler's queries and pages on a sharded slot equal a scan, without fetching the slot."""

from dataclasses import replace
from itertools import count
from random import Random

import pytest

from somart.cluster.replication.remote_reads import ReadCoordinator
from somart.core.base import limits
from somart.core.queries import conditions as query_conditions
from somart.core.queries.execution import Execution
from somart.core.storage import cursor
from somart.sim import cluster_node
from somart.sim.client_operations import ERROR, OK
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow


@pytest.fixture
def scans(monkeypatch):
    """Record each read of a whole table, on nodes that keep their tables in memory."""
    monkeypatch.setattr(cluster_node, "NO_CACHE", limits.CACHE_BYTES)
    # The simulated clock is a sequential source, so a query that reads the time would scan.
    monkeypatch.setattr(query_conditions, "has_sequential_source", lambda: False)
    found, entries = [], ReadCoordinator.entries
    monkeypatch.setattr(ReadCoordinator, "entries", lambda *a: found.append(a[1]) or entries(*a))
    next_route = Execution._next_route

    def fall_back(execution, *cause):
        next_route(execution, *cause)
        if execution._routes[0].is_scan:
            found.append(execution._table.name)

    monkeypatch.setattr(Execution, "_next_route", fall_back)
    return found


def run(nodes, script):
    async def whole(stage):
        await stage.wait(4_000)
        assert (await stage.ask(stage.machines[0], "fill", 40)).status == OK
        await stage.ask(stage.machines[0], "send", "o131")
        await stage.wait(2_000)
        await script(stage)

    Stage(program("sharded_orders")[0], nodes, 1).direct(whole)


@pytest.mark.parametrize("nodes", [1, 3])
def test_queries_equal_a_scan_and_use_the_indexes(nodes, scans):
    async def script(stage):
        rng = Random(nodes)
        for _ in range(12):
            machine, customer = rng.choice(stage.machines), rng.randrange(8)
            after, changed, dropped = (f"o{100 + rng.randrange(42)}" for _ in range(3))
            scans.clear()
            indexed = await stage.ask(machine, "indexed", customer, after)
            assert (indexed.status, scans) == (OK, [])
            assert indexed.result == (await stage.ask(machine, "scanned", customer, after)).result
            one, other = (
                await stage.ask(machine, "both", customer, after, changed, dropped)
            ).result
            assert one == other
            await stage.ask(machine, "send", changed)
        for machine in stage.machines:
            indexes = stage.member(machine).engine.local.known("Orders.orders").indexes
            assert all(one.complete for one in indexes.values())

    run(nodes, script)


def test_a_range_of_keys_does_not_fetch_the_slot(scans):
    async def script(stage):
        scans.clear()
        found = await stage.ask(stage.machines[1], "between", "o109", "o111")
        assert (list(found.result), scans) == (["o120", "o121", "o109", "o110", "o111"], [])

    run(3, script)


def test_an_index_does_not_hide_an_error(scans):
    async def script(stage):
        await stage.ask(stage.machines[0], "put", "odd", "nobody", 1)
        for machine in stage.machines:
            indexed = await stage.ask(machine, "indexed", 1, "")
            scanned = await stage.ask(machine, "scanned", 1, "")
            assert (indexed.status, indexed.result) == (ERROR, scanned.result)

    run(3, script)


def test_a_query_whose_operand_keeps_changing_ends_with_a_scan(scans, monkeypatch):
    attempts, read = count(), cursor._read

    def with_a_new_bound(reader, table, question):
        wanted = question.range
        if any(op == "<" for _, op, _ in wanted.conditions):
            wanted = wanted._replace(high=b"%b%d" % (wanted.high, next(attempts)))
        return read(reader, table, replace(question, range=wanted))

    monkeypatch.setattr(cursor, "_read", with_a_new_bound)

    async def script(stage):
        indexed = await stage.ask(stage.machines[1], "indexed", 1, "")
        assert scans == ["Orders.orders"]
        assert indexed.result == (await stage.ask(stage.machines[1], "scanned", 1, "")).result

    run(3, script)
