"""Compiled templates are cached between commands, and only trusted if they are private."""

import pytest

from somac.cli.pipeline.result_cache import TemplateCache


@pytest.fixture
def entry(tmp_path, monkeypatch):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path))
    TemplateCache().set("cell", b"\0code")
    (file,) = tmp_path.iterdir()
    return file


def test_bytecode_is_found_by_its_key(entry):
    assert TemplateCache().get("cell") == b"\0code"
    assert TemplateCache().get("program") == b""


def test_bytecode_that_others_can_write_is_ignored(entry):
    entry.chmod(0o666)
    assert TemplateCache().get("cell") == b""


@pytest.mark.parametrize("text", ["", '"0', '"zz"', "[]"])
def test_a_damaged_entry_is_a_miss(entry, text):
    entry.write_text(text)
    assert TemplateCache().get("cell") == b""


@pytest.mark.slow
def test_a_second_run_reuses_the_compiled_templates(soma, cell, cache):
    def entries():
        return {path: path.stat().st_mtime_ns for path in cache.glob("check-template-*")}

    source = cell("cell A { on run() { return 41 + 1 } }")
    assert soma("run", source).out == "42\n"
    first = entries()
    assert soma("run", source).out == "42\n"
    assert first
    assert entries() == first
