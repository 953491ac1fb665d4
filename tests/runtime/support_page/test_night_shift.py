"""The operators' pages in Chromium, on another machine and in another zone than their nodes."""

import os
import shlex
import signal
from contextlib import ExitStack
from pathlib import Path

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.backends.cluster.machines import Network
from tests.runtime.http.nginx import needs_nginx, nginx_before
from tests.runtime.support_page.helpdesk import Helpdesk
from tests.support.browser import CHROMIUM, needs_browser, opened_browser

pytestmark = [
    pytest.mark.slow,
    needs_browser,
    needs_nginx,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make network namespaces"),
]
SOURCE = Path(__file__).with_name("night_shift.cell").read_text()
TIMES = ["2027-01-04T07:59:59Z", "2027-01-04T21:24:00Z", "2027-01-05T07:59:59Z"]
"""In Los Angeles, the first is on the day before the others."""


@pytest.fixture(scope="module", params=["one node", "two PostgreSQL nodes"])
def desk(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("night")
    with ExitStack() as stack:
        names, url = "a", ""
        if request.param != "one node":
            server = request.getfixturevalue("postgres_server")
            names, url = "ab", stack.enter_context(server.database())
        desk = stack.enter_context(Helpdesk(folder, SOURCE).running(names, url))
        network = Network()
        stack.callback(network.remove)
        space, _ = network.machine()
        first, *others = desk.nodes
        port = stack.enter_context(nginx_before(first, folder, host=network.own, others=others))
        launcher = folder / "chromium"
        launcher.write_text(f'#!/bin/sh\nexec ip netns exec {space} {shlex.quote(CHROMIUM)} "$@"\n')
        launcher.chmod(0o755)
        desk.browser = stack.enter_context(opened_browser(executable=launcher))
        desk.url = f"http://{network.own}:{port}"
        post(desk, "/accounts", id="7f3a", email="Ann@Example.com")
        for at in TIMES:
            post(
                desk, "/tickets", title="Printer", at=at, priority="urgent" if "21" in at else "low"
            )
        expect.set_options(timeout=30_000)
        yield desk


@pytest.fixture
def page(desk):
    options = {"base_url": desk.url, "timezone_id": "America/Los_Angeles"}
    page, errors = desk.browser.new_context(**options).new_page(), []
    page.on("pageerror", lambda error: errors.append(error))
    yield page
    page.context.close()
    assert errors == []


def post(desk, path, **body):
    response = desk.node.request("POST", path, body)
    assert response.status < 300, response.body
    return response


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def sign_in(page, desk, user, address):
    page.goto(address)
    page.get_by_label("API key").fill(desk.keys[user])
    press(page, "Sign in")
    expect(page.locator("header")).to_contain_text(user)


def test_one_login_opens_both_pages_until_it_is_ended(page, desk):
    assert page.goto("/__soma/").status == 403
    for key, message in (("soma_wrong", "is not valid"), (desk.keys["vic"], "Requires role")):
        page.get_by_label("API key").fill(key)
        press(page, "Sign in")
        expect(page.get_by_role("alert")).to_contain_text(message)
    sign_in(page, desk, "olga", "/__soma/")
    page.get_by_role("link", name="Data").click()
    page.reload()
    expect(page.get_by_role("navigation")).to_contain_text("Desk.tickets")
    assert page.evaluate("document.cookie") == ""
    dashboard = page.context.new_page()
    dashboard.goto("/__soma/")
    expect(dashboard.locator("#age")).to_have_text("live")
    press(page, "Sign out")
    expect(page.get_by_label("API key")).to_be_visible()
    expect(dashboard.get_by_label("API key")).to_be_visible()


def test_dead_jobs_are_named_paged_and_retried_together(page, desk):
    for number in range(12):
        post(desk, "/mails", to=f"{number}@example.com")
    sign_in(page, desk, "rita", "/__soma/")
    expect(page.locator("#todo")).to_contain_text("12 jobs")
    press(page, "Show jobs")
    queue = page.get_by_role("region", name="Failing jobs")
    expect(queue.get_by_role("listitem")).to_have_count(10)
    expect(queue.get_by_role("button")).to_have_text(["Next", "Close"])
    expect(page.get_by_role("button", name="Pause")).to_have_count(0)
    press(page, "Sign out")
    page.get_by_label("API key").wait_for()
    sign_in(page, desk, "olga", "/__soma/")
    press(page, "Show jobs")
    press(queue, "Next")
    expect(queue.get_by_role("listitem")).to_have_count(2)
    expect(queue).to_contain_text("@example.com")
    assert "hunter2" not in page.content()
    assert Axe().run(page).violations_count == 0
    post(desk, "/fixes", name="mail")
    page.on("dialog", lambda dialog: dialog.accept())
    press(queue, "Retry all")
    expect(queue).to_contain_text("Retried 12: 11 succeeded, 1 failed again.")
    expect(queue.get_by_role("listitem")).to_contain_text("Desk.mail(0@example.com")


def test_a_failure_has_its_route_and_a_step_can_be_tried_now(page, desk):
    for _ in range(2):
        desk.node.request("GET", "/shares/0")
    sign_in(page, desk, "olga", "/__soma/#1")
    failure = page.locator("#todo li").filter(has_text="Desk.share")
    expect(failure).to_contain_text("(GET /shares/{n}) fails: division by zero")
    expect(failure).to_contain_text("last at")
    expect(page.locator("#entity")).to_contain_text("Printer")
    expect(page.locator("#entity")).not_to_contain_text("Run")
    post(desk, "/purchases", id=99)
    page.goto("/__soma/#99")
    expect(page.locator("#entity")).to_contain_text("attempt 1 failed")
    page.on("dialog", lambda dialog: dialog.accept())
    press(page, "Try now")
    expect(page.locator("#entity")).to_contain_text("attempt 2 failed the bank is closed")


@pytest.mark.parametrize(
    ("field", "test", "operand", "keys"),
    [
        ("at", "is", "2027-01-04", ["2", "3"]),
        ("at", "at most", "2027-01-04 13:24 ", ["1", "2"]),
        ("at", "at least", "2027-01-04T14:00:00-08:00", ["3"]),
        ("priority", "is", "Urgent", ["2"]),
        ("at", "at least", "4 Jan 2027", None),
        ("org", "is", "one", None),
    ],
)
def test_filters_compare_by_type(page, desk, field, test, operand, keys):
    sign_in(page, desk, "rita", "/__soma/data#slot=Desk.tickets")
    page.get_by_label("Filter field").select_option(field)
    page.get_by_label("Filter condition").select_option(test)
    control = page.get_by_label("Filter value")
    control.select_option(operand) if field == "priority" else control.fill(operand)
    press(page, "Add filter")
    if keys is None:
        expect(page.get_by_role("alert")).to_contain_text(f"was not applied: {field} needs")
    else:
        expect(page.get_by_role("button", name="Remove filter")).to_be_visible()
        expect(page.locator("tbody td:first-child")).to_have_text(keys)


def test_an_edit_keeps_what_handlers_rely_on(page, desk):
    sign_in(page, desk, "olga", "/__soma/data#slot=Desk.accounts&key=7f3a")
    page.get_by_label("email").fill("Ann.New@Example.com")
    press(page, "Save")
    expect(page.locator(".problem")).to_contain_text("in lower case: enter ann.new@example.com")
    page.once("dialog", lambda dialog: dialog.dismiss())
    page.get_by_role("link", name="Desk.tickets").click()
    expect(page).to_have_url(f"{desk.url}/__soma/data#slot=Desk.accounts&key=7f3a")
    expect(page.get_by_label("email")).to_have_value("Ann.New@Example.com")
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("link", name="Desk.tickets").click()
    press(page, "Add row")
    assert not page.get_by_label("id", exact=True).is_editable()
    for label, text in {"key": "50", "org": "1", "title": "Lamp", "at": TIMES[0]}.items():
        page.get_by_label(label, exact=True).fill(text)
    press(page, "Add")
    expect(page.get_by_text("Added.")).to_be_visible()
    expect(page.get_by_label("id", exact=True)).to_have_value("50")
    assert desk.save("tickets", "50", id="2")[0] == 422
    press(page, "Delete")
    expect(page.get_by_role("dialog")).to_contain_text("Delete “Lamp” (50) from Desk.tickets?")
    expect(page.get_by_role("dialog")).to_contain_text("You can restore this row")
    press(page, "Delete row")
    expect(page.get_by_text("This row has been deleted.")).to_be_visible()


def test_a_deletion_says_what_it_does_and_what_is_in_its_way(page, desk):
    cookie = post(desk, "/accounts", id="7f3a", email="ann@example.com").headers["Set-Cookie"]
    desk.node.request("POST", "/tickets/1", {}, {"Cookie": cookie.partition(";")[0]})
    sign_in(page, desk, "olga", "/__soma/data#slot=Desk.orgs&key=1")
    press(page, "Delete")
    expect(page.get_by_role("alert")).to_contain_text("Rows of Desk.tickets refer to this one")
    page.get_by_role("link", name="“For 4” (1)").click()
    expect(page.get_by_role("region", name="History")).to_contain_text("ann@example.com changed")
    page.goto("/__soma/data#slot=Desk.accounts&key=7f3a")
    expect(page.get_by_label("email")).to_be_visible()
    press(page, "Delete")
    expect(page.get_by_role("dialog")).to_contain_text("“ann@example.com” (7f3a)")
    expect(page.get_by_role("dialog")).to_contain_text("This cannot be undone.")


def test_the_api_page_is_a_usable_client(page, desk):
    def operation(method, path):
        form = page.locator(f"form[data-method={method}][data-path='{path}']")
        form.locator("xpath=ancestor::details/summary").click()
        return form

    before = desk.keys_of("tickets")
    page.goto("/docs")
    form = operation("POST", "/tickets")
    form.get_by_label("Body").fill(f'{{"title": "x", "at": "{TIMES[0]}"}}')
    press(form, "Send")
    expect(form.locator("output")).to_contain_text("\ntitle: expected String of at least 3")
    form.get_by_label("Body").fill('{"title": "Twice", "at": "2020-01-01T00:00:00Z"}')
    form.get_by_role("button").dblclick(delay=100)
    expect(form.locator("output")).to_contain_text("content-type: application/json")
    assert '\n  "title": "Twice",\n' in form.locator("output").text_content()
    (key,) = {*desk.keys_of("tickets")} - {*before}
    form = operation("GET", "/tickets.csv")
    held = []
    page.route("**/tickets.csv", lambda route: held.append(route))
    press(form, "Send")
    expect(form.locator("output")).to_contain_text("Waiting")
    with page.expect_download() as download:
        while not held:
            page.wait_for_timeout(20)
        held[0].continue_()
    assert download.value.suggested_filename == "tickets.csv"
    assert "Twice" in download.value.path().read_text()
    row = desk.show("tickets", key)
    effects = [["Desk.tickets", "deleted", 1]]
    desk.read("delete", "tickets", key=key, version=row["version"], confirmed=effects)


def test_the_dashboard_says_at_the_top_that_its_nodes_do_not_respond(page, desk):
    sign_in(page, desk, "rita", "/__soma/")
    expect(page.locator("#verdict")).to_contain_text("Serving requests")
    for node in desk.nodes:
        node.process.send_signal(signal.SIGSTOP)
    try:
        expect(page.locator("#verdict")).to_contain_text("✖ No response. The node has sent nothing")
    finally:
        for node in desk.nodes:
            node.process.send_signal(signal.SIGCONT)
    expect(page.locator("#verdict")).to_contain_text("Serving requests")
