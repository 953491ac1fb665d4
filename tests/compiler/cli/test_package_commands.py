"""A built package operates itself, also by the commands in the generated deployment files."""

import json
import os
import pty
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest
import yaml

from somac.cli import run_command
from somart.core.backends.backup_file import verify
from somart.core.node.process import OPERATOR_COMMANDS
from somart.operator_commands.commands import COMMANDS
from somart.operator_commands.entry import run_command as run_package_command
from tests.support.ports import free_port
from tests.support.programs import share_bytecode
from tests.support.waiting import wait_until

NOTES = """cell Notes {
    memory { notes: Map<String, String> [persistent] }
    SCALE
    on save(id: String) [PUT "/notes/{id}"] { notes.set(id, "green tea") }
    on show(id: String) [GET "/notes/{id}"] { notes[id] }
}
"""


class Container:
    """A built package and its deployment files, with a `python` that cannot import Soma."""

    def __init__(self, folder: Path, stack: ExitStack, backend: str, *build_options: str) -> None:
        self.folder = folder
        self.port = free_port()
        self.address = f"localhost:{self.port}"
        self._stack = stack
        scale = "scale { replicas: 2, consistency: strong }" if backend == "cluster" else ""
        source = folder / "app.cell"
        source.write_text(NOTES.replace("SCALE", scale))
        manifest = f'[package]\nname = "app"\n[serve]\nport = {self.port}\n'
        (folder / "soma.toml").write_text(manifest)
        build = ["build", str(source), "-o", str(folder / "dist"), "--backend", backend]
        assert run_command([*build, *build_options]) == 0
        share_bytecode(folder)
        for kind in ("compose", "kubernetes", "systemd"):
            options = ["--postgres"] if backend == "postgres" else []
            assert run_command(["deploy", kind, str(source), "--extras", *options]) == 0
        for name in ("secret", "cluster", "cluster.secret"):  # as each platform mounts it
            (folder / name).write_text("x" * 32)
        # Without `site`, Python ignores the file through which the checkout is installed.
        (folder / "python").write_text(f'#!/bin/sh\nexec {sys.executable} -S "$@"\n')
        (folder / "python").chmod(0o755)
        libraries = [path for path in sys.path if path.endswith("site-packages")]
        self.environment = {
            "PATH": f"{folder}:{os.defpath}",
            "PYTHONPATH": os.pathsep.join([str(folder / "dist"), *libraries]),
            "HOME": os.devnull,
        }

    def shell(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["sh", "-c", script],
            cwd=self.folder,
            env=self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=120,
        )

    def output(self, arguments: str, stdin: str = "") -> str:
        done = self.shell(f"python -m app {arguments}", stdin)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def error(self, arguments: str, code: int = 1) -> str:
        done = self.shell(f"python -m app {arguments}")
        assert done.returncode == code, done.stderr
        assert "Traceback" not in done.stderr
        return done.stderr

    def start(self, options: str, port: int = 0) -> subprocess.Popen[bytes]:
        command = ["sh", "-c", f"exec python -m app --port {port or self.port} {options}"]
        node = subprocess.Popen(command, cwd=self.folder, env=self.environment)
        self._node = node
        self._stack.callback(node.wait)
        self._stack.callback(node.kill)
        return node

    def request(self, method: str, path: str) -> httpx.Response:
        def is_ready() -> bool:
            assert self._node.poll() is None
            try:
                return httpx.get(f"http://{self.address}/__soma/ready").is_success
            except httpx.TransportError:
                return False

        wait_until(is_ready, "readiness")
        return httpx.request(method, f"http://{self.address}{path}")

    def scheduled_backups(self, *platforms: str) -> list[Path]:
        """Run the scheduled command of these platforms or of all, and return the files."""
        scripts = {"compose": self._cron_line, "pod": self._cron_job, "unit": self._unit}
        names = platforms or [*scripts]
        scripts["docker"] = self._docker_cron_line
        rclone = self.folder / "tools" / "rclone"
        rclone.parent.mkdir(exist_ok=True)
        rclone.write_text('#!/bin/sh\nshift $(($# - 2)); mkdir "$2" && cp "$1"/*.json "$2"\n')
        rclone.chmod(0o700)
        files = []
        for name in names:
            remote = self.folder / f"{name}-remote"
            script = re.sub("/run/secrets|/etc/app|%d", str(self.folder), scripts[name]())
            script = script.replace("REMOTE:app", str(remote))
            setup = f"export PATH={rclone.parent}:$PATH BACKUP_REMOTE={remote}"
            done = self.shell(f"{setup} && mkdir -p {name}/backups && cd {name} && {script}")
            assert done.returncode == 0, done.stderr
            (file,) = (self.folder / name).rglob("*day.json")
            files.append(file)
            if "SOMA_DATABASE_URL" not in self.environment:
                (hourly,) = remote.glob("hour-??.json")
                files += [hourly, remote / file.name]
        return files

    def last_backup(self) -> float:
        metrics = self.request("GET", "/__soma/metrics").text
        return float(re.findall(r"^soma_last_backup_timestamp_seconds (.*)", metrics, re.M)[0])

    def _cron_line(self) -> str:
        text = (self.folder / "compose.yaml").read_text()
        service, command = re.findall(r"&& docker compose exec -T (\S+) (.*)", text)[0]
        assert service in yaml.safe_load(text)["services"]
        return command.replace(r"\%", "%")

    def _docker_cron_line(self) -> str:
        text = (self.folder / "Dockerfile").read_text()
        (command,) = re.findall(r"0 \* \* \* \* .* docker exec CONTAINER (.*)", text)
        return command.replace(r"\%", "%")

    def _cron_job(self) -> str:
        _, job = yaml.safe_load_all((self.folder / "kubernetes-backup.yaml").read_text())
        pod = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        containers = [*pod.get("initContainers", ()), *pod["containers"]]
        script = " && ".join(container["command"][2] for container in containers)
        return script.replace("app-nodes:", "localhost:")

    def _unit(self) -> str:
        text = (self.folder / "app-backup.service").read_text()
        command = " && ".join(re.findall(r"^ExecStart(?:Post)?=(.*)$", text, re.M))
        variables = re.findall(r"^Environment=(.*)$", text, re.M)
        command = command.replace("$$", "$").replace("%%", "%").replace("/opt/app/bin/", "")
        return " ".join([*variables, command])


@pytest.fixture
def build(tmp_path):
    with ExitStack() as stack:
        yield lambda *arguments: Container(tmp_path, stack, *arguments)


def assert_have_the_note(files: list[Path]) -> None:
    for file in files:
        assert verify(file).program == "app"
        assert "green tea" in file.read_text()


@pytest.mark.slow
def test_a_single_node_is_backed_up_and_restored(build):
    box = build("single")
    assert "ModuleNotFoundError" in box.shell("python -c 'import somac.cli'").stderr
    node = box.start("--data data")
    assert box.request("PUT", "/notes/a").is_success
    assert run_command(["export", box.address, "-o", str(box.folder / "rows.jsonl")]) == 0
    assert "No space left" in box.error(f"backup {box.address} -o - > /dev/full")
    assert box.last_backup() == 0
    assert_have_the_note(files := box.scheduled_backups("docker", "compose", "unit"))
    assert box.last_backup() >= files[0].stat().st_mtime
    assert " rows, " in box.output(f"backup {box.address} -o monday.json")
    streamed = box.shell(f"python -m app backup {box.address} -o - > tuesday.json")
    assert f"{verify(box.folder / 'tuesday.json').rows} rows, " in streamed.stderr
    assert box.output(f"calls list {box.address}") == "0 in the dead-letter queue, 0 pending\n"
    assert box.output(f"cluster status {box.address}").startswith("standalone node\n")
    assert "not part of a cluster" in box.error(f"cluster leave {box.address}")
    assert "soma build --eval" in box.error(f"eval {box.address} 1")
    database = "--database postgres://me:hunter2@127.0.0.1:1/app"
    assert "this package cannot use PostgreSQL" in box.error(f"backup {database} -o x.json")
    node.terminate()
    assert node.wait(60) == 0
    assert "Connection refused" in box.error(f"backup {box.address} -o -")
    assert "is not empty" in box.error("restore tuesday.json --data data")
    box.output("restore tuesday.json --data restored")
    box.start("--data restored --cluster-secret-file secret")  # as for the CronJob
    assert box.request("GET", "/notes/a").json() == {"result": "green tea"}
    assert_have_the_note(box.scheduled_backups("pod"))


@pytest.mark.slow
def test_a_node_that_only_serves_imports_no_command(build):
    box = build("single")
    box.environment["PYTHONPROFILEIMPORTTIME"] = "1"
    node = box.start("--data data 2> imports")
    assert box.request("PUT", "/notes/a").is_success
    node.terminate()
    assert node.wait(60) == 0
    imports = (box.folder / "imports").read_text()
    assert "standalone.backend" in imports
    assert "operator_commands" not in imports


@pytest.mark.slow
def test_a_cluster_is_backed_up_and_restored(build):
    box = build("cluster")
    second = free_port()
    box.environment["SOMA_SEEDS"] = f"localhost:{box.port},localhost:{second}"

    def start(name):
        ports = enumerate((box.port, second))
        return [box.start(f"--data {name}{n} --cluster-secret-file secret", p) for n, p in ports]

    nodes = start("old")
    assert box.request("PUT", "/notes/a").is_success
    status = json.loads(box.output(f"cluster status {box.address} --secret-file secret --json"))
    assert len(status["members"]) == 2
    assert "pass --secret-file" in box.error(f"calls list {box.address}")
    assert_have_the_note(files := box.scheduled_backups())
    assert box.last_backup() > 0
    for node in nodes:
        node.kill()
        node.wait()
    box.output(f"restore {files[0]} --data new0")
    start("new")
    assert box.request("GET", "/notes/a").json() == {"result": "green tea"}


@pytest.mark.slow
def test_a_database_is_backed_up_and_restored(build, database_url, postgres_server):
    box = build("postgres", "--eval")
    box.environment["SOMA_DATABASE_URL"] = database_url
    node = box.start("")
    assert box.request("PUT", "/notes/a").is_success
    assert_have_the_note(files := box.scheduled_backups())
    assert box.output(f"calls list {box.address}") == "0 in the dead-letter queue, 0 pending\n"
    assert box.output(f"cluster status {box.address}").startswith("1 node on ")
    assert "soma_last_backup" not in box.request("GET", "/__soma/metrics").text
    box.output(f"""eval {box.address} --write 'notes.set("b", "(")'""")
    session = 'len([\n"(", // [\nnotes["b"]])\n:quit\n'
    assert box.output(f"eval {box.address}", session) == "2\n"
    assert "in place of its address" in box.error(f"backup {box.address} -o x.json")
    assert "needs a database" in box.error(f"restore {files[0]} --data data")
    node.kill()
    node.wait()
    with postgres_server.database() as empty_url:
        box.environment["SOMA_DATABASE_URL"] = empty_url
        box.output(f"restore {files[0]}")
        node = box.start("")
        assert box.request("GET", "/notes/a").json() == {"result": "green tea"}
        node.kill()
        node.wait()


def test_a_node_knows_the_first_word_of_each_command():
    assert set(OPERATOR_COMMANDS) == {command.words.split()[0] for command in COMMANDS}


@pytest.mark.parametrize("words", [command.words for command in COMMANDS])
def test_soma_and_a_package_have_the_same_options(words, capsys):
    def options(code):
        assert code == 0
        return set(re.findall(r"(?<=\s)--[a-z][\w-]*", capsys.readouterr().out))

    argv = [*words.split(), "--help"]
    assert options(run_package_command("app", argv)) == options(run_command(argv))


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("calls", "expected one of these commands: list, retry, drop, pause, resume"),
        ("cluster stats localhost:1", "expected one of these commands: status"),
        ("calls retry localhost:1", "`python -m app calls list` or --all"),
        ("backup -o x", "pass either HOST:PORT or --database"),
        ("backup localhost:1", "-o/--output"),
        ("backup postgres://me:hunter@2@host/app -o x", "write @ as %40"),
        ("restore x", "pass either --data or --database"),
        ("eval localhost:1 --role admin 1", "--user: name the user who calls"),
    ],
)
def test_a_usage_error_says_what_is_missing(line, message, capsys, monkeypatch):
    monkeypatch.delenv("SOMA_DATABASE_URL", raising=False)
    assert run_package_command("app", line.split()) == 2
    error = capsys.readouterr().err
    assert message in error
    assert "hunter" not in error


def test_a_backup_is_not_written_to_a_terminal(capsys, monkeypatch):
    ours, theirs = pty.openpty()
    with open(ours), open(theirs, "w") as terminal, monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", terminal)
        assert run_package_command("app", ["backup", "localhost:1", "-o", "-"]) == 2
    assert "standard output is a terminal" in capsys.readouterr().err
