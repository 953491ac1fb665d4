"""Cheap verdicts come first, and the attempts with lemmas share one budget."""

import json
import shlex

import pytest

from somac.cli import run_command
from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.model_checker.logic.model_cache import ModelCache
from somac.verify.prover.invariants.lemmas import Lemmas
from somac.verify.prover.smt import workers
from somac.verify.scheduler import options
from somac.verify.scheduler.options import RunOptions
from somac.verify.scheduler.order import with_verdicts
from somac.verify.scheduler.progress import Progress, Stage
from somart.core.protocols.capabilities import delivers
from tests.compiler.prove.shop_rules import SEATS
from tests.compiler.verify.verify_programs import manifest_of

pytestmark = pytest.mark.slow

SOURCE = SEATS.replace(
    "    on open(", '    rule "cheap" for q in quotas { q.size >= 0 }\n    on open('
)
TOO_LITTLE = 20_000


@pytest.fixture
def small_budget(monkeypatch):
    """Leave a plain run too little for the rule "r", and a thorough one enough."""
    monkeypatch.setattr(options, "RUN_RESOURCES", TOO_LITTLE)
    monkeypatch.setattr(options, "RESOURCES_PER_HANDLER", 0)
    monkeypatch.setattr(options, "THOROUGH_FACTOR", 10_000)


def findings_on(source, toml="", cache=None, progress=None):
    program, manifest = load_text(source).program, manifest_of(toml)
    report = verify([program], manifest, delivers)
    run = RunOptions(cache=cache, is_short=True, decides_liveness=True)
    return {x.prop: x for x in with_verdicts(report, program, manifest, run, progress).findings}


def test_what_needs_no_lemma_is_decided_before_any_is_guessed(monkeypatch):
    events, filter_ = [], Lemmas._filter

    def noted(*args, **named):
        events.append(progress.stage)
        return filter_(*args, **named)

    monkeypatch.setattr(workers, "WORKERS", 1)
    monkeypatch.setattr(Lemmas, "_filter", noted)
    progress = Progress(lambda *verdict: events.append(verdict))
    findings_on(SOURCE, progress=progress)
    assert events[:2] == [("cheap", "proved"), Stage.RULES]
    assert ("r", "proved") in events[2:]


@pytest.mark.usefixtures("small_budget")
def test_what_the_budget_cuts_off_names_the_command_that_continues(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(SOURCE, "utf-8")
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n', "utf-8")
    assert run_command(["verify", "app.cell", "--full"]) == 0
    page = capsys.readouterr().out
    assert (page.count("(checked)"), page.count("(proved)")) == (1, 1)
    [command] = (x.partition("continue: soma ")[2] for x in page.splitlines() if "continue:" in x)
    assert run_command(shlex.split(command)) == 0
    assert "r (proved)" in capsys.readouterr().out


@pytest.mark.usefixtures("small_budget")
@pytest.mark.parametrize(
    ("source", "toml"),
    [(SOURCE.replace('"r"', '"r" [proved]'), ""), (SOURCE, "[verify]\nrequire_proof = true\n")],
    ids=["marked", "manifest"],
)
def test_a_required_proof_has_no_budget(source, toml):
    assert findings_on(source, toml)["r"].verdict == "proved"


@pytest.mark.usefixtures("small_budget")
def test_the_budget_ends_at_the_same_place_with_a_cache_and_on_any_number_of_cores(monkeypatch):
    cold = findings_on(SOURCE, cache=(cache := ModelCache()))["r"]
    assert (cold.verdict, "continue" in dict(cold.remarks)) == ("checked", True)
    warm = findings_on(SOURCE, cache=ModelCache(json.loads(json.dumps(cache.results))))["r"]
    monkeypatch.setattr(workers, "WORKERS", 1)
    alone = findings_on(SOURCE, cache=ModelCache())["r"]
    assert cold.remarks == warm.remarks == alone.remarks
