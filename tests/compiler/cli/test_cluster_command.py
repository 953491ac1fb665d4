"""`soma cluster` against wrong addresses and against a standalone node."""

import errno
import io
import json
import sys
from pathlib import Path
from typing import Any

import pytest

from somac.cli import run_command
from somart.core.protocols.wire.handshake import Hello
from somart.core.protocols.wire.messages import Traffic
from somart.operator_commands import bus_client
from somart.operator_commands.cluster import health_summary
from somart.operator_commands.terminal import BROKEN_PIPE
from tests.support.commands import SOMA
from tests.support.nodes import Node

PROGRAM = "cell Hello { on greet() { 1 } }"


@pytest.mark.slow
@pytest.mark.parametrize("words", [("status", "nowhere"), ("leave", "h:99999")])
def test_usage_errors(words: tuple[str, ...], capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["cluster", *words]) == 2
    assert "is not a valid address: expected HOST:PORT" in capsys.readouterr().err


@pytest.mark.slow
def test_incomplete_tls_options_are_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["cluster", "status", "localhost:9", "--tls-cert", "x.pem"]) == 2
    assert "TLS needs all of" in capsys.readouterr().err


@pytest.mark.parametrize("words", [("bus", "tail", "h:1"), ("cluster", "status", "h:1")])
def test_a_secret_that_cannot_be_read_is_a_usage_error(
    words: tuple[str, ...], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "no-such"
    assert run_command([*words, "--secret-file", str(file)]) == 2
    assert capsys.readouterr().err == (
        f"error: --secret-file: cannot read '{file}': No such file or directory"
        " (pass the same file as the nodes' --cluster-secret-file)\n"
    )


class Readerless(io.StringIO):
    """An output stream whose reader has gone away."""

    def flush(self) -> None:
        raise BrokenPipeError(errno.EPIPE, "Broken pipe")


def test_tail_exits_silently_on_a_broken_pipe(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    class Chatty:
        peer = Hello("node", "n1")
        reason = ""

        async def run(self, receive: Any) -> None:
            monkeypatch.setattr(sys, "stdout", Readerless())
            await receive([(Traffic(0, "out", "n2", "EVENT x", 1, "x", 0), 1)])

    async def dial(*_: object) -> Any:
        return Chatty()

    monkeypatch.setattr(bus_client, "_dial", dial)
    assert run_command(["bus", "tail", "localhost:1"]) == BROKEN_PIPE
    assert capsys.readouterr().err == "watching n1\n"


@pytest.mark.slow
def test_an_unreachable_node(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command(["cluster", "remove", "127.0.0.1:9", "n1"]) == 1
    assert "cannot command 127.0.0.1:9: Connection refused" in capsys.readouterr().err


@pytest.mark.slow
def test_a_node_without_a_cluster_is_its_only_member(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "hello.cell").write_text(PROGRAM, encoding="utf-8")
    command = [*SOMA, "serve", "hello.cell", "-p", "0", "--quiet"]
    with Node(command, cwd=tmp_path) as node:
        address = f"localhost:{node.bus_port}"
        assert run_command(["cluster", "status", address, "--json"]) == 0
        status = json.loads(capsys.readouterr().out)
        assert [member["status"] for member in status["members"]] == ["alive"]
        assert status["phase"] == "single"
        assert run_command(["cluster", "status", address]) == 0
        assert f"{address}  ready" in capsys.readouterr().out
        assert run_command(["cluster", "leave", address]) == 1
        assert "not part of a cluster" in capsys.readouterr().err


def seen(alive: int, voters: int, leader: str | None = "n1") -> dict[str, Any]:
    members = [{"status": "alive" if i < alive else "dead"} for i in range(max(voters, 3))]
    spare = max(0, alive - (voters // 2 + 1))
    consensus = {"present": alive, "voters": ["n"] * voters, "tolerates": spare}
    return {"members": members, "leader": leader, "consensus": consensus if voters else None}


@pytest.mark.parametrize(
    ("status", "said"),
    [
        (seen(1, 3), "1 of 3: rejecting writes, no quorum"),
        (seen(2, 3), "2 of 3: accepting writes, no more may fail"),
        (seen(3, 3, None), "3 of 3: rejecting writes until a leader is elected"),
        (seen(5, 5), "5 of 5: accepting writes, 2 more may fail"),
        (seen(2, 0), "2 of 3: accepting writes; unavailable nodes will catch up"),
    ],
)
def test_status_starts_with_a_health_summary(status: dict[str, Any], said: str) -> None:
    assert health_summary(status) == said
