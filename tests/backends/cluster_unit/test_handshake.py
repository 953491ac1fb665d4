"""The I/O-free handshake: which peers are accepted, and what each side learns of the other."""

from collections.abc import Callable
from functools import partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import msgpack
from msgspec.structs import replace

from somart.core.base.version import VERSION
from somart.core.bus.program_fingerprint import ITSELF, difference, peer_rejection_reason
from somart.core.protocols.wire.frames import FrameReader, FrameWriter
from somart.core.protocols.wire.handshake import (
    NONCE_BYTES,
    Handshake,
    HandshakeError,
    Hello,
    Judge,
    Opening,
)
from somart.core.protocols.wire.messages import Handled

SECRET = b"a secret of the cluster"
ALICE = Hello("node", "alice", "i-alice", "10.0.0.1:8082", "10.0.0.1:8080", "c1")
BOB = Hello("node", "bob", "i-bob", "10.0.0.2:8082", "10.0.0.2:8080", "c1")


def anybody(_hello: Hello) -> None:
    """Everybody is welcome."""


def sides(
    of_dialler: bytes | None = SECRET,
    of_acceptor: bytes | None = SECRET,
    dialler_judges: Judge = anybody,
    acceptor_judges: Judge = anybody,
) -> tuple[Handshake, Handshake]:
    dialler = Handshake(ALICE, True, of_dialler, b"d" * NONCE_BYTES, dialler_judges)
    acceptor = Handshake(BOB, False, of_acceptor, b"a" * NONCE_BYTES, acceptor_judges)
    return dialler, acceptor


def shake(
    dialler: Handshake,
    acceptor: Handshake,
    tamper: Callable[[int, bytes], bytes] = lambda _number, body: body,
) -> list[bytes]:
    """All that is said, alternately, until both are done; `tamper` sits in between."""
    said: list[bytes] = []
    body, to, other = dialler.start(), acceptor, dialler
    while body is not None:
        said.append(body)
        body = to.receive(tamper(len(said) - 1, body))
        to, other = other, to
    return said


def refusal(act: Callable[[], object]) -> HandshakeError:
    with pytest.raises(HandshakeError) as caught:
        act()
    return caught.value


@pytest.mark.parametrize("secret", [SECRET, None])
def test_a_handshake_identifies_both_peers(secret: bytes | None) -> None:
    dialler, acceptor = sides(secret, secret)
    said = shake(dialler, acceptor)
    assert len(said) == 4
    assert dialler.peer == replace(BOB, release=VERSION)
    assert acceptor.peer == replace(ALICE, release=VERSION)
    assert (dialler.keys is None) == (secret is None)


def test_session_keys_match_and_differ_by_session_and_direction() -> None:
    dialler, acceptor = sides()
    shake(dialler, acceptor)
    other = Handshake(ALICE, True, SECRET, b"e" * NONCE_BYTES, anybody)
    shake(other, sides()[1])
    assert dialler.keys is not None
    assert acceptor.keys is not None
    assert other.keys is not None
    assert dialler.keys.sending == acceptor.keys.receiving
    assert dialler.keys.receiving == acceptor.keys.sending
    assert len({*dialler.keys, *other.keys}) == 4
    reader = FrameReader(100)
    reader.begin(100, acceptor.keys.receiving)
    reader.feed(FrameWriter(100, dialler.keys.sending).frame(Handled(1)))
    assert reader.messages()[0][0] == Handled(1)


def test_an_untrusted_peer_learns_only_a_version_and_a_nonce() -> None:
    dialler, acceptor = sides(of_dialler=b"another secret")
    opening = dialler.start()
    assert opening is not None
    challenge = acceptor.receive(opening)
    assert challenge is not None
    error = refusal(lambda: acceptor.receive(dialler.receive(challenge) or b""))
    assert str(error) == "the peer does not know the cluster secret"
    assert error.reply is not None
    assert b"not authenticated" in error.reply
    for said in (challenge, error.reply):
        assert not any(word in said for word in (b"bob", b"10.0.0.2", b"c1"))
    assert acceptor.peer is None
    assert acceptor.keys is None


@pytest.mark.parametrize(
    ("of_dialler", "of_acceptor", "reason"),
    [
        (None, SECRET, "the peer does not know the cluster secret"),
        (SECRET, None, "the peer requires a cluster secret, but none is configured"),
    ],
)
def test_a_secret_on_one_side_only(
    of_dialler: bytes | None, of_acceptor: bytes | None, reason: str
) -> None:
    assert str(refusal(lambda: shake(*sides(of_dialler, of_acceptor)))) == reason


def test_the_acceptor_must_authenticate_too() -> None:
    dialler, acceptor = sides()
    said = shake(dialler, acceptor)
    impostor_said = shake(*sides(None, None))
    again = Handshake(ALICE, True, SECRET, b"d" * NONCE_BYTES, anybody)
    again.start()
    again.receive(said[1])
    assert "does not know" in str(refusal(lambda: again.receive(impostor_said[3])))


def test_a_replayed_handshake_is_rejected() -> None:
    said = shake(*sides())
    fresh = Handshake(BOB, False, SECRET, b"b" * NONCE_BYTES, anybody)
    fresh.receive(said[0])
    assert "does not know" in str(refusal(lambda: fresh.receive(said[2])))


def test_a_reflected_proof_is_rejected() -> None:
    """Reflection: who does not know the secret has the acceptor's own words, and no proof."""
    victim = Handshake(BOB, False, SECRET, b"b" * NONCE_BYTES, anybody)
    said = shake(*sides())
    victim.receive(said[0])
    welcome_as_introduction = said[3].replace(b"WELCOME", b"HELLO\0\0", 1)
    refusal(lambda: victim.receive(welcome_as_introduction))
    assert not victim.done


def test_out_of_order_frames_are_rejected() -> None:
    said = shake(*sides())
    for number in (1, 2, 3):
        acceptor = sides()[1]
        assert "invalid handshake" in str(refusal(lambda n=number, a=acceptor: a.receive(said[n])))
    dialler, acceptor = sides()
    shake(dialler, acceptor)
    assert "unexpected" in str(refusal(lambda: acceptor.receive(said[2])))


def test_versions_must_overlap() -> None:
    opening = msgpack.encode(Opening(7, 9, b"n" * NONCE_BYTES))
    error = refusal(lambda: sides()[1].receive(opening))
    assert str(error) == "unsupported protocol version 7 to 9: expected 1 to 1"
    assert error.reply is not None
    newer = msgpack.encode(Opening(1, 9, b"n" * NONCE_BYTES))
    assert sides()[1].receive(newer) is not None


def test_a_rejected_peer_learns_why_after_authenticating() -> None:
    acceptor_judges = sides(acceptor_judges=lambda hello: f"no {hello.id}s today")
    error = refusal(lambda: shake(*acceptor_judges))
    assert str(error) == "no alices today"
    assert error.reply is not None
    heard = refusal(lambda: sides()[0].receive(error.reply or b""))
    assert str(heard) == "refused: no alices today"
    assert "no bobs" in str(refusal(lambda: shake(*sides(dialler_judges=lambda _: "no bobs"))))


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(st.lists(st.binary(max_size=80), min_size=1, max_size=3), st.booleans())
def test_garbage_is_rejected(bodies: list[bytes], dials: bool) -> None:
    side = Handshake(BOB, dials, SECRET, b"n" * NONCE_BYTES, anybody)
    side.start()
    for body in bodies:
        refusal(lambda b=body: side.receive(b))
    assert not side.done


@pytest.mark.parametrize("which", range(4))
def test_any_changed_bit_is_noticed(which: int) -> None:
    """A man in the middle cannot change either side's messages undetected."""

    def tamper(bit: int, number: int, body: bytes) -> bytes:
        if number != which:
            return body
        return (int.from_bytes(body, "big") ^ 1 << bit).to_bytes(len(body), "big")

    for bit in range(len(shake(*sides())[which]) * 8):
        dialler, acceptor = sides()
        refusal(partial(shake, dialler, acceptor, partial(tamper, bit)))
        assert not dialler.done


def test_mismatches_are_reported() -> None:
    mine = {"slot jobs of Q": "1", "scale of Q": "2", "slot old of Q": "3"}
    assert difference(mine, dict(mine)) is None
    theirs = {"slot jobs of Q": "9", "scale of Q": "2", "slot new of Q": "3"}
    expected = (
        "slot jobs of Q differs; slot new of Q is missing on this node; "
        "slot old of Q is missing on the other node"
    )
    assert difference(mine, theirs) == expected
    many = {f"slot s{n} of Q": "1" for n in range(9)}
    assert (difference({}, many) or "").endswith("and 6 more")


def test_incompatible_nodes_are_rejected() -> None:
    assert peer_rejection_reason(ALICE, BOB) is None
    assert peer_rejection_reason(ALICE, ALICE) == ITSELF
    twin = Hello("node", "alice", "i-other")
    assert peer_rejection_reason(ALICE, twin) == "another process is using this node's id 'alice'"
    elsewhere = Hello("node", "carol", cluster="c2")
    assert (
        peer_rejection_reason(ALICE, elsewhere)
        == "'carol' belongs to the cluster c2, 'alice' to c1"
    )
    newcomer = Hello("node", "carol", digests={"scale of Q": "1"})
    reason = "'carol' runs an incompatible program: scale of Q is missing on this node"
    assert peer_rejection_reason(ALICE, newcomer) == reason
