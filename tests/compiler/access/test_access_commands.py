"""`soma access`, and what `verify` and `doc` do with the table."""

import json
from pathlib import Path

import pytest

from somac.verify.access_file import file_text, read_access_file
from tests.compiler.access.tables import table_of
from tests.support.commands import call_soma

pytestmark = pytest.mark.slow

POLICY = 'policy "private" for note in notes { note.owner == caller.user }'
PRIVATE = f"""cell type Note {{ owner: String, text: String }}
cell Notes [user] {{
    memory {{ notes: Map<Int, Note> [persistent] }}
    {POLICY}
    on add(req: Request, text: String) [POST "/n"] {{ notes.set(1, {{ owner: req.user, text }}) }}
    on show(id: Int) [GET "/n"] {{ notes[id] }}
}}"""
LEAKING = PRIVATE.replace('GET "/n"', 'GET "/n", bypass_policies')
MAIN, FILE = Path("main.cell"), Path("main.access.toml")


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("soma.toml").write_text('[package]\nname = "a"\nedition = "2028"\nentry = "main.cell"\n')
    MAIN.write_text(PRIVATE)


def record():
    return call_soma("access", "--write").check().out


def test_a_project_without_the_file_gets_a_note():
    assert "no access table is recorded" in call_soma("verify", "--strict").check().out
    assert '["user (own owner)"]' in call_soma("access").check().out
    assert not FILE.exists()
    record()
    assert "✓ no access beyond main.access.toml" in call_soma("verify", "--strict").check().out


def test_wider_access_fails_until_it_is_recorded():
    record()
    MAIN.write_text(LEAKING)
    failed = call_soma("verify", "--strict")
    assert failed.code == 1
    assert "wider access through `Notes.show`: user can now read `notes`" in failed.out
    assert "main.cell:6" in failed.out
    assert "soma run" in failed.out
    assert "0 warnings, 1 failure" in failed.out
    assert "wider access" in json.dumps(json.loads(call_soma("verify", "--json").out))
    assert record().startswith('+ "Notes.show -> notes: read" = ["user"]\n')
    assert call_soma("verify", "--strict").code == 0


def test_removing_the_last_policy_is_wider_access():
    record()
    MAIN.write_text(PRIVATE.replace(POLICY, ""))
    failed = call_soma("verify")
    assert failed.code == 1
    assert "anonymous (no policy) can now read" in failed.out
    assert "`Notes.show`" in failed.out


def test_narrower_access_only_warns():
    MAIN.write_text(LEAKING)
    record()
    MAIN.write_text(PRIVATE)
    assert "allows more than the program" in call_soma("verify", "--strict").check().out
    assert record().startswith('- "Notes.show')


def test_the_table_is_not_proved_without_the_rules_that_it_assumes():
    record()
    rule = 'rule "empty" [proved] for note in notes { note.text == "" }'
    MAIN.write_text(PRIVATE.replace(POLICY, f"{POLICY}\n{rule}"))
    assert "no access beyond main.access.toml (inconclusive" in call_soma("verify").out


@pytest.mark.parametrize(
    "content", [b"<<<<<<< HEAD\n", b"", b"\xff\x00\xfe", b'format = 1\n[routes]\n"a: read" = [1]']
)
def test_a_damaged_file_fails_until_it_is_written_again(content):
    FILE.write_bytes(content)
    failed = call_soma("verify")
    assert failed.code == 1
    assert "soma access --write" in " ".join(failed.out.split())
    record()
    assert FILE.read_text() == file_text(table_of(PRIVATE))


def test_a_newer_file_is_not_replaced():
    FILE.write_text("format = 2\n")
    failed = call_soma("access", "--write")
    assert (failed.code, FILE.read_text()) == (1, "format = 2\n")
    assert "upgrade Soma" in failed.err


def test_a_program_with_errors_records_nothing():
    MAIN.write_text(PRIVATE.replace("notes[id]", "nots[id]"))
    assert call_soma("access", "--write").code == 1
    assert not FILE.exists()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_file_reads_back_with_any_role_name(encoding):
    test = 'contains(caller.roles, "ü (a; \\"b\\")") || note.owner =='
    table = table_of(LEAKING.replace("note.owner ==", test))
    FILE.write_text(file_text(table), encoding, newline="\r\n")
    assert read_access_file(MAIN).lines() == table.lines()


def test_the_documentation_shows_the_table():
    MAIN.write_text(LEAKING)
    call_soma("doc").check()
    page = Path("site/index.html").read_text()
    assert "<td>user (own owner)</td>" in page
    assert "<td>Notes.show</td>" in page
