"""Reads the blocks of the manual's pages, and runs their commands in a shell."""

import fcntl
import os
import pty
import re
import signal
import socket
import struct
import subprocess
import sys
import termios
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.support import forked
from tests.support.commands import SOMA
from tests.support.paths import ROOT, TESTS
from tests.support.ports import free_port
from tests.support.waiting import WAIT_SECONDS

FENCE = re.compile(r"^```(\w*)([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
MANIFEST = '[package]\nname = "shop"\n'
SHOWN_PORTS = (8080, 8090, 8100, 8110, 8120)
SERVER_PORT = re.compile(r"(?:-p |--port |--bind localhost:)(\d+)")
PLAIN_SOMA = re.compile(r"soma [\w ./:=-]+")
KILL = re.compile(r"kill (-9 )?%(\d+)(?:; wait)?")
EXPORT = re.compile(r"export (\w+)=(\S+)")
SHOWN_PORT = re.compile(r"\b(?:808|809|81[012])[012]\b")


@dataclass(frozen=True)
class Fence:
    kind: str
    title: str
    body: str
    line: int


def fences(page: Path) -> list[Fence]:
    text = page.read_text("utf-8")
    return [
        Fence(m[1], m[2].strip(), m[3], text.count("\n", 0, m.start()) + 1)
        for m in FENCE.finditer(text)
    ]


def pattern(expected: str) -> re.Pattern[str]:
    """Compile expected output: `…` matches within a line, and a line of `…` matches any lines."""
    lines = [
        ".*" if line == "…" else re.escape(line).replace("…", r"[^\n]*")
        for line in expected.rstrip("\n").split("\n")
    ]
    return re.compile("\n".join(lines), re.DOTALL)


def free_ports() -> dict[int, int]:
    """Return a free port for each shown one, whose next two (WebSocket, bus) are also free."""
    return {shown: free_port() for shown in SHOWN_PORTS}


@dataclass
class Shell:
    """Runs the commands of one page in a directory that contains the examples."""

    folder: Path
    ports: dict[int, int] = field(default_factory=free_ports)
    servers: dict[int, subprocess.Popen[bytes]] = field(default_factory=dict)  # by job number
    place: Path = Path()

    def __post_init__(self) -> None:
        (self.folder / "examples").symlink_to(ROOT / "examples")
        (self.folder / "programs").symlink_to(TESTS / "programs")
        self.environment = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        }

    def ported(self, text: str) -> str:
        def real(found: re.Match[str]) -> str:
            shown = int(found[0])
            return str(self.ports[shown // 10 * 10] + shown % 10)

        return SHOWN_PORT.sub(real, text)

    def _without_shell(self, command: str) -> list[str]:
        """Return a command that can be forked, if this one only calls the tests' own `soma`."""
        is_own = self.environment["PATH"].startswith(str(Path(sys.executable).parent))
        if is_own and PLAIN_SOMA.fullmatch(command):
            return [*SOMA, *command.split()[1:]]
        return []

    def run(self, command: str, terminal: bool = False) -> str:
        command = self.ported(command)
        if command.endswith(" &"):
            self.serve(command[:-2])
            return ""
        if (exported := EXPORT.fullmatch(command)) is not None:
            self.environment[exported[1]] = exported[2]
            return ""
        if command.startswith("cd "):
            self.place = self.place / command[3:]
            return ""
        if (killed := KILL.fullmatch(command)) is not None:
            server = self.servers.pop(int(killed[2]))
            server.send_signal(signal.SIGKILL if killed[1] else signal.SIGTERM)
            server.wait(timeout=WAIT_SECONDS)
            return ""
        if terminal:
            return on_terminal(command, self.folder / self.place, self.environment)
        done = forked.run(
            self._without_shell(command) or ["bash", "-c", command],
            cwd=self.folder / self.place,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=WAIT_SECONDS,
        )
        return done.stdout.decode()

    def serve(self, command: str) -> None:
        job = max(self.servers, default=0) + 1  # numbered like shell jobs
        log = (self.folder / f"server-{job}.log").open("wb")
        with log:
            server = forked.Popen(
                # `env` accepts leading NAME=VALUE
                self._without_shell(command) or ["bash", "-c", f"exec env {command}"],
                cwd=self.folder / self.place,
                env=self.environment,
                stdout=log,
                stderr=log,
            )
        self.servers[job] = server
        port = int(SERVER_PORT.findall(command)[0])
        deadline = time.monotonic() + WAIT_SECONDS
        while time.monotonic() < deadline and server.poll() is None:
            try:
                socket.create_connection(("127.0.0.1", port), timeout=0.2).close()
                return
            except OSError:
                threading.Event().wait(0.02)
        raise AssertionError(f"no server came up: {command}\n{Path(log.name).read_text()}")

    def stop(self) -> None:
        for server in self.servers.values():
            server.terminate()
            server.wait(timeout=WAIT_SECONDS)


PROGRESS = re.compile(r"\r[^\n]*?\x1b\[K")


def on_terminal(command: str, folder: Path, environment: dict[str, str]) -> str:
    """Run a command on a pseudo-terminal and return its output, without colors or erased text."""
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
    with subprocess.Popen(
        ["bash", "-c", command],
        cwd=folder,
        env=environment | {"NO_COLOR": "1", "TERM": "dumb"},
        stdin=slave,
        stdout=slave,
        stderr=slave,
    ) as process:
        os.close(slave)
        shown = b""
        with suppress(OSError):  # on Linux, reading a closed terminal raises an error
            while piece := os.read(master, 65_536):
                shown += piece
        process.wait(WAIT_SECONDS)
    os.close(master)
    return PROGRESS.sub("", shown.decode().replace("\r\n", "\n"))


def steps(body: str) -> Iterator[tuple[str, str]]:
    """Yield the commands of a console block with their output. `> ` continues a command."""
    command, output = "", ""
    for line in body.splitlines(keepends=True):
        if line.startswith("$ "):
            if command:
                yield command.rstrip("\n"), output
            command, output = line[2:], ""
        elif line.startswith("> ") and not output:
            command += line[2:]
        else:
            output += line
    if command:
        yield command.rstrip("\n"), output


SHELLS = ("console", "terminal")


def type_pages(pages: list[Path], folder: Path, environment=None) -> None:
    """Save the files and run the commands of these pages in one shell, checking all output."""
    shell = Shell(folder)
    shell.environment = environment or shell.environment
    try:
        for page, block in ((one, fence) for one in pages for fence in fences(one)):
            if block.kind in ("soma", "python", "toml") and block.title:
                file = folder / shell.place / block.title
                file.parent.mkdir(exist_ok=True)
                file.write_text(shell.ported(block.body), "utf-8")
            if block.kind in SHELLS:
                for command, expected in steps(block.body):
                    printed = shell.run(command, block.kind == "terminal")
                    matches = pattern(shell.ported(expected)).fullmatch(printed.rstrip("\n"))
                    assert matches, f"{page.name}:{block.line}: $ {command}\n{printed}"
    finally:
        shell.stop()


LINK = re.compile(r"\]\(([^)#:]+)(?:#[^)]*)?\)")
