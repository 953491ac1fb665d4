"""Commands and the language server follow a program's imports."""

from pathlib import Path

import pytest

from somac.cli.base.file_watcher import FileWatcher
from somac.load import load
from somac.lsp.code_actions import CannotRename, rename_everywhere
from somac.lsp.documents import analyze_document

MAIN = 'use "lib/a"\nuse "lib/b"\ncell Main { on run() { long() } }\n'
A = """use "b"
cell A {
    memory { s: Map<String, Map> }
    on long() { s.values |> filter(x => len(x.t) > five()) }
    on idle() { }
}
"""
B = "cell B { on five() { 5 } }\n"


@pytest.fixture
def project(tmp_path):
    (tmp_path / "lib").mkdir()
    files = {"main.cell": MAIN, "lib/a.cell": A, "lib/b.cell": B}
    files["soma.toml"] = '[package]\nname = "p"\nentry = "main.cell"\n'
    for name, text in files.items():
        (tmp_path / name).write_text(text, "utf-8")
    return tmp_path


@pytest.mark.parametrize("broken", ["cell B { on five() { 5 + } }", None])
def test_check_sees_that_an_imported_file_was_repaired(soma, project, broken):
    file = project / "lib" / "b.cell"
    file.unlink() if broken is None else file.write_text(broken, "utf-8")
    assert soma("check", "main.cell").code == 1
    watcher = FileWatcher(load(project / "main.cell"))
    file.write_text(B, "utf-8")
    assert soma("check", "main.cell").code == 0
    assert watcher.changed() == str(file)


def test_explain_reports_on_imported_files(soma, project):
    assert "a.cell:4  long" in soma("explain", "main.cell").out


def test_an_imported_file_is_analyzed_with_its_siblings(project):
    path = str(project / "lib" / "a.cell")
    found = analyze_document(path, A, {})
    assert not [one for one in found.diagnostics if "five" in one.message]
    symbol = found.symbol_index.at(path, A.index("five")).symbol
    assert Path(found.symbol_index.declaration(symbol).source.path).name == "b.cell"
    wrong = analyze_document(path, A.replace("five", "six"), {})
    assert [one.span.line for one in wrong.diagnostics if "six" in one.message] == [4]


def test_a_rename_reaches_every_importer_or_is_rejected(project):
    other = project / "tool.cell"
    other.write_text('use "lib/b"\ncell Tool { on go() { five() } }\n', "utf-8")
    path = str(project / "lib" / "b.cell")
    found = analyze_document(path, B, {})
    at = found.symbol_index.at(path, B.index("five"))
    changed = [Path(one.source.path).name for one, _ in rename_everywhere(found, at, "_v", {})]
    assert sorted(changed) == ["a.cell", "b.cell", "tool.cell"]
    (project / "lib" / "a.cell").write_text("cell A {", "utf-8")
    with pytest.raises(CannotRename, match=r"main\.cell"):
        rename_everywhere(found, at, "_v", {})


@pytest.mark.parametrize(
    ("word", "new", "wanted"),
    [
        ("author", "who", 'f(who: Int) { { n: "{who}", author: who } }'),
        ("f(", "g", "{ A.g(1) later A.g(2) }"),
        ("A ", "Z", "{ Z.f(1) later Z.f(2) }"),
    ],
)
def test_a_rename_keeps_short_fields_and_follows_qualified_calls(tmp_path, word, new, wanted):
    text = """cell A { on f(author: Int) { { n: "{author}", author } } }
    cell B { on h() { A.f(1) later A.f(2) } }"""
    path = str(tmp_path / "a.cell")
    found = analyze_document(path, text, {})
    changes = rename_everywhere(found, found.symbol_index.at(path, text.index(word)), new, {})
    for one, written in sorted(changes, key=lambda change: -change[0].start):
        text = text[: one.start] + written + text[one.end :]
    assert wanted in text
