"""Replicas decide alike whatever history they retain: `ReplicatedState` against a reference."""

import pytest

from somart.cluster.raft import replicated_state
from somart.cluster.raft.proposal import APPENDED, Key, Proposal, Row, TransactionId
from somart.cluster.raft.replicated_state import ReplicatedState
from somart.cluster.strong.tables import StrongTables
from somart.core.backends.tables.table import Table
from tests.backends.raft.state_reference import compare


@pytest.mark.parametrize("window", [1, 5, 40])
def test_validation_matches_an_unbounded_reference(
    window: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replicated_state, "WINDOW", window)
    for seed in range(12):
        compare(seed)


def test_a_restarted_replica_numbers_records_consistently() -> None:
    """Also when the last ones are gone, by `ttl`: nothing of the table says how many there were."""
    first, again = _replica(), _replica()
    writes = [(APPENDED, RECORD), (APPENDED, RECORD), (1, None), (2, None)]
    for number, (key, row) in enumerate(writes, start=1):
        _write(first, number, key, row)
    again.restore(first.save(), first.changes)
    for replica in (first, again):
        _write(replica, 5, APPENDED, RECORD)
    assert list(first.tables.dump()) == list(again.tables.dump()) == [("C.words#log", 3, RECORD)]


RECORD: Row = ("text", "string", 0, 0)


def _replica() -> ReplicatedState:
    tables = StrongTables()
    tables.add(Table("C.words#log", log=True))
    return ReplicatedState(tables)


def _write(replica: ReplicatedState, number: int, key: Key, row: Row | None) -> None:
    given = TransactionId("n", 1, number)
    outcome = replica.apply(Proposal(given, 1, 0, (), (), (), (("C.words#log", key, row),)))
    assert not outcome.rejection
