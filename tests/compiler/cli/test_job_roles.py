"""`--role`, `--pause-jobs`, and the commands that pause, resume and drop jobs."""

import json

import pytest

from somac.cli import run_command
from somart.core.node.options import make_parser, options_of
from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.waiting import wait_until

PROGRAM = """
cell Desk {
    memory { notes: List<String> [persistent] }
    on submit(name: String) { later note(name) }
    on note(name: String) { notes.append(name) }
    on noted() { notes.list }
    on ws(message: String) { message }
}
"""


@pytest.fixture
def serve(tmp_path, capsys):
    """Yield a function that starts a node, and returns it with a runner of `soma calls`."""
    (tmp_path / "desk.cell").write_text(PROGRAM)
    started = []

    def start(*options):
        command = [*SOMA, "serve", "desk.cell", *options]
        started.append(server := Server(command, tmp_path, tmp_path / "data"))
        address = server.bus

        def calls(command, *words):
            code = run_command(["calls", command, address, *words])
            return code, "".join(capsys.readouterr())

        return server, calls

    yield start
    for server in started:
        if server.process.poll() is None:
            server.kill()


def switch_of(*words):
    parser = make_parser()
    switch = options_of(parser, parser.parse_args(words)).jobs
    return switch.role, switch.paused


def test_options_override_the_environment(monkeypatch):
    assert switch_of() == ("all", False)
    monkeypatch.setenv("SOMA_ROLE", "web")
    monkeypatch.setenv("SOMA_PAUSE_JOBS", "1")
    assert switch_of() == ("web", True)
    assert switch_of("--role", "jobs") == ("jobs", True)


@pytest.mark.parametrize("name", ["SOMA_ROLE", "SOMA_PAUSE_JOBS"])
def test_an_invalid_variable_is_a_usage_error(monkeypatch, capsys, name):
    monkeypatch.setenv(name, "worker")
    with pytest.raises(SystemExit, match="2"):
        switch_of()
    assert f"{name} must be" in capsys.readouterr().err


@pytest.mark.slow
def test_a_paused_node_lets_an_operator_drop_a_job(serve):
    server, calls = serve("--pause-jobs")
    for name in ("poison", "good"):
        server.call(f"/submit/{name}", method="POST")
    assert "jobs are paused" in server.log
    assert "jobs are paused" in calls("list")[1]
    keys = {call["call"]: call["key"] for call in json.loads(calls("list", "--json")[1])["calls"]}
    assert calls("drop", "--all")[0] == calls("drop", "unknown")[0] == 1
    assert calls("drop", keys["Desk.note(poison)"]) == (0, "1 call dropped\n")
    assert calls("resume") == (0, "this node runs jobs\n")
    assert wait_until(lambda: server.call("/noted")) == ["good"]
    assert calls("pause")[0] == 0
    assert json.loads(calls("list", "--json")[1])["paused"]


@pytest.mark.slow
def test_a_web_node_only_enqueues_and_a_job_node_only_runs(serve):
    server, calls = serve("--role", "web")
    server.call("/submit/a", method="POST")
    assert "no node runs the jobs that 'Desk' enqueues" in server.log
    assert calls("resume")[0] == 1
    assert "1 pending\nthis node runs no jobs" in calls("list")[1]
    assert server.stop() == 0

    server, calls = serve("--role", "jobs")
    wait_until(lambda: "0 pending" in calls("list")[1])
    for path in ("/noted", "/noted", "/openapi.json", "/__somata"):
        status, body = server.call(path)
        assert (status, "only runs jobs" in body["error"]) == (503, True)
    assert server.call("/__soma/ready") == {"status": "ready"}
    assert "websocket" not in server.log
