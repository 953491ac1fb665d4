"""Cluster-wide unique ids for `next_id` (design/replicas.md).

A counter's *frontier* is its lowest unallocated id. One member, initially the founder, is the
*allocator*. It hands out *blocks* of ids and stores each allocation before
the ids are used, so a crash may skip ids but never repeats one. Each node also has a private
*region* of high ids, granted by a member when it joined, which it uses only while the allocator is
unreachable. Blocks are prefetched, so a handler never waits for another node.

A data directory may have been replaced by an older copy, and used ids leave no trace elsewhere. A
starting member (`doubt`) therefore discards its blocks and continues at a random offset in its
region. The allocator stays below a *ceiling* that the other members store; after a restart it
queries them and continues above that ceiling (design/replicas.md).
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from functools import partial

from ...core.errors import UNAVAILABLE, SomaError
from ...core.protocols.id_ranges import (
    LAST_ID,
    REGION_FIRST,
    RESTORED_FIRST,
    TABLE,
    Span,
    is_frontier_id,
    last_frontier_id,
)
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.io_actions import Output, Send
from ...core.protocols.wire.messages import IdBlock, IdRequest, Message
from .id_blocks import IdCounter, IdStateStore, id_range_from_json, next_id_after, parse_id_range
from .id_recovery import UNKNOWING, IdRecoveryPoll, IdTransport, IdWitnesses, PendingIdRequest
from .system_rows import SystemRows

REGION = 1 << 40
"""The size of a region, as long as enough ids are left."""
MOST_BLOCKS = 64
"""The maximum block size for a node that uses ids quickly, in multiples of `id_block`."""
QUICK_MS = 2_000
SLOW_MS = 60_000
"""The block size doubles after a block that lasted less than QUICK_MS, and halves after one that
lasted more than SLOW_MS.
"""
OUTSTANDING = 256
"""The number of requests that are tracked. Responses to older ones are ignored."""


class IdAllocator:
    """The sans-I/O id allocation state for all counters of a node. Not thread-safe."""

    def __init__(self, config: ClusterConfig, clock: Clock, ledger: IdStateStore) -> None:
        self._config = config
        self._clock = clock
        self._ledger = ledger
        self._counters: dict[str, IdCounter] = {}
        self._region: Span | None = None
        self._founder = False
        self._unsaved = False
        self._allocator = ""
        self._peers: list[str] = []
        self._requests: dict[int, PendingIdRequest] = {}
        self._number = 0
        self._outputs: list[Output] = []
        self._informed: set[tuple[str, str]] = set()
        """The (counter, member) pairs for which a ceiling has been announced since this start."""
        self._id_recovery: IdRecoveryPoll | None = None
        """The allocator's recovery poll after a start. It hands out no ids until the poll
        completes.
        """

    # --- startup ----------------------------------------------------------------------------------

    def restore(
        self, rows: Mapping[str, str], used: Mapping[str, int | None], boot: int, alone: bool
    ) -> None:
        """Restore the stored state.

        `used` holds each counter's last id, or None if it was lost (non-durable memory). `alone`
        means that the directory has since been used outside a cluster, so ids may have been used
        past the ends of their blocks.
        """
        self._number = boot << 24
        self._founder = "founder" in rows
        self._allocator = rows.get("keeper", "")
        self._region = parse_id_range(rows["region"]) if "region" in rows else None
        for name, value in used.items():
            counter = self._counters[name] = IdCounter(want=self._config.id_block)
            counter.value = value or 0
            counter.frontier = int(rows.get(f"frontier/{name}", 0))
            counter.reserve = int(rows.get(f"reserve/{name}", 0))
            counter.passed = int(rows.get(f"passed/{name}", 0))
            if value is not None and not alone:
                counter.blocks = [
                    id_range_from_json(span)
                    for span in json.loads(rows.get(_blocks_key(name), "[]"))
                ]
            if alone:
                self._skip(counter)

    def _skip(self, counter: IdCounter) -> None:
        if is_frontier_id(counter.value):
            if counter.frontier:
                counter.frontier = max(counter.frontier, counter.value + 1)
        elif self._region is not None and self._region[0] <= counter.value <= self._region[1]:
            counter.reserve = max(counter.reserve, counter.value + 1)

    def attach(self, node: IdTransport, witnesses: IdWitnesses) -> None:
        """Connect to the cluster. Call this before any method that involves other members.

        Without it, ids are only counted locally.
        """
        self._node, self._witnesses = node, witnesses

    def doubt(self) -> None:
        """Skip the ids that may have been used if this node's data is an older copy.

        Called at startup when there are other members.
        """
        for counter in self._counters.values():
            counter.blocks.clear()
            counter.reserve = self._random_region_start()
        if self._founder:
            self._id_recovery = IdRecoveryPoll(self._counters, lost=False)

    def _random_region_start(self) -> int:
        """Return a random id in the lower half of the region.

        This guards against another epoch or node having the same region. The upper half stays free
        for granting to others.
        """
        if self._region is None:
            return 0
        first, last = self._region
        return first + self._node.rng.randrange(max(1, min(last - first + 1, REGION) // 2))

    def found(self) -> None:
        """Initialize this node as a cluster's founder, which owns all frontiers and regions."""
        if self._founder or self._region is not None:
            return
        self._founder = True
        self._region = (REGION_FIRST, LAST_ID)
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, "founder"): "1",
            (TABLE, "region"): json.dumps(self._region),
        }
        for name, counter in self._counters.items():
            counter.frontier = counter.value + 1
            rows[TABLE, f"frontier/{name}"] = str(counter.frontier)
        self._record(rows)

    def resign(self) -> None:
        """Discard all blocks, frontiers and the region, which are invalid in the cluster that this
        node is moving to.
        """
        self._founder = False
        self._region = None
        self._allocator = ""
        self._id_recovery = None
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, name): None for name in ("founder", "region", "keeper")
        }
        for name, counter in self._counters.items():
            counter.blocks.clear()
            counter.frontier = counter.reserve = counter.passed = 0
            for kind in ("frontier", "reserve", "passed", "blocks"):
                rows[TABLE, f"{kind}/{name}"] = None
        self._record(rows)

    # --- handlers --------------------------------------------------------------------------------

    def after(self, name: str, last: int) -> int:
        """Return the id that follows `last` on this node.

        Changes nothing that a failed handler would need to roll back. Raises SomaError if the node
        has no ids yet.
        """
        counter = self._counters[name]
        if self._unsaved:
            self._record({})
        found = next_id_after(counter.blocks, last, counter.value)
        if found is None:
            found = self._extend(name, counter)
        return found

    def used(self, name: str, value: int) -> None:
        """Record that a commit has used the ids up to `value`."""
        counter = self._counters[name]
        counter.value = value
        for index, (first, last) in enumerate(counter.blocks):
            if first <= value <= last:
                del counter.blocks[:index]
                break
        self._prefetch(name, counter)

    def skip(self, name: str, floor: int) -> None:
        """Give up the frontier ids up to `floor`. The next `tick` replaces them."""
        counter = self._counters[name]
        counter.floor = floor = floor if is_frontier_id(floor + 1) else RESTORED_FIRST
        counter.blocks = [
            (max(first, floor + 1) if last > floor else first, last)
            for first, last in counter.blocks
            if last > floor or not is_frontier_id(last)
        ]
        if counter.frontier:
            counter.frontier = max(counter.frontier, floor + 1)

    def _extend(self, name: str, counter: IdCounter) -> int:
        """Allocate a block and return its first id.

        The block comes from the frontier if this node is the allocator, and otherwise from its
        region.
        """
        keeps = self._is_allocator(counter) and counter.frontier <= self._last_usable_id(counter)
        size = counter.want if keeps else self._config.id_block
        if keeps:
            first, end = counter.frontier, self._last_usable_id(counter)
        elif self._region is not None:
            self._prefetch(name, counter)  # prefer small ids again afterwards
            first, end = counter.reserve or self._region[0], self._region[1]
        else:
            raise SomaError(
                "next_id: this node is still joining its cluster and has no ids; try again",
                UNAVAILABLE,
            )
        last = min(first + size - 1, end)
        if last < first:
            raise SomaError("next_id: all ids have been used")
        rows: dict[tuple[str, str], str | None] = {}
        if keeps:
            counter.frontier = last + 1
            rows[TABLE, f"frontier/{name}"] = str(counter.frontier)
            self._raise_ceiling(name, counter)
        else:
            counter.reserve = last + 1
            rows[TABLE, f"reserve/{name}"] = str(counter.reserve)
        self._add_block(name, counter, (first, last), rows)
        return first

    def _is_allocator(self, counter: IdCounter) -> bool:
        """Return whether this node currently allocates from the counter's frontier."""
        return counter.frontier > 0 and self._id_recovery is None

    def _last_usable_id(self, counter: IdCounter) -> int:
        """Return the last frontier id that this node may use: the ceiling, once a peer has one."""
        return counter.ceiling or last_frontier_id(counter.frontier)

    def _add_block(
        self, name: str, counter: IdCounter, block: Span, rows: dict[tuple[str, str], str | None]
    ) -> None:
        """Add a block to this node's counter. It is stored before any commit that uses it."""
        now = self._clock.monotonic()
        lasted = now - counter.given
        most = self._config.id_block * MOST_BLOCKS
        if counter.given and lasted < QUICK_MS:
            counter.want = min(counter.want * 2, most)
        elif lasted > SLOW_MS:
            counter.want = max(counter.want // 2, self._config.id_block)
        counter.given = now
        counter.blocks.append(block)
        rows[TABLE, _blocks_key(name)] = json.dumps(counter.blocks)
        self._record(rows)

    def _record(self, rows: SystemRows) -> None:
        """Store `rows`. After a failure, the next call stores the full state before another id is
        used.

        The in-memory change is not undone, because a handler may already be using the ids. A block
        is always stored together with the new frontier or region.
        """
        if self._unsaved:
            self._unsaved = False
            rows = {**self._everything(), **rows}

        def callback(ok: bool) -> None:
            if not ok:
                self._unsaved = True

        self._ledger.on_durable(self._ledger.record(rows), callback)

    def _everything(self) -> dict[tuple[str, str], str | None]:
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, "founder"): "1" if self._founder else None,
            (TABLE, "region"): None if self._region is None else json.dumps(self._region),
        }
        for name, counter in self._counters.items():
            rows[TABLE, f"frontier/{name}"] = str(counter.frontier) if counter.frontier else None
            rows[TABLE, f"reserve/{name}"] = str(counter.reserve) if counter.reserve else None
            rows[TABLE, f"passed/{name}"] = str(counter.passed) if counter.passed else None
            rows[TABLE, _blocks_key(name)] = json.dumps(counter.blocks)
        return rows

    # --- requests ---------------------------------------------------------------------------------

    def peers(self, linked: Iterable[str]) -> None:
        """Update the set of members that this node is connected to."""
        before, self._peers = self._peers, sorted(linked)
        for name, counter in self._counters.items():
            if self._is_allocator(counter):
                fresh = [peer for peer in self._peers if peer not in before]
                self._announce_ceiling(
                    name, max(counter.ceiling, counter.frontier + counter.headroom), fresh
                )
        for request in list(self._requests.values()):
            if request.due and request.peer not in self._peers:
                self._retry_other_peer(request)
        self.tick()

    def tick(self) -> None:
        """Request any missing ids, and retry timed-out requests with another member."""
        if not self._peers or not self._counters:
            return
        now = self._clock.monotonic()
        for request in list(self._requests.values()):
            if 0 < request.due <= now:
                self._retry_other_peer(request)
        self._poll_members()
        if self._region is None and not self._has_pending_request(""):
            self._send_request("")
        for name, counter in self._counters.items():
            self._prefetch(name, counter)

    def _retry_other_peer(self, request: PendingIdRequest) -> None:
        request.due = 0
        retained = request.counter and self._counters[request.counter].frontier
        if request.is_block_request and not retained:
            self._send_request(request.counter, after=request.peer)

    def _prefetch(self, name: str, counter: IdCounter) -> None:
        if counter.left() * 2 >= counter.want:
            return
        if self._is_allocator(counter):
            self._raise_ceiling(name, counter)
        elif counter.frontier == 0 and not self._has_pending_request(name):
            self._send_request(name)

    def _has_pending_request(self, name: str) -> bool:
        return any(
            q.counter == name and q.due and q.is_block_request for q in self._requests.values()
        )

    def _send_request(self, name: str, after: str = "") -> None:
        """Send a request to the allocator if it is known, or else to each member in turn."""
        if not self._peers:
            return
        peer = self._allocator
        if peer not in self._peers or (name and peer == after) or not name:
            peer = next((peer for peer in self._peers if peer > after), self._peers[0])
        self._number += 1
        self._track_request(PendingIdRequest(name, peer, self._request_deadline()))
        want, above = 0, 0
        if name:
            counter = self._counters[name]
            want, above = counter.want, counter.value if is_frontier_id(counter.value) else 0
            above = max(above, counter.floor)
        message = IdRequest(self._number, name, not name, want, above)
        self._send(peer, message)

    def _request_deadline(self) -> int:
        return max(self._clock.monotonic() + self._config.read_timeout_ms, 1)

    def _track_request(self, request: PendingIdRequest) -> None:
        self._requests[self._number] = request
        while len(self._requests) > OUTSTANDING:
            del self._requests[next(iter(self._requests))]

    def _send(self, peer: str, message: Message) -> None:
        self._outputs.append(Send(peer, message))
        self._node.bell.rung = True

    def take(self) -> list[Output]:
        """Remove and return the queued outgoing messages."""
        outputs, self._outputs = self._outputs, []
        return outputs

    # --- ceilings and recovery --------------------------------------------------------------------

    def _raise_ceiling(self, name: str, counter: IdCounter) -> None:
        """Announce a higher ceiling before the frontier reaches the current one."""
        if counter.frontier + counter.headroom // 2 > counter.ceiling:
            self._announce_ceiling(name, counter.frontier + counter.headroom, self._peers)

    def _announce_ceiling(self, name: str, ceiling: int, peers: Iterable[str]) -> None:
        """Ask `peers` to store a ceiling and report their previous one, unless already asked."""
        ceiling = min(ceiling, last_frontier_id(self._counters[name].frontier))
        enough = max(0, ceiling - self._counters[name].headroom // 2)
        requested = {(q.counter, q.peer): q.ceiling for q in self._requests.values() if q.due}
        for peer in peers:
            if requested.get((name, peer), -1) < enough:
                self._number += 1
                self._track_request(PendingIdRequest(name, peer, self._request_deadline(), ceiling))
                self._counters[name].reported_ceiling = max(
                    self._counters[name].reported_ceiling, ceiling
                )
                message = IdRequest(self._number, name, above=ceiling, announce_only=True)
                self._send(peer, message)

    def _on_ceiling_ack(self, peer: str, request: PendingIdRequest, passed: int) -> None:
        """Handle a member's acknowledgement of a ceiling. `passed` is its previous ceiling.

        If this is its first acknowledgement since this node started, `passed` stems from an earlier
        run.
        """
        counter = self._counters[request.counter]
        own = (
            counter.reported_ceiling
            if (request.counter, peer) in self._informed
            else counter.known()
        )
        self._informed.add((request.counter, peer))
        if self._id_recovery is None and passed <= own:
            counter.ceiling = max(counter.ceiling, request.ceiling)
            return
        if self._id_recovery is None:  # this node has lost part of its state
            self._id_recovery = IdRecoveryPoll(self._counters, lost=False)
        self._id_recovery.on_report(request.counter, peer, passed)
        self._poll_members()

    def _poll_members(self) -> None:
        """Query the members that have not responded, and finish recovery once enough have."""
        if self._id_recovery is not None:
            for name in self._id_recovery.open:
                self._announce_ceiling(name, 0, self._id_recovery.missing(name, self._peers))
            self._finish_poll(self._id_recovery)

    def _finish_poll(self, id_recovery: IdRecoveryPoll) -> None:
        others, recently_started = (
            frozenset(self._witnesses.others()),
            self._witnesses.recently_started,
        )
        rows: dict[tuple[str, str], str | None] = {}
        for name in id_recovery.open:
            passed = id_recovery.highest_known_id(name, others, recently_started)
            if passed is not None and not (id_recovery.lost and passed == UNKNOWING):
                counter = self._counters[name]
                counter.reported_ceiling = max(counter.known(), passed)
                counter.frontier = counter.reported_ceiling + 1
                rows[TABLE, f"frontier/{name}"] = str(counter.frontier)
        if rows:
            self._founder = True
            self._record({**rows, (TABLE, "founder"): "1"})
        if not id_recovery.open:
            self._id_recovery = None
            self.tick()

    def _store_ceiling(self, name: str, passed: int, then: Callable[[], None]) -> None:
        """Store the allocator's ceiling, and call `then` once it is durable."""
        counter = self._counters.get(name)
        if counter is None or passed <= counter.passed:
            then()
            return
        counter.passed = passed

        def callback(ok: bool) -> None:
            if ok:
                then()
                self._node.wake()

        row = {(TABLE, f"passed/{name}"): str(passed)}
        self._ledger.on_durable(self._ledger.record(row), callback)

    def _step_down(self) -> None:
        """Give up the allocator role, which another member now holds."""
        rows: dict[tuple[str, str], str | None] = {(TABLE, "founder"): None}
        for name, counter in self._counters.items():
            counter.passed = counter.known()
            counter.frontier = 0
            rows[TABLE, f"frontier/{name}"] = None
            rows[TABLE, f"passed/{name}"] = str(counter.passed)
        self._founder, self._id_recovery = False, None
        self._record(rows)

    def transfer_leadership(self, live: Iterable[str]) -> None:
        """Hand the allocator role to the first live, connected member before leaving permanently.

        If the message is lost, the cluster has no allocator and nodes use their regions.
        """
        heir = next((peer for peer in sorted(live) if peer in self._peers), None)
        retained = {name: c.frontier for name, c in self._counters.items() if c.frontier}
        if heir is None or not retained:
            return
        for name in retained:
            self._counters[name].frontier = 0
        self._founder = False
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, f"frontier/{name}"): None for name in retained
        }
        rows[TABLE, "founder"] = None

        def callback(ok: bool) -> None:
            if ok:
                for name, first in retained.items():
                    legacy = IdBlock(0, name, first, last_frontier_id(first))
                    self._send(heir, legacy)
                self._node.wake()

        self._ledger.on_durable(self._ledger.record(rows), callback)

    def _take_over_allocator(self, message: IdBlock) -> None:
        counter = self._counters.get(message.counter)
        whole = message.last == last_frontier_id(message.first)
        if counter is not None and not counter.frontier and whole:
            counter.frontier = message.first
            self._founder = True
            rows = {
                (TABLE, f"frontier/{message.counter}"): str(message.first),
                (TABLE, "founder"): "1",
            }
            self._record(rows)

    # --- messages --------------------------------------------------------------------------------

    def receive(self, peer: str, message: Message) -> None:
        """Handle a request or response from another member."""
        if isinstance(message, IdRequest):
            if message.region:
                self._grant_region(peer, message)
            else:
                self._grant_block(peer, message)
        elif isinstance(message, IdBlock):
            self._receive_block(peer, message)

    def _grant_block(self, peer: str, message: IdRequest) -> None:
        counter = self._counters.get(message.counter)
        if message.announce_only:
            known = 0 if counter is None else counter.known()
            notify = partial(self._reply, peer, message, (0, 0), known)
            self._store_ceiling(message.counter, message.above, notify)
            return
        if counter is None or not self._is_allocator(counter):
            self._reply(peer, message, (0, 0))
            return
        size = min(message.count or self._config.id_block, self._config.id_block * MOST_BLOCKS)
        first = max(counter.frontier, message.above + 1)
        last = min(first + size - 1, last_frontier_id(first))
        if last < first:
            self._reply(peer, message, (0, 0))
            return
        counter.frontier = last + 1
        self._raise_ceiling(message.counter, counter)
        rows = {(TABLE, f"frontier/{message.counter}"): str(counter.frontier)}
        self._reply_when_durable(peer, message, (first, last), rows)

    def _grant_region(self, peer: str, message: IdRequest) -> None:
        if self._region is None:
            self._reply(peer, message, (0, 0))
            return
        first, last = self._region
        floor = max([first, *(counter.reserve for counter in self._counters.values())])
        room = last - floor + 1
        share = REGION if room > 2 * REGION else room // 2
        if share < self._config.id_block:
            self._reply(peer, message, (0, 0))
            return
        self._region = (first, last - share)
        rows = {(TABLE, "region"): json.dumps(self._region)}
        self._reply_when_durable(peer, message, (last - share + 1, last), rows)

    def _reply_when_durable(
        self, peer: str, message: IdRequest, span: Span, rows: SystemRows
    ) -> None:
        def callback(ok: bool) -> None:
            if ok:  # otherwise these ids are never used
                self._reply(peer, message, span)
                self._node.wake()

        self._ledger.on_durable(self._ledger.record(rows), callback)

    def _reply(self, peer: str, message: IdRequest, span: Span, passed: int = 0) -> None:
        here = self._founder and self._id_recovery is None
        allocator = self._node.me if self._founder else self._allocator
        block = IdBlock(message.request, message.counter, *span, allocator, here, passed)
        self._send(peer, block)

    def _receive_block(self, peer: str, message: IdBlock) -> None:
        if message.request == 0:
            self._take_over_allocator(message)
            return
        request = self._requests.pop(message.request, None)
        if request is None or request.counter != message.counter or request.peer != peer:
            return  # a duplicate: its ids were already added
        if message.is_allocator and (self._id_recovery or (self._founder and peer < self._node.me)):
            self._step_down()  # this node handed off its frontiers, then lost that record
        self._record_allocator(peer if message.is_allocator else message.allocator)
        span = (message.first, message.last)
        if message.last == 0 and not request.is_block_request:
            self._on_ceiling_ack(peer, request, message.passed)
        elif message.last == 0:
            if request.due:  # the peer has none: try another one after a delay
                retry = self._clock.monotonic() + self._config.resend_ms
                self._requests[-message.request] = PendingIdRequest(request.counter, peer, retry)
        elif not request.counter:
            self._take_region(span)
        elif request.counter in self._counters:
            self._add_block(request.counter, self._counters[request.counter], span, {})

    def _record_allocator(self, allocator: str) -> None:
        if not allocator or allocator == self._allocator:
            return
        if allocator == self._node.me:
            if not self._founder and self._id_recovery is None:  # it has lost its frontiers
                self._id_recovery = IdRecoveryPoll(self._counters, lost=True)
                self._poll_members()
            return
        if self._id_recovery is not None and self._id_recovery.lost:
            self._id_recovery = None  # another member has taken over the frontiers
        self._allocator = allocator
        self._ledger.record({(TABLE, "keeper"): allocator})

    def _take_region(self, span: Span) -> None:
        if self._region is None:
            self._region = span
            rows = {(TABLE, "region"): json.dumps(span)}
            for name, counter in self._counters.items():
                counter.reserve = self._random_region_start()
                rows[TABLE, f"reserve/{name}"] = str(counter.reserve)
            self._record(rows)

    # --- inspection -------------------------------------------------------------------------------

    @property
    def counters(self) -> tuple[str, ...]:
        """The names of the counters."""
        return tuple(self._counters)

    def highest(self, name: str) -> int | None:
        """Return the highest frontier id that any node may have used.

        Returns None if this node is not the allocator; its next block then starts above that id.
        """
        counter = self._counters[name]
        return counter.known() if self._is_allocator(counter) else None

    def known(self, name: str) -> int:
        """Return the highest frontier id that this node knows may have been allocated."""
        return self._counters[name].known()

    def blocks_end(self, name: str) -> int:
        """Return the last frontier id that this node may use."""
        counter = self._counters[name]
        ends = [counter.value, *(last for _, last in counter.blocks)]
        return max((end for end in ends if is_frontier_id(end)), default=0)

    def fetch_block(self, name: str) -> None:
        """Request another block, regardless of how many ids are left."""
        self._send_request(name)
        self._node.wake()

    @property
    def is_awaiting_block(self) -> bool:
        """Whether ids from the allocator are expected soon."""
        if self._id_recovery is not None and not self._id_recovery.lost:
            return True
        return any(not c.frontier and not c.blocks for c in self._counters.values())

    @property
    def has_ids_available(self) -> bool:
        """Whether `next_id` currently works in every handler."""
        return not self._counters or self._region is not None


def _blocks_key(name: str) -> str:
    return f"blocks/{name}"
