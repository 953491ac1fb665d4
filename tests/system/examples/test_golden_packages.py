"""The generated code of examples, and a sample of the product starter's, in tests/golden/NAME/.

A difference is not necessarily an error. If it is intended, rerun the tests with UPDATE_GOLDEN=1
and commit the files.
"""

import os
import re
from pathlib import Path

import pytest

from somac import __version__
from somac.cli import run_command
from tests.support.paths import ROOT, TESTS
from tests.support.programs import build_package

GOLDEN = TESTS / "golden"
NAMES = ["pricing", "jobqueue", "chat", "kv", "inventory", "orders"]
PRODUCT_SAMPLE = {
    "app/notes.py": "the handlers of a tenant's cell",
    "app/_notes_base.py": "policies, queries, key methods and a rehearsal",
    "app/entry_pages.py": "a cell with screens",
    "app/_entry_pages_base.py": "the handlers that screens and forms expand to",
    "app/program.py": "sessions, logins and settings",
    "pyproject.toml": "the dependencies of Python handlers",
}
"""The files that show what the examples do not. The whole package is too large to review."""
PLAN_IN_STRING = re.compile(r"""['"]\[\[|\|expr\(""")


def source_of(name: str) -> Path:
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


def built_files(source: Path, dist: Path) -> dict[str, str]:
    files = own_files(build_package(source, dist))
    version = f"somac {__version__}"
    return {path: text.replace(version, "somac VERSION") for path, text in files.items()}


def assert_matches_snapshot(files: dict[str, str], name: str) -> None:
    folder = GOLDEN / name
    if "UPDATE_GOLDEN" in os.environ:
        for path, text in files.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_text(text, "utf-8")
    assert files == own_files(folder)


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_the_package_matches_its_snapshot(name: str, tmp_path: Path) -> None:
    assert_matches_snapshot(built_files(source_of(name), tmp_path / "dist"), name)


@pytest.mark.slow
def test_the_product_starter_matches_its_sample(tmp_path: Path) -> None:
    assert run_command(["new", str(tmp_path / "app"), "--template", "product"]) == 0
    files = built_files(tmp_path / "app" / "main.cell", tmp_path / "dist")
    assert_matches_snapshot({path: files[path] for path in PRODUCT_SAMPLE}, "product")
    modules = {path: text for path, text in files.items() if path.endswith(".py")}
    assert [path for path, text in modules.items() if PLAN_IN_STRING.search(text)] == []
    for path in ("main.cell", "lib/accounts.cell"):
        assert files[f"app/{path}"] == (tmp_path / "app" / path).read_text("utf-8")
    assert {"app/imported/ui.cell", "app/python/mailer.py", "app/client.py"} <= files.keys()


@pytest.mark.parametrize("name", NAMES)
def test_snapshots_include_source_and_output(name: str) -> None:
    kept = (GOLDEN / name / "app" / source_of(name).name).read_text("utf-8")
    assert kept == source_of(name).read_text("utf-8")
