"""An edit parses only the changed files again, and the cache changes no result."""

import pytest

from somac.cli.pipeline import module_cache
from somac.frontend.parser import parse
from somac.load import load
from tests.compiler.frontend.ast_dump import dump
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

EXAMPLES = ROOT / "examples"


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    return tmp_path / "cache"


def test_only_changed_files_are_parsed(project, monkeypatch, cache):
    parsed = []

    def counted(source):
        parsed.append(source.path)
        return parse(source)

    main = "use a\nuse b\ncell App { on run() { A + B } }"
    assert project.write({"main": main, "a": "const A = 1", "b": "const B = 2"}).run() == 3
    monkeypatch.setattr(module_cache, "parse", counted)
    assert project.write({"b": "const B = 5"}).run() == 6
    assert parsed == ["main.cell", "b.cell"]
    for entry in cache.iterdir():
        entry.write_bytes(entry.read_bytes().replace(b"Const", b"Damaged"))
    assert project.run() == 6
    project.write({"b": "const B = )"})
    for _ in range(2):
        assert module_cache.load_incrementally("main.cell").diagnostics[0].span.column == 11


def test_cached_trees_equal_parsed_ones(project):
    for example in sorted(EXAMPLES.glob("*/app.cell")):
        project.write({"main": f'use "{example}"'})
        module_cache.load_incrementally("main.cell")
        cached, fresh = module_cache.load_incrementally("main.cell"), load("main.cell")
        assert list(map(dump, cached.program.cells)) == list(map(dump, fresh.program.cells))
