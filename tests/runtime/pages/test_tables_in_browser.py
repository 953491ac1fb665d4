"""Chromium selects and exports the rows of a table."""

import pytest
from playwright.sync_api import expect

from tests.support.browser import needs_browser, opened_browser
from tests.support.nodes import ServedNode

pytestmark = [pytest.mark.slow, needs_browser]

SOURCE = """
cell type Jar { id: Int, size: Int }
cell Pantry [public] {
    memory { jars: Map<Int, Jar> }
    on fill() [POST "/fill"] { for id in range(1, 41) { jars.set(id, { id, size: id }) } }
    on empty(ids: List<Int>) -> Int [POST "/empty"] {
        for id in ids { jars.delete(id) }
        len(ids)
    }
    page shelf() [GET "/", scan] {
        button "Fill" fill()
        table [between(size), sum(size), export] for jar in jars {
            id, size
            button "Empty" empty(selected) [notice("{result} jars are gone.")]
        }
    }
}"""


def test_ticked_rows_and_then_all_matches_are_emptied(tmp_path):
    (program := tmp_path / "pantry.cell").write_text(SOURCE)
    with ServedNode(tmp_path, "a", None, program=program) as node, opened_browser() as browser:
        page = browser.new_page(base_url=node.wait_ready().url)
        empty = page.get_by_role("button", name="Empty")
        page.goto("/")
        page.get_by_role("button", name="Fill").click()
        page.get_by_label("From").fill("5")
        page.get_by_role("button", name="Filter").click()
        for row in ("#row-5", "#row-7"):
            page.locator(row).get_by_role("checkbox").check()
        empty.click()
        expect(page.locator("dd")).to_have_text(["2", "5, 7"])
        empty.click()
        expect(page.locator(".ui-notice")).to_have_text("2 jars are gone.")
        page.get_by_label("All 34 matches").check()
        empty.click()
        expect(page.locator("dd").first).to_have_text("34")
        empty.click()
        expect(page.locator(".ui-notice")).to_have_text("34 jars are gone.")
        page.goto("/")
        expect(page.locator(".ui-notice")).to_have_count(0)
        with page.expect_download() as download:
            page.get_by_role("link", name="CSV").click()
        lines = download.value.path().read_text("utf-8-sig").splitlines()
        assert lines == ["Id,Size", "1,1", "2,2", "3,3", "4,4"]
