"""Real PostgreSQL servers for tests, on loopback, and the fixtures that share one.

`SOMA_TEST_POSTGRES_BIN` names the directory with the programs of another version.
"""

import atexit
import base64
import hashlib
import hmac
import itertools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any, Self

import psycopg
import pytest

from tests.support.ports import free_port
from tests.support.waiting import wait_until

USER = "soma"
"""Owns the databases of the tests, and has no other privilege."""
PASSWORD = "pw-9f3c1e7a5b"
SETTINGS = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "max_connections": "200",
    "max_prepared_transactions": "64",
    "shared_buffers": "32MB",
    "dynamic_shared_memory_type": "mmap",  # in the data directory, so that a kill leaks nothing
    "fsync": "off",  # killing processes does not lose what the kernel has cached
}


def _find_programs() -> Path | None:
    if named := os.environ.get("SOMA_TEST_POSTGRES_BIN"):
        return Path(named)
    debian = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    newest = max(debian, key=lambda path: float(path.parts[-3]), default=shutil.which("initdb"))
    return Path(newest).resolve().parent if newest else None


PROGRAMS = _find_programs()
MISSING = "no PostgreSQL on this machine (Debian: apt-get install postgresql)"
needs_postgres = pytest.mark.skipif(PROGRAMS is None, reason=MISSING)


def url_of(database: str, *ports: int, user: str = USER) -> str:
    """Return the URL of a database that is reached on one of `ports`."""
    hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
    return f"postgresql://{user}:{PASSWORD}@{hosts}/{database}"


def _account() -> dict[str, Any]:
    """Return the arguments of `Popen` for a server, which does not run as root."""
    if os.geteuid() != 0:
        return {}
    names = {entry.pw_name for entry in pwd.getpwall()}
    entry = pwd.getpwnam("postgres" if "postgres" in names else "nobody")
    return {"user": entry.pw_uid, "group": entry.pw_gid, "extra_groups": []}


def run_as_server(*command: str | Path, stdin: str = "") -> None:
    """Run a command to its end, as the user that owns the servers' files."""
    done = subprocess.run(
        command, input=stdin, cwd="/", capture_output=True, text=True, timeout=120, **_account()
    )
    assert done.returncode == 0, done.stdout + done.stderr


def server_directory() -> Path:
    """Return a new directory for a server, which cannot enter those of pytest."""
    directory = Path(tempfile.mkdtemp(prefix="soma-postgres-"))
    if account := _account():
        os.chown(directory, account["user"], account["group"])
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return directory


class Daemon:
    """A server process that ends with this process, even if this one is killed."""

    def __init__(self, command: list[str | Path], log: Path, fatal: str = "QUIT") -> None:
        with log.open("ab") as output:
            self.process = subprocess.Popen(
                command, cwd="/", stdout=output, stderr=output, start_new_session=True, **_account()
            )
        pid = self.process.pid
        self._watchdog = subprocess.Popen(
            ["sh", "-c", f"read line; kill -CONT {pid}; kill -{fatal} {pid}"],
            stdin=subprocess.PIPE,
            start_new_session=True,
        )

    def end(self, number: signal.Signals) -> None:
        """Send a signal and wait for the process to exit."""
        self.process.send_signal(number)
        self.process.wait(60)
        self._watchdog.kill()
        self._watchdog.communicate()


def _scram_secret() -> str:
    """Return PASSWORD as the server stores it, with one round of hashing instead of 4,096.

    A client repeats these rounds for each connection, and the tests open many thousands.
    """
    salt = b"soma-tests"
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), salt, 1)
    stored_key = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server_key = hmac.digest(salted, b"Server Key", "sha256")
    parts = (base64.b64encode(part).decode() for part in (salt, stored_key, server_key))
    return "SCRAM-SHA-256$1:{}${}:{}".format(*parts)


@cache
def _template() -> Path:
    """Return a data directory to copy, because `initdb` takes a second."""
    assert PROGRAMS is not None, MISSING
    data = server_directory() / "data"
    options = ["--no-sync", "--no-locale", "-E", "UTF8", "-U", "postgres", "--wal-segsize=1"]
    run_as_server(PROGRAMS / "initdb", *options, "-A", "trust", "-D", data)
    roles = f"alter role postgres password '{_scram_secret()}'\n"
    roles += f"create role {USER} login password '{_scram_secret()}'\n"
    run_as_server(PROGRAMS / "postgres", "--single", "-F", "-D", data, "postgres", stdin=roles)
    (data / "pg_hba.conf").write_text(
        "".join(f"host {name} all 127.0.0.1/32 scram-sha-256\n" for name in ("all", "replication"))
    )
    return data


class PostgresServer:
    """A running server. `settings` are those of postgresql.conf; with `primary` it is a standby."""

    def __init__(
        self, primary: PostgresServer | None = None, port: int = 0, **settings: str
    ) -> None:
        if PROGRAMS is None:
            pytest.skip(MISSING)
        self.programs = PROGRAMS
        self.directory = server_directory()
        self.data = self.directory / "data"
        self.port = port or free_port()
        self._numbers = itertools.count(1)
        self._daemon: Daemon | None = None
        if primary is None:
            run_as_server("cp", "-Rp", _template(), self.data)
        else:
            source = url_of("postgres", primary.port, user="postgres")
            options = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
            run_as_server(PROGRAMS / "pg_basebackup", *options, "-d", source, "-D", self.data)
        with (self.data / "postgresql.conf").open("a") as file:
            file.writelines(f"{k} = '{v}'\n" for k, v in {**SETTINGS, **settings}.items())
        self.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def start(self) -> None:
        """Start the server on its data and its port, and wait until it accepts connections."""
        wait_until(self._accepts, "PostgreSQL accepts connections")

    def _accepts(self) -> bool:
        if self._daemon is not None and self._daemon.process.poll() is not None:
            # The processes of a killed server release their port and memory a moment later.
            assert "in use" in self.log()[-1000:], f"PostgreSQL has exited: {self.log()[-2000:]}"
            self.stop()
        if self._daemon is None:
            command = [self.programs / "postgres", "-D", self.data, "-p", str(self.port)]
            self._daemon = Daemon(command, self.directory / "log")
        with suppress(psycopg.OperationalError):
            return bool(self.execute("select 1"))
        return False

    def stop(self, number: signal.Signals = signal.SIGINT) -> None:
        """Shut the server down, by default as `pg_ctl stop` does."""
        if self._daemon is not None:
            self._daemon.end(number)
            self._daemon = None

    def kill(self) -> None:
        """Kill all processes of the server; each has a process group of its own."""
        assert self._daemon is not None
        pid = self._daemon.process.pid
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED)
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            os.kill(int(child), signal.SIGKILL)
        self.stop(signal.SIGKILL)

    def restart(self) -> None:
        """Shut the server down and start it again."""
        self.stop()
        self.start()

    def close(self) -> None:
        """End the server and delete its data."""
        self.stop(signal.SIGQUIT)
        shutil.rmtree(self.directory, ignore_errors=True)

    def log(self) -> str:
        """Return what the server has logged."""
        return (self.directory / "log").read_text("utf-8", "replace")

    def execute(self, sql: str, database: str = "postgres") -> list[tuple[Any, ...]]:
        """Run a statement as the superuser and return its rows."""
        url = url_of(database, self.port, user="postgres")
        with psycopg.connect(url, autocommit=True, connect_timeout=10) as connection:
            cursor = connection.execute(sql)
            return cursor.fetchall() if cursor.description else []

    def configure(self, name: str, value: str) -> None:
        """Change a setting for all sessions."""
        self.execute(f"alter system set {name} = '{value}'")
        self.execute("select pg_reload_conf()")

    def create_database(self) -> str:
        """Create an empty database and return its URL."""
        name = f"test_{next(self._numbers)}"
        self.execute(f"create database {name} owner {USER}")
        return url_of(name, self.port)

    @contextmanager
    def database(self) -> Iterator[str]:
        """Give the URL of an empty database, and drop it afterwards."""
        url = self.create_database()
        try:
            yield url
        finally:
            name = database_name(url)
            for (gid,) in self.execute(
                f"select gid from pg_prepared_xacts where database = '{name}'"
            ):
                self.execute(f"rollback prepared '{gid}'", name)
            self.execute(f"drop database {name} with (force)")


def database_name(url: str) -> str:
    """Return the name of the database in a URL."""
    return url.partition("?")[0].rpartition("/")[2]


@pytest.fixture(scope="session")
def postgres_server() -> Iterator[PostgresServer]:
    """The server that the tests of one worker share. A test that stops a server starts its own."""
    with PostgresServer() as server:
        yield server


@pytest.fixture
def database_url(postgres_server: PostgresServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The URL of an empty database."""
    _ignore_machine_load(monkeypatch)
    with postgres_server.database() as url:
        yield url


@pytest.fixture
def shard_urls(
    postgres_server: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> Iterator[list[str]]:
    """The URLs of three empty databases."""
    _ignore_machine_load(monkeypatch)
    with ExitStack() as stack:
        yield [stack.enter_context(postgres_server.database()) for _ in range(3)]


def _ignore_machine_load(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a busy machine from making reads count as slow, which changes their round trips."""
    monkeypatch.setattr("somart.core.base.limits.POSTGRES_SLOW_SECONDS", 2.0)
