"""Large state machines take linear time and cause no recursion over states."""

from pathlib import Path

import pytest

from somac.frontend import nodes as n
from somac.frontend.base import limits
from somac.frontend.program import Program
from somac.frontend.source import Source
from somac.manifest import Manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.checks.replica_safety import LARGEST
from somac.verify.model_checker.results.report import VerifyReport
from tests.support.commands import Done, run_soma


def chain(size: int, *more: tuple[str, str]) -> Program:
    arrows = [(f"s{i}", f"s{i + 1}") for i in range(size)]
    machine = n.Machine("m", None, (), "s0", tuple(n.Transition(a, b) for a, b in (*arrows, *more)))
    return Program(Source("a.cell", ""), (), (n.Cell("cell", "A", (machine,)),))


def judged(program: Program, **verify_section: object) -> VerifyReport:
    return verify([program], Manifest(verify=verify_section), lambda _: False)


@pytest.mark.slow
def test_thirty_thousand_states() -> None:
    report = judged(chain(30_000), eventually=["s30000"], never=["s29999"])
    assert [verdict.passed for verdict in report.verdicts] == [True, True, False]
    assert len(report.verdicts[2].counter_example) == 30_000


@pytest.mark.slow
def test_many_wildcards_and_terminal_states() -> None:
    program = chain(
        2000, *(("*", f"x{i}") for i in range(20)), *(("s9", f"t{i}") for i in range(500))
    )
    report = judged(program, eventually=["x0"])
    assert not report.passed
    assert (
        report.blocks[0].checks[0].message == f"{2001 + 520} states, {2500 + 20 * 2520} transitions"
    )


def test_too_many_terminal_states_are_reported_as_unchecked() -> None:
    program = chain(1, *(("s0", f"t{i}") for i in range(6000)))
    assert any("too many to check" in c.message for c in judged(program).checks)


def verified(folder: Path, name: str = "app.cell") -> Done:
    return run_soma("verify", name, "--full", cwd=folder)


@pytest.mark.soak
def test_a_hundred_thousand_states_from_the_command_line(tmp_path: Path) -> None:
    size = 100_000
    arrows = "\n".join(f"s{i} -> s{i + 1}" for i in range(size))
    scale = "memory { m: Map<String> [persistent] } scale { replicas: 3 shard: m }"
    (tmp_path / "app.cell").write_text(f"cell A {{ {scale} state m {{\n{arrows}\n}} }}", "utf-8")
    toml = f"""
        [package]
        name = "app"
        [verify]
        eventually = ["s{size}"]
        never = ["s{size - 1}"]
        ctl = {{ forth = "AG !EX s0", on = "AG(s5 -> AF s{size})" }}
    """
    (tmp_path / "soma.toml").write_text(toml, "utf-8")
    done = verified(tmp_path)
    assert done.code == 1
    assert f"✓ {size + 1} states, {size} transitions\n" in done.out
    assert f"✗ never(state == 's{size - 1}') — violated: state 's{size - 1}' is reach" in done.out
    assert "Temporal: 4 passed, 1 failed" in done.err
    unexamined = [line for line in done.err.splitlines() if "not checked" in line]
    assert unexamined == [f"  ⚠ not checked: more than {LARGEST} states"]


@pytest.mark.soak
def test_an_error_among_a_hundred_thousand_states_is_one_message(tmp_path: Path) -> None:
    arrows = [f"s{i} -> s{i + 1}" for i in range(100_000)]
    arrows[90_000] = "s90000 => s90001"
    text = "cell A { state m {\n" + "\n".join(arrows) + "\n} }"
    (tmp_path / "app.cell").write_text(text, "utf-8")
    done = verified(tmp_path)
    assert (done.out, done.code) == ("", 1)
    assert done.err.splitlines() == [
        "Verifying app.cell...",
        "error: expected '->', found '=>'",
        "  --> app.cell:90002:8",
        "      |",
        "90002 | s90000 => s90001",
        "      |        ^",
        "      = hint: transitions and match arms use `->`",
    ]


@pytest.mark.slow
def test_an_oversized_file_reports_the_limit(tmp_path: Path) -> None:
    arrows = "\n".join(f"    state_number_{i} -> state_number_{i + 1}" for i in range(100_000))
    (tmp_path / "app.cell").write_text(f"cell A {{ state m {{\n{arrows}\n}} }}", "utf-8")
    done = verified(tmp_path)
    assert (done.out, done.code) == ("", 1)
    assert f"source file is longer than {limits.FILE_CHARACTERS} characters" in done.err
