"""What Chromium shows after a post: a notice that covers no filter, and a page for a large file."""

import pytest
from playwright.sync_api import expect

from tests.support.browser import needs_browser, opened_browser
from tests.support.nodes import ServedNode

pytestmark = [pytest.mark.slow, needs_browser]

SOURCE = """
cell type Draft { name: String, photo: File? }
cell type Jar { id: Int, size: Int }
cell Pantry [public] {
    memory { jars: Map<Int, Jar>  drafts: Map<String, Draft> }
    on fill() [POST "/fill"] { for id in range(1, 41) { jars.set(id, { id, size: id }) } }
    on top_up(id: Int) [POST "/jars/{id}"] { jars.set(id, { id, size: 99 }) }
    on plain(draft: Draft) [POST "/api/plain"] { drafts.set("plain", draft) }
    on large(draft: Draft) [POST "/api/large", max_body("13MiB")] { drafts.set("large", draft) }

    page shelf() [GET "/", scan] {
        button "Fill" fill()
        table [between(size)] for jar in jars {
            id, size
            button "Top up" top_up(jar.id)
        }
    }
    page plain_form() [GET "/plain"] { form "Save" plain() to "/" }
    page large_form() [GET "/large"] { form "Save" large() to "/" }
}"""


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pantry")
    (program := folder / "pantry.cell").write_text(SOURCE)
    (folder / "locale").mkdir()
    (folder / "locale" / "de.po").write_text('msgid "Save"\nmsgstr "Speichern"\n')
    with ServedNode(folder, "a", None, program=program) as node, opened_browser() as browser:
        yield browser.new_page(base_url=node.wait_ready().url, locale="de")


def send_photo(page, address, mebibytes, folder):
    (photo := folder / "rex.jpg").write_bytes(b"x" * (mebibytes << 20))
    page.goto(address)
    page.get_by_label("Name").fill("Rex")
    page.get_by_label("Photo").set_input_files(photo)
    page.get_by_role("button", name="Save").click()


def test_a_photo_above_the_default_limit_gets_a_page_and_back_restores_the_text(page, tmp_path):
    send_photo(page, "/plain", 12, tmp_path)
    expect(page.locator(".ui-rejection")).to_contain_text("Gehen Sie zurück zum Formular")
    page.go_back()
    expect(page.get_by_label("Name")).to_have_value("Rex")
    page.get_by_label("Photo").set_input_files([])
    page.get_by_role("button", name="Save").click()
    expect(page.locator(".ui-title + .ui-notice")).to_be_visible()


def test_max_body_accepts_that_photo_and_reports_a_larger_one_at_its_control(page, tmp_path):
    send_photo(page, "/large", 14, tmp_path)
    expect(page.locator(".ui-field .ui-error")).to_have_text("Choose a smaller file.")
    expect(page.get_by_label("Name")).to_have_value("Rex")
    page.once("dialog", lambda dialog: dialog.accept())
    send_photo(page, "/large", 12, tmp_path)
    expect(page.locator(".ui-title + .ui-notice")).to_be_visible()


def test_a_client_of_the_api_still_gets_json(page):
    response = page.request.post("/api/plain", multipart={"name": "x" * (9 << 20)})
    assert response.status == 413
    assert response.json()["error"].startswith("request body too large")


def test_the_notice_after_a_button_of_a_row_is_in_sight_and_covers_no_filter(page):
    page.goto("/")
    page.get_by_role("button", name="Fill").click()
    for row in (1, 3, 20):
        page.locator(f"#row-{row}").get_by_role("button").click()
        expect(page.locator(f"#row-{row}")).to_be_focused()
        expect(page.locator(".ui-notice, .ui-toast").last).to_be_in_viewport(ratio=1)
        filters = page.locator(".ui-filters").bounding_box()
        notice = page.locator(".ui-notice, .ui-toast").last.bounding_box()
        is_above = notice["y"] + notice["height"] <= filters["y"]
        assert is_above or notice["y"] >= filters["y"] + filters["height"]
    expect(page.locator(".ui-toast")).to_have_text(page.locator(".ui-notice").inner_text())
