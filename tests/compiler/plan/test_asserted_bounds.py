"""Tests and the search compare the bound of a `[bounded]` handler with the rows that it reads."""

import pytest

from somac.cli import run_command
from somac.load import load_text
from somac.manifest import Manifest
from somac.plan.amounts import Amount
from somac.verify.search import SearchBudget, explore
from somart.core.errors import SomaError
from somart.testing import TestApp
from tests.support.programs import compile_program, without_checker

pytestmark = pytest.mark.slow

PROGRAM = """cell Tree {
    memory { paths: Map<Int, List<Int>> [persistent] }
    rule "r" paths.values |> all(path => sha256("{path}") != "")
    on grow() [POST "/grow"] { paths.set(0, [...paths[0] ?? [], 0]) }
    on some(ids: List<Int>) [POST "/some", bounded] { ids |> map(id => paths[id]) }
    on first() [GET "/first", bounded] { paths.values |> take(1) }
    on fill(id: Int) [POST "/fill"] { paths.set(id, []) }
    on parents() [GET "/parents", bounded] {
        try { slice(paths[0] ?? [], 0, -1) |> map(id => paths[id]) }
    }
}
cell test Trees {
    test "parents" { Tree.grow()  Tree.grow()  Tree.grow()  Tree.parents() }
}"""
CORRECT = PROGRAM.replace("0, -1)", "0, 1)")
MESSAGE = "'parents' is [bounded] by 1 rows, but has read"


@pytest.fixture
def negative_counts_trusted(monkeypatch):
    monkeypatch.setattr(Amount, "is_natural", True)


def program_of(text):
    return load_text(text).program


def spec_of(text):
    return compile_program(program_of(text))


def failures(text):
    findings = explore(program_of(text), Manifest(), SearchBudget(0.1, states=200)).findings
    return [finding.sentence for finding in findings if not finding.prop]


def test_a_bound_has_the_arguments_that_it_depends_on():
    handlers = spec_of(CORRECT).live[0].soma_handlers
    bounds = [handlers[name].row_bound for name in ("some", "parents", "grow")]
    assert bounds == [(("1", "len(ids)"),), (("2",),), ()]


def test_true_bounds_pass():
    with TestApp(spec_of(CORRECT), None) as app:
        for number in range(5):
            app.Tree.fill(number)
        assert (len(app.Tree.some([1, 2, 3])), len(app.Tree.first())) == (3, 1)
    assert not failures(CORRECT)


def test_the_length_of_a_list_slot_is_counted():
    text = """cell Log {
        memory { log: List<Int> [persistent] }
        on add(n: Int) [POST "/add"] { log.append(n) }
        on size() [GET "/size", bounded] { [len(log.list), log.values |> map(n => n) |> len] }
        on large() [GET "/large", scan] { log.values |> count(n => n > 6) }
    }"""
    with TestApp(spec_of(text), None) as app:
        for number in range(10):
            app.Log.add(number)
        assert (app.Log.size(), app.Log.large()) == ([10, 10], 3)


def test_the_chunks_of_a_file_are_not_counted(tmp_path, capsys):
    (tmp_path / "soma.toml").write_text('[package]\nname = "drive"\n')
    (tmp_path / "app.cell").write_text("""cell Drive {
        memory { files: Map<String, File> [persistent] }
        on upload(file: File) [PUT "/f", max_body("1GiB"), bounded] { files.set("a", file) }
        on read() [GET "/f", bounded] { to_json(files["a"] ?? fail(404, "none")) }
    }
    test "read" {
        send_request("PUT", "/f", { body: "tea", headers: { "Content-Type": "text/plain" } })
        assert send_request("GET", "/f").status == 200
    }""")
    with without_checker():  # `read` grows with the file, which is E471
        assert run_command(["test", str(tmp_path / "app.cell")]) == 0, capsys.readouterr()


@pytest.mark.usefixtures("negative_counts_trusted")
def test_a_false_bound_fails_a_test_app():
    with TestApp(spec_of(PROGRAM), None) as app:
        for _ in range(3):
            app.Tree.grow()
        with pytest.raises(SomaError, match="but has read 3"):
            app.Tree.parents()


@pytest.mark.usefixtures("negative_counts_trusted")
def test_a_false_bound_fails_soma_test(tmp_path, capsys):
    (tmp_path / "soma.toml").write_text('[package]\nname = "tree"\n')
    (tmp_path / "app.cell").write_text(PROGRAM)
    assert run_command(["test", str(tmp_path / "app.cell")]) == 1
    assert MESSAGE in "".join(capsys.readouterr())


@pytest.mark.usefixtures("negative_counts_trusted")
def test_the_search_reports_a_false_bound():
    assert any(MESSAGE in sentence for sentence in failures(PROGRAM))
