"""`soma migrate` with stored data in the place of the old program, and `--fresh`."""

import json

import pytest

from somac.cli import run_command
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.node.options import make_parser, options_of
from somart.core.schema.check import SchemaMismatch
from tests.runtime.schema.schema_programs import changed, compiled, started

OLD = """
cell type Address { zip: Int }
cell type User { mail: String, age: Int, home: Address }
cell People {
    memory { users: Map<String, User> [persistent] }
    state account { fresh -> flagged }
    on fill() {
        for n in range(0, 5) {
            users.set(n, User { mail: "m{n % 4}", age: n, home: Address { zip: 1 } })
        }
        transition("1", "flagged")
        later greet() [in 1h]
    }
    on greet() { 1 }
    on count() { users.len }
}
"""


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with started(tmp_path / ".soma_data", OLD) as app:
        app.call("People", "fill")
    return tmp_path / ".soma_data"


@pytest.fixture
def migrate(tmp_path, capsys):
    def run(old, changes, *options):
        (tmp_path / "new.cell").write_text(changed(OLD, changes))
        code = run_command(["migrate", str(old), str(tmp_path / "new.cell"), *options])
        return code, "".join(capsys.readouterr())

    return run


@pytest.mark.slow
def test_the_rows_are_counted_and_the_directory_stays_as_it_is(data, migrate):
    before = (data / "soma.db").read_bytes()
    basis = "~ tested on a copy of the data; later writes are not covered\n"
    assert migrate(data, {}) == (0, f"compatible: the stored data fits this program\n{basis}")
    code, said = migrate(data, {"mail": "email"}, "--json")
    (finding,) = json.loads(said)["findings"]
    assert (code, finding["rows"], finding["draft"]) == (1, 5, "email: String [was mail]")
    assert (data / "soma.db").read_bytes() == before


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        (
            {"on greet": 'rule "adult" (users[_id]?.age ?? 2) >= 2 on greet'},
            "it is false for '0'; it is false for '1' (2 rows)",
        ),
        ({"on greet": 'rule "few" users.len < 3 on greet'}, 'rule "few" does not hold'),
        ({"tent] }": "tent] invariant (users[_key]?.age ?? 0) < 4 }"}, "false for '4' (1 row)"),
        ({"tent]": "tent, unique(mail)]"}, "for '0'; it is violated for '4' (2 rows)"),
    ],
)
def test_rules_are_evaluated_on_the_stored_rows(data, migrate, changes, said):
    code, text = migrate(data, changes)
    assert code == 1
    assert said in text


def test_a_draft_declares_the_old_types(data, migrate):
    assert migrate(data, {"zip: Int": "zip: String", "zip: 1": 'zip: "1"'}, "--draft")[
        1
    ].splitlines()[1:4] == [
        "cell type OldUser { mail: String, age: Int, home: OldAddress }",
        "cell type OldAddress { zip: Int }",
        "migrate N { convert users(old: OldUser) { … } }",
    ]


def test_a_draft_keeps_the_constraints(tmp_path, migrate):
    (tmp_path / "old.cell").write_text(changed(OLD, {"age: Int": "age: Int [ge(0)], fax: Int?"}))
    assert migrate(tmp_path / "old.cell", {}, "--draft")[1].splitlines()[1] == (
        "cell type OldUser { mail: String, age: Int [ge(0)], fax: Int?, home: Address }"
    )


def test_the_draft_for_a_changed_variant_converts_its_rows(tmp_path, migrate, capsys):
    old = """cell type Plan { variants { Paid(Int), Trial { days: Int }, Free } }
    cell A {
        memory { plans: Map<String, Plan> [persistent] }
        on fill() { plans.set("a", Paid(5)) }
        on show() { match plans["a"] { Paid(price) -> price  _ -> "" } }
    }"""
    with started(tmp_path / "data", old) as app:
        app.call("A", "fill")
    new = changed(old, {"Paid(Int)": "Paid(String)", "Paid(5)": "Free"})
    _, types, migration = migrate(tmp_path / "data", {OLD: new}, "--draft")[1].splitlines()[:3]
    body = 'match old { OldPaid(n) -> Paid("${n}")  _ -> Free }'
    migration = migration.replace(" N ", " 1 ").replace("…", body)
    with started(tmp_path / "data", types + new.replace("on fill", f"{migration} on fill")) as app:
        assert app.call("A", "show") == "$5"


@pytest.mark.parametrize(
    ("age", "code", "said"),
    [("old.age + 10", 0, "migration 1"), ("old.age", 1, "adult"), ("99 % old.age", 1, "zero")],
)
def test_a_dry_run_converts_a_copy_and_then_checks_it(data, migrate, tmp_path, age, code, said):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    migration = f"""
    migrate 1 {{ convert users(old: User) {{ {{ ...old, age: {age} }} }} }}
    rule "adult" (users[_id]?.age ?? 10) >= 10
    on greet"""
    found, text = migrate(data, {"on greet": migration})
    assert (found, said in text) == (code, True), text


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({}, "compatible: the stored data fits"),
        ({"mail": "email"}, "is Map<String, User> now (5 rows)"),
        ({"users": "members"}, "slot 'users' of 'People' was removed (5 rows)"),
        ({"flagged": "reported"}, "state 'flagged' was removed (1 row)"),
        ({"greet": "hail"}, "pending jobs would never run"),
    ],
)
def test_data_without_a_schema_is_judged_by_its_rows(tmp_path, migrate, changes, said):
    spec = compiled(OLD)
    with spec.app_class(spec, StandaloneEngine(tmp_path / "data")) as app:
        app.call("People", "fill")
    code, text = migrate(tmp_path / "data", changes)
    assert (code, said in text) == (bool(changes), True), text


def test_a_directory_in_use_gives_no_verdict(data, migrate):
    with started(data, OLD):
        code, text = migrate(data, {})
    assert code == 1
    assert "give HOST:PORT" in text


def test_removing_all_persistent_slots_is_detected(data, migrate):
    volatile = changed(OLD, {"[persistent]": "[ephemeral]"})
    assert migrate(data, {"[persistent]": "[ephemeral]"})[0] == 1
    with (
        pytest.raises(SchemaMismatch, match=r"no longer be stored .*\(5 rows"),
        started(data, volatile),
    ):
        pass
    with started(data, "cell Other { on run() { 1 } }") as app:
        assert app.warnings == []


def test_fresh_archives_the_data(data, tmp_path, capsys):
    (tmp_path / "app.cell").write_text(OLD)
    assert run_command(["run", "app.cell", "count", "--fresh"]) == 0
    assert capsys.readouterr().out == "0\n"
    with started(data / "set-aside-1", OLD) as app:
        assert app.call("People", "count") == 5


@pytest.mark.parametrize("shared", [["--join", "127.0.0.1:1"], ["--database", "postgresql:///x"]])
def test_fresh_is_rejected_for_shared_data(shared, capsys):
    parser = make_parser()
    with pytest.raises(SystemExit):
        options_of(parser, parser.parse_args(["--fresh", *shared]))
    assert "--fresh is for a single node" in capsys.readouterr().err


@pytest.mark.parametrize("content", [None, b"", b"short", b"k" * 32])
def test_a_wrong_key_file_is_named_and_left_alone(tmp_path, migrate, content):
    encrypted = {"[persistent]": "[persistent, encrypted]"}
    with started(tmp_path / "data", changed(OLD, encrypted)) as app:
        app.call("People", "fill")
    key = tmp_path / "other.key"
    if content is not None:
        key.write_bytes(content)
    code, said = migrate(tmp_path / "data", encrypted, "--key-file", str(key))
    assert (code, f"'{key}'" in said) == (1, True)
    assert (key.read_bytes() if key.exists() else None) == content


@pytest.mark.slow
@pytest.mark.parametrize(("notes", "runs"), [("[proved]", 0), ("[proved, unchecked]", 1)])
def test_a_dry_run_proves_once_if_a_guarantee_needs_it(data, migrate, monkeypatch, notes, runs):
    calls = []
    proofs_of = "somac.verify.scheduler.rule_verification.proofs_of"
    monkeypatch.setattr(proofs_of, lambda *args: calls.append(args) or {})
    rule = f'rule "age" {notes} (users.get(_id)?.age ?? 0) >= 0'
    for read, deleted, proved in ((1, 1, 1), (1, 1, 1), (2, 1, 1), (2, 2, 2)):
        reader = f"on version() {{ {read} }}"
        writer = f'on drop() {{ users.delete("{deleted}") }}'
        code, output = migrate(data, {"on greet()": f"{rule}\n {reader}\n {writer}\n on greet()"})
        assert (code, len(calls)) == (0, runs * proved), output


@pytest.mark.slow
def test_a_dry_run_accepts_data_for_a_rule_that_a_handler_could_violate(data, migrate):
    rule = 'rule "age" (users.get(_id)?.age ?? 0) >= 0'
    code, output = migrate(data, {"on greet()": f"{rule}\n on greet()"})
    assert code == 0, output
