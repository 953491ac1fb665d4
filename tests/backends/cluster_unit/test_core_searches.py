"""Queries on a sharded table, answered by the owners' indexes, agree with a full scan."""

from functools import cache
from random import Random

import pytest
from msgspec import structs

from somart import SomaError
from somart.cluster.eventual.shard_search import ShardQuery
from somart.core.protocols.ring_hash import segment_of
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.messages import Values, ValuesReply
from somart.core.storage.index_ranges import IndexUnusable, is_sortable, select
from somart.core.storage.indexes import index_of
from somart.core.storage.value_codec import decode
from tests.backends.cluster_unit.core_network import cluster
from tests.support.programs import compile_text

ORDERS = "Shop.orders"
TEXT = """
cell Shop {
    memory { orders: Map<String, Map> [persistent] }
    scale { replicas: 3, shard: orders, consistency: CONSISTENCY, tolerance: 1 }
    on put(id: String, row: Any) { orders.set(id, row) }
    on drop(id: String) { orders.delete(id) }
}
"""
INDEXES = [index_of(text) for text in (".customer:Any", ".customer:Any, .at:Any", ".at:Any")]
BY_CUSTOMER, BY_BOTH, BY_TIME = INDEXES


@cache
def shop(consistency):
    return compile_text(TEXT.replace("CONSISTENCY", consistency), path="shop.cell")


def stocked(rows, size=3, seed=1, consistency="eventual", **config):
    net = cluster(size, seed, shop(consistency), ClusterConfig(**config))
    for host in net.living:
        host.engine.index(host.engine.local.known(ORDERS), INDEXES)
    for number in range(rows):
        net.living[0].call("put", f"o{number:03}", {"customer": number // 10, "at": number})
    net.until(net.same)
    return net


def response(host, action):
    answers = host.ask(action)
    host.net.until(lambda: answers)
    return answers[0]


def search(host, query, limit=None, after=None):
    found = response(host, lambda done: host.core.reads.search(ORDERS, query, after, limit, done))
    return [write.key for write in found[0]] if isinstance(found, tuple) else found


def owners(net, key):
    return [net.hosts[id] for id in net.living[0].core.context.owners(ORDERS, segment_of(key))]


def only_reads(net):
    """Drop the messages that would bring the owners up to date."""
    quiet = ("Batch", "Sync", "Stream")
    net.watch = lambda one, other, message: not type(message).__name__.startswith(quiet)


def latest(customer):
    return ShardQuery(select(BY_BOTH, [customer]), True)


@pytest.mark.slow
def test_the_traffic_of_a_query_does_not_grow_with_the_table():
    def traffic(rows):
        net = stocked(rows)
        net.sent.clear()
        net.bytes.clear()
        assert search(net.living[1], latest(2), 3) == ["o029", "o028", "o027"]
        assert search(net.living[1], ShardQuery(values=False), 2, "o010") == ["o011", "o012"]
        assert net.sent["Values"] == 4, "one round each, when the owners agree"
        return net.bytes["ValuesReply"]

    assert traffic(300) < 1.1 * traffic(40)


@pytest.mark.slow
def test_the_newest_version_decides_although_an_owner_missed_it():
    net = stocked(40)
    only_reads(net)
    owners(net, "o029")[0].call("put", "o029", {"customer": 3, "at": 29})
    owners(net, "o028")[1].call("put", "o028", {"customer": 2, "at": 0})
    owners(net, "o005")[0].call("put", "o005", {"customer": 2, "at": 99})
    deleter = owners(net, "o027")[0]
    deleter.call("drop", "o027")
    for host in net.living:
        assert search(host, latest(2), 3) == ["o005", "o026", "o025"]
        assert search(host, ShardQuery(values=False), 2, "o026") == ["o028", "o029"]


@pytest.mark.slow
def test_a_node_finds_its_own_write_before_the_owners_have_it():
    net = stocked(40)
    only_reads(net)
    writer = next(host for host in net.living if host not in owners(net, "o029"))
    writer.call("put", "o029", {"customer": 1, "at": 50})
    assert search(writer, latest(1), 1) == ["o029"]
    assert search(writer, latest(2), 1) == ["o028"]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["crashed", "silent"])
def test_one_owner_suffices_and_none_is_an_error(how):
    net = stocked(40, size=4)
    asker, *others = net.living
    for gone, expected in ((others[:1], ["o029", "o028"]), (others, SomaError)):
        ids = [host.id for host in gone]
        if how == "crashed":
            for host in gone:
                host.crash()
        else:
            net.watch = lambda one, _, sent, ids=ids: not (one in ids and type(sent) is ValuesReply)
        found = search(asker, latest(2), 2)
        assert found == expected or type(found) is expected
    assert "no answer from 'n2', 'n3', 'n4' for slot 'orders'" in str(found)


@pytest.mark.slow
def test_mixed_types_and_peers_without_a_result_require_a_scan():
    net = stocked(40)
    host = net.living[0]
    with pytest.raises(IndexUnusable):
        latest([1])
    assert search(host, latest(2**70)) == []
    assert search(host, latest("\ud800")) == []
    assert search(host, ShardQuery(select(index_of(".unindexed:Any"), [1]))) is None
    reads = net.living[2].core.reads
    respond = reads.handle_scan_request
    reads.handle_scan_request = lambda peer, sent: respond(peer, structs.replace(sent, search=None))
    assert search(host, latest(2)) is None
    del reads.handle_scan_request
    assert len(search(host, latest(2))) == 10
    host.call("put", "odd", {"customer": 3, "at": "soon"})
    _, flags = response(host, lambda done: host.core.reads.search(ORDERS, latest(2), None, 1, done))
    assert not is_sortable(BY_BOTH.columns[1], flags)


@pytest.mark.slow
def test_under_causal_a_result_waits_for_its_causes():
    net = stocked(20, consistency="causal")
    reader = next(host for host in net.living if host not in owners(net, "new"))
    net.watch = lambda _, to, sent: to != reader.id or type(sent) in (Values, ValuesReply)
    writer = owners(net, "new")[0]
    writer.call("put", "new", {"customer": 7, "at": 1})
    answers = reader.ask(lambda done: reader.core.reads.search(ORDERS, latest(7), None, 1, done))
    net.run(300)
    assert not answers
    net.watch = lambda *_: True
    net.until(lambda: answers)
    assert [write.key for write in answers[0][0]] == ["new"]
    assert reader.core.reads.causality.vector() == writer.core.reads.causality.vector()


def expected(rows, query, limit, after):
    tests = {"==": int.__eq__, "<=": int.__le__, ">=": int.__ge__}
    conditions = query.entries.conditions if query.entries else ()
    fields = [column.field for column in query.entries.index.columns] if query.entries else ()
    keys = [
        key
        for key, row in sorted(rows.items())
        if all(tests[op](row[fields[n]], value) for n, op, value in conditions)
        and (after is None or key > after)
        and (query.before is None or key < query.before)
    ]
    keys.sort(key=lambda key: (*map(rows[key].get, fields), key), reverse=query.descending)
    return keys[:limit]


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "rows"), [(1, 6), (2, 30), (3, 30)])
def test_searches_agree_with_a_scan_while_owners_diverge(seed, rows):
    net, rng = stocked(rows, size=4, seed=seed, page_bytes=400), Random(seed)
    only_reads(net)
    for _ in range(25):
        key = f"o{rng.randrange(rows + 3):03}"
        writer = rng.choice(owners(net, key))
        if rng.random() < 0.3 and writer.value("orders", key) is not None:
            writer.call("drop", key)
        else:
            writer.call("put", key, {"customer": rng.randrange(3), "at": rng.randrange(8)})
        host = rng.choice(net.living)
        scanned = response(
            host, lambda done, host=host: host.core.reads.entries(ORDERS, True, done)
        )
        table = {write.key: decode(write.kind, write.value) for write in scanned}
        customer, at = [rng.randrange(3)], rng.randrange(8)
        for query, after in (
            (ShardQuery(select(BY_BOTH, customer), rng.random() < 0.5), None),
            (ShardQuery(select(BY_BOTH, customer, [(">=", at)])), None),
            (ShardQuery(select(BY_TIME, (), [("<=", at)])), None),
            (ShardQuery(select(BY_CUSTOMER, customer), True), None),
            (ShardQuery(descending=True), None),
            (ShardQuery(values=False, before="o020"), key),
        ):
            limit = rng.choice([None, 0, 1, 4])
            assert search(host, query, limit, after) == expected(table, query, limit, after), query
