"""Fixtures that count a node's statements and turn off its read plans."""

from collections import Counter

import pytest
import trio

from somart.core.base import limits


@pytest.fixture
def statements(monkeypatch):
    """Counts by database the statements that are not a node's periodic work."""
    from somart.postgres.store.connections.connection import Connection

    async def idle(*_):
        await trio.sleep_forever()

    monkeypatch.setattr(limits, "POSTGRES_REFRESH_SECONDS", 1000)
    for work in (
        "somart.postgres.store.administration.maintenance.Maintenance.run",
        "somart.postgres.sharded.databases.Databases._recover_forever",
    ):
        monkeypatch.setattr(work, idle)
    counts, send = Counter(), Connection._send

    async def counting(self, sent):
        counts[self._url.secret] += sum("soma.feed" not in one.sql for one in sent)
        await send(self, sent)

    monkeypatch.setattr(Connection, "_send", counting)
    return counts


@pytest.fixture
def stepwise(monkeypatch):
    """Has all handlers read as those without a read plan do."""
    handler = "somart.postgres.store.statements.handlers.HandlerStatements.handler"
    monkeypatch.setattr(handler, lambda *_: None)
