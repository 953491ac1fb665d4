"""Mistakes in a product starter widen its recorded table, and harmless edits leave it alone.

The edits go into the fixed starter of the benchmarks, which is smaller than the current one. They
are compared with its file of format 2, and with the one that Soma 0.7.0 wrote in format 1.
"""

import shutil

import pytest

from bench.grown.generator import write_base
from somac.access.comparison import changes_since
from somac.access.recording import table_of
from somac.access.table_file import file_text, read_access_file
from somac.input_files import access_path
from somac.load import load
from somac.manifest import load_manifest
from somac.prove.access.table import access_table
from tests.compiler.access.mutant_law import PROGRAMS
from tests.support.commands import call_soma
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

MAIN, ORGS, ACCOUNTS = "main.cell", "lib/orgs.cell", "lib/accounts.cell"


def in_notes(code):
    return MAIN, "    on show_note(", f"{code}\n    on show_note("


def after_edit(code):
    return MAIN, "notes.set(id, note)", f"notes.set(id, note)\n{code}"


HARMLESS = {
    "a route": in_notes('on titles() [GET "/titles"] { notes.values |> map(n => n.title) }'),
    "a loop": in_notes(
        'on clear() [DELETE "/notes"] { for id in notes.keys { notes.delete(id) } }'
    ),
    "a route for an unused operation": (
        ORGS,
        "    on my_orgs(",
        """on rename(org: Int, name: OrgName) [PUT "/orgs/{org}"] {
            orgs.set(org, { ...visible_org(org), name }) }\n on my_orgs(""",
    ),
    "a checked bypass": in_notes("""on export(req: Request, org: Int) [GET "/x", bypass_policies] {
        require Orgs.is_member(org, req.user) else 404 "none"
        notes.values |> filter(n => n.org == org) }"""),
    "a field": (MAIN, "author: String,", "author: String, editor: String?, pinned: Bool = false,"),
    "an event": after_edit('publish("edited", note) [row notes[id]]'),
    "a job": after_edit("later show_note(id) [row notes[id]]"),
    "a policy's title": (MAIN, "authors and admins change", "writers change"),
    "a policy's order": (
        MAIN,
        "note.author == caller.user || Orgs.is_admin(note.org, caller.user)",
        "Orgs.is_admin(note.org, caller.user) || caller.user == note.author",
    ),
    "a path and a line": (ACCOUNTS, 'POST "/login",', '\n POST "/sessions",'),
}
MISTAKES = {
    " orgs act as Member user (depending on other data)": (
        ORGS,
        "caller.user)]?.role }",
        "caller.user)]?.role ?? Member }",
    ),
    "Notes.show_note notes read outsider": (
        MAIN,
        '[GET "/notes/{id}"',
        '[bypass_policies, GET "/n"',
    ),
    " notes delete Member": (MAIN, 'a note" [write]', 'a note" [insert, update]'),
    " notes insert Viewer (own author)": (ORGS, 'Member = "member"', 'Member = "member", Viewer'),
    " invitations delete outsider": (ORGS, "?.role == Admin", "?.role != Member"),
    " members insert outsider (own email; with invitations; for its org)": (
        ORGS,
        "invitations[(m.org, m.email)]?.role == m.role",
        "invitations.has((m.org, m.email))",
    ),
    "Accounts.set_password accounts update anonymous": (ACCOUNTS, "== sha256(token)", "!= ()"),
    "Accounts.login accounts read anonymous": (ACCOUNTS, "_hash) && account", "_hash) || account"),
    "Notes.edit_note notes copy to a public event anonymous": after_edit(
        'publish("edited", note) [public]'
    ),
}


@pytest.fixture(scope="module")
def starter(tmp_path_factory):
    folder = tmp_path_factory.mktemp("starter") / "app"
    write_base(folder)
    return folder


def edited(starter, folder, name, old, new):
    shutil.copytree(starter, folder, dirs_exist_ok=True)
    text = (folder / name).read_text()
    assert text.count(old) == 1
    (folder / name).write_text(text.replace(old, new))
    return folder / MAIN


def labels_at(path):
    """Return the labels of a program, and those that 0.7.0 recorded for the unchanged starter."""
    shutil.copy(PROGRAMS / "base.format1.toml", access_path(path))
    labels = access_table(load(str(path)).program, load_manifest(str(path))[0])
    return labels, read_access_file(path)


def failures_at(path):
    program, manifest = load(str(path)).program, load_manifest(str(path))[0]
    changes = changes_since(read_access_file(path), table_of(program), program, manifest)
    return [change.sentence for change in changes if change.fails]


def test_the_recorded_tables_are_current(starter, tmp_path):
    """Users' files have the same fingerprints, so a change of these would fail their checks."""
    call_soma("new", tmp_path, "--template", "product").check()
    for path in (tmp_path / MAIN, starter / MAIN, ROOT / "examples/helpdesk/main.cell"):
        assert file_text(table_of(load(str(path)).program)) == access_path(path).read_text()


@pytest.mark.parametrize("name", HARMLESS)
def test_a_harmless_edit_changes_no_line(starter, tmp_path, name):
    path = edited(starter, tmp_path, *HARMLESS[name])
    if name == "a checked bypass":  # Format 2 has every bypass reviewed.
        assert failures_at(path) == ["`Notes.export` now gets around the policies"]
    else:
        assert failures_at(path) == []
    labels, recorded = labels_at(path)
    assert labels.beyond(recorded) == recorded.beyond(labels) == []


@pytest.mark.parametrize("gain", MISTAKES)
def test_a_mistake_is_beyond_the_recorded_table(starter, tmp_path, gain):
    path = edited(starter, tmp_path, *MISTAKES[gain])
    assert failures_at(path)
    labels, recorded = labels_at(path)
    assert gain in [" ".join((*x.subject, str(x.grant))) for x in labels.beyond(recorded)]
