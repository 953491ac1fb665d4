"""Bugs that need large inputs, several nodes or a fault must not get a passing verdict.

The first line of each program in `elusive` is the start of an expected finding. Searches are
bounded by state count, so a slow machine gets the same results.
"""

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from somac.cli import run_command
from somac.load import load, load_text
from somac.manifest import Manifest, load_manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.results.finding_messages import summarize_report
from somac.verify.search import SearchBudget, explore
from somac.verify.search.explorer import ProgramExplorer
from somac.verify.search.model.findings import TracedFinding
from somac.verify.search.replay import broken_after
from somac.verify.verdicts.property_verdicts import with_blocked_entities
from somart.core.protocols.capabilities import delivers

CASES = Path(__file__).parent / "elusive"


def findings(path: Path, states: int = 400) -> tuple[TracedFinding, ...]:
    program = load(path).program
    assert program is not None
    return explore(program, load_manifest(path)[0], SearchBudget(600, 600, states=states)).findings


def of_text(tmp_path: Path, text: str, demands: str = "") -> tuple[TracedFinding, ...]:
    (tmp_path / "app.cell").write_text(text)
    (tmp_path / "soma.toml").write_text(f'[package]\nname = "app"\n[verify]\n{demands}')
    return findings(tmp_path / "app.cell", 40)


@pytest.mark.parametrize("name", sorted(folder.name for folder in CASES.iterdir()))
def test_a_violated_property_is_not_marked_as_passing(name: str) -> None:
    path = CASES / name / "app.cell"
    wanted = path.read_text().partition("\n")[0].removeprefix("// ")
    found = findings(path)
    assert "pass" not in [one.status for one in found]
    assert any(f"{one.status}: {one.sentence}".startswith(wanted) for one in found), found
    for one in found:
        if one.prop and one.trace:
            assert broken_after(path, one.prop, [step.title for step in one.trace])


@pytest.mark.slow
def test_a_saved_trace_continues_with_values_the_fixed_program_lacks(tmp_path: Path) -> None:
    [found] = findings(CASES / "computed-boundary" / "app.cell")
    mended = tmp_path / "app.cell"
    mended.write_text((CASES / "computed-boundary" / "app.cell").read_text().replace("40", "90"))
    assert found.trace[0].args == ("a", 14)
    assert not broken_after(mended, found.prop, [step.title for step in found.trace])


def test_the_report_is_inconclusive_where_data_blocks_a_transition() -> None:
    path = CASES / "release-never-succeeds" / "app.cell"
    program = load(path).program
    assert program is not None
    report = verify([program], load_manifest(path)[0], delivers)
    assert [one.status for one in summarize_report(report).findings] == ["pass"]
    demanded, _ = summarize_report(
        with_blocked_entities(replace(report, findings=findings(path)))
    ).findings
    assert (demanded.status, demanded.sentence[:27]) == ("warning", "an entity remains in 'held'")


def test_reproduction_notes_when_it_needs_one_process(tmp_path: Path) -> None:
    text = """cell Seats {
        memory { held: Map<String, Bool> [%s] }
        rule "one seat" held.len <= 1
        on hold(id: String) { held.set(id, true) }
    }"""
    [found] = of_text(tmp_path, text % "ephemeral")
    assert (
        found.calls[-1]
        == "# run these in one process (`soma serve`): separate `run` commands do not preserve held"
    )
    [found] = of_text(tmp_path, text % "persistent")
    assert len(found.calls) == 2


def test_a_transition_rolled_back_by_try_is_not_counted(tmp_path: Path) -> None:
    text = """cell Jobs {
        memory { log: Map<String, Int> [persistent] }
        state job { initial: queued  queued -> claimed }
        on _probe(id: String) { transition(id, "claimed")  require false else "only a probe" }
        on claim(id: String) { let tried = try { _probe(id) }  transition(id, "claimed") }
    }"""
    [found] = of_text(tmp_path, text, 'once = ["queued -> claimed"]')
    assert "twice" not in found.sentence


@pytest.mark.slow
def test_ids_are_unique_across_two_nodes(tmp_path: Path) -> None:
    text = """cell Jobs {
        memory { log: Map<String, Int> [persistent] }
        scale { replicas: 2 consistency: eventual }
        state job { initial: new  new -> queued }
        on submit() { transition(next_id(), "queued")  transition(uuid(), "queued") }
    }"""
    [found] = of_text(tmp_path, text, 'once = ["new -> queued"]')
    assert found.status == "pass"


APPROVALS = """cell Approvals {
    memory { by: Map<String, String> [persistent] }
    on approve(id: String, user_id: String) { by.set("KEY" + id, user_id) }
}"""


@pytest.mark.parametrize(("key", "states"), [("by:", 3), ("by", 5)])
def test_symmetry_permutes_ids_inside_keys_consistently(key: str, states: int) -> None:
    """ "`a` approved `a`" is symmetric to "`b` approved `b`", but not to "`b` approved `a`"."""
    program = load_text(APPROVALS.replace("KEY", key)).program
    assert program is not None
    place = ProgramExplorer(program, Manifest())
    budget = SearchBudget(600, depth=1, is_deep=True)
    assert [
        place.search_exhaustively(budget, use_symmetry=symmetry).states
        for symmetry in (False, True)
    ] == [
        5,
        states,
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("declared", "content"),
    [("Bytes", "file"), ("Bytes [min_length(2)]", "file"), ("Upload", "file.content")],
)
def test_a_counterexample_with_bytes_can_be_run(tmp_path, monkeypatch, capsys, declared, content):
    monkeypatch.chdir(tmp_path)
    text = f"""cell type Upload {{ name: String, content: Bytes }}
    cell Files {{
        memory {{ sizes: Map<String, Int> [persistent] }}
        rule "all files are empty" for size in sizes {{ size == 0 }}
        on upload(file: {declared}) {{ sizes.set("last", len({content}))  sizes["last"] }}
    }}"""
    [found] = of_text(tmp_path, text)
    [call] = found.calls
    assert found.status == "fail"
    assert run_command(shlex.split(call)[1:]) == 1
    assert 'rule "all files are empty" violated' in capsys.readouterr().err
