"""What is typed key by key into Chromium is stored, or stays on the page."""

import shutil
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.support.browser import needs_browser, opened_browser
from tests.support.nodes import ServedNode

pytestmark = [pytest.mark.slow, needs_browser]
BILL = {"title": "Roof", "notes": "Original", "tax": "19", "lines": [{"part": 2, "qty": 3}]}
KEY = "-----BEGIN KEY-----\nAAAA\n-----END KEY-----"
STORAGE = "JSON.stringify([sessionStorage, localStorage, history.state])"
in_both_languages = pytest.mark.parametrize("page", ["en-US", "de-DE"], indirect=True)
in_one_browser = pytest.mark.parametrize("contexts", ["cache"], indirect=True)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("typing")
    program = shutil.copy(Path(__file__).with_name("bills.cell"), folder)
    with ServedNode(folder, "a", None, program=program) as served:
        yield served.wait_ready()


@pytest.fixture(scope="module", params=["cache", "no cache"])
def contexts(node, request):
    """An English and a German browser, with or without the back/forward cache."""
    with opened_browser(restores_pages=request.param == "cache") as browser:
        yield {x: browser.new_context(base_url=node.url, locale=x) for x in ("en-US", "de-DE")}


@pytest.fixture
def page(node, contexts, request):
    """Ann's tab with the list of bills, whose pages are in English."""
    node.request("PUT", "/api/bills/1", BILL)
    context, problems = contexts[getattr(request, "param", "en-US")], []
    context.request.post("/api/login", data={"name": "ann", "password": "x"})
    page = context.new_page()
    show_in(page, node, "en")
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.dialogs = []
    page.on("dialog", lambda dialog: (page.dialogs.append(dialog.type), dialog.accept()))
    page.goto("/")
    yield page
    page.close()
    assert problems == []


def show_in(page, node, language):
    page.context.add_cookies([{"name": "language", "value": language, "url": node.url}])


def stored(node):
    return node.get("/api/bills")


def control(page, name):
    return page.locator(f"[name='{name}']")


def type_into(page, **texts):
    for name, text in texts.items():
        control(page, name).clear()
        control(page, name).press_sequentially(text)


def follow(page, text):
    with page.expect_navigation():
        page.locator("a:not(.ui-up), button").get_by_text(text, exact=True).click()


def save(page):
    with page.expect_navigation():
        page.locator(".ui-primary").click()


def go_back(page, steps=1):
    """Playwright's own method waits for a `load`, which a cached page does not fire."""
    page.evaluate(f"setTimeout(() => history.go(-{steps}))")


def save_offline(page):
    page.context.set_offline(True)
    page.locator(".ui-primary").click(no_wait_after=True)
    expect(page.locator("#main-frame-error")).to_be_visible()
    page.context.set_offline(False)


@in_both_languages
def test_a_number_is_read_as_its_page_writes_it(node, page):
    for language, typed, price, count in (
        ("de", ("12,50", "1.000"), "12.50", 1000),
        ("de", ("-1.200", "2"), "-1200", 2),
    ):
        show_in(page, node, language)
        page.goto("/-/edit?row_id=1")
        type_into(page, price=typed[0], count=typed[1])
        save(page)
        assert (stored(node)[0]["price"], stored(node)[0]["count"]) == (price, count)
    show_in(page, node, "en")
    page.goto("/-/edit?row_id=1")
    type_into(page, price="0,25", count="1.000")
    save(page)
    expect(page.locator(".ui-error")).to_have_text(
        ["Enter a number such as 1,234.50.", "Enter a whole number."]
    )
    expect(control(page, "price")).to_have_value("0,25")
    assert stored(node)[0]["price"] == "-1200"


@in_both_languages
def test_back_after_a_save_does_not_overwrite_a_later_change(node, page):
    follow(page, "Edit")
    type_into(page, notes="Mine")
    save(page)
    node.request("PUT", "/api/bills/1", BILL | {"notes": "Theirs"})
    go_back(page)
    expect(control(page, "notes")).to_have_value("Theirs")
    type_into(page, title="Wall")
    save(page)
    assert (stored(node)[0]["title"], stored(node)[0]["notes"]) == ("Wall", "Theirs")
    assert "Mine" not in page.evaluate(STORAGE)


def test_back_does_not_hide_a_conflict_in_a_handwritten_form(node, page):
    assert "autocomplete" not in page.request.get("/by-hand?is_new=true").text()
    page.goto("/by-hand")
    type_into(page, title="Mine")
    save(page)
    node.request("PUT", "/api/bills/1", BILL | {"title": "Theirs"})
    with page.expect_navigation(url="**/by-hand", wait_until="commit"):
        go_back(page)
    save(page)
    assert stored(node)[0]["title"] == "Theirs"


@in_both_languages
def test_back_after_a_failed_save_has_the_text_and_finds_a_conflict(node, page):
    follow(page, "Edit")
    type_into(page, notes="Mine", price="1.5")
    page.get_by_role("button", name="Remove").click()
    page.get_by_role("button", name="Add").click()
    page.keyboard.type("M117")
    page.get_by_role("option", name="Bolt M117").click()
    page.get_by_label("Unit").select_option("Hour")
    page.get_by_label("Taxed").uncheck()
    save_offline(page)
    node.request("PUT", "/api/bills/1", BILL | {"notes": "Theirs", "title": "Wall"})
    go_back(page)
    expect(control(page, "notes")).to_have_value("Mine")
    expect(page.get_by_label("Part")).to_have_value("Bolt M117")
    save(page)
    expect(page.locator(".ui-error")).to_contain_text("that version: Theirs")
    save(page)
    (bill,) = stored(node)
    assert (bill["title"], bill["notes"], bill["price"]) == ("Wall", "Mine", "1.5")
    assert bill["lines"] == [{"part": 17, "qty": 1, "unit": "Hour", "taxed": False, "due": None}]


@in_both_languages
def test_an_emptied_field_and_an_untouched_row_store_no_default(node, page):
    before = stored(node)[0]
    follow(page, "Edit")
    page.get_by_role("button", name="Add").click()
    type_into(page, tax="")
    save(page)
    expect(control(page, "tax")).to_have_accessible_description("This field is required.")
    type_into(page, tax="7")
    save(page)
    assert stored(node) == [before | {"tax": "7"}]


def test_back_after_a_failed_first_save_has_the_text(node, page):
    follow(page, "New")
    type_into(page, title="Door", price="2")
    save_offline(page)
    go_back(page)
    expect(control(page, "title")).to_have_value("Door")
    save(page)
    assert [x["title"] for x in stored(node)[1:]] == ["Door"]


def test_a_new_text_outlasts_a_rejection_a_failed_save_and_a_reload(node, page):
    follow(page, "New")
    type_into(page, title="Door", price="x")
    save(page)
    type_into(page, price="2", api_key="hunter2", signing_secret="s3cret")
    save_offline(page)
    go_back(page)
    expect(control(page, "price")).to_have_value("2")
    type_into(page, notes="Later", api_key="hunter2")
    page.reload()
    expect(page.get_by_role("status")).to_contain_text("restored. Passwords, other secrets")
    kept = page.evaluate(STORAGE)
    assert ("Later" in kept, "hunter2" in kept, "s3cret" in kept) == (True, False, False)
    save(page)
    assert [(x["title"], x["notes"]) for x in stored(node)[1:]] == [("Door", "Later")]
    go_back(page)
    expect(control(page, "title")).to_have_value("")


def test_a_restored_text_can_be_discarded_and_ends_with_its_session(page):
    follow(page, "Edit")
    type_into(page, notes="Mine")
    page.reload()
    follow(page, "Discard")
    expect(control(page, "notes")).to_have_value("Original")
    type_into(page, notes="Private")
    follow(page, "Bills")
    go_back(page)
    expect(control(page, "notes")).to_have_value("Private")
    page.locator("nav").get_by_role("link", name="Bills").click()
    follow(page, "Log out")
    assert "Private" not in page.evaluate(STORAGE)
    page.context.request.post("/api/login", data={"name": "bob", "password": "x"})
    go_back(page, 2)
    expect(control(page, "notes")).to_have_value("Original")


def test_back_shows_a_search_with_its_own_words(page):
    for words in ("Roof", "Door"):
        type_into(page, q=words)
        with page.expect_navigation():
            page.keyboard.press("Enter")
    go_back(page)
    expect(page.locator("tbody tr")).to_have_count(1)
    expect(control(page, "q")).to_have_value("Roof")


@in_one_browser
def test_a_secret_keeps_its_lines(node, page):
    follow(page, "Edit")
    type_into(page, signing_secret=KEY)
    control(page, "notes").fill(KEY)
    for key in ("Control+A", "Control+X"):
        page.keyboard.press(key)
    control(page, "api_key").press("Control+V")
    save(page)
    assert (stored(node)[0]["signing_secret"], stored(node)[0]["api_key"]) == (KEY, KEY)


@in_one_browser
def test_no_name_of_a_field_breaks_the_script(node, page):
    follow(page, "Aim")
    controls = page.locator(".ui-field input")
    for each in controls.all():
        each.fill("x")
    page.reload()
    assert page.dialogs == ["beforeunload"]
    send_twice = """input => [1, 2].map(() => input.form.dispatchEvent(
        new Event("submit", { bubbles: true, cancelable: true })))"""
    assert controls.first.evaluate(send_twice) == [True, False]
    page.reload()
    save(page)
    assert (page.dialogs, set(node.get("/api/goal").values())) == (["beforeunload"], {"x"})


@in_one_browser
def test_the_conflict_in_a_long_text_is_in_view(node, page):
    text = "".join(f"This is line {number} of the text.\n" for number in range(90))
    node.request("PUT", "/api/bills/1", BILL | {"notes": text})
    follow(page, "Edit")
    control(page, "notes").press_sequentially("Mine. ")
    node.request("PUT", "/api/bills/1", BILL | {"notes": text.replace("line 70", "their line")})
    save(page)
    expect(page.locator(".ui-error")).to_contain_text("This is their line of")
    expect(page.locator(".ui-error")).to_be_in_viewport(ratio=0.99)
