"""A node without a cluster secret takes commands only from those who can read its directory."""

import os
import sys

import pytest
import trio

from somart.core.bus import operator_key
from somart.core.bus.channel import LinkError, dial
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.handshake import Hello
from somart.core.protocols.wire.transport_security import BusSecurity
from tests.support.commands import call_soma, run_soma
from tests.support.nodes import ServedNode

pytestmark = pytest.mark.slow

NOBODY = 65_534


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with ServedNode(tmp_path_factory.mktemp("key"), "a", None) as node:
        node.wait_ready()
        yield node


@pytest.fixture
def bus(node):
    return node.status()["members"][0]["address"]


def test_the_owner_needs_no_option_and_no_home(node, bus, tmp_path):
    environment = os.environ | {"XDG_STATE_HOME": str(tmp_path)}
    assert run_soma("eval", bus, "1 + 1", cwd=tmp_path, env=environment).check().out == "2\n"
    assert "rejected" not in node.log


@pytest.mark.parametrize("role", ["admin", "status", "tail", "node"])
@pytest.mark.parametrize("proof", ["", "0" * 64, "of another port"])
def test_a_client_without_the_key_is_rejected(node, bus, role, proof):
    if proof == "of another port":
        proof = operator_key._proof(node.directory / ".soma_data" / operator_key.KEY_FILE, 1)
    hello = Hello(role, "x", key_proof=proof)
    with pytest.raises(LinkError, match=r"refused: .*operator\.key"):
        trio.run(dial, bus, hello, BusSecurity(), ClusterConfig(), lambda _peer: None)


@pytest.mark.skipif(sys.platform != "linux" or os.getuid() != 0, reason="it changes its user")
def test_another_user_is_told_what_it_cannot_read(bus):
    call_soma("eval", bus, "1").check()  # imports what the other user may be unable to read
    os.seteuid(NOBODY)
    try:
        done = call_soma("eval", bus, "--write", 'orders.delete("a")')
    finally:
        os.seteuid(0)
    assert (done.code, "operator.key' (Permission denied)" in done.err) == (1, True)


def test_a_database_is_not_ignored_beside_a_node_with_its_own_data(bus):
    done = call_soma("eval", bus, "--database", "postgresql://127.0.0.1:1/live", "1")
    assert (done.code, "two stores are given" in done.err) == (1, True)


def test_input_without_code_fails(bus):
    assert run_soma("eval", bus, "--write", stdin="\n").code == 2
