"""Several requests to decommission one node each get a true response."""

from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock

from somart.cluster import decommission


@pytest.mark.parametrize(
    ("problems", "responses", "stops"),
    [
        (["no quorum"] * 2, ["no quorum"] * 2, 0),
        (["no quorum", ""], ["no quorum", ""], 1),
        ([""], ["", ""], 1),
    ],
)
def test_a_second_request_gets_a_response(problems, responses, stops, monkeypatch):
    monkeypatch.setattr(decommission, "decommission_blocker", lambda core: "")
    node = decommission.Decommission(SimpleNamespace(core=None), print, print)
    outcomes = iter(problems)
    received, stopped = [], []

    async def resign_vote():
        await trio.sleep(1)
        return next(outcomes)

    def stop():
        stopped.append(True)
        node._finished.set()

    async def request():
        received.append(await node.request(stop))

    async def main():
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(request)
                nursery.start_soon(request)

    node._resign_vote = resign_vote
    trio.run(main, clock=MockClock(autojump_threshold=0))
    assert (received, len(stopped)) == (responses, stops)
