"""Virtual environments with Soma's dependencies in other versions than those of the tests.

Creating one takes pip several seconds, so it is cached inside the tests' own environment, where
`make clean` removes it. Soma itself is not installed there but found through PYTHONPATH.
"""

import fcntl
import hashlib
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.support.paths import ROOT

PIP_SECONDS = 400


def requirements(*extras: str) -> list[str]:
    """Return the runtime dependencies listed in `pyproject.toml`, and those of the extras."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    optional = (one for extra in extras for one in project["optional-dependencies"][extra])
    return [*project["dependencies"], *optional]


def lowest(wanted: list[str]) -> list[str]:
    """Pin each requirement to its lower bound."""
    assert all(">=" in requirement for requirement in wanted), wanted
    return [requirement.replace(">=", "==") for requirement in wanted]


def environment(wanted: list[str]) -> Path:
    """Return the interpreter of an environment that has the `wanted` packages."""
    digest = hashlib.sha256("\n".join(wanted).encode()).hexdigest()[:12]
    folder = Path(sys.prefix) / "other-versions" / digest
    folder.mkdir(parents=True, exist_ok=True)
    own = folder / "venv" / "bin" / "python"
    with (folder / "lock").open("w") as lock:  # tests may run in several processes
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "ready").exists():
            _run(sys.executable, "-m", "venv", "--clear", "--without-pip", str(folder / "venv"))
            _run(*installing(own), *wanted)
            (folder / "ready").touch()
    return own


def installing(python: Path) -> list[str]:
    """Return the pip command, without package names, that installs for another Python.

    It skips byte-compilation, which takes half of the time although most modules are never
    imported.
    """
    pip = [sys.executable, "-m", "pip", "--python", str(python), "--disable-pip-version-check"]
    return [*pip, "install", "--quiet", "--no-compile"]


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=PIP_SECONDS)
    assert done.returncode == 0, done.stdout + done.stderr
