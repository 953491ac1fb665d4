"""Stores pass the laws of stores, folds and searches with only the defaults of `IndexReader`."""

from collections import defaultdict
from importlib import import_module

import pytest
import trio

from somart.core.backends.tables import intersection
from somart.core.base import limits
from somart.core.storage.index_questions import IndexReader
from somart.postgres.store.administration.maintenance import Maintenance
from tests.backends.stores import test_store_conformance as conformance
from tests.backends.stores import test_stored_folds as folds
from tests.backends.stores.engine_hosts import BACKENDS
from tests.runtime.policies import test_search_keys as searches
from tests.runtime.rules import rule_backends
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

QUESTIONS = {name for name in vars(IndexReader) if name[0] != "_"} - {"flags", "read", "scan"}


def reader_classes():
    """Return all subclasses of `IndexReader`, even those that a node imports on first use."""
    for path in (ROOT / "somart").rglob("*.py"):
        if "(IndexReader):" in path.read_text("utf-8"):
            import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
    classes = [IndexReader]
    for base in classes:
        classes += base.__subclasses__()
    return classes[1:]


@pytest.fixture
def defaults_used(monkeypatch):
    """Remove every override. Return the defaults that each class of reader then runs."""
    used = defaultdict(set)

    def recording(name, default):
        def method(reader, question):
            used[type(reader).__name__].add(name)
            return default(reader, question)

        return method

    readers = reader_classes()
    for name in QUESTIONS:
        monkeypatch.setattr(IndexReader, name, recording(name, getattr(IndexReader, name)))
        for reader in readers:
            if name in vars(reader):
                monkeypatch.delattr(reader, name)
            assert getattr(reader, name) is getattr(IndexReader, name)
    return used


def reader_of(backend):
    """Return the name of the class that reads the stored indexes of a backend."""
    if backend == "shards" or backend.startswith("postgres"):
        return "DatabaseIndexReader"
    return {"remote": "SnapshotIndex", "sharded": "_OwnersIndex"}.get(backend, "TableIndexReader")


@pytest.mark.parametrize("name", BACKENDS)
def test_the_backend_conforms_without_overrides(name, defaults_used, request, monkeypatch):
    conformance.test_the_backend_conforms_to_the_store_interface(name, request, monkeypatch)
    asked = QUESTIONS - {"fold", "entries_matching"}
    assert defaults_used[reader_of(name)] >= asked
    assert defaults_used["_OverlaidIndex"] >= asked


@pytest.mark.parametrize("name", ["memory", "sqlite", "raft-1", "postgres", "postgres-shards"])
def test_folds_equal_naive_without_overrides(name, defaults_used, request):
    folds.test_folds_read_no_rows_and_see_own_writes(name, request)
    assert "fold" in defaults_used[reader_of(name)] & defaults_used["_OverlaidIndex"]


@pytest.mark.parametrize("name", rule_backends.BACKENDS)
def test_searches_equal_naive_without_overrides(
    name, defaults_used, request, tmp_path, monkeypatch
):
    async def idle(*_):
        await trio.sleep_forever()

    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 32)
    monkeypatch.setattr(intersection, "probe_sizes", lambda _: [2, 8, 32])  # as for many rows
    monkeypatch.setattr(Maintenance, "run", idle)  # it would remove the expired rows
    urls = {"postgres": "database_url", "shards": "shard_urls"}.get(name)
    backend = rule_backends.Backend(name, tmp_path, urls and request.getfixturevalue(urls))
    searches.test_compiled_equals_naive(backend)
    assert defaults_used[reader_of(name)] >= {"key_set", "entries_among"}
