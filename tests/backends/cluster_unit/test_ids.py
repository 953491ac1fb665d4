"""`next_id` never repeats an id, despite message loss, duplication, partitions and restarts."""

import json
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from somart import SomaError
from somart.cluster.eventual.replica_state import SystemRows
from somart.cluster.ids.id_allocator import REGION_SIZE, IdAllocator
from somart.cluster.timer_queue import WakeupFlag
from somart.core.protocols.id_ranges import (
    LAST_ID,
    REGION_FIRST,
    RESTORED_LAST,
    TABLE,
    first_id_after_restore,
    region_after_restore,
)
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.io_actions import Send
from somart.core.protocols.wire.messages import IdBlock, IdRequest, Message
from tests.backends.cluster_unit.cluster_cells import EngineNode, ManualClock

COUNTER = "Shop.#next_id"


class Paper:
    """A ledger that can be set on fire: what was not flushed is lost."""

    def __init__(self) -> None:
        self.rows: dict[str, str] = {}
        self.used = 0
        self.tickets = 0
        self.waiting: list[tuple[int, SystemRows, int]] = []
        self.told: list[tuple[int, Callable[[bool], None]]] = []

    def record(self, rows: SystemRows) -> int:
        self.tickets += 1
        self.waiting.append((self.tickets, rows, 0))
        return self.tickets

    def commit(self, used: int) -> None:
        self.tickets += 1
        self.waiting.append((self.tickets, {}, used))

    def on_durable(self, ticket: int, told: Callable[[bool], None]) -> None:
        self.told.append((ticket, told))

    def flush(self) -> None:
        for _, rows, used in self.waiting:
            self.used = used or self.used
            for (table, key), value in rows.items():
                assert table == TABLE
                if value is None:
                    self.rows.pop(key, None)
                else:
                    self.rows[key] = str(value)
        self._end(True)

    def fail(self) -> None:
        self._end(False)

    def burn(self) -> None:
        """Crash without notifying any peer."""
        self.waiting.clear()
        self.told.clear()

    def _end(self, ok: bool) -> None:
        self.waiting.clear()
        told, self.told = self.told, []
        for _, call in told:
            call(ok)


class Around:
    """The allocator's view of a node whose messages the test delivers by hand."""

    def __init__(self, me: str) -> None:
        self.me = me
        self.rng = Lowest()
        self.wakeup_flag = WakeupFlag()
        self.recently_started = False

    def others(self) -> list[str]:
        return []

    def wake(self) -> None:
        self.wakeup_flag.is_set = True


class Lowest(Random):
    """Draws 0, so that a node begins at the first id of its region."""

    def randrange(self, *bounds: int) -> int:  # type: ignore[override]
        return 0


class Peer:
    """A node that does nothing but count."""

    def __init__(self, name: str, clock: ManualClock) -> None:
        self.name = name
        self.clock = clock
        self.paper = Paper()
        self.boot = 0
        self.last = 0
        self.start()

    def start(self) -> None:
        self.boot += 1
        self.paper.burn()
        self.ids = IdAllocator(ClusterConfig(id_block=4), self.clock, self.paper)
        around = Around(self.name)
        self.ids.attach(around, around)
        self.last = self.paper.used
        self.ids.restore(self.paper.rows, {COUNTER: self.last}, self.boot, alone=False)

    def next_id(self) -> int:
        self.last = self.ids.next_id(COUNTER, self.last)
        self.paper.commit(self.last)
        self.ids.mark_used(COUNTER, self.last)
        return self.last

    def handler(self, rng: Random, meanwhile: Callable[[], None]) -> list[int]:
        """A handler that takes some ids while messages arrive, and fails at times."""
        last, found = self.last, []
        for _ in range(rng.randrange(1, 8)):
            last = self.ids.next_id(COUNTER, last)
            found.append(last)
            if rng.random() < 0.3:
                meanwhile()
        if rng.random() < 0.3:
            return []
        self.last = last
        self.paper.commit(last)
        self.ids.mark_used(COUNTER, last)
        return found


class Net:
    """Messages between peers, in disorder."""

    def __init__(self, count: int, rng: Random) -> None:
        self.clock = ManualClock()
        self.rng = rng
        self.peers = {name: Peer(name, self.clock) for name in "abcdefg"[:count]}
        self.wire: list[tuple[str, str, Message]] = []
        self.peers["a"].ids.init_as_founder()
        self.peers["a"].paper.flush()
        self.link_all()

    def link_all(self) -> None:
        for peer in self.peers.values():
            peer.ids.set_peers([other for other in self.peers if other != peer.name])

    def collect(self) -> None:
        for peer in self.peers.values():
            for output in peer.ids.take():
                assert isinstance(output, Send)
                self.wire.append((peer.name, output.to, output.message))

    def deliver(self) -> None:
        """One message, not the first, and perhaps not for the last time."""
        self.collect()
        if self.wire:
            index = self.rng.randrange(len(self.wire))
            sender, to, message = self.wire[index]
            if self.rng.random() < 0.8:
                del self.wire[index]
            self.peers[to].ids.receive(sender, message)

    def settle(self) -> None:
        """Deliver messages until none is left."""
        while True:
            for peer in self.peers.values():
                peer.paper.flush()
            self.collect()
            if not self.wire:
                return
            while self.wire:
                sender, to, message = self.wire.pop(0)
                self.peers[to].ids.receive(sender, message)


def test_the_bootstrap_node_allocates_sequential_ids() -> None:
    net = Net(1, Random(0))
    assert [net.peers["a"].next_id() for _ in range(20)] == list(range(1, 21))


def test_joining_nodes_get_id_blocks_and_their_own_region() -> None:
    net = Net(3, Random(0))
    net.settle()
    a, b, c = net.peers.values()
    found = [peer.next_id() for _ in range(3) for peer in (a, b, c)]
    assert len(set(found)) == 9
    assert max(found) < 64
    assert b.ids.has_ids_available
    assert c.ids.has_ids_available


def test_a_node_that_is_partitioned_continues_in_its_region() -> None:
    net = Net(2, Random(0))
    net.settle()
    b = net.peers["b"]
    found = [b.next_id() for _ in range(50)]
    assert len(set(found)) == 50
    assert found[0] < REGION_FIRST <= found[-1] <= LAST_ID


NOW = 1_800_000_000_000


def test_a_restored_cluster_allocates_from_its_new_frontier() -> None:
    first = first_id_after_restore(NOW, 500, Random(0))
    net = Net(3, Random(0))
    a, b, c = net.peers.values()
    region = json.dumps(region_after_restore(Random(0)))
    a.paper.rows.update({"region": region, f"frontier/{COUNTER}": str(first)})
    a.start()
    net.link_all()
    found = []
    for turn in range(12):
        net.settle()
        found += [peer.next_id() for peer in (a, b, c)]
        if turn == 4:  # the keeper restarts, and asks the others how far it was
            net.settle()
            a.start()
            a.ids.skip_possibly_used_ids()
            net.link_all()
    assert len(set(found)) == len(found)
    assert first <= min(found) <= max(found) < first + 1_000_000
    a.ids.transfer_allocator_role(["b"])
    net.settle()
    assert b.ids.highest(COUNTER) >= max(found)
    assert RESTORED_LAST < [c.next_id() for _ in range(600)][-1] <= LAST_ID, "cut off: its region"


@pytest.mark.parametrize("now", [0, NOW - 1])
def test_a_restore_skips_ids_even_with_a_slow_clock(now: int) -> None:
    highest = first_id_after_restore(NOW, 0, Random(0))
    one, other = (first_id_after_restore(now, highest, Random(seed)) for seed in (1, 2))
    assert min(one, other) > highest + 10**9
    assert abs(one - other) > 10**6


def test_a_node_without_ids_reports_that_it_is_joining() -> None:
    peer = Peer("b", ManualClock())
    assert not peer.ids.has_ids_available
    with pytest.raises(SomaError, match="still joining"):
        peer.next_id()


def test_duplicate_requests_and_responses_never_reuse_ids() -> None:
    net = Net(2, Random(0))
    net.collect()
    requests = [(s, t, m) for s, t, m in net.wire if isinstance(m, IdRequest)]
    asked = [(s, t, m) for s, t, m in requests if not m.region and not m.announce_only]
    net.wire.clear()
    a, b = net.peers["a"], net.peers["b"]
    for _ in range(2):
        for sender, _, message in asked:
            a.ids.receive(sender, message)
    a.paper.flush()
    net.collect()
    blocks = [m for _, _, m in net.wire if isinstance(m, IdBlock)]
    assert len({m.first for m in blocks}) == len(blocks)
    for block in (*blocks, *blocks):
        b.ids.receive("a", block)
    net.wire.clear()
    found = [b.next_id() for _ in range(4)]
    assert len(set(found)) == 4


def test_a_block_is_not_sent_before_it_is_stored() -> None:
    net = Net(2, Random(0))
    net.collect()
    for sender, to, message in net.wire:
        net.peers[to].ids.receive(sender, message)
    net.wire.clear()
    net.collect()
    assert net.wire == []
    net.peers["a"].paper.fail()
    net.collect()
    assert net.wire == []


def test_nested_id_regions_do_not_overlap() -> None:
    spans: list[tuple[int, int]] = []
    clock = ManualClock()
    giver = Peer("a", clock)
    giver.ids.init_as_founder()
    for index in range(60):
        taker = Peer(f"n{index}", clock)
        taker.ids.set_peers(["giver"])
        for output in taker.ids.take():
            assert isinstance(output, Send)
            giver.ids.receive(taker.name, output.message)
        giver.paper.flush()
        for output in giver.ids.take():
            assert isinstance(output, Send)
            taker.ids.receive("giver", output.message)
        taker.paper.flush()
        text = taker.paper.rows.get("region")
        if text is None:
            break
        first, last = map(int, text.strip("[]").split(","))
        spans.append((first, last))
        if index % 2:
            giver = taker
    assert len(spans) > 25
    assert spans[0] == (LAST_ID - REGION_SIZE + 1, LAST_ID)


def test_a_running_handler_continues_after_its_allocated_ids() -> None:
    net = Net(2, Random(0))
    net.settle()
    b = net.peers["b"]
    taken = [b.next_id(), b.next_id()]
    last = b.last
    for _ in range(30):  # through the block into the region, then the frontier responds
        last = b.ids.next_id(COUNTER, last)
        taken.append(last)
        if last >= REGION_FIRST:
            net.settle()
    assert len(set(taken)) == len(taken)
    assert taken[-1] < REGION_FIRST


def test_a_decommissioned_node_hands_over_the_id_allocator() -> None:
    net = Net(3, Random(0))
    net.settle()
    a, b, c = net.peers.values()
    first = [peer.next_id() for peer in (a, b, c)]
    a.ids.transfer_allocator_role(["c", "b", "unlinked"])
    net.settle()
    del net.peers["a"]
    net.link_all()
    found = first + [peer.next_id() for _ in range(10) for peer in (b, c)]
    net.clock.now += 10_000
    for _ in range(4):
        b.ids.tick()
        c.ids.tick()
        net.settle()
        net.clock.now += 10_000
    found += [peer.next_id() for _ in range(3) for peer in (b, c)]
    assert len(set(found)) == len(found)
    assert sum(number >= REGION_FIRST for number in found) < 20
    assert max(b.next_id(), c.next_id()) < REGION_FIRST


def test_existing_ids_of_a_joining_node_advance_the_frontier() -> None:
    clock = ManualClock()
    net = Net(1, Random(0))
    joiner = Peer("z", clock)
    joiner.ids.restore({}, {COUNTER: 1_000}, 1, alone=True)
    joiner.last = 1_000
    net.peers["z"] = joiner
    net.link_all()
    net.settle()
    assert joiner.next_id() == 1_001
    assert net.peers["a"].next_id() > 1_001


def test_a_full_disk_does_not_set_the_region_back() -> None:
    net = Net(2, Random(0))
    net.settle()
    b = net.peers["b"]
    taken = [b.next_id() for _ in range(30)]
    assert taken[-1] >= REGION_FIRST
    b.paper.fail()
    net.settle()  # a block of the frontier comes, and is stored with those of the region
    found: list[int] = []
    for _ in range(2):
        b.start()
        found += [b.next_id() for _ in range(30)]
        b.paper.flush()
    assert len(set(found)) == len(found)


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(st.integers(0, 1 << 30), st.integers(2, 5))
@example(16827515, 2)  # a block came after a full disk: stored without the end of the one before
def test_no_id_is_allocated_twice(seed: int, count: int) -> None:
    rng = Random(seed)
    net = Net(count, rng)
    durable: list[int] = []
    pending: dict[str, list[int]] = {name: [] for name in net.peers}
    for _ in range(150):
        peer = net.peers[rng.choice(sorted(net.peers))]
        step = rng.randrange(10)
        if step < 4:
            try:
                pending[peer.name] += peer.handler(rng, net.deliver)
            except SomaError:
                continue
        elif step < 6:
            peer.paper.flush()
            durable += pending[peer.name]
            pending[peer.name] = []
        elif step == 6 and rng.random() < 0.5:
            peer.paper.fail()  # a full disk: memory goes back to what is stored
            peer.last = peer.paper.used
            pending[peer.name] = []
        elif step == 6:
            peer.start()
            pending[peer.name] = []
            peer.ids.set_peers([other for other in net.peers if other != peer.name])
        elif step == 7:
            net.clock.now += rng.randrange(5_000)
            peer.ids.tick()
        if step > 7:
            net.deliver()
    assert len(durable) == len(set(durable))


@pytest.mark.slow
def test_ids_continue_after_a_restart(tmp_path: Path) -> None:
    node = EngineNode("a", tmp_path)
    node.engine.shared.ids.init_as_founder()
    assert [node.call("fresh") for _ in range(70)] == list(range(1, 71))
    node.close()
    again = EngineNode("a", tmp_path)
    again.engine.shared.ids.init_as_founder()
    assert again.call("fresh") == 71
    again.close()
