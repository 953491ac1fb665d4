"""Runs that wait cost nothing to the writes that do not concern them."""

import pytest

from tests.backends.postgres.sharded_nodes import node, run

pytestmark = pytest.mark.slow

PROGRAM = """cell Bank {
    memory {
        payments: Map<Int, Bool> [persistent]
        notes: Map<Int, String> [persistent]
    }
    scale { replicas: 2, consistency: strong }
    on note(id: Int) { notes.set(id, "text") }
    on pay(id: Int) { payments.set(id, true) }
    // workflow
}"""
WORKFLOW = """workflow order(id: Int) { step paying: until payments.has(id) }
    on begin(first: Int) { for id in range(first, first + 100) { order(id) } }"""


@pytest.mark.parametrize("waiting", [200, pytest.param(20_000, marks=pytest.mark.soak)])
def test_statements_of_a_write_do_not_depend_on_waiting_runs(database_url, statements, waiting):
    async def costs(bank, first):
        """Return the statements of a write to each slot, for a key that no run awaits."""
        counts = {}
        for handler in ("note", "pay"):
            await bank(handler, first)  # fills the cache
            statements.clear()
            await bank(handler, first - 1)
            counts[handler] = statements.total()
        return counts

    async def test():
        async with node([database_url], PROGRAM) as bank:
            without_workflow = await costs(bank, -10)
        async with node([database_url], PROGRAM.replace("// workflow", WORKFLOW)) as bank:
            without_runs = await costs(bank, -20)
            for first in range(0, waiting, 100):
                await bank("begin", first)
            assert await costs(bank, -30) == without_runs
        assert without_runs["note"] == without_workflow["note"] > 0
        assert without_runs["pay"] <= without_workflow["pay"] + 1  # the lookup of its watches

    run(test)


def test_the_count_of_statements_does_not_depend_on_the_connection(database_url, statements):
    async def test():
        async with node([database_url], PROGRAM) as bank:
            await bank("note", 0)
            counts = []
            for key in (1, 2):
                statements.clear()
                await bank("note", key)
                counts.append(statements.total())
                bank.store.first.pool.group.close_idle()
            assert counts[0] == counts[1]

    run(test)
