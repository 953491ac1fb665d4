"""Chromium uses the menus, tables and forms of gallery.cell, on a desktop and on a phone."""

import re
import shutil
from hashlib import sha256

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.runtime.ui.gallery_content import GALLERY, PHOTO, SITE
from tests.support.browser import HIDDEN_BUTTONS, needs_browser, opened_browser
from tests.support.nodes import ServedNode

pytestmark = [pytest.mark.slow, needs_browser]
PHONE = {"width": 375, "height": 700}
EDIT = "/sites/-/edit?row_id=1"


def served_gallery(folder, url=None):
    return ServedNode(folder, "a", url, program=shutil.copy(GALLERY, folder))


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with served_gallery(tmp_path_factory.mktemp("gallery")) as served:
        assert served.wait_ready().request("POST", "/api/sites", SITE).status == 201
        yield served


@pytest.fixture(scope="module")
def context(node):
    with opened_browser() as browser:
        yield browser.new_context(base_url=node.url, timezone_id="Europe/Berlin")


@pytest.fixture
def page(context):
    """A tab in which no script fails, and nothing violates the content security policy."""
    page, problems = context.new_page(), []
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("console", lambda line: "Security" in line.text and problems.append(line.text))
    yield page
    page.close()
    assert problems == []


def link(page, name):
    return page.get_by_role("link", name=name, exact=True)


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


@pytest.mark.parametrize(("width", "scheme"), [(1360, "dark"), (375, "light")])
@pytest.mark.parametrize("address", ["/", "/sites/1", EDIT, "/pieces"])
def test_a_page_is_accessible_and_fits(page, address, width, scheme):
    page.set_viewport_size({"width": width, "height": 800})
    page.emulate_media(color_scheme=scheme)
    page.goto(address)
    found = Axe().run(page)
    assert found.violations_count == 0, found.generate_report()
    assert page.evaluate("document.documentElement.scrollWidth") <= width


@pytest.mark.parametrize("width", [320, 710, 900, 1030, 1600])
def test_a_long_link_hides_no_button(page, width):
    page.set_viewport_size({"width": width, "height": 800})
    page.goto("/sites")
    assert page.evaluate(HIDDEN_BUTTONS) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= width


def test_a_button_below_an_expanded_text_works(page):
    page.set_viewport_size(PHONE)
    page.goto("/sites")
    text = page.locator(".ui-long")
    folded = text.bounding_box()["height"]
    text.click()
    assert text.bounding_box()["height"] > 3 * folded
    link(page, "Edit").first.click(delay=50)
    expect(page.locator("h1")).to_contain_text("Edit")


@pytest.mark.parametrize("address", ["/sites?q=example", "/sites/1", EDIT])
def test_stored_images_are_shown(page, address):
    page.goto(address)
    page.locator("img").first.scroll_into_view_if_needed()
    expect(page.locator("img").first).to_have_js_property("naturalWidth", 96)


def test_a_page_serves_a_streamed_file_from_postgres(tmp_path, postgres_server):
    part = b'--b\r\nContent-Disposition: form-data; name="%s\r\n\r\n%s\r\n'
    photo = b'photos"; filename="a.png"\r\nContent-Type: image/png'
    content = PHOTO * 4000
    body = part % (b'title"', b"a") + part % (photo, content) + b"--b--\r\n"
    with served_gallery(tmp_path, postgres_server.create_database()) as node:
        form = {"Content-Type": "multipart/form-data; boundary=b"}
        assert node.wait_ready().exchange("POST", "/api/sites", body, form).status == 201
        address = re.search(r"<img src='([^']*)'", node.get("/sites"))[1]
        assert address == f"/sites?_file={sha256(content).hexdigest()}"
        sent = node.exchange("GET", address)
        assert (sent.body == content, sent.headers["Content-Type"]) == (True, "image/png")
        assert "private" in sent.headers["Cache-Control"]
        assert (
            node.exchange("GET", address, None, {"If-None-Match": sent.headers["ETag"]})[0] == 304
        )


def test_the_menu_is_a_side_bar_and_on_a_phone_a_popover(page):
    page.goto("/sites")
    assert link(page, "Pieces").bounding_box()["x"] < page.locator("h1").bounding_box()["x"]
    expect(page.locator("[aria-current=page]")).to_have_text("Sites")
    expect(button(page, "Menu")).to_be_hidden()
    page.set_viewport_size(PHONE)
    expect(link(page, "Pieces")).to_be_hidden()
    button(page, "Menu").click()
    link(page, "Pieces").click()
    button(page, "ann@example.com").click()
    button(page, "Leave").click()
    expect(page).to_have_url("/?left=1")


def test_a_phone_folds_unused_filters_and_shows_a_row_at_once(page):
    page.set_viewport_size(PHONE)
    page.goto("/sites")
    assert page.locator("tbody tr").first.bounding_box()["y"] < PHONE["height"] / 2.5
    expect(page.get_by_label("City")).to_be_hidden()
    button(page, "More filters").click()
    expect(page.get_by_label("Stage")).to_be_focused()


def test_the_way_up_keeps_the_search(page):
    page.goto("/sites?q=example")
    page.locator("tbody a").first.click()
    page.locator(".ui-up").click()
    expect(page).to_have_url("/sites?q=example")
    expect(page.locator(".ui-up")).to_have_count(0)


def test_the_keyboard_can_skip_the_menu_and_a_table(page):
    page.goto("/pieces")
    for key in ("Tab", "Enter", "Tab"):
        page.keyboard.press(key)
    expect(link(page, "New row")).to_be_focused()
    link(page, "Skip this table").press("Enter")
    page.keyboard.press("Shift+Tab")
    expect(link(page, "Row 25")).to_be_focused()


def test_a_selection_counts_its_rows_and_sends_their_keys(page):
    page.goto("/pieces?x=1")
    count = page.locator(".ui-selection output")
    expect(button(page, "Discard")).to_be_disabled()
    page.get_by_label("Select all rows of this page").check()
    expect(count).to_have_text("25")
    page.get_by_label("All 340 matches").check()
    expect(count).to_have_text("340")
    page.get_by_label("Select Row 3").uncheck()
    expect(count).to_have_text("24")
    button(page, "Discard").click()
    keys = "&".join(f"_selected={key}" for key in range(1, 26) if key != 3)
    expect(page).to_have_url(f"/?_back=x%3D1&{keys}")


def test_a_click_on_a_row_follows_its_link(page):
    page.goto("/pieces")
    page.locator("#row-7 .ui-badge").click()
    expect(page).to_have_url("/?row=7")


def test_a_form_focuses_its_first_field_and_describes_it(page):
    page.goto("/sites/-/add")
    expect(page.get_by_label("Title")).to_be_focused()
    expect(page.get_by_label("Title")).to_have_accessible_description("As on the <b>sign</b>")
    for _ in range(2):
        page.get_by_role("group", name="Lines").get_by_role("button", name="Add").click()
    expect(page.get_by_label("Cost").last).to_have_accessible_description("Without tax")
    ids = page.locator("[id]").evaluate_all("all => all.map(x => x.id)")
    assert len(ids) == len(set(ids))
    page.get_by_label("Title").fill(" ")
    page.get_by_label("Photos").set_input_files(
        {"name": "a.txt", "mimeType": "text/plain", "buffer": b"a"}
    )
    page.locator(".ui-submit button").click()
    described = "This field is required. As on the <b>sign</b>"
    expect(page.get_by_label("Title")).to_have_accessible_description(described)
    expect(page.get_by_label("Photos")).to_have_accessible_description(re.compile(r"type image/\*"))


def test_a_lookup_says_when_there_are_more(page):
    page.goto(EDIT)
    lookup = page.locator(".ui-lookup").last
    box = lookup.get_by_role("combobox")
    box.fill("B-")
    expect(lookup.get_by_role("option")).to_have_count(20)
    expect(lookup.get_by_role("status")).to_have_text("There are more. Type to narrow the search.")
    box.fill("B-4")
    expect(lookup.get_by_role("option")).to_have_count(2)
    expect(lookup.get_by_role("status")).to_be_empty()


def test_a_phone_cuts_off_no_choice_and_no_file(page):
    page.set_viewport_size(PHONE)
    page.goto(EDIT)
    below = "label => getComputedStyle(label, '::after').content"
    assert "boxes of two hundred" in page.locator(".ui-lookup label").first.evaluate(below)
    assert page.locator(".ui-lookup label").last.evaluate(below) == "none"
    assert page.get_by_label("Receipt").first.bounding_box()["width"] > 250


def test_back_after_a_deletion_shows_the_list(node, page):
    node.request("POST", "/api/sites", {"title": "Doomed"})
    page.goto("/sites?q=Doomed")
    link(page, "Delete").click()
    button(page, "Delete").click()
    expect(page.locator(".ui-empty")).to_be_visible()
    assert "_back" not in page.url
    page.go_back()
    expect(page.locator("h1")).to_have_text("Sites")


def test_a_time_names_a_foreign_zone_and_a_count_is_no_total(page):
    page.goto("/sites?q=example")
    expect(page.locator("time")).to_have_text("1970-01-01 09:00 JST", use_inner_text=True)
    expect(page.locator(".ui-pager")).to_have_text("Rows: 1")


def test_paper_has_the_whole_content_and_no_controls(page):
    page.goto("/sites")
    folded = page.locator(".ui-long").bounding_box()["height"]
    page.emulate_media(media="print", color_scheme="dark")
    assert page.locator("nav, button, .ui-button, input").locator("visible=true").count() == 0
    assert page.locator(".ui-long").bounding_box()["height"] > 3 * folded
    expect(page.locator("body")).to_have_css("background-color", "rgb(255, 255, 255)")


def test_a_rejected_login_is_centred_and_gains_nothing(page):
    page.goto("/entry?back=%2Fsites")
    page.keyboard.type("wrong\n")
    expect(page.get_by_role("alert")).to_have_text("The password is wrong.")
    expect(page.locator("main a, main button")).to_have_text(["Log in"])
    assert "_back" not in page.url
    box = page.locator(".ui-form").bounding_box()
    assert box["x"] + box["width"] / 2 == pytest.approx(page.viewport_size["width"] / 2, abs=1)
