"""Contended calls run on their owner, once, whatever happens to the link."""

import json
from functools import cache
from itertools import product
from random import Random
from time import monotonic

import pytest
import trio

from somart import SomaError
from somart.core.bus.channel import Channel, LinkError, dial
from somart.core.executor.call_queue import Permit
from somart.core.http.messages.message import Request
from somart.core.node.options import peer_address_of
from somart.core.protocols.ring_hash import hash64
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.handshake import Hello
from somart.core.protocols.wire.transport_security import BusSecurity
from somart.postgres.peers import outgoing
from somart.postgres.peers.contention import HOT_SECONDS, Affinity, Contention, Loss, slot_owners
from somart.postgres.peers.forwarder import Forwarder
from somart.postgres.peers.incoming import ForwardedRequest
from somart.postgres.store.receipts import Receipts
from tests.backends.postgres.linked_nodes import post, remote_shop, result, two_nodes
from tests.support.exchanges import respond
from tests.support.postgres import PostgresServer, needs_postgres
from tests.support.programs import compile_text
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, needs_postgres]

SOURCE = """cell App {
    memory {
        shops: Map<String, Int> [persistent]
        stock: Map<String, Int> [persistent]
        tickets: Map<String, Map> [persistent]
        own: Map<String, Int> [ephemeral, local]
    }
    scale { replicas: 2, SHARD consistency: strong }
    on _bump(name: String) {
        shops.set(name, (shops.get(name) ?? 0) + 1)
        shops.get(name)
    }
    on order(skus: List<String>, shop: String) {
        let number = _bump(shop)
        for sku in skus { stock.set(sku, (stock.get(sku) ?? 0) - 1) }
        number
    }
    on sell(shop: String) { _bump(shop) }
    on sold(shop: String) { shops.get(shop) ?? 0 }
    on login(shop: String) { sign_in("ada")  _bump(shop) }
    on logout() [user] { sign_out() }
    on who(req: Request, shop: String) [user] { [req.user, req.ip, _bump(shop)] }
    on large(shop: String) { [_bump(shop), range(0, 60000)] }
    on refuse(shop: String) { require _bump(shop) < 0 else 418 "no" }
    on nested(sale: Map) { _bump("shop:{sale.shop}/{sale.day}") }
    on total() { _bump("total") }
    on take_first(queue: String) { tickets.values |> filter(t => t.queue == queue) |> first() }
    on remember(shop: String) { own.set(shop, _bump(shop)) }
    on indirect(shop: String) { remember(shop) }
    on notify(shop: String, url: String) { http_request("POST", url, { json: _bump(shop) }) }
}"""


@cache
def program(sharded=False):
    return compile_text(SOURCE.replace("SHARD", "shard: shops," if sharded else ""))


@pytest.fixture(scope="module")
def server():
    with PostgresServer() as started:
        yield started


@pytest.fixture
def on_two_nodes(server, monkeypatch):
    return two_nodes(server, monkeypatch, program)


@pytest.mark.parametrize("shops", [1, 1000], ids=["an argument names the row", "none does"])
def test_contended_calls_run_about_once(on_two_nodes, shops):
    rng, numbers = Random(1), {}

    async def client(site):
        for _ in range(12):
            shop, skus = str(rng.randrange(shops)), [*map(str, rng.sample(range(60), 8))]
            number = await result(site, "/order", {"shop": shop, "skus": skus})
            numbers.setdefault(shop, []).append(number)

    async def test(*sites):
        for _ in range(2):  # the nodes adapt in the first round
            before = sum(site.app.call_metrics.reruns.total() for site in sites)
            async with trio.open_nursery() as nursery:
                for site in sites * 8:
                    nursery.start_soon(client, site)
        assert sum(site.app.call_metrics.reruns.total() for site in sites) - before < 0.3 * 192
        assert sum(site.calls.forwarding._results["answered"] for site in sites) >= 90
        assert any(site.calls.forwarding._received["hint"] for site in sites)

    on_two_nodes(test)
    assert all(sorted(some) == [*range(1, len(some) + 1)] for some in numbers.values())


@pytest.mark.parametrize("databases", [1, 3])
def test_a_call_takes_effect_once_if_its_link_fails(on_two_nodes, monkeypatch, databases):
    serve, resumed, late = ForwardedRequest.serve, trio.Event(), []

    async def lose_response(request):
        reply = await serve(request)
        request.link.close("lost")
        return reply

    async def pause(request):
        request.link.send = lambda _message: None
        await resumed.wait()
        request.link.is_open = True  # as in a partition: only the fence can stop it
        late.append(await serve(request))

    async def fail(*_):
        raise SomaError("the database is down")

    async def test(first, second):
        monkeypatch.setattr(ForwardedRequest, "serve", lose_response)
        for prefix in "abcd":
            shop = await remote_shop(first, prefix)
            response = await post(first, f"/login/{shop}")
            assert (response.body, response.headers[0][0]) == (b'{"result": 1}', "Set-Cookie")
            assert await result(first, f"/sold/{shop}") == 1
        assert not second.app.engine.status().get("cross_shard_commits")

        with monkeypatch.context() as patch:
            patch.setattr(outgoing, "PING_SECONDS", 0.01)
            patch.setattr(ForwardedRequest, "serve", pause)
            shop = await remote_shop(first)
            assert await result(first, f"/sell/{shop}") == 1
        resumed.set()
        await until(lambda: late)
        assert await result(second, f"/sold/{shop}") == 1

        monkeypatch.setattr(Receipts, "fence", fail)
        response = await post(first, f"/sell/{await remote_shop(first)}")
        assert (response.status, json.loads(response.body)["definite"]) == (504, False)
        assert await result(second, f"/sold/{shop}") == 2
        assert +first.calls.forwarding._results == {"recovered": 4, "fenced": 1, "unknown": 1}

    on_two_nodes(test, databases)


def test_a_forwarded_call_behaves_like_a_local_one(on_two_nodes, monkeypatch):
    serve, send, served, wire = ForwardedRequest.serve, Channel.post, [], []
    monkeypatch.setattr(ForwardedRequest, "serve", lambda r: served.append(r._exchange) or serve(r))
    monkeypatch.setattr(Channel, "post", lambda c, m: wire.append(m.data) or send(c, m))

    async def test(first, second):
        shop = await remote_shop(first)
        cookie = dict((await post(first, f"/login/{shop}")).headers)["Set-Cookie"].split(";")[0]
        trace = f"00-{'a' * 32}-{'b' * 16}-01".encode()
        headers = {b"cookie": cookie.encode(), b"traceparent": trace, b"idempotency-key": b"k"}
        for site in (first, first, second):
            who = await result(site, f"/who/{shop}", None, headers, Permit(500))
            assert who == ["ada", "192.0.2.7", 2]
        assert (served[-1].trace.id, served[-1].call.by) == ("a" * 32, "ada")
        assert 400 < served[-1].permit.timeout < 501
        assert cookie.encode() not in b"".join(wire)
        assert (await post(first, f"/who/{shop}")).status == 401
        assert await post(first, f"/refuse/{shop}") == await post(second, f"/refuse/{shop}")
        assert await result(first, f"/sold/{shop}") == 2
        assert (await result(first, f"/large/{shop}"))[0] == 3
        second.stop()
        assert await result(first, f"/sell/{shop}") == 4
        metrics = (await respond(first, Request("GET", "/__soma/metrics"), True)).body.decode()
        assert 'soma_forwarded_calls_total{result="answered"} 4' in metrics
        assert 'soma_forwarded_calls_total{result="declined"} 2' in metrics

    on_two_nodes(test)


def test_a_call_that_returns_to_its_node_confirms_its_session_again(on_two_nodes, monkeypatch):
    """Its first run has read an outdated session, and the owner of its row does not take it."""

    async def declined(*_):
        return None

    async def test(first, second):
        cookie = dict((await post(first, "/login/a")).headers)["Set-Cookie"].split(";")[0]
        headers = {b"cookie": cookie.encode()}
        assert await result(first, "/who/a", None, headers) == ["ada", "192.0.2.7", 2]
        monkeypatch.setattr(first.calls.forwarding._hints, "apply", lambda _hint: None)
        assert (await post(second, "/logout", None, headers)).status == 200
        monkeypatch.setattr(Forwarder, "_on_conflict", lambda *_: True)
        monkeypatch.setattr(Forwarder, "_forward", declined)
        await until(lambda: first.calls.forwarding._owners)
        assert (await post(first, "/who/a", None, headers)).status == 401
        assert await result(second, "/sold/a") == 2

    on_two_nodes(test)


def test_another_version_gets_only_hints_and_a_stranger_nothing(on_two_nodes):
    async def test(first, second):
        for shop in "abcdefgh":
            first.calls.forwarding._contention.mark_hot(hash64(shop), monotonic())
            assert await result(first, f"/sell/{shop}") == 1
        await until(lambda: second.calls.forwarding._received["hint"])
        assert not second.calls.forwarding._received["call"]
        (target,), (known,) = (site.calls.forwarding._links.values() for site in (first, second))
        address, hello = f"127.0.0.1:{target.contact.port}", Hello("node", str(known.id))
        for secret in (None, known.contact.public_key):
            with pytest.raises(LinkError, match="not authenticated"):
                await dial(address, hello, BusSecurity(secret), ClusterConfig(), lambda _: None)

    on_two_nodes(test, version="2.0.0")


def test_the_compiler_derives_what_names_each_row():
    expected = {
        "order": {"shops": "shop", "stock": ""},
        "nested": {"shops": "sale.shop"},
        "total": {"shops": "=total"},
        "take_first": {"tickets": "queue"},
        **{name: {} for name in ("remember", "indirect", "notify")},
    }
    for sharded in (False, True):
        handlers = program(sharded).cells[0].soma_handlers
        assert {name: handlers[name].affinity for name in expected} == expected


def affinities(spec):
    infos = [info for cell in spec.cells for info in cell.soma_handlers.values() if info.affinity]
    return {info.name: Affinity(info, slot_owners(infos)) for info in infos}


SALE = """cell Stock {
    memory { seats: Map<Int, Int> [persistent], event_of: Map<Int, Int> [persistent] }
    on take(event: Int) { seats.set(event, (seats[event] ?? 0) + 1) }
    on by_cart(cart: Int) { take(event_of[cart] ?? 1) }
}
cell Orders {
    memory { orders: Map<Int, Int> [persistent] }
    on order(id: Int) { orders.set(id, 1)  Stock.by_cart(id) }
    on note(id: Int) { orders.set(id, 2) }
}
cell Polls {
    memory { votes: Map<Int, Int> [persistent] }
    on vote(id: Int) { votes.set(id, 1) }
}"""


@pytest.mark.parametrize("losers", [*product(["by_cart", "order"], repeat=3)], ids=" ".join)
def test_a_row_that_no_argument_names_soon_has_one_owner_for_all_cells(losers):
    contention, handlers = Contention(lambda _key: None), affinities(compile_text(SALE))
    for cart, name in enumerate(losers, 10):
        contention.note_conflict(handlers[name], [cart], Loss("seats", "1"), 0, 0)
    for other in range(3):  # a second hot slot changes nothing
        contention.note_conflict(handlers["note"], [other], Loss("orders", "5"), 1, 1)
    users = product(("take", "by_cart", "order", "note"), (1, 10, 99))
    [owner] = {contention.route(handlers[name], [number], 1) for name, number in users}
    assert owner is not None
    assert contention.route(handlers["vote"], [77], 1) is None


@pytest.mark.parametrize("is_written", [True, False])
def test_conflicts_on_separate_rows_or_on_one_that_is_only_read_leave_a_slot_spread(is_written):
    contention, take = Contention(lambda _key: None), affinities(compile_text(SALE))["take"]
    for event in [*range(10)] * 3:
        contention.note_conflict(take, [event], Loss("seats", event if is_written else None), 0, 0)
    routes = [contention.route(take, [event], 0) for event in (1, 2, 99)]
    assert routes == [hash64("1"), hash64("2"), None]


@pytest.mark.parametrize(("origins", "stays_hot"), [("ab", True), ("aa", False)])
def test_a_key_stays_hot_only_while_several_nodes_use_it(origins, stays_hot):
    contention, args = Contention(lambda _key: None), [{"shop": 7}]
    handler = affinities(program())["nested"]
    contention.note_conflict(handler, args, Loss("shops", "7"), 0, 0)
    assert contention.route(handler, args, 0) == hash64("7")
    assert contention.route(handler, [{"shop": 8}], 0) is None
    for now in range(3 * int(HOT_SECONDS)):
        for origin in origins:
            contention.note_run(handler, contention.route(handler, args, now), origin, now)
    assert (contention.route(handler, args, now) is not None) == stays_hot


def test_peer_addresses():
    parsed = [peer_address_of(given, "h") for given in (None, "9000", "[::1]:0", "off")]
    assert parsed == [("h", 0), ("h", 9000), ("::1", 0), None]
    for given in ("host", "65535", "h:-1"):
        with pytest.raises(ValueError, match="from 0 to 65534"):
            peer_address_of(given, "h", workers=2)
