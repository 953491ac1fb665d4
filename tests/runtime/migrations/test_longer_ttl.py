"""While two versions run, rows do not expire by a `ttl` that the new one has extended."""

import pytest
import trio

from somart.core.schema.deploy import SIDE_BY_SIDE
from tests.runtime.migrations.concurrent_versions import FIELDS, shop
from tests.runtime.migrations.shared_database import Cluster, call, in_virtual_time, phase
from tests.system.simulation.remote_database import RemoteDatabase

ANN = {"name": "Ann", "bio": None, "hash": "h1"}


def version(ttl):
    return shop(FIELDS).replace("[persistent]", f"[persistent, {ttl}]", 1)


@pytest.mark.parametrize(
    ("ttl", "seconds", "is_kept"),
    [
        ("ttl(1h)", 120, True),
        ("ttl(1h)", 3_700, False),
        ("", 120, True),
        ("ttl(1s), expire_existing(1s)", 30, True),  # a rollback must still find the row
    ],
)
def test_only_a_shorter_ttl_waits_for_the_completion(monkeypatch, ttl, seconds, is_kept):
    monkeypatch.setenv("SOMA_COMPLETE_AFTER", "manual")
    skipped = [0]

    def clock():
        return 10**12 + round((trio.current_time() + skipped[0]) * 1000)

    async def scenario():
        async with trio.open_nursery() as nursery:
            cluster = Cluster(nursery)
            cluster.database = RemoteDatabase(clock)
            old = await cluster.start(version("ttl(1min)"))
            await call(old.app, "put", "a", ANN)
            new = await cluster.start(version(ttl))
            skipped[0] = seconds
            assert phase(new) == SIDE_BY_SIDE
            for node in (old, new):
                assert await call(node.app, "one", "a") == (ANN if is_kept else None)
            nursery.cancel_scope.cancel()

    in_virtual_time(scenario)
