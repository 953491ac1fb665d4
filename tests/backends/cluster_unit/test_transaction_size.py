"""An oversized transaction is rejected with a definite error and has no effect."""

from typing import Any

import pytest

from somart import SomaError, handler
from somart.cluster.raft.keepalive import KEEPALIVE_ROWS
from somart.core.base import limits
from somart.core.errors import TOO_LARGE
from somart.core.http.routes.response_builder import error_reply
from somart.core.protocols.wire.raft_messages import Heartbeat
from somart.core.values import Value
from tests.backends.cluster_unit.cluster_cells import EngineNode
from tests.backends.cluster_unit.solo_group import Bank, Solo, solo


@handler("fill", "count")
async def fill(self: Any, count: Value) -> Value:
    for number in range(count):
        await self.stock.set(f"k{number}", number)
    return count


@handler("spread", "count")
async def spread(self: Any, count: Value) -> Value:
    """Writes that many rows of each of two slots."""
    for number in range(count):
        await self.stock.set(f"k{number}", number)
        await self.notes.set(f"k{number}", "x")
    return count


@pytest.fixture
def bank(monkeypatch: pytest.MonkeyPatch) -> None:
    for body in (fill, spread):
        monkeypatch.setattr(Bank, body.__name__, body, raising=False)
    handlers = {**Bank.soma_handlers}
    Bank.__init_subclass__()
    monkeypatch.setattr(Bank, "soma_handlers", {**handlers, **Bank.soma_handlers})
    monkeypatch.setattr(limits, "STRONG_ROWS", 3 * KEEPALIVE_ROWS)


def refused(error: SomaError, size: str, most: str) -> None:
    assert (error.kind, error.definite) == (TOO_LARGE, True)
    assert str(error) == (
        f"the transaction is too large: it writes {size}, and {most} are the most; "
        f"{limits.SMALLER_STEPS}"
    )
    reply = error_reply(error)
    assert reply.status == 413
    assert b'"definite": true' in reply.body


@pytest.mark.usefixtures("bank")
def test_strong_rows_are_counted_while_they_are_written() -> None:
    async def body(node: Solo) -> None:
        assert await node.call("fill", 3 * KEEPALIVE_ROWS) == 3 * KEEPALIVE_ROWS
        with pytest.raises(SomaError) as caught:
            await node.call("fill", 10**9)  # ends soon all the same
        refused(caught.value, "3,001 rows so far", "3,000")
        with pytest.raises(SomaError) as caught:
            await node.call("spread", 2 * KEEPALIVE_ROWS)
        refused(caught.value, "4,000 rows", "3,000")
        assert await node.call("get", "notes", "k1") is None
        await node.call("put", "stock", "x", 5)
        assert await node.call("get", "stock", "x") == 5

    solo(body)


def test_strong_bytes_are_counted() -> None:
    async def body(node: Solo) -> None:
        size = limits.STRONG_BYTES
        with pytest.raises(SomaError) as caught:
            await node.call("put", "notes", "x", "é" * (size // 2))
        refused(caught.value, "10.0 MiB", "10 MiB")
        assert await node.call("get", "notes", "x") is None
        await node.call("put", "notes", "x", "x" * (size - 1_000))
        assert len(await node.call("get", "notes", "x")) == size - 1_000

    solo(body)


def test_replicated_bytes_are_checked_before_the_commit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "REPLICATED_BYTES", 2**20)
    node = EngineNode("a")
    node.call("put", "notes", "x", "before")
    for text in ("x" * 2**20, "é" * 2**19):
        with pytest.raises(SomaError) as caught:
            node.call("put", "notes", "x", text)
        refused(caught.value, "1.0 MiB", "1 MiB")
    assert node.call("get", "notes", "x") == "before"
    assert len(node.batches) == 1
    node.call("own", "k", "x" * 2**21)  # never leaves the node
    node.call("put", "notes", "x", "after")
    assert len(node.batches) == 2


@pytest.mark.usefixtures("bank")
def test_a_leader_sends_heartbeats_during_a_large_apply() -> None:
    async def body(node: Solo) -> None:
        said = node.shell.said
        service = node.engine.log.service
        assert service is not None
        service.raft.progress["b"] = service.raft.progress["a"].__class__(next=1)
        plain = node.clock.monotonic

        def ticking() -> int:
            node.clock.now += 200
            return plain()

        node.clock.monotonic = ticking  # type: ignore[method-assign]
        await node.call("fill", 3 * KEEPALIVE_ROWS)
        assert len(said) >= 3
        assert {(to, type(message)) for to, message in said} == {("b", Heartbeat)}

    solo(body)
