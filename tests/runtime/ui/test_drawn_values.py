"""Pages draw nested values, files, charts and groups of fields, and serve only what they draw."""

import re
import shutil
from decimal import Decimal
from hashlib import sha256

import pytest
from bs4 import BeautifulSoup
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.errors import SomaError
from somart.core.std import draw_chart
from somart.core.values.markup import plain
from tests.runtime.auth.served_programs import Served
from tests.runtime.pages.visitor import Shown, Visitor
from tests.runtime.ui.gallery_content import GALLERY, SITE, file
from tests.support.commands import call_soma

pytestmark = pytest.mark.slow
PAGE = {"Accept": "text/html"}


@pytest.fixture(scope="module")
def served():
    served = Served(GALLERY.read_text())
    assert Visitor(served).api("POST", "/api/sites", SITE).json == {"result": 1}
    return served


def shown(served, address, **headers):
    return Shown(Visitor(served), address, served.ask("GET", address, headers=PAGE | headers))


def test_a_record_has_tables_pairs_and_files_in_its_notation(served):
    page = shown(served, "/sites/1", **{"x-language": "de"})
    assert page.texts(".ui-nested th") == ["Part", "Cost", "Due", "Receipt"]
    assert page.texts(".ui-nested td")[:4] == ["41", "1.234,50 €", "01.03.2027", "r.txt 1 B"]
    assert page.texts("dd dt, dd dd") == ["<i>Ann</i>", "02.01.2027", "bob_b", "03.02.2027"]
    assert page.texts("main > dl > dd > .ui-file") == ["manual.pdf 1,6 kB"]
    assert [image["alt"] for image in page.document.select("img")] == ["<b>'.png", "b.png"]
    assert page.document.select("main b, main i") == []
    assert "{" not in page.document.text
    assert SITE["manual"]["content"][:12] not in page.source


def test_a_history_does_not_claim_that_an_operator_has_created_a_row(served):
    assert shown(served, "/pieces").texts(".ui-history strong")[-1] == "Created or restored"


def test_display_writes_records_and_maps_as_text():
    program = """
cell type Line { unit_cost: Decimal [places(2), currency(code)], code: String, due: Date? }
cell type Stage { variants { InProgress [label("Under way")] } }
cell Texts {
    on texts() [GET "/"] {
        let line = Line { unit_cost: decimal(3), code: "EUR" }
        let stages: Map<Stage, Bool> = { InProgress: true }
        [display([line, line], { language: "de" }), display(stages), display(bytes("abc"))]
    }
}"""
    line = "Unit cost: 3,00\N{NO-BREAK SPACE}€, Code: EUR"
    texts = [f"{line}; {line}", "Under way: Yes", "3\N{NO-BREAK SPACE}B"]
    assert Served(program).ask("GET", "/").json == texts


def test_a_file_is_served_only_by_a_page_that_shows_it(served):
    query = "?_file=" + sha256(b"%PDF" * 400).hexdigest()
    assert shown(served, "/sites/1").element("manual.pdf")["href"] == f"/sites/1{query}"
    sent = served.ask("GET", f"/sites/1{query}")
    assert (sent.body, sent.headers["content-disposition"]) == ("%PDF" * 400, "attachment")
    assert served.ask("GET", f"/sites/1{query}", headers={"x-stranger": "1"}).status == 403
    for other in ("/names/1?", "/sites?", "/sites/2?", "/sites/-/edit?row_id=1&"):
        assert served.ask("GET", other + query[1:]).status == 404


def test_an_svg_is_no_image(served):
    drawing = file("a.svg", "image/svg+xml", b"<svg/>")
    site = Visitor(served).api("POST", "/api/sites", {"title": "a", "manual": drawing}).json
    page = shown(served, f"/sites/{site['result']}")
    assert page.document.select("img") == []
    sent = served.ask("GET", page.element("a.svg")["href"])
    assert sent.headers["content-disposition"] == "attachment"


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"photos": [file("a.txt", "text/plain", b"")]}, "accept"),
        ({"manual": file("a.png", "image/png", b"")}, "accept"),
        ({"manual": file("A.PDF", "application/octet-stream", b"")}, None),
        ({"photos": [file("a.jpg", "application/octet-stream", b"")]}, None),
        ({"zone": "Berlin"}, "time_zone"),
        ({"zone": "localtime"}, "time_zone"),
        ({"zone": "+05:30"}, None),
    ],
)
def test_the_api_checks_types_of_files_and_zones(served, fields, code):
    response = Visitor(served).api("POST", "/api/sites", {"title": "a"} | fields).json
    assert [problem["code"] for problem in response.get("fields", [])] == ([code] if code else [])


def test_a_form_gathers_its_groups_and_keeps_its_names(served):
    page = shown(served, "/sites/-/add")
    controls = page.document.select("form > * [name]:not([type=hidden], template *)")
    names = ["title", "city", "zone", "notes", "photos", "manual"]
    assert [control["name"] for control in controls] == names
    assert page.texts(".ui-group legend, .ui-group label > span") == ["Place", "City", "Time zone"]
    assert [x.get("accept") for x in controls[-2:]] == ["image/*", ".pdf, image/svg+xml"]
    assert {"UTC", "Europe/Berlin", "America/New York"} < set(page.texts("[name=zone] option"))
    rejected = page.press(page.texts(".ui-submit button")[0], title="a", zone="Mars")
    assert rejected.errors == {"zone": "Choose one of the options."}


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ('a: File [accept("png")]', "invalid argument of `accept`"),
        ('a: String [accept(".png")]', "`accept` does not apply to String"),
        ("a: Int [time_zone]", "`time_zone` does not apply to Int"),
        ('a: List<Inner> [help("x")]', "`help` does not apply to a record"),
        ("a: Int [group]", "`group` takes a name"),
    ],
)
def test_a_misplaced_note_is_an_error(tmp_path, field, message):
    main = tmp_path / "main.cell"
    main.write_text(f"cell type Inner {{ n: Int }}\ncell type Outer {{ {field} }}\n")
    result = call_soma("check", main)
    assert result.code == 1
    assert message in result.out + result.err


def test_an_unknown_address_is_a_page_with_a_way_out_for_a_browser(served):
    page = shown(served, "/nothing")
    assert page.status == 404
    assert page.texts("header, h1, a") == ["There is no such page.", "To the start page"]
    assert "error" in served.ask("GET", "/nothing").json


def test_charts_have_ticks_in_the_notation_a_legend_and_a_table(served):
    page = shown(served, "/", **{"x-language": "de"})
    assert page.texts(".ui-figures") == ["Units27Open12.345.678,90 €Occupancy93 %"]
    first = page.document.select_one(".ui-chart")
    ticks = [tick.text for tick in first.select("svg:first-child text")]
    assert ticks == ["-2.000", "0", "2.000", "4.000", "6.000", "8.000", "10.000"]
    assert [entry.text for entry in first.select(".ui-legend li")] == ["Billed", "Paid"]
    assert [x.text for x in first.select("tbody tr:first-child *")] == ["2027-1", "-1.099,5", "700"]
    assert first.select_one("rect title").text == "2027-1 · Billed: -1.099,5"
    assert page.texts(".ui-empty") == ["Hier gibt es noch nichts."]
    assert page.document.select("[style], style") == []


NUMBERS = st.none() | st.integers() | st.floats() | st.decimals(-(10**9), 10**9, places=2)


@settings(max_examples=60, deadline=None)
@given(
    st.sampled_from(["bars", "lines"]),
    st.lists(st.tuples(st.text("<&'a 1", max_size=30), NUMBERS, NUMBERS).map(list), min_size=1),
)
def test_every_finite_number_has_a_mark_inside_the_plot(kind, rows):
    chart = plain(draw_chart(kind, ["", "<a>", "b"], rows, rows, {}))
    marks = BeautifulSoup(chart, "html.parser").select("rect, circle")
    numbers = [x for row in rows for x in row[1:] if x is not None and Decimal(x).is_finite()]
    assert len(marks) == len(numbers)
    assert "<a" not in chart
    for mark in marks:
        assert not re.search(r"-[1-9]|nan|inf", " ".join(mark.attrs.values()))
        extent = (mark.get(name, "0%") for name in ("x", "cx", "width"))
        assert sum(float(share.removesuffix("%")) for share in extent) <= 100.01


def test_bars_are_proportional_from_zero():
    rows = [["a", 100], ["b", 50], ["c", -25]]
    chart = BeautifulSoup(plain(draw_chart("bars", ["", "n"], rows, rows, {})), "html.parser")
    zero = float(chart.select_one(".ui-zero")["y1"])
    a, b, c = ((float(bar["y"]), float(bar["height"])) for bar in chart.select("rect"))
    assert [sum(a), sum(b), c[0]] == pytest.approx([zero] * 3, abs=0.1)
    assert [a[1], b[1]] == pytest.approx([4 * c[1], 2 * c[1]], abs=0.4)


@pytest.mark.parametrize(
    ("kind", "rows"), [("pie", [["a", 1]]), ("bars", [["a"]]), ("bars", [["a", "1"]])]
)
def test_a_chart_rejects_what_it_cannot_draw(kind, rows):
    with pytest.raises(SomaError, match="a chart"):
        draw_chart(kind, ["", "n"], rows, rows, {})


def test_verify_finds_inputs_with_an_accepted_file_and_a_zone(tmp_path):
    main = tmp_path / "main.cell"
    main.write_text("""
cell Album {
    memory { zones: Map<String, String> }
    rule "the album stays empty" for zone in zones { zone == "" }
    on add(photo: File [accept("image/*")], zone: String [time_zone]) [POST "/photos"] {
        zones.set(photo.name, zone)
    }
}""")
    result = call_soma("verify", main)
    assert result.code == 1
    assert "image/example" in result.out


def test_words_finds_help_groups_and_menus(tmp_path):
    call_soma("words", shutil.copy(GALLERY, tmp_path), "de").check()
    catalogue = (tmp_path / "locale/de.po").read_text()
    for text in ("Without tax", "Place", "Work", "Leave", "Billed", "Occupancy"):
        assert f'msgid "{text}"' in catalogue
