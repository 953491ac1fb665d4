"""The `soma fmt` command."""

import io
import sys
from pathlib import Path

import pytest

from somac.cli.commands import invoke
from somac.formatter import format_text

UGLY = "cell A{on f( a:Int )->Int{a+1}}"
NEAT = "cell A { on f(a: Int) -> Int { a + 1 } }\n"


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_a_file_is_formatted_in_place_once(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (here / "a.cell").write_text(UGLY, "utf-8")
    assert invoke(["fmt", "a.cell"]) == 0
    assert (here / "a.cell").read_text("utf-8") == NEAT
    assert capsys.readouterr().out == "✓ formatted a.cell\n"
    assert invoke(["fmt", "a.cell"]) == 0
    assert capsys.readouterr().out == ""


def test_check_names_the_files_and_writes_nothing(
    here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (here / "lib").mkdir()
    (here / ".hidden").mkdir()
    for name, text in (("a", UGLY), ("lib/b", UGLY), ("lib/c", NEAT), (".hidden/d", UGLY)):
        (here / f"{name}.cell").write_text(text, "utf-8")
    assert invoke(["fmt", "--check"]) == 1
    assert capsys.readouterr().out == "a.cell is not formatted\nlib/b.cell is not formatted\n"
    assert (here / "a.cell").read_text("utf-8") == UGLY
    assert invoke(["fmt"]) == 0
    assert invoke(["fmt", "--check", "."]) == 0
    assert (here / ".hidden/d.cell").read_text("utf-8") == UGLY


def test_invalid_program_is_reported_and_left_unchanged(
    here: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    wrong = "cell A{on f( {a+1}}"
    (here / "a.cell").write_text(wrong, "utf-8")
    (here / "b.cell").write_text(UGLY, "utf-8")
    assert invoke(["fmt", "."]) == 1
    assert "expected ')'" in capsys.readouterr().err
    assert (here / "a.cell").read_text("utf-8") == wrong
    assert (here / "b.cell").read_text("utf-8") == NEAT
    assert invoke(["fmt", "none.cell"]) == 1
    assert "cannot read 'none.cell'" in capsys.readouterr().err


def test_standard_input_goes_to_standard_output(
    monkeypatch: pytest.MonkeyPatch, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    def give(text: str) -> None:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))

    give(UGLY.replace("1", '"é"').replace("}", "}\r\n"))
    assert invoke(["fmt", "-"]) == 0
    out = capfdbinary.readouterr().out.decode()
    assert out.endswith("}\r\n")
    assert '"é"' in out
    give(UGLY)
    assert invoke(["fmt", "-", "--check"]) == 1
    give(NEAT)
    assert invoke(["fmt", "--check", "-"]) == 0


@pytest.mark.parametrize("output", ["cell A {", "cell B {}"])
def test_output_that_is_another_program_is_an_error(monkeypatch, output):
    monkeypatch.setattr("somac.formatter.lay_out", lambda *_: (output, True))
    result = format_text("cell A {   }")
    assert (result.text, result.diagnostics[0].code) == (None, "E029")
