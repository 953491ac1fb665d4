"""`soma new`: every command that a starter project suggests succeeds."""

import io
import sqlite3
import tomllib
from contextlib import closing
from pathlib import Path

import pytest

from somac.check import check
from somac.cli import run_command
from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somac.cli.source_commands.new import new_project, starters
from somac.deploy import deployment_spec
from somac.verify.model_checker import verify
from somart.cell_tests.runner import run_tests
from somart.core.protocols.capabilities import delivers


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("template", starters())
def test_starter_passes_its_checks(template: str) -> None:
    assert new_project('my "shop"', template) == 0
    folder = Path('my "shop"')
    assert tomllib.loads((folder / "soma.toml").read_text())["package"]["name"] == 'my "shop"'
    unit = read_runnable(str(folder / "main.cell"), tuple(sorted(folder.glob("tests/*.cell"))))
    assert unit is not None
    assert check(unit.program, unit.manifest) == ()
    told = io.StringIO()
    result = run_tests(compile_in_memory(unit), told, told)
    assert result is not None
    assert (result.total >= 1, result.failed) == (True, 0), told.getvalue()
    report = verify([unit.program], unit.manifest, delivers)
    assert report.passed


@pytest.mark.parametrize("template", [*starters(), "database"])
def test_every_new_project_can_join_and_has_no_warnings(template: str) -> None:
    if template == "database":
        with closing(sqlite3.connect("old.db")) as database:
            database.execute("CREATE TABLE items(id INTEGER PRIMARY KEY, name TEXT UNIQUE)")
        assert new_project("shop", "service", "old.db") == 0
    else:
        assert new_project("shop", template) == 0
    assert run_command(["check", "--strict", "shop"]) == 0
    unit = read_runnable("shop/main.cell")
    assert unit is not None
    spec = compile_in_memory(unit)
    assert {cell.soma_scale and cell.soma_scale.replicas for cell in spec.live} == {3}


def test_existing_files_are_not_overwritten(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / "notes").write_text("mine")
    assert new_project("shop", "service") == 1
    assert "exists and is not empty" in capsys.readouterr().err
    assert new_project("other", "servcie") == 2
    assert "did you mean 'service'" in capsys.readouterr().err
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["notes", "shop"]
    assert new_project(" ", "service") == 1


@pytest.mark.parametrize(("name", "package"), [("Help-Desk", "help_desk"), ("trio", "trio_app")])
def test_only_the_entry_of_a_new_project_is_named_after_it(name: str, package: str) -> None:
    def deployed(stem: str) -> str:
        unit = read_runnable(f"{name}/main.cell")
        return deployment_spec(unit.program, unit.manifest, stem, f"{stem}.cell").package

    assert new_project(name, "service") == 0
    assert (deployed("main"), deployed("worker")) == (package, "worker")
    manifest = Path(name, "soma.toml")
    manifest.write_text(manifest.read_text().replace("import_name", "# import_name"))
    assert deployed("main") == "main"
