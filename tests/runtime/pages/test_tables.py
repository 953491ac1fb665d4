"""The options of tables: totals, ranges, references, states, exports and selections."""

import csv
import io
import json
from datetime import datetime
from itertools import count
from pathlib import Path
from urllib.parse import urlencode
from uuid import uuid4

import openpyxl
import pytest

from somac.check.http.translations import missing_texts
from somac.frontend.source import Source
from somac.load import load_text
from somac.pages import exports
from somac.reports.page_code import page_code
from somac.verify.access_table.recording import table_of
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor, fields_of
from tests.runtime.validation.wire_programs import diagnostics

pytestmark = pytest.mark.slow

SOURCE = Path(__file__).with_name("invoices.cell").read_text()
NUMBER, PAYER, REMINDERS = 0, 1, 8
_FIRMS = count(1)


@pytest.fixture(scope="module")
def served():
    return Served(SOURCE)


class Firm:
    """A tenant with two members. Ann is a clerk, and Bob sees no secret people."""

    def __init__(self, served, language=""):
        self.id, self.ann, self.bob = next(_FIRMS), Visitor(served), Visitor(served)
        for name in ("ann", "bob"):
            getattr(self, name).api("POST", "/api/login", {"name": name})
        self.ann.api("POST", "/api/orgs", {"org": self.id, "language": language})

    def add(self, kind, /, **fields):
        response = self.ann.api("POST", f"/api/{self.id}/{kind}", fields)
        assert response.status < 300, response.body
        return (response.json or {}).get("id")

    def invoice(self, number, **fields):
        return self.add("invoices", number=number, **fields)

    def page(self, user=None, **query):
        return (user or self.ann).get(f"/{self.id}/invoices?{urlencode(query)}")

    def numbers(self, user=None, **query):
        return self.page(user, **query).column(NUMBER)


@pytest.fixture
def firm(served):
    return Firm(served)


def cells_of(export, separator=","):
    return list(csv.reader(export.source.removeprefix("\ufeff").splitlines(), delimiter=separator))


def notices(page):
    return page.texts(".ui-notice")


# --- totals, ranges and order ---


def test_totals_cover_all_matches_in_the_notation_of_their_column(served):
    firm = Firm(served, "de")
    firm.add("copies", copies=30)
    for number in "ABC":
        firm.invoice(number, amount="499.5", kind="Repair", reminders=2)
    assert firm.page().texts("tfoot .ui-number") == ["1.528,50 €", "6"]
    assert firm.page(kind="Rent", page=2).texts("tfoot .ui-number") == ["30,00 €", "0"]


def test_each_currency_has_its_own_total(firm):
    for code, amount in (("EUR", 1), ("CHF", 2), ("EUR", 4)):
        firm.add("fees", code=code, amount=amount)
    assert firm.ann.get(f"/{firm.id}/fees").texts("tfoot .ui-number > div") == ["2 CHF", "5 EUR"]


def test_a_range_includes_its_ends_and_the_whole_last_minute(firm):
    firm.invoice("never", amount=3)
    firm.invoice("early", amount=1, sent="2027-03-01T00:59:59Z")
    firm.invoice("first", amount=2, sent="2027-03-01T01:00:00Z")
    firm.invoice("last", amount=4, sent="2027-03-01T01:30:59Z")
    firm.invoice("late", amount=5, sent="2027-03-01T01:31:00Z")
    found = firm.page().press("Filter", sent_from="2027-03-01T10:00", sent_to="2027-03-01T10:30")
    assert found.column() == ["first", "last"]
    assert firm.numbers(amount_from=2, amount_to=3) == ["first", "never"]
    assert len(firm.numbers(sent_to="9999-12-31T23:59")) == 4


def test_columns_sort_by_what_they_show(firm):
    for number, name in (("1", "Zoe"), ("2", "émile"), ("3", "Adam")):
        firm.invoice(number, payer=firm.add("people", name=name), note=name)
    firm.invoice("0")
    assert firm.page().press("Payer").column(PAYER) == ["", "Adam", "émile", "Zoe"]
    assert firm.page().press("Note").column() == ["0", "3", "2", "1"]
    assert firm.page().press("Sort by Id").column() == ["1", "2", "3", "0"]


def test_an_invalid_filter_matches_nothing(firm):
    firm.invoice("A")
    page = firm.page(q="a", amount_from="12,50")
    assert (page.column(), [*page.errors]) == ([], ["amount_from"])
    assert page.texts(".ui-empty") == ["Nothing matches."]
    assert page.press("Filter", amount_from="1").column() == ["A"]
    assert firm.numbers(least="many") == []
    assert firm.numbers(utm_source="mail") == firm.numbers(q="a", utm_source="mail") == ["A"]
    assert firm.page(page=0).status == 404


# --- references and states ---


def test_a_search_finds_the_words_in_a_row_and_in_its_reference(firm):
    miller, smith = firm.add("people", name="Ann Miller"), firm.add("people", name="Bo Smith")
    for number, payer in (("A-1", miller), ("B-2", miller), ("Mill B", smith), ("B-3", None)):
        firm.invoice(number, payer=payer)
    assert firm.numbers(q="mill") == ["A-1", "B-2", "Mill B"]
    assert firm.numbers(q="miller b") == ["B-2"]
    assert firm.numbers(q="b-3") == ["B-3"]
    assert firm.numbers(q="miller smith") == []


def test_a_hidden_reference_is_a_dash_and_cannot_be_searched(firm):
    firm.invoice("1", payer=firm.add("people", name="Spy", is_secret=True))
    assert (firm.numbers(q="spy"), firm.numbers(firm.bob, q="spy")) == (["1"], [])
    assert firm.page(firm.bob).column(PAYER) == ["—"]
    assert cells_of(firm.page(firm.bob).press("CSV"))[1][PAYER] == "—"


def test_states_and_variants_are_badges_and_filters(firm):
    firm.invoice("1", kind="Repair")
    firm.invoice("2")
    page = firm.page().press("Pay", "2")
    assert page.texts(".ui-badge") == ["Repair work", "Open", "Rent", "Paid up"]
    assert page.texts("[name=payment] option") == ["All", "Open", "Paid up"]
    assert page.press("Filter", payment="paid_up").column() == ["2"]
    assert page.press("Filter", payment="open").column() == ["1"]


def test_a_button_is_hidden_in_a_state_that_rules_out_its_transition(firm):
    _, key = firm.invoice("1"), firm.invoice("2")
    stale = firm.page()
    assert firm.page().press("Pay", "2").texts("tbody button") == ["Pay"]
    assert firm.ann.get(f"/{firm.id}/invoices/{key}").buttons == []
    assert stale.press("Pay", "2").status == 409


@pytest.mark.parametrize(
    ("body", "is_shown"),
    [
        ('require id > 0 else 422 "No."  let moved = transition(id, "c")  moved', False),
        ('transition(id, "b")  transition(id, "c")', True),
        ('if id == 1 { return 0 }  transition(id, "c")', True),
        ('try { transition(id, "c") }  0', True),
        ('let id = id + 1  transition(id, "c")', True),
        ('transition(id, "z")', True),
    ],
)
def test_a_button_that_can_succeed_is_shown(body, is_shown):
    source = """cell Jars [public] {
        state lid { initial: x  x -> y  * -> z }
        state fill { initial: a  a -> b -> c }
        on begin() [POST "/api/begin"] { transition(2, "b") }
        on go(id: Int) [POST "/api/go"] { %s }
        page shelf() [GET "/"] { button "Go" go(1) }
    }"""
    visitor = Visitor(Served(source % body))
    visitor.api("POST", "/api/begin")
    assert visitor.get("/").buttons == (["Go"] if is_shown else [])
    assert (visitor.post("/-/go", {}).status == 200) == is_shown


def test_a_workflow_is_a_column_and_a_filter(firm):
    firm.add("fees", code="EUR", amount=1)
    firm.add("fees", code="CHF", amount=1)
    page = firm.ann.get(f"/{firm.id}/fees")
    assert page.column(1) == ["New", "Waiting"]
    assert page.texts("option") == ["All", "New", "Waiting", "Written off", "Done", "Failed"]
    assert page.press("Filter", dunning="waiting").column(1) == ["Waiting"]


def test_a_row_leads_to_its_page_and_that_leads_up(firm):
    firm.invoice("R-1")
    page = firm.page().press("R-1")
    assert page.texts("h1, dd") == ["R-1", "", "Open"]
    assert page.document.select_one(".ui-up")["href"] == f"/{firm.id}/invoices"


def choices(firm, field, words):
    found = firm.ann.get(f"/{firm.id}/invoices/-/add?{urlencode({'_lookup': field, 'q': words})}")
    return [choice["label"] for choice in json.loads(found.source)]


def test_a_lookup_offers_the_first_labels_and_those_that_begin_with_the_words_before(firm):
    names = [f"Ann Li {number:02}" for number in range(30)]
    for name in ["Li", *reversed(names)]:
        firm.add("people", name=name)
    assert choices(firm, "payer", "") == choices(firm, "payer", "ann") == names[:21]
    assert choices(firm, "payer", "li") == ["Li", *names[:20]]
    assert choices(firm, "payer", "?") == []


def test_a_lookup_searches_its_whole_label(firm):
    for name in ("Lindenhof", "Parkhaus"):
        firm.add("flats", owner=firm.add("people", name=name), no="Flat 1")
    assert choices(firm, "flat", "linden") == ["Lindenhof, Flat 1"]
    assert choices(firm, "flat", "Parkhaus, Flat 1") == ["Parkhaus, Flat 1"]


# --- exports ---


def test_an_export_has_all_matches_with_the_labels_and_the_order_of_the_table(firm):
    firm.add("copies", copies=30)
    payer = firm.add("people", name="=1+1")
    firm.invoice("Z <b>", payer=payer, amount="2.5", note='@a,"b"', sent="2027-03-01T20:00:00Z")
    firm.invoice("Other", kind="Repair")
    export = firm.page(kind="Rent", dir="desc", page=2).press("CSV")
    header, first, *others = cells_of(export)
    assert "invoices.csv" in export.headers["content-disposition"]
    assert header == firm.page().texts("th[scope=col]")[:-1]
    assert first == [
        *("Z <b>", "'=1+1", "Rent", "Open", "2027-01-01", "2027-03-02 05:00:00"),
        *('\'@a,"b"', "2.50", "0", "Z <b>"),
    ]
    assert [row[NUMBER] for row in others] == [f"C{at:04}" for at in reversed(range(30))]


def test_an_export_as_a_workbook_has_typed_cells_and_the_rights_of_its_caller(served):
    firm = Firm(served, "de")
    payer = firm.add("people", name="=1+1", is_secret=True)
    firm.invoice("007", payer=payer, amount="2.5", sent="2027-03-01T20:00:00Z")
    for user, name in ((firm.ann, "=1+1"), (firm.bob, "—")):
        address = firm.page(user).element("Exportieren")["href"]
        file = user.api("GET", address).body.encode(errors="surrogateescape")
        sheet = openpyxl.load_workbook(io.BytesIO(file), data_only=True).active
        header, row = sheet.values
        assert (header[NUMBER], *row[:2], row[7]) == ("Number", "007", name, 2.5)
        assert row[4:6] == (datetime(2027, 1, 1), datetime(2027, 3, 2, 5))


def test_an_export_is_in_the_dialect_of_the_page_and_keeps_its_header_without_rows(served):
    firm = Firm(served, "de")
    firm.invoice("A", amount="2.5")
    assert cells_of(firm.ann.get(f"/{firm.id}/invoices/-/export.csv"), ";")[1][7] == "2,50"
    empty = firm.ann.get(f"/{firm.id}/invoices/-/export.csv?least=1")
    assert [row[NUMBER] for row in cells_of(empty, ";")] == ["Number"]


def test_an_export_has_the_guards_below_its_table_too(served, firm):
    firm.add("fees", code="EUR", amount=1)
    address = f"/{firm.id}/fees/-/export.csv"
    assert len(cells_of(firm.ann.get(address))) == 2
    assert firm.bob.get(address).address == f"/{firm.id}/invoices"
    assert served.ask("GET", address).status == 401


# --- selections ---


def test_a_button_gets_the_selected_keys_and_its_notice_the_result(firm):
    first, _, third = (firm.invoice(number) for number in "ABC")
    form = firm.page(dir="desc").select("Remind", first, third)
    assert form.texts("dd") == ["2", "A, C"]
    page = form.press("Remind")
    assert notices(page) == ["2 reminders are on their way."]
    assert (page.column(), page.column(REMINDERS)) == (["C", "B", "A"], ["1", "0", "1"])
    assert notices(firm.ann.get(page.address)) == []


def test_an_empty_selection_does_nothing(firm):
    key, _ = firm.invoice("A"), firm.invoice("B")
    form = firm.page().select("Remind", key)
    for page in (firm.page().select("Remind"), form.press("Remind", _selected=[], _all="1")):
        assert (notices(page), page.column(REMINDERS)) == (["Nothing is selected."], ["0", "0"])


def test_all_matches_are_those_of_the_confirmation(firm):
    firm.add("copies", copies=30)
    firm.invoice("Other", kind="Repair")
    form = firm.page(kind="Rent").select("Remind", _all="1")
    firm.invoice("Later")
    assert notices(form.press("Remind")) == ["30 reminders are on their way."]
    assert firm.numbers(least=1, page=2) == [f"C{at:04}" for at in range(25, 30)]


def test_all_matches_have_a_limit(firm):
    firm.add("copies", copies=1001)
    assert not firm.page().document.select("[name=_all]")
    assert "All 1000 matches" in firm.page(q="c0").source
    form = firm.page().select("Remind", _all="1")
    assert (form.status, form.errors) == (422, {"": "Select at most 1000 rows."})


def test_the_sentences_of_a_table_are_translated():
    missing = missing_texts(load_text(SOURCE).program, "de")
    own = {"No such firm.", "No such invoice.", "{number} is paid."}
    own.add("{result} reminders are on their way.")
    assert "No such firm." in missing
    assert {text for text in missing if text.endswith(".")} <= own


def test_a_key_outside_the_query_rejects_the_whole_selection(served, firm):
    own, paid = firm.invoice("A"), firm.invoice("B")
    form = firm.page(payment="open").select("Remind", own, paid)
    firm.page().press("Pay", "B")
    for key in (paid, Firm(served).invoice("Foreign"), 10**9, "x"):
        rejected = form.press("Remind", _selected=[own, key])
        assert (rejected.status, "Select them again" in rejected.source) == (409, True)
        assert firm.page(payment="open").select("Remind", own, key).status == 409
    assert firm.page().column(REMINDERS) == ["0", "0"]


def test_a_rejected_selection_names_the_row_that_no_longer_matches(firm):
    keys = [firm.invoice(number) for number in "ABC"]
    form = firm.page(payment="open").select("Remind", *keys)
    firm.page().press("Pay", "B")
    assert "B: The selected rows have changed. Select them again." in form.press("Remind").source


def test_a_rejected_selection_names_the_row_that_its_route_rejects(firm):
    keys = [
        firm.invoice(number, reminders=sent) for number, sent in zip("ABC", (0, 9, 0), strict=True)
    ]
    rejected = firm.page().select("Remind", *keys).press("Remind")
    assert (rejected.status, rejected.errors) == (409, {"": "B: That is enough"})
    assert firm.page().column(REMINDERS) == ["0", "9", "0"]
    payer = firm.add("people", name="Ann")
    rejected = firm.page().select("Assign", *keys).press("Assign", payer=payer, note="never")
    assert rejected.errors == {"": "Not now"}
    unopened = firm.page().select("Assign", *keys, firm.invoice("D", kind="Repair"))
    assert (unopened.status, unopened.errors) == (403, {"": "D: Only rent has a payer"})


def test_a_selection_keeps_its_keys_through_the_rejection_of_its_form(firm):
    payer, keys = firm.add("people", name="Ann"), [firm.invoice(number) for number in "AB"]
    rejected = firm.page().select("Assign", *keys).press("Assign", payer=payer, note="x")
    assert (rejected.status, [*rejected.errors][-1]) == (422, "note")
    assert fields_of(rejected.document.select_one(".ui-form"))["_selected"] == [*map(str, keys)]
    assert rejected.press("Assign", note="ok").column(PAYER) == ["Ann", "Ann"]


def test_a_user_without_the_role_has_no_selection(firm):
    key = firm.invoice("A")
    assert not firm.page(firm.bob).document.select("[name=_selected], .ui-selection")
    assert firm.bob.post(f"/{firm.id}/invoices/-/remind", {"_selected": key}).status == 403


def test_exports_and_selections_add_no_entry_to_the_access_table():
    routes = table_of(load_text(SOURCE).program).routes
    own = {name: x.is_recorded for name, x in routes.items() if "invoice_list" in name}
    assert [name for name in own if own[name]] == ["Office.invoice_list"]
    assert own.keys() >= {"Office.invoice_list_export", "Office.invoice_list_remind_get"}


# --- other types ---

PETS = """
cell type Owner { id: Int, name: String }
cell type Draft { name: String, owner: Int, sitter: Int?, weight: Float = 0.1, photo: File? }
cell type Pet { id: UUID, ...Draft }
cell Vet [public] {
    memory {
        owners: Map<Int, Owner>
        pets: Map<UUID, Pet> [references(owner -> owners), references(sitter -> owners)]
    }
    on put(id: UUID, draft: Draft) [PUT "/api/pets/{id}", max_body("20MiB")] {
        for (id, name) in [(1, "Rex Miller"), (2, "Bo")] { owners.set(id, { id, name }) }
        pets.set(id, { id, ...draft })
    }
    on remove(ids: List<UUID>) [POST "/api/removals"] { for id in ids { pets.delete(id) } }
    page pet_list() [GET "/", scan] {
        table [search(name, owner.name, sitter.name), sort(name), sum(weight), export]
            for p in pets { name, weight  button "Remove" remove(selected) }
    }
}"""


def pets(*rows):
    """Return a visitor, and the keys of some pets, each given by its name, owner and sitter."""
    visitor, keys = Visitor(Served(PETS)), [str(uuid4()) for _ in rows]
    for key, row in zip(keys, rows, strict=True):
        draft = dict(zip(("name", "owner", "sitter"), row, strict=True))
        assert visitor.api("PUT", f"/api/pets/{key}", draft).status < 300
    return visitor, keys


def test_a_search_lists_each_row_with_a_streamed_file_once():
    assert diagnostics(PETS) == []
    visitor, _ = pets(("Rex A", 1, 1), ("B", 2, 1), ("Rex C", 2, None), ("D", 2, 2))
    assert visitor.get("/?q=rex").column() == ["B", "Rex A", "Rex C"]
    assert visitor.get("/?q=rex").texts("tfoot td")[-1] == "0.3"


def test_a_selection_may_have_uuid_keys():
    visitor, keys = pets(("A", 1, None), ("B", 1, None), ("C", 1, None))
    page = visitor.get("/")
    assert [box["value"] for box in page.document.select("[name=_selected]")] == keys
    for unknown in ("7", uuid4()):
        assert page.select("Remove", keys[0], unknown).status == 409
    assert page.select("Remove", keys[0], keys[2]).press("Remove").column() == ["B"]


def test_only_the_export_of_a_search_has_a_limit(monkeypatch):
    monkeypatch.setattr(exports, "_MOST_FOUND", 2)
    visitor, _ = pets(("Al a", 2, None), ("Al b", 2, None), ("Amy", 2, None))
    rejected = visitor.get("/-/export.csv?q=a")
    assert (rejected.status, "too many matches" in rejected.source) == (422, True)
    assert [len(cells_of(visitor.get(f"/-/export.csv?q={q}"))) for q in ("al", "")] == [3, 4]


# --- what a page says ---


@pytest.mark.parametrize(
    ("body", "said"), [('sign_in("ann")', []), ("sign_out()", []), ('sign_out("bob")', ["Done."])]
)
def test_a_login_and_a_logout_have_no_notice(body, said):
    source = """cell Door [public] {
        on turn() { %s }
        on go() [POST "/api/go"] { turn() }
        page door() [GET "/"] { button "Go" go() }
    }"""
    visitor = Visitor(Served(source % body))
    response = visitor._ask("POST", "/-/go", "", {"Origin": "http://shop.example"})
    assert response.status == 303
    assert notices(visitor.get("/")) == said


def test_every_post_says_that_it_has_succeeded(firm):
    empty = firm.page()
    assert "“New invoice”" in empty.texts(".ui-empty")[0]
    assert "New invoice" not in firm.page(firm.bob).source
    assert empty.texts("a.ui-primary") == ["New invoice"]
    unseen = firm.page(q="other").press("New invoice").press("Save", number="<i>")
    assert (notices(unseen), unseen.column()) == (["Saved."], [])
    assert notices(firm.page().press("Pay", "<i>")) == ["<i> is paid."]
    firm.invoice("A")
    assert notices(firm.page(q="a").press("A").press("Pay").press("Pay")) == ["Done."]
    assert firm.page().texts("a.ui-danger") == ["Delete", "Delete"]
    assert notices(firm.page().press("Delete", "A").press("Delete")) == ["Deleted."]


def test_a_notice_reaches_a_page_on_plain_http_and_is_otherwise_secure(served, firm):
    cookies = "; ".join(f"{name}={value}" for name, value in firm.ann.cookies.items())
    for scheme in ("http", "https"):
        headers = {"Cookie": cookies, "Origin": f"{scheme}://shop.example"}
        posted = served.ask(
            "POST", f"/{firm.id}/invoices/-/pay?row_id={firm.invoice('A')}", "", headers
        )
        assert posted.headers["set-cookie"].endswith("; Secure") == (scheme == "https")


def test_a_form_in_place_keeps_its_button_after_a_rejection():
    source = """cell Jars [public] {
        on add(size: Int) [POST "/api/jars", status(201)] { size }
        page shelf() [GET "/"] { form "Create" add() }
    }"""
    rejected = Visitor(Served(source)).get("/").press("Create", size="large")
    assert (rejected.status, rejected.texts(".ui-submit > *")) == (422, ["Create"])


def test_no_link_puts_a_text_on_a_page(firm):
    assert notices(firm.page(_done="remind", _notice="Call us", soma_notice="Call us")) == []


def test_the_code_of_a_page_can_replace_it():
    line = Source("", SOURCE).position(SOURCE.index("page invoice_list"))[0]
    code = page_code(load_text(SOURCE).program, "app.cell", line)
    assert not [x for x in load_text(f"use ui\n{code}").diagnostics if x.code == "E010"]


# --- errors ---

SMALL = """
cell type Jar { id: Int, size: Int, name: String, lid: Int }
cell Pantry [public] {
    memory { jars: Map<Int, Jar>, log: Map<Int, Int> }
    on empty(ids: List<Int>, size: Int) -> Int [POST "/api/empty"] { len(ids) }
    on noted() -> Int { log.set(1, 1)  1 }
    page shelf() [GET "/"] { table %s for jar in jars { %s } }
}"""


def errors_of(options, columns):
    return [(x.code, x.span.text) for x in diagnostics(SMALL % (options, columns))]


def test_a_filter_may_have_the_name_of_a_variable_of_its_table():
    source = SMALL % ("[filter(texts, query), count]", 'size  button "A" empty(selected, 1)')
    assert (
        diagnostics(
            source.replace("lid: Int", "texts: Int, query: Int").replace('"/"]', '"/", scan]')
        )
        == []
    )


@pytest.mark.parametrize(
    ("option", "column", "is_refused"),
    [
        ("sum(size)", "size: jar.size * 2", True),
        ("sum(size)", "size: max(jar.size, 5)", True),
        ("sort(size desc)", "size: jar.size - jar.lid", True),
        ("between(size)", "size: -jar.size", True),
        ("filter(name)", "name: jar.lid", True),
        ("sum(size)", '"Litres": jar.size  "Twice": jar.size * 2', False),
        ("sort(size)", 'size: "{jar.size} of {jar.lid}"', False),
        ("sort(name)", 'name: Ui.link(jar.name + "!", "/{jar.id}")', False),
        ("sort(name)", "name: to_json(jar)", False),
    ],
)
def test_an_option_cannot_use_a_field_whose_column_has_another_value(option, column, is_refused):
    assert ("E630" in dict(errors_of(f"[{option}]", column))) == is_refused


def test_a_notice_is_no_decision_for_the_access_table():
    program = load_text(SMALL % ("", "size")).program
    assert not table_of(program).routes["Pantry.shelf"].is_recorded


def test_all_errors_of_a_page_are_reported_at_their_options():
    options = "[search(lid.name), sort(size desc, lid.name), between(name), sum(id), cuont]"
    columns = 'nmae, size  button "A" emtpy(selected)  button "B" empty(selected, jar.size)'
    assert sorted(text for _, text in errors_of(options, columns)) == [
        *('button "B" empty(selected, jar.size)', "cuont", "emtpy(selected)", "id"),
        *("lid.name", "lid.name", "name", "nmae"),
    ]


@pytest.mark.parametrize(
    ("columns", "error"),
    [
        ('if jar.size > 1 { button "A" empty(selected) }', ("E630", "jar.size > 1")),
        ('button "A" empty(selected) [notice("{result} {log[1]}")]', ("E630", "log")),
        ('button "A" empty(selected, noted())', ("E631", "noted()")),
    ],
)
def test_a_selection_does_no_more_than_its_route(columns, error):
    assert error in errors_of("", f"size  {columns}")
