"""Leaves every store with only the defaults of `IndexReader`."""

from collections import defaultdict
from importlib import import_module

from somart.core.storage.index_questions import IndexReader
from tests.support.paths import ROOT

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


def remove_overrides(monkeypatch):
    """Return a dict that collects the defaults which each class of reader runs from now on."""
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
