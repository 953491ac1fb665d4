"""The model checker against its definition, against another checker, and against its own traces."""

import random
import re
import sys

import pytest

from somac.verify.model_checker.logic.ctl import Formula, any_of, atom, negation, parse
from somac.verify.model_checker.logic.fairness import FairnessConstraint
from somac.verify.model_checker.logic.kripke import Kripke, members
from somac.verify.model_checker.logic.model_checker import CtlChecker
from somac.verify.model_checker.logic.witness_paths import TraceFinder
from tests.compiler.verify.verify_reference import (
    holds_in,
    is_maximal,
    random_formula,
    random_graph,
    rewalk,
)

GRAPHS = 4000
FORMULAS = 4


@pytest.mark.slow
def test_checker_agrees_with_set_fixpoints() -> None:
    rng = random.Random(1)
    for _ in range(GRAPHS):
        size = rng.randrange(1, 8)
        graph = random_graph(rng, size)
        checker = CtlChecker(graph)
        for _ in range(FORMULAS):
            formula = random_formula(rng, size, 3)
            found = set(members(checker.states(formula)))
            assert found == holds_in(graph, formula), (graph.successors, str(formula))


@pytest.mark.slow
def test_checker_agrees_with_the_definition_of_strong_fairness() -> None:
    rng = random.Random(2)
    for _ in range(GRAPHS // 2):
        size = rng.randrange(1, 6)
        graph = random_graph(rng, size)
        fair = random_constraints(rng, graph)
        checker = CtlChecker(graph, fair)
        for _ in range(FORMULAS):
            formula = random_formula(rng, size, 2)
            found = set(members(checker.states(formula)))
            assert found == holds_in(graph, formula, fair), (graph.successors, fair, str(formula))


def random_constraints(rng: random.Random, graph: Kripke) -> list[FairnessConstraint]:
    edges = [(s, t) for s, targets in enumerate(graph.successors) for t in targets]
    if not edges:
        return []
    return [
        FairnessConstraint(frozenset(rng.sample(edges, min(len(edges), rng.randrange(1, 3)))))
        for _ in range(rng.randrange(1, 3))
    ]


@pytest.mark.slow
def test_checker_agrees_with_another_model_checker(monkeypatch) -> None:
    """pyModelChecking supports only graphs in which every state has a successor."""
    # Its parser imports these modules by the names that they had before Python 3.15.
    monkeypatch.setitem(sys.modules, "sre_parse", re._parser)
    monkeypatch.setitem(sys.modules, "sre_constants", re._constants)
    from pyModelChecking import CTL as ctl
    from pyModelChecking import Kripke as OtherKripke

    rng = random.Random(3)
    for _ in range(GRAPHS // 4):
        size = rng.randrange(1, 7)
        graph = random_graph(rng, size, total=True)
        edges = [(s, t) for s, targets in enumerate(graph.successors) for t in targets]
        labels = {s: {graph.names[s]} for s in range(size)}
        other = OtherKripke(R=edges, L=labels)
        checker = CtlChecker(graph)
        for _ in range(FORMULAS):
            formula = random_formula(rng, size, 2)
            theirs = set(ctl.modelcheck(other, translated(formula, ctl)))
            assert set(members(checker.states(formula))) == theirs, str(formula)


def translated(formula: Formula, ctl):  # type: ignore[no-untyped-def]
    """Translate a formula for pyModelChecking."""
    if formula.op in ("true", "false"):
        return ctl.Bool(formula.op == "true")
    if formula.op == "atom":
        return ctl.AtomicProposition(formula.name)
    args = [translated(arg, ctl) for arg in formula.args]
    plain = {"!": ctl.Not, "&": ctl.And, "|": ctl.Or, "->": ctl.Imply}
    if formula.op in plain:
        return plain[formula.op](*args)
    quantifier = {"E": ctl.E, "A": ctl.A}[formula.op[0]]
    return quantifier(getattr(ctl, formula.op[1])(*args))


@pytest.mark.slow
@pytest.mark.parametrize("fairly", [False, True])
def test_every_trace_is_valid_and_demonstrates_its_verdict(fairly: bool) -> None:
    rng = random.Random(4)
    lassos = 0
    for _ in range(GRAPHS // 2):
        size = rng.randrange(1, 8)
        graph = random_graph(rng, size)
        fair = random_constraints(rng, graph) if fairly else []
        checker = CtlChecker(graph, fair)
        formula = random_formula(rng, size, 3)
        explainer = TraceFinder(checker)
        holds = checker.holds(formula)
        trace = explainer.witness(formula) if holds else explainer.counter_example(formula)
        rewalk(graph, trace, graph.initial)
        avoided = any_of(tuple(graph.names[-2:]))
        if not checker.holds(Formula("AF", (avoided,))):
            lasso = explainer.counter_example(Formula("AF", (avoided,)))
            rewalk(graph, lasso, graph.initial)
            assert is_maximal(graph, lasso, fair)
            assert not {graph.names[s] for s in lasso.states} & set(graph.names[-2:])
            lassos += lasso.loop is not None
    assert lassos > 20


def test_counterexamples_to_safety_are_shortest() -> None:
    graph = Kripke("abcd", [[1, 2], [3], [1, 3], []])
    formula = Formula("AG", (negation(atom("d")),))
    assert TraceFinder(CtlChecker(graph)).counter_example(formula).states in ((0, 1, 3), (0, 2, 3))


def test_nested_formulas_give_one_joined_trace() -> None:
    graph = Kripke(["new", "run", "fail", "done"], [[1], [2, 3], [1], []])
    trace = TraceFinder(CtlChecker(graph)).counter_example(parse("AG(run -> AF(done))"))
    assert (trace.states, trace.loop) == ((0, 1, 2), 1)


def test_fairness_proves_a_retry_loop() -> None:
    graph = Kripke(["new", "run", "fail", "done"], [[1], [2, 3], [1], []])
    formula = parse("AF done")
    assert not CtlChecker(graph).holds(formula)
    assert CtlChecker(graph, [FairnessConstraint(frozenset({(1, 3)}))]).holds(formula)
    assert not CtlChecker(graph, [FairnessConstraint(frozenset({(1, 2)}))]).holds(formula)


def test_paths_may_end_in_declared_final_states() -> None:
    edges = [[1], [2], []]
    assert CtlChecker(Kripke("abc", edges)).holds(parse("AF c"))
    assert not CtlChecker(Kripke("abc", edges, finals=[1])).holds(parse("AF c"))


def test_a_long_chain_needs_no_recursion() -> None:
    size = 20_000
    graph = Kripke([f"s{i}" for i in range(size)], [[i + 1] for i in range(size - 1)] + [[0]])
    checker = CtlChecker(graph, [FairnessConstraint(frozenset({(0, 1)}))])
    formula = parse("AG(s1 -> AF nowhere)")
    assert not checker.holds(formula)
    trace = TraceFinder(checker).counter_example(formula)
    assert len(list(trace.edges())) >= size
