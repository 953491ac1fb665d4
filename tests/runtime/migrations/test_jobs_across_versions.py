"""A law: whatever work a version with a new field enqueues, the previous version can finish it."""

import pytest
import trio

from somart.core.jobs.dispatcher import JobDispatcher
from tests.runtime.migrations.migration_programs import one_quick
from tests.runtime.migrations.shared_database import Cluster, call, in_virtual_time

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Bill { cents: Int FIELD }
cell type Notice { variants { Due { bill: Bill } } }
cell Shop {
    memory {
        bills: Map<String, Bill> [persistent]
        sums: Map<String, Int> [persistent]
    }
    on begin(bill: Bill) {
        bills.set("first", { cents: 1 })
        later save(bill)
        later charge(bill)
        later announce(Due { bill: bill })
        later save_each([bill])
        collect("run", bill)
    }
    on save(bill: Bill) { bills.set("job", bill) }
    on save_each(batch: List<Bill>) { each 1 bill in batch { bills.set("each", bill) } }
    on charge(bill: Bill) -> Int [outside] { _cents({ ...bill, cents: 2 }) }
    on charge_done(bill: Bill, cents: Int) { bills.set("callback", bill) }
    on announce(notice: Notice) -> Int [outside] { 3 }
    on announce_done(notice: Notice, cents: Int) { sums.set("variant", cents) }
    on _cents(bill: Bill) -> Int { bill.cents }
    workflow collect(id: String, bill: Bill) {
        step charging: let cents = charge(bill) [tries 1]
        step again: let parts = all charge(part) for part in [bill, bill] [tries 1]
        bills.set(id, bill)
        sums.set(id, cents + sum(parts))
    }
    on report() { [map(["job", "each", "callback", "run"], k => bills[k]), sums.values] }
}"""


@pytest.mark.parametrize("field", one_quick('note: String = "none"', "note: String?"))
def test_an_old_node_runs_jobs_whose_arguments_have_a_new_field(field):
    bill, log = {"cents": 5, "note": "late"}, []

    async def scenario():
        async with trio.open_nursery() as nursery:
            cluster = Cluster(nursery)
            old = await cluster.start(PROGRAM.replace("FIELD", ""))
            new = await cluster.start(PROGRAM.replace("FIELD", f", {field}"))
            await call(new.app, "begin", bill)
            rolled_back = [await cluster.start(PROGRAM.replace("FIELD", "")) for _ in range(2)]
            nursery.start_soon(JobDispatcher(old.app, log.append).run)
            await trio.sleep(10)
            assert (await call(new.app, "report"), log) == ([[bill] * 4, [6, 3]], [])
            for node in rolled_back:
                warnings = [line for line in node.log if line.startswith("warning")]
                assert {"this is a rollback" in line for line in warnings} <= {True}
            nursery.cancel_scope.cancel()

    in_virtual_time(scenario)
