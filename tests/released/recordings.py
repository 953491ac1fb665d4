"""The recordings of the released versions, and how their scripts are run."""

import os
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
RELEASES = ("0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0")
VERSIONS = {"preview": HERE} | {name: HERE / f"v{name}" for name in RELEASES}
CASE_SECONDS = 300
PROGRAMS = [
    (version, path.name)
    for version, folder in VERSIONS.items()
    for path in sorted((folder / "programs").glob("*.cell"))
]


def succeeds(soma: Path, folder: Path, *command: str | Path) -> None:
    """Ends the script, and by its trap the servers that it has started, when it takes too long."""
    # For `make`, PYTHON names the interpreter from which the venv is made, which has no packages.
    variables = {"SOMA": str(soma), "PYTHON": sys.executable, "TMPDIR": str(folder)}
    script = subprocess.Popen(
        command,
        env={**os.environ, **variables},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        said, _ = script.communicate(timeout=CASE_SECONDS)
    except subprocess.TimeoutExpired:
        script.terminate()
        said, _ = script.communicate(timeout=60)
    assert script.returncode == 0, said
