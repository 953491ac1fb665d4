"""The errors about rows that the deletion of their tenant leaves."""

import pytest

from tests.compiler.access.check_errors import codes_of

PROGRAM = """cell A [user] {
    memory {
        orgs: Map<Int, String> [persistent]
        pins: Map<Int, Int> [persistent, tenant(_value), PROPERTY]
    }
    tenant org in orgs { orgs[org] == caller.user }
    policy "owners" [write] for owner in orgs { true }
    on close(org: Int) [POST "/close"] { STATEMENT
        later erase(org) [caller] }
    on erase(org: Int) { orgs.delete(org) }
    on unpin(id: Int) { pins.delete(id) }
}"""


@pytest.mark.parametrize(
    ("slot_property", "statement", "is_reported"),
    [
        ("", "", True),
        ("references(_value -> orgs)", "", False),
        ("references(_value -> orgs, cascade)", "", False),
        ("ttl(1d)", "", False),
        ("", "unpin(org)", False),
        ("", "later unpin(org) [caller]", False),
    ],
)
def test_a_slot_that_is_not_erased_is_reported(slot_property, statement, is_reported):
    text = PROGRAM.replace("PROPERTY", slot_property).replace("STATEMENT", statement)
    assert codes_of(text) == (["W136"] if is_reported else [])


@pytest.mark.parametrize(
    ("key", "statement", "codes"),
    [
        ("org", "", ["W135"]),
        ("org", "later unpin(org) [caller]", ["W135"]),
        ("org", "unpin(org)", []),
        ("next_id()", "later unpin(org) [caller]", []),
    ],
)
def test_a_new_tenant_inherits_no_rows(key, statement, codes):
    founding = f'on found(org: Int) [POST "/orgs", bypass_policies] {{ orgs.set({key}, "ann") }}'
    text = PROGRAM.replace("PROPERTY", "").replace("on unpin", f"{founding} on unpin")
    text = text.replace("later erase(org) [caller]", "erase(org)").replace("STATEMENT", statement)
    assert codes_of(text) == codes
