"""A button is not drawn for a role in the tenant that cannot use its route."""

import pytest

from somac.load import load_text
from somac.verify.access_table.recording import table_of
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor

pytestmark = pytest.mark.slow

SOURCE = """
cell type Role { variants { Clerk, Author, Reader } }
cell type Bill { id: Int, org: Int, note: String }
cell Books [user] {
    memory {
        orgs: Map<Int, String>
        members: Map<(Int, String), Role> [tenant(_key[0], roles(Clerk))]
        bills: Map<Int, Bill> [tenant(org, roles(Clerk))]
        remarks: Map<Int, Bill> [tenant(org, roles(Clerk, Author, Reader))]
    }
    tenant org in orgs { members[(org, caller.user)] }
    policy "fixed firms" [write] for name in orgs { false }
    policy "hidden members" for role in members { false }
    policy "all read" [read, admits(Author, Reader)] for b in bills { true }
    policy "authors add" [insert, admits(Author)] for b in bills { true }
    state payment [rows(bills)] { initial: open  open -> paid }

    on enter(role: Role) [POST "/login", public, bypass_policies] {
        orgs.set(1, "Firm")
        members.set((1, to_string(role)), role)
        bills.set(0, { id: 0, org: 1, note: "First" })
        sign_in(to_string(role))
    }
    on store(bill: Bill) { bills.set(bill.id, bill) }
    on add(org: Int, note: String) [POST "/api/bills"] {
        let id = next_id()
        remarks.set(id, { id, org, note })
        store({ id, org, note })
    }
    on remove(id: Int) [DELETE "/api/bills/{id}"] { require bills.delete(id) else 404 "Gone." }
    on clear(ids: List<Int>) [POST "/api/clear"] { for id in ids { bills.delete(id) } }
    on pay(id: Int) [POST "/api/pay"] { transition(id, "paid") }
    on remark(org: Int, id: Int, note: String) [POST "/api/remarks"] {
        remarks.set(id, { id, org, note })
        if note == "final" { store({ id, org, note }) }
    }
    on flag(org: Int, id: Int) [POST "/api/flags", bypass_policies] {
        store({ id, org, note: "Flagged" })
    }

    page bill_list(org: Int) [GET "/{org}/bills"] {
        button "New" add(org)
        table for b in bills {
            note
            button "Pay" pay(b.id)
            button "Delete" remove(b.id)
            button "Remark" remark(org, b.id)
            button "Flag" flag(org, b.id)
            button "Clear" clear(selected)
        }
    }
}
"""


def test_a_role_sees_only_the_buttons_that_it_can_use():
    served, buttons = Served(SOURCE), {}
    for role in ("Clerk", "Author", "Reader"):
        user = Visitor(served)
        assert user.api("POST", "/login", {"role": role}).status < 300
        buttons[role] = set(user.get("/1/bills").buttons)
    assert buttons == {
        "Clerk": {"New", "Pay", "Delete", "Remark", "Flag", "Clear"},
        "Author": {"New", "Remark", "Flag"},
        "Reader": {"Remark", "Flag"},
    }
    assert user.api("POST", "/api/bills", {"org": 1, "note": "Mine"}).status == 403


def test_reading_the_role_is_no_bypass_in_the_access_table():
    assert not table_of(load_text(SOURCE).program).routes["Books.bill_list"].bypassed
