"""Two real nodes on one database: what is done through one is seen through the other."""

import http.client
import json
import socket
from contextlib import closing

import psycopg
import pytest
from wsproto import ConnectionType, WSConnection, events

from somac.cli import run_command
from somart.core.base import limits
from tests.support.nodes import ServedNode
from tests.support.postgres import PASSWORD
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def url(postgres_server):
    with postgres_server.database() as found:
        yield found


@pytest.fixture(scope="module")
def nodes(url, tmp_path_factory):
    folder = tmp_path_factory.mktemp("nodes")
    with ServedNode(folder, "a", url) as leader:
        leader.wait_ready()
        with ServedNode(folder, "b", url) as follower:
            yield leader, follower.wait_ready()


def login(node, name):
    cookie = node.request("POST", "/login", {"name": name})[2]["Set-Cookie"]
    return {"Cookie": cookie.partition(";")[0], "Sec-Fetch-Site": "same-origin"}


def test_nodes_share_memory_and_store_nothing_on_disk(nodes):
    a, b = nodes
    a.call("place", id="shared", amount=5)
    assert b.call("status", id="shared") == "unpaid"
    for node in nodes:
        assert not list(node.directory.iterdir())
        assert "database: postgresql://127.0.0.1:" in node.log
        assert PASSWORD not in node.log + json.dumps(node.get("/__soma/cluster"))


def test_a_retry_on_another_node_is_replayed(nodes):
    order, key = {"id": "once", "amount": 1}, {"Idempotency-Key": "k1"}
    first, second = (node.request("POST", "/place", order, key) for node in nodes)
    assert first[:2] == second[:2]
    assert second[2]["Idempotent-Replayed"] == "true"


def test_a_session_is_valid_and_is_revoked_on_every_node(nodes):
    a, b = nodes
    session = login(a, "ann")
    assert b.request("GET", "/me", headers=session)[0] == 200
    keyed = {**session, "Idempotency-Key": "k2"}
    assert b.request("POST", "/draft", {"id": "d"}, keyed)[0] == 200
    assert a.request("POST", "/logout", {}, session)[0] == 200
    assert b.request("GET", "/me", headers=session)[0] == 401
    pause = {"do": "pause", "cell": "Storefront", "kind": "timer", "what": "every 200ms"}
    assert b.request("POST", "/__soma/act", pause, session)[0] == 401


def test_events_reach_a_stream_on_another_node_until_its_session_is_revoked(nodes):
    a, b = nodes
    session = login(a, "bob")
    with closing(http.client.HTTPConnection("127.0.0.1", b.port, timeout=30)) as connection:
        connection.request("GET", "/changes", headers=session)
        stream = connection.getresponse()
        assert b"event: connected\n" in iter(stream.readline, b"")
        a.call("place", id="seen", amount=1)
        assert b"data: seen\n" in iter(stream.readline, b"")
        a.request("POST", "/logout", {}, session)
        a.call("place", id="unseen", amount=1)
        assert b"unseen" not in stream.read()


def test_a_websocket_gets_events_of_another_node_until_its_session_is_revoked(nodes):
    a, b = nodes
    session = login(a, "cy")
    port = int(b.wait_for_log(r"ws://localhost:(\d+)")[1])
    client = WSConnection(ConnectionType.CLIENT)
    with socket.create_connection(("127.0.0.1", port), timeout=30) as pipe:

        def receive():
            while (event := next(client.events(), None)) is None:
                client.receive_data(pipe.recv(4096) or None)
            return event

        headers = [(name.encode(), value.encode()) for name, value in session.items()]
        pipe.sendall(client.send(events.Request("localhost", "/", extra_headers=headers)))
        assert isinstance(receive(), events.AcceptConnection)
        pipe.sendall(client.send(events.TextMessage("hello")))
        while receive().data != "hello":  # an earlier test's event may still be on its way
            pass
        a.call("place", id="pushed", amount=1)
        while json.loads(receive().data) != {"event": "placed", "data": "pushed"}:
            pass
        a.request("POST", "/logout", {}, session)
        pipe.sendall(client.send(events.TextMessage("again")))
        assert receive().code == 1008


def test_one_node_runs_a_job_and_the_leader_runs_state_timeouts(nodes):
    a, b = nodes
    b.call("place", id="job", amount=1)
    b.call("ship", id="job")
    b.call("hold", id="late")
    wait_until(lambda: b.call("count", name="shipped job") == 1, "the job has run")
    wait_until(lambda: b.call("status", id="late") == "expired", "the timeout has run")
    has_run = 'handler="_ship",result="ok"} 1'
    assert sum(has_run in node.get("/__soma/metrics") for node in (a, b)) == 1
    queue = {"cell": "Storefront", "what": "Storefront._ship"}
    wait_until(lambda: queue in b.get("/__soma/state")["queues"], "the follower offers a pause")


def test_a_failing_timer_runs_once_per_due_time_and_shows_on_every_dashboard(nodes, url):
    a, b = nodes

    def alerts():
        return [one for one in b.get("/__soma/state")["attention"] if one["kind"] == "timer"]

    (alert,) = wait_until(alerts, "the follower shows the leader's error")
    assert (alert["handler"], alert["nodes"]) == ("every 300ms", ["a"])
    failures = a.log.count("tick error")
    with psycopg.connect(url) as connection:
        ((age,),) = connection.execute("select soma.now() - epoch from soma.lease")
    assert 1 <= failures <= age // 300 + 1
    assert a.call("count", name="never") == 0


def test_an_operator_pauses_a_timer_through_a_follower(nodes):
    a, b = nodes
    session = login(b, "op")
    action = {"cell": "Storefront", "kind": "timer", "what": "every 200ms"}
    assert b.request("POST", "/__soma/act", {"do": "pause", **action}, session)[0] == 200
    ticks = a.call("count", name="ticks")
    failures = a.log.count("tick error")
    wait_until(lambda: a.log.count("tick error") >= failures + 2, "the other timer has run twice")
    assert a.call("count", name="ticks") == ticks
    assert b.request("POST", "/__soma/act", {"do": "resume", **action}, session)[0] == 200
    wait_until(lambda: a.call("count", name="ticks") > ticks, "the timer runs again")


def test_the_dashboard_and_the_metrics_show_entities(nodes):
    a, b = nodes
    for number in range(7):
        a.call("place", id=f"p{number}", amount=1)
        a.call("pay", id=f"p{number}")
    a.call("place", id="open", amount=1)
    a.call("draft", id="drafted")

    def states():
        (machine,) = b.get("/__soma/state")["lifecycles"]
        return {state["name"]: state for state in machine["states"]}

    wait_until(lambda: states()["paid"]["count"] == 7 and "usual" in states()["unpaid"], "counted")
    assert 'state="paid"} 7' in b.get("/__soma/metrics")
    (paid,) = b.get("/__soma/entity/p3")["found"]
    assert [(step["state"], step["node"]) for step in paid["history"]] == [
        ("unpaid", "a"),
        ("paid", "a"),
    ]
    assert b.get("/__soma/entity/drafted")["found"][0]["state"] == "new"
    assert b.get("/__soma/entity/unknown")["found"] == []
    assert "Storefront" in b.get("/__soma/")


def test_cluster_commands_work_over_http(nodes, capsys):
    a, b = nodes
    assert run_command(["cluster", "status", b.address]) == 0
    shown = capsys.readouterr().out
    assert shown.startswith("2 nodes on postgresql://127.0.0.1:")
    assert "leader a, term 1" in shown
    assert f"localhost:{a.port}" in shown
    for command in ("leave", "recover"):
        assert run_command(["cluster", command, b.address]) == 1
        assert "does not apply to nodes on PostgreSQL" in capsys.readouterr().err
    assert run_command(["bus", "tail", b.address]) == 1
    assert "has no bus" in capsys.readouterr().err


def test_job_commands_need_the_database_to_change_anything(nodes, url, capsys):
    a, b = nodes
    for name in ("retried", "dropped"):
        a.call("ship", id=name)

    def dead_letters():
        assert run_command(["calls", "list", b.address, "--json"]) == 0
        calls = json.loads(capsys.readouterr().out)["calls"]
        return {one["call"]: one["key"] for one in calls if one["state"] == "stopped"}

    wait_until(lambda: len(dead_letters()) == 2, "both jobs have failed")
    assert 'soma_stored_calls{state="stopped"} 2' in b.get("/__soma/metrics")
    assert run_command(["calls", "drop", b.address, "--all"]) == 1
    assert "--database URL" in capsys.readouterr().err
    forged = {"Soma-Signature": f"{b.get('/__soma/state')['now']} {'0' * 64}"}
    assert b.request("POST", "/__soma/command", {"name": "drop calls"}, forged)[0] == 403

    key = dead_letters()["Storefront._ship(dropped)"]
    assert run_command(["calls", "drop", b.address, key, "--database", url]) == 0
    a.call("place", id="retried", amount=1)
    assert run_command(["calls", "retry", b.address, "--all", "--database", url]) == 0
    assert capsys.readouterr().out == "1 call dropped\n1 call tried again\n"
    wait_until(lambda: b.call("count", name="shipped retried") == 1, "the job has run")


def test_calls_on_uncached_rows_run_once_also_when_they_run_inline(tmp_path, database_url):
    program = tmp_path / "bank.cell"
    program.write_text("""cell Bank {
        memory { accounts: Map<String, Int> [persistent] }
        scale { replicas: 1 }
        on move(a: Int, b: Int) {
            print("run")
            accounts.set("{a}", (accounts.get("{a}") ?? 0) - 1)
            accounts.set("{b}", (accounts.get("{b}") ?? 0) + 1)
        }
        on balances() { accounts.values }
    }""")
    calls = 3 * limits.NEAR_RUNS
    with ServedNode(tmp_path, "a", database_url, program=program) as node:
        node.wait_ready()
        for number in range(calls):
            node.call("move", a=number, b=1000 + number)
        assert sorted(node.call("balances")) == [-1] * calls + [1] * calls
        node.process.terminate()
        node.process.wait(60)
        assert node.log.count("run\n") == calls
