"""A bulk deletion removes index entries by range, and the indexes then equal new ones."""

from random import Random

import pytest

from somart.core.backends.sqlite.engine import LocalCommit, StandaloneEngine
from somart.core.base import limits
from somart.core.model.slot_properties import SlotRules
from somart.core.storage.index_ranges import IndexRange
from somart.core.storage.indexes import FIRST, Index, flags_of, index_of
from somart.core.storage.rows import TableEntry
from somart.core.storage.table_writes import TableWrites
from tests.backends.postgres.shop_nodes import counted

TENANT_FIRST = [index_of(".org:Int"), index_of(".org:Int, .rank:Int desc")]
OTHERS = [index_of(".rank:Int"), index_of(".org:Int, .tags|items:String")]
CACHES = {"memory": limits.CACHE_BYTES, "disk": 0}


class IndexedTable:
    """An engine with one indexed table."""

    def __init__(self, folder, cache, indexes):
        self.engine = StandaloneEngine(folder, cache=cache)
        self.table = self.engine.table("rows", SlotRules(persistent=True))
        self.engine.index(self.table, indexes)
        self.engine.open()
        self.table.ready()
        self.build()

    def build(self):
        self.engine.flush()
        while self.engine.index_some():
            pass

    def commit(self, changes):
        writes = TableWrites()
        for key, value in changes.items():
            writes.put(key, None if value is None else TableEntry(value))
        self.engine.commit(LocalCommit(self.engine.hints(), {self.table: writes}))

    def assert_has(self, rows):
        assert self.table.visible() == len(rows)
        for stored in self.table.indexes.values():
            index, source = stored.index, stored.source()
            entries = [x for key, row in rows.items() for x in index.entries(key, TableEntry(row))]
            assert source.entries(IndexRange(index)) == sorted(x for x in entries if x >= FIRST)
            assert bool(source.flags()) == any(flags_of(x) for x in entries if x < FIRST)


def random_row(rng, org, faults=0):
    rank = "mistyped" if rng.random() < faults else rng.randrange(50)
    return {"org": org, "rank": rank, "tags": rng.sample("abc", rng.randrange(3))}


@pytest.fixture(params=[True, False], ids=["filtered", "by runs"])
def is_large_share(request, monkeypatch):
    """Choose how an index in memory removes many rows."""
    if not request.param:
        monkeypatch.setattr("somart.core.backends.tables.indexes._FILTER_SPEEDUP", 0)
    return request.param


@pytest.mark.usefixtures("is_large_share")
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("cache", CACHES.values(), ids=CACHES)
def test_indexes_follow_any_bulk_change(tmp_path, monkeypatch, cache, seed):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 10)
    rng, rows, faults = Random(seed), {}, 0.01 * (seed % 2)
    indexed = IndexedTable(tmp_path, cache, TENANT_FIRST + OTHERS)
    for _ in range(12):
        orgs, spared = rng.sample(range(4), rng.randrange(3)), rng.choice([0, 0, 0.05])
        changes = {
            k: None for k, row in rows.items() if row["org"] in orgs and rng.random() >= spared
        }
        changes["absent"] = None
        for key in rng.sample(range(300), rng.choice([0, 3, 120])):
            changes[str(key)] = random_row(rng, rng.randrange(4), faults)
        indexed.commit(changes)
        rows = {key: row for key, row in (rows | changes).items() if row is not None}
        if rng.random() < 0.6:  # otherwise it is stored together with the next commit
            indexed.build()
            indexed.assert_has(rows)
    indexed.engine.close()
    indexed = IndexedTable(tmp_path, cache, TENANT_FIRST + OTHERS)
    indexed.assert_has(rows)
    indexed.engine.close()


@pytest.mark.parametrize("cache", CACHES.values(), ids=CACHES)
def test_the_rows_of_a_tenant_go_without_computing_their_entries(
    tmp_path, monkeypatch, cache, is_large_share
):
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 10)
    rng = Random(1)
    rows = {str(key): random_row(rng, key % 3) for key in range(300)}
    indexed = IndexedTable(tmp_path, cache, TENANT_FIRST)
    indexed.commit(rows)
    indexed.build()
    assert indexed.table.resident == bool(cache)
    with monkeypatch.context() as patch:
        computed = counted(patch, Index, "entries")
        indexed.commit({key: None for key, row in rows.items() if row["org"] != 1})
        indexed.engine.flush()
    # A filter needs no row, and a run needs one of its tenant.
    assert len(computed) == (0 if cache and is_large_share else 2 * len(TENANT_FIRST))
    indexed.assert_has({key: row for key, row in rows.items() if row["org"] == 1})
    indexed.engine.close()
