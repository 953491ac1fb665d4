"""Only a program that draws every key of a slot never reuses one."""

import pytest

from somac.resolve.data_flow.single_use_keys import has_single_use_keys
from tests.support.programs import load_program

PROGRAM = """
cell type Org { name: String }
cell Shop {
    memory { orgs: Map<String, Org> }
    on create(name: String) { let id = DRAW  orgs.set(id, { name }) }
    on found(id: String) -> Org { orgs[id] ?? fail(404, "none") }
    on other(id: String, name: String, given: Org) { WRITE }
}
"""


@pytest.mark.parametrize(
    ("draw", "write", "expected"),
    [
        ("to_string(next_id())", "orgs.delete(id)", True),
        ("uuid()", "orgs.set(id, { ...found(id), name })", True),
        ("uuid()", "let old = found(id)  orgs.set(id, { ...old, name })", True),
        ("name", "orgs.delete(id)", False),
        ("to_string(next_id())", "orgs.set(id, { name })", False),
        ("uuid()", "orgs.set(id, { ...given, name })", False),
        ("uuid()", "orgs.set(id, orgs[id] ?? given)", False),
        ("uuid()", "let key = uuid()  key = id  orgs.set(key, given)", False),
    ],
)
def test_every_insert_must_draw_its_key(draw, write, expected):
    program = load_program(PROGRAM.replace("DRAW", draw).replace("WRITE", write))
    assert has_single_use_keys(program, "Shop.orgs") == expected
