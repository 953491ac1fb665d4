"""The checker decides the type of an expression, and the generator's rules never contradict it."""

import pytest

from somac.codegen.analysis.checked_types import refined
from somac.codegen.analysis.effect_analysis import EffectAnalysis
from somac.codegen.analysis.type_inference import ANY, INT, NAT, STRING, TypeInference
from somac.codegen.naming.routines import Routines
from somac.frontend import nodes as n
from somac.load import load, load_text
from tests.support.paths import ROOT

PROGRAMS = sorted(
    path
    for folder in ("examples", "somac/starters", "tests/programs")
    for name in ("app", "main")
    for path in (ROOT / folder).glob(f"*/{name}.cell")
)


def inference(program, validated=True):
    routines = Routines(program)
    return TypeInference(routines, EffectAnalysis(routines), validated)


def typed_twice(kinds):
    """Yield each expression to which both the checker and a rule give a type, with those types."""
    for routine in kinds.routines:
        for node in routine.nodes:
            if isinstance(node, n.Expr) and kinds.types.conversion(node) is None:
                checked, derived = kinds.checked.of(routine, node), kinds.by_rule(routine, node)
                if ANY not in (checked, derived):
                    yield node, checked, derived


@pytest.mark.slow
def test_the_rules_agree_with_the_checker_on_the_examples_and_starters():
    programs = filter(None, (load(path).program for path in PROGRAMS))
    compared = [entry for program in programs for entry in typed_twice(inference(program))]
    assert len(compared) > 1000
    assert [
        f"{node.span.source.path}:{node.span.line}: {checked} or {derived}"
        for node, checked, derived in compared
        if refined(checked, derived) != derived
    ] == []


@pytest.mark.parametrize(
    ("validated", "expected"),
    [(True, STRING), (False, ANY)],
)
def test_a_declared_type_is_used_only_where_it_is_enforced(validated, expected):
    text = "cell type User { name: String } cell A { on f(user: User) { user.name } }"
    [routine] = inference(load_text(text).program, validated).routines
    assert routine.result == expected


def test_a_rule_adds_only_detail_to_a_checked_type():
    assert (refined(INT, NAT), refined(INT, STRING), refined(ANY, STRING)) == (NAT, INT, STRING)
