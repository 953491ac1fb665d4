"""The operators' pages in Chromium claim only what has happened, and leave a way to go on."""

import json
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.runtime.support_page.helpdesk import NOTES, Helpdesk
from tests.support.browser import needs_browser
from tests.support.commands import soma_output

pytestmark = [pytest.mark.slow, needs_browser]
SOURCE = Path(__file__).with_name("on_call.cell").read_text()
HANG_UP = 0


class Provider(BaseHTTPRequestHandler):
    """Responds to each path with the status that its server has for it, by default 503."""

    def do_POST(self):
        if (status := self.server.statuses.get(self.path[1:], 503)) != HANG_UP:
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture(scope="module", params=["one node", "two PostgreSQL nodes"])
def desk(request, tmp_path_factory):
    """The browser uses the first node, and `post` the last."""
    folder = tmp_path_factory.mktemp("on_call")
    with ExitStack() as stack:
        provider = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Provider))
        Thread(target=provider.serve_forever, daemon=True).start()
        stack.callback(provider.shutdown)
        names, url = "a", ""
        if request.param != "one node":
            server = request.getfixturevalue("postgres_server")
            names, url = "ab", stack.enter_context(server.database())
        host = f"127.0.0.1:{provider.server_port}"
        desk = Helpdesk(folder, SOURCE.replace("provider.invalid", host))
        (folder / "secret").write_text("0123456789abcdef" * 2)
        with (folder / "soma.toml").open("a") as manifest:
            manifest.write(f'[auth.jwt]\nsecret = "file:{folder / "secret"}"\n')
        desk.statuses = provider.statuses = {}
        stack.enter_context(desk.running(names, url))
        desk.url = f"http://{desk.nodes[0].address}"
        expect.set_options(timeout=30_000)
        yield desk


@pytest.fixture
def page(browser, desk):
    page, errors = browser.new_context(base_url=desk.url).new_page(), []
    page.on("pageerror", lambda error: errors.append(error))
    page.on("dialog", lambda dialog: dialog.accept())
    assert page.request.post("/__soma/login", data=desk.keys["olga"]).ok
    yield page
    page.context.close()
    assert errors == []


def post(desk, path, method="POST", user="olga", **body):
    response = desk.node.request(method, path, body or None, desk.headers(user))
    assert response.status < 300, response.body
    return response.body


def press(scope, name):
    scope.get_by_role("button", name=name, exact=True).click()


def show_jobs(page, handler):
    page.goto("/__soma/")
    press(page.locator("#todo li").filter(has_text=handler).first, "Show jobs")
    return page.get_by_role("region", name="Failing jobs")


def job_id(desk, handler, name):
    jobs = post(desk, f"/__soma/jobs?handler=Desk.{handler}", "GET")["jobs"]
    return next(job["key"] for job in jobs if name in job["call"])


def open_row(page, slot, key):
    page.goto(f"/__soma/data#slot=Desk.{slot}&key={key}")
    expect(page.get_by_role("heading", level=1)).to_have_text(f"Desk.{slot} / {key}")


def check_view(page):
    """Check that the page is accessible, and fits a phone."""
    page.set_viewport_size({"width": 390, "height": 800})
    assert page.evaluate("document.documentElement.scrollWidth") <= 390
    results = Axe().run(page)
    assert results.violations_count == 0, results.generate_report()
    page.set_viewport_size({"width": 1280, "height": 800})


def test_selected_text_pauses_only_its_panel_and_says_so(page, desk):
    page.goto("/__soma/")
    page.locator("#nodes code").first.dblclick()
    selected = page.evaluate("getSelection().toString()")
    expect(page.locator("#age")).to_have_text("paused where text is selected")
    expect(page.locator(".paused")).to_have_id("nodes")
    post(desk, "/mails/lost")
    expect(page.locator("#verdict")).to_contain_text("Degraded")
    expect(page.locator("#todo")).to_contain_text("Desk.mail is in the dead-letter queue")
    assert page.evaluate("getSelection().toString()") == selected
    page.evaluate("getSelection().removeAllRanges()")
    expect(page.locator("#age")).to_have_text("live")
    post(desk, "/__soma/act", do="drop", key=job_id(desk, "mail", "lost"))


def test_a_job_in_backoff_is_tried_now_and_its_outcome_is_reported(page, desk):
    for name in ("good", "declined"):
        post(desk, f"/charges/{name}")
    jobs = show_jobs(page, "Desk.charge")
    good = jobs.get_by_role("listitem").filter(has_text="charge(good)")
    declined = jobs.get_by_role("listitem").filter(has_text="charge(declined)")
    expect(declined).to_contain_text("tried 1 time · next in")
    press(good, "Try now")
    expect(jobs.get_by_role("alert")).to_have_text("Retried 1: 1 failed again.")
    expect(good).to_contain_text("tried 2 times")
    check_view(page)
    desk.statuses |= {"good": 200, "declined": 402}
    press(declined, "Try now")
    expect(jobs.get_by_role("alert")).to_contain_text("Retried 1: 1 failed with status 402")
    expect(declined).to_have_count(0)
    press(good, "Try now")
    expect(jobs.locator(".notice.ok")).to_have_text("Retried 1: 1 succeeded.")


def test_a_retried_dead_letter_that_is_declined_has_not_succeeded(page, desk):
    desk.statuses["pay1"] = HANG_UP
    post(desk, "/payments/1")
    jobs = show_jobs(page, "dead-letter queue: ")
    expect(jobs).to_contain_text("the call may still take effect")
    desk.statuses["pay1"] = 402
    press(jobs, "Retry")
    expect(jobs.get_by_role("alert")).to_contain_text("Retried 1: 1 failed with status 402")


def test_a_job_that_a_colleague_has_deleted_has_not_succeeded(page, desk):
    for name in ("before", "after"):
        post(desk, f"/mails/{name}")
    jobs = show_jobs(page, "Desk.mail is in the dead-letter queue")
    expect(jobs.get_by_role("listitem")).to_have_count(2)
    press(page, "Freeze")
    expect(page.locator("#verdict")).to_contain_text("Frozen")
    post(desk, "/__soma/act", do="drop", key=job_id(desk, "mail", "before"))
    press(jobs.get_by_role("listitem").filter(has_text="mail(before)"), "Retry")
    expect(jobs.locator(".notice.warn")).to_contain_text("Nothing was retried.")
    expect(jobs.get_by_role("listitem")).to_have_count(1)

    key = job_id(desk, "mail", "after")
    post(desk, "/__soma/act", do="pause", cell="Desk", kind="calls", what="Desk.mail")
    press(jobs, "Retry")
    expect(jobs.locator(".notice.warn")).to_have_text("Retried 1: 1 not finished yet.")
    soma_output("calls", "drop", *desk.address, key)
    expect(jobs.locator(".notice.warn")).to_contain_text("Retried 1: 1 deleted by")
    post(desk, "/__soma/act", do="resume", cell="Desk", kind="calls", what="Desk.mail")


def test_all_failing_runs_are_listed_and_keep_their_failed_attempts(page, desk):
    for run in range(101, 115):
        post(desk, f"/orders/{run}")
    jobs = show_jobs(page, "and 9 more")
    expect(jobs.locator("button.link")).to_have_count(10)
    runs = jobs.locator("button.link").all_inner_texts()
    press(jobs, "Next")
    expect(jobs.locator("button.link")).to_have_count(4)
    runs += jobs.locator("button.link").all_inner_texts()
    assert sorted(map(int, runs)) == list(range(101, 115))
    press(jobs, runs[-1])
    desk.statuses["ship"] = 200
    press(jobs, "Try all now")
    expect(jobs.locator(".notice.ok")).to_have_text("Retried 14: 14 succeeded.")
    steps = page.get_by_role("list", name="Timeline").get_by_role("listitem")
    expect(steps).to_contain_text(["an attempt failed: http://127.0.0.1", "done"])


def test_a_run_can_be_ended_despite_a_rule(page, desk):
    desk.statuses["pay2"] = HANG_UP
    post(desk, "/audits/2")
    post(desk, "/payments/2")
    page.goto("/__soma/#2")
    press(page, "End as failed")
    expect(page.get_by_role("dialog")).to_contain_text('the rule "no payment fails in an audit"')
    press(page, "End anyway")
    expect(page.get_by_role("list", name="Timeline")).to_contain_text("ended by olga")


def test_a_hand_over_is_a_form(page, desk):
    post(desk, "/reviews/3", user="vic")
    post(desk, "/transfers/3")
    page.goto("/__soma/#3")
    expect(page.locator("#entity")).to_contain_text("parked")
    press(page, "Hand over")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("User").fill("eve")
    press(dialog, "Hand over")
    expect(dialog.get_by_role("alert")).to_contain_text("may not update the run's row")
    check_view(page)
    dialog.get_by_label("Value of level").fill("7")
    press(dialog, "Hand over")
    expect(page.get_by_role("list", name="Timeline")).to_contain_text("handed over to eve")
    nobody = {"do": "hand over run", "cell": "Desk", "workflow": "review", "run": 3, "user": ""}
    assert page.request.post("/__soma/act", data=nobody).status == 400


def test_a_parent_is_restored_with_what_its_cascade_has_removed(page, desk):
    post(desk, "/orgs/1?count=301")
    post(desk, "/notes/1300", "DELETE", user="vic")
    before = desk.show("replies", "1001")["fields"]
    open_row(page, "orgs", 1)
    page.get_by_role("button", name="Delete").dblclick()
    expect(page.get_by_role("dialog")).to_contain_text("Not versioned: Desk.views.")
    press(page, "Delete row")
    expect(page.get_by_text("This row has been deleted.")).to_be_visible()
    expect(page.locator("dialog")).to_have_count(0)
    post(desk, "/accounts/u1", "DELETE")  # the author of one note
    press(page, "Restore row")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("1 row of Desk.notes cannot come back")
    expect(dialog.get_by_role("checkbox")).to_have_count(0)
    check_view(page)
    press(dialog, "Restore")
    restored = "with 299 rows of Desk.notes, 1 row of Desk.pins and 2 rows of Desk.replies"
    expect(page.get_by_role("status")).to_contain_text(restored)
    assert desk.show("replies", "1001")["fields"] == before
    assert desk.show("pins", "1000")["fields"][0]["input"] == "1000"
    assert desk.keys_of("notes", deleted=True) == ["1002", "1300"]

    open_row(page, "notes", 1002)
    press(page, "Restore row")
    page.get_by_role("alert").get_by_role("link", name="Desk.accounts u1").click()
    expect(page.get_by_role("button", name="Restore row")).to_be_visible()


def test_rows_that_were_erased_before_their_parent_come_back_on_request(page, desk):
    post(desk, "/orgs/2?count=5")
    post(desk, "/notes/2003", "DELETE")
    post(desk, "/notes/2004", "DELETE", user="vic")
    post(desk, "/orgs/2", "DELETE")
    open_row(page, "orgs", 2)
    press(page, "Restore row")
    expect(page.get_by_role("dialog")).to_contain_text("Also restores 3 rows of Desk.notes")
    page.get_by_label("in the hour before: 1 row of Desk.notes").check()
    press(page, "Restore")
    expect(page.get_by_role("status")).to_contain_text("Restored, with 4 rows of Desk.notes")
    assert desk.show("notes", "2004")["fields"] is None


def test_a_refusal_by_a_rule_leads_to_the_row_to_change(page, desk):
    post(desk, "/orgs/4/owner")
    open_row(page, "members", json.dumps([4, "ann"]))
    press(page, "Delete")
    alert = page.get_by_role("alert")
    expect(alert).to_contain_text('the rule "the owner is an admin"')
    expect(alert).to_contain_text("Desk.orgs 4 (owner)")
    expect(alert).not_to_contain_text("soma eval")
    alert.get_by_role("link", name="Desk.orgs 4").click()
    page.get_by_label("owner is null").check()
    press(page, "Save")
    expect(page.get_by_text("Saved.")).to_be_visible()
    page.go_back()
    expect(page.get_by_label("is_admin")).to_be_visible()
    press(page, "Delete")
    press(page, "Delete row")
    expect(page.get_by_text("This row has been deleted.")).to_be_visible()
    open_row(page, "plans", 1)
    page.get_by_label("team", exact=True).fill("5")
    press(page, "Save")
    expect(alert).to_contain_text("A row cannot move to another tenant: add a row there")


def test_an_edit_survives_a_sign_out_and_its_spaces_are_shown(page, desk):
    post(desk, "/orgs/5?count=3", user=None)
    open_row(page, "accounts", "u5")
    page.get_by_label("email").fill(" bert@example.com ")
    expect(page.get_by_text("This begins or ends with white space.")).to_be_visible()
    page.context.clear_cookies()
    press(page, "Save")
    page.get_by_role("dialog").get_by_label("API key").fill(desk.keys["olga"])
    press(page, "Sign in")
    history = page.get_by_role("region", name="History").get_by_role("listitem")
    expect(history).to_contain_text(["→ ␣bert@example.com␣", "The program created the row"])


def test_an_operator_with_a_session_is_named_by_their_account(page, desk):
    post(desk, "/orgs/6?count=3")
    page.context.clear_cookies()
    assert page.request.post("/sessions/u6").ok
    for address in ("/__soma/", "/__soma/data"):
        page.goto(address)
        expect(page.locator("#user")).to_contain_text("u6@example.com")


def test_the_api_page_sends_only_what_was_entered(page, desk):
    def operation(method, path):
        form = page.locator(f"form[data-method={method}][data-path='{path}']")
        form.locator("xpath=ancestor::details/summary").click()
        return form

    post(desk, "/orgs/7?count=3")
    page.goto("/docs")
    form = operation("PATCH", "/accounts/{id}")
    form.locator("[name=id]").fill("u7")
    press(form, "Send")
    expect(form.locator("output")).to_contain_text("content-type")
    fields = desk.show("accounts", "u7")["fields"]
    assert [field["input"] for field in fields] == ["u7@example.com", "true"]
    form.get_by_label("Body").fill('{"email": "root"}')
    press(form, "Send")
    expect(form.locator("output")).to_contain_text("\nemail: That name is reserved.\n")

    form = operation("POST", "/token")
    form.locator("[name=username]").fill("ann")
    for password, status in (("right", "200"), ("wrong", "wrong password")):
        form.locator("[name=password]").fill(password)
        press(form, "Send")
        expect(form.locator("output")).to_contain_text(status)
        assert bool(page.locator("#key").input_value()) == (password == "right")


def test_a_program_without_keys_offers_no_form_for_one(browser, tmp_path):
    desk = Helpdesk(tmp_path, NOTES)
    (tmp_path / "soma.toml").write_text('[package]\nname = "notes"\n')
    with desk.running(), browser.new_context() as context:
        page = context.new_page()
        page.goto(f"http://{desk.node.address}/__soma/data")
        expect(page.get_by_text("This program takes no API keys.")).to_be_visible()
        expect(page.get_by_label("API key")).to_have_count(0)
