"""`--workers N`: nodes behind one port, and their supervisor."""

import http.client
import json
import os
import re
import signal
import socket
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import psycopg
import pytest
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request, TextMessage

from somac.cli.commands import invoke
from tests.support.clusters import build
from tests.support.nodes import ServedNode
from tests.support.ports import free_port
from tests.support.postgres import PASSWORD, database_name, url_of
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="finds the workers in /proc"),
]

SOURCE = """
cell Counter {
    memory {
        rows: Map<String, Int> [persistent]
        own: Map<String, Int> [ephemeral]
    }
    scale { replicas: 1 }
    on add(key: String) { rows.set(key, 1) }
    on size() { rows.len }
    on draw() { random(1000000000000) }
    on ws(message: String) {
        own.set("clients", (own.get("clients") ?? 0) + 1)
        own.get("clients")
    }
}
"""


@pytest.fixture
def serve(tmp_path, tmp_path_factory, database_url):
    def start(*options, source=SOURCE, url=database_url, **settings):
        program = tmp_path_factory.getbasetemp() / "workers.cell"  # one path is compiled once
        program.write_text(source)
        return ServedNode(tmp_path, "web", url, *options, program=program, **settings)

    return start


def workers_of(node):
    pid = node.process.pid
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def is_running(pid):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


def pause(pid):
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: "(stopped)" in Path(f"/proc/{pid}/status").read_text(), "it has stopped")


def spread(node, count):
    return Counter(node.get("/__soma/cluster")["node"] for _ in range(count))


def sent(node, path):
    """Return a connection on which a POST has been sent."""
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
    connection.request("POST", path)
    return connection


def status_of(connection):
    with closing(connection):
        return connection.getresponse().status


def websocket_response(port):
    client = WSConnection(ConnectionType.CLIENT)
    with socket.create_connection(("127.0.0.1", port), timeout=30) as sock:
        sock.sendall(client.send(Request("localhost", "/")))
        while True:
            client.receive_data(sock.recv(4096) or None)
            for event in client.events():
                if not isinstance(event, AcceptConnection):
                    return json.loads(event.data)
                sock.sendall(client.send(TextMessage("hello")))


def series(node, pattern):
    text = node.get("/__soma/metrics")
    assert max(Counter(re.findall("# TYPE .*", text)).values()) == 1
    return dict(re.findall(rf'^{pattern}.*worker="(\d+)"}} (\S+)$', text, re.M))


def test_workers_share_the_ports_the_data_and_the_metrics(serve, tmp_path):
    log = tmp_path / "web.log"
    with serve("--workers", "3", "--log-file", str(log), "--verbose") as node:
        assert spread(node, 30) == {"web-1": 10, "web-2": 10, "web-3": 10}
        assert len({node.call("draw") for _ in range(3)}) == 3
        for number in range(6):
            node.call("add", key=str(number))
            assert node.call("size") == number + 1
        port = int(node.wait_for_log(r"ws://localhost:(\d+)")[1])
        assert [websocket_response(port) for _ in range(6)] == [1, 1, 1, 2, 2, 2]
        for _ in range(3):
            calls = series(node, 'soma_calls_total.*handler="add",result="ok"')
            assert calls == {"1": "2", "2": "2", "3": "2"}
        assert (node.log.count("soma serve v"), node.log.count("listening on")) == (1, 2)

        def all_use_the_new_file():
            spread(node, 3)
            return len(set(re.findall(r"(web-\d) info: GET", node.log))) == 3

        banner = node.wait_for_log("listening on http.*\n")[0]
        log.rename(tmp_path / "old.log")
        log.write_text(banner)
        node.process.send_signal(signal.SIGHUP)
        wait_until(all_use_the_new_file, "the workers have reopened the log")
        assert node.stop() == 0


def test_a_dead_worker_is_replaced_and_its_waiting_clients_are_served(
    serve, postgres_server, database_url
):
    with serve("--workers", "2") as node:
        node.wait_ready()
        first, second = workers_of(node)
        # The surviving worker must have its connections before the database rejects new ones.
        assert set(map(status_of, [sent(node, "/add/0") for _ in range(8)])) == {200}
        pause(first)
        waiting = [sent(node, f"/add/{number}") for number in range(4)]
        name = database_name(database_url)
        postgres_server.execute(f"alter database {name} allow_connections false")
        os.kill(first, signal.SIGKILL)
        node.wait_for_log("worker 1 was killed by signal 9; replacing it in 0.1 s")
        node.wait_for_log("worker 1 exited .* not currently accepting connections.* in 0.2 s")
        assert series(node, "soma_worker_up") == {"1": "0", "2": "1"}
        postgres_server.execute(f"alter database {name} allow_connections true")
        wait_until(lambda: len(spread(node, 2)) == 2, "the replacement serves")
        assert [status_of(connection) for connection in waiting] == [200] * 4

        os.kill(second, signal.SIGTERM)
        wait_until(lambda: node.call("size") == 4 and "worker 2 exited" in node.log, "it is gone")
        wait_until(lambda: len(spread(node, 2)) == 2, "the replacement serves")
        assert node.log.count("soma serve v") == 1
        assert PASSWORD not in node.log

        remaining = workers_of(node)
        node.kill()
        wait_until(lambda: not any(map(is_running, remaining)), "the workers have ended")


def test_a_stop_drops_no_response(serve, database_url):
    def add_until_refused(client):
        for number in range(1_000_000):
            try:
                connection = sent(node, f"/add/{client}-{number}")
            except ConnectionRefusedError:
                return number
            assert status_of(connection) == 200
        raise AssertionError("the port stays open")

    with serve("--workers", "2") as node, ThreadPoolExecutor(8) as pool:
        node.wait_ready()
        clients = [pool.submit(add_until_refused, client) for client in range(8)]
        wait_until(lambda: node.call("size") > 50, "the clients are busy")
        pause(node.process.pid)
        backlog = [sent(node, f"/add/{number}") for number in range(600)]
        for pid in (node.process.pid, *workers_of(node)):  # as Ctrl-C and systemd do
            os.kill(pid, signal.SIGINT)
        node.process.send_signal(signal.SIGCONT)
        assert [status_of(connection) for connection in backlog] == [200] * 600
        assert node.process.wait(60) == 0
        acknowledged = 600 + sum(client.result() for client in clients)
    with psycopg.connect(database_url) as connection:
        stored = connection.execute("select count(*) from soma_views.counter_rows").fetchone()
    assert stored == (acknowledged,)


def test_a_second_signal_ends_the_workers_of_a_built_package(serve, tmp_path, monkeypatch):
    package = build(SOURCE, tmp_path / "built", '[package]\nname = "nodes"\n', "vendored")
    monkeypatch.setenv("PYTHONPATH", str(package))
    with serve("--workers", "2", command=["-m", "nodes"]) as node:
        assert spread(node, 4) == {"web-1": 2, "web-2": 2}
        hanging, _ = workers_of(node)
        pause(hanging)
        node.process.terminate()
        node.wait_for_log("web-2 info: stopping")
        assert node.stop() == 0
        assert not is_running(hanging)


def test_workers_that_cannot_start_give_one_error(serve):
    local = SOURCE.replace("[ephemeral]", "[persistent, local]")
    for settings, message in (
        ({"url": url_of("nothing", free_port())}, "is unavailable"),
        ({"source": local}, "workers cannot share the data directory of slot 'Counter.own'"),
    ):
        with serve("--workers", "3", **settings) as node:
            assert node.process.wait(60) == 1
            (line,) = node.log.splitlines()
            assert "error: " in line
            assert message in line


def test_a_bulk_import_stays_with_one_worker(tmp_path, database_url, capsys):
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    program, source = tmp_path / "counter.cell", tmp_path / "rows.csv"
    program.write_text(SOURCE)
    source.write_text("key,value\n" + "".join(f"k{n},{n}\n" for n in range(600)))
    with ServedNode(tmp_path, "web", database_url, "--workers", "2", program=program) as node:
        node.wait_for_log("workers: 2 started")
        assert invoke(["import", node.address, str(source), "--database", database_url]) == 0
    output = "".join(capsys.readouterr())
    assert "imported 600 rows" in output
    assert "row by row" not in output
