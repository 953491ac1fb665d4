"""Fixtures that count a node's statements and turn off its read plans."""

from collections import Counter

import pytest
import trio

from somart.core.base import limits


@pytest.fixture
def statements(monkeypatch):
    """Counts by database the statements that are not a node's periodic work.

    Nor does a connection's first preparation of a query count. A call that coincides with a poll of
    the feed gets another connection than the last call, and prepares its queries again.
    """
    from somart.postgres.store.connections.connection import Connection, Prepare

    async def idle(*_):
        await trio.sleep_forever()

    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)
    for work in (
        "somart.postgres.store.administration.maintenance.Maintenance.run",
        "somart.postgres.sharded.databases.Databases._recover_forever",
    ):
        monkeypatch.setattr(work, idle)
    counts, prepared, send = Counter(), set(), Connection._send

    async def counting(self, sent):
        first_time = {(self, one.sql) for one in sent if type(one) is Prepare} - prepared
        prepared.update(first_time)
        counted = [one.sql for one in sent if (self, one.sql) not in first_time]
        if first_time:  # a commit limits the time for which preparing may wait
            counted = [sql for sql in counted if not sql.startswith("set local lock_timeout")]
        counts[self._url.secret] += sum("soma.feed" not in sql for sql in counted)
        await send(self, sent)

    monkeypatch.setattr(Connection, "_send", counting)
    return counts


@pytest.fixture
def stepwise(monkeypatch):
    """Has all handlers read as those without a read plan do."""
    handler = "somart.postgres.store.statements.handlers.HandlerStatements.handler"
    monkeypatch.setattr(handler, lambda *_: None)
