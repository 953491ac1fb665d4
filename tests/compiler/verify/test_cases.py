"""Realistic state machines, correct or with a known bug, and the verdicts of `soma verify`.

The first lines of a program in `cases/` state the expectation: `// EXPECT exit=N`, `// EXPECT has:
TEXT` and `// EXPECT not: TEXT`. The text is matched against stdout and stderr together.
"""

from pathlib import Path

import pytest

from somac.cli import run_command

CASES = Path(__file__).with_name("cases")
PROGRAMS = sorted(CASES.glob("*/*.cell"))


def expected(program: Path) -> list[str]:
    lines = program.read_text("utf-8").splitlines()
    return [line.removeprefix("// EXPECT ") for line in lines if line.startswith("// EXPECT ")]


def test_every_program_declares_its_expected_verdict() -> None:
    assert len(PROGRAMS) >= 35
    assert not [program for program in PROGRAMS if not expected(program)]


@pytest.mark.parametrize("program", PROGRAMS, ids=lambda path: f"{path.parent.name}/{path.stem}")
def test_a_state_machine_gets_its_verdict(program: Path, capfd: pytest.CaptureFixture[str]) -> None:
    code = run_command(["verify", str(program), "--full"])
    shown = "".join(capfd.readouterr())
    for line in expected(program):
        kind, _, text = line.partition(" ")
        if kind == "has:":
            assert text in shown
        elif kind == "not:":
            assert text not in shown
        else:
            assert kind == f"exit={code}", shown


@pytest.mark.parametrize(
    "program",
    [program for program in PROGRAMS if program.stem.startswith("right")],
    ids=lambda path: path.parent.name,
)
def test_strict_rejects_no_correct_program(
    program: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_command(["verify", str(program), "--strict"]) == 0, "".join(capfd.readouterr())
