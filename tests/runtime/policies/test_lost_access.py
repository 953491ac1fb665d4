"""On each backend, a run parks once its user has lost access, and an operator hands it over."""

import pytest
import trio

from somart import SomaError
from somart.core.context.call_context import SYSTEM, Identity
from somart.core.executor.workflow_jobs import failing_jobs
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.job_admin import hand_over_run, retry_run
from somart.core.txn.outbox.job_failures import LOST_ACCESS
from tests.runtime.rules.rule_backends import BACKENDS

pytestmark = pytest.mark.slow

BILLING = """
cell type Row { team: String }
cell A {
    SCALE(subs)
    memory {
        members: Map<(String, String), Bool> [persistent, public]
        subs: Map<Int, Row> [persistent]
        seats: Map<Int, Row> [persistent]
        go: Map<Int, Bool> [persistent, public]
        seen: Map<Int, Int> [persistent, public]
    }
    policy "subs" for row in subs { members.has((row.team, caller.user)) }
    policy "seats" for row in seats { members.has((row.team, caller.user)) }
    workflow billing(id: Int) [rows(subs)] {
        if id == 1 { step waiting: until go.has(id) }
        step counting: let count = count_seats()
        seen.set(id, count)
    }
    on count_seats() -> Int [outside] { seats.len }
    on join(user: String) { members.set(("red", user), true) }
    on leave(user: String) { members.delete(("red", user)) }
    on subscribe(id: Int) {
        seats.set(id, { team: "red" })
        subs.set(id, { team: "red" })
        billing(id)
    }
    on release() { go.set(1, true) }
    on assign(id: Int, user: String) [bypass_policies] { hand_over(id, "billing", user) }
    on progress(id: Int) { [get_status(id), seen[id]] }
}"""


async def park_and_continue(backend):
    async with backend.deploy(BILLING) as version, trio.open_nursery() as nursery:
        app = version.app
        cell = app.cells["A"]
        (flow,) = cell.soma_workflows

        async def call(caller, handler, *args):
            return await app.invoke("A", handler, [*args], caller=caller)

        async def wait_until_parked(run):
            jobs = {}
            while not jobs:
                await trio.sleep(0.02)
                jobs = await failing_jobs(app, flow, str(run))
            assert {(job.is_dead, job.error) for job in jobs.values()} == {(True, LOST_ACCESS)}

        async def result_of(run):
            while True:
                state, count = await call(SYSTEM, "progress", run)
                if state == "done":
                    return count
                await trio.sleep(0.02)

        for user in ("ann", "bob"):
            await call(SYSTEM, "join", user)
        for run in (1, 2, 3):
            await call(Identity("ann"), "subscribe", run)
        await call(SYSTEM, "leave", "ann")
        await call(SYSTEM, "release")
        nursery.start_soon(JobDispatcher(app, version.log.append).run)
        with trio.fail_after(120):
            for run in (1, 2, 3):
                await wait_until_parked(run)
                for stranger in ("ann", "eve"):
                    assert await call(Identity(stranger), "progress", run) == ["new", None]
            with pytest.raises(SomaError, match="may not update the run's row"):
                await hand_over_run(app, cell, flow, "1", Identity("eve"), "root")
            await hand_over_run(app, cell, flow, "1", Identity("bob"), "root")
            assert await call(Identity("bob"), "assign", 2, "bob")
            await call(SYSTEM, "join", "ann")
            assert await retry_run(app, flow, "3", "root") == 1
            assert [await result_of(run) for run in (1, 2, 3)] == [3, 3, 3]
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("backend", BACKENDS, indirect=True)
def test_each_way_out_continues_a_parked_run(backend):
    trio.run(park_and_continue, backend)
