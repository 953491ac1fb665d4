"""The command line of a node, and the whole node as a process with real sockets and signals."""

import http.client
import json
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from somart import ProgramSpec
from somart.core.base.dashboard_token import dashboard_token
from somart.core.base.version import VERSION
from somart.core.http.servers.application import served_cell
from somart.core.node.options import make_parser, options_of
from somart.core.node.process import main
from tests.runtime.http.socket_nodes import HANDSHAKE, node, read_until, said
from tests.support import forked
from tests.support.commands import SOMA


@pytest.mark.slow
def test_the_banner_omits_generated_handlers(tmp_path: Path) -> None:
    (tmp_path / "soma.toml").write_text('[package]\nname = "app"\n')
    (source := tmp_path / "app.cell").write_text("""cell A {
        memory { m: Map<String, Int> [persistent] }
        policy "open" [any_caller] for row in m { true }
        migrate 1 { convert m(row: Int) { row + 1 } }
        on ws(message: String) [public] { message }
    }""")
    command = (*SOMA, "serve", str(source))
    with node(tmp_path / "data", program=command) as running:
        assert running.line("handlers:") == "handlers: [ws]"


@pytest.mark.slow
def test_the_banner_lists_every_cell_with_routes(tmp_path: Path) -> None:
    (source := tmp_path / "app.cell").write_text("""cell A { on a() [GET "/a"] { H.help() }
            on ws(message: String) { message } }
        cell H { on help() { 1 } }
        cell B { on b() [GET "/b"] { 2 } }""")
    command = (*SOMA, "serve", str(source))
    with node(tmp_path / "data", program=command) as running:
        listed = [
            line for line in map(said, running.lines) if line.startswith(("cell:", "handlers:"))
        ]
        assert listed == ["cell: A", "handlers: [a, ws]", "cell: B", "handlers: [b]"]


@pytest.mark.slow
def test_node_startup_and_shutdown(tmp_path: Path) -> None:
    with node(tmp_path / "data") as running:
        port = running.port
        assert list(map(said, running.lines[:9])) == [
            f"soma serve v{VERSION}",
            "cell: Shop",
            "handlers: [add, echo, boom, put, all_stock, shout, nap, hold, headers, feed, "
            "_secret, ws]",
            "serving: add, echo, boom, put, all_stock, shout, nap, hold, headers, feed, ws"
            " (to serve a handler, give it a route or declare it as a `signal` in a `face`)",
            f"database: {tmp_path}/data/soma.db",
            f"listening on http://localhost:{port}",
            f"dashboard: http://localhost:{port}/__soma/?token={dashboard_token()}",
            "error details: shown to clients on this machine (to hide them, set X-Forwarded-For in "
            "the proxy or use `soma build`)",
            "---",
        ]
        assert running.exchange("GET", "/add/1/2")[:2] == (200, b'{"result": 3}')
        assert running.exchange("POST", "/put/pen/3")[:2] == (200, b'{"ok": true}')
        assert running.exchange("GET", "/__soma/ready").status == 200
        assert running.stop() == 0
    with node(tmp_path / "data") as again:
        assert again.stop(by=signal.SIGINT) == 0


@pytest.mark.slow
def test_a_signal_lets_the_request_in_flight_finish(tmp_path: Path) -> None:
    with node(tmp_path / "data") as running:
        with socket.create_connection(("127.0.0.1", running.port), timeout=60) as client:
            client.sendall(b"GET /nap/400 HTTP/1.1\r\nHost: here\r\n\r\n")
            with socket.create_connection(("127.0.0.1", running.port), timeout=60) as other:
                other.sendall(b"GET /add/1/2 HTTP/1.1\r\nHost: here\r\n\r\n")
                assert other.recv(4096).startswith(b"HTTP/1.1 200")  # so the nap has begun
                running.process.send_signal(signal.SIGTERM)
                assert other.recv(4096) == b""
            answer = b"".join(iter(lambda: client.recv(4096), b""))
            assert answer.endswith(b'{"result": "rested"}')
        assert running.process.wait(timeout=60) == 0


@pytest.mark.slow
def test_a_second_signal_ends_a_node_at_once(tmp_path: Path) -> None:
    with (
        node(tmp_path / "data") as running,
        socket.create_connection(("127.0.0.1", running.port), timeout=60) as client,
    ):
        client.sendall(b"GET /nap/600000 HTTP/1.1\r\nHost: here\r\n\r\n")
        assert running.exchange("GET", "/add/1/2").status == 200  # so the nap has begun
        running.process.send_signal(signal.SIGTERM)
        running.wait_for_log(": stopping\n")
        assert running.stop() == 0  # well before the grace period ends
        assert client.recv(4096) == b""


@pytest.mark.slow
def test_sighup_and_logrotate(tmp_path: Path) -> None:
    """SIGHUP stops a node like SIGTERM, unless it runs under nohup. SIGUSR1, which log rotation
    tools send, is ignored.
    """
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # nodes inherit it, and so do tests
    try:
        with node(tmp_path / "data") as running:
            running.process.send_signal(signal.SIGUSR1)
            assert running.exchange("GET", "/add/1/2")[:2] == (200, b'{"result": 3}')
            assert running.stop(by=signal.SIGHUP) == 0
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
        with node(tmp_path / "data") as running:
            status = Path(f"/proc/{running.process.pid}/status").read_text()
            ignored = int(status.partition("SigIgn:")[2].split()[0], 16)
            assert ignored & 1 << (signal.SIGHUP - 1)
            assert running.stop() == 0
    finally:
        signal.signal(signal.SIGHUP, before)


ELSEWHERE = """
import signal, threading
from somart.core.node.shutdown_signals import run_on_deep_stack

heard = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: heard.set())
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])

def body():
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    print("ready", flush=True)
    print(heard.wait(60), flush=True)

run_on_deep_stack(body)
"""


@pytest.mark.slow
def test_a_signal_delivered_to_another_thread_is_handled() -> None:
    """The kernel chooses which thread gets a signal; here it cannot choose the main thread."""
    process = forked.Popen([sys.executable, "-c", ELSEWHERE], stdout=subprocess.PIPE)
    assert process.stdout is not None
    with process:
        assert process.stdout.readline() == b"ready\n"
        process.terminate()
        assert process.stdout.readline() == b"True\n"


@pytest.mark.slow
def test_streams_and_sockets_over_tcp_end_with_the_node(tmp_path: Path) -> None:
    with node(tmp_path / "data") as running:
        port = running.socket_port
        with (
            socket.create_connection(("127.0.0.1", port), timeout=60) as chat,
            socket.create_connection(("127.0.0.1", running.port), timeout=60) as stream,
        ):
            chat.sendall(HANDSHAKE)
            assert b"s3pPLMBiTxaQ9kYGzzhZRbK+xOo=" in read_until(chat, b"\r\n\r\n")
            chat.sendall(b"\x81\x82\0\0\0\0hi")
            assert read_until(chat, b"}").endswith(b'{"got": "hi"}')
            stream.sendall(b"GET /feed HTTP/1.1\r\nHost: here\r\n\r\n")
            read_until(stream, b'"connected"}')
            assert running.exchange("POST", "/put/pen/3").status == 200
            assert b'data: ["pen", 3]' in read_until(stream, b"3]")
            assert b'{"event":"stocked","data":["pen", 3]}' in read_until(chat, b"}")
            running.process.send_signal(signal.SIGTERM)
            assert read_until(stream, b"0\r\n\r\n")
            assert chat.recv(100)[:4] == b"\x88\x02\x03\xe9"  # close, 1001: going away
        assert running.process.wait(timeout=60) == 0


@pytest.mark.slow
def test_acknowledged_writes_survive_a_kill(tmp_path: Path) -> None:
    acknowledged: dict[str, int] = {}
    with node(tmp_path / "data", "--quiet") as running:
        enough = threading.Event()

        def put(worker: int) -> None:
            for number in range(100_000):
                try:
                    status = running.exchange("POST", f"/put/w{worker}-{number}/{number}").status
                except OSError, http.client.HTTPException:
                    return  # killed
                assert status == 200
                acknowledged[f"w{worker}-{number}"] = number
                if number == 20:
                    enough.set()

        workers = [threading.Thread(target=put, args=(n,)) for n in range(4)]
        for worker in workers:
            worker.start()
        assert enough.wait(60)
        running.process.kill()
        for worker in workers:
            worker.join()
    with node(tmp_path / "data", "--quiet") as again:
        stored = json.loads(again.exchange("GET", "/all_stock").body)
        assert len(acknowledged) > 20
        assert {key: stored.get(key) for key in acknowledged} == acknowledged
        assert again.stop() == 0


@pytest.mark.slow
def test_slow_readers_and_large_responses_over_a_socket(tmp_path: Path) -> None:
    text = b"x" * 3_000_000
    with (
        node(tmp_path / "data") as running,
        socket.create_connection(("127.0.0.1", running.port), timeout=60) as client,
    ):
        head = b"POST /echo HTTP/1.1\r\nHost: here\r\nConnection: close\r\n"
        client.sendall(head + b"Content-Length: %d\r\n\r\n" % len(text) + text)
        answer = b"".join(iter(lambda: client.recv(4096), b""))
        assert answer.endswith(b'{"result": "' + text + b'"}')


@pytest.mark.slow
def test_a_port_in_use_is_an_error(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    from tests.runtime.http.serve_cells import PROGRAM

    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        assert main(PROGRAM, ["-p", str(port), "--data", str(tmp_path)]) == 1
    wanted = f"error: cannot start server on 127.0.0.1:{port}: Address already in use ("
    assert capsys.readouterr().err.partition(" - ")[2].startswith(wanted)


@pytest.mark.slow
def test_a_program_without_handlers_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(ProgramSpec("empty", ()), ["-p", "0"]) == 1
    assert " error: no cell found that has a handler: add one" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["-p", "65536"], "is not a port"),
        (["-p", "x"], "is not a port"),
        (["--nope"], "unrecognized arguments"),
        (["--join", "a"], "'a' is not a valid address: expected HOST:PORT"),
        (["--join", "a:0"], "'a:0' is not a valid address: expected HOST:PORT"),
        (["-p", "8080", "--join", "localhost:8082"], "a node cannot join itself"),
        (["--cluster-secret-file", "no/such"], "cannot read 'no/such'"),
        (["--tls-cert", "f"], "needs all of --tls-cert, --tls-key and --tls-ca"),
        (["--merge", "--discard-local"], "not allowed with"),
        (["--merge"], "--merge applies only when joining a cluster: add --join HOST:PORT"),
        (["--discard-local"], "--discard-local applies only when joining a cluster: add --join"),
        (["--dead-after", "0"], "'0' is not a positive number of seconds"),
        (["--dead-after", "inf"], "'inf' is not a positive number of seconds"),
        (["--node-id", "a b"], "'a b' is not a valid node id"),
        (
            ["--node-id", ".."],
            "'..' is not a valid node id: at most 128 of A-Z a-z 0-9 . _ : - , starting",
        ),
        (["--node-id", "a\nb"], r"'a\nb' is not a valid node id"),
        (["--quiet", "--log-requests"], "not allowed with"),
    ],
)
def test_usage_errors(words: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(ProgramSpec("empty", ()), words) == 2
    assert message in capsys.readouterr().err


def test_defaults() -> None:
    parser = make_parser("app")
    options = options_of(parser, parser.parse_args([]))
    assert (options.port, options.host, str(options.data)) == (8080, "127.0.0.1", ".soma_data")
    assert options.log_requests
    assert not options.verbose
    quiet = options_of(parser, parser.parse_args(["--quiet"]))
    assert not quiet.log_requests


def test_the_served_cell() -> None:
    from somart import Cell, Value, handler

    class Silent(Cell):
        soma_name = "Silent"

    class First(Cell):
        soma_name = "First"

        @handler("go")
        def go(self) -> Value:
            return None

    class Web(Cell):
        soma_name = "Web"

        @handler("request", "method", "path", "body")
        def request(self, method: Value, path: Value, body: Value) -> Value:
            return None

    assert served_cell(ProgramSpec("p", (Silent,))) is None
    assert served_cell(ProgramSpec("p", (Silent, First))) is First
    assert served_cell(ProgramSpec("p", (Silent, First, Web))) is Web
