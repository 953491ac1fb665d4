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
DIGEST = "c6e8aca9a561d4f2"
"""What 0.5.0 has stored, without an edition, for a job with arguments of their declared types."""


def test_a_job_of_an_older_dialect_keeps_its_digest():
    generated = generate(load_text(JOB).program, Manifest(), runtime="somart")
    with App(load_in_memory(generated), StandaloneEngine()) as app:
        continuations = continuations_of(app.A)
        assert continuations.keys() == {DIGEST}
        plan = continuations[DIGEST](range(5), "p", 6, 5)
        assert plan.continuation == (DIGEST, ("p", 6, 5))
        assert list(plan.parts()) == [[0, 1], [2, 3], [4]]
