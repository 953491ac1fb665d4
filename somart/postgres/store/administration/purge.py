"""Removes deleted data from the tables of one database (design/schemas.md)."""

import json
import time

from ....core.base import limits
from ....core.node.database_url import DatabaseUrl
from ..connections.connection import Blocking, connect

_SIZE = """select sum(pg_total_relation_size(t))::bigint, string_agg(t::text, ', ')
from unnest(array['soma.rows', 'soma.feed', 'soma.entries']) name, to_regclass(name) t"""
_LOCK_SECONDS = 10
"""Requests queue up behind a rewrite that waits for its lock, so it gives up early."""


def purge_database(url: DatabaseUrl, vacuum: bool) -> tuple[int, int]:
    """Blank the feed and rewrite the tables. Return their size before and after, in bytes.

    Raises SomaError.
    """
    with connect(url) as connection:
        ((before, tables),) = connection.execute(_SIZE)
        _blank_feed(connection)
        if vacuum:
            connection.execute("set statement_timeout = 0")
            connection.execute(f"set lock_timeout = '{_LOCK_SECONDS}s'")
            connection.execute(f"vacuum (full, analyze) {tables}")
        ((after, _),) = connection.execute(_SIZE)
    return before, after


def _blank_feed(connection: Blocking) -> None:
    """Replace the changed keys by "any key", and drop the events once every node has had them."""
    ((last, age),) = connection.execute(
        "select max(id), extract(epoch from now() - max(at) filter (where events is not null)) "
        "from soma.feed"
    )
    if age is not None:
        time.sleep(max(0.0, limits.POSTGRES_FEED_SECONDS / 2 - float(age)))
    anything = {name: [None] for (name,) in connection.execute("select name from soma.tables")}
    with connection.transaction():
        connection.execute("delete from soma.feed where id <= %s", (last,))
        connection.execute(
            "insert into soma.feed (origin, changes) values (0, %s)",
            (json.dumps(anything).encode(),),
        )
