"""The state machine of a cell with `scale` is replicated, like its slots."""

import pytest

from somart.core.backends.placement import placements_of, strong_tables_of
from somart.core.txn.program import ProgramSpec
from tests.support.programs import compile_text

TEXT = """
cell Desk {
    state ticket { initial: new  new -> done }
    %s
    on finish(id: String) { transition(id, "done") }
}
"""


def compiled(scale: str) -> ProgramSpec:
    return compile_text(TEXT % scale, path="desk.cell")


@pytest.mark.parametrize("consistency", ["strong", "eventual", "causal"])
def test_a_machine_of_a_cell_with_scale_is_shared(consistency: str) -> None:
    spec = compiled(f"scale {{ replicas: 3  consistency: {consistency} }}")
    assert spec.cells[0].soma_machines["ticket"].shared
    found = strong_tables_of(spec) if consistency == "strong" else placements_of(spec)
    assert "Desk.#machine.ticket" in found


def test_a_machine_of_a_local_cell_is_not_shared() -> None:
    spec = compile_text(TEXT.replace("Desk", "Desk [local]") % "")
    assert not spec.cells[0].soma_machines["ticket"].shared
