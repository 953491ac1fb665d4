"""An image that is built and run as its Dockerfile says, without Docker: the steps run in a folder
with this machine's programs, read-only, and a fresh Python in place of the base image. Needs root.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

TOOLS = ("unshare", "nsenter", "setpriv", "ip")
SECONDS = 600

_ENTER = """
set -e
mount --make-rprivate /
mount --bind "$1" "$1"
for place in /*; do
    case $place in /tmp|/var|/data) continue;; esac
    [ -d "$place" ] && [ ! -L "$place" ] || continue
    mount --rbind "$place" "$1$place"
    case $place in /proc|/dev|/sys) ;; *) mount -o remount,ro,bind "$1$place";; esac
done
"""
_BUILD = _ENTER + 'exec chroot "$1" /bin/sh -c "$2"'
_START = f"""{_ENTER}
ip link set lo up
mount -t proc proc "$1/proc"
mount --bind "$1/data" "$1/data"
mount -o remount,ro,bind "$1"
cd "$1"
exec chroot "$1" setpriv --reuid "$2" --regid 0 --clear-groups --no-new-privs \\
    --bounding-set=-all,+dac_read_search --inh-caps=-all,+dac_read_search \\
    --ambient-caps=-all,+dac_read_search env --ignore-environment --chdir="$3" "${{@:4}}"
"""
"""A root that cannot be written, but for the volume; a network of its own; a user that nobody
knows. It may read everything, since the tests' Python may lie in somebody's home."""


class Image:
    """What the steps of a Dockerfile have made, in a folder."""

    def __init__(self, dockerfile: Path, root: Path) -> None:
        self.root = root
        self.environment = {"PATH": f"/python/bin:{os.environ['PATH']}"}
        self.folder = "/"
        self.health: list[str] = []
        self.entrypoint: list[str] = []
        for place in Path("/").iterdir():
            if place.is_symlink():
                (root / place.name).symlink_to(place.readlink())
            elif place.is_dir() and place.name != "data":
                (root / place.name).mkdir()
        for line in re.findall(r"^[A-Z].*$", dockerfile.read_text(encoding="utf-8"), re.M):
            name, _, rest = line.partition(" ")
            self._step(name, rest, dockerfile.parent)

    def _step(self, name: str, rest: str, context: Path) -> None:
        match name:
            case "FROM":
                assert rest.startswith("python:")
                python = f"{sys.base_prefix}/bin/python3"
                self._run(f"{python} -m venv --without-pip /python")
                pip = self.root / "python" / "bin" / "pip"  # quicker than one of its own
                pip.write_text(
                    f'#!/bin/sh\nexec {python} -m pip --python /python/bin/python "$@"\n'
                )
                pip.chmod(0o755)
            case "COPY":
                source, target = rest.split()
                shutil.copytree(context / source, f"{self.root}{target}")
            case "RUN":
                self._run(rest)
            case "ENV":
                self.environment.update(word.split("=", 1) for word in rest.split())
            case "WORKDIR":
                self.folder = rest
            case "HEALTHCHECK":
                self.health = json.loads(rest.partition("CMD ")[2])
            case "ENTRYPOINT":
                self.entrypoint = json.loads(rest)
            case _:
                assert name in ("VOLUME", "USER", "EXPOSE"), f"what does {name} do?"

    def _run(self, command: str) -> None:
        words = ["unshare", "--mount", "bash", "-c", _BUILD, "-", str(self.root), command]
        environment = {**os.environ, **self.environment, "PIP_NO_COMPILE": "0"}  # which means yes
        done = subprocess.run(
            words, env=environment, capture_output=True, text=True, timeout=SECONDS
        )
        assert done.returncode == 0, f"{command}\n{done.stdout[-2000:]}{done.stderr[-2000:]}"

    def start(self, user: int) -> subprocess.Popen[str]:
        """The image's process, as that user; what it logs can be read. It ends with the process
        that is returned."""
        apart = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        script = ["bash", "-c", _START, "-", str(self.root), str(user), self.folder]
        return subprocess.Popen(
            [*apart, *script, *variables, *self.entrypoint], stderr=subprocess.PIPE, text=True
        )


def process_in(container: subprocess.Popen[str]) -> int:
    """The id of the image's process, as this machine has it."""
    children = Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text()
    return int(children)


def inside(container: subprocess.Popen[str], *words: str) -> str:
    """What a command prints that runs beside the image's process."""
    enter = ["nsenter", "--target", str(process_in(container)), "--mount", "--net", "--root"]
    done = subprocess.run([*enter, *words], capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stdout
