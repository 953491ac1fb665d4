"""`soma access`, and what `verify` and `doc` do with the table."""

import json
from pathlib import Path

import pytest

from somac.verify.access_table.recording import table_of
from somac.verify.access_table.table_file import file_text, read_access_file, recorded_routes
from tests.compiler.access.versions import checked
from tests.support.commands import call_soma

pytestmark = pytest.mark.slow

POLICY = 'policy "private" for note in notes { note.owner == caller.user }'
WIDER = POLICY.replace("for", "[any_caller] for").replace(" }", ' || note.text == "" }')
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
    Path("soma.toml").write_text('[package]\nname = "a"\nentry = "main.cell"\n')
    MAIN.write_text(PRIVATE)


def record():
    return call_soma("access", "--write").check().out


def words(text):
    return " ".join(text.split())


def test_a_project_without_the_file_gets_a_note():
    assert "no access table is recorded" in call_soma("verify", "--strict").check().out
    assert POLICY.replace(' "private"', "") in call_soma("access").check().out
    unchecked = call_soma("access", "--check")
    assert (unchecked.code, FILE.exists()) == (1, False)
    assert "soma access --write" in unchecked.err
    record()
    assert "✓ no access beyond main.access.toml" in call_soma("verify", "--strict").check().out
    assert "✓ no access beyond main.access.toml" in call_soma("access", "--check").check().out


def test_wider_access_fails_until_it_is_recorded():
    sentence = "`Notes.show` now gets around the policies"
    record()
    MAIN.write_text(LEAKING)
    failed, compared = call_soma("verify", "--strict"), call_soma("access", "--check")
    for outcome in (failed, compared):
        assert outcome.code == 1
        assert sentence in outcome.out
        assert "main.cell:6" in outcome.out
    assert "soma run" in failed.out
    assert "0 warnings, 1 failure" in failed.out
    assert sentence in json.dumps(json.loads(call_soma("verify", "--json").out))
    assert sentence in record()
    assert call_soma("verify", "--strict").code == 0
    assert record().endswith("Nobody's access has changed.\n")


def test_a_wider_policy_fails_with_an_example():
    record()
    MAIN.write_text(PRIVATE.replace(POLICY, WIDER))
    for command in (["verify"], ["access", "--check"]):
        failed = call_soma(*command)
        assert failed.code == 1
        assert "now: policy [any_caller] for note in notes" in failed.out
        assert 'caller: the user "id1"' in failed.out
        assert 'text = ""' in failed.out


def test_an_unchanged_program_and_a_changed_route_need_no_solver(monkeypatch):
    monkeypatch.setattr("somac.verify.prover.smt.solver.Solver._send", None)
    record()
    assert call_soma("access", "--check").code == 0
    MAIN.write_text(LEAKING)
    assert "now gets around" in call_soma("access", "--check").out


def test_removing_the_last_policy_is_wider_access():
    sentences = ["more callers can now read, insert, update, delete rows", "now: // no policy"]
    record()
    MAIN.write_text(PRIVATE.replace(POLICY, ""))
    failed = call_soma("verify")
    assert failed.code == 1
    assert all(sentence in words(failed.out) for sentence in sentences), failed.out


def test_narrower_access_only_warns():
    MAIN.write_text(LEAKING)
    record()
    MAIN.write_text(PRIVATE)
    assert "is out of date" in call_soma("verify", "--strict").check().out
    assert record().startswith("`Notes.show` does less")


def test_the_table_assumes_no_rule():
    """A rule that is still to be proved would make the wider policy look equal."""
    record()
    rule = 'rule "filled" [proved] for note in notes { note.text != "" }'
    MAIN.write_text(PRIVATE.replace(POLICY, f"{WIDER}\n{rule}"))
    assert "wider access" in call_soma("access", "--check").out


@pytest.mark.parametrize(
    "content",
    [
        b"<<<<<<< HEAD\n",
        b"format = 2\n[helpers]\na = '''\n<<<<<<< HEAD\n=======\n>>>>>>> other\n'''",
        b"",
        b"\xff\x00\xfe",
        b'format = 1\n[routes]\n"a: read" = [1]',
        b"format = 2\nslots = 1",
        b"format = 3\n[inputs]\nnotes = 1",
        b"format = 3\n[routes]\na = ''\n[fingerprints.routes]\na = '/ / / notes=0123456789ab'",
        b"format = 2\n[routes]\na = 'without fingerprints'",
        b"format = 4\n[routes]\n'A.{a, b}' = 'call c'\n[fingerprints.routes]\n'A.a' = '/ / /'",
        b"format = 4\n[fingerprints.routes]\n'A.{a, b}' = '/ / /'\n'A.{b, c}' = '/ / /'",
        b"format = 4\n[fingerprints.routes]\n'A.{a, b}' = '0123456789ab / / /'",
        b"format = 4\n[shared]\na = [1]",
        b"format = 2\n[slots.notes]\npolicies = ''\n[fingerprints.slots]\nnotes = '/ 12 /'",
    ],
)
def test_a_damaged_file_fails_until_it_is_written_again(content):
    FILE.write_bytes(content)
    failed = call_soma("verify")
    assert failed.code == 1
    assert "soma access --write" in words(failed.out)
    record()
    assert FILE.read_text() == file_text(table_of(checked(PRIVATE)))


def test_a_file_of_format_1_is_an_error_until_it_is_replaced():
    FILE.write_text('format = 1\n[policies]\n"read notes" = ["user (own owner)"]\n[routes]\n')
    for command in (["verify"], ["access", "--check"]):
        failed = call_soma(*command)
        assert failed.code == 1
        assert "soma access --write" in words(failed.output)
    record()
    assert FILE.read_text() == file_text(table_of(checked(PRIVATE)))
    assert call_soma("verify", "--strict").code == 0


FORMAT_2 = f"""format = 2
[slots.notes]
policies = '{POLICY}'
[fingerprints.slots]
notes = '/ e8776b93f3ed e8776b93f3ed e8776b93f3ed e8776b93f3ed /'
"""
"""What Soma 0.8.0 records of `PRIVATE`."""


@pytest.mark.parametrize(
    ("source", "sentence"),
    [
        (PRIVATE, 'input: notes = ["owner"]'),
        (PRIVATE.replace(POLICY, WIDER), "more callers can now read"),
        (LEAKING, "`Notes.show` now gets around the policies"),
    ],
    ids=["unchanged", "wider", "leaking"],
)
def test_a_file_of_format_2_is_compared_and_fails_until_it_is_reviewed(source, sentence):
    FILE.write_text(FORMAT_2)
    MAIN.write_text(source)
    failed = call_soma("access", "--check")
    assert failed.code == 1
    assert failed.out.count("✗") == (1 if source == PRIVATE else 2)
    for output in (failed.out, record()):
        assert "has format 2" in output
        assert sentence in output
    assert call_soma("access", "--check").code == 0


def test_a_rename_only_warns():
    record()
    MAIN.write_text(PRIVATE.replace("owner", "author"))
    assert "`owner` is now `author`" in call_soma("access", "--check").check().out


def test_a_newer_file_is_not_replaced():
    FILE.write_text("format = 5\n")
    failed = call_soma("access", "--write")
    assert (failed.code, FILE.read_text()) == (1, "format = 5\n")
    assert "upgrade Soma" in failed.err


def test_a_program_with_errors_records_nothing():
    MAIN.write_text(PRIVATE.replace("notes[id]", "nots[id]"))
    assert call_soma("access", "--write").code == 1
    assert not FILE.exists()


def test_writing_and_checking_exclude_each_other():
    assert call_soma("access", "--write", "--check").code == 2
    assert not FILE.exists()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_file_reads_back_with_any_role_name(encoding):
    test = """contains(caller.roles, "ü (a; \\"b\\") '''") || note.owner =="""
    source = LEAKING.replace("note.owner ==", test)
    table = table_of(checked(source))
    FILE.write_text(file_text(table), encoding, newline="\r\n")
    assert read_access_file(MAIN) == table._replace(routes=recorded_routes(table))


def test_the_documentation_shows_the_table():
    MAIN.write_text(LEAKING)
    call_soma("doc").check()
    page = Path("site/index.html").read_text()
    assert "note.owner == caller.user" in page
    assert "return notes: owner, text" in page
