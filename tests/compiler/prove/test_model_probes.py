"""The prover's model allows what each builtin and each kind of statement really does."""

from functools import partial
from typing import get_args

import pytest

from somac.frontend import nodes as n
from somac.frontend.catalogue.builtins import BUILTINS
from somac.verify.prover.smt import terms as t
from somac.verify.prover.symbolic.builtin_calls import Builtins
from somac.verify.prover.symbolic.execution import Execution
from somac.verify.prover.symbolic.interpreter import Interpreter
from somac.verify.prover.symbolic.memory import Memory
from tests.compiler.prove.builtin_probes import (
    DECLARATIONS,
    dynamic_probes,
    example_probe,
    exclusion,
    typed_probes,
)
from tests.compiler.prove.model_probes import Probe, read_probes, run_probes

pytestmark = pytest.mark.slow

PROBED = [builtin for builtin in BUILTINS.values() if not exclusion(builtin)]
WITHOUT_PROBES = {
    n.Pipe: "loading turns it into a call",
    n.ForRows: "loading expands it",
    n.PythonCall: "its result is arbitrary in the model, and it may always fail",
    n.Percent: "the model treats it as a Float literal",
}


def report_of(name):
    return run_probes(*read_probes(name))


def compare_builtins(builtins, generators):
    """Return the names of the builtins of which some call succeeded."""
    probes = [example_probe(builtin) for builtin in builtins]
    probes += (probe for generate in generators for x in builtins for probe in generate(x))
    report = run_probes(DECLARATIONS, probes)
    assert report.disagreements == []
    return {node.name for node in report.in_results if isinstance(node, n.Call)}


def test_each_builtin_agrees_with_its_model():
    called = compare_builtins(PROBED, [dynamic_probes])
    assert [builtin.name for builtin in PROBED if builtin.name not in called] == []


@pytest.mark.soak
@pytest.mark.parametrize("family", dict.fromkeys(builtin.family for builtin in PROBED))
def test_builtins_agree_for_all_types(family):
    builtins = [builtin for builtin in PROBED if builtin.family == family]
    compare_builtins(builtins, [partial(dynamic_probes, is_thorough=True), typed_probes])


@pytest.mark.parametrize("name", ["failures", "policies"])
def test_written_probes_agree_with_the_model(name):
    assert report_of(name).disagreements == []


def test_each_kind_of_code_agrees_with_its_model():
    statements, values = report_of("statements"), report_of("values")
    assert [*statements.disagreements, *values.disagreements] == []
    kinds = {*get_args(n.Code), *get_args(n.Pattern)}
    succeeded = {type(node) for node in (*statements.in_results, *values.in_results)}
    assert kinds - succeeded == set(WITHOUT_PROBES)
    assert set(get_args(n.Stmt)) - {type(node) for node in statements.in_failures} == set()


def _smaller_maximum(monkeypatch):
    scalar = Builtins._scalar
    monkeypatch.setattr(Builtins, "_scalar", lambda self, _, *rest: scalar(self, "min", *rest))


def _no_repetitions(monkeypatch):
    monkeypatch.setattr(t, "surplus", lambda _: t.ZERO)


def _no_unmodelled_failures(monkeypatch):
    monkeypatch.setattr(Execution, "may_fail", lambda *_, **__: None)


def _no_assignments(monkeypatch):
    monkeypatch.setattr(Interpreter, "_assign", lambda *_: None)


def _no_deletions(monkeypatch):
    monkeypatch.setattr(Memory, "_delete", lambda self, *_: self._run.unknown())


@pytest.mark.parametrize(
    ("break_model", "probe"),
    [
        (_smaller_maximum, next(x for x in dynamic_probes(BUILTINS["max"]) if "b" in x.params)),
        (_no_unmodelled_failures, next(dynamic_probes(BUILTINS["sqrt"]))),
        (_no_repetitions, Probe("xs: List<Int>", [[[1, 2, 1]]], "len(distinct(xs))")),
        (_no_assignments, Probe("n: Int", [[1]], "let total = n  total += 1  total")),
        (_no_deletions, Probe("", [[]], 'notes.set("a", "b")  notes.delete("a")  1')),
    ],
)
def test_a_wrong_model_is_caught(monkeypatch, break_model, probe):
    assert run_probes(DECLARATIONS, [probe]).disagreements == []
    break_model(monkeypatch)
    disagreements = run_probes(DECLARATIONS, [probe]).disagreements
    assert disagreements
    assert all("unsat" in text for text in disagreements)
