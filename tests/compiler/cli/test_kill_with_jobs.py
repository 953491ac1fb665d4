"""Jobs in a process that is killed: none is lost, and none runs without having been committed."""

import json
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from somac.cli import run_command
from tests.compiler.cli.provider import Provider
from tests.compiler.cli.provider import provider as providing
from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.waiting import wait_until

SHOP = """
cell Shop {
    memory { receipts: Map<String, List> [persistent] }
    state order { initial: new  new -> paying -> paid  paying -> refused }
    on pay(id: String) {
        transition(id, "paying")
        later charge(id) [pause 100ms..200ms]
        require id != "nobody" else "Nobody"
    }
    on pay_once(id: String) {
        transition(id, "paying")
        later charge(id) [tries 1]
    }
    on charge(id: String) [outside] {
        http_request("POST", "URL", { json: { id, key: call_key() } })
    }
    on charge_done(id: String, answer: Map) {
        if answer.body.refused { transition(id, "refused") } else { transition(id, "paid") }
        receipts.set(id, push(receipts.get(id) ?? [], answer.body.receipt ?? "none"))
    }
    on order(id: String) { { status: get_status(id), receipts: receipts.get(id) } }
    on ended() { receipts.len }
    on ping() { "pong" }
}
"""


@pytest.fixture
def provider() -> Iterator[Provider]:
    with providing() as found:
        yield found


@pytest.fixture
def start(tmp_path: Path, provider: Provider) -> Iterator[Callable[[], Server]]:
    """Yield a function that starts the shop on the same data. Stop all servers afterwards."""
    (tmp_path / "shop.cell").write_text(SHOP.replace("URL", provider.url))
    started: list[Server] = []

    def start_server() -> Server:
        command = [*SOMA, "serve", "shop.cell"]
        started.append(Server(command, tmp_path, tmp_path / "data"))
        return started[-1]

    yield start_server
    for server in started:
        if server.process.poll() is None:
            server.kill()


@pytest.mark.slow
def test_a_job_interrupted_by_a_crash_is_retried_with_the_same_key(
    start: Callable[[], Server], provider: Provider
) -> None:
    provider.open.clear()
    server = start()
    server.call("/pay/a", method="POST")
    provider.wait_asked(1)
    server.kill()
    provider.open.set()
    server = start()
    wait_until(lambda: server.call("/order/a")["status"] == "paid")
    assert server.call("/order/a") == {"status": "paid", "receipts": ["a"]}
    first, second = provider.asked
    assert first == second


@pytest.mark.slow
def test_each_order_completes_once_despite_crashes(
    start: Callable[[], Server], provider: Provider
) -> None:
    """The provider is slow and loses each first response, whether or not it charged."""
    provider.seconds, provider.faulty = 0.05, True
    server, good, broke = start(), [], []
    for life in range(3):
        good += (fresh := [f"{life}-{number}" for number in range(16)])
        broke += (poor := [f"broke{life}-{number}" for number in range(4)])
        for order in fresh + poor:
            server.call(f"/pay/{order}", method="POST")
        assert server.call("/pay/nobody", method="POST")[0] == 409
        provider.wait_asked(20 * life + 1)
        server.kill()
        server = start()
    wait_until(lambda: server.call("/ended") == {"result": 60})
    assert Counter(provider.charged.values()) == Counter(good)
    for order in good:
        assert server.call(f"/order/{order}") == {"status": "paid", "receipts": [order]}
    for order in broke:
        assert server.call(f"/order/{order}") == {"status": "refused", "receipts": ["none"]}


@pytest.mark.slow
def test_cell_responds_while_200_jobs_wait_for_a_provider(
    start: Callable[[], Server], provider: Provider
) -> None:
    provider.open.clear()
    server = start()
    for number in range(200):
        server.call(f"/pay/{number}", method="POST")
    provider.wait_asked(200)
    assert server.call("/ping") == {"result": "pong"}
    provider.open.set()
    wait_until(lambda: server.call("/ended") == {"result": 200})
    assert len(provider.asked) == 200


@pytest.mark.slow
def test_shutdown_waits_for_running_jobs(start: Callable[[], Server], provider: Provider) -> None:
    provider.seconds = 0.5
    server = start()
    server.call("/pay/a", method="POST")
    provider.wait_asked(1)
    assert server.stop() == 0
    assert start().call("/order/a")["status"] == "paid"
    assert len(provider.asked) == 1


@pytest.mark.slow
def test_an_operator_retries_a_dead_letter_job(
    start: Callable[[], Server], provider: Provider, capsys: pytest.CaptureFixture[str]
) -> None:
    provider.faulty = True
    server = start()
    address = server.bus
    server.call("/pay_once/a", method="POST")
    server.call("/pay_once/b", method="POST")

    def calls(*words: str) -> str:
        code = run_command(["calls", words[0], address, *words[1:]])
        return f"{code} {capsys.readouterr().out}"

    wait_until(lambda: calls("list").startswith("0 2 in the dead-letter queue, 0 pending"))
    found = {call["call"]: call for call in json.loads(calls("list", "--json")[2:])["calls"]}
    call = found["Shop.charge(a)"]
    assert (call["state"], call["tried"]) == ("stopped", 1)
    assert "status code 503" in call["error"]
    assert calls("retry", call["key"]) == "0 1 call tried again\n"
    wait_until(lambda: server.call("/order/a")["status"] == "paid")
    assert server.call("/order/b")["status"] == "paying"
    assert calls("drop", "--all") == "0 1 call dropped\n"
    assert calls("list") == "0 0 in the dead-letter queue, 0 pending\n"
    assert calls("retry") == "2 "


@pytest.mark.slow
def test_job_handlers_are_not_reachable_by_clients(start: Callable[[], Server]) -> None:
    server = start()
    status, answer = server.call("/charge_done/a", {"answer": {}})
    assert status == 404
    assert answer["available"] == ["pay, pay_once, order, ended, ping"]
    assert server.call("/signal/charge", {"id": "a"})[0] != 200
