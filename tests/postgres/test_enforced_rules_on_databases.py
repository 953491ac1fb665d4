"""Enforced rules on one database and on three, with concurrent calls to two nodes."""

import pytest
import trio
from on_call_program import ON_CALL
from sharded_nodes import node, run

from somart import SomaError

pytestmark = pytest.mark.slow


async def outcomes(*calls):
    """Run the calls concurrently, and return their sorted statuses."""
    found = []

    async def attempt(ward, *arguments):
        try:
            await ward(*arguments)
            found.append(200)
        except SomaError as error:
            found.append(error.status)

    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(attempt, *call)
    return sorted(found)


@pytest.mark.parametrize("databases", [1, 3])
def test_one_of_two_conflicting_calls_is_rejected(shard_urls, databases):
    urls, source = shard_urls[:databases], ON_CALL.replace("Ward", "Bank")

    async def test():
        async with node(urls, source) as one, node(urls, source) as two:
            for team in "abcd":
                await one("form", team, team)
                leaving = (one, "leave", f"{team}-1"), (two, "leave", f"{team}-2")
                assert await outcomes(*leaving) == [200, 409]
                sharing = (one, "form", f"{team}x", team * 2), (two, "form", f"{team}y", team * 2)
                assert await outcomes(*sharing) == [200, 409]
            assert await two("away") == 4

    run(test)
