"""The generated code of the examples and the product starter, kept in tests/golden/NAME/.

A difference is not necessarily an error. If it is intended, rerun the tests with UPDATE_GOLDEN=1
and commit the files.
"""

import os
from pathlib import Path

import pytest

from somac import __version__
from somac.cli import run_command
from tests.support.paths import ROOT, TESTS
from tests.support.programs import build_package

GOLDEN = TESTS / "golden"
NAMES = ["pricing", "jobqueue", "chat", "kv", "inventory", "orders", "product"]


def source_of(name: str) -> Path:
    if name == "product":
        return ROOT / "somac" / "starters" / name / "main.cell"
    return (
        ROOT / ("tests/programs" if name in ("kv", "inventory") else "examples") / name / "app.cell"
    )


def own_files(dist: Path) -> dict[str, str]:
    """Return the generated files' contents, without the runtime, front end and data."""
    skipped = {"certificate.json", "source_map.json", "common.txt.gz"}
    return {
        path.relative_to(dist).as_posix(): path.read_text("utf-8")
        for path in sorted(dist.rglob("*"))
        if path.is_file()
        and {"_somart", "frontend-files"}.isdisjoint(path.parts)
        and not path.name.startswith(".")
        and path.name not in skipped
    }


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_the_package_matches_its_snapshot(name: str, tmp_path: Path) -> None:
    source = source_of(name)
    if name == "product":
        assert run_command(["new", str(tmp_path / "app"), "--template", name]) == 0
        source = tmp_path / "app" / source.name
    build_package(source, tmp_path / "dist")
    files = {
        path: text.replace(f"somac {__version__}", "somac VERSION")
        for path, text in own_files(tmp_path / "dist").items()
    }
    folder = GOLDEN / name
    if "UPDATE_GOLDEN" in os.environ:
        for path, text in files.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_text(text, "utf-8")
    assert files == own_files(folder)


@pytest.mark.parametrize("name", NAMES)
def test_snapshots_include_source_and_output(name: str) -> None:
    kept = (GOLDEN / name / "app" / source_of(name).name).read_text("utf-8")
    assert kept == source_of(name).read_text("utf-8")
