"""The cluster secret is rotated node by node, without downtime."""

import os
from itertools import pairwise
from pathlib import Path

import pytest

from somart.core.protocols.wire.handshake import Handshake, HandshakeError, Hello
from somart.core.protocols.wire.secret_files import SecretFile, parse_secrets

OLD, NEW, BOTH_OLD, BOTH_NEW = (
    b"the old secret of all\n",
    b"the new secret of all\n",
    b"the old secret of all\n---\nthe new secret of all\n",
    b"the new secret of all\n---\nthe old secret of all\n",
)


def meet(dialler: bytes, acceptor: bytes) -> bool:
    """Whether two nodes with these files have a link, with the same keys for both."""
    a, b = (
        Handshake(Hello("node", name), dials, known[0], nonce * 32, lambda _: None, known[1:])
        for name, dials, known, nonce in (
            ("a", True, parse_secrets(dialler), b"a"),
            ("b", False, parse_secrets(acceptor), b"b"),
        )
    )
    said, sides = a.start(), (b, a)
    try:
        for turn in range(4):
            if said is not None:
                said = sides[turn % 2].receive(said)
    except HandshakeError:
        return False
    assert a.done
    assert b.done
    assert a.keys is not None
    assert b.keys is not None
    assert (a.keys.sending, a.keys.receiving) == (b.keys.receiving, b.keys.sending)
    return True


def test_adjacent_steps_of_a_secret_rotation_are_compatible() -> None:
    steps = [OLD, BOTH_OLD, BOTH_NEW, NEW]
    for before, after in pairwise(steps):
        assert meet(before, after)
        assert meet(after, before)
    assert not meet(OLD, NEW)
    assert not meet(NEW, BOTH_OLD[:22])


def test_a_multiline_secret_is_one_secret() -> None:
    assert parse_secrets(b"one\ntwo\n") == (b"one\ntwo",)
    assert parse_secrets(b"") == ()


def test_a_replaced_secret_file_is_reloaded(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_bytes(OLD)
    secrets = SecretFile(file, 16)
    assert secrets.known == (OLD.strip(),)
    for content, known in ((BOTH_OLD, 2), (b"short", 2), (NEW, 1)):
        fresh = tmp_path / "fresh"
        fresh.write_bytes(content)
        os.replace(fresh, file)
        assert len(secrets.known) == known
    file.unlink()
    assert secrets.known == (NEW.strip(),)


@pytest.mark.parametrize(
    ("seeds", "own", "joined"),
    [
        ("a:8080,b:8080", "a", ()),
        ("a:8080,b:8080", "b", ("a:8080",)),
        ("a:8080,b:8080", "c", ("a:8080", "b:8080")),
        ("[fd00::1]:8080,[fd00::2]:8080", "fd00::1", ()),
        ("a:9090,b:8080", "a", ("a:9090", "b:8080")),
        ("localhost:8080,localhost:8090", "", ()),
        ("127.0.0.1:8090,127.0.0.1:8080", "", ("127.0.0.1:8090",)),
    ],
)
def test_the_first_seed_bootstraps_the_cluster(
    seeds: str, own: str, joined: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    from somart.core.node.options import make_parser, options_of

    monkeypatch.setenv("SOMA_SEEDS", seeds)
    parser = make_parser()
    options = options_of(parser, parser.parse_args(["--advertise", own] if own else []))
    assert options.cluster.join == joined
