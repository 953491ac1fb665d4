"""What a backfill shares with handlers, and the rollback after one that only fills fields."""

import re
import subprocess
from contextlib import chdir

import pytest
import trio

from somart.core.errors import SomaError
from somart.core.migrations.backfill_slot import BackfillSlot
from somart.core.migrations.runner import CellRunner
from somart.core.operations.support.row_history import restore_warning, row_history
from somart.core.txn.slots.slot_history import Position, version_key
from tests.runtime.migrations.migration_project import Project

pytestmark = pytest.mark.slow

NOTES = """
cell type Org { name: String }
cell type Note { org: Int, title: String, pinned: Bool = false }
cell Orgs {
    memory { orgs: Map<Int, Org> [persistent, versioned] }
    on put(id: Int, org: Map) { orgs.set(id, from_json(to_json(org), Org)) }
    on note(org: Int) { add_note(org) }
    on all_orgs() { orgs.values }
    on note_ids() { notes.keys }
    on latest(org: Int) { notes.values |> filter(n => n.org == org) |> sort_by("title") |> take(1) }
}
cell Notes {
    memory { notes: Map<Int, Note> [persistent] }
    on add_note(org: Int) { notes.set(next_id(), { org, title: "t" }) }
}
"""
TOKEN = {"{ name: String": "{ name: String, token: String?"}
FILL = "orgs.set(key, { ...row, token: uuid() })"
OWN_NOTES = "notes.values |> filter(n => n.org == key)"


@pytest.fixture
def project(tmp_path, capsys):
    project = Project(tmp_path, capsys, NOTES)
    with project.started() as call:
        for org in 1, 2, 3:
            call("put", org, {"name": "org"})
    return project


def backfill(project, changes, slots, code):
    project.edit(changes)
    project.write("--backfill", slots)
    project.fill(code)


def tokens(project, spec=None):
    with project.started(spec=spec) as call:
        call.finish()
        return [org.get("token") for org in call("all_orgs")]


@pytest.mark.parametrize(
    ("code", "ids"),
    [
        ("welcome(next_id(), key)", [1, 2, 3, 4, 5]),
        (
            "let id = next_id()\nwelcome(id, key)\norgs.set(key, { name: to_string(id) })",
            [1, 2, 3, 4, 5],
        ),
        ("welcome(key * 2, key)", [1, 2, 4, 6, 7]),
    ],
)
def test_later_ids_follow_those_of_a_backfill(project, code, ids):
    with project.started() as call:
        call("note", 1)
    helper = (
        'on welcome(id: Int, org: Int) { notes.set(id, { org, title: "{idiv(now_ms(), 1000)}" })'
    )
    backfill(project, {}, "orgs,notes", f"{code} }}\n{helper}")
    with project.started() as call:
        call.finish()
        call("note", 1)
        assert call("note_ids") == ids


@pytest.mark.parametrize(
    ("count", "matches"),
    [
        (f"{OWN_NOTES} |> len", 0),
        ("notes.values |> count(n => n.org == key && orgs.has(n.org))", 2),
        (f"{OWN_NOTES} |> map(n => len(n.title)) |> sum", 2),
        ("notes.len - (notes.keys |> filter(id => id > 2) |> len)", 0),
    ],
)
def test_a_query_reads_only_its_matches(project, monkeypatch, count, matches):
    with project.started() as call:
        for org in [1, 2, 3] * 2 + [4] * 20:
            call("note", org)
    backfill(project, TOKEN, "orgs,notes", FILL.replace("uuid()", f"to_string({count})"))
    project.edit(
        {"{ org: Int,": "{ team: Int [was org],", "n.org": "n.team", "{ org,": "{ team: org,"}
    )
    slots = []
    read = BackfillSlot.read

    def counted_read(used, stored):
        slots.append(used.slot.name)
        return read(used, stored)

    monkeypatch.setattr(BackfillSlot, "read", counted_read)
    assert tokens(project) == ["2"] * 3
    assert slots.count("notes") == matches * 3 * 2  # for each organisation, in both passes


def test_a_query_reads_the_old_shape_after_a_skipped_version(project, monkeypatch):
    with project.started() as call:
        call("note", 2)
    backfill(project, TOKEN, "orgs,notes", FILL.replace("uuid()", f"to_string({OWN_NOTES} |> len)"))
    monkeypatch.chdir(project.main.parent)
    for command in ("check", "explain", "doc", "verify", "build"):
        code, output = project.soma(command, project.main)
        assert code == 0, output
        assert "backfill_orgs__" not in output, output
    project.deploy()
    project.release({"org: Int": "org: String"}, '"org {old.org}"')
    assert tokens(project) == ["0", "1", "0"]


def test_history_has_the_rows_that_a_backfill_has_changed(project):
    backfill(project, TOKEN, "orgs", f"orgs.set(key, row)\nif key == 2 {{ {FILL} }}")
    with project.started() as call:
        call.finish()
        rows = call.app.engine.hints().scan(call.app.top_level[0].orgs.local.history.table)
    versions = [(entry.value["by"], entry.value["value"]) for _, entry in rows]
    versions = [(by, value) for by, value in versions if value is not None]  # not insertions
    assert versions == [("backfill in migration 1 of Orgs", {"name": "org"})]


def test_rows_from_a_rollback_are_filled_once(project, capsys):
    previous = project.spec()
    backfill(project, TOKEN, "orgs", FILL)
    _, plan = project.soma("migrate", "--check", project.root / "old/main.cell", project.main)
    assert "rollback: yes, if the backfill replaces no value" in plan
    current = project.spec()
    before = tokens(project, current)
    assert len(set(before) - {None}) == 3
    with project.started(spec=current) as call:
        call("put", 3, {"name": "revoked", "token": None})
    with project.started(spec=previous) as call:
        call("put", 1, {"name": "renamed"})
        call("put", 4, {"name": "new"})
    *kept, added = tokens(project, current)
    assert kept == [*before[:2], None]
    assert added is not None
    assert "such as 'token' in row 3 of slot 'orgs'" in capsys.readouterr().out

    with project.started(spec=previous) as call:
        call("put", 5, {"name": "newer"})
    project.deploy()
    project.release({"token: String?": "token: String"}, '"none"')
    *kept, last = tokens(project)
    assert kept == [*before[:2], "none", added]
    assert last != "none"
    with pytest.raises(SomaError, match="too old"):
        tokens(project, previous)


def test_a_row_that_was_edited_during_a_rollback_is_reported(project, capsys):
    previous = project.spec()
    fields = {"{ name: String": "{ name: String, token: String?, label: String?, n: Int?, at: Int?"}
    values = "token: sha256(uuid()), label: row.name, n: next_id(), at: now_ms() + 9ms"
    backfill(project, fields, "orgs", f"orgs.set(key, {{ ...row, {values} }})")
    before = tokens(project)
    with project.started(spec=previous) as call:
        call("put", 2, {"name": "0123456789"})
    assert tokens(project) == before
    assert "differently, such as 'label' in row 2 of slot 'orgs'. If" in capsys.readouterr().out


def test_restoring_a_version_from_before_a_backfill_gets_a_warning(project):
    backfill(project, {}, "orgs", 'orgs.set(key, { name: "{row.name} Ltd" })')
    with project.started() as call:
        call.finish()
        app = call.app
        view = app.edit_log.views["Orgs.orgs"]
        later = version_key("1", Position(app.engine.clock() + 1, 1, "node"))
        with app.transaction():
            change, _creation = row_history(app, view, "1")["history"]
            assert "backfill in migration 1 of Orgs" in restore_warning(app, view, change["id"])
            assert restore_warning(app, view, later) == ""


def test_a_rollback_can_interrupt_a_backfill(project):
    project.edit(TOKEN)  # so the previous version stores `()` in the field
    project.deploy()
    previous = project.spec()
    tokens(project, previous)
    backfill(project, {}, "orgs", FILL)
    with project.started() as call:
        runner = CellRunner(call.app, call.app.migrations, call.app.migrations.cells[0], print)
        while not (first := call("all_orgs")[0].get("token")):
            trio.run(runner.step, 1, True)
    with project.started(spec=previous) as call:
        call("put", 0, {"name": "behind the cursor", "token": None})
    filled = tokens(project)
    assert filled[1] == first
    assert len(set(filled) - {None}) == 4


def test_a_backfill_that_replaces_a_value_prevents_a_rollback(project):
    previous = project.spec()
    backfill(project, TOKEN, "orgs", FILL)
    with project.started() as call:
        call("put", 2, {"name": "org", "token": "chosen"})
        call.finish()
    with pytest.raises(SomaError, match="too old"):
        tokens(project, previous)


def test_which_backfills_only_fill(project):
    backfill(project, TOKEN, "orgs,notes", FILL)
    text = project.files[0].read_text()
    for code, only_fills in [
        (f"if row.token == () {{ {FILL} }}", True),
        ("orgs.set(key, { name: row.name, token: row.token ?? uuid() })", True),
        ("let org = row\norg = { ...org, token: uuid() }\norgs.set(key, org)", True),
        ('orgs.set(key, { ...row, token: trim(row.token ?? "") })', False),
        ("orgs.set(key, { ...row, name: trim(row.name), token: uuid() })", False),
        (f"{FILL}\nnotes.delete(key)", False),
    ]:
        project.files[0].write_text(text.replace(FILL, code))
        assert project.migrations()[0].only_fills == only_fills, code


@pytest.mark.parametrize("is_recorded_as_draft", [False, True])
def test_the_check_fails_for_an_edited_migration(project, monkeypatch, is_recorded_as_draft):
    def commit():
        git = ["git", "-c", "user.name=Ann", "-c", "user.email=a@b.c"]
        for words in ("init -q", "add .", "commit -qm change"):
            subprocess.run([*git, *words.split()], check=True)

    monkeypatch.chdir(project.main.parent)
    backfill(project, TOKEN, "orgs", FILL)
    if not is_recorded_as_draft:
        project.write()
    commit()
    assert project.soma("migrate", "--check")[0] == 0
    project.edit({"uuid()": "trim(uuid())"}, project.files[0])
    commit()
    clone = project.root / "shallow"
    subprocess.run(
        ["git", "clone", "-q", "--depth=1", project.main.parent.as_uri(), clone], check=True
    )
    with chdir(clone):
        code, output = project.soma("migrate", "--check")
        assert (code, "was edited" in output) == (1, True), output
    for option in ("--check", "--write", "--check"):
        code, output = project.soma("migrate", option)
        assert (code, "was edited" in output) == (1, True), output

    schema = project.main.with_suffix(".schema.toml")
    recorded = schema.read_text()
    schema.write_text(re.sub("digests = .*\n", "", recorded))  # as Soma 0.6 has written it
    assert project.soma("migrate", "--check")[0] == 0
    schema.write_text(recorded)
    annotation = re.search(r"\[same.*?]", output)[0]
    project.edit({"of Orgs": f"of Orgs {annotation}"}, project.files[0])
    assert project.soma("migrate", "--check")[0] == 0


def test_a_drop_asks_about_a_slot_that_a_job_has_looked_up(project):
    copy = 'orgs.set(key, { name: names[key] ?? "" })'
    additions = f"""memory {{ names: Map<Int, String> [persistent] }}
    on copy() {{ for key in orgs.keys {{ {copy} }} }}\n"""
    project.edit({"on put": f"{additions}on put"})
    project.deploy()
    project.edit({additions: ""})
    assert "--backfill orgs,names`" in project.write()
    backfill(project, {}, "orgs,names", copy)
    assert not project.errors()
