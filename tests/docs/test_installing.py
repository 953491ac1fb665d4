"""The documented commands for installing from a clone provide a working `soma`."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from soak_cases import ci_keeps
from test_docs import ROOT, Fence, fences

PAGE = ROOT / "docs" / "tutorial" / "getting-started.md"
PIP_SECONDS = 400
CLONED = ("somac", "somart", "templates", "pyproject.toml", "README.md", "LICENSE")


def blocks(page: Path) -> dict[str, Fence]:
    """Return the ```sh install``` blocks, keyed by installer; pip's key is empty."""
    found = [f for f in fences(page) if f.kind == "sh" and f.title.startswith("install")]
    return {fence.title.removeprefix("install").strip(): fence for fence in found}


def test_the_front_page_matches_the_readme() -> None:
    assert blocks(ROOT / "README.md")[""].body == blocks(PAGE)[""].body
    assert blocks(PAGE).keys() == {"", "pipx", "uv"}


@pytest.mark.slow
@pytest.mark.parametrize("installer", ci_keeps(blocks(PAGE), ""), ids=lambda name: name or "pip")
def test_a_clone_is_installed(installer: str, tmp_path: Path) -> None:
    """Uses the system's tools, not those of the environment that runs the tests."""
    own = str(Path(sys.executable).parent)
    path = [folder for folder in os.environ["PATH"].split(os.pathsep) if folder != own]
    if installer and shutil.which(installer, path=os.pathsep.join(path)) is None:
        pytest.skip(f"no {installer} on this machine")
    for name in CLONED:
        source = ROOT / name
        (shutil.copytree if source.is_dir() else shutil.copy)(source, tmp_path / name)
    programs = tmp_path / "programs"
    environment = {
        **{name: value for name, value in os.environ.items() if name != "VIRTUAL_ENV"},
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
            f"{blocks(PAGE)[installer].body}\ncd / && command -v soma && soma explain split",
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
