"""Which results the compiler proves to have exactly their declared form."""

import pytest

from somac.codegen.analysis.checked_types import CheckedTypes
from somac.codegen.analysis.effect_analysis import EffectAnalysis
from somac.codegen.analysis.proved_results import ResultProofs
from somac.codegen.naming.routines import Routines
from somac.load import load_text

PROGRAM = """
cell type User { id: Int, name: String, secret: String, born: Date?, score: Float }
cell type Public { id: Int, name: String }
cell type Detail { ...Public, born: Date? }
cell type Padded { id: Int, size: Int = 1 }
cell type Short { name: String [max_length(3)] }
cell A {
    memory { users: Map<Int, User> [persistent] }
    on f(u: User) -> RESULT
    on _public(u: User) -> Public { { id: u.id, name: u.name } }
    on _padded(u: User) -> Padded { { id: u.id } }
}"""
PROVED = (
    "Public { _public(u) }",
    "Detail { { ..._public(u), born: u.born } }",
    "List<Public> { users.values |> take(3) |> map(x => _public(x)) }",
    "Public { let shown = { id: len(u.name), name: u.name }\n shown }",
)
CHECKED = (
    "Public { u }",
    "User { u }",
    "Public { { name: u.name, id: u.id } }",
    "Public { { ...u } }",
    "Public { { ..._padded(u), name: u.name } }",
    "Public { if u.id > 1 { return u }\n _public(u) }",
    "Public { let shown = _public(u)\n shown = u\n shown }",
    "Detail { { ..._public(u), born: u.name } }",
    "Short { { name: u.name } }",
    "Float { u.score }",
    "List<Public> { users.values |> take(3) }",
)


@pytest.mark.parametrize("result", PROVED + CHECKED)
def test_only_an_exact_result_is_proved(result):
    program = load_text(PROGRAM.replace("RESULT", result), "app.cell").program
    EffectAnalysis(routines := Routines(program))
    proofs = ResultProofs(routines, CheckedTypes(routines))
    assert proofs.is_proved(next(x for x in routines if x.name == "f")) == (result in PROVED)
