"""An untrusted peer learns nothing, changes nothing and uses few resources."""

import resource
import shutil
from contextlib import suppress
from pathlib import Path

import pytest
import trio
import trio.lowlevel
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.bus.channel import LinkError
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.cluster_options import TlsFiles
from somart.core.protocols.wire.frames import HEADER, FrameWriter
from somart.core.protocols.wire.io_actions import Send
from somart.core.protocols.wire.log_throttle import INTERVAL_MS, LINES, RateLimitedLog
from somart.core.protocols.wire.messages import Handled, Heartbeat
from somart.core.protocols.wire.secret_files import SecretFile
from somart.core.protocols.wire.transport_security import BusSecurity, BusSecurityError, MutualTls
from tests.backends.cluster_unit.authority import Authority
from tests.backends.cluster_unit.bus_parts import (
    CONFIG,
    SECRET,
    Memo,
    between,
    connect,
    hello,
    ignore,
    run,
    running_bus,
    stranger,
)
from tests.support.waiting import until

pytestmark = pytest.mark.slow


async def all_of(stream: trio.abc.ReceiveStream) -> bytes:
    """Return everything received until the other side closes."""
    received = bytearray()
    try:
        while data := await stream.receive_some():
            received += data
    except trio.BrokenResourceError:
        pass
    return bytes(received)


def test_an_untrusted_peer_learns_nothing_and_changes_nothing() -> None:
    async def test() -> None:
        core = Memo()
        secret_bus = running_bus(
            core, id="node-of-this-test", secret=SECRET, digests={"scale": "1"}
        )
        async with secret_bus as on_a:
            await trio.lowlevel.checkpoint()
            async with stranger(on_a) as stream:
                with trio.move_on_after(0.05):  # who connects and waits hears nothing at all
                    assert await stream.receive_some() == b"nothing"
                await stream.send_all(FrameWriter(1000).frame(Heartbeat(1, [])))
                assert await all_of(stream) == b""
            for me in (None, b"the wrong secret, quite wrong"):
                with pytest.raises(LinkError, match=r"^refused: not authenticated$"):
                    await connect(on_a, hello("b"), me)
            await until(lambda: len(on_a.log) == 3)
            assert on_a.log[0].startswith("warning: bus: rejected 127.0.0.1: invalid handshake")
            expected = "warning: bus: rejected 127.0.0.1: the peer does not know the cluster secret"
            assert on_a.log[1:] == [expected, expected]
            assert core.events == []
            assert core.heard == []

    run(test)


def test_a_replayed_handshake_is_rejected() -> None:
    async def test() -> None:
        core = Memo()
        said: list[bytes] = []
        async with running_bus(core, secret=SECRET) as on_a:
            async with between(on_a, said) as address, trio.open_nursery() as nursery:
                channel = await connect(address, hello("b"), SECRET)
                channel.send(Heartbeat(7, []))
                nursery.start_soon(channel.run, ignore)
                await until(lambda: core.heard)
                channel.close("done")
                await until(lambda: not core.hellos)
            async with stranger(on_a) as replay:
                for piece in said:
                    await replay.send_all(piece)
                assert b"not authenticated" in await all_of(replay)
            assert core.events == ["+b", "-b"]
            assert len(core.heard) == 1

    run(test)


def test_a_man_in_the_middle_cannot_inject_messages() -> None:
    """After the handshake a forged frame costs the link, and is not delivered."""

    async def test() -> None:
        core = Memo()
        async with running_bus(core, secret=SECRET) as on_a:
            channel = await connect(on_a, hello("b"), SECRET)
            forged = FrameWriter(1000).frame(Heartbeat(1, []))
            await channel._stream.send_all(forged)  # as an attacker on the network could
            await channel.run(ignore)
            await until(lambda: core.events == ["+b", "-b"])
            assert core.heard == []
            await until(lambda: on_a.log)
            assert on_a.log == ["warning: bus: link with 'b' closed: invalid frame MAC"]

    run(test)


async def push(stream: trio.abc.SendStream, data: bytes, pause: float = 0) -> None:
    """Sends until the other side has had enough."""
    for _ in range(100):
        await stream.send_all(data)
        await trio.sleep(pause)


def test_an_oversize_frame_is_not_buffered() -> None:
    async def test() -> None:
        async with running_bus(Memo(), secret=SECRET) as on_a:
            before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
            async with stranger(on_a) as stream:
                await stream.send_all(HEADER.pack(2**31))
                with pytest.raises(trio.BrokenResourceError):
                    await push(stream, bytes(1024 * 1024))
            after = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
            assert after - before < 20 * 1024  # KiB
            assert on_a.log == [
                "warning: bus: rejected 127.0.0.1: "
                "frame of 2147483648 bytes exceeds the limit of 65536"
            ]
            channel = await connect(on_a, hello("b"), SECRET)
            await channel._stream.send_all(HEADER.pack(CONFIG.frame_bytes + 1))
            await channel.run(ignore)
            await until(lambda: len(on_a.log) == 2)
            assert "closed: frame of 67108865 bytes exceeds the limit of 67108864" in on_a.log[1]

    run(test)


@settings(max_examples=25, deadline=None)
@given(st.lists(st.binary(min_size=1, max_size=300), min_size=1, max_size=4), st.booleans())
def test_garbage_closes_the_connection_and_logs_one_line(pieces: list[bytes], framed: bool) -> None:
    async def test() -> None:
        core = Memo()
        config = ClusterConfig(handshake_ms=40)  # an incomplete frame may wait for its rest
        async with running_bus(core, secret=SECRET, config=config) as on_a:
            async with stranger(on_a) as stream:
                with suppress(trio.BrokenResourceError):
                    for piece in pieces:
                        await stream.send_all(HEADER.pack(len(piece)) + piece if framed else piece)
                await all_of(stream)
            await until(lambda: on_a.log)
            assert len(on_a.log) == 1
            assert on_a.log[0].startswith("warning: bus: rejected 127.0.0.1: ")
            assert core.events == []

    run(test)


def test_half_open_handshakes_are_limited_in_number_and_time() -> None:
    config = ClusterConfig(pending_links=8, handshake_ms=300)

    async def test() -> None:
        core = Memo()
        async with running_bus(core, secret=SECRET, config=config) as on_a:
            flood = [await trio.open_tcp_stream("127.0.0.1", on_a.port) for _ in range(100)]
            await until(lambda: on_a.bus.pending == 8)
            channel = await connect(on_a, hello("b"), SECRET)  # a node gets through
            await until(lambda: core.hellos)
            await until(lambda: on_a.bus.pending == 0)
            assert len(on_a.log) == LINES  # not a line for each
            assert {line.rpartition(": ")[2] for line in on_a.log} == {
                "too many unauthenticated connections"
            }
            channel.close("done")
            await channel.run(ignore)
            for stream in flood:
                await trio.aclose_forcefully(stream)

    run(test)


def test_a_slow_handshake_times_out() -> None:
    config = ClusterConfig(handshake_ms=100)

    async def test() -> None:
        async with running_bus(Memo(), secret=SECRET, config=config) as on_a:
            async with stranger(on_a) as stream:
                await stream.send_all(HEADER.pack(1_000))
                with pytest.raises(trio.BrokenResourceError):
                    await push(stream, b"\0", pause=0.02)
            assert on_a.log == ["warning: bus: rejected 127.0.0.1: handshake timed out"]

    run(test)


class Hand:
    """A clock that is set by hand."""

    now = 0

    def monotonic(self) -> int:
        return self.now

    def wall(self) -> int:
        return self.now


def test_rejection_logs_are_rate_limited() -> None:
    clock, lines = Hand(), []
    complaints = RateLimitedLog(clock, lines.append)
    for number in range(LINES + 7):
        complaints.say(f"line {number}")
    assert lines == [f"line {number}" for number in range(LINES)]
    clock.now = INTERVAL_MS
    complaints.say("later")
    assert lines[LINES:] == ["warning: bus: 7 similar messages suppressed", "later"]


# --- TLS -----------------------------------------------------------------------------------------


def test_tls_admits_certificates_signed_by_the_ca(tmp_path: Path) -> None:
    ours, theirs = Authority(tmp_path, "ours"), Authority(tmp_path, "theirs")
    of_a = BusSecurity(tls=MutualTls(ours.node("a")))
    of_b = BusSecurity(SECRET, MutualTls(ours.node("b")))
    stranger_tls = BusSecurity(tls=MutualTls(theirs.node("x")))

    async def test() -> None:
        core = Memo()
        async with running_bus(core, protection=of_a) as on_a, trio.open_nursery() as nursery:
            channel = await connect(on_a, hello("b"), protection=of_a)
            nursery.start_soon(channel.run, ignore)
            channel.send(Heartbeat(1, []))
            await until(lambda: core.heard)
            for wrong in (stranger_tls, BusSecurity(), BusSecurity(SECRET)):
                with pytest.raises(LinkError):
                    await connect(on_a, hello("c"), protection=wrong)
            await until(lambda: len(on_a.log) >= 3)
            assert all("rejected 127.0.0.1: TLS handshake failed" in line for line in on_a.log)
            assert core.events == ["+b"]
            nursery.cancel_scope.cancel()
        async with running_bus(core, protection=of_b) as on_b:
            with pytest.raises(LinkError, match="not authenticated"):  # both, where both are set
                await connect(on_b, hello("c"), protection=of_a)

    run(test)


def test_tls_files_that_are_invalid_are_rejected(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "ours")
    a, b = authority.node("a"), authority.node("b")
    with pytest.raises(BusSecurityError, match="invalid TLS files"):
        MutualTls(TlsFiles(a.certificate, b.key, a.authority))
    with pytest.raises(BusSecurityError, match="invalid TLS files"):
        MutualTls(TlsFiles(a.certificate, a.key, tmp_path / "missing.pem"))


def test_renewed_certificates_apply_without_a_restart(tmp_path: Path) -> None:
    ours, theirs = Authority(tmp_path, "ours"), Authority(tmp_path, "theirs")
    files, stranger = ours.node("a"), theirs.node("b")
    renewing = MutualTls(files)
    of_b = BusSecurity(tls=MutualTls(stranger))

    async def test() -> None:
        async with (
            running_bus(Memo(), protection=BusSecurity(tls=renewing)) as on_a,
            trio.open_nursery() as nursery,
        ):
            with pytest.raises(LinkError):
                await connect(on_a, hello("b"), protection=of_b)
            before = renewing.server
            shutil.copy(theirs.node("a2").certificate, files.certificate)
            assert renewing.server is before, "its key has yet to come"
            shutil.copy(tmp_path / "a2.key", files.key)
            shutil.copy(theirs.file, files.authority)
            channel = await connect(on_a, hello("b"), protection=of_b)
            assert renewing.server is not before
            nursery.start_soon(channel.run, ignore)
            nursery.cancel_scope.cancel()

    run(test)


def test_the_secret_and_ca_rotate_without_downtime(tmp_path: Path) -> None:
    """Follows docs/reference/cluster-security.md: three rounds, each one node at a time."""
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    both = old.file.read_bytes() + new.file.read_bytes()
    before, after = b"the secret that was known", b"the secret that is to come"
    rounds = [
        (before + b"\n---\n" + after, both, None),
        (after + b"\n---\n" + before, both, new),
        (after, new.file.read_bytes(), None),
    ]
    nodes = {}
    for name in ("a", "b"):
        own, secret = old.node(name), tmp_path / f"{name}.secret"
        files = TlsFiles(own.certificate, own.key, tmp_path / f"{name}.authority")
        files.authority.write_bytes(old.file.read_bytes())
        secret.write_bytes(before)
        nodes[name] = (files, secret, BusSecurity(before, MutualTls(files), SecretFile(secret, 16)))

    async def meet() -> None:
        for one, other in (("a", "b"), ("b", "a")):
            async with running_bus(Memo(), protection=nodes[one][2]) as bus:
                channel = await connect(bus, hello(other), protection=nodes[other][2])
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(channel.run, ignore)
                    nursery.cancel_scope.cancel()

    async def test() -> None:
        await meet()
        for secret, authority, signs in rounds:
            for name, (files, file, _) in nodes.items():
                file.write_bytes(secret)
                files.authority.write_bytes(authority)
                if signs is not None:
                    fresh = signs.node(f"{name}-new")
                    shutil.copy(fresh.certificate, files.certificate)
                    shutil.copy(fresh.key, files.key)
                await meet()
        stranger = BusSecurity(before, MutualTls(old.node("c")))
        async with running_bus(Memo(), protection=nodes["a"][2]) as bus:
            with pytest.raises(LinkError):
                await connect(bus, hello("c"), protection=stranger)

    run(test)


def test_only_this_machine_may_watch_an_unprotected_bus() -> None:
    async def test() -> None:
        async with running_bus(Memo()) as open_bus:
            judge = open_bus.bus._judge
            reason = "only local clients may watch a bus that has neither a secret nor TLS"
            assert judge(hello(role="tail"), "10.1.2.3", 1) == reason
            assert judge(hello(role="tail"), "127.0.0.1", 1) is None
            assert judge(hello(role="admin"), "10.1.2.3", 1) == reason.replace(
                "watch", "administer"
            )
            assert judge(hello(role="admin"), "127.0.0.1", 1) == "not a cluster node"
        async with running_bus(Memo(), secret=SECRET) as closed_bus:
            assert closed_bus.bus._judge(hello(role="tail"), "10.1.2.3", 1) is None

    run(test)


def test_messages_of_the_wrong_role_close_the_link() -> None:
    """A link cannot speak as a node: what it says never reaches the core."""

    async def test() -> None:
        core = Memo()
        async with running_bus(core) as on_a:
            watcher = await connect(on_a, hello("w", role="tail"))
            watcher.send(Heartbeat(1, []))
            watcher.send(Handled(1))
            watcher.finish()
            await watcher.run(ignore)
            core.outputs.append(Send("w", Heartbeat(1, [])))
            on_a.bus.pump()
            assert core.heard == []
            assert core.events == []

    run(test)
