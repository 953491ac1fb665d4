"""How a command finds its program when none is named."""

from pathlib import Path

import pytest

from somac.cli.base.process_setup import CliUsageError
from somac.cli.base.source_discovery import program_path, split_words
from somac.cli.help_groups import SECTIONS

MAIN = 'cell Main { on greet(name: String) { "Hello {name}" } on run() { 42 } }'


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "soma.toml").write_text('[package]\nname = "p"\nentry = "src/shop.cell"\n')
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / "shop.cell").write_text(MAIN)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_project_entry_is_the_default_file(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert program_path(None) == "src/shop.cell"
    assert program_path("other.cell") == "other.cell"
    monkeypatch.chdir(project / "src")
    assert program_path(None) == "../src/shop.cell"


@pytest.mark.parametrize(
    ("words", "wanted"),
    [
        (["greet", "Ada"], ("src/shop.cell", ["greet", "Ada"])),
        ([], ("src/shop.cell", [])),
        (["src/shop.cell", "greet", "Ada"], ("src/shop.cell", ["greet", "Ada"])),
        (["gone.cell", "greet"], ("gone.cell", ["greet"])),
    ],
)
def test_run_distinguishes_a_file_from_a_handler_name(
    project: Path, words: list[str], wanted: object
) -> None:
    assert split_words(words) == wanted


def test_first_argument_is_a_file_outside_a_project(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    assert split_words(["greet", "Ada"]) == ("greet", ["Ada"])
    with pytest.raises(CliUsageError):
        program_path(None)
    assert "pass a file, or run `soma new NAME`" in capsys.readouterr().err


def test_missing_entry_file(project: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (project / "src" / "shop.cell").unlink()
    with pytest.raises(CliUsageError):
        program_path(None)
    told = capsys.readouterr().err
    assert "'src/shop.cell' does not exist" in told
    assert "[package] entry of soma.toml" in told


def test_each_command_has_a_heading() -> None:
    from typer.main import get_command

    from somac.cli.commands import app

    placed = [name for names in SECTIONS.values() for name in names.split()]
    commands = get_command(app).commands
    assert sorted(placed) == sorted(name for name in commands if not commands[name].hidden)
