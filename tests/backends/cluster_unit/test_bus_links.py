"""Links between programs: a signal calls public handlers once, and signal loops terminate."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio

from somart import App, Cell, ProgramSpec, Prop, SlotDecl, StandaloneEngine, Value, handler
from somart.core.bus.channel import LinkError
from somart.core.bus.program_links import Links, SignalDeduplicator
from somart.core.errors import SomaError, type_error
from somart.core.protocols.wire.handshake import Hello
from somart.core.protocols.wire.messages import Handled, Message, Signal
from somart.core.protocols.wire.transport_security import BusSecurity
from tests.backends.cluster_unit.bus_parts import (
    CONFIG,
    SECRET,
    Running,
    connect,
    hello,
    run,
    running_bus,
)
from tests.support.waiting import until

pytestmark = pytest.mark.slow


class Board(Cell):
    """The served cell, which stores, emits and responds."""

    soma_name = "Board"
    heard: list[tuple[Value, ...]]
    gate: trio.Event

    kept = SlotDecl("kept", "Map<String, Int>", (Prop("persistent"),))

    @handler("say", "name", "args")
    def say(self, name: Value, args: Value) -> Value:
        self.emit(name, *args)
        return None

    @handler("burst", "n")
    def burst(self, n: Value) -> Value:
        for i in range(n):
            self.emit("both", i, i)
        return None

    @handler("tick", "v")
    def tick(self, v: Value) -> Value:
        self.heard.append(("tick", v))
        self.emit("tick", v)  # on to all others
        return None

    @handler("both", "a", "b")
    def both(self, a: Value, b: Value) -> Value:
        self.heard.append(("both", a, b))
        return None

    @handler("nothing")
    def nothing(self) -> Value:
        self.heard.append(("nothing",))
        return None

    @handler("count", "n")
    def count(self, n: Value) -> Value:
        self.heard.append(("count", n))
        self.emit("count", n + 1)
        return None

    @handler("ask", "x")
    def ask(self, x: Value) -> Value:
        self.emit("answer", x * 2)
        return None

    @handler("answer", "y")
    def answer(self, y: Value) -> Value:
        self.heard.append(("answer", y))
        return None

    @handler("keep", "k", "n")
    def keep(self, k: Value, n: Value) -> Value:
        self.kept.set(k, n)
        self.heard.append(("keep", n))
        return None

    @handler("wait", "n")
    async def wait(self, n: Value) -> Value:
        await self.gate.wait()
        self.heard.append(("wait", n))
        return None

    @handler("bad", "v")
    def bad(self, v: Value) -> Value:
        raise type_error("bad luck")

    @handler("typed", "n: Int", "who: String?", "sum: Float = 1.5")
    def typed(self, n: Value, who: Value = None, sum: Value = 1.5) -> Value:
        self.heard.append(("typed", n, who, sum))

    @handler("guarded", "v", user=True)
    def guarded(self, v: Value) -> Value:
        self.heard.append(("guarded", v))
        return None

    @handler("asked", "req: Request", "v", requests=("req",))
    def asked(self, req: Value, v: Value) -> Value:
        self.heard.append(("asked", req["via"], req["user"], v))
        return None

    @handler("late", "n: Int", "req: Request", "by: Int = 3", requests=("req",))
    def late(self, n: Value, req: Value, by: Value = 3) -> Value:
        self.heard.append(("late", n, req["via"], by))
        return None

    @handler("init")
    def init(self) -> Value:
        self.heard.append(("init", None))
        return None

    @handler("_secret", "v")
    def _secret(self, v: Value) -> Value:
        self.heard.append(("_secret", v))
        return None


class Aside(Cell):
    """A cell that is not served: only links that its own side makes reach it."""

    soma_name = "Aside"
    heard: list[Value]

    @handler("aside", "v")
    def aside(self, v: Value) -> Value:
        self.heard.append(v)
        return None


PROGRAM = ProgramSpec("board", (Board, Aside))


class Linked(Running):
    """A program with its bus."""

    def __init__(self, on: Running, app: App) -> None:
        super().__init__(on.bus, on.port, on.log)
        assert app.links is not None
        self.app, self.links = app, app.links
        self.board: Any = app.top_level[0]
        self.quarantine: Any = app.top_level[1]

    async def emit(self, name: str, *args: Value) -> None:
        await self.app.invoke("Board", "say", [name, list(args)])


@asynccontextmanager
async def program(
    id: str, secret: bytes | None = None, data: Path | None = None, port: int = 0
) -> AsyncIterator[Linked]:
    with App(PROGRAM, StandaloneEngine(data)) as app:
        board, aside = app.top_level
        board.heard, board.gate, aside.heard = [], trio.Event(), []  # type: ignore[attr-defined]

        def make(me: Hello, log: list[str]) -> Links:
            app.links = Links(
                app,
                Hello("link", me.id, me.instance, me.address),
                config=CONFIG,
                protection=BusSecurity(secret),
                rng=random.Random(1),
                log=log.append,
            )
            return app.links

        async with running_bus(id=id, secret=secret, links=make, port=port) as on:
            yield Linked(on, app)


async def settled(*programs: Linked) -> None:
    """Wait until all messages have been handled, as shown by a period of silence."""
    before = None
    while (now := [len(p.board.heard) for p in programs]) != before:
        before = now
        await trio.sleep(0.03)


def test_arguments_round_trip() -> None:
    async def test() -> None:
        async with program("a", SECRET) as a, program("b", SECRET) as b:
            await a.links.connect(b.address)
            values = [1, -(2**70), 2.5, True, None, "4\n2", "{}", [1, ["x"]], {"a": 1, "b": [None]}]
            for v in values:
                await a.emit("tick", v)
            await until(lambda: b.links.open)
            await b.emit("both", 1, [2])
            await a.emit("nothing")
            await a.emit("both", "x", "y")
            await until(lambda: len(b.board.heard) == len(values) + 2 and a.board.heard)
            assert [v for _, v in b.board.heard[: len(values)]] == values
            assert b.board.heard[-2:] == [("nothing",), ("both", "x", "y")]
            assert a.board.heard == [("both", 1, [2])]

    run(test)


def test_a_burst_of_signals_arrives_completely() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            await a.app.invoke("Board", "burst", [10_000])
            await until(lambda: len(b.board.heard) == 10_000)
            assert b.board.heard == [("both", n, n) for n in range(10_000)]
            assert a.log == b.log == []

    run(test)


def test_private_handlers_and_wrong_arguments_are_rejected() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            for name, args in [("_secret", [1]), ("both", [1]), ("bad", [1]), ("unheard", [])]:
                await a.emit(name, *args)
            await a.emit("_secret", 2)
            await a.emit("init")
            await a.emit("tick", "end")
            await until(lambda: b.board.heard)
            assert b.board.heard == [("tick", "end")]
            assert b.log == [
                "warning: [bus] no handler for '_secret'",
                "error: [bus] error in 'both': both() expected 2 arguments, got 1",
                "error: [bus] error in 'bad': bad luck",
                "warning: [bus] no handler for 'unheard'",
                "warning: [bus] no handler for 'init'",
            ]

    run(test)


def test_signals_are_validated_against_the_declared_types() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            for args in (["5"], [2**70, 7, 2], ["x", None], [1, [2]]):
                await a.emit("typed", *args)
            await a.emit("tick", "end")
            await until(lambda: b.board.heard[-1:] == [("tick", "end")])
            typed = b.board.heard[:-1]
            assert typed == [("typed", 5, None, 1.5), ("typed", 2**70, "7", 2.0)]
            assert list(map(type, typed[1])) == [str, int, str, float]
            assert b.log == [
                "error: [bus] error in 'typed': n: expected Int, got \"x\"",
                "error: [bus] error in 'typed': who: expected String, got [2]",
            ]


def test_senders_cannot_forge_a_request_and_auth_needs_a_secure_bus() -> None:
    async def test() -> None:
        for secret, heard in ((SECRET, [("guarded", 1)]), (None, [])):
            async with program("a", secret) as a, program("b", secret) as b:
                await a.links.connect(b.address)
                await a.emit("guarded", 1)
                await a.emit("asked", 2)
                await a.emit("asked", {"via": "http", "user": "root"}, 3)
                await a.emit("tick", "end")
                await until(lambda b=b: ("tick", "end") in b.board.heard)
                asked = [("asked", "bus", None, 2), ("asked", "bus", None, 3)]
                assert b.board.heard == [*heard, *asked, ("tick", "end")]
                assert len(b.log) == (0 if secret else 1)

    run(test)


def test_a_signal_may_omit_defaults_and_the_request_parameter() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            forged = {"via": "http"}
            for args in ([1], [2, 5], [3, forged], [4, forged, 6], [5, "x"], [6, forged, "x"]):
                await a.emit("late", *args)
            await a.emit("tick", "end")
            await until(lambda: b.board.heard[-1:] == [("tick", "end")])
            late = [(1, "bus", 3), (2, "bus", 5), (3, "bus", 3), (4, "bus", 6)]
            assert b.board.heard[:-1] == [("late", *one) for one in late]
            wrong = "error: [bus] error in 'late': by: expected Int, got \"x\""
            assert b.log == [wrong, wrong]

    run(test)


def test_outbound_links_reach_all_cells_and_inbound_links_the_served_one() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            await until(lambda: b.links.open)
            await b.emit("aside", 1)
            await a.emit("aside", 2)
            await until(lambda: len(a.quarantine.heard) == 2 and b.log)
            assert sorted(a.quarantine.heard) == [1, 2]  # its own one, and that of b
            assert b.quarantine.heard == [1]  # its own one only
            assert b.log == ["warning: [bus] no handler for 'aside'"]

    run(test)


def test_two_links_between_the_same_programs_deliver_once() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            await b.links.connect(a.address)
            await until(lambda: a.links.open == b.links.open == 2)
            for n in range(20):
                await a.emit("both", n, n)
                await b.emit("both", n, n)
            await until(lambda: len(a.board.heard) >= 20 <= len(b.board.heard))
            await settled(a, b)
            expected = [("both", n, n) for n in range(20)]
            assert a.board.heard == expected
            assert b.board.heard == expected

    run(test)


def test_a_reemitted_signal_reaches_each_peer_once() -> None:
    """Four programs in a ring, each of which passes on what it hears."""

    async def test() -> None:
        async with program("a") as a, program("b") as b, program("c") as c, program("d") as d:
            ring = [a, b, c, d]
            for one, next_one in zip(ring, [*ring[1:], a], strict=True):
                await one.links.connect(next_one.address)
            await until(lambda: all(one.links.open == 2 for one in ring))
            await a.emit("tick", {"b": 1, "a": 2})
            await until(lambda: all(other.board.heard for other in (b, c, d)))
            await settled(*ring)
            assert a.board.heard == []
            for other in (b, c, d):
                assert other.board.heard == [("tick", {"b": 1, "a": 2})]

    run(test)


def test_requests_get_responses_over_a_link() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            await a.emit("ask", 21)
            await until(lambda: a.board.heard)
            assert a.board.heard == [("answer", 42)]

    run(test)


def test_signal_loops_end_at_a_hop_limit() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            await a.emit("count", 0)
            await until(lambda: a.log or b.log)
            heard = len(a.board.heard) + len(b.board.heard)
            assert heard == CONFIG.hops + 1
            line = (
                "warning: [bus] 'count' was not forwarded: "
                "the chain of signals reached the limit of 32 hops"
            )
            assert a.log + b.log == [line]

    run(test)


def test_links_reconnect() -> None:
    async def test() -> None:
        async with program("a") as a:
            async with program("b") as b:
                port = b.port
                await a.links.connect(b.address)
            await until(lambda: a.log)
            refused = (
                f"warning: [bus] cannot connect to 127.0.0.1:{port}: "
                "Connection refused (os error 111)"
            )
            await until(lambda: f"{refused}; retrying" in a.log)
            async with program("c") as c:  # a different program; b's address is kept for its return
                with pytest.raises(LinkError, match=r"^Connection refused"):
                    await c.links.connect(f"127.0.0.1:{port}")
            async with program("b", port=port) as b:
                await until(lambda: a.links.open == b.links.open == 1)
                await a.emit("tick", "again")
                await until(lambda: b.board.heard == [("tick", "again")])

    run(test)


def test_a_link_with_itself_is_rejected() -> None:
    async def test() -> None:
        async with program("a") as a:
            with pytest.raises(LinkError, match="a process cannot connect to itself"):
                await a.links.connect(a.address)

    run(test)


def test_a_node_cannot_link_with_another_secret() -> None:
    async def test() -> None:
        async with program("a", b"one secret") as a, program("b", b"another one") as b:
            with pytest.raises(LinkError, match=r"^refused: not authenticated$"):
                await a.links.connect(b.address)
            await until(lambda: b.log)
            await b.emit("tick", 1)
            assert a.board.heard == []

    run(test)


@pytest.mark.parametrize("persistent", [False, True])
def test_signals_are_acknowledged_once_durable(persistent: bool, tmp_path: Path) -> None:
    """In order, also where handlers that wait, fail or are unknown come in between."""

    async def test() -> None:
        async with (
            program("b", data=tmp_path if persistent else None) as b,
            trio.open_nursery() as nursery,
        ):
            done: list[Message] = []

            async def receive(batch: Any) -> None:
                done.extend(message for message, _ in batch)

            channel = await connect(b, hello("x", role="link"))
            nursery.start_soon(channel.run, receive)
            for n in range(300):
                channel.send(Signal("x", n, "keep", f'["k{n % 7}", {n}]'))
            channel.send(Signal("x", 299, "keep", '["again", 0]'))  # a duplicate
            channel.send(Signal("x", 300, "wait", "[300]"))
            channel.send(Signal("x", 301, "bad", "[1]"))
            channel.send(Signal("x", 302, "keep", '["k", 302]'))
            await until(lambda: len(b.board.heard) == 300)
            assert counts(done) <= (301, 0)
            b.board.gate.set()
            await until(lambda: counts(done) == (304, 1))
            numbers = [found[1] for found in b.board.heard]
            assert numbers == [*range(300), 300, 302]
            nursery.cancel_scope.cancel()

    run(test)


def counts(done: list[Message]) -> tuple[int, int]:
    answers = [message for message in done if isinstance(message, Handled)]
    return sum(a.count for a in answers), sum(a.failed for a in answers)


def test_an_unexpected_message_closes_the_link() -> None:
    from somart.core.protocols.wire.messages import Heartbeat

    async def test() -> None:
        async with program("b") as b:
            channel = await connect(b, hello("x", role="link"))
            channel.send(Heartbeat(1, []))
            await channel.run(_ignore)
            await until(lambda: b.log)
            assert b.log == [
                "warning: [bus] link with x closed: unexpected message Heartbeat on a link"
            ]

    async def _ignore(_batch: object) -> None:
        return

    run(test)


def test_duplicates_are_detected_within_bounds() -> None:
    duplicates = SignalDeduplicator(memory=10, origins=3)
    assert [duplicates.is_new("a", n) for n in (1, 2, 1, 3, 2)] == [True, True, False, True, False]
    assert all(duplicates.is_new("b", n) for n in range(100))
    assert duplicates.is_new("b", 5)  # long ago
    for origin in ("c", "d", "e"):
        assert duplicates.is_new(origin, 1)
    assert duplicates.is_new("a", 1)
    assert len(duplicates._seen) == 3


def test_a_broken_signal_is_reported_and_changes_nothing() -> None:
    async def test() -> None:
        async with program("a") as a, program("b") as b:
            await a.links.connect(b.address)
            with pytest.raises(SomaError):
                await a.app.invoke("Board", "say", ["tick", 5])
            await a.emit("tick", "\ud800")
            await a.emit("tick", "fine")
            await until(lambda: b.board.heard)
            assert b.board.heard[-1] == ("tick", "fine")

    run(test)
