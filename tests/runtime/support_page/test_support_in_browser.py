"""The support page in Chromium."""

import json
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.runtime.support_page.helpdesk import NOTES, Helpdesk
from tests.support.browser import needs_browser

pytestmark = [pytest.mark.slow, needs_browser]


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    with Helpdesk(tmp_path_factory.mktemp("desk")).running() as desk:
        desk.seed()
        desk.url = f"http://{desk.node.address}"
        yield desk


@pytest.fixture
def page(browser):
    page, errors = browser.new_page(), []
    page.on("pageerror", lambda error: errors.append(error))
    yield page
    page.close()
    assert errors == []


def press(page, name):
    page.get_by_role("button", name=name, exact=True).click()


def sign_in(page, desk, user, fragment=""):
    page.goto(f"{desk.url}/__soma/data{fragment}")
    page.get_by_label("API key").fill(desk.keys[user])
    press(page, "Sign in")


def check_page(page):
    """Check that the page is accessible, fits a phone, and has made no element of stored text."""
    assert page.locator("#forged").count() == 0
    page.set_viewport_size({"width": 390, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    results = Axe().run(page)
    assert results.violations_count == 0, results.generate_report()


def test_an_operator_finds_and_corrects_a_row(page, desk):
    desk.rename(57, "<b id=forged>Ann</b>")
    before = desk.node.get("/users/57")
    sign_in(page, desk, "olga")
    page.get_by_role("searchbox").fill("ann")
    press(page, "Search")
    page.get_by_role("cell", name="<b id=forged>Ann</b>").wait_for()
    check_page(page)
    page.get_by_role("link", name="Open row 57").click()
    page.get_by_role("region", name="State").get_by_text("onboarding: active (an entity").wait_for()

    email = page.get_by_label("email", exact=True)
    email.fill("ann")
    page.get_by_label("seats").fill("9007199254740993")
    page.get_by_label("plan").first.select_option("Pro")
    page.get_by_label("renews", exact=True).fill("2030-01-31")
    page.get_by_label("address is null").check()
    press(page, "Save")
    page.get_by_text("Nothing was changed.").wait_for()
    expect(email).to_have_attribute("aria-invalid", "true")
    assert desk.node.get("/users/57") == before

    email.fill("ann@example.com")
    press(page, "Save")
    page.get_by_text("Saved.").wait_for()
    changed = {"email": "ann@example.com", "seats": 2**53 + 1, "plan": "Pro", "address": None}
    assert desk.node.get("/users/57") == before | changed | {"renews": "2030-01-31"}
    history = page.get_by_role("region", name="History").get_by_role("listitem")
    expect(history).to_contain_text(["olga changed", "vic changed", "vic created"])
    expect(history).to_contain_text(["user57@example.com → ann@", "→ <b id=forged>Ann</b>"])
    check_page(page)


def group(scope, name):
    return scope.get_by_role("group", name=name, exact=True)


def test_nested_values_have_controls_and_untouched_parts_stay(page, desk):
    before = desk.node.get("/routes/1/a")
    sign_in(page, desk, "olga", "#slot=Desk.routes")
    page.get_by_label("Key, part 1").fill("1")
    page.get_by_label("Key, part 2").fill("a")
    press(page, "Open")
    expect(page.get_by_label("raw", exact=True)).not_to_be_editable()
    stops, fares = group(page, "stops"), group(page, "fares")
    stops.get_by_role("button", name="Remove").first.click()
    press(page, "Add to stops")
    stops.get_by_label("city").last.fill("<b id=forged>Rome")
    page.get_by_label("Type of contact").select_option("Post")
    group(page, "contact").get_by_label("city").fill("Bern")
    page.get_by_label("steps is null").uncheck()
    group(page, "steps").get_by_label("text").fill("Pack")
    group(page, "extra").get_by_label("key").first.fill("share")
    press(page, "Add to fares")
    for key, fare, problem in ("1", "3", "each key only once"), ("2", "x", "2: expected Decimal"):
        fares.get_by_label("key").last.fill(key)
        fares.get_by_label("value").last.fill(fare)
        press(page, "Save")
        page.get_by_text(problem).wait_for()
    check_page(page)
    fares.get_by_label("value").last.fill("0.10")
    press(page, "Save")
    page.get_by_text("Saved.").wait_for()
    after = desk.node.get("/routes/1/a")
    assert after["stops"] == [before["stops"][1], {"city": "<b id=forged>Rome", "plan": "Free"}]
    assert after["fares"] == {"1": "2.50", "2": "0.10"}
    assert "Bern" in str(after["contact"])
    assert after["steps"] == {"text": "Pack", "next": None}
    assert repr(after["extra"]) == repr({"share": 1.0, "tags": ["7", 7, None]})
    assert after["raw"] == before["raw"]

    page.get_by_role("main").get_by_role("link", name="Desk.routes").click()
    press(page, "Add row")
    page.get_by_label("key[0]").fill("2")
    page.get_by_label("key[1]").fill("b")
    page.get_by_label("Type of contact").select_option("Nobody")
    press(page, "Add")
    page.get_by_text("Added.").wait_for()
    assert desk.node.get("/routes/2/b")["stops"] == []


def test_an_operator_follows_foreign_keys_and_deletes_a_row(page, desk):
    sign_in(page, desk, "olga", "#slot=Desk.orgs&key=2")
    page.get_by_role("link", name="Desk.users where org is 2").click()
    page.get_by_role("link", name="Open row 7", exact=True).click()
    press(page, "Delete")
    page.get_by_role("dialog").get_by_text("Deletes 2 rows of Desk.grants").wait_for()
    press(page, "Delete row")
    page.get_by_text("olga deleted the row").wait_for()
    assert desk.keys_of("grants") == []


def test_an_operator_adds_a_note_and_restores_it_after_its_deletion(page, tmp_path):
    with Helpdesk(tmp_path, NOTES).running() as desk:
        desk.url = f"http://{desk.node.address}"
        desk.node.call("create", title="Shopping")
        sign_in(page, desk, "olga", "#slot=Desk.notes")
        press(page, "Add row")
        page.get_by_text("text, at most 20 characters").wait_for()
        page.get_by_label("org", exact=True).fill("1")
        page.get_by_label("due", exact=True).fill("2030-01-15T12:00:00Z")
        press(page, "Add")
        page.get_by_text("a value is required").wait_for()
        page.get_by_label("title").fill("<b id=forged>Plan")
        press(page, "Add")
        page.get_by_text("Added.").wait_for()
        before = desk.node.get("/notes/2")
        desk.node.call("remind", id=2)

        press(page, "Delete")
        page.get_by_role("dialog").get_by_text("reminder 2 is at step waiting").wait_for()
        press(page, "Delete row")
        page.get_by_text("has an unfinished run of 'reminder'").wait_for()
        desk.node.call("call_off", id=2)
        press(page, "Delete")
        press(page, "Delete row")
        page.get_by_text("This row has been deleted.").wait_for()
        page.get_by_role("main").get_by_role("link", name="Desk.notes").click()
        page.get_by_role("link", name="Deleted rows").click()
        expect(page.get_by_role("row").filter(has_text="olga")).to_contain_text("Jan 2030")
        page.get_by_role("link", name="Open row 2").click()
        press(page, "Restore row")
        press(page, "Restore")
        page.get_by_text("Restored.").wait_for()
        assert desk.node.get("/notes/2") == before
        check_page(page)


def test_a_read_only_operator_gets_no_buttons(page, desk):
    sign_in(page, desk, "rita", "#slot=Desk.orgs&key=1")
    assert not page.get_by_label("name").is_editable()
    expect(page.get_by_role("button")).to_have_text(["Sign out"])


@pytest.fixture
def other_port(tmp_path):
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


def test_another_origin_cannot_write_with_an_operators_session(page, desk, other_port):
    assert page.request.post(f"{desk.url}/login").ok
    target = {"slot": "Desk.orgs", "key": "1", "version": desk.show("orgs", "1")["version"]}
    body = json.dumps({"do": "save", "fields": {"name": "Changed"}, **target})
    options = {"method": "POST", "mode": "no-cors", "credentials": "include", "body": body}

    def send_from(url):
        page.goto(url)
        page.evaluate("args => fetch(...args)", [f"{desk.url}/__soma/rows", options])

    send_from(f"http://localhost:{other_port}/")
    send_from(f"http://127.0.0.1:{other_port}/")  # the same site, so the cookie is sent
    assert desk.history("orgs", "1") == []
    send_from(f"{desk.url}/__soma/data")
    assert desk.history("orgs", "1") == [("olga", "changed", [["name", "Acme", "Changed"]])]
