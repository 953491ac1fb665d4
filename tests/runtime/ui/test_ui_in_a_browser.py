"""Chromium uses the handwritten pages of workshop.cell, which have every piece of `ui`."""

import shutil
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.support.browser import needs_browser, opened_browser
from tests.support.nodes import ServedNode

pytestmark = [pytest.mark.slow, needs_browser]
HOSTILE = "<img src=x onerror=alert(1)>'\" hx-get </textarea><option value=''></option>"
FULL = {
    "title": HOSTILE,
    "notes": f"\n    indented\n{HOSTILE}",
    "contact": "ann@example.com",
    "api_key": "hunter2",
    "price": "12.50",
    "weight": 0.25,
    "insured": False,
    "due": "2028-02-29",
    "starts": "2028-07-01T07:30:15.123Z",
    "reference": "0f8fad5b-d9cb-469f-a165-70867728950e",
    "stage": "InProgress",
    "passed": ["Done", "Planned"],
    "tags": [HOSTILE, "two\nlines"],
    "owner": 150,
    "spares": [90, 7],
    "photos": [{"name": "<b>.png", "content_type": "image/png", "content": "eA=="}],
    "lines": [{"part": 70, "qty": 1, "remark": "first"}, {"part": 2, "qty": 2, "remark": "last"}],
}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("ui")
    program = shutil.copy(Path(__file__).with_name("workshop.cell"), folder)
    with ServedNode(folder, "a", None, program=program) as served:
        yield served.wait_ready()


@pytest.fixture(scope="module")
def context(node):
    with opened_browser(restores_pages=True) as browser:
        yield browser.new_context(base_url=node.url)


@pytest.fixture
def page(context):
    """A tab in which no script fails, and nothing violates the content security policy."""
    page, problems = context.new_page(), []
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("console", lambda line: "Security" in line.text and problems.append(line.text))
    yield page
    page.close()
    assert problems == []


def added(node, **fields):
    return node.request("POST", "/api/jobs", {"title": "Job"} | fields).body


def stored(node, job):
    return node.get(f"/api/jobs/{job['id']}")


def press(page, name):
    with page.expect_navigation():
        page.get_by_role("button", name=name, exact=True).click()


def test_an_untouched_form_stores_what_it_has_shown(node, page):
    job = added(node, **FULL)
    page.goto(f"/jobs/{job['id']}")
    expect(page.locator("h1")).to_have_text(HOSTILE)
    expect(page.locator("dd")).to_have_text(["No", "Done, Planned", "<b>.png"])
    expect(page.locator("[aria-current=page]")).to_have_text("Jobs")
    expect(page.locator("[name=owner] :checked")).to_have_text("<i>Part</i> 150")
    assert page.locator("img:not(.ui-stored > *), b, i").count() == 0
    page.get_by_label("Weight").fill("0.5")
    press(page, "Save")
    assert stored(node, job) == job | {"weight": 0.5}
    expect(page.get_by_role("status")).to_have_text("Saved.")
    expect(page.locator(f"#row-{job['id']}")).to_be_focused()
    expect(page.locator(f"#row-{job['id']}")).to_contain_text("2028-07-01 09:30")
    assert page.locator("img, b, i").count() == 0


def test_rows_lookups_and_files_survive_a_rejection(node, page):
    job = added(node, **FULL)
    page.goto(f"/jobs/{job['id']}")
    page.get_by_role("button", name="Remove").first.click()
    page.get_by_role("group", name="Lines").get_by_role("button", name="Add").click()
    page.keyboard.type("12")
    expect(page.get_by_role("listbox").get_by_role("option").first).to_have_text("<i>Part</i> 12")
    for key in ("ArrowDown", "Enter", "Tab", "3"):
        page.keyboard.press(key)
    page.get_by_label("Spares").fill("199")
    page.get_by_role("listbox").get_by_role("option").click()
    page.get_by_label("<i>Part</i> 90").uncheck()
    page.get_by_label("Remove <b>.png").check()
    page.get_by_role("group", name="Tags").get_by_role("button").click()
    page.keyboard.type("new")
    page.get_by_label("Title").fill("   ")
    press(page, "Save")
    expect(page.get_by_label("Title")).to_be_focused()
    expect(page.get_by_label("Title")).to_have_accessible_description("This field is required.")
    page.keyboard.type("x")
    press(page, "Save")
    assert stored(node, job) == job | {
        "title": "x   ",
        "spares": [7, 199],
        "photos": [],
        "tags": [*FULL["tags"], "new"],
        "lines": [FULL["lines"][1], {"part": 112, "qty": 3, "remark": ""}],
    }


def test_a_conflict_shows_both_values(node, page):
    job = added(node, owner=1)
    page.goto(f"/jobs/{job['id']}")
    node.request("PATCH", f"/api/jobs/{job['id']}", {"owner": 2, "urgent": True})
    page.get_by_label("Owner").select_option("3")
    press(page, "Save")
    expect(page.locator(".ui-error")).to_contain_text("that version: <i>Part</i> 2")
    expect(page.get_by_label("Owner")).to_have_value("3")
    press(page, "Save")
    assert stored(node, job) == job | {"owner": 3, "urgent": True}


def test_the_place_in_a_table_outlasts_a_deletion(node, page):
    jobs = [added(node, title=f"Paged {number:02}") for number in range(27)]
    page.goto("/jobs")
    expect(page.locator("[name=stage] :checked")).to_have_text("All")
    page.get_by_role("searchbox", name="Search").fill("Paged")
    press(page, "Filter")
    page.get_by_role("link", name="Title").click()
    expect(page.locator("[aria-sort=ascending]")).to_have_text("Title")
    page.get_by_role("link", name="Next").click()
    for neighbour in (jobs[26], jobs[24]):  # the second deletion empties the last page
        expect(page.get_by_text("Page 2")).to_be_visible()
        page.get_by_role("link", name="Delete").first.click()
        press(page, "Delete")
        expect(page.locator(f"#row-{neighbour['id']}")).to_be_focused()
    expect(page.get_by_role("searchbox")).to_have_value("Paged")


def test_unsaved_text_is_not_lost_silently(node, page):
    job = added(node)
    page.goto(f"/jobs/{job['id']}")
    page.get_by_label("Notes").click()
    page.keyboard.type("draft")
    dialogs = []
    page.on("dialog", lambda dialog: (dialogs.append(dialog.type), dialog.dismiss()))
    page.get_by_role("button", name="Finish").click()
    with page.expect_event("dialog"):
        page.get_by_role("link", name="Cancel").click(no_wait_after=True)
    press(page, "Save")
    assert dialogs == ["confirm", "beforeunload"]
    assert stored(node, job) == job | {"notes": "draft"}


def test_a_form_is_sent_once_and_works_again_after_back(node, page):
    job = added(node)
    page.goto(f"/jobs/{job['id']}")
    send_twice = """form => [1, 2].map(
        () => form.dispatchEvent(new Event("submit", { bubbles: true, cancelable: true })))"""
    assert page.locator(".ui-post").evaluate(send_twice) == [True, False]
    press(page, "Save")
    node.request("PATCH", f"/api/jobs/{job['id']}", {"title": "Renamed"})
    page.evaluate("history.back()")
    expect(page.locator("h1")).to_have_text("Renamed")
    press(page, "Finish")
    assert stored(node, job)["stage"] == "Done"


def test_a_mailed_token_survives_a_rejection_and_leaves_the_address(page):
    page.goto("/reset#token=mailed")
    for password in ("password", "a better one"):
        expect(page.get_by_label("Token")).to_have_count(0)
        assert "mailed" not in page.url
        page.get_by_label("Password").fill(password)
        press(page, "Save")
    expect(page.get_by_role("status")).to_have_text("Saved.")
    assert "mailed" not in page.evaluate("JSON.stringify(sessionStorage) + location.href")


@pytest.mark.parametrize(("width", "scheme"), [(1200, "light"), (375, "dark")])
def test_pages_are_accessible_and_fit_the_screen(node, page, width, scheme):
    job = added(node, **FULL | {"title": "W" * 80, "urgent": True})
    page.set_viewport_size({"width": width, "height": 800})
    page.emulate_media(color_scheme=scheme)

    def check():
        found = Axe().run(page)
        assert found.violations_count == 0, found.generate_report()
        assert page.evaluate("document.documentElement.scrollWidth") <= width

    page.goto("/jobs?q=WWW")
    expect(page.get_by_text("It is urgent.").first).to_be_visible()
    check()
    page.goto(f"/jobs/{job['id']}")
    page.get_by_label("Street").fill("Main Street")
    press(page, "Save")
    check()


def test_words_translate_labels_choices_and_limits(node):
    headers = {"Accept-Language": "de", "Content-Type": "application/x-www-form-urlencoded"}
    path = f"/jobs/{added(node)['id']}"
    text = node.exchange("POST", path, b"title=" + b"x" * 81, headers).body.decode()
    assert all(word in text for word in ("Titel", "In Arbeit", "Höchstens 80 Zeichen."))


@pytest.mark.parametrize(
    ("method", "path", "location"),
    [
        ("POST", "/delete?id=0&_back=q%3Da%2520b", "/jobs?q=a%20b#row-0"),
        ("POST", "/delete?id=0&_back=%0D%0A//evil.example%23", "/jobs#row-0"),
        ("GET", "/jobs?page=90&_other=1", "/jobs?page=89&_moved=page"),
        ("GET", "/jobs?page=89&_moved=page", "/jobs"),
    ],
)
def test_redirects_keep_only_a_query(node, method, path, location):
    response = node.exchange(method, path)
    assert (response.status, response.headers["Location"]) == (303, location)


def test_the_assets_are_revalidated(node):
    tag = node.exchange("GET", "/_ui/ui.css").headers["ETag"]
    assert node.exchange("GET", "/_ui/ui.css", None, {"If-None-Match": tag}).status == 304
    assert node.exchange("GET", "/_ui/ui_assets.py").status == 404
