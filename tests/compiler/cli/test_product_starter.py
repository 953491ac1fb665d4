"""`soma new --template product`, from its checks to its users' browsers.

Set SCREENSHOTS to a directory to keep pictures of the pages.
"""

import html
import json
import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.compiler.cli.external_tools import command
from tests.compiler.cli.smtp_server import running_smtp_server
from tests.support.browser import needs_browser, opened_browser
from tests.support.commands import python_module, run_soma
from tests.support.ports import free_port
from tests.support.programs import share_bytecode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ANN, BOB, EVE, OLGA = (f"{name}@example.com" for name in ("ann", "bob", "eve", "olga"))
ROBERT = "robert@example.com"
MARKUP = "<img src=x onerror=alert(1)>"
NOTES = {
    "Café supplier": "Invoices are due on the first of the month.",
    "Release plan": "Freeze on Tuesday, and ship on Thursday.",
    "Onboarding": "Order a laptop, and book the first lunch.",
}
OUTAGE = """test "a link survives an outage of the mail provider" {
    MAIL_URL = "smtp://mail.example"
    SITE_URL = "https://shop.example"
    stub("smtp", failure("reset"), failure("refused"), ())
    request_link("ann@example.com")
    advance_clock(10min)
    let token = split(calls("smtp")[2].mail.text, "token=")[1]
    assert set_password("ann@example.com", token, "earl-grey").email == "ann@example.com"
}
"""


@pytest.fixture
def project(tmp_path):
    run_soma("new", "notebook", "--template", "product", cwd=tmp_path).check()
    return tmp_path / "notebook"


def test_every_property_is_proved_or_enforced(project):
    assert re.search(
        r"✓ \d+ proved, \d+ enforced; 0 warnings, 0 failures",
        run_soma("verify", "--strict", cwd=project, timeout=None).check().out,
    )


def test_its_tests_pass_and_mail_is_retried(project):
    (project / "tests" / "outage.cell").write_text(OUTAGE)
    assert "17 passed, 0 failed" in run_soma("test", cwd=project).check().out


def test_tsc_compares_the_front_end_with_the_program(project):
    generator = command("openapi-typescript")

    def type_errors():
        run_soma("openapi", "-o", "openapi.json", cwd=project).check()
        subprocess.run([generator, "openapi.json", "-o", "openapi.d.ts"], cwd=project, check=True)
        tsc = [generator.with_name("tsc")]
        return subprocess.run(tsc, cwd=project, capture_output=True, text=True).stdout

    assert type_errors() == ""
    main = project / "main.cell"
    main.write_text(main.read_text().replace("has_more", "more").replace("title", "heading"))
    errors = type_errors()
    assert "'has_more' does not exist" in errors
    assert "'heading'" in errors


class Product:
    """A running node, and the server that receives its mail."""

    def __init__(self, url, smtp, browser):
        self.url = url
        self._smtp = smtp
        self._browser = browser

    def visitor(self):
        page = self._browser.new_page(base_url=self.url, viewport={"width": 1100, "height": 680})
        page.set_default_timeout(60_000)
        page.on("dialog", lambda dialog: dialog.accept())
        page.goto("/")
        return page

    def mail(self, to, subject):
        messages = self._smtp.messages
        return [mail for mail in messages if mail["To"] == to and subject in mail["Subject"]]

    def follow_link(self, page, to, subject, button, fields):
        """Open the link in a new mail, and submit its page."""
        wait_until(lambda: self.mail(to, subject), "the mail arrives")
        [mail] = self.mail(to, subject)
        self._smtp.messages.remove(mail)
        link = mail.get_body("plain").get_content().split()[-1]
        assert f'href="{html.escape(link)}"' in mail.get_body("html").get_content()
        page.goto(link)

        def saves():
            with page.expect_response(lambda response: response.request.method != "GET") as saving:
                submit(page, button, fields)
            return saving.value.ok

        wait_until(saves, "the job that has sent the link has committed")
        page.get_by_text("Your organisations").wait_for()

    def choose_password(self, page, link, email, password):
        page.get_by_role("link", name=link).click()
        submit(page, "Send me a link", {"Email": email})
        self.follow_link(page, email, "Choose", "Save", {"New password": password})


def submit(page, button, fields):
    control = page.get_by_role("button", name=button, exact=True)
    for label, text in fields.items():
        page.locator("form", has=control).get_by_label(label, exact=True).fill(text)
    control.click()


def look_at(page, name):
    """Check that a page fits a phone's screen."""
    for width in (375, 1100):
        page.set_viewport_size({"width": width, "height": 680})
        assert page.locator("html").evaluate("root => root.scrollWidth") <= width
        if folder := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}-{width}.png", full_page=True)


@contextmanager
def installed_and_served(project, storage, smtp):
    """Serve the project from its wheel, after deleting its source."""
    site, port = project.with_name("site"), free_port()
    run_soma("build", "-o", "dist", cwd=project, timeout=None).check()
    pip = [*python_module("pip"), "install", "--quiet", "--no-deps", "--no-compile"]
    subprocess.run([*pip, "--target", site, project / "dist"], check=True)
    shutil.rmtree(project)
    share_bytecode(site)
    url, log = f"http://localhost:{port}", site / "node.log"
    environment = os.environ | {"SITE_URL": f"{url}/", "OPERATORS": OLGA, "MAIL_URL": smtp.url}
    environment["SSL_CERT_FILE"] = str(smtp.certificate)
    with log.open("w") as output:
        words = [sys.executable, "-m", "notebook", "-p", str(port), *storage]
        node = subprocess.Popen(words, cwd=site, env=environment, stdout=output, stderr=output)
    try:
        wait_until(lambda: "listening on" in log.read_text(), "the node listens")
        with opened_browser() as browser:
            yield Product(url, smtp, browser)
    finally:
        node.kill()
        node.wait()
        print(log.read_text())


def create_organisation(product):
    ann = product.visitor()
    product.choose_password(ann, "Sign up", ANN, "forgotten-tea")
    submit(ann, "Log out", {})
    product.choose_password(ann, "Forgot your password?", ANN, "earl-grey")
    submit(ann, "Log out", {})
    submit(ann, "Log in", {"Email": ANN, "Password": "forgotten-tea"})
    ann.get_by_text("the password is wrong").wait_for()
    look_at(ann, "login")
    submit(ann, "Log in", {"Password": "earl-grey"})
    submit(ann, "Create", {"New organisation": "Acme"})
    for title, text in NOTES.items():
        submit(ann, "Add note", {"Title": title, "Text": text})
        ann.get_by_role("heading", name=title).wait_for()
    submit(ann, "Invite", {"Colleague's email": BOB})
    wait_until(lambda: product.mail(BOB, "You are invited"), "the invitation arrives")
    ann.get_by_role("button", name="Withdraw").wait_for()
    return ann


def correct_a_note(product):
    olga = product.visitor()
    product.choose_password(olga, "Sign up", OLGA, "lapsang-tea")
    olga.goto("/__soma/data#slot=Notes.notes")
    olga.get_by_role("cell", name=MARKUP).wait_for()
    look_at(olga, "support-list")
    submit(olga, "Search", {"Search": "onerror"})
    olga.get_by_text("1 row on this page").wait_for()
    olga.get_by_role("link", name="Open row").click()
    author = olga.get_by_label("author", exact=True).input_value()
    submit(olga, "Save", {"title": ""})
    olga.get_by_text("Nothing was changed.").wait_for()
    submit(olga, "Save", {"title": "Corrected", "author": ANN})
    olga.get_by_text("a note keeps its author").wait_for()
    submit(olga, "Save", {"author": author})
    olga.get_by_text(f"{olga.request.get('/api/me').json()['id']} changed the row").wait_for()
    assert f"{MARKUP} → Corrected" in olga.get_by_role("region", name="History").inner_text()
    look_at(olga, "support-row")


def edit_at_once(ann, bob):
    for page in (ann, bob):
        page.reload()
        page.locator("li", has_text="Corrected").get_by_role("button", name="Edit").click()
    submit(ann, "Save", {"Text": "An hour of work"})
    ann.locator("li:not(:has(textarea))", has_text="An hour of work").wait_for()
    submit(bob, "Save", {"Title": "Plan B"})
    bob.get_by_text("Somebody else has changed this note").wait_for()
    assert "An hour of work" in bob.locator("blockquote").inner_text()
    look_at(bob, "conflict")
    bob.get_by_label("Search").fill("hour")  # the editor outlasts its list
    bob.get_by_text("1 note", exact=True).wait_for()
    submit(bob, "Save", {})
    assert "An hour of work" in bob.locator("li", has_text="Plan B").inner_text()

    ann.evaluate("() => { window.confirm = (text) => { window.question = text; }; }")  # declines
    ann.locator("li", has_text="Corrected").get_by_role("button", name="Delete").click()
    ann.get_by_role("heading", name="Plan B").wait_for()
    assert "Somebody else has just changed it" in ann.evaluate("window.question")


def change_credentials(product, bob):
    bob.get_by_role("link", name=BOB).click()
    submit(bob, "Change password", {"Current password": "darjeeling", "New password": "password"})
    bob.get_by_text("too common").wait_for()
    look_at(bob, "account")
    submit(bob, "Change password", {"New password": "oolong-tea"})
    bob.get_by_text("Your password has changed").wait_for()
    submit(bob, "Change address", {"New email": ROBERT, "Password": "oolong-tea"})
    other_device = product.visitor()
    other_device.goto("/email")
    other_device.get_by_text("Log in with your old address first").wait_for()
    product.follow_link(bob, ROBERT, "Confirm", "Confirm", {})
    wait_until(lambda: product.mail(BOB, ROBERT), "the old address is told")
    bob.get_by_role("link", name="Acme").click()
    assert ROBERT in bob.locator("li", has_text="Plan B").inner_text()


def hand_over_and_leave(product, ann, bob):
    ann.reload()
    submit(ann, "Make owner", {})
    ann.get_by_role("button", name="Leave").wait_for()
    old_session = {"Cookie": "{name}={value}".format(**ann.context.cookies()[0])}
    ann.goto("/account")
    submit(ann, "Delete account", {"Password": "earl-grey"})

    product.choose_password(ann, "Sign up", ANN, "a-new-holder")
    assert "Acme" not in ann.content()
    assert ann.request.get("/api/orgs", headers=old_session).status == 401
    bob.reload()
    submit(bob, "Invite", {"Colleague's email": ANN})
    bob.get_by_role("button", name="Withdraw").wait_for()
    ann.reload()
    submit(ann, "Accept", {})
    ann.get_by_role("link", name="Acme").click()
    ann.get_by_text("4 notes").wait_for()
    assert ann.get_by_text("A former member").count() == len(NOTES)


def export_and_delete(owner):
    with owner.expect_download() as export:
        owner.get_by_role("link", name="Export notes").click()
    lines = export.value.path().read_text().splitlines()
    assert {json.loads(line)["title"] for line in lines} == {*NOTES, "Plan B"}
    submit(owner, "Delete organisation", {"To delete it with all notes, type its name": "Acme"})
    owner.get_by_text("Your organisations").wait_for()
    assert "Acme" not in owner.content()


@needs_browser
@pytest.mark.timeout(600)
@pytest.mark.parametrize("backend", [pytest.param("embedded", marks=pytest.mark.soak), "postgres"])
def test_a_team_uses_the_product(project, backend, request):
    storage = ["--data", "data"]
    if backend == "postgres":
        storage = ["--database", request.getfixturevalue("database_url")]
    with (
        running_smtp_server(project.parent) as smtp,
        installed_and_served(project, storage, smtp) as product,
    ):
        ann = create_organisation(product)

        bob = product.visitor()
        product.choose_password(bob, "Sign up", BOB, "darjeeling")
        submit(bob, "Accept", {})
        bob.get_by_role("link", name="Acme").click()
        bob.get_by_label("Search").fill("cafe invo")
        bob.get_by_text("1 note", exact=True).wait_for()
        assert bob.locator("h3").all_inner_texts() == ["Café supplier"]
        ann.reload()
        ann.get_by_text("3 notes").wait_for()
        look_at(ann, "notes")
        submit(bob, "Add note", {"Title": MARKUP})
        bob.get_by_role("heading", name=MARKUP).wait_for()

        eve = product.visitor()
        product.choose_password(eve, "Sign up", EVE, "sencha-tea")
        assert "Acme" not in eve.content()
        eve.goto(ann.url)
        eve.get_by_text("There is no such organisation").wait_for()
        notes = ann.url.replace("/orgs/", "/api/orgs/") + "/notes"
        assert [user.request.get(notes).json()["total"] for user in (ann, eve)] == [4, 0]
        assert ann.request.post("/__soma/rows", data={"do": "slots"}).status == 403

        correct_a_note(product)
        edit_at_once(ann, bob)
        change_credentials(product, bob)
        hand_over_and_leave(product, ann, bob)
        export_and_delete(bob)
