"""Members exchange session secrets, and reject a peer that disagrees on what is shared."""

from itertools import permutations
from unittest.mock import Mock

import pytest

from somart import Cell, ManifestSpec, ProgramSpec, Prop, ScaleSpec, SlotDecl
from somart.cluster.member_links import MemberLinks
from somart.cluster.sharing.peers import SharingGuard
from somart.core.bus.program_fingerprint import digests_of
from somart.core.http.auth.session_keys import SessionKeyRing
from somart.core.http.auth.sessions import SessionSigner
from somart.core.protocols.wire.handshake import Hello
from somart.core.protocols.wire.messages import EncryptedTables, SessionKey, SessionKeys
from somart.core.protocols.wire.traffic_tap import summarise
from somart.core.txn.sessions import Session

DAY = 86_400
NOW_MS = 100 * DAY * 1000
ANN = Session("ann", (), 1, NOW_MS, 0, "")


def secret(letter):
    return letter.encode() * 32


def ring_of(letter, folder):
    signer = SessionSigner(secret(letter), "shop", DAY, 30 * DAY, lambda: NOW_MS / 1000)
    return SessionKeyRing(secret(letter), folder, signer, lambda: NOW_MS), signer


def test_all_nodes_derive_the_same_keys_in_any_order(tmp_path):
    keys = [SessionKey(NOW_MS - age, secret(letter)) for age, letter in enumerate("abc")]
    for own, *others in permutations(keys):
        ring, signer = ring_of(own.secret[:1].decode(), tmp_path)
        before = signer.token(ANN)
        for key in (*others, own):
            ring.learn([key])
        assert signer.keys_for("login") == ring_of("c", tmp_path)[1].keys_for("login")
        assert signer.read(before) is not None
        assert signer.read(ring_of("d", tmp_path)[1].token(ANN)) is None


def test_a_secret_that_no_session_can_still_have_is_dropped(tmp_path):
    ring, _ = ring_of("a", tmp_path)
    ring.learn([SessionKey(1, secret("b")), SessionKey(2, secret("c"))])
    assert [key.secret for key in ring.keys] == [secret("b"), secret("a")]


def test_replacing_the_own_secret_forgets_the_others(tmp_path):
    ring, _ = ring_of("a", tmp_path)
    ring.learn([SessionKey(1, secret("b"))])
    ring.store()
    assert ring_of("a", tmp_path)[0].keys == ring.keys
    assert [key.secret for key in ring_of("z", tmp_path)[0].keys] == [secret("z")]


def test_new_secrets_are_passed_on(tmp_path):
    links = MemberLinks(
        Mock(take=list), Mock(unfamiliar_encrypted_tables=list), lambda _peer: "", print
    )
    links.session_keys, _ = ring_of("a", tmp_path)
    for name in "bc":
        links.connected(Hello("node", name), "")
    assert [send.to for send in links.take()] == ["b", "c"]
    for recipients in (["c"], []):
        links.receive("b", SessionKeys([SessionKey(1, secret("b"))]))
        assert [send.to for send in links.take()] == recipients


def test_the_names_of_encrypted_tables_precede_all_data_and_are_passed_on():
    raft = Mock(unfamiliar_encrypted_tables=lambda: ["Shop.cards"])
    data = Mock(to="b", message="rows")
    links = MemberLinks(Mock(take=lambda: [data]), raft, lambda _peer: "", print)
    for name in "bc":
        links.connected(Hello("node", name), "")
    names = EncryptedTables(["Shop.cards"])
    assert [(x.to, x.message) for x in links.take()] == [("b", names), ("c", names), ("b", "rows")]
    for is_new, recipients in ((True, ["c", "b"]), (False, ["b"])):
        raft.keep_encrypted.return_value = is_new
        links.receive("b", names)
        assert [send.to for send in links.take()] == recipients


def test_bus_tail_shows_no_secret():
    summary = summarise(SessionKeys([SessionKey(1, secret("x"))]), lambda _table: False)
    assert summary == "keys=[(since=1 secret=32 bytes)]"


def program(is_shared):
    strong = ScaleSpec(replicas=3)

    class Shop(Cell):
        soma_name, soma_scale = "Shop", strong

    class Users(Cell):
        soma_name, soma_scale = "Users", strong if is_shared else None
        names = SlotDecl("names", "Map<String, Int>", (Prop("persistent"),), shared=True)

    return ProgramSpec(name="shop", cells=(Shop, Users), manifest=ManifestSpec(name="shop"))


@pytest.mark.parametrize("shares", [False, True])
@pytest.mark.parametrize("peer_shares", [False, True])
def test_a_peer_must_not_share_what_is_this_nodes_own(shares, peer_shares):
    me = Hello("node", "a", digests=digests_of(program(shares)))
    peer = Hello("node", "b", digests=digests_of(program(peer_shares)))
    reason = SharingGuard(program(shares), me).rejection_reason(peer)
    assert bool(reason) == (peer_shares and not shares)
