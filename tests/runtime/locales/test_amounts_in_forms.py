"""An amount keeps its currency and its notation in a button's form, and in a rejection."""

import pytest

from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor, fields_of

pytestmark = pytest.mark.slow

PROGRAM = """
cell type Draft { amount: Decimal [currency(code)], code: String }
cell type Bill { id: Int, ...Draft }
cell Bills [public, frame(german)] {
    memory { bills: Map<Int, Bill> }
    on german() -> Frame { { language: "de" } }
    on put(draft: Draft) [PUT "/api/bill"] { bills.set(1, { id: 1, ...draft }) }
    on bill() -> Bill [GET "/api/bill"] { bills[1] ?? fail(404, "There is none.") }
    on reprice(amount: Decimal) [PUT "/api/amount"] { bills.set(1, { ...bill(), amount }) }
    on seat(seats: Int) [POST "/api/seats"] { require seats < 0 else 409 "Only {seats} are left." }
    on weigh(case: Int) [POST "/api/weights"] {
        let kilos = decimal("1.234")
        let name = "M8 bolt"
        require case != 1 else 409 "Only {kilos} are left."
        require case != 2 else 409 "Heavy: {kilos}"
        require case != 3 else 409 "There is no room for {name} {kilos} today."
        response(409, "At most {kilos} kilos fit.")
    }
    page list() [GET "/"] {
        table for b in bills {
            id
            button "Alone" reprice() from b
            button "Passed" put({ code: b.code }) from b
        }
        button "Seat" seat()
        button "Weigh" weigh()
    }
}"""


@pytest.fixture(scope="module")
def visitor():
    return Visitor(Served(PROGRAM))


@pytest.mark.parametrize("button", ["Alone", "Passed"])
def test_an_amount_is_not_stored_in_a_currency_that_its_form_has_not_shown(visitor, button):
    def label_and_save(page):
        form = page.document.select_one("main form")
        sent = fields_of(form) | {"amount": ["99"]}
        return form.select_one("label").text, visitor.post(form["action"], sent)

    visitor.api("PUT", "/api/bill", {"amount": "10", "code": "EUR"})
    opened = visitor.get("/").press(button, "1")
    visitor.api("PUT", "/api/bill", {"amount": "10", "code": "JPY"})
    label, rejected = label_and_save(opened)
    assert ("(EUR)" in label, rejected.status) == (True, 409)
    assert visitor.api("GET", "/api/bill").json["amount"] == "10"
    assert "(JPY)" in label_and_save(rejected)[0]
    assert visitor.api("GET", "/api/bill").json["amount"] == "99"


def test_a_rejection_has_its_numbers_in_the_notation_of_the_page(visitor):
    for case in "1234":
        assert " 1,234" in visitor.post("/-/weigh", {"case": case}).source
    assert "Only 2027 are" in visitor.post("/-/seat", {"seats": "2027"}).source
