"""A scratch folder, the `soma` command, nodes, PostgreSQL and HTTP calls for `released.py`."""

import ctypes
import glob
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

from tests.support.ports import free_port

SOMA = os.path.abspath(shutil.which(os.environ.get("SOMA", "soma")) or "soma")
PYTHON = os.path.join(os.path.dirname(SOMA), "python")
TMP = tempfile.mkdtemp(dir="/tmp")  # the user `postgres` cannot enter the folders of pytest
ENV = {"SOMA_CACHE_DIR": TMP + "/cache", **os.environ}
ENV["SOMA_DASHBOARD_TOKEN"] = "only-for-this-test"
DASHBOARD = {"Soma-Dashboard-Token": ENV["SOMA_DASHBOARD_TOKEN"]}
# Parts of the messages with which a node refuses to start.
INCOMPATIBLE = "is incompatible with this program"
FENCED = "this version of the program is too old"
EDITED = "differs from the one that has run"
ENV.pop("PYTHONDONTWRITEBYTECODE", None)
PROCESSES = []
_open = urllib.request.build_opener(urllib.request.ProxyHandler({})).open


class Unable(Exception):
    """The case could not be set up."""


class Wrong(Exception):
    """A value is not the recorded one."""


def expect(what, seen, wanted):
    """Raise Wrong unless two values are equal as JSON, in which 1, 1.0 and true differ."""
    if json.dumps(seen, sort_keys=True) != json.dumps(wanted, sort_keys=True):
        if isinstance(seen, list) and isinstance(wanted, list) and len(seen) == len(wanted):
            for seen_item, wanted_item in zip(seen, wanted, strict=True):
                expect(what, seen_item, wanted_item)
        raise Wrong(f"{what}: expected {wanted!r:.400}, got {seen!r:.400}")


def write(name, content):
    os.makedirs(os.path.dirname(f"{TMP}/{name}"), exist_ok=True)
    with open(f"{TMP}/{name}", "wb") as file:
        file.write(content.encode() if isinstance(content, str) else content)


def soma(*words, timeout=120):
    """Run a command; return its exit code and all that it printed."""
    done = subprocess.run(
        [SOMA, *map(str, words)],
        cwd=TMP,
        env=ENV,
        text=True,
        timeout=timeout,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    return done.returncode, done.stdout.strip()


def run(*words):
    """Run a command that must succeed, and return all that it printed."""
    code, text = soma(*words, timeout=600)
    if code:
        raise Wrong(f"soma {words[0]}: {text[-300:]}")
    return text


def call(node, path, body=None, method=None, headers=None, timeout=60):
    """Return the status (0 without a response) and the body; {"result": x} is unwrapped."""
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    headers = {**({"Content-Type": "application/json"} if data else {}), **(headers or {})}
    request = urllib.request.Request(
        f"http://127.0.0.1:{node.port}{path}", data, headers, method=method
    )
    try:
        with _open(request, timeout=timeout) as response:
            status, text = response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            status, text = error.code, error.read().decode()
    except OSError:
        return 0, None
    try:
        value = json.loads(text)
    except ValueError:
        return status, text
    return status, (
        value["result"] if isinstance(value, dict) and list(value) == ["result"] else value
    )


def until(condition, seconds=60):
    end = time.time() + seconds
    while not (value := condition()) and time.time() < end:
        threading.Event().wait(0.1)
    return value


def spawn(command, port=None, **options):
    """Start a process that ends with the case. It has .port and .log()."""
    log = f"{TMP}/log{len(PROCESSES)}"
    with open(log, "w") as output:
        process = subprocess.Popen(
            list(map(str, command)),
            cwd=TMP,
            env=ENV,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
            **options,
        )
    process.port, process.log = port, Path(log).read_text
    PROCESSES.append(process)
    return process


def serve(file, *options, port=None, must=True):
    """Start a node and wait until it is ready. With must=False, look at .ready and .log()."""
    port = port or free_port()
    node = spawn([SOMA, "serve", file, "-p", port, *options], port)
    node.ready = (
        until(lambda: node.poll() is not None or call(node, "/__soma/ready")[0] == 200, 90)
        and node.poll() is None
    )
    if must and not node.ready:
        raise Unable("a node did not become ready: " + " ".join(node.log()[-300:].split()))
    return node


def rejected(reason, file, *options):
    """Expect that a node does not start, and gives a reason."""
    node = serve(file, *options, must=False)
    if node.ready or reason not in node.log():
        raise Wrong(f"{file} is not rejected with {reason!r}: {node.log()[-400:]}")


def stop(process):
    process.terminate()
    process.wait(60)


def postgres(*settings):
    """Start a server. It has .sql(text, name), and .database(name), which returns a new URL."""
    found = sorted(glob.glob("/usr/lib/postgresql/*/bin"))
    if not found:
        raise Unable("PostgreSQL is not installed")
    tools, port = found[-1], free_port()
    data, user = f"{TMP}/pg{port}", {"user": "postgres"} if os.getuid() == 0 else {}
    os.chmod(TMP, 0o755)
    os.mkdir(data, 0o700)
    if user:
        shutil.chown(data, "postgres")
    subprocess.run(
        [f"{tools}/initdb", "-N", "-A", "trust", "-U", "postgres", "-E", "UTF8", data],
        cwd=TMP,
        check=True,
        capture_output=True,
        **user,
    )
    settings = [
        "listen_addresses=127.0.0.1",
        "unix_socket_directories=",
        "max_prepared_transactions=100",
        *settings,
    ]
    server = spawn(
        [f"{tools}/postgres", "-D", data, "-p", port, *(f"-c{s}" for s in settings)], port, **user
    )
    url = f"postgresql://postgres@127.0.0.1:{port}/"
    server.sql = lambda text, name="postgres": subprocess.run(
        [f"{tools}/psql", "-XAtc", text, url + name],
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ).stdout.strip()
    server.database = lambda name="app": (server.sql(f"create database {name}"), url + name)[1]
    server.is_database = True
    if not until(lambda: server.sql("select 1") == "1"):
        raise Unable("PostgreSQL did not start")
    return server


def pg_tool(server, tool, *words, database="app"):
    """Run a client program of PostgreSQL on a database, and return its output."""
    tools = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
    url = f"postgresql://postgres@127.0.0.1:{server.port}/{database}"
    return subprocess.run(
        [f"{tools}/{tool}", *words, url], cwd=TMP, check=True, capture_output=True, text=True
    ).stdout


def main(case):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    if shutil.which("ip") and ctypes.CDLL(None).unshare(0x40000000) == 0:  # a network of its own
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    try:
        right, line = case()
        code, line = (0, f"right: {line}") if right else (1, f"wrong: {line}")
    except Exception as error:
        code, line = 2, f"could not try: {error!r}"
    finally:
        for process in reversed(PROCESSES):
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGCONT)
                os.killpg(
                    process.pid,
                    signal.SIGQUIT if hasattr(process, "is_database") else signal.SIGKILL,
                )
                process.wait()
        shutil.rmtree(TMP, ignore_errors=True)
    print(" ".join(line.split()))
    sys.exit(code)
