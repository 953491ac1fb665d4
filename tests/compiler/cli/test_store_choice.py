"""A command uses the store that it was given, or exits."""

import os
import shlex
from pathlib import Path

import pytest

from somart import SomaError
from somart.core.node.store_choice import choose_store
from somart.embedded import open_app
from tests.support.commands import call_soma
from tests.support.programs import compile_text

COUNTER = """
cell Counter {
    memory { counts: Map<String, Int> }
    on bump() { counts.set("n", (counts["n"] ?? 0) + 1)  counts["n"] }
    on region() { env("REGION") ?? "none" }
}
"""
WITH_LOCAL = COUNTER.replace("Int> }", "Int>, seen: Map<String, Int> [local] }")
CLOSED = "postgresql://me:hunter2@127.0.0.1:1/live"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    """Enter a project, with an environment that the test may change in any way."""
    kept = {name: value for name, value in os.environ.items() if "DATA" not in name}
    monkeypatch.setattr(os, "environ", kept)
    folder = tmp_path / "app"
    (folder / "lib").mkdir(parents=True)
    (folder / "soma.toml").write_text('[package]\nname = "app"\nentry = "main.cell"\n')
    (folder / "main.cell").write_text(COUNTER)
    monkeypatch.chdir(folder)
    return folder


def bump(*words):
    return int(call_soma("run", *words, "bump").check().out)


def refusal(*words):
    done = call_soma(*words)
    assert done.code != 0
    assert "hunter2" not in done.output
    return " ".join(done.err.split())


def test_the_default_directory_is_beside_the_project(project, monkeypatch):
    assert bump() == 1
    monkeypatch.chdir(project / "lib")
    assert bump() == 2
    monkeypatch.chdir(project.parent)
    assert bump("app/main.cell") == 3
    (project / "soma.toml").unlink()
    assert bump("app/main.cell") == 4
    assert [path.parent for path in project.parent.rglob(".soma_data")] == [project]


def test_an_entry_in_a_subdirectory_stores_beside_its_manifest(project):
    (project / "main.cell").rename(project / "lib" / "main.cell")
    (project / "soma.toml").write_text('[package]\nname = "app"\nentry = "lib/main.cell"\n')
    assert bump() == 1
    assert [path.parent for path in project.rglob(".soma_data")] == [project]


@pytest.mark.parametrize("cell", ["Counter", "Renamed"])
def test_data_in_the_working_directory_is_not_abandoned(project, monkeypatch, cell):
    monkeypatch.chdir(project.parent)
    assert bump("--data", ".soma_data", "app/main.cell") == 1  # where Soma 0.8 put it
    (project / "main.cell").write_text(COUNTER.replace("Counter", cell))
    for words in (["run", "app/main.cell", "bump"], ["serve", "app/main.cell", "-p", "0"]):
        assert "which Soma 0.8 would have used" in refusal(*words)
    (project / "main.cell").write_text(COUNTER)
    Path(".soma_data").rename(project / ".soma_data")
    assert bump("app/main.cell") == 2


def test_the_data_of_another_program_is_not_in_the_way(project):
    assert bump() == 1
    (project / "lib" / "other.cell").write_text(COUNTER.replace("Counter", "Other"))
    assert bump("lib/other.cell") == 1


def test_the_env_file_counts_like_the_environment(project, monkeypatch):
    (project / ".env").write_text("SOMA_DATA=store\nREGION=north\nSOMA_NODE_ID=n1\n")
    monkeypatch.chdir(project / "lib")
    assert bump() == 1
    assert (project / "store" / "soma.db").exists()
    assert (os.environ["SOMA_NODE_ID"], "SOMA_DATA" in os.environ) == ("n1", False)
    assert call_soma("run", "region").out == "north\n"
    os.environ["REGION"] = "south"
    assert call_soma("run", "region").out == "south\n"


@pytest.mark.parametrize("line", [f"SOMA_DATABASE_URL={CLOSED}", "SOMA_DATA=elsewhere"])
def test_an_env_file_that_was_ignored_does_not_replace_stored_data(project, line):
    assert bump() == 1
    (project / ".env").write_text(line)
    assert ".soma_data'" in refusal("run", "bump")
    assert ".soma_data'" in refusal("serve", "-p", "0")


@pytest.mark.parametrize("in_file", [False, True])
@pytest.mark.parametrize(
    "line",
    [
        "serve -p 0 --data copy",
        "serve -p 0 --data empty",
        f"serve -p 0 --data copy --database {CLOSED}",
        "run --data copy bump",
        *(
            f"{command} --database postgresql://127.0.0.1:1/other"
            for command in ("serve -p 0", "run bump", "backup -o b", "restore b", "reshard")
        ),
        "export -o out.db --database postgresql://127.0.0.1:1/other",
        "import . rows.csv --database postgresql://127.0.0.1:1/other",
        "migrate postgresql://127.0.0.1:1/other",
    ],
)
def test_two_stores_are_an_error(project, line, in_file):
    assert bump("--data", "copy") == 1
    if in_file:
        (project / ".env").write_text(f"SOMA_DATABASE_URL={CLOSED}")
    else:
        os.environ["SOMA_DATABASE_URL"] = CLOSED
    assert "two stores are given" in refusal(*line.split())
    os.environ["SOMA_DATABASE_URL"] = ""
    assert bump("--data", "copy") == 2


def test_a_directory_in_the_variable_is_a_second_store_too():
    os.environ |= {"SOMA_DATABASE_URL": CLOSED, "SOMA_DATA": "trial"}
    assert "two stores are given" in refusal("run", "bump")


def test_an_empty_url_in_the_env_file_needs_a_named_directory(project):
    (project / ".env").write_text("SOMA_DATABASE_URL=${PRODUCTION}")
    assert "set but empty" in refusal("run", "bump")


def test_an_env_file_beside_the_entry_does_not_hide_the_projects_store(project):
    (project / "soma.toml").write_text('[package]\nname = "app"\nentry = "lib/app.cell"\n')
    (project / "main.cell").rename(project / "lib" / "app.cell")
    (project / ".env").write_text(f"SOMA_DATABASE_URL={CLOSED}")
    (project / "lib" / ".env").write_text("REGION=north")
    assert "hides SOMA_DATABASE_URL" in refusal("run", "bump")


def test_python_chooses_its_store_as_a_node_does():
    spec = compile_text(COUNTER)
    os.environ["SOMA_DATABASE_URL"] = CLOSED
    with pytest.raises(SomaError, match="two stores are given"):
        open_app(spec, "copy")
    with open_app(spec, None) as app:
        assert app.Counter.bump() == 1


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [("DATABASE_URL", CLOSED, "--platform"), ("SOMA_DATABASE_URL", "", "set but empty")],
)
def test_an_unused_url_needs_a_named_directory(project, name, value, message):
    os.environ[name] = value
    assert message in refusal("run", "bump")
    assert message in refusal("serve", "-p", "0")
    assert not (project / ".soma_data").exists()
    assert bump("--data", "disk") == 1


def test_a_program_may_read_the_platforms_url_itself(project):
    (project / "main.cell").write_text(f"setting DATABASE_URL: String\n{COUNTER}")
    os.environ["DATABASE_URL"] = CLOSED
    assert bump() == 1


@pytest.mark.slow
def test_a_directory_beside_a_database_holds_only_local_slots(project, database_url):
    (project / "main.cell").write_text(WITH_LOCAL)
    assert [bump("--data", "former") for _ in range(3)] == [1, 2, 3]
    (project / ".env").write_text(f"SOMA_DATABASE_URL={database_url}")
    assert [bump("--data", "own"), bump("--data", "own")] == [1, 2]
    assert "former/local-only" in refusal("run", "--data", "former", "bump")
    (project / "former" / "local-only").touch()
    assert bump("--data", "former") == 3


@pytest.mark.slow
def test_checking_commands_and_their_calls_leave_the_configured_store_alone(project):
    rule = 'rule "once" [unchecked] for n in counts { n < 2 }\n    on bump'
    test = 'cell test T { test "t" { assert Counter.region() == "none" } }'
    (project / "main.cell").write_text(COUNTER.replace("on bump", rule) + test)
    (project / ".env").write_text(f"SOMA_DATABASE_URL={CLOSED}\nREGION=north")
    call_soma("test").check()
    assert "127.0.0.1:1" not in call_soma("simulate", "--minutes", "0.1", "--calls", "1").output
    lines = [line for line in call_soma("verify").out.splitlines() if "soma run" in line]
    for _ in range(2):
        results = [call_soma(*shlex.split(line)[1:]).check().out for line in lines]
        assert results == ["1\n", "2\n"]
    assert not (project / ".soma_data").exists()


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["--database", CLOSED, "--write", 'counts.set("n", 5)'], "HOST:PORT or URL"),
        (["127.0.0.1:1", " "], "no code to run"),
    ],
)
def test_an_eval_that_runs_nothing_fails(words, message):
    assert message in refusal("eval", *words)


def test_a_platform_needs_a_volume_for_durable_local_slots(project):
    os.environ["DATABASE_URL"] = CLOSED
    durable = compile_text(WITH_LOCAL)
    with pytest.raises(SomaError, match=r"slot 'Counter\.seen' would be lost.*--data DIR"):
        choose_store(durable, on_platform=True)
    assert choose_store(durable, "volume", on_platform=True).data == Path("volume")
    cache = compile_text(WITH_LOCAL.replace("[local]", "[ephemeral, local]"))
    assert choose_store(cache, on_platform=True).database.secret == CLOSED
