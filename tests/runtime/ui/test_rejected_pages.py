"""A form stores no default unseen, and a rejection says what and where, at a bounded cost."""

from pathlib import Path

import pytest
from bs4 import BeautifulSoup

from somart.core.validation.text_passages import differing_passages
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Shown, Visitor, fields_of
from tests.runtime.rejections.browsing import multipart
from tests.runtime.validation.wire_programs import Service

pytestmark = pytest.mark.slow
BILL = {"title": "Roof", "tax": "19", "lines": [{"part": 2}]}
GERMAN = {"Lines": "Zeilen", "Part": "Teil", "Qty": "Menge", "Unit": "Einheit", "Hour": "Stunde"}
DEFAULT_ROW = {"part": "", "qty": "1", "unit": "Piece", "taxed": "on", "due": ""}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bills")
    (folder / "locale").mkdir()
    entries = (f'msgid "{english}"\nmsgstr "{german}"\n' for english, german in GERMAN.items())
    (folder / "locale/de.po").write_text("\n".join(entries))
    return Served(Path(__file__).with_name("bills.cell").read_text(), path=str(folder / "app.cell"))


@pytest.fixture
def ann(served):
    visitor = Visitor(served)
    visitor.api("POST", "/api/login", {"name": "ann", "password": "x"})
    visitor.api("PUT", "/api/bills/1", BILL)
    return visitor


def stored(visitor):
    return visitor.api("GET", "/api/bills").json


def send(page, typed):
    return page.press(page.texts(".ui-primary")[0], **typed)


def row(number, **changes):
    return {f"lines[{number}][{name}]": text for name, text in (DEFAULT_ROW | changes).items()}


@pytest.mark.parametrize("name", ["tax", "count", "lines[0][qty]", "lines[0][unit]"])
def test_an_emptied_field_of_an_edit_is_required(ann, name):
    page = send(ann.get("/-/edit?row_id=1"), {name: " "})
    assert page.errors == {name: "This field is required."}


def test_an_empty_field_of_a_new_form_gets_its_default(ann):
    send(ann.get("/-/add"), {"title": "New", "count": ""})
    assert stored(ann)[1]["count"] == 1


@pytest.mark.parametrize("address", ["/-/add", "/-/edit?row_id=1"])
@pytest.mark.parametrize("first", [1, 1_000_000])
def test_an_untouched_row_is_not_stored_even_after_a_rejection(ann, address, first):
    rejected = send(ann.get(address), {"title": ""} | row(first) | row(first + 1, qty="2"))
    send(rejected, {"title": "New"})
    assert [x["qty"] for x in stored(ann)[-1]["lines"] if x["part"] is None] == [2]


def test_a_stored_row_that_has_only_defaults_stays(ann):
    ann.api("PUT", "/api/bills/1", BILL | {"lines": [{}]})
    send(ann.get("/-/edit?row_id=1"), {"title": "New"})
    assert [(x["title"], len(x["lines"])) for x in stored(ann)] == [("New", 1)]


HANDWRITTEN = """
cell type Step { minutes: Int = 5 }
cell type Task { hours: Int = 1, steps: List<Step> = [] }
cell type Site { city: String, floor: Int = 0 }
cell type Job { rate: Int = 10, site: Site?, tasks: List<Task> = [] }
cell A {
    on blank() [GET "/new"] { to_string(hidden_fields(new_form(Job))) }
    on edit() [GET "/edit"] { to_string(hidden_fields(new_form(Job, { rate: 19 }))) }
    on save(form: Form<Job>) [POST "/"] { { value: form.value, code: form.fields.rate.code } }
    on change(form: Form<Patch<Job>>) [POST "/patch"] { bind_form(form, { rate: 19 }).fields.rate }
    on load(form: Form<Upload>) [POST "/load", rejected_to(again)] {
        let upload = form?
        len(from_json(upload.sheet.content, List<Site>))
    }
    on again(form: Form<Upload>) { markup("{form.fields.sheet.error}") }
}
cell type Upload { sheet: File }
"""


def test_handwritten_forms_store_no_default_unseen():
    api = Service(HANDWRITTEN)

    def sent_from(address, *fields):
        inputs = BeautifulSoup(api.get(address).json["result"], "html.parser")("input")
        return api.upload("/", *((x["name"], x["value"]) for x in inputs), *fields).json

    assert sent_from("/edit", ("rate", ""))["code"] == "required"
    assert api.upload("/patch", ("rate", "")).json["code"] == "required"
    task = ("tasks[0][hours]", "1"), ("tasks[0][steps][0][minutes]", "5")
    untouched = sent_from("/new", ("site[city]", ""), ("site[floor]", "0"), *task)
    assert untouched["value"] == {"rate": 10, "site": None, "tasks": []}
    # These rows may have been stored, or a client has chosen them.
    for kept in sent_from("/edit", *task), api.upload("/", *task).json:
        assert kept["value"]["tasks"] == [{"hours": 1, "steps": [{"minutes": 5}]}]

    body, headers = multipart({"sheet": b'[\n{"city" 1}]'})
    assert "In line 2, column &quot;9&quot;" in api.ask("POST", "/load", body, headers).body


def test_controls_suit_their_fields(ann):
    form = ann.get("/-/add").document
    modes = {x["name"]: x["inputmode"] for x in form.select(".ui-form > .ui-field [inputmode]")}
    assert modes == {"price": "text", "count": "numeric", "tax": "text"}
    assert form.select_one("[name=starts]").parent.text == "Starts (Europe/Berlin)"
    page = send(ann.get("/-/add"), {"signing_secret": "a\r\nhunter2"})
    assert page.document.select_one("textarea[name=signing_secret]")
    assert "hunter2" not in page.source


@pytest.mark.parametrize(
    ("language", "message"),
    [("en", "This time does not exist in Europe/Berlin"), ("de", "gibt es in Europe/Berlin nicht")],
)
def test_a_format_invents_no_example_and_a_skipped_time_has_its_zone(ann, language, message):
    ann.cookies["language"] = language
    page = send(ann.get("/-/edit?row_id=1"), {"code": "x", "starts": "2027-03-28T02:30"})
    assert message in page.errors["starts"]
    formats = {"en": "Use the required format.", "de": "Verwenden Sie das geforderte Format."}
    assert page.errors["code"] == formats[language]


@pytest.mark.parametrize(
    ("language", "content", "message"),
    [
        (
            "en",
            b"payer;Amount\nAnn;5,00\nBob;unpaid\nCy;1;2\n",
            'In line 3, column "Amount": Enter a number.\n'
            "In line 4 of the file: This row has more cells than there are columns.",
        ),
        (
            "de",
            b"payer,amount\nAnn,x\nBob,\n",
            "In Zeile 2, Spalte „amount“: Geben Sie eine Zahl ein.\n"
            "In Zeile 3, Spalte „amount“: Dieses Feld muss ausgefüllt werden.",
        ),
        ("de", b"payer,sum\nAnn,1\n", "In Zeile 1, Spalte „amount“: Diese Spalte fehlt."),
        ("en", b'payer,amount\n"A"n,1\n', 'In line 2, column "1": A quotation mark is not closed.'),
        ("en", b"PK\3\4\0\0", "This workbook is damaged or incomplete. Save it again."),
    ],
)
def test_an_error_in_a_file_is_at_its_control(served, ann, language, content, message):
    body, headers = multipart({"receipt": b"other", "sheet": content})
    cookies = "; ".join(map("=".join, (ann.cookies | {"language": language}).items()))
    headers |= {"Cookie": cookies, "Origin": "http://shop.example"}
    response = served.ask("POST", "/-/read_bank", body, headers)
    assert Shown(ann, "", response).errors == {"sheet": message}


def test_a_conflict_is_in_the_words_and_the_notation_of_its_page(ann):
    ann.cookies["language"] = "de"
    page = ann.get("/-/edit?row_id=1")
    line = {"part": 27, "unit": "Hour", "due": "2027-03-01"}
    theirs = {"lines": [line], "tax": "7.5", "starts": "2027-07-01T12:30:00Z"}
    ann.api("PUT", "/api/bills/1", BILL | theirs)
    errors = send(page, {"lines[0][qty]": "2", "tax": "1", "starts": "2027-01-01T00:00"}).errors
    assert errors[""].startswith("Zeilen: Dies wurde inzwischen")
    assert {name: error.partition("ersetzen: ")[2] for name, error in errors.items()} == {
        "": "Teil Bolt M127, Menge 1, Einheit Stunde, Taxed Ja, Due 01.03.2027",
        "tax": "7,5",
        "starts": "01.07.2027, 14:30 CEST",
    }


TEXT = " ".join(f"word{number}" for number in range(2000))


@pytest.mark.parametrize(
    ("theirs", "mine", "shown"),
    [
        (TEXT.replace("word1500 ", "theirs "), "Mine " + TEXT, "word1499 theirs word1501"),
        (TEXT.replace("word1500 ", ""), TEXT + " mine", "word1499 word1501"),
        (TEXT + " theirs", TEXT.replace("word7 ", ""), "word1999 theirs"),
        (TEXT, "", "word0 word1"),
        ("字" * 5000 + "彼" + "字" * 5000, "字" * 10_000, "字彼字"),
    ],
    ids=["replaced", "deleted", "appended", "emptied", "no spaces"],
)
def test_a_long_text_is_reduced_to_what_differs(theirs, mine, shown):
    passages = differing_passages(theirs, mine)
    assert shown in passages
    assert len(passages) < 250


def test_a_rejected_form_draws_little_more_than_its_largest_value(ann):
    def with_rows(length, **others):
        rows = {f"lines[{number}][qty]": "2" for number in range(length)}
        return send(ann.get("/-/add"), rows | others)

    slightly = with_rows(7)
    assert slightly.errors[""] == "Lines: Choose at most 5 items."
    assert "lines[6][qty]" in fields_of(slightly.document.form)
    flooded = with_rows(2000, _seen="x" * 300_000, count="9" * 300_000, _remove=["x"] * 3000)
    assert flooded.errors[""].endswith("Lines: The last rows were not kept.")
    assert len(flooded.document.select("fieldset > .ui-row")) == 15
    assert len(flooded.source) < 300_000


def test_blank_rows_make_no_form_too_long(ann):
    rows = {f"lines[{number}][qty]": "" for number in range(100)}
    send(ann.get("/-/add"), rows | row(100, qty="2") | {"title": "New"})
    assert [line["qty"] for line in stored(ann)[1]["lines"]] == [2]


def test_the_page_for_an_ended_session_has_labels_in_the_users_language(served):
    body, headers = multipart({"lines[0][unit]": "Hour", "api_key": "hunter2"})
    headers |= {"Accept-Language": "it, de-AT;q=0.9", "Origin": "http://shop.example"}
    page = Shown(None, "", served.ask("POST", "/-/add", body, headers))
    assert page.texts("h1, dt, dd") == [
        "Ihre Sitzung ist abgelaufen.",
        "Zeilen › Einheit",
        "Stunde",
    ]
    assert (page.document.html["lang"], "hunter2" in page.source) == ("de", False)
