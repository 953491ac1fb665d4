"""The warning about rows that the deletion of their tenant leaves."""

import pytest

from somac.check import check
from somac.frontend.diagnostics import Severity
from somac.load import load_text
from somac.manifest import Manifest

PROGRAM = """cell A {
    memory {
        orgs: Map<Int, String>
        pins: Map<Int, Int> [tenant(_value), PROPERTY]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "owners" [write] for owner in orgs { true }
    on close(org: Int) { STATEMENT
        later erase(org) [caller] }
    on erase(org: Int) { orgs.delete(org) }
    on unpin(id: Int) { pins.delete(id) }
}"""


@pytest.mark.parametrize(
    ("slot_property", "statement", "is_reported"),
    [
        ("persistent", "", True),
        ("references(_value -> orgs)", "", True),
        ("references(_value -> orgs, cascade)", "", False),
        ("ttl(1d)", "", False),
        ("persistent", "unpin(org)", False),
        ("persistent", "later unpin(org) [caller]", False),
    ],
)
def test_a_slot_that_is_not_erased_is_reported(slot_property, statement, is_reported):
    text = PROGRAM.replace("PROPERTY", slot_property).replace("STATEMENT", statement)
    diagnostics = check(load_text(text, "app.cell").program, Manifest())
    assert not [error.message for error in diagnostics if error.severity is Severity.ERROR]
    assert any(warning.code == "W136" for warning in diagnostics) == is_reported
