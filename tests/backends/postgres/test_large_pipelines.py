"""A connection reads while it sends, so neither side waits for the other's buffer."""

import pytest

from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.connections.connection import Pool, Statement
from tests.backends.postgres.sharded_nodes import run

pytestmark = pytest.mark.slow

SIZE = 24 * 2**20
"""More than the buffers of both sockets hold."""


def test_results_that_arrive_while_a_pipeline_is_sent_do_not_stall_it(database_url):
    async def test():
        pool = Pool(DatabaseUrl(database_url), 1)
        # The pause lets the client fill its socket before the server has anything to say.
        statements = (
            Statement("select 1 from pg_sleep(0.3)"),
            Statement(f"select repeat('x', {SIZE})"),
            Statement("select length($1)", [b"y" * SIZE]),
        )
        try:
            _, [(returned,)], [(sent,)] = await pool.run(*statements, seconds=60)
        finally:
            pool.close()
        assert len(returned) == sent == SIZE

    run(test)
