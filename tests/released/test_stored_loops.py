"""An `each` that a released version has begun is found again under its stored digest."""

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, StandaloneEngine
from somart.core.values.each_steps import continuations_of

JOB = """
cell A {
    memory { cells: Map<String, Int> [persistent] }
    on go() { later fill(5, "p") }
    on fill(n: Int, tag: String) {
        let k = n + 1
        each 2 i in range(0, n) { cells.set("{tag}{i}", k) }
        cells.set(tag, n)
    }
}
"""
DIGESTS = {"f723515c3e0d5da9", "c6e8aca9a561d4f2"}
"""What 0.5.0 stores without an edition: for any arguments, and for those of the declared types."""


def test_a_job_without_an_edition_keeps_both_digests():
    generated = generate(load_text(JOB).program, Manifest(), runtime="somart")
    with App(load_in_memory(generated), StandaloneEngine()) as app:
        continuations = continuations_of(app.A)
        assert continuations.keys() == DIGESTS
        for digest, continuation in continuations.items():
            plan = continuation(range(5), "p", 6, 5)
            assert plan.continuation == (digest, ("p", 6, 5))
            assert list(plan.parts()) == [[0, 1], [2, 3], [4]]
