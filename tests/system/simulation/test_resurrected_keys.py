"""The simulator allows only the writes of an expelled node to outlive a deletion."""

from types import SimpleNamespace

import pytest

from somart.core.protocols.conflict_resolution import HlcTimestamp
from somart.core.protocols.key_versions import ABSENT, KeyState, Version
from somart.sim import cluster_invariants
from somart.sim.client_operations import OK, ClientOperation, RecordedWrite


def write(number, node, value):
    written = RecordedWrite("A.rows", "k", Version(HlcTimestamp(number, 0, node)), None, value)
    return ClientOperation(number, node, "A", "put", (), 0, status=OK, writes=[written])


@pytest.mark.parametrize(("expelled", "is_reported"), [((), True), (["n3"], True), (["n1"], False)])
def test_a_deleted_key_that_returns(monkeypatch, expelled, is_reported):
    stored, deleted = write(1, "n1", "old"), write(2, "n2", ABSENT)
    held = KeyState(stored.writes[0].version, "old")
    monkeypatch.setattr(cluster_invariants, "owners", lambda processes, _: processes)
    monkeypatch.setattr(cluster_invariants, "held_state", lambda *_: held)
    ledger = cluster_invariants.WriteLedger([stored, deleted])
    found = cluster_invariants.lost_writes([SimpleNamespace(id="n2")], ledger, expelled)
    assert found == (["lost write: n2 lacks A.rows[k] as written by c2"] if is_reported else [])
