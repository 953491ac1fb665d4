"""A node gets its vote only once it has the data, so a slow join stops no write."""

import pytest

from somart.cluster.raft.core import Raft
from somart.sim.client_operations import OK
from tests.system.simulation.programs import program
from tests.system.simulation.scripted import Stage

pytestmark = pytest.mark.slow


def test_nodes_that_wait_for_their_snapshot_do_not_vote(monkeypatch):
    async def script(stage):
        founder = stage.machines[0]
        await stage.wait(5_000)
        assert len(stage.voters(founder)) == 1
        assert (await stage.ask(founder, "open", 1)).status == OK
        monkeypatch.undo()
        await stage.until(lambda: len(stage.voters(founder)) == 3)

    monkeypatch.setattr(Raft, "_handle_snapshot_chunk", lambda _raft, _chunk: None)
    Stage(program("tickets")[0], 3, 1).direct(script)
