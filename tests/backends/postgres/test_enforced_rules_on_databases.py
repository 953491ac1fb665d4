"""Enforced rules on one database and on three, with concurrent calls to two nodes."""

import pytest

from tests.backends.cluster.on_call_program import ON_CALL, reject_one_of_each_pair
from tests.backends.postgres.sharded_nodes import node, run

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("databases", [1, 3])
def test_one_of_two_conflicting_calls_is_rejected(shard_urls, databases):
    urls, source = shard_urls[:databases], ON_CALL.replace("Ward", "Bank")

    async def test():
        async with node(urls, source) as one, node(urls, source) as two:
            await reject_one_of_each_pair(one, two)

    run(test)
