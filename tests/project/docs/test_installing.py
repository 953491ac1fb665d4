"""The documented commands for installing from a clone provide a working `soma`."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.project.docs.pages import Fence, fences, type_pages
from tests.support.paths import ROOT

PAGE = ROOT / "docs" / "handbook" / "getting-started.md"
PIP_SECONDS = 400
HIDDEN = ("VIRTUAL_ENV", "PYTHONPATH")
CLONED = ("somac", "somart", "templates", "docs", "pyproject.toml", "README.md", "LICENSE")


def blocks(page: Path) -> dict[str, Fence]:
    """Return the ```sh install``` blocks, keyed by installer; pip's key is empty."""
    found = [f for f in fences(page) if f.kind == "sh" and f.title.startswith("install")]
    return {fence.title.removeprefix("install").strip(): fence for fence in found}


def test_the_front_page_matches_the_readme() -> None:
    assert blocks(ROOT / "README.md")[""].body == blocks(PAGE)[""].body
    assert blocks(PAGE).keys() == {"", "pipx", "uv"}


@pytest.mark.slow
def test_the_readme_and_the_tutorial_work_with_only_what_they_install(tmp_path, request):
    """The README's build, install and join come first, in the same shell and folder."""
    environment = install("", tmp_path)
    environment["PATH"] = os.pathsep.join([str(tmp_path / "venv" / "bin"), environment["PATH"]])
    # Requested late, so that the installation is also tested on a machine without PostgreSQL.
    environment["DATABASE_URL"] = request.getfixturevalue("database_url")
    type_pages([ROOT / "README.md", PAGE], tmp_path, environment)


@pytest.mark.soak
@pytest.mark.may_skip
@pytest.mark.parametrize("installer", ["pipx", "uv"])
def test_a_clone_is_installed(installer, tmp_path):
    install(installer, tmp_path)


def install(installer: str, tmp_path: Path) -> dict[str, str]:
    """Install a clone with the system's tools. Return variables that hide the tests' own Python."""
    own = str(Path(sys.executable).parent)
    path = [folder for folder in os.environ["PATH"].split(os.pathsep) if folder != own]
    if installer and shutil.which(installer, path=os.pathsep.join(path)) is None:
        pytest.skip(f"no {installer} on this machine")
    for name in CLONED:
        source = ROOT / name
        (shutil.copytree if source.is_dir() else shutil.copy)(source, tmp_path / name)
    programs = tmp_path / "programs"
    environment = {
        **{name: value for name, value in os.environ.items() if name not in HIDDEN},
        "PATH": os.pathsep.join([str(programs), *path]),
        "PIP_NO_COMPILE": "0",  # "0" disables compiling, which takes half the time
        "PIPX_HOME": str(tmp_path / "pipx"),
        "PIPX_BIN_DIR": str(programs),
        "UV_TOOL_DIR": str(tmp_path / "uv"),
        "UV_TOOL_BIN_DIR": str(programs),
    }
    done = subprocess.run(
        [
            "bash",
            "-ec",
            f"{blocks(PAGE)[installer].body}\ncd / && command -v soma && soma explain split"
            " && soma explain rate_limit",
        ],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        timeout=PIP_SECONDS,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{tmp_path}" in done.stdout
    assert "split(text: String" in done.stdout
    assert "# Rate limits" in done.stdout
    return environment
