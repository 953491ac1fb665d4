"""A generated program that passes `check` raises no type error for any request."""

import random
from typing import get_args

import pytest

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.catalogue.operators import COMPARISONS
from somac.frontend.expansion.builtin_types import FORMATTED
from somac.typecheck import infer
from somac.typecheck import model as t
from tests.compiler.typecheck.program_forms import DECLARATIONS, handlers
from tests.compiler.typecheck.typed_programs import mypy_findings, rejections, responses
from tests.support.programs import load_program

pytestmark = pytest.mark.slow
SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(1, 20))]


def source(routes):
    return DECLARATIONS + "\n".join(text for _, text, _ in routes) + "}"


def accepted(routes):
    text = source(routes)
    starts = {text.rindex("\non f", 0, error.span.start) for error in rejections(text)}
    return [route for route in routes if text.index(f"\n{route[1]}") not in starts]


def assert_no_type_errors(routes):
    requests = [(f"/{name}", body, text) for name, text, bodies in routes for body in bodies]
    found = responses(source(routes), [("POST", path, body) for path, body, _ in requests])
    assert sum(one.status_code == 200 for one in found) > len(found) * 0.8
    pairs = zip(requests, found, strict=True)
    failed = {text: one.text for (*_, text), one in pairs if one.status_code not in (200, 404)}
    assert not failed, "\n".join(f"{text}\n  {error}" for text, error in failed.items())


def test_every_expression_form_and_every_type_is_accepted_and_runs():
    routes = list(handlers(random.Random(0), depth=0, mistakes=0))
    program = load_program(source(routes))
    assert [(one.message, one.span.text) for one in rejections(source(routes))] == []
    nodes = [node for cell in program.cells for node in walk(cell)]
    # Percentages are errors, and loading expands rules and turns pipes into calls.
    removed = {n.Percent, n.ForRows, n.Pipe}
    assert {*get_args(n.Expr), *get_args(n.Pattern)} - set(map(type, nodes)) == removed
    operators = {node.op for node in nodes if isinstance(node, n.Binary | n.Unary)}
    assert operators == {*"+-*/%!", *COMPARISONS, "&&", "||", "??"}
    kinds = {kind.format or kind.kind for kind in map(infer(program).of, nodes)}
    others = ("List", "Variant", "Union", "Unit", "Lambda", "Any", "Never")
    assert kinds == {*t.SCALARS, *t.MAPS, *FORMATTED, *others}
    assert_no_type_errors(routes)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_accepted_route_raises_no_type_error(seed):
    rng = random.Random(seed)
    routes = list(handlers(rng, *((0, 0.5) if seed % 2 else (2, 0.08))))
    passed = accepted(routes)
    assert 10 < len(passed) < len(routes) - 10
    assert_no_type_errors(passed)


@pytest.mark.parametrize("seed", SEEDS[:4])
def test_the_generated_python_passes_strict_mypy(seed, tmp_path, mypy_cache):
    routes = accepted(list(handlers(random.Random(seed), depth=2, mistakes=0)))
    assert mypy_findings([load_program(source(routes))], tmp_path, mypy_cache) == ""
