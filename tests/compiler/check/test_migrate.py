"""`soma migrate --check`: what a new version does to the data of the old one."""

import json
from pathlib import Path

import pytest

from somac.cli import run_command
from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somac.data.findings import MigrationFinding
from somac.data.migration_check import compare
from somart.core.bus.program_fingerprint import difference, digests_of
from somart.core.txn.program import ProgramSpec

OLD = """
cell type Level { variants { Low High(Int) } }

cell Jobs {
    memory {
        jobs: Map<String, String> [persistent]
        notes: Map<String, Level> [persistent]
        cache: Map<String, Int> [ephemeral]
    }
    state life {
        initial: queued
        queued -> running
        running -> done
        running -> failed
        failed -> queued
    }
    scale { replicas: 3, shard: jobs, consistency: eventual, tolerance: 1 }
    on submit(name: String) { jobs.set(name, "new") }
}

cell Bank {
    memory { accounts: Map<String, Int> [persistent] }
    scale { replicas: 3, consistency: strong }
    on open(name: String) { name }
}
"""


def compiled(folder: Path, text: str) -> ProgramSpec:
    file = folder / "app.cell"
    file.write_text(text, encoding="utf-8")
    unit = read_runnable(str(file))
    assert unit is not None
    return compile_in_memory(unit)


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> ProgramSpec:
    return compiled(tmp_path_factory.mktemp("old"), OLD)


def changed(
    folder: Path, old: ProgramSpec, *changes: tuple[str, str]
) -> tuple[MigrationFinding, ...]:
    text = OLD
    for before, after in changes:
        assert before in text
        text = text.replace(before, after)
    return compare(old, compiled(folder, text))


ADDITIONS = {
    "a slot": (
        ("accounts: Map<String, Int> [persistent]",),
        "accounts: Map<String, Int> [persistent]\n owners: Map<String, String> [persistent]",
        "slot 'owners' of 'Bank' is new",
    ),
    "an arrow": (("failed -> queued",), "failed -> queued\n failed -> done", "failed -> done"),
    "a state": (("failed -> queued",), "failed -> queued\n failed -> lost", "state 'lost' is new"),
    "a cell": (
        ("cell Bank {",),
        "cell Log { memory { lines: Map<String, Int> [persistent] }\n"
        "scale { replicas: 2, consistency: eventual } on see() { return lines.len() } }\n"
        "cell Bank {",
        "cell 'Log' is new",
    ),
}


@pytest.mark.parametrize("kind", ADDITIONS)
def test_additive_changes_allow_a_rolling_upgrade(
    kind: str, old: ProgramSpec, tmp_path: Path
) -> None:
    (before,), after, said = ADDITIONS[kind]
    new = compiled(tmp_path, OLD.replace(before, after))
    found = compare(old, new)
    assert {one.weight for one in found} == {"adds"}
    assert any(said in one.text for one in found)
    assert difference(digests_of(old), digests_of(new)) is None


def test_handlers_and_local_slots_do_not_matter(old: ProgramSpec, tmp_path: Path) -> None:
    changes = [
        ("cache: Map<String, Int> [ephemeral]", "temporary: List<Int> [ephemeral]"),
        ("on open(name: String)", "on begin(name: String)"),
    ]
    assert changed(tmp_path, old, *changes) == ()


BREAKS = [
    (
        ("accounts: Map<String, Int>", "accounts: Map<String, String>"),
        "slot 'accounts' of 'Bank': Map<String, Int> is Map<String, String> now",
    ),
    (
        ("accounts: Map<String, Int>", "accounts: List<Int>"),
        "slot 'accounts' of 'Bank': Map<String, Int> is List<Int> now",
    ),
    (
        ("notes: Map<String, Level> [persistent]", ""),
        "slot 'notes' of 'Jobs' was removed",
    ),
    (
        ("accounts: Map<String, Int> [persistent]", "accounts: Map<String, Int> [ephemeral]"),
        "slot 'accounts' of 'Bank' would no longer be stored",
    ),
    (
        ("running -> failed\n        failed -> queued", "running -> queued"),
        "machine 'life' of 'Jobs': state 'failed' was removed",
    ),
    (
        ("state life", "state course"),
        "machine 'life' of 'Jobs' was removed",
    ),
    (
        ("cell Bank", "cell Vault"),
        "cell 'Bank' was removed, along with slot 'accounts' of 'Bank'",
    ),
    (
        ("consistency: eventual", "consistency: strong"),
        "consistency of 'Jobs' changes from eventual to strong",
    ),
    (
        (
            "[persistent] }\n    scale { replicas: 3, consistency: strong }",
            "[persistent, local] }",
        ),
        "'Bank' is no longer scaled: the nodes' data would diverge",
    ),
    (
        ("High(Int)", "Top(Int)"),
        "slot 'notes' of 'Jobs': variant 'High' of 'Level' was removed",
    ),
    (
        ("initial: queued", "initial: running"),
        "machine 'life' of 'Jobs': entities that have made no transition were in 'queued', "
        "not in 'running'",
    ),
]


@pytest.mark.parametrize(("change", "said"), BREAKS)
def test_breaking_changes_come_first_and_have_a_hint(
    change: tuple[str, str], said: str, old: ProgramSpec, tmp_path: Path
) -> None:
    found = changed(tmp_path, old, change)
    assert (found[0].weight, found[0].text) == ("breaks", said)
    assert found[0].hint


STOPS = [
    (
        ("replicas: 3, consistency: strong", "replicas: 5, consistency: strong"),
        "of 'Bank' changes from 3 to 5",
    ),
    (("shard: jobs", "shard: notes"), "shard of 'Jobs' changes from jobs to notes"),
    (("tolerance: 1", "tolerance: 2"), "tolerance of 'Jobs' changes from 1 to 2"),
    (("consistency: eventual", "consistency: causal"), "from eventual to causal"),
    (
        (
            "Map<String, Int> [persistent]",
            "Map<String, Int> [persistent, ttl(1h), expire_existing(1h)]",
        ),
        "slot 'accounts' of 'Bank': [ttl(3600000)] is new",
    ),
]


@pytest.mark.parametrize(("change", "said"), STOPS)
def test_changes_that_prevent_a_rolling_upgrade(
    change: tuple[str, str], said: str, old: ProgramSpec, tmp_path: Path
) -> None:
    new = compiled(tmp_path, OLD.replace(*change))
    found = compare(old, new)
    assert found[0].weight == "stop"
    assert said in found[0].text
    assert difference(digests_of(old), digests_of(new)) is not None


def test_removing_the_last_exit_of_a_state_is_reported(old: ProgramSpec, tmp_path: Path) -> None:
    found = changed(tmp_path, old, ("failed -> queued", ""))
    assert [(one.weight, one.text, one.hint) for one in found] == [
        (
            "stop",
            "machine 'life' of 'Jobs': failed -> queued is removed",
            "instances in 'failed' could never leave that state",
        )
    ]


def test_the_first_strong_cell_needs_a_new_cluster(tmp_path: Path) -> None:
    eventual = OLD[: OLD.index("cell Bank")]
    before, after = compiled(tmp_path, eventual), compiled(tmp_path, OLD)
    assert compare(before, after)[0].text == (
        "'Bank' is the first strong cell: the running cluster has no Raft log for it"
    )
    assert "consensus is missing on the other node" in (
        difference(digests_of(after), digests_of(before)) or ""
    )


def test_names_may_widen_to_any_value(old: ProgramSpec, tmp_path: Path) -> None:
    found = changed(tmp_path, old, ("accounts: Map<String, Int>", "accounts: Map<String, Any>"))
    assert {one.weight for one in found} == {"stop"}


# --- the command ---------------------------------------------------------------------------------


def files(folder: Path, change: tuple[str, str]) -> list[str]:
    (folder / "old.cell").write_text(OLD, encoding="utf-8")
    (folder / "new.cell").write_text(OLD.replace(*change), encoding="utf-8")
    return ["migrate", "--check", str(folder / "old.cell"), str(folder / "new.cell")]


def test_migrate_text_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    words = files(tmp_path, ("accounts:", "balances:"))
    assert run_command(words) == 1
    assert capsys.readouterr().out.splitlines() == [
        "breaks: slot 'accounts' of 'Bank' was removed",
        "  = hint: write `balances: Map<String, Int> […, was accounts]`, "
        "or delete its rows by `migrate N { drop accounts }`",
        "adds: slot 'balances' of 'Bank' is new",
        "not compatible: 1 change breaks data",
    ]


@pytest.mark.parametrize(
    ("change", "last"),
    [
        (("tolerance: 1", "tolerance:  1"), "compatible: nodes can be upgraded one by one"),
        (("", ""), "  = hint: check this before the deploy; pass the deployed revision as OLD"),
        (("tolerance: 1", "tolerance: 2"), "compatible, but no rolling upgrade"),
    ],
)
def test_compatible_changes_are_listed(
    change: tuple[str, str], last: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command(files(tmp_path, change)) == 0
    assert capsys.readouterr().out.splitlines()[-1].startswith(last)


@pytest.mark.parametrize(
    ("before", "after", "warns"),
    [
        ("§ { users.values }", "-> List<Shown> § { users.values }", True),
        ("§ { users.values |> stream_jsonl() }", "§ { 1 }", True),
        ("§ { response(201, { user: users[1] }) }", "§ { 1 }", True),
        ("§ { users.values |> map(u => { ...u, n: 1 }) }", "§ { 1 }", True),
        ("§ { users.values }", "§ { users.values }", False),
        ("-> List<User> § { users.values }", "§ { 1 }", False),
        ("§ { users.values |> map(u => { name: u.name }) }", "§ { 1 }", False),
    ],
)
def test_a_new_field_that_only_old_nodes_would_send_is_reported(
    before, after, warns, tmp_path, capsys
):
    text = """cell type Shown { name: String }  cell type User { name: String %s }
    cell A { memory { users: Map<Int, User> [persistent] }  on index() %s }"""
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    old, new = tmp_path / "old.cell", tmp_path / "new.cell"
    for path, field, route in (old, "", before), (new, ", pin: Int = 0", after):
        path.write_text(text % (field, route.replace("§", '[GET "/", scan]')))
    assert run_command(["migrate", "--check", str(old), str(new)]) == 0
    assert ("'pin' of 'User' from `A.index`" in capsys.readouterr().err) == warns


def test_migrate_json_output(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    words = [*files(tmp_path, ("failed -> queued", "failed -> done\nfailed -> queued")), "--json"]
    assert run_command(words) == 0
    found = json.loads(capsys.readouterr().out)
    assert found["rolling"] is True
    assert [one["weight"] for one in found["findings"]] == ["adds"]


def test_migrate_requires_the_check_option(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    command, _, *names = files(tmp_path, ("", ""))
    assert run_command([command, *names]) == 2
    assert "add --check" in capsys.readouterr().err
