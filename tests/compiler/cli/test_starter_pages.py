"""Chromium uses the product starter. Its back/forward cache is on, and two nodes take turns."""

import json
import re
from itertools import cycle

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from tests.compiler.cli.starter_site import (
    ADDRESS,
    ANN,
    BOB,
    DESKTOP,
    OLGA,
    PASSWORD,
    PHONE,
    api,
    choose_in_user_menu,
    control,
    end_session,
    field,
    fill,
    join,
    new_org,
    press,
    search,
    served_starter,
    submit,
)
from tests.compiler.cli.starter_tour import LONG_TEXT, tour
from tests.support.browser import needs_browser
from tests.support.waiting import WAIT_SECONDS, wait_until

pytestmark = [pytest.mark.slow, needs_browser, pytest.mark.timeout(600)]

MARKUP = "<img src=x onerror=alert(1)>"
LOW_BUTTONS = """() => [...document.querySelectorAll("button, .ui-button")]
    .filter(button => button.offsetParent && button.offsetHeight < 44).map(x => x.textContent)"""


@pytest.fixture(
    scope="module", params=[pytest.param("embedded", marks=pytest.mark.soak), "postgres"]
)
def served(request, tmp_path_factory):
    folder, url = tmp_path_factory.mktemp("starter"), None
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_server").create_database()
    expect.set_options(timeout=WAIT_SECONDS * 1000)
    with served_starter(folder, url) as site:
        yield site
    expect.set_options(timeout=None)


on_both_stores = pytest.mark.parametrize("served", ["embedded", "postgres"], indirect=True)
"""Runs a test on one node in CI too. For the others, only `make soak` does."""


@pytest.fixture
def site(served):
    yield served
    served.close_tabs()


@pytest.fixture
def ann(site):
    return site.user(ANN)


@pytest.fixture
def bob(site):
    return site.user(BOB)


def expect_titles(page, *titles):
    expect(page.locator("td:first-child")).to_have_text(list(titles))


def expect_error(page, label, message):
    expect(field(page, label)).to_have_accessible_description(re.compile(message))
    expect(field(page, label)).to_be_focused()


def stored(page, org):
    return [(note["title"], note["body"]) for note in api(page, "GET", f"{org}/notes")["items"]]


def downloaded(page, name):
    with page.expect_download() as download:
        control(page, name).click()
    return download.value.path().read_text("utf-8-sig")


def start_note(page, org, title="Plan"):
    page.goto(org)
    press(page, "New note")
    fill(page, {"Title": title, "Text": "An hour of work"})


def test_every_page_is_accessible_and_fits_a_phone(site):
    axe, titles = Axe(), set()
    for (name, page), scheme in zip(tour(site), cycle(["light", "dark"])):
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size(PHONE)
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"], name
        assert page.evaluate(LOW_BUTTONS) == [], name
        if scheme == "light":
            page.set_viewport_size(DESKTOP)
        found = axe.run(page)
        assert found.violations_count == 0, (name, found.generate_report())
        assert page.title().startswith(page.locator("h1").inner_text())
        titles.add(page.title())
    assert {"Notes · Acme", "Members · Acme", "Log in · Notebook"} <= titles


@on_both_stores
def test_a_note_has_a_page_with_its_dates_and_history(ann, bob):
    org = new_org(ann)
    join(ann, org, bob)
    api(bob, "POST", f"{org}/notes", title="Plan", body="First draft")
    ann.goto(org)
    press(ann, "Plan")
    press(ann, "Edit note")
    submit(ann, "Save", {"Text": "Second draft"})
    labels = ["Author", "Created", "Last edit by a member", "Text"]
    expect(ann.locator("main > dl dt")).to_have_text(labels)
    changed, created = ann.locator(".ui-history > li").all()
    expect(changed).to_contain_text(re.compile(f"{ANN}.*First draft → Second draft", re.DOTALL))
    expect(created).to_contain_text(BOB)
    (note,) = api(ann, "GET", f"{org}/notes")["items"]
    dates = [time.get_attribute("datetime") for time in ann.locator("main > dl time").all()]
    assert dates == [f"{note[name][:19]}+00:00" for name in ("created", "edited")]
    assert note["created"] < note["edited"]

    press(ann, "Delete note")
    expect(ann.locator(".ui-form p")).to_have_text([re.compile("restore this note for 90 days")])
    press(ann, "Delete note")
    expect(ann.get_by_role("status")).to_have_text("Deleted.")
    assert stored(ann, org) == []


def test_exports_are_files_that_name_people_by_their_addresses(ann):
    org = new_org(ann, ("Plan", "Ship it"))
    ann.goto(org)
    assert downloaded(ann, "CSV").splitlines()[1] == f"Plan,Ship it,{ANN}"
    press(ann, "Settings")
    assert json.loads(downloaded(ann, "Export notes"))["author_email"] == ANN
    assert downloaded(ann, "Export members").splitlines()[1] == f"{ANN},Owner"


def test_a_user_chooses_a_language_and_a_zone(site):
    email, page = "greta@example.com", site.visitor("de-DE")
    page.goto("/signup")
    submit(page, "Link senden", {"E-Mail-Adresse": email})
    page.goto(site.password_link(page, email, "Wählen Sie Ihr Passwort"))
    submit(page, "Speichern", {"Neues Passwort": PASSWORD})
    choose_in_user_menu(page, "Ihr Konto")
    page.get_by_label("Sprache").select_option(label="English")
    page.get_by_label("Zeitzone").select_option("Asia/Tokyo")
    press(page, "Speichern")
    page.goto(new_org(page, "Plan"))
    press(page, "Plan")
    expect(page.locator("h1")).to_have_text("Plan")
    expect(page.locator("time").first).to_contain_text("JST")


# --- the user's place ---


def test_a_list_keeps_its_place(ann):
    org = new_org(ann, *(f"Note {number}" for number in range(51)), "Other")
    ann.set_viewport_size(PHONE)
    ann.goto(org)
    search(ann, "note")
    press(ann, "Next")
    assert ann.evaluate("scrollY") == 0
    press(ann, "Next")
    ann.reload()
    expect_titles(ann, "Note 0")
    ann.go_back()
    expect(ann.get_by_text("Page 2")).to_be_visible()
    expect(ann.get_by_role("searchbox")).to_have_value("note")

    press(ann, "Next")
    press(ann, "Delete")
    press(ann, "Delete")
    expect(ann.locator(".ui-pager span")).to_have_text(["Rows: 50", "Page 2"])
    expect(ann.locator("tbody tr")).to_have_count(25)


def test_the_focus_stays_near_a_saved_or_deleted_row(ann):
    ann.goto(new_org(ann, "First", "Second", "Third", "Fourth"))
    for opening, closing, focused in ("Edit", "Save", "Third"), ("Delete", "Delete", "Second"):
        for button in control(ann, opening, "Third"), control(ann, closing):
            with ann.expect_navigation():
                button.press("Enter")
        expect(ann.locator("tr:focus")).to_contain_text(focused)


def test_a_long_text_has_room_and_keeps_its_indentation(ann):
    ann.set_viewport_size(PHONE)
    ann.goto(new_org(ann, ("Long", LONG_TEXT), *"abcdefgh"))
    assert "\n    1. Freeze" in ann.locator(".ui-long").inner_text()
    press(ann, "Edit", "Long")
    editor = field(ann, "Text")
    expect(editor).to_have_value(LONG_TEXT)
    expect(editor).to_be_in_viewport(ratio=0.5)
    assert editor.bounding_box()["height"] > PHONE["height"] / 2


def test_a_search_finds_symbols_and_new_colleagues(ann, bob):
    org = new_org(ann, "Coffee for 100", "C# basics", ("C++ basics", "100% done"), "Hello world")
    ann.goto(org)
    join(ann, org, bob)
    api(bob, "POST", f"{org}/notes", title="Shipped 🎉")
    matches = {"C++": "C++ basics", "C#": "C# basics", "100%": "C++ basics"}
    for words, title in (matches | {"Hello, world!": "Hello world", "🎉": "Shipped 🎉"}).items():
        search(ann, words)
        expect_titles(ann, title)
        expect(ann.locator(".ui-pager")).to_have_text("Rows: 1")
    expect(ann.locator("tbody tr")).to_contain_text(BOB)


# --- the user's text ---


def test_a_text_outlasts_its_session(ann):
    org = new_org(ann)
    start_note(ann, org)
    end_session(ann)
    press(ann, "Save")
    with ann.context.expect_page() as opened:
        control(ann, "Log in again in a new tab").click()
    submit(opened.value, "Log in", {ADDRESS: ANN, "Password": PASSWORD})
    press(ann, "Send again")
    assert stored(ann, org) == [("Plan", "An hour of work")]

    choose_in_user_menu(ann, "Your account")
    end_session(ann)
    press(ann, "Log out")
    expect(ann.get_by_text("Log in").first).to_be_visible()


def test_leaving_a_draft_asks_first(ann):
    page, questions = ann.context.new_page(), []
    page.on("dialog", lambda dialog: (questions.append(dialog.type), dialog.dismiss()))
    start_note(page, new_org(ann))
    for leave in control(page, "Members").click, lambda: page.evaluate("location.reload()"):
        with page.expect_event("dialog"):
            leave()
        expect(field(page, "Text")).to_have_value("An hour of work")
    assert questions == ["beforeunload"] * 2


def test_edits_merge_and_a_conflict_stores_what_is_sent_next(ann):
    org = new_org(ann)
    note = api(ann, "POST", f"{org}/notes", title="Plan", body="Original")
    ann.goto(org)
    press(ann, "Edit")
    api(ann, "PATCH", f"/notes/{note['id']}", title="Plan B", body="Theirs")
    submit(ann, "Save", {"Text": "Mine"})
    expect_error(ann, "Text", "Theirs")
    expect(field(ann, "Text")).to_have_value("Mine")
    submit(ann, "Save", {"Text": "Original"})
    assert stored(ann, org) == [("Plan B", "Original")]


def test_a_save_whose_response_is_lost_takes_effect_once(site, ann):
    def save_twice():
        site.balancer.loses_next_post = True
        with ann.expect_response(lambda response: response.status == 204):
            control(ann, "Save").click(no_wait_after=True)
        ann.clock.fast_forward("01:00")  # the form ignores a double click
        press(ann, "Save")
        expect_titles(ann, "Plan")

    org = new_org(ann)
    ann.clock.install()
    start_note(ann, org)
    save_twice()
    press(ann, "Edit")
    fill(ann, {"Text": "Two hours"})
    save_twice()
    assert stored(ann, org) == [("Plan", "Two hours")]


def test_a_rejection_is_at_its_field(ann):
    org = new_org(ann)
    start_note(ann, org)
    submit(ann, "Save", {"Text": "x" * 10_001})
    expect_error(ann, "Text", "at most 10,?000 characters")
    submit(ann, "Save", {"Title": "\u00a0 ", "Text": "Kept"})
    expect_error(ann, "Title", "required")
    expect(field(ann, "Text")).to_have_value("Kept")
    ann.goto("/")
    submit(ann, "Create", {"Name": "  "})
    expect_error(ann, "Name", "required")
    ann.goto(f"{org}/members")
    press(ann, "Invite a member")
    submit(ann, "Invite a member", {ADDRESS: ANN})
    expect_error(ann, ADDRESS, "a member already")
    ann.goto("/account")
    press(ann, "Change password")
    submit(ann, "Change password", {"Current password": "a guess", "New password": "password"})
    expect_error(ann, "Current password", "is wrong")
    submit(ann, "Change password", {"Current password": PASSWORD, "New password": "password"})
    expect_error(ann, "New password", "too common")


# --- access ---


def test_back_shows_no_note_after_a_logout(ann):
    ann.goto(new_org(ann, "Private"))
    choose_in_user_menu(ann, "Log out")
    ann.evaluate("history.back()")
    ann.wait_for_url(re.compile(r"/login\?back=.*orgs"))
    expect(ann.locator("h1")).to_have_text("Log in")


def test_a_form_is_not_sent_as_another_user(ann, bob):
    org = new_org(ann)
    join(ann, org, bob)
    start_note(ann, org)
    second_tab = ann.context.new_page()
    second_tab.goto("/login")
    submit(second_tab, "Log in", {ADDRESS: BOB, "Password": PASSWORD})
    press(ann, "Save")
    expect(ann.get_by_role("alert")).to_contain_text("another account")
    expect(field(ann, "Text")).to_have_value("An hour of work")
    assert stored(bob, org) == []


def test_a_membership_ends_after_a_confirmation_and_its_user_is_told(ann, bob):
    org = new_org(ann, "Private")
    join(ann, org, bob)
    bob.goto(f"{org}/members")
    press(bob, "Leave")
    expect(bob.get_by_text("You lose access to Acme.")).to_be_visible()
    start_note(bob, org)
    ann.goto(f"{org}/members")
    press(ann, "Remove")
    expect(ann.get_by_text("invitations that they have sent are withdrawn")).to_be_visible()
    assert len(api(ann, "GET", org)["members"]) == 2
    press(ann, "Remove")

    press(bob, "Save")
    expect(bob.locator("h1")).to_contain_text("You are not a member")
    expect(bob.get_by_text("An hour of work")).to_be_visible()
    expect(bob.locator("body")).not_to_contain_text("localhost")
    bob.goto(org)
    expect(bob.locator(".ui-brand")).to_have_text("Notebook")
    expect(bob.get_by_role("alert")).to_contain_text("You are not a member")


def test_a_used_link_fails_before_the_password_is_typed(site):
    page = site.visitor()
    link = site.new_link(page, "dan@example.com")
    page.goto(link)
    submit(page, "Save", {"New password": "password"})
    expect_error(page, "New password", "too common")
    submit(page, "Save", {"New password": PASSWORD})
    expect(page.locator("h1")).to_have_text("Your organisations")
    page.goto("/password")  # as after Back
    expect(page.get_by_role("alert")).to_contain_text("only with the whole link")
    expect(field(page, "Token")).to_be_hidden()
    page.goto(link)
    expect(page.get_by_role("alert")).to_contain_text("This link is not valid.")
    expect(field(page, "New password")).to_be_hidden()
    assert not any(link.partition("token=")[2] in target for target in site.balancer.targets)


def test_a_new_address_is_offered_only_if_it_can_be_confirmed(site, bob):
    page, links = site.user("finn@example.com"), []
    for email in "first@example.com", BOB:
        api(page, "POST", "/me/email-links", email=email, password=PASSWORD)
        links.append(site.confirmation_link(page, email))
    for link, problem in zip(links, ["Only the newest link works", "has an account"], strict=True):
        page.goto(link)
        expect(page.get_by_role("alert")).to_contain_text(problem)
        expect(page.get_by_text(BOB)).to_be_hidden()


def test_a_pasted_link_shows_its_own_address(site):
    page = site.user("gus@example.com")
    for email in "gus2@example.com", "gus3@example.com":
        api(page, "POST", "/me/email-links", email=email, password=PASSWORD)
        page.goto(site.confirmation_link(page, email))
        expect(page.get_by_text(f"log in with {email}")).to_be_visible()


def test_a_notice_is_not_repeated_by_a_reload(ann):
    ann.goto(f"{new_org(ann)}/members")
    press(ann, "Invite a member")
    submit(ann, "Invite a member", {ADDRESS: "hans@example.com"})
    expect(ann.get_by_role("status")).to_contain_text("on its way")
    ann.reload()
    expect(ann.get_by_text("hans@example.com")).to_be_visible()
    expect(ann.get_by_role("status")).to_have_count(0)


def test_a_reset_has_its_own_page_and_is_confirmed_by_mail(site):
    email = "rita@example.com"
    site.user(email)
    page = site.visitor()
    page.goto("/")
    press(page, "Forgot your password?")
    expect(page.locator("h1")).to_have_text("Reset your password")
    submit(page, "Send me a link", {ADDRESS: email})
    expect(page.get_by_role("status")).to_contain_text("A link is on its way")
    page.goto(site.password_link(page, email))
    assert site.mail(email, "has changed") == []
    submit(page, "Save", {"New password": "sencha-at-noon"})
    wait_until(lambda: site.mail(email, "Your password has changed"), "the user is told")


@on_both_stores
def test_the_support_page_cannot_store_an_address_that_locks_its_user_out(site, bob):
    olga = site.user(OLGA)
    olga.goto(f"/__soma/data#slot=Accounts.accounts&key={api(bob, 'GET', '/me')['id']}")
    for email in (f"{BOB} ", BOB.title(), "not an address"):
        field(olga, "email").fill(email)
        with olga.expect_response("**/__soma/rows") as saved:
            control(olga, "Save").click()
        assert not saved.value.ok
    assert api(bob, "GET", "/me")["email"] == BOB


# --- a team, from its first mail to its deletion ---

CAT, EVE, EVA = (f"{name}@example.org" for name in ("cat", "eve", "eva"))


def sign_up(site, page, email):
    press(page, "Sign up")
    submit(page, "Send me a link", {ADDRESS: email})
    page.goto(site.password_link(page, email))
    submit(page, "Save", {"New password": PASSWORD})


def correct_a_note(olga):
    olga.goto("/__soma/data#slot=Notes.notes")
    olga.get_by_label("Search", exact=True).fill("onerror")
    control(olga, "Search").click()
    olga.get_by_text("1 row on this page").wait_for()
    olga.get_by_role("link", name="Open row").click()
    author = field(olga, "author").input_value()
    for changes, outcome in (
        ({"title": "Corrected", "author": ANN}, "a note keeps its author"),
        ({"author": author}, f"{api(olga, 'GET', '/me')['email']} changed the row"),
    ):
        fill(olga, changes)
        control(olga, "Save").click()
        olga.get_by_text(outcome).wait_for()
    assert f"{MARKUP} → Corrected" in olga.get_by_role("region", name="History").inner_text()


def change_address_on_another_device(site, eve):
    choose_in_user_menu(eve, "Your account")
    press(eve, "Change address")
    submit(eve, "Change address", {ADDRESS: EVA, "Password": PASSWORD})
    eva = site.visitor()
    eva.goto(site.confirmation_link(eve, EVA))
    submit(eva, "Log in", {ADDRESS: EVE, "Password": "a guess"})
    submit(eva, "Log in", {"Password": PASSWORD})
    expect(eva.get_by_text(f"log in with {EVA} from now on?")).to_be_visible()
    press(eva, "Confirm")
    expect(eva.locator("dd").first).to_have_text(EVA)
    wait_until(lambda: site.mail(EVE, EVA), "the old address is told")
    return eva


def export_and_delete(owner):
    press(owner, "Settings")
    assert json.loads(downloaded(owner, "Export notes"))["title"] == "Corrected"
    submit(owner, "Rename", {"Name": "Tea Ltd & Co"})
    expect(owner.locator(".ui-brand")).to_have_text("Tea Ltd & Co")
    press(owner, "Delete organisation")
    expect(owner.get_by_text("Tea Ltd & Co and all its notes will be deleted")).to_be_visible()
    expect(owner.locator(".ui-form p").first).to_contain_text(
        re.compile("90 days.*invitations.*7 days")
    )
    press(owner, "Delete organisation")
    expect(owner.get_by_role("status")).to_have_text("The organisation is deleted.")
    expect(owner.locator("h1")).to_have_text("Your organisations")
    assert "Tea Ltd" not in owner.content()


def test_a_team_uses_the_product(site):
    cat, eve = site.visitor(), site.visitor()
    cat.goto("/")
    sign_up(site, cat, CAT)
    submit(cat, "Create", {"Name": "Tea Ltd"})
    org = cat.url
    start_note(cat, org, MARKUP)
    press(cat, "Save")
    press(cat, "Members")
    press(cat, "Invite a member")
    submit(cat, "Invite a member", {ADDRESS: EVE})

    eve.goto(site.link(EVE, "You are invited"))
    sign_up(site, eve, EVE)
    press(eve, "Accept")
    expect_titles(eve, MARKUP)
    assert eve.request.post("/__soma/rows", data={"do": "slots"}).status == 403
    correct_a_note(site.user(OLGA))
    eva = change_address_on_another_device(site, eve)

    cat.reload()
    press(cat, "Make owner", EVA)
    press(cat, "Make owner")
    choose_in_user_menu(cat, "Your account")
    press(cat, "Delete account")
    expect(cat.get_by_text("You lose your account")).to_be_visible()
    expect(cat.locator(".ui-submit .ui-danger")).to_have_text("Delete account")
    submit(cat, "Delete account", {"Password": PASSWORD})
    expect(cat.get_by_role("status")).to_have_text("Your account is deleted.")
    eva.goto(org)
    expect(eva.locator("tbody tr")).to_contain_text("A former member")
    press(eva, "Corrected")
    assert CAT not in eva.content()
    export_and_delete(eva)
