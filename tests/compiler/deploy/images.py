"""Builds and runs a Dockerfile without Docker. Requires root.

The steps run in a directory that has the host's programs, read-only, and a fresh Python instead of
the base image.
"""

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
"""Runs the container with a read-only root, a writable volume, its own network and an unknown user.
That user may read everything, since the tests' Python may be in a home directory.
"""


class Image:
    """A directory with the result of a Dockerfile's steps."""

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
                pip = self.root / "python" / "bin" / "pip"  # faster than installing pip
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
        # "0" also disables it
        environment = {**os.environ, **self.environment, "PIP_NO_COMPILE": "0"}
        done = subprocess.run(
            words, env=environment, capture_output=True, text=True, timeout=SECONDS
        )
        assert done.returncode == 0, f"{command}\n{done.stdout[-2000:]}{done.stderr[-2000:]}"

    def start(self, user: int) -> subprocess.Popen[str]:
        """Start the image's process as `user`, with its log piped. It ends with the returned
        process.
        """
        apart = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        script = ["bash", "-c", _START, "-", str(self.root), str(user), self.folder]
        return subprocess.Popen(
            [*apart, *script, *variables, *self.entrypoint], stderr=subprocess.PIPE, text=True
        )


def process_in(container: subprocess.Popen[str]) -> int:
    """Return the host's process id of the container's process."""
    children = Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text()
    return int(children)


def inside(container: subprocess.Popen[str], *words: str) -> str:
    """Run a command inside the container and return its output."""
    enter = ["nsenter", "--target", str(process_in(container)), "--mount", "--net", "--root"]
    done = subprocess.run([*enter, *words], capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stdout
