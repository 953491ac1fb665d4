"""The HTTP server in a cluster: errors, causal tokens, readiness and the member list."""

import json
from typing import Any

import pytest
import trio
import trio.testing

from somart import App, SomaError
from somart.cluster.log_messages import (
    HOUR_MS,
    ClockSkewLogger,
    ClusterEventLogger,
    ReadinessLogger,
)
from somart.cluster.membership.member_table import (
    MemberJoined,
    MemberReturned,
    MemberSuspected,
    SuspicionRefuted,
    first_record,
)
from somart.core.base.dashboard_token import TOKEN_HEADER, dashboard_token
from somart.core.errors import CONFLICT, NO_QUORUM, REQUIRE_FAILED, TYPE, UNAVAILABLE, UNKNOWN
from somart.core.http.messages.message import Request, Response
from somart.core.http.routes.response_builder import error_reply
from somart.core.http.servers.application import SiteOptions
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from tests.runtime.http.serve_cells import PROGRAM, run, serving
from tests.support.exchanges import respond


@pytest.mark.parametrize(
    ("kind", "status", "definite"),
    [
        (CONFLICT, 409, True),
        (NO_QUORUM, 503, True),
        (UNAVAILABLE, 503, True),
        (UNKNOWN, 504, False),
    ],
)
def test_cluster_errors_report_whether_they_are_definite(
    kind: str, status: int, definite: bool
) -> None:
    response = error_reply(SomaError('no "quorum"', kind))
    assert response.status == status
    assert json.loads(response.body) == {"error": 'no "quorum"', "definite": definite}
    assert (("Retry-After", "1") in response.headers) == (status == 503)


def test_the_program_rejects_or_fails() -> None:
    for kind, status in ((REQUIRE_FAILED, 409), (TYPE, 500)):
        response = error_reply(SomaError("no", kind))
        assert (response.status, response.body) == (status, b'{"error": "no"}')


class Standing:
    """A configurable stub for a node of a causal cluster."""

    causal = True

    def __init__(self) -> None:
        self.reason = ""
        self.asked: list[str] = []
        self.failure: SomaError | None = None
        self.group: dict[str, object] = {}
        self.members: list[dict[str, Any]] = [
            {"id": "<n1>", "status": "alive", "address": "h:2", "http": "h:0", "share": 0.5},
            {"id": "n2", "status": "dead", "address": "g:2", "outbox": 3, "lag_ms": 17},
        ]

    def unready(self) -> str:
        return self.reason

    def token(self) -> str:
        return "seen-so-much"

    async def seen(self, token: str) -> None:
        self.asked.append(token)
        if self.failure is not None:
            raise self.failure

    def status(self) -> dict[str, object]:
        found = {"node": "<n1>", "leader": None, "phase": "partitioned", "members": self.members}
        return found | self.group


def answer(node: Standing, *, local: bool = True, path: str, **headers: str) -> Response:
    async def ask() -> Response:
        with App(PROGRAM) as app:
            cell = PROGRAM.cells[0]
            site = Site(app, cell, SiteOptions(), ServerLog(requests=False), node=node)
            site.open()
            named = {k.replace("_", "-").encode(): v.encode() for k, v in headers.items()}
            return await respond(site, Request("GET", path, named), local)

    return trio.run(ask)


def test_responses_carry_a_causal_token_and_requests_wait_for_it() -> None:
    node = Standing()
    response = answer(node, path="/add/1/2", soma_token="mine")
    assert response.body == b'{"result": 3}'
    assert ("Soma-Token", "seen-so-much") in response.headers
    assert node.asked == ["mine"]
    node.failure = SomaError("not yet", UNAVAILABLE)
    assert answer(node, path="/add/1/2", soma_token="mine").status == 503
    node.failure = SomaError("cluster: the token is not valid for this cluster", "ClusterError")
    assert answer(node, path="/add/1/2", soma_token="mine").status == 400


def test_readiness_reports_its_reason() -> None:
    node = Standing()
    assert answer(node, path="/__soma/ready").status == 200
    node.reason = "joining: fetching its data"
    response = answer(node, path="/__soma/ready")
    assert response.status == 503
    assert json.loads(response.body)["reason"] == node.reason


def test_cluster_status_is_shown_to_local_clients() -> None:
    node = Standing()
    token = {TOKEN_HEADER.lower(): dashboard_token()}
    assert answer(node, path="/__soma/cluster", local=False).status == 403
    shown = json.loads(answer(node, path="/__soma/cluster", **token).body)
    assert [member["status"] for member in shown["members"]] == ["alive", "dead"]
    state = json.loads(answer(node, path="/__soma/state", **token).body)
    assert [member["status"] for member in state["nodes"]] == ["alive", "dead"]
    assert state["verdict"]["level"] == "warn"
    assert [item["node"] for item in state["attention"]] == [state["nodes"][1]["id"]]


def test_the_log_reports_joins_and_node_status() -> None:
    lines: list[str] = []
    view: list[tuple[int, str] | None] = [None]
    announcer = ClusterEventLogger("n1", lambda: view[0], lines.append)
    announcer.changed(MemberSuspected("n2"))
    view[0] = (1, "n1")
    announcer.log_cluster_view()
    assert lines == ["warning: cluster: node 'n2' is not responding"]
    announcer.begin()
    member = first_record("n2", "h:2", "h:0", founder=False)
    announcer.changed(SuspicionRefuted("n2"))
    view[0] = (2, "n1")
    announcer.changed(MemberJoined(member))
    view[0] = (2, "n2")
    announcer.changed(MemberReturned(member))
    assert lines[1:] == [
        "cluster: node 'n1' (1 nodes, leader: yes)",
        "cluster: node 'n2' is responding again",
        "cluster: node 'n2' joined (h:2)",
        "cluster: node 'n1' (2 nodes, leader: yes)",
        "cluster: node 'n2' is back (h:2)",
        "cluster: node 'n1' (2 nodes, leader: no)",
    ]


def test_the_log_reports_why_a_node_is_not_ready_for_long() -> None:
    readiness = ReadinessLogger()
    reasons = [
        (1_000, "catching up"),
        (3_000, ""),  # too brief to be logged
        (4_000, "no leader"),
        (8_000, "no leader"),
        (9_000, "no leader"),
        (10_000, "no leader"),
        (11_000, "catching up"),  # flapping
        (69_000, "catching up"),
        (70_000, ""),
        (71_000, ""),
    ]
    said = {now: line for now, reason in reasons if (line := readiness.line_to_log(reason, now))}
    assert said == {
        9_000: "warning: cluster: this node is not ready: no leader",
        69_000: "warning: cluster: this node is not ready: catching up",
        70_000: "cluster: this node is ready again",
    }


def test_clock_skew_is_logged_once_an_hour() -> None:
    stamps = ClockSkewLogger()
    assert not stamps.line_to_log(0, 1)
    assert "reject its writes for 7200 s" in stamps.line_to_log(7_200_000, 2)
    assert not stamps.line_to_log(7_100_000, 100_002)
    assert stamps.line_to_log(3_600_000, 2 + HOUR_MS)


def test_connections_accepted_before_shutdown_are_served() -> None:
    """Otherwise the client could not know whether its request took effect."""

    async def test() -> None:
        async with serving() as server:
            await server.client().json("GET", "/add/1/1")
            waiting, silent = server.client(), server.client()
            server.server.stop()  # before they are accepted
            await waiting.send(b"GET /add/1/2 HTTP/1.1\r\nHost: here\r\n\r\n")
            status, headers, body = await waiting.answer()
            assert (status, body) == (200, b'{"result": 3}')
            assert headers["connection"] == "close"
            assert await silent.ended() == b""

    run(test)


def test_a_connected_client_may_still_send_a_request_during_shutdown() -> None:
    async def test() -> None:
        async with serving() as server:
            fresh, silent = server.client(), server.client()
            await trio.testing.wait_all_tasks_blocked()  # both have been accepted
            server.server.stop()
            await fresh.send(b"GET /add/1/2 HTT")
            await trio.sleep(2.0)
            await fresh.send(b"P/1.1\r\nHost: here\r\n\r\n")
            status, headers, body = await fresh.answer()
            assert (status, body, headers["connection"]) == (200, b'{"result": 3}', "close")
            assert await silent.ended() == b""

    run(test)
