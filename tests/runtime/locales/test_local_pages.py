"""Pages, forms and mails in a language."""

import pytest

from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Visitor, fields_of
from tests.runtime.validation.wire_programs import diagnostics

pytestmark = pytest.mark.slow

PROGRAM = """
use ui
const FARM = { Rent: "Pacht", "Page {{n}}": "Blatt" }
cell type Code { variants { Dollar = "USD", Yen = "JPY" } }
cell type Draft {
    rent: Decimal [places(2), ge(0.5), currency("EUR")]
    paid: Decimal [currency("EUR")] = 0
    code: Code = Dollar
    fee: Decimal [currency(code)] = 1500
    rooms: Int = 1
    due: Date = "2027-03-01"
    at: DateTime = "2027-07-01T12:30:00Z"
}
cell type Bill { id: Int, ...Draft }
cell type Weight { kilos: Decimal }
cell Mails {
    on mail(tag: String, count: Int) -> String [GET "/mail/{tag}/{count}", public] {
        let b = bills[1] ?? fail(404, "There is none.")
        let locale = { language: tag, zone: "Asia/Dubai" }
        translate(
            "One bill of {b.rent} {{at}} {b.at}",
            "{count} bills of {b.rent} {{at}} {b.at}", count, locale
        )
    }
}
cell Bills [public, frame(chosen)] {
    memory { bills: Map<Int, Bill> }
    rule "at most nine rooms" for b in bills { b.rooms != 10 }
    on chosen(req: Request) -> Frame {
        {
            language: req.cookies["language"],
            zone: "Europe/Berlin",
            words: if req.cookies["tenant"] == () { {} } else { FARM },
            menu: [Ui.link("Bills & more", "/"), "<a href='/'>Rent</a>"],
        }
    }
    on put(draft: Draft) [PUT "/api/bill"] {
        require draft.rooms != 7 else 409 "{draft.rooms} rooms for {draft.rent} are too many."
        bills.set(1, { id: 1, ...draft })
    }
    on get() -> Bill? [GET "/api/bill"] { bills[1] }
    page home() [GET "/"] {
        title "Bills: {bills.len()}"
        button "New" put()
        Ui.link("Rent", "/rent")
        table [filter(rent)] for b in bills {
            rent, fee, due, at, rooms
            "Open": b.rent - b.paid
            "Page count": b.rooms * b.rent
            "Mixed": if b.rooms > 0 { b.fee } else { b.rent }
            "Converted": b.rent * b.fee
            "Text": display(b.rooms > 0)
            "Own": display(b.rent * b.fee, { ...view, currency: "CHF" })
            button "Edit" put() from b
        }
    }
    on scales(req: Request) [GET "/scales"] {
        let view = Ui.view(req, chosen(req))
        let form = new_form(Weight, { kilos: decimal("1.250") })
        let own = markup("<input type='number' name='n'>")
        let extra = if req.query["mixed"] == () { () } else { own }
        let controls = [Ui.control(view, form.fields.kilos), extra]
        Ui.page(view, "Scales", [Ui.form(view, [], hidden_fields(form), controls, "Weigh")])
    }
    on weigh(weight: Weight) [POST "/scales"] { to_string(weight.kilos) }
}
"""
GERMAN = """
msgid "Rent"
msgstr "Miete"

msgid "Bills & more"
msgstr "Rechnungen & <mehr>"

msgid "Bills: {value}"
msgstr "{value} Rechnungen"

msgid "{rooms} rooms for {rent} are too many."
msgstr "Für {rent} sind {rooms} Zimmer zu viel."

msgid "at most nine rooms"
msgstr "Höchstens neun Zimmer."

#, fuzzy
msgid "New"
msgstr "Vielleicht neu"
"""
SWISS = 'msgid "Rent"\nmsgstr "Mietzins"\n'
POLISH = """
msgid ""
msgstr ""
"Plural-Forms: nplurals=3; "
"plural=(n==1 ? 0 : n%10>=2 && n%10<=4 && (n%100<12 || n%100>14) ? 1 : 2);\\n"

msgid "One bill of {rent} {{at}} {at}"
msgid_plural "{count} bills of {rent} {{at}} {at}"
msgstr[0] "Rachunek na {rent}"
msgstr[1] "{count} rachunki na {rent}"
msgstr[2] "{count} rachunków na {rent}"
"""


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("languages")
    (folder / "locale").mkdir()
    for name, text in {"de": GERMAN, "de_CH": SWISS, "pl": POLISH}.items():
        (folder / f"locale/{name}.po").write_text(text, "utf-8")
    return Served(PROGRAM, path=str(folder / "app.cell"))


def visitor_in(served, language, **cookies):
    visitor = Visitor(served)
    visitor.cookies = {"language": language, **cookies} if language else cookies
    visitor.api("PUT", "/api/bill", {"rent": "1234.5", "paid": "34.5", "rooms": 2})
    return visitor


def stored(visitor, field="rent"):
    return visitor.api("GET", "/api/bill").json[field]


@pytest.mark.parametrize(
    ("language", "cells"),
    [
        (
            "de",
            "1.234,50 €|1.500,00 $|01.03.2027|01.07.2027, 14:30 CEST|2|1.200,00 €|2.469,00 €"
            "|1.500|1.851.750,0|Ja|1.851.750,00 CHF",
        ),
        (
            "en-IN",
            "€1,234.50|$1,500.00|1 Mar 2027|1 Jul 2027, 2:30 PM CEST|2|€1,200.00|€2,469.00"
            "|1,500|18,51,750.0|Yes|CHF 18,51,750.00",
        ),
        *[
            (
                language,
                "1234.50 EUR|1500 USD|2027-03-01|2027-07-01 14:30 CEST|2|1200.00 EUR|2469.00 EUR"
                "|1500|1851750.0|Yes|1851750.0 CHF",
            )
            for language in ("", "no/such..language")
        ],
    ],
)
def test_cells_follow_their_declared_types(served, language, cells):
    page = visitor_in(served, language).get("/")
    assert page.texts("td:not(.ui-actions)") == cells.split("|")
    assert page.texts("th.ui-number")[1:3] == ["Fee", "Rooms"]


def test_a_page_translates_its_texts_and_escapes_them(served):
    page = visitor_in(served, "de").get("/")
    assert page.texts("nav li") == ["Rechnungen & <mehr>", "<a href='/'>Rent</a>"]
    assert page.texts("h1") == ["1 Rechnungen"]
    assert page.texts("main > a, .ui-title > a") == ["New", "Miete"]
    assert page.document.html["lang"] == "de"
    assert visitor_in(served, "ar").get("/").document.html["dir"] == "rtl"


def test_words_precede_a_region_and_that_its_language(served):
    swiss = visitor_in(served, "de-ch").get("/")
    assert swiss.texts("h1, th")[:2] == ["1 Rechnungen", "Mietzins"]
    assert swiss.column() == ["EUR\N{NO-BREAK SPACE}1'234.50"]
    headings = visitor_in(served, "de-CH", tenant="farm").get("/").texts("th")
    assert headings[0] == "Pacht"
    assert "Page count" in headings


@pytest.mark.parametrize(
    ("typed", "errors"),
    [
        ({"rent": "12.50"}, {"rent": "Geben Sie eine Zahl wie 1.234,50 ein."}),
        ({"rent": "1,200"}, {"rent": "Geben Sie höchstens 2 Nachkommastellen ein."}),
        ({"rent": "0,25"}, {"rent": "Geben Sie mindestens 0,5 ein."}),
        ({"rent": "5 $"}, {"rent": "Geben Sie eine Zahl wie 1.234,50 ein."}),
        ({"rent": "5", "rooms": "1,000"}, {"rooms": "Geben Sie eine ganze Zahl ein."}),
        ({"rent": "5", "rooms": "7"}, {"": "Für 5,00 € sind 7 Zimmer zu viel."}),
        ({"rent": "5", "rooms": "10"}, {"": "Höchstens neun Zimmer."}),
    ],
)
def test_a_rejection_is_translated_and_keeps_what_was_typed(served, typed, errors):
    visitor = visitor_in(served, "de")
    rejected = visitor.get("/").press("New").press("New", paid="1.000,5", **typed)
    assert rejected.errors == errors
    shown = fields_of(rejected.document.select_one("main form"))
    assert {name: shown[name][0] for name in (*typed, "paid")} == {**typed, "paid": "1.000,5"}
    assert stored(visitor) == "1234.5"


@pytest.mark.parametrize(
    ("typed", "error"),
    [("12,50", "Enter a number such as 1234.50."), ("1.200", "Enter at most 2 decimal places.")],
)
def test_a_page_without_a_language_rejects_a_german_number(served, typed, error):
    visitor = visitor_in(served, "")
    assert visitor.get("/").press("New").press("New", rent=typed).errors == {"rent": error}
    assert visitor.post("/-/put", {"rent": typed}).errors == {"rent": error}


@pytest.mark.parametrize(("drawn", "sent", "paid"), [("de", "en", "1200"), ("", "de", "1.200")])
def test_a_form_is_read_as_it_was_drawn(served, drawn, sent, paid):
    visitor = visitor_in(served, drawn)
    form = visitor.get("/").press("New")
    visitor.cookies["language"] = sent
    rejected = form.press("New", rent="", paid="1.200")
    assert rejected.status == 422
    assert rejected.press("New", rent="5").status == 200
    assert stored(visitor, "paid") == paid


def test_a_page_of_the_previous_release_stays_neutral(served):
    visitor = visitor_in(served, "de")
    fields = fields_of(visitor.get("/").press("New").document.select_one("main form"))
    del fields["_notation"]
    visitor.post("/-/put", fields | {"rent": "5", "paid": "1.200"})
    assert stored(visitor, "paid") == "1.200"


def test_an_edit_merges_across_languages(served):
    german, english = visitor_in(served, "de"), visitor_in(served, "en")
    forms = [visitor.get("/").press("Edit") for visitor in (german, english, german)]
    assert forms[0].press("Speichern", rent="2.000,5").status == 200
    assert forms[1].press("Save", paid="1,000.25").status == 200
    assert (stored(german), stored(german, "paid")) == ("2000.5", "1000.25")
    assert "1000,25" in forms[2].press("Speichern", paid="7").errors["paid"].replace(".", "")


def test_a_filter_reads_the_notation_of_its_page(served):
    visitor = visitor_in(served, "de")
    assert len(visitor.get("/").press("Filtern", rent="1.234,5").column()) == 1
    assert visitor.get("/").press("Filtern", rent="1234,6").column() == []


def test_a_link_to_a_filter_is_neutral(served):
    page = visitor_in(served, "de").get("/?rent=1234.500")
    assert len(page.column()) == 1
    assert len(page.press("Filtern").column()) == 1
    assert visitor_in(served, "de").get("/?rent=1.2345").column() == []


LOTS = """
cell type Lot { id: Int, kilos: Decimal, price: Decimal [currency("EUR")], due: Date, code: String }
cell Lots [public, frame(german)] {
    memory { lots: Map<Int, Lot> }
    on german() -> Frame { { language: "de" } }
    on put(lot: Lot) [PUT "/api/lot"] { lots.set(lot.id, lot) }
    on ship(id: Int, kilos: Decimal) [POST "/api/{id}/ship"] {
        let l = lots[id] ?? fail(404, "No lot.")
        require kilos <= l.kilos else 409 "{l.code} has {l.kilos} kg for {l.price} until {l.due}."
    }
    on weigh(l: Lot) [POST "/api/weigh"] { require l.id > 0 else 409 "At most {l.kilos} kg." }
    on price(l: Lot) [POST "/api/price"] { require l.id > 0 else 409 "Only {l.price} left." }
    on pick(id: Int, n: Int) [POST "/api/{id}/pick"] { require n < 0 else 409 "Only {id} left." }
    page home() [GET "/"] {
        table for l in lots {
            "Text": if l.id > 0 { "{l.kilos} kg" } else { "" }
            "Link": Ui.link("{l.kilos}", "/")
            button "Pick" pick(l.id)
            button "Ship" ship(l.id) [confirm("At most {l.kilos} kg.")]
        }
    }
}"""


def test_a_value_in_a_sentence_has_the_notation_of_its_page():
    visitor = Visitor(Served(LOTS))
    lot = {"id": 1, "kilos": "1.125", "price": "1234.5", "due": "2027-03-01", "code": "7.500"}
    visitor.api("PUT", "/api/lot", lot)
    page = visitor.get("/")
    assert page.texts("tbody td")[:2] == ["1,125 kg", "1,125"]
    form = page.press("Ship")
    assert "At most 1,125 kg." in form.source
    rejected = form.press("Ship", kilos="2")
    assert "7.500 has 1,125 kg for 1.234,50\xa0€ until 01.03.2027." in rejected.source
    refusal = visitor.api("POST", "/api/1/ship", {"kilos": "2"}).json["error"]
    assert refusal == "7.500 has 1.125 kg for 1234.5 until 2027-03-01."
    assert "Only 1 left." in page.press("Pick").press("Pick", n="1").source
    visitor.api("PUT", "/api/lot", lot | {"kilos": "1125"})
    assert "At most 1.125 kg." in visitor.get("/").press("Ship").source


NOTES = """
cell type Note { id: Int, title: String? }
cell Notes [public, frame(german)] {
    memory { notes: Map<Int, Note> }
    on german() -> Frame { { language: "de", words: { Rent: "Miete", Untitled: "Ohne Titel" } } }
    on put(note: Note) [PUT "/api/note"] { notes.set(note.id, note) }
    on touch(id: Int, n: Int) [POST "/api/touch"] { require n > 0 else 409 "Too few." }
    on kind(id: Int) -> String { if id > 0 { "Rent" } else { "Untitled" } }
    page list() [GET "/notes"] { table for note in notes { title } }
    page detail(id: Int) [GET "/notes/{id}"] {
        let name = notes[id]?.title
        title name ?? "Untitled"
        heading kind(id)
        heading "{name ?? ""}"
        form "Touch" touch(id) [notice("Saved: {name ?? ""}")]
        Ui.up(view, name ?? kind(id), "/own")
    }
}"""


@pytest.fixture(scope="module")
def reader():
    return Visitor(Served(NOTES))


@pytest.mark.parametrize("title", ["Rent", "Cancel", "<b>Tom & 'Jerry'"])
def test_stored_text_is_not_translated(reader, title):
    reader.api("PUT", "/api/note", {"id": 1, "title": title})
    page = reader.get("/notes/1")
    assert page.texts("title, .ui-up, h1, h2") == [title, title, title, "Miete", title]
    assert page.press("Touch", n="0").texts("h1") == [title]
    assert page.press("Touch", n="1").texts(".ui-notice") == [f"Saved: {title}"]


def test_a_literal_beside_stored_text_is_translated(reader):
    assert reader.get("/notes/2").texts(".ui-up, h1") == ["Miete", "Ohne Titel"]


def test_a_pages_own_link_up_replaces_the_generated_one(reader):
    assert [link["href"] for link in reader.get("/notes/2").document.select(".ui-up")] == ["/own"]


def test_without_a_language_an_interpolation_is_plain():
    visitor = Visitor(Served(LOTS.replace('language: "de"', "").replace("{l.kilos}", "{l.price}")))
    lot = {"id": 1, "kilos": "1", "price": "1234.5", "due": "2027-03-01", "code": ""}
    visitor.api("PUT", "/api/lot", lot)
    assert visitor.get("/").texts("tbody td")[:2] == ["1234.5 kg", "1234.5"]


def test_json_and_handwritten_forms_are_neutral(served):
    visitor = visitor_in(served, "de")
    assert visitor.api("PUT", "/api/bill", {"rent": "1.200"}).status == 200
    assert stored(visitor) == "1.200"
    assert "1.250" in visitor.post("/scales", {"kilos": "1.250"}).source


def test_a_control_of_the_library_is_local_in_any_form(served):
    visitor = visitor_in(served, "de")
    form = visitor.get("/scales")
    assert '"1.250"' in form.press("Weigh").source
    assert '"1250"' in form.press("Weigh", kilos="1.250").source
    assert form.press("Weigh", kilos="1.25").status == 422
    assert visitor.get("/scales?mixed=1").status == 500


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("pl/1", "Rachunek na 1 234,50 €"),
        ("pl/22", "22 rachunki na 1 234,50 €"),
        ("pl/12", "12 rachunków na 1 234,50 €"),
        ("de/1", "One bill of 1.234,50 € {at} 01.07.2027, 16:30 UTC+04"),
        ("en/0", "0 bills of €1,234.50 {at} Jul 1, 2027, 4:30 PM UTC+04"),
    ],
)
def test_a_mail_has_plurals_and_local_values(served, path, text):
    mail = visitor_in(served, "").api("GET", f"/mail/{path}").json["result"]
    assert " ".join(mail.split()) == text


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ('a: Int [currency("EUR")]', "does not apply to Int"),
        ('a: Decimal [currency("euro")]', "three capital letters"),
        ("a: Decimal [currency]", "three capital letters"),
        ("a: Decimal [currency(kode)], code: String", "must name a String or an enum"),
        ("a: Decimal [currency(code)], code: Int", "must name a String or an enum"),
    ],
)
def test_a_wrong_currency_is_an_error(field, message):
    program = f"cell type Row {{ {field} }} cell A {{ on f(r: Row) {{ r.a }} }}"
    assert [message in found.message for found in diagnostics(program)] == [True]
