"""An `each` that 0.9.0 has interrupted is found under the digest that it stored."""

from types import SimpleNamespace

import pytest

from somac.codegen import generate, load_in_memory
from somac.data.background_findings import loop_findings
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, StandaloneEngine
from somart.core.values.each_steps import continuations_of

JOB = """
cell A {
    memory { cells: Map<String, String> [persistent] }
    on _page() { markup("<p></p>") }
    on _size(text: String) { len(text) }
    on _label(n: Int) -> String { "#{n}" }
    on _totals() { { sum: 1 } }
    on go() { later fill(5) }
    on fill(n: Int) {
        let x = VALUE
        each 2 i in range(0, n) { cells.set("{i}", "{x}") }
    }
}
"""
# What 0.9.0 has stored for this loop, by the kind of `x`.
INT = "20481846f1d4dc58"
NAT = "9da9d80e204f83b4"
FLOAT = "f820baeaae540372"
STRING = "943f7a10404212e3"
LIST = "54318256180fc290"
MAP = "577233a4e693b1e7"


def started(value):
    program = load_text(JOB.replace("VALUE", value)).program
    return App(load_in_memory(generate(program, Manifest(), runtime="somart")), StandaloneEngine())


@pytest.mark.parametrize(
    ("value", "digest"),
    [
        ("n + 1", INT),
        ('len("abc") % 2', NAT),
        ("0.5", FLOAT),
        ('"a{n}"', STRING),
        ("[n]", LIST),
        ("{ sum: n }", MAP),
    ],
)
def test_a_loop_keeps_its_digest(value, digest):
    with started(value) as app:
        assert continuations_of(app.A).keys() == {digest}


@pytest.mark.parametrize(
    ("value", "digest", "stored"),
    [
        ('_size("abc")', NAT, 3),
        ("{ sum: 1 }.sum", NAT, 1),
        ("_label(n)", STRING, "#5"),
        ("_totals()", MAP, {"sum": 1}),
    ],
)
def test_a_loop_resumes_under_a_digest_with_a_more_specific_kind(value, digest, stored):
    with started(value) as app:
        plan = continuations_of(app.A)[digest](range(5), stored)
        assert plan.continuation == (digest, (stored,))
        assert list(plan.parts()) == [[0, 1], [2, 3], [4]]


@pytest.mark.parametrize(("value", "digest"), [('len("abc")', INT), ('_size("abc")', STRING)])
def test_a_loop_does_not_resume_with_a_value_that_its_code_cannot_take(value, digest):
    with started(value) as app:
        assert digest not in continuations_of(app.A)


def test_a_changed_loop_with_several_digests_is_reported_once():
    with started('_size("abc")') as deployed, started("0.5") as changed:
        assert len(continuations_of(deployed.A)) == 2
        versions = SimpleNamespace(deployed=deployed.spec, old=None, spec=changed.spec)
        assert len(list(loop_findings(versions))) == 1
