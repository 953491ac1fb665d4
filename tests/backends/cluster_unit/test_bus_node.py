"""The bus of real node processes: its listen address, `[peers]` and `bus tail`."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import SOMA, run_soma
from tests.support.nodes import Node
from tests.support.processes import Process

pytestmark = pytest.mark.slow

PROGRAM = """
cell Board {
    memory { heard: Map<String, Int> [persistent] }
    on shout(word: String, n: Int) { emit noted(word, n) }
    on noted(word: String, n: Int) { heard.set(word, n) }
    on look(word: String) { return heard.get(word) ?? -1 }
    on _noted(word: String, n: Int) { heard.set("secret", n) }
    on sneak() { emit _noted("x", 1) }
}
"""


def watcher(*words: str, **streams: int) -> Process:
    return Process([*SOMA, "bus", "tail", *words], **streams)


@contextmanager
def node(folder: Path, *options: str, manifest: str = "") -> Iterator[Node]:
    folder.mkdir(exist_ok=True)
    (folder / "app.cell").write_text(PROGRAM)
    (folder / "soma.toml").write_text(f'[package]\nname = "board"\n{manifest}')
    command = [*SOMA, "serve", "app.cell", "-p", "0", *options]
    with Node(command, cwd=folder, stdout=subprocess.DEVNULL) as running:
        running.wait_for_log("bus: listening")
        yield running
        running.stop()


def test_peers_exchange_signals_and_a_watcher_sees_both(tmp_path: Path) -> None:
    with node(tmp_path / "b") as b:
        peers = f'[peers]\nfriend = "localhost:{b.bus_port}"\n'
        with (
            node(tmp_path / "a", manifest=peers) as a,
            watcher(b.bus, "--json", stderr=subprocess.DEVNULL) as tail,
        ):
            a.line(f"[bus] connected to localhost:{b.bus_port}")
            n = 0
            while not tail.lines:  # until the watcher is there
                a.post(f"/shout/word/{n}")
                n += 1
            assert b.get("/look/word")["result"] in range(n)
            b.post("/shout/back/7")
            tail.line('noted[\\"back\\", 7]')
            tail.line('"EVENT _handled"')  # said after the handler, so perhaps later than that
            seen = [json.loads(line) for line in tail.lines]
            assert {entry["name"] for entry in seen} == {"EVENT", "EVENT _handled"}
            assert {entry["direction"] for entry in seen} == {"in", "out"}
            a.post("/sneak")
            b.line("[bus] no handler for '_noted'")
            assert b.get("/look/secret")["result"] == -1
    assert a.lines[-1].endswith(" info: stopping"), a.lines


def test_the_bus_line_follows_the_banner(tmp_path: Path) -> None:
    with node(tmp_path) as alone:
        lines = [line.partition(" info: ")[2] for line in alone.lines]
        assert lines[lines.index("---") + 1] == f"bus: listening on :{alone.bus_port}"
        assert alone.stop() == 0


@pytest.mark.usefixtures("own_network")
def test_without_protection_other_machines_do_not_reach_the_bus(tmp_path: Path) -> None:
    with node(tmp_path, "--host", "0.0.0.0") as exposed:
        line = exposed.line("bus: listening")
        assert line.endswith(" loopback only: no secret or TLS is configured")


@pytest.mark.usefixtures("own_network")
def test_a_secret_admits_authenticated_peers(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("a long enough secret of this test\n")
    options = ("--host", "0.0.0.0", "--cluster-secret-file", str(secret))
    with node(tmp_path, *options) as safe:
        assert safe.line("bus: listening") == f"bus: listening on :{safe.bus_port}"
        address = safe.bus
        refused = run_soma("bus", "tail", address)
        expected = f"error: cannot watch {address}: refused: not authenticated\n"
        assert refused == (1, "", expected)
        safe.line("bus: rejected 127.0.0.1: the peer does not know the cluster secret")
        with watcher(address, "--secret-file", str(secret), stdout=subprocess.DEVNULL) as tail:
            tail.line("watching ")


@pytest.mark.usefixtures("own_network")
def test_a_node_with_seeds_does_not_start_unprotected(tmp_path: Path) -> None:
    scaled = PROGRAM.replace("memory", "scale { replicas: 3 consistency: eventual }\n    memory")
    (tmp_path / "app.cell").write_text(scaled)
    words = ["serve", "app.cell", "-p", "0", "--host", "0.0.0.0"]
    words += ["--join", "127.0.0.1:9000"]
    done = run_soma(*words, cwd=tmp_path)
    assert done.code == 1
    assert "error: the bus on 0.0.0.0 would accept unauthenticated connections" in done.err
