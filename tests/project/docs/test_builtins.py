"""docs/reference/builtins.md documents every builtin, and its examples give the stated results."""

import re
from pathlib import Path

import pytest

from somac.cli.source_commands.inspect_commands import explain_code
from somac.frontend.catalogue.builtins import BUILTINS
from somac.frontend.expansion.builtin_types import FORMATTED
from somac.reference.entries import BuiltinDoc, entries
from somac.reference.page import page
from tests.project.docs.example_programs import MARK, builtins_program
from tests.project.docs.pages import MANIFEST, Shell
from tests.support.commands import run_soma
from tests.support.paths import ROOT

PAGE = ROOT / "docs" / "reference" / "builtins.md"
SERVED = """
cell Doubles [public] {
    face { signal double(n: Int) }
    on double(n: Int) { n * 2 }
    on ws(message: String) { message }
}
"""


def test_each_builtin_has_an_entry_and_each_entry_a_builtin() -> None:
    names = set(BUILTINS)
    missing, too_many = names - entries().keys(), entries().keys() - names
    assert not missing, "these need an entry in somac/reference/builtins.txt"
    assert not too_many


def test_the_page_is_up_to_date() -> None:
    assert PAGE.read_text("utf-8") == page(), "run python -m somac.reference"


def test_each_builtin_has_a_heading_and_the_hidden_ones_come_last() -> None:
    headings = re.findall(r"^### `(\w+)`", page(), re.MULTILINE)
    assert set(headings) == set(entries())
    assert headings[0] == "filter"
    assert headings == sorted(headings, key=lambda name: entries()[name].is_hidden)


def test_the_manual_lists_the_hidden_builtins() -> None:
    text = PAGE.with_name("command-line.md").read_text("utf-8")
    section = text.partition("## Hidden builtins and annotations")[2].partition("\n## ")[0]
    for name, entry in entries().items():
        if entry.is_hidden:
            assert f"`{name}`" in section


@pytest.mark.parametrize("entry", entries().values(), ids=lambda entry: entry.name)
def test_signatures_match_the_catalog(entry: BuiltinDoc) -> None:
    """The parameter count matches, as does the result type where it is fixed."""
    builtin = BUILTINS[entry.name]
    assert entry.signatures
    for signature in entry.signatures:
        parsed = re.fullmatch(rf"{entry.name}\((.*)\) -> (.+)", signature)
        assert parsed is not None
        params = [param for param in parsed[1].split(", ") if param]
        needed = [p for p in params if p != "…" and "=" not in p and not p.endswith("?")]
        assert len(needed) >= builtin.min_args
        assert builtin.max_args is None or "…" not in params
        if builtin.result is not None and "places" not in signature.partition("round(")[2]:
            basic = {"Response": "Map", **dict.fromkeys(FORMATTED, "String")}
            results = {basic.get(name, name) for name in parsed[2].split(" | ")}
            assert results == {builtin.result}


def test_explain_shows_an_entry(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain_code("split") == 0
    assert '    split("a,b,,c", ",")\n    ["a", "b", "", "c"]\n' in capsys.readouterr().out
    assert explain_code("splt") == 1
    assert "did you mean 'split'?" in capsys.readouterr().err


@pytest.mark.slow
def test_examples_produce_the_documented_results(tmp_path: Path) -> None:
    examples = list(entries().values())
    shell = Shell(tmp_path)
    (tmp_path / "served.cell").write_text(SERVED, "utf-8")
    (tmp_path / "secret").write_text("s" * 32, "utf-8")
    manifest = MANIFEST + '[auth.jwt]\nsecret = "file:secret"\n'
    (tmp_path / "soma.toml").write_text(manifest, "utf-8")
    (tmp_path / "page.cell").write_text(shell.ported(builtins_program(examples)), "utf-8")
    try:
        shell.run("soma serve served.cell -p 8080 --data served &")
        done = run_soma("run", "page.cell", cwd=tmp_path, stdin="tea")
    finally:
        shell.stop()
    assert done.code == 0, done.err
    results = re.findall(rf"(.*?)\n?{MARK}(\w+)\n", done.out, re.S)
    wanted = {entry.name: shell.ported(entry.result) for entry in examples}
    assert {name: result for result, name in results} == wanted
