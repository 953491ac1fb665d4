"""`serve` caches compiled programs, but never runs a stale entry or another user's."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from somac.cli.pipeline import compile_cache, compile_pipeline
from somac.cli.pipeline.compile_cache import load_compiled
from somac.cli.pipeline.program_store import CompiledProgram

PROGRAM = """use lib::rates
cell Shop {
    memory { stock: Map<String, Int> [persistent] }
    on price() { rate() * 2 }
}
"""
LIBRARY = "cell Rates { on rate() { 21 } }\n"
STARTING = """
import sys, somart.core.node.process
from somac.cli import run_command
from somart.core.operations.site import Site

def opened(site):
    print(*sys.modules, flush=True)
    __import__("os")._exit(0)

Site.open = opened
run_command(["serve", "app.cell", "-p", "0"])
"""


@pytest.fixture(autouse=True)
def compilings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Enter a project directory, and return a list that grows with each compilation."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "cache"))
    Path("app.cell").write_text(PROGRAM)
    Path("lib").mkdir()
    Path("lib/rates.cell").write_text(LIBRARY)
    paths: list[str] = []
    read = compile_pipeline.read
    monkeypatch.setattr(
        compile_cache, "read", lambda path, *rest: paths.append(path) or read(path, *rest)
    )
    return paths


def served() -> CompiledProgram:
    found = load_compiled("app.cell")
    assert found is not None
    return found


def cached_programs() -> list[Path]:
    return list(Path("cache").glob("*.bin"))


def test_the_cache_holds_the_compiled_program(compilings: list[str]) -> None:
    assert served() == served()
    assert len(compilings) == 1
    assert "Shop" in served().spec().promises


CHANGES = {
    "app.cell": PROGRAM.replace("* 2", "* 3"),
    "lib/rates.cell": LIBRARY.replace("21", "22"),
    "soma.toml": '[package]\nname = "shop"\n[serve]\nstatic = "public"\n',
}


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_is_compiled(name: str) -> None:
    before = served()
    Path(name).write_text(CHANGES[name])
    assert served().modules.texts != before.modules.texts


@pytest.mark.parametrize("name", CHANGES)
def test_a_change_saved_during_compilation_is_compiled(name: str, monkeypatch) -> None:
    compile_program = compile_pipeline.compile_program

    def meanwhile(unit):
        Path(name).write_text(CHANGES[name])
        return compile_program(unit)

    monkeypatch.setattr(compile_cache, "compile_program", meanwhile)
    assert served().modules.texts != served().modules.texts


@pytest.mark.parametrize("folder", ["node_modules", ".venv", "dist", "data", "lib/assets"])
def test_folders_that_no_import_names_are_not_inputs(folder: str, compilings: list[str]) -> None:
    served()
    Path(folder).mkdir()
    Path(folder, "other.cell").write_text(LIBRARY)
    served()
    assert len(compilings) == 1


@pytest.mark.parametrize(
    ("use", "added"),
    [
        ("lib", "lib/more.cell"),
        ("lib", "lib.cell"),
        ("lib", "packages/lib/more.cell"),
        ("lib", ".soma_env/packages/lib/more.cell"),
        ('"node_modules"', "node_modules/more.cell"),
        ("sub::user", "sub/lib/rates.cell"),
    ],
)
def test_a_new_file_that_changes_an_import_is_compiled(use: str, added: str) -> None:
    Path("node_modules").mkdir()
    Path("sub").mkdir()
    Path("sub/user.cell").write_text("use lib::rates")
    Path("app.cell").write_text(f"use {use}\ncell Shop {{ on price() {{ 1 }} }}")
    served()
    assert cached_programs()
    Path(added).parent.mkdir(parents=True, exist_ok=True)
    Path(added).write_text("cell More { on more() { 1 } }")
    assert "More" in served().promises


def test_a_large_program_with_windows_line_ends_is_cached(compilings: list[str]) -> None:
    Path("app.cell").write_bytes(f"// {'é' * 800_000}\r\n{PROGRAM}".encode())
    assert served() == served()
    assert len(compilings) == 1
    assert cached_programs()[0].stat().st_size > Path("app.cell").stat().st_size


def test_a_manifest_error_is_shown_at_each_start(capsys, compilings: list[str]) -> None:
    Path("soma.toml").write_text("[serve]\nprot = 8080\n")
    printed = []
    for _ in range(2):
        assert load_compiled("app.cell") is None
        printed.append(capsys.readouterr().err)
    assert printed[0].startswith("error: ")
    assert "prot" in printed[0]
    assert printed[0] == printed[1]
    assert len(compilings) == 2


@pytest.mark.parametrize("flaw", ["others may write it", "another one's", "cut", "damaged"])
def test_an_entry_that_cannot_be_trusted_is_not_run(
    flaw: str, compilings: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    before = served()
    (entry,) = cached_programs()
    if flaw == "others may write it":
        entry.chmod(0o666)
    elif flaw == "another one's":
        monkeypatch.setattr(os, "geteuid", lambda: entry.stat().st_uid + 1)
    elif flaw == "cut":
        entry.write_bytes(entry.read_bytes()[:-20])
    else:
        entry.write_bytes(entry.read_bytes().replace(b"Shop", b"Shoe"))
    assert served().modules.texts == before.modules.texts
    assert len(compilings) == 2


def test_a_program_from_a_pipe_is_not_cached() -> None:
    reader, writer = os.pipe()
    with open(writer, "w") as stream:
        stream.write(LIBRARY)
    assert load_compiled(f"/dev/fd/{reader}") is not None
    os.close(reader)
    assert not cached_programs()


@pytest.mark.slow
def test_standalone_restart_imports_neither_compiler_nor_cluster() -> None:
    served()
    command = [sys.executable, "-c", STARTING]
    loaded = subprocess.run(command, capture_output=True, text=True, timeout=60).stdout.split()
    assert "somart.core.http.servers.application" in loaded
    heavy = {
        "somac.frontend",
        "somac.codegen",
        "somart.cluster.eventual.replicated_memory",
        "somart.cluster.raft.core",
    }
    assert not heavy & {*loaded}
