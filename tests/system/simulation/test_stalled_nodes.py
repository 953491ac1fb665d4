"""A leader that was stalled by long work reads its pending messages before stepping down."""

import pytest

from somart.cluster.replication.version_vector import member_of
from somart.sim.client_operations import OK
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", range(4))
def test_long_work_causes_no_election(seed: int) -> None:
    async def script(stage: Stage) -> None:
        await stage.until(lambda: all(len(stage.voters(m)) == 3 for m in stage.machines))
        leader = stage.leader()
        assert leader is not None
        term = stage.member(leader).engine.log.service.raft.term
        service = stage.member(leader).engine.log.service
        for _ in range(5):
            leader.pause()  # long work on its event loop, with occasional keepalives
            for _ in range(20):
                for to, sign in service.keepalive_messages(leader.clock.monotonic()):
                    stage.network.send(leader, member_of(to), sign)
                await stage.wait(100)
            for progress in service.raft.progress.values():
                progress.active = False  # as after a check of the quorum
            stage.member(leader).tick()  # the clock is looked at first, the mail is still there
            leader.resume()
            await stage.wait(500)
            assert (service.leads, service.raft.term) == (True, term)
        assert (await stage.ask(leader, "write", "k", 1)).status == OK

    spec, _ = program("strong")
    Stage(spec, 3, seed=seed).direct(script)
