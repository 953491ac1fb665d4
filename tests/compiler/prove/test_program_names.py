"""A name in the program is never taken for one of the prover's own, and pages cost no proof."""

import pytest

from somac.load import load_text
from somac.manifest import Manifest
from somac.verify.prover.goals.program_proofs import ProgramProofs
from somac.verify.prover.smt import terms as t
from somac.verify.prover.symbolic.times import SCALES

PROGRAM = """cell Cache {
    memory { SLOT: Map<String, Int> }
    rule "r" for n in SLOT { n >= 0 }
    on use(PARAMETER: String) { SLOT.set(PARAMETER, (SLOT[PARAMETER] ?? 0) - 1) }
}"""


def proofs_of(text):
    return ProgramProofs(load_text(text).program, Manifest(), None)


@pytest.mark.parametrize(
    ("slot", "parameter"),
    [
        *(("uses", name) for name in ("key", "roles", "row", "result")),
        *((scale.to_number, "id") for scale in SCALES.values() if scale.to_number.isidentifier()),
    ],
)
def test_a_hint_does_not_depend_on_a_name(slot, parameter):
    text = PROGRAM.replace("SLOT", slot).replace("PARAMETER", parameter)
    assert proofs_of(text).prove()["r"].obstacle.handler == "use"


def test_the_text_of_a_page_is_in_no_formula():
    proofs = proofs_of("""cell Forms {
        memory { counts: Map<String, Int> }
        rule "r" for n in counts { n >= 0 }
        on save(name: String) { counts.set(name, 1)  markup("<h1>{name}</h1>") }
    }""")
    [save] = (step for step in proofs.model.steps if step.name == "save")
    assert not any(map(t.is_concat, t.subterms([save.result.condition])))
