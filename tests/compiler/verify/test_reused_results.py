"""A run starts from the results of the last one, and its verdicts are those of a cold run."""

import json
import os
from copy import copy
from dataclasses import replace
from decimal import Decimal
from fractions import Fraction
from random import Random

import pytest

from somac.verify.prover.edits.recheck import EditedModel
from somac.verify.prover.goals import program_model
from somac.verify.prover.goals.prover import Prover
from somac.verify.prover.invariants.queries import Fact
from somac.verify.prover.results import Obstacle
from somac.verify.prover.smt import terms, workers
from somac.verify.prover.symbolic import steps
from somac.verify.scheduler.stored_values import Outdated, Unpacker, pack
from somac.verify.search import SearchBudget
from somac.verify.search.access_search import find_faults
from somac.verify.search.explorer import ProgramExplorer
from somart.core.executor.python import function_loader
from tests.compiler.verify.edited_project import EDITS, Project

pytestmark = pytest.mark.slow

FAULTY = [name for name, edit in EDITS.items() if edit.breaks]
HARMLESS = [name for name in EDITS if name not in FAULTY]
SEARCHED_CODE = {"searched writer", "helper in Python", "faulty searched helper"}
"""The edits of the code that the search for the rule "short" runs, apart from the Python file."""
SEEDS = [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 21))]


@pytest.fixture(scope="module", autouse=True)
def short_searches_on_one_core():
    def of_policies(*args):
        return find_faults(*args[:-1], replace(args[-1], seconds=0.1))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            "somac.verify.scheduler.order.SearchBudget",
            lambda **_: SearchBudget(600, 600, states=60),
        )
        patch.setattr("somac.verify.scheduler.policy_verification.find_faults", of_policies)
        patch.setattr(workers, "WORKERS", 1)
        yield


@pytest.fixture(scope="module")
def first_run(tmp_path_factory, short_searches_on_one_core):
    project = Project(tmp_path_factory.mktemp("project"))
    project.write()
    assert project.verify().verdicts == VERDICTS
    return project


@pytest.fixture
def project(first_run, monkeypatch):
    """A project that has been verified once. Its Python file is read anew for each call."""

    def load(folder, target):
        names = {}
        exec((first_run.folder / "cutting.py").read_text("utf-8"), names)
        return names[target.partition(":")[2]]

    monkeypatch.setattr(function_loader, "load", load)
    first_run.write()
    return copy(first_run)


VERDICTS = {
    "positive": "proved",
    "within size": "proved",
    "small": "proved",
    "short": "checked",
    "lower case": "checked",
    "chosen._value -> plans": "enforced",
    'policy "own ban"': "proved",
    'policy "admins ban"': "enforced",
    'policy "anybody pays"': "proved",
    "eventually": "proved",
}


@pytest.fixture
def searched(monkeypatch):
    """The names of the properties for which the last stage of a search has run."""
    names, search = set(), ProgramExplorer.search

    def noted(explorer, budget, prior=None):
        names.update(prop.name for prop in explorer._searchable(prior))
        return search(explorer, budget, prior)

    monkeypatch.setattr(ProgramExplorer, "search", noted)
    return names


@pytest.mark.parametrize("seed", SEEDS)
def test_a_warm_run_gives_the_verdicts_of_a_cold_one(seed, project, searched):
    """Ten edits in a row, each of which makes a change or takes one back."""
    rng, applied, versions = Random(seed), set(), []
    has_searched = {frozenset()}
    for _ in range(10):
        faults = sorted(applied.intersection(FAULTY))
        choices = faults if faults and rng.random() < 0.8 else rng.choice((FAULTY, HARMLESS))
        applied ^= {rng.choice(choices)}
        versions.append(sorted(applied))
        project.write(*applied)
        searched.clear()
        warm = project.verify().verdicts
        code = frozenset(applied & SEARCHED_CODE)
        if "short" in searched:
            has_searched.add(code)
        elif warm["short"] == "checked":
            assert code in has_searched, versions
        assert warm == project.verify(is_warm=False).verdicts, versions


@pytest.mark.parametrize("name", FAULTY)
def test_each_faulty_edit_ends_its_verdict(name, project):
    if before := ["helper in Python"] if name == "faulty Python" else []:
        project.write(*before)
        assert project.verify().verdicts == VERDICTS
    project.write(*before, name)
    broken = EDITS[name].breaks
    assert project.verify().verdicts[broken] != VERDICTS[broken]


@pytest.mark.parametrize(
    ("name", "handlers"),
    [("comment", set()), ("writer", {"book"}), ("helper of a writer", {"visit"})],
)
def test_only_the_edited_handlers_are_translated(name, handlers, project, monkeypatch):
    translated, translate = set(), steps.translate_some_steps

    def noted(*args):
        found = translate(*args)
        translated.update(step.name for step in found[1:])
        return found

    monkeypatch.setattr("somac.verify.prover.edits.recheck.translate_some_steps", noted)
    monkeypatch.delattr(program_model, "translate_steps")
    project.write(name)
    run = project.verify()
    assert (run.verdicts, run.has_reused, translated) == (VERDICTS, True, handlers)


@pytest.mark.parametrize(("name", "is_searched"), [("writer", False), ("searched writer", True)])
def test_a_search_runs_again_only_for_its_own_code(name, is_searched, project, searched):
    project.write(name)
    assert project.verify().verdicts == VERDICTS
    assert ("short" in searched) == is_searched


@pytest.mark.parametrize(("name", "is_searched"), [("query", False), ("writer", True)])
def test_failing_calls_are_searched_again_unless_no_edited_handler_uses_data(
    name, is_searched, project, monkeypatch
):
    searches, search = [], ProgramExplorer.search
    monkeypatch.setattr(ProgramExplorer, "search", lambda *x: searches.append(x) or search(*x))
    project.write(name)
    assert project.verify().verdicts == VERDICTS
    assert bool(searches) == is_searched


def test_open_rules_are_neither_attempted_nor_searched_again_when_other_proofs_start_anew(
    project, searched, monkeypatch
):
    attempted, alone = set(), Prover._alone
    monkeypatch.setattr(Prover, "_alone", lambda *x: attempted.add(x[1].name) or alone(*x))
    monkeypatch.setattr(EditedModel, "preserves_types", lambda *_: False)
    project.write("writer")
    run = project.verify()
    assert (run.verdicts, run.has_reused) == (VERDICTS, False)
    assert "positive" in attempted
    assert "short" not in attempted | searched


def test_reused_findings_follow_their_lines(project):
    project.write("comment")
    warm, cold = project.verify(), project.verify(is_warm=False)
    assert warm.has_reused
    assert [(x.sentence, x.remarks) for x in warm.findings] == [
        (x.sentence, x.remarks) for x in cold.findings
    ]
    assert "main.cell:38" in repr([x.remarks for x in warm.findings])


def test_a_damaged_record_gives_a_cold_run(project):
    stored = json.loads(project.stored)
    [record] = (value for key, value in stored.items() if key.startswith("the results of"))
    record[2] = record[2][:-40]
    for *_, proofs in stored["the proofs of earlier runs"]:
        proofs |= {name: text[:-40] for name, text in proofs.items()}
    project.stored = json.dumps(stored)
    run = project.verify()
    assert (run.verdicts, run.has_reused) == (VERDICTS, False)


@pytest.mark.parametrize("value", [os.system, eval, ProgramExplorer, Unpacker])
def test_the_cache_can_name_only_plain_data(value):
    name = f"{value.__module__}:{value.__name__}"
    with pytest.raises(Outdated):
        Unpacker({}, [])(json.dumps([[name, "1"], ["list", [0]]]))


def test_packed_values_keep_their_types_and_what_they_share():
    term = terms.number(Fraction(1, 3))
    fact = Fact(term, waived=frozenset({"loop"}))
    plain = [None, True, 1, 1.0, "a", Decimal("1.50"), {(1, "a"): {2}}, Obstacle("limit", "x")]
    values, first, second = Unpacker({}, [])(pack((plain, fact, fact)))
    assert repr(values) == repr(plain)
    assert first is second
    assert (first.term, first.waived) == (term, fact.waived)
