"""The harness gives test programs the faces by which a node serves their handlers."""

import pytest

from tests.support.faces import NO_FACE, with_faces

PROGRAM = """cell type Row { id: Int }
cell A [main] {
    face { signal known() }
    interior { cell Inner { on nested() { 1 } } }
    on known() { "on quoted() {" }
    on put(rows: Map<String, Row>, options: Map = { a: 1 }) { 1 }
    on _helper() { 1 }
}
cell test Tests { on given() { 1 } }
"""


def test_the_missing_signals_are_added_on_the_line_of_the_cell():
    faced = with_faces(PROGRAM)
    assert faced == PROGRAM.replace("[main] {", "[main] { face { signal put(p0: Any, p1: Any) }")
    assert with_faces(faced) == faced


@pytest.mark.parametrize("addition", [NO_FACE, 'cell B { on f() [GET "/f"] { 1 } }'])
def test_a_route_or_the_comment_leaves_a_program_as_it_is(addition):
    assert with_faces(PROGRAM + addition) == PROGRAM + addition
