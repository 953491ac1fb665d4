"""Opens every page of the product starter, with empty, long and invalid content."""

from tests.compiler.cli.starter_site import (
    ADDRESS,
    ANN,
    BOB,
    PASSWORD,
    api,
    choose_in_user_menu,
    end_session,
    fill,
    join,
    new_org,
    press,
    search,
    submit,
)

LONG_ADDRESS = f"{'maximiliane.' * 5}doe@example.com"
LONG_TEXT = "Steps:\n    1. Freeze the branch\n    2. " + "Test it once more. " * 500
NOTES = [
    ("W" * 200, "x" * 2000),
    ("Release checklist", LONG_TEXT),
    ("Café supplier", "Invoices are due on the first of the month."),
    ("Release plan", "Freeze on Tuesday, and ship on Thursday. 🎉"),
]


def tour(site):
    """Yield a name and a tab for each page."""
    yield from _entry(site)
    ann, bob = site.user(ANN), site.user(BOB)
    org = new_org(ann)
    yield from _notes(ann, bob, org)
    yield from _members(ann, bob, org)
    yield from _account(site, ann, org)


def _opened(page, address, buttons):
    """Yield the form of each button of a page. A button has a name, and maybe a row."""
    for name, *row in buttons:
        page.goto(address)
        press(page, name, *row)
        yield name.lower().replace(" ", "-"), page


def _entry(site):
    page = site.visitor()
    page.goto("/")
    yield "login", page
    submit(page, "Log in", {ADDRESS: LONG_ADDRESS, "Password": "a guess"})
    yield "login-rejected", page
    page.goto("/reset")
    yield "reset", page
    page.goto("/signup")
    yield "signup", page
    submit(page, "Send me a link", {ADDRESS: LONG_ADDRESS})
    yield "link-sent", page
    link = site.password_link(page, LONG_ADDRESS)
    page.goto(link)
    yield "password", page
    submit(page, "Save", {"New password": "password"})
    yield "password-rejected", page
    submit(page, "Save", {"New password": PASSWORD})
    yield "home-empty", page
    page.goto(new_org(page, name="W" * 80) + "/members")
    yield "members-long", page
    page.goto(link)
    page.get_by_role("alert").wait_for()
    yield "password-used-link", page
    page.goto("/")
    page.goto("/password")
    yield "password-without-link", page


def _notes(ann, bob, org):
    ann.goto(org)
    yield "notes-empty", ann
    press(ann, "New note")
    submit(ann, "Save", {"Title": "  ", "Text": "An hour of work"})
    yield "new-note-rejected", ann
    for title, body in NOTES:
        note = api(ann, "POST", f"{org}/notes", title=title, body=body)
    ann.goto(org)
    yield "notes", ann
    search(ann, "nowhere")
    yield "notes-no-match", ann
    yield from _opened(ann, org, [("Delete", "Café"), ("Edit", "checklist")])
    ann.goto(org)
    press(ann, "Edit", note["title"])
    api(ann, "PATCH", f"/notes/{note['id']}", body="Ship on Friday.")
    submit(ann, "Save", {"Text": "Ship on Monday."})
    yield "edit-conflict", ann
    ann.goto(f"{org}/notes/{note['id']}")
    yield "note", ann
    bob.goto(org)
    yield "not-a-member", bob


def _members(ann, bob, org):
    api(ann, "POST", f"{org}/invitations", email=BOB)
    bob.goto("/")
    yield "home-invited", bob
    join(ann, org, bob)
    ann.goto(f"{org}/members")
    press(ann, "Invite a member")
    submit(ann, "Invite a member", {ADDRESS: BOB})
    yield "invite-rejected", ann
    submit(ann, "Invite a member", {ADDRESS: "cat@example.com"})
    yield "members", ann
    buttons = [("Change role", BOB), ("Make owner", BOB), ("Remove", BOB), ("Withdraw",)]
    yield from _opened(ann, f"{org}/members", buttons)
    yield from _opened(bob, f"{org}/members", [("Leave",)])
    bob.goto(f"{org}/settings")
    yield "not-allowed", bob
    ann.goto(f"{org}/settings")
    yield "settings", ann
    yield from _opened(ann, ann.url, [("Delete organisation",)])


def _account(site, ann, org):
    ann.goto("/")
    yield "home", ann
    choose_in_user_menu(ann, "Your account")
    yield "account", ann
    buttons = [("Change address",), ("Delete account",), ("Change password",)]
    yield from _opened(ann, "/account", buttons)
    submit(ann, "Change password", {"Current password": "a guess", "New password": PASSWORD})
    yield "change-password-rejected", ann
    api(ann, "POST", "/me/email-links", email="new@example.com", password=PASSWORD)
    ann.goto(site.confirmation_link(ann, "new@example.com"))
    yield "confirm-address", ann
    ann.goto("/nowhere")
    yield "not-found", ann
    ann.goto(org)
    press(ann, "New note")
    fill(ann, {"Title": "Plan", "Text": "An hour of work"})
    end_session(ann)
    press(ann, "Save")
    yield "send-again", ann
