"""The program: all cells of main.cell."""

import json
from pathlib import Path

from ._somart import App as BaseApp
from ._somart import (
    Exposure,
    ManifestSpec,
    ProgramSpec,
    SettingSpec,
    SourceMap,
    StorageFacts,
    read_constants,
)
from .account_pages import AccountPages
from .accounts import Accounts
from .entry_pages import EntryPages
from .mail import Mail
from .note_pages import NotePages
from .notes import Notes
from .org_pages import OrgPages
from .orgs import Orgs
from .ui import Ui


class App(BaseApp):
    """The running program; handlers reach other cells through it."""

    Notes: Notes
    NotePages: NotePages
    Accounts: Accounts
    Mail: Mail
    Orgs: Orgs
    EntryPages: EntryPages
    AccountPages: AccountPages
    OrgPages: OrgPages
    Ui: Ui


def _source_map() -> SourceMap:
    """Load the map from lines of these modules to lines of the Soma source beside them."""
    root = Path(__file__).parent
    table = root / "source_map.json"
    if not table.exists():
        return SourceMap()
    data = json.loads(table.read_text("utf-8"))
    return SourceMap(
        lines={name: [tuple(row) for row in rows] for name, rows in data["lines"].items()},
        sources={name: (root / name).read_text("utf-8") for name in data["sources"]},
        root=str(root),
        stages={name: [tuple(row) for row in rows] for name, rows in data["stages"].items()},
    )


_SCHEMA = read_constants(globals(), "_schema.json")

PROGRAM = ProgramSpec(
    name="app",
    cells=(Notes, NotePages, Accounts, Mail, Orgs, EntryPages, AccountPages, OrgPages, Ui),
    manifest=ManifestSpec(name="app", version="0.1.0"),
    source_map=_source_map(),
    variants=_SCHEMA["variants"],
    records=_SCHEMA["records"],
    decimals=_SCHEMA["decimals"],
    storage=StorageFacts(**_SCHEMA["storage"]),
    comments={
        "Accounts.request_link summary": "Mail a link to sign up or to reset the password",
        "Accounts.request_link": "Mail a link to sign up or to reset the password.",
        "Accounts.check_link summary": "Test a mailed link without using it up",
        "Accounts.check_link": "Test a mailed link without using it up.",
        "Accounts.set_password summary": "Choose a password with a mailed link, and log in",
        "Accounts.set_password": "Choose a password with a mailed link, and log in.",
        "Accounts.login summary": "Log in with a password",
        "Accounts.login": "Log in with a password.",
        "Accounts.me summary": "Show the caller's account",
        "Accounts.me": "Show the caller's account.",
        "Accounts.set_preferences summary": "Choose the language and the time zone of pages",
        "Accounts.set_preferences": "Choose the language and the time zone of pages.",
        "Accounts.check_email_link summary": "Test the link to a new address without using it up",
        "Accounts.check_email_link": "Test the link to a new address without using it up.",
        "Accounts.change_email summary": "Confirm a new address with its mailed link",
        "Accounts.change_email": "Confirm a new address with its mailed link.",
        "Orgs.create_org summary": "Create an organisation, which the caller owns",
        "Orgs.create_org": "Create an organisation, which the caller owns.",
        "Orgs.team summary": "Show an organisation with its members and invitations",
        "Orgs.team": "Show an organisation with its members and invitations.",
        "Orgs.set_owner summary": "Hand an organisation over to a member",
        "Orgs.set_owner": "Hand an organisation over to a member.",
        "Orgs.invite summary": "Invite somebody by mail",
        "Orgs.invite": "Invite somebody by mail.",
        "Orgs.accept summary": "Accept an invitation",
        "Orgs.accept": "Accept an invitation.",
        "Orgs.end_invitation summary": "Withdraw or decline an invitation",
        "Orgs.end_invitation": "Withdraw or decline an invitation.",
        "Frame": 'What all pages of a cell share. `menu` has results of `Ui.link` and `Ui.menu_group`, and\n`user_menu`, which opens under `user_name`, those of `Ui.link` and `Ui.menu_button`. `language`,\nsuch as "de", decides the words and the notation, and `words` overrides the catalogues.\n`stylesheet`, such as "/static/theme.css", is loaded after the library\'s own.',
        "PageView": 'A frame for one request. `query` lacks the transient parameters, whose names begin with `_`,\nexcept for those that say how to read the others.\n`back` is `_back=…` with the query to return to, or "". `done` is what `Ui.back` was given,\nand `moved` names the parameter that `earlier_page` has just lowered. `reader` is a digest of\nthe user, by which the script keeps one user\'s unsaved text from the next.',
        "TableColumn": "`sort` is the value of the parameter `sort` that orders the table by this column.",
        "TableRow": "A click on the row leads to its `link`. With a `key`, it has a box for the table's `selection`.",
        "TablePlace": "The components of a row's key in its slot, and its fields by which the table can be sorted.",
        "HistoryChange": "Pass `old` and `new` through `display_cell`.",
        "HistoryEntry": '`action` is "created", "changed", "deleted" or "gap". Pass `at` through `display_cell`.',
    },
    catalogues=read_constants(globals(), "_catalogues.json"),
    typed_messages=read_constants(globals(), "_messages.json"),
    exposure=Exposure(session_roles=("Accounts", "roles_of")),
    has_external_calls=True,
    file_links=(
        ({"accounts": (1,), "mail": (2,), "orgs": (3,), "pages": (4,), "ui": (5,)}, "", {}),
        ({"mail": (2,)}, "", {}),
        ({}, "", {}),
        ({"accounts": (1,), "mail": (2,)}, "", {}),
        ({"accounts": (1,), "orgs": (3,), "ui": (5,)}, "", {}),
        ({}, "ui", {}),
    ),
    settings=(
        SettingSpec(name="OPERATORS", type="List<String>", default=("json", "[]")),
        SettingSpec(name="SUPPORT_EMAIL", type="String?"),
        SettingSpec(name="SITE_URL", type="String?"),
        SettingSpec(name="MAIL_URL", type="String?", secret=True),
        SettingSpec(name="MAIL_FROM", type="String?"),
    ),
    package=__package__,
    app_class=App,
)
