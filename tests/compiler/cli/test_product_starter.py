"""`soma new --template product`, from its checks to its users' browsers.

Set SCREENSHOTS to a directory to keep pictures of the pages.
"""

import os
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.compiler.cli.external_tools import command
from tests.support.browser import needs_browser, opened_browser
from tests.support.commands import python_module, run_soma
from tests.support.ports import free_port
from tests.support.programs import share_bytecode
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

ANN, BOB, EVE, OLGA = (f"{name}@example.com" for name in ("ann", "bob", "eve", "olga"))
MARKUP = "<img src=x onerror=alert(1)>"
NOTES = {
    "Café supplier": "Invoices are due on the first of the month.",
    "Release plan": "Freeze on Tuesday, and ship on Thursday.",
    "Onboarding": "Order a laptop, and book the first lunch.",
}
OUTAGE = """test "a link survives an outage of the mail provider" {
    MAIL_URL = "https://mail.example"
    MAIL_KEY = "test-key"
    stub("POST {MAIL_URL}", failure("reset"), { status: 503 }, { status: 202 })
    request_link("ann@example.com")
    advance_clock(10min)
    let token = split(calls("POST {MAIL_URL}")[2].body.text, "token=")[1]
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
    assert "7 passed, 0 failed" in run_soma("test", cwd=project).check().out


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
    """A running node, whose log has the mail."""

    def __init__(self, url, log, browser):
        self.url = url
        self._log = log
        self._browser = browser

    def visitor(self):
        page = self._browser.new_page(base_url=self.url, viewport={"width": 1100, "height": 680})
        page.set_default_timeout(60_000)
        page.goto("/")
        return page

    def mail(self, to):
        return re.findall(rf"Mail to {to}: .* (http\S+)\n", self._log.read_text())

    def choose_password(self, page, link, email, password):
        earlier = len(self.mail(email))
        page.get_by_role("link", name=link).click()
        submit(page, "Send me a link", {"Email": email})
        wait_until(lambda: self.mail(email)[earlier:], "the mail is shown")
        page.goto(self.mail(email)[-1])

        def saves():
            with page.expect_response("**/api/password") as saving:
                submit(page, "Save", {"New password": password})
            return saving.value.ok

        wait_until(saves, "the job that has sent the link has committed")
        page.get_by_text("Your organisations").wait_for()


def submit(page, button, fields):
    page.get_by_role("button", name=button, exact=True).wait_for()
    for label, text in fields.items():
        page.get_by_label(label, exact=True).fill(text)
    page.get_by_role("button", name=button, exact=True).click()


def look_at(page, name):
    """Check that a page fits a phone's screen."""
    for width in (375, 1100):
        page.set_viewport_size({"width": width, "height": 680})
        assert page.locator("html").evaluate("root => root.scrollWidth") <= width
        if folder := os.environ.get("SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}-{width}.png", full_page=True)


@contextmanager
def installed_and_served(project, storage):
    """Serve the project from its wheel, after deleting its source."""
    site, port = project.with_name("site"), free_port()
    run_soma("build", "-o", "dist", cwd=project, timeout=None).check()
    pip = [*python_module("pip"), "install", "--quiet", "--no-deps", "--no-compile"]
    subprocess.run([*pip, "--target", site, project / "dist"], check=True)
    shutil.rmtree(project)
    share_bytecode(site)
    url, log = f"http://localhost:{port}", site / "node.log"
    environment = os.environ | {"SITE_URL": url, "OPERATORS": OLGA}
    environment.pop("PYTHONUNBUFFERED", None)  # the node itself must flush the printed mail
    with log.open("w") as output:
        words = [sys.executable, "-m", "notebook", "-p", str(port), *storage]
        node = subprocess.Popen(words, cwd=site, env=environment, stdout=output, stderr=output)
    try:
        wait_until(lambda: "listening on" in log.read_text(), "the node listens")
        with opened_browser() as browser:
            yield Product(url, log, browser)
    finally:
        node.kill()
        node.wait()
        print(log.read_text())


def create_organisation(product):
    ann = product.visitor()
    product.choose_password(ann, "Sign up", ANN, "forgotten")
    submit(ann, "Log out", {})
    product.choose_password(ann, "Forgot your password?", ANN, "earl-grey")
    submit(ann, "Log out", {})
    submit(ann, "Log in", {"Email": ANN, "Password": "forgotten"})
    ann.get_by_text("the password is wrong").wait_for()
    look_at(ann, "login")
    submit(ann, "Log in", {"Password": "earl-grey"})
    submit(ann, "Create", {"New organisation": "Acme"})
    for title, text in NOTES.items():
        submit(ann, "Add note", {"Title": title, "Text": text})
        ann.get_by_role("heading", name=title).wait_for()
    submit(ann, "Invite", {"Colleague's email": BOB})
    wait_until(lambda: product.mail(BOB), "the invitation is shown")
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
    submit(olga, "Save", {"title": ""})
    olga.get_by_text("Nothing was changed.").wait_for()
    submit(olga, "Save", {"title": "Corrected", "author": ANN})
    olga.get_by_text("a note keeps its author").wait_for()
    submit(olga, "Save", {"author": BOB})
    olga.get_by_text(f"{OLGA} changed the row").wait_for()
    assert f"{MARKUP} → Corrected" in olga.get_by_role("region", name="History").inner_text()
    look_at(olga, "support-row")


@needs_browser
@pytest.mark.timeout(600)
@pytest.mark.parametrize("backend", ["embedded", "postgres"])
def test_a_team_uses_the_product(project, backend, request):
    storage = ["--data", "data"]
    if backend == "postgres":
        storage = ["--database", request.getfixturevalue("database_url")]
    with installed_and_served(project, storage) as product:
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
        ann.reload()
        ann.get_by_role("heading", name="Corrected").wait_for()
