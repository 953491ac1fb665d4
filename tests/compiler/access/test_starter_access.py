"""Mistakes in a product starter widen its recorded table, and harmless edits leave it alone.

The edits go into the fixed starter of the benchmarks, which is smaller than the current one.
"""

import shutil

import pytest

from bench.grown.generator import write_base
from somac.input_files import access_path
from somac.load import load
from somac.manifest import load_manifest
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from somac.verify.access_table.table_file import file_text, read_access_file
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
    "everybody is a member": (
        ORGS,
        "caller.user)]?.role }",
        "caller.user)]?.role ?? Member }",
    ),
    "a bypass": (
        MAIN,
        '[GET "/notes/{id}"',
        '[bypass_policies, GET "/n"',
    ),
    "members delete any note": (MAIN, 'a note" [write]', 'a note" [insert, update]'),
    "viewers write": (ORGS, 'Member = "member"', 'Member = "member", Viewer'),
    "outsiders act as admins": (ORGS, "?.role == Admin", "?.role != Member"),
    "the invited choose their role": (
        ORGS,
        "invitations[(m.org, m.email)]?.role == m.role",
        "invitations.has((m.org, m.email))",
    ),
    "any token sets a password": (ACCOUNTS, "== sha256(token)", "!= ()"),
    "any password signs in": (ACCOUNTS, "_hash) && account", "_hash) || account"),
    "a public event": after_edit('publish("edited", note) [public]'),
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
    if name == "a checked bypass":  # Every bypass is reviewed.
        assert failures_at(path) == ["`Notes.export` now gets around the policies"]
    else:
        assert failures_at(path) == []


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_is_beyond_the_recorded_table(starter, tmp_path, name):
    path = edited(starter, tmp_path, *MISTAKES[name])
    assert failures_at(path)
