"""Data of an older edition, or without a schema, opens only once soma.toml confirms the upgrade."""

import re
import shutil
import sqlite3
import tarfile
from contextlib import closing

import pytest

from somart import App, SomaError, StandaloneEngine
from somart.core.executor.old_data import UnconfirmedData
from somart.core.schema.check import SchemaMismatch
from somart.embedded import open_app
from tests.released.old_dialects.opening import CONFIRMATION, REFUSAL, files_of, started
from tests.released.old_dialects.writers import WRITERS, program, unpack
from tests.released.recordings import VERSIONS
from tests.support.commands import call_soma, run_python, run_soma
from tests.support.nodes import ServedNode
from tests.support.programs import build_package, compile_text

COUNTS = program("Map<String, Int>", 's["a"]')
FROM_2027 = "hidden-key-2027"


def drop_rows(data, table):
    with closing(sqlite3.connect(data / "soma.db")) as database, database:
        (name,) = database.execute("SELECT tbl FROM soma_tables WHERE name = ?", [table]).fetchone()
        database.execute(f'DELETE FROM "{name}"')


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The current directory, with `COUNTS` as a lone file and the data of edition 2027."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app.cell").write_text(COUNTS)
    unpack(FROM_2027, tmp_path / ".soma_data")
    return tmp_path


@pytest.fixture(scope="module")
def preview(tmp_path_factory):
    """The recorded data of the preview, which stored no schema."""
    folder = tmp_path_factory.mktemp("preview")
    with tarfile.open(VERSIONS["preview"] / "data" / "released.tar.gz") as archive:
        archive.extractall(folder, [entry for entry in archive if "dist-" not in entry.name])
    return folder


@pytest.mark.parametrize("name", WRITERS)
def test_each_recording_is_refused_and_stays_as_it_is(tmp_path, name):
    before = files_of(unpack(name, tmp_path))
    edition = WRITERS[name].edition
    writer = f"of edition {edition}" if edition else "without an edition"
    with (
        pytest.raises(UnconfirmedData, match=f"by a program {writer}, .*{REFUSAL}"),
        started(tmp_path, COUNTS, is_confirmed=False),
    ):
        pass
    assert files_of(tmp_path) == before


@pytest.mark.parametrize("manifest", [None, '[package]\nname = "app"\n'])
def test_the_line_is_needed_for_one_start(project, manifest):
    def run_with(text):
        (project / "soma.toml").unlink(missing_ok=True)
        if text is not None:
            (project / "soma.toml").write_text(text)
        return call_soma("run", "app.cell")

    refused = run_with(manifest)
    assert (refused.code, refused.out) == (1, "")
    assert re.search(REFUSAL, refused.err)
    assert run_with(CONFIRMATION).check().out == "1\n"
    assert run_with(manifest).check().out == "1\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "serve app.cell -p 0",
        "migrate --check .soma_data app.cell",
        "import . rows.jsonl --into s",
        "import . rows.jsonl --into s --dry-run",
    ],
)
def test_each_command_refuses(project, command):
    (project / "soma.toml").write_text('[package]\nname = "app"\nentry = "app.cell"\n')
    (project / "rows.jsonl").write_text('{"key": "b", "value": 2}\n')
    before = files_of(project / ".soma_data")
    done = run_soma(*command.split(), cwd=project)
    assert done.code != 0
    assert re.search(REFUSAL, done.output), done.output
    assert files_of(project / ".soma_data") == before


@pytest.mark.slow
def test_a_built_package_has_the_confirmation_of_its_build(project):
    def run_package(folder):
        dist = build_package(project / "app.cell", project / folder, "--runtime", "shared")
        script = (
            f"import app\nwith app.open_app({str(project / '.soma_data')!r}) as a: print(a.A.run())"
        )
        return dist, run_python("-c", script, cwd=dist)

    dist, opened = run_package("unconfirmed")
    served = run_python("-m", "app", "-p", "0", "--data", project / ".soma_data", cwd=dist)
    for done in (opened, served):
        assert done.code == 1
        assert re.search(REFUSAL, done.err), done.err
    (project / "soma.toml").write_text(CONFIRMATION)
    assert run_package("confirmed")[1].check().out == "1\n"


def test_the_python_api_refuses(tmp_path):
    with (
        pytest.raises(SomaError, match=REFUSAL),
        open_app(compile_text(COUNTS), unpack(FROM_2027, tmp_path)),
    ):
        pass


def test_fresh_archives_old_data(project):
    assert call_soma("run", "app.cell", "--fresh").check().out in ("", "null\n")


def test_an_old_schema_without_rows_is_not_refused(tmp_path):
    drop_rows(unpack(FROM_2027, tmp_path), "A.s")
    with started(tmp_path, COUNTS, is_confirmed=False) as app:
        assert app.warnings == []


def test_a_program_that_stores_nothing_ignores_the_data_of_another(tmp_path):
    with started(
        unpack(FROM_2027, tmp_path), "cell B { on run() { 1 } }", is_confirmed=False
    ) as app:
        assert app.call("B", "run") == 1


def test_a_new_node_that_was_killed_before_it_stored_its_schema_is_not_refused(tmp_path):
    with App(
        compile_text(program("Map<String, Int>", 's.set("a", 1)')), StandaloneEngine(tmp_path)
    ) as app:
        app.call("A", "run")
    with started(tmp_path, COUNTS, is_confirmed=False) as app:
        assert app.call("A", "run") == 1


# --- data without a schema ------------------------------------------------------------------------


def without_schema(name, folder):
    drop_rows(unpack(name, folder), "#schema")
    return folder


def test_rows_without_a_schema_are_refused_also_if_the_program_lacks_their_slot(tmp_path):
    renamed = COUNTS.replace(" s:", " t:").replace("s[", "t[")
    before = files_of(without_schema("hidden-key", tmp_path))
    with pytest.raises(UnconfirmedData), started(tmp_path, renamed, is_confirmed=False):
        pass
    assert files_of(tmp_path) == before
    with pytest.raises(SchemaMismatch, match="'s' of 'A' was removed"), started(tmp_path, renamed):
        pass


@pytest.mark.parametrize(
    ("name", "slot", "step", "rows"),
    [
        ("hidden-key", "Map<String, String>", "convert s(old: Any) { to_string(old) }", ["1"]),
        (
            "padded-int-key",
            "Map<Int, String>",
            "convert keys s(key: String) { to_int(key) ?? 0 }",
            ["b", "a"],
        ),
    ],
)
def test_rows_without_a_schema_must_have_their_types(tmp_path, name, slot, step, rows):
    source = program(slot, "s.values")
    without_schema(name, tmp_path)
    advice = re.escape(step.partition(" {")[0])
    with pytest.raises(SchemaMismatch, match=advice) as refused, started(tmp_path, source):
        pass
    assert "--write" not in str(refused.value)  # it has no schema to start from
    with pytest.raises(UnconfirmedData), started(tmp_path, source, is_confirmed=False):
        pass
    migrated = program(slot, "s.values", more=f"migrate 1 {{ {step} }}")
    for is_confirmed in (True, False):
        with started(tmp_path, migrated, is_confirmed) as app:
            assert app.call("A", "run") == rows


# --- clusters and PostgreSQL ----------------------------------------------------------------------


def upgraded_program(folder, name, changes=(), is_confirmed=False):
    """Copy a program of the preview, and return its main file."""
    main = shutil.copytree(VERSIONS["preview"] / "data" / "programs" / name, folder) / "app.cell"
    for old, new in changes:
        assert old in main.read_text()
        main.write_text(main.read_text().replace(old, new))
    if not is_confirmed:
        manifest = folder / "soma.toml"
        manifest.write_text(manifest.read_text().replace('edition = "2028"\n', ""))
    return main


def failed_start(main, *options):
    done = run_soma("serve", main, "-p", "0", "--node-id", "n1", *options, cwd=main.parent)
    assert done.code == 1, done.output
    return done.err


@pytest.mark.slow
@pytest.mark.parametrize("member", ["three-stopped/n1", "three-killed/n2"])
def test_a_member_of_an_old_cluster_is_refused_before_it_changes_a_file(tmp_path, preview, member):
    # Sharing the cell would set the member's own rows aside.
    shared = (
        "    on note_here",
        "    scale { replicas: 3, consistency: strong }\n    on note_here",
    )
    main = upgraded_program(tmp_path / "app", "three", [shared, ("Front [local]", "Front")])
    before = files_of(data := shutil.copytree(preview / member, tmp_path / "data"))
    assert re.search(REFUSAL, failed_start(main, "--data", data))
    assert files_of(data) == before


@pytest.fixture
def restore(tmp_path, request):
    """A function that restores a backup, and returns the options that serve the result."""

    def run(backup, key, destination):
        if destination == "directory":
            call_soma("restore", backup, "--data", tmp_path / "data", "--key-file", key).check()
            shutil.copy(key, tmp_path / "data")
            return ["--data", str(tmp_path / "data")]
        urls = request.getfixturevalue(destination)
        options = ["--key-file", str(key)]
        databases = [urls] if destination == "database_url" else urls
        for url in databases:
            options += ["--database", url]
        call_soma("restore", backup, *options).check()
        return options

    return run


@pytest.mark.slow
@pytest.mark.parametrize("destination", ["directory", "database_url"])
def test_a_restored_backup_is_refused_and_then_checked(tmp_path, preview, restore, destination):
    options = restore(preview / "three.backup", preview / "three-stopped/n1/soma.key", destination)
    unconfirmed = upgraded_program(tmp_path / "unconfirmed", "three")
    assert re.search(REFUSAL, failed_start(unconfirmed, *options))

    retyped = [
        ("vault: Map<String, String>", "vault: Map<String, Int>"),
        ('"secret of the bank"', "1"),
    ]
    unfit = upgraded_program(tmp_path / "unfit", "three", retyped, is_confirmed=True)
    assert "`migrate N { convert vault(old: Any)" in failed_start(unfit, *options)
    assert re.search(REFUSAL, failed_start(unconfirmed, *options))

    for main in (upgraded_program(tmp_path / "confirmed", "three", is_confirmed=True), unconfirmed):
        with ServedNode(tmp_path, "n1", None, *options, program=main) as node:
            assert node.wait_ready().call("paid", id="a3") == 103


@pytest.mark.slow
@pytest.mark.parametrize("destination", ["directory", "database_url", "shard_urls"])
def test_a_restored_backup_of_edition_2027_is_refused(tmp_path, restore, destination):
    recording = VERSIONS["0.2.0"] / "data"
    with tarfile.open(recording / "released.tar.xz") as archive:
        for name in ("shards.backup", "one/soma.key"):
            (tmp_path / name.removeprefix("one/")).write_bytes(
                archive.extractfile(f"./{name}").read()
            )
    main = shutil.copytree(recording / "programs", tmp_path / "app") / "v2.cell"
    (tmp_path / "app" / "soma.toml").write_text('[package]\nname = "shop"\n')
    options = restore(tmp_path / "shards.backup", tmp_path / "soma.key", destination)
    assert re.search(f"of edition 2027, .*{REFUSAL}", failed_start(main, *options))


@pytest.mark.slow
def test_an_export_that_would_run_the_program_on_an_old_backup_is_refused(tmp_path, preview):
    main, key = upgraded_program(tmp_path / "app", "one"), preview / "one-stopped" / "soma.key"
    words = ["export", preview / "one.backup", "-o", tmp_path / "rows.jsonl", "--key-file", key]
    assert re.search(REFUSAL, call_soma(*words, "--program", main).err)
    call_soma(*words).check()  # without a program, nothing interprets the rows
