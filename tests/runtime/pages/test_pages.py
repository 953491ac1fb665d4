"""Pages, as a visitor uses them. The page of each test belongs to a library of its own."""

import json
from itertools import count
from pathlib import Path

import pytest

from somac.frontend.source import Source
from somac.load import load_text
from somac.reports.page_code import page_code
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor, fields_of
from tests.runtime.validation.wire_programs import diagnostics

SOURCE = Path(__file__).with_name("lending.cell").read_text()
HOSTILE = "<img src=x onerror=alert(1)>'\"&"
_NUMBERS = count(1)


@pytest.fixture(scope="module")
def served():
    return Served(SOURCE)


def logged_in(served, name):
    visitor = Visitor(served)
    assert visitor.api("POST", "/api/login", {"name": name, "pin": 1}).status == 200
    return visitor


class Org:
    def __init__(self, served, name="ann"):
        self.id, self.user = next(_NUMBERS), logged_in(served, name)
        self.path = f"/{self.id}/books"
        self.user.api("POST", f"/api/orgs/{self.id}/members")

    def book(self, name, **fields):
        draft = {"isbn": name, "name": name} | fields
        return self.user.api("POST", f"/api/orgs/{self.id}/books", draft).json["id"]

    def author(self, name, **fields):
        return self.user.api("POST", f"/api/orgs/{self.id}/authors", {"name": name} | fields).json[
            "result"
        ]

    def stored(self, book):
        return self.user.api("GET", f"/api/books/{book}").json

    def page(self, query=""):
        return self.user.get(self.path + query)


@pytest.fixture
def org(served):
    return Org(served)


def test_the_program_has_no_diagnostics():
    assert diagnostics(SOURCE) == []


def test_a_table_shows_labels_and_only_the_rows_of_its_tenant(served, org):
    org.book(HOSTILE, shelf="NonFiction", author=org.author(HOSTILE))
    Org(served).book("Of another library of the same user")
    page = org.page()
    assert page.texts("table:has(.ui-actions) th")[:3] == ["Titel", "ISBN", "Shelf"]
    assert page.texts("tbody td")[:5] == [HOSTILE, HOSTILE, "Facts", HOSTILE, "No"]
    assert page.column() == page.column(table=1) == [HOSTILE]
    assert not page.document.select("img")


@pytest.mark.parametrize(
    ("params", "rows", "expected"),
    [
        ("org: Int", "for b in books.values |> filter(x => !x.lent) |> take(9)", ["Own"]),
        ("library: Int", "[all_tenants] for b in books", ["Other", "Own"]),
        ("library: Int", "for b in books where b.org == library", ["Own"]),
        ("org: Int", "for b in unlent()", ["Own"]),
        ("library: Int", "for b in books where b.id != library", None),
    ],
)
def test_other_tenants_are_listed_only_on_request(params, rows, expected):
    page = f'page list({params}) [GET "/list"] {{ table {rows} {{ name }} }}'
    helper = "on unlent() -> List<Book> { books.values |> filter(b => !b.lent) }"
    source = f"{SOURCE}cell More [user] {{ {helper} {page} }}"
    if expected is None:
        assert "all the user's tenants" in diagnostics(source)[0].message
        return
    served = Served(source)
    Org(served).book("Other")
    (org := Org(served)).book("Own")
    assert org.user.get(f"/list?{params.partition(':')[0]}={org.id}").column() == expected


def test_an_outsider_gets_a_page_that_says_so(served, org):
    page = logged_in(served, "eve").get(org.path)
    assert (page.status, page.errors) == (404, {"": "No such library."})


def test_search_filters_order_and_page_are_in_the_address(org):
    for number in range(30):
        org.book(f"{'aB'[number % 2]} {number:02}", shelf=["Fiction", "NonFiction"][number < 3])
    first = org.page()
    assert first.column()[14:16] == ["a 28", "B 01"]
    assert first.press("Next").column() == ["B 21", "B 23", "B 25", "B 27", "B 29"]
    assert first.press("Titel").column()[0] == "B 29"
    facts = first.press("Filter", shelf="NonFiction", q="a")
    assert (facts.column(), facts.texts(".ui-pager")) == (["a 00", "a 02"], ["Rows: 2"])
    assert first.press("Filter", lent="true").texts(".ui-empty") == ["Nothing matches."]
    assert org.page("?page=9").column() == first.column()
    assert org.page("?sort=isbn").status == 422


def test_a_form_stores_what_its_route_does_and_leads_to_the_result(org):
    form = org.page().press("New book")
    rows = {"spareCopies[0][barcode]": "17", "spareCopies[0][author]": ""}
    page = form.press("Save", isbn="1", name="Emma", **rows)
    assert page.texts("h1") == ["Emma"]
    stored = org.stored(page.address.rpartition("/")[2])
    assert stored["spareCopies"] == [{"barcode": "17", "author": None}]
    assert form.document.select_one(".ui-rows")["data-name"] == "spareCopies"


def test_a_rejection_is_at_its_field_and_saving_returns_to_the_row(org):
    org.book("Emma")
    book = org.book("Ulysses")
    rejected = org.page("?dir=desc").press("Edit", "Ulysses").press("Save", isbn="Emma", name="U")
    assert (rejected.status, rejected.errors) == (409, {"isbn": "This is already in use."})
    saved = rejected.press("Save", isbn="2")
    assert saved.address == f"{org.path}?dir=desc#row-{book}"
    assert saved.column() == ["U", "Emma"]


def test_two_edits_merge_by_field(org):
    book = org.book("Emma")
    first, second, third = (org.page().press("Edit", "Emma") for _ in range(3))
    first.press("Save", name="First")
    second.press("Save", isbn="Second")
    assert (org.stored(book)["name"], org.stored(book)["isbn"]) == ("First", "Second")
    assert "First" in third.press("Save", name="Third").errors["name"]


def test_a_form_asks_only_for_the_rest_of_a_record(org):
    book = org.book("Emma")
    form = org.page().press("Lend", "Emma")
    names = [name for name in fields_of(form.document.form) if not name.startswith("_")]
    assert (names, form.texts("h1")) == (["days", "reader"], ["Lend · Emma"])
    assert form.press("Lend", days=31).errors == {"days": "That is too long."}
    form.press("Lend", days=3, book=book + 1)
    assert org.stored(book)["lent"]


def test_a_button_is_disabled_with_the_reason_of_its_route(org):
    book = org.book("Emma")
    assert org.page().texts(".ui-blocked") == ["Return It is on its shelf."]
    org.page().press("Lend", "Emma").press("Lend", days=3)
    lent = org.page()
    lent.press("Return", "Emma")
    assert not org.stored(book)["lent"]
    late = org.user.post(lent.element("Return").parent["action"], {})
    assert (late.status, late.errors) == (409, {"": "It is on its shelf."})


def test_a_button_has_the_role_of_its_route(served, org):
    book = org.book("Emma")
    assert "Discard" not in org.page().buttons
    assert org.user.post(f"{org.path}/-/discard?row_id={book}", {}).status == 403
    root = logged_in(served, "root")
    root.api("POST", f"/api/orgs/{org.id}/members")
    assert root.get(org.path).press("Discard", "Emma").press("Discard").column() == []


def test_a_post_repeats_the_way_to_its_button(served):
    own, other = Org(served, "root"), Org(served, "root")
    book = own.book("Emma", isbn="banned")
    assert own.user.post(f"{other.path}/-/discard?row_id={book}", {}).status == 404
    assert own.user.get(f"{own.path}/{book}/-/edit_book").status == 403
    confirmation = own.page().press("Discard", "Emma")
    own.user.api("POST", "/api/loans", {"book": book, "days": 1, "reader": ""})
    assert confirmation.press("Discard").errors == {"": "This is no longer possible."}
    assert own.stored(book)["lent"]


def test_a_button_shares_the_rate_limit_of_its_route(served, org):
    visitor = Visitor(served)
    wrong = {"name": "Mallory", "pin": 2}
    assert visitor.api("POST", "/api/login", wrong).status == 401
    assert visitor.get("/login").press("Log in", **wrong).errors == {"pin": "The PIN is wrong."}
    assert visitor.get("/login").press("Log in", **wrong).status == 401
    assert visitor.get("/login").press("Log in", name="mallory", pin=1).status == 429
    assert visitor.api("POST", "/api/login", wrong).status == 429

    book, _ = org.book("Emma"), org.book("Ulysses")
    assert org.page().press("Remind", "Emma").status == 200
    assert org.user.api("POST", f"/api/books/{book}/reminders").status == 429
    assert org.page().press("Remind", "Ulysses").status == 200


def test_a_login_leads_back_but_never_to_another_site(served, org):
    login = Visitor(served).get(f"{org.path}?q=x")
    assert login.press("Log in", name="ann", pin=1).address == f"{org.path}?q=x"
    forged = Visitor(served).get("/login?back=//evil.example")
    assert forged.press("Log in", name="ann", pin=1).address == "/login"


def test_a_route_that_returns_a_response_keeps_its_meaning(org):
    form = org.user.get("/").press("Pay")
    assert form.press("Pay", amount=-1).errors == {"": "We do not pay you."}
    assert form.press("Pay", amount=0).texts(".ui-notice") == ["Thank you."]
    assert org.user.cookies["paid"] == "nothing"
    paid = org.user.get("/").press("Pay").press("Pay", amount=5)
    assert paid.headers["location"] == "https://pay.example/5"


def test_a_lookup_shows_only_its_own_rows(served, org):
    retired = org.author("Retired", retired=True)
    foreign = Org(served).author("Foreign")
    org.author("zola"), org.author("Austen")
    form = org.page().press("New book")
    assert form.texts("select[name=author] option")[:3] == ["", "Austen", "zola"]
    for hidden in (retired, foreign):
        pages = form.press("Save", author=hidden), org.page(f"?author={hidden}")
        assert not any(name in x.source for name in ("Retired", "Foreign") for x in pages)

    for number in range(30):
        org.author(f"Writer {number}")
    for page in (org.page(), org.page().press("New book")):
        source = page.document.select_one(".ui-lookup")["data-source"]
        choices = json.loads(org.user.get(f"{source}&q=aus").source)
        assert [choice["label"] for choice in choices] == ["Austen"]
        assert Visitor(served).api("GET", f"{source}&q=aus").status == 401


def test_the_label_of_a_field_replaces_that_of_its_type():
    source = """
        type Email = String [label("E-mail address")]
        cell Mail [public] {
            on change(old: Email, wanted: Email [label("New address")]) [POST "/api"] { wanted }
            page home() [GET "/"] { form "Change" change() }
        }"""
    assert Visitor(Served(source)).get("/").texts("label") == ["E-mail address", "New address"]


def test_pages_are_no_part_of_the_api(served):
    paths = served.ask("GET", "/openapi.json").json["paths"]
    assert {path.split("/")[1] for path in paths} == {"api"}


def test_the_explained_code_can_replace_a_page():
    program = load_text(SOURCE).program
    start = SOURCE.index("    lookup author")
    line = Source("", SOURCE).position(SOURCE.index("page catalogue"))[0]
    types, _, cells = page_code(program, "app.cell", line).partition("cell Library {")
    opening, _, own = cells.partition("}\n\ncell Screens {")
    routes = SOURCE[:start].replace("    on pay(", opening + "    on pay(")
    pasted = f"use ui\n{types}{routes}{own}"
    assert diagnostics(pasted) == []

    def seen(source):
        org = Org(Served(source))
        org.book("Emma", author=org.author("Austen"))
        form = org.page().press("Edit", "Emma")
        pages = org.page(), form, form.press("Save", name=""), form.press("Save", name="E")
        return [(page.status, page.texts("main > *")) for page in pages]

    assert seen(pasted) == seen(SOURCE)


SHELVES = """
cell type Jar { id: Int, size: Int }
cell Pantry [public] {
    memory { jars: Map<Int, Jar> }
    on put(id: Int, size: Int) [POST "/api/jars"] { jars.set(id, Jar { id, size }) }
    on drop_jar(id: Int) [DELETE "/api/jars/{id}"] { jars.delete(id) }
    on _same(size: Int) -> Int { size }
    page shelf(most: Int) [GET "/{most}"] {
        let limit = most
        title "Up to {limit}"
        table for jar in jars where jar.size <= %s {
            size
            button "Resize" put(jar.id)
            button "Drop" drop_jar(jar.id)
        }
    }
}"""


@pytest.mark.parametrize(("bound", "reads"), [("most", 1), ("limit", 4), ("_same(most)", 4)])
def test_buttons_find_only_listed_rows_and_share_that_code_if_they_can(bound, reads):
    source = SHELVES % bound
    line = Source("", source).position(source.index("page shelf"))[0]
    assert page_code(load_text(source).program, "app.cell", line).count("jars.get(") == reads
    visitor = Visitor(Served(source))
    visitor.api("POST", "/api/jars", {"id": 1, "size": 5})
    for button in ("put", "drop_jar"):
        assert visitor.get(f"/5/-/{button}?row_id=1").status == 200
        assert visitor.get(f"/4/-/{button}?row_id=1").status == 404
