"""The access file is short, reads back as it was written, and is read in the format of 0.9.0."""

import shutil
from difflib import unified_diff

import pytest

from somac.input_files import access_path
from somac.load import load
from somac.manifest import Manifest, load_manifest
from somac.verify.access_table.comparison import changes_since
from somac.verify.access_table.recording import table_of
from somac.verify.access_table.table_file import (
    file_text,
    read_access_file,
    recorded_routes,
    table_text,
)
from tests.compiler.access.access_programs import generated
from tests.compiler.access.mutant_law import PROGRAMS
from tests.compiler.access.versions import changes_between, checked
from tests.support.paths import ROOT
from tests.support.programs import load_program

pytestmark = pytest.mark.slow

RELEASED = ROOT / "tests/released/v0.9.0/data/program"
RENTALS = ROOT / "examples/rentals/main.cell"
GUARD = 'require is_admin(req.user) else 403 "No."'


def notes(routes):
    return f"""cell type Note {{ owner: String, editor: String?, draft: Bool = true }}
    cell Notes [user] {{
        memory {{
            notes: Map<Int, Note> [ttl(1d)]
            admins: Map<String, Bool> [public]
        }}
        policy "own" for note in notes {{ note.draft && edits(note.editor, caller.user) }}
        on edits(editor: String?, user: String?) -> Bool {{ editor == user }}
        on is_admin(user: String) -> Bool {{ admins.has(user) }}
        {routes}
    }}"""


def route(name, code=GUARD):
    return f'on {name}(req: Request, id: Int) [GET "/{name}"] {{ {code}\n notes[id] }}\n'


ALIKE = "".join(route(f"report_{number}") for number in range(12))


def assert_reads_back(program, folder):
    table, main = table_of(program), folder / "main.cell"
    access_path(main).write_text(file_text(table))
    assert read_access_file(main) == table._replace(routes=recorded_routes(table))


@pytest.mark.parametrize("name", ["clinic", "forum", "shop", "social"])
def test_the_table_of_a_product_reads_back(name, tmp_path):
    assert_reads_back(load(PROGRAMS / name / "main.cell").program, tmp_path)


@pytest.mark.parametrize("seed", range(10))
def test_the_table_of_a_generated_program_reads_back(seed, tmp_path):
    assert_reads_back(load_program(generated(seed).source), tmp_path)


def test_routes_that_are_alike_share_their_lines(tmp_path):
    timer = 'every day at 08:00 in "UTC" { admins.delete("a, b") }'
    program = checked(notes(ALIKE + route("other", GUARD.replace("is_", "!is_")) + timer))
    assert_reads_back(program, tmp_path)
    text = table_text(table_of(program))
    assert text.count("require is_admin(req.user)") == 2  # One name would be too long.
    assert '"Notes.{report_0, report_1, ' in text
    assert "\"Notes.other\" = 'require !is_admin(req.user)'" in text


def test_a_route_of_a_group_cannot_lose_its_guard(tmp_path):
    assert_reads_back(checked(notes(ALIKE)), tmp_path)
    program = checked(notes(ALIKE.replace(route("report_3"), route("report_3", ""))))
    recorded = read_access_file(tmp_path / "main.cell")
    (change,) = changes_since(recorded, table_of(program), program, Manifest())
    assert change.sentence == "`Notes.report_3` has changed a guard or a condition"
    assert ("was", "require is_admin(req.user)") in change.details


def test_a_route_that_is_opened_to_anybody_says_so():
    old = notes(route("report"))
    new = old.replace('"/report"', '"/report", public')
    before, after = (table_text(table_of(load_program(x))).splitlines() for x in (old, new))
    edits = [x for x in unified_diff(before, after, n=0, lineterm="") if x[1:].startswith('"')]
    assert edits == [
        "-\"Notes.report\" = 'require is_admin(req.user)'",
        "+\"Notes.report\" = ['// GET /report, for anybody', 'require is_admin(req.user)']",
    ]


def test_a_helper_that_compares_optional_values_is_recorded_and_compared():
    old = notes(route("report"))
    assert "Notes.edits" in table_of(checked(old)).helpers
    (change,) = changes_between(
        old, old.replace("editor == user", 'editor == user || is_admin(user ?? "")')
    )
    assert change.kind.value == "wider"


def test_a_reviewer_of_the_rentals_reads_at_most_300_lines():
    """`tests/system/examples` checks the file against the program."""
    for_reviewers, _ = access_path(RENTALS).read_text().split("[fingerprints.slots]")
    assert len(for_reviewers.splitlines()) <= 300


# --- Format 3 -------------------------------------------------------------------------------------


def changes_since_release(folder, name="main.cell", old="", new=""):
    shutil.copytree(RELEASED, folder, dirs_exist_ok=True)
    source, main = (folder / name).read_text(), folder / "main.cell"
    assert old in source
    (folder / name).write_text(source.replace(old, new))
    recorded, program = read_access_file(main), load(main).program
    assert recorded.format == 3
    manifest = load_manifest(main)[0]
    return changes_since(recorded, table_of(program, manifest), program, manifest)


PAGES = {
    "AccountPages.home",
    "NotePages.note_list",
    "NotePages.org_settings",
    "OrgPages.member_list",
}
"""These are lowered to other code than in Soma 0.9.0, so they must be recorded again."""


def beside_pages(changes):
    pages = [change for change in changes if change.sentence.split("`")[1] in PAGES]
    assert [change.kind.value for change in pages] == ["changed"] * len(PAGES)
    return [change for change in changes if change not in pages]


def test_only_the_pages_of_an_unchanged_project_of_format_3_have_changed(tmp_path):
    assert beside_pages(changes_since_release(tmp_path)) == []


def test_a_rename_only_warns_against_format_3(tmp_path):
    changes = changes_since_release(tmp_path, "lib/orgs.cell", "sender", "inviter")
    assert [change.kind.value for change in beside_pages(changes)] == ["renamed"]


SINCE_RELEASE = {
    "a bypass": (
        "affects: read notes[id]",
        *("main.cell", '[GET "/notes/{id}"]', '[GET "/notes/{id}", bypass_policies]'),
    ),
    "a guard": (
        "was: require Orgs.is_admin(org, req.user)",
        *("main.cell", "require Orgs.is_admin(org, req.user)", "require org > 0"),
    ),
    "a policy": (
        "more callers can now",
        *("main.cell", "note.author == caller.user ||", "note.author != caller.user ||"),
    ),
    "a lifetime": ("now: ttl(70d)", "lib/orgs.cell", "ttl(7d)", "ttl(70d)"),
}


@pytest.mark.parametrize("name", SINCE_RELEASE)
def test_wider_access_fails_against_format_3(name, tmp_path):
    words, *edit = SINCE_RELEASE[name]
    failures = [change for change in changes_since_release(tmp_path, *edit) if change.fails]
    report = "\n".join([*(x.sentence, *map(": ".join, x.details)) for x in failures])
    assert words in report
