"""Cluster-wide unique ids for `next_id` (design/replicas.md).

A counter's *frontier* is its lowest unallocated id. One member, initially the founder, is the
*allocator*. It hands out *blocks* of ids and stores each allocation before
the ids are used, so a crash may skip ids but never repeats one. Each node also has a private
*region* of high ids, granted by a member when it joined, which it uses only while the allocator is
unreachable. Blocks are prefetched, so a handler never waits for another node.

A data directory may have been replaced by an older copy, and used ids leave no trace elsewhere. A
starting member (`skip_possibly_used_ids`) therefore discards its blocks and continues at a random
offset in its region. The allocator stays below a *ceiling* that the other members store; after a
restart it queries them and continues above that ceiling (design/replicas.md).

For example, with blocks of 100 the allocator takes 1-100 for itself and grants 101-200 to a peer.
If that peer uses them up during a partition, it continues in its region, and returns to small ids
with the next block that it is granted.

The counters of strong cells are *retired* once the Raft log provides their ids (`log_ids.py`).
"""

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
from .id_recovery import NOT_REPORTED, IdRecoveryPoll, IdTransport, IdWitnesses, PendingIdRequest
from .system_rows import SystemRows

REGION_SIZE = 1 << 40
"""The size of a region, as long as enough ids are left."""
MAX_BLOCK_FACTOR = 64
"""The maximum block size for a node that uses ids quickly, in multiples of `id_block`."""
QUICK_MS = 2_000
SLOW_MS = 60_000
"""The block size doubles after a block that lasted less than QUICK_MS, and halves after one that
lasted more than SLOW_MS.
"""
MAX_TRACKED_REQUESTS = 256
"""The number of requests that are tracked. Responses to older ones are ignored."""
NO_IDS = (0, 0)
"""The range in a response that grants no ids."""


class IdAllocator:
    """The sans-I/O id allocation state for all counters of a node. Not thread-safe."""

    def __init__(self, config: ClusterConfig, clock: Clock, store: IdStateStore) -> None:
        self._config = config
        self._clock = clock
        self._store = store
        self._counters: dict[str, IdCounter] = {}
        self._retired_in_this_run: set[str] = set()
        self._region: Span | None = None
        self._holds_frontiers = False
        """Whether this node is the allocator. The stored row is named "founder"."""
        self._unsaved = False
        """Whether a write of the state has failed, so that the next one must store all of it."""
        self._allocator = ""
        """The id of the allocator as far as this node knows, or ""."""
        self._peers: list[str] = []
        self._requests: dict[int, PendingIdRequest] = {}
        self._request_number = 0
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

        `used` holds each counter's last id, or None if that is not stored. `alone`
        means that the directory has since been used outside a cluster, so ids may have been used
        past the ends of their blocks.
        """
        self._request_number = boot << 24  # above the request numbers of earlier runs
        self._holds_frontiers = "founder" in rows
        self._allocator = rows.get("keeper", "")
        self._region = parse_id_range(rows["region"]) if "region" in rows else None
        for name, value in used.items():
            counter = self._counters[name] = IdCounter(block_size=self._config.id_block)
            counter.value = value or 0
            counter.frontier = int(rows.get(f"frontier/{name}", 0))
            counter.region_next = int(rows.get(f"reserve/{name}", 0))
            counter.stored_ceiling = int(rows.get(f"passed/{name}", 0))
            # Soma 0.5 has deleted the ceiling, but not this row, on moving to another cluster.
            if f"retired/{name}" in rows and _is_exhausted(counter.stored_ceiling):
                counter.retired_at = int(rows[f"retired/{name}"])
            if value is not None and not alone:
                counter.blocks = [
                    id_range_from_json(span)
                    for span in json.loads(rows.get(_blocks_key(name), "[]"))
                ]
            if alone:
                self._skip_used_ids(counter)

    def _skip_used_ids(self, counter: IdCounter) -> None:
        """Move the frontier or the region's next id past the ids that were used standalone."""
        if is_frontier_id(counter.value):
            if counter.frontier:
                counter.frontier = max(counter.frontier, counter.value + 1)
        elif self._region is not None and self._region[0] <= counter.value <= self._region[1]:
            counter.region_next = max(counter.region_next, counter.value + 1)

    def attach(self, node: IdTransport, witnesses: IdWitnesses) -> None:
        """Connect to the cluster. Call this before any method that involves other members.

        Without it, ids are only counted locally.
        """
        self._node, self._witnesses = node, witnesses

    def skip_possibly_used_ids(self) -> None:
        """Skip the ids that may have been used if this node's data is an older copy.

        Called at startup when there are other members.
        """
        for counter in self._counters.values():
            counter.blocks.clear()
            counter.region_next = self._random_region_start()
        if self._holds_frontiers:
            self._id_recovery = IdRecoveryPoll(self._counters, lost=False)

    def _random_region_start(self) -> int:
        """Return a random id in the lower half of the region.

        This guards against another epoch or node having the same region. The upper half stays free
        for granting to others.
        """
        if self._region is None:
            return 0
        first, last = self._region
        return first + self._node.rng.randrange(max(1, min(last - first + 1, REGION_SIZE) // 2))

    def init_as_founder(self) -> None:
        """Initialize this node as a cluster's founder, which owns all frontiers and regions."""
        if self._holds_frontiers or self._region is not None:
            return
        self._holds_frontiers = True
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
        self._holds_frontiers = False
        self._region = None
        self._allocator = ""
        self._id_recovery = None
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, name): None for name in ("founder", "region", "keeper")
        }
        for name, counter in self._counters.items():
            counter.blocks.clear()
            counter.frontier = counter.region_next = counter.stored_ceiling = 0
            counter.retired_at = None
            for kind in ("frontier", "reserve", "passed", "blocks", "retired"):
                rows[TABLE, f"{kind}/{name}"] = None
        self._record(rows)

    def retire(self, name: str, highest: int, then: Callable[[bool], None] | None = None) -> None:
        """Give up a counter's frontier ids for good, because the log has reached `highest`.

        The frontier is stored as exhausted, which is how Soma 0.9.0 recognizes this too. `then` is
        told whether this has been stored.
        """
        counter = self._counters[name]
        if counter.retired_at is None:
            counter.retired_at = counter.known()
        counter.stored_ceiling = last_frontier_id(max(counter.known(), highest))
        counter.blocks.clear()
        if counter.frontier:
            counter.frontier = counter.stored_ceiling + 1
        self._retired_in_this_run.add(name)
        ticket = self._record(self._rows_of([name]))
        if then is not None:
            self._store.on_durable(ticket, then)

    # --- handlers --------------------------------------------------------------------------------

    def next_id(self, name: str, last: int) -> int:
        """Return the id that follows `last` on this node.

        Changes nothing that a failed handler would need to roll back. Raises SomaError if the node
        has no ids yet.
        """
        counter = self._counters[name]
        if self._unsaved:
            self._record({})
        next_id = next_id_after(counter.blocks, last, counter.value)
        if next_id is None:
            next_id = self._extend(name, counter)
        return next_id

    def mark_used(self, name: str, value: int) -> None:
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
        if not is_frontier_id(floor + 1):
            floor = RESTORED_FIRST
        counter.floor = floor
        blocks = []
        for first, last in counter.blocks:
            if last > floor:
                blocks.append((max(first, floor + 1), last))
            elif not is_frontier_id(last):  # a block of the region
                blocks.append((first, last))
        counter.blocks = blocks
        if counter.frontier:
            counter.frontier = max(counter.frontier, floor + 1)

    def _extend(self, name: str, counter: IdCounter) -> int:
        """Allocate a block and return its first id.

        The block comes from the frontier if this node is the allocator and has not reached its
        ceiling, and otherwise from its region. Raises SomaError if there are no ids.
        """
        is_allocator = self._is_allocator(counter)
        from_frontier = is_allocator and counter.frontier <= self._last_usable_id(counter)
        size = counter.block_size if from_frontier else self._config.id_block
        if from_frontier:
            first, end = counter.frontier, self._last_usable_id(counter)
        elif self._region is not None:
            self._prefetch(name, counter)  # prefer small ids again afterwards
            first, end = counter.region_next or self._region[0], self._region[1]
        else:
            raise SomaError(
                "next_id: this node is still joining its cluster and has no ids; try again",
                UNAVAILABLE,
            )
        last = min(first + size - 1, end)
        if last < first:
            raise SomaError("next_id: all ids have been used")
        rows: dict[tuple[str, str], str | None] = {}
        if from_frontier:
            counter.frontier = last + 1
            rows[TABLE, f"frontier/{name}"] = str(counter.frontier)
            self._raise_ceiling(name, counter)
        else:
            counter.region_next = last + 1
            rows[TABLE, f"reserve/{name}"] = str(counter.region_next)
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
        lasted = now - counter.last_block_at
        max_size = self._config.id_block * MAX_BLOCK_FACTOR
        if counter.last_block_at and lasted < QUICK_MS:
            counter.block_size = min(counter.block_size * 2, max_size)
        elif lasted > SLOW_MS:
            counter.block_size = max(counter.block_size // 2, self._config.id_block)
        counter.last_block_at = now
        counter.blocks.append(block)
        rows[TABLE, _blocks_key(name)] = json.dumps(counter.blocks)
        self._record(rows)

    def _record(self, rows: SystemRows) -> int:
        """Store `rows`, and return the ticket. After a failure, the next call stores the full state
        before another id is used.

        The in-memory change is not undone, because a handler may already be using the ids. A block
        is always stored together with the new frontier or region.
        """
        if self._unsaved:
            self._unsaved = False
            rows = {**self._rows_of(self._counters), **rows}

        def callback(ok: bool) -> None:
            if not ok:
                self._unsaved = True

        ticket = self._store.record(rows)
        self._store.on_durable(ticket, callback)
        return ticket

    def _rows_of(self, names: Iterable[str]) -> dict[tuple[str, str], str | None]:
        """Return the rows of this node's allocation state for some counters."""
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, "founder"): "1" if self._holds_frontiers else None,
            (TABLE, "region"): None if self._region is None else json.dumps(self._region),
        }
        for name in names:
            counter = self._counters[name]
            rows[TABLE, f"frontier/{name}"] = str(counter.frontier) if counter.frontier else None
            rows[TABLE, f"reserve/{name}"] = (
                str(counter.region_next) if counter.region_next else None
            )
            rows[TABLE, f"passed/{name}"] = (
                str(counter.stored_ceiling) if counter.stored_ceiling else None
            )
            rows[TABLE, _blocks_key(name)] = json.dumps(counter.blocks)
            if counter.retired_at is not None:
                rows[TABLE, f"retired/{name}"] = str(counter.retired_at)
        return rows

    # --- requests ---------------------------------------------------------------------------------

    def set_peers(self, linked: Iterable[str]) -> None:
        """Update the set of members that this node is connected to."""
        before, self._peers = self._peers, sorted(linked)
        for name, counter in self._counters.items():
            if self._is_allocator(counter):
                new_peers = [peer for peer in self._peers if peer not in before]
                self._announce_ceiling(
                    name, max(counter.ceiling, counter.frontier + counter.headroom), new_peers
                )
        for request in list(self._requests.values()):
            if request.deadline and request.peer not in self._peers:
                self._retry_other_peer(request)
        self.tick()

    def tick(self) -> None:
        """Request any missing ids, and retry timed-out requests with another member."""
        if not self._peers or not self._counters:
            return
        now = self._clock.monotonic()
        for request in list(self._requests.values()):
            if 0 < request.deadline <= now:
                self._retry_other_peer(request)
        self._poll_members()
        if self._region is None and not self._has_pending_request(""):
            self._send_request("")
        for name, counter in self._counters.items():
            self._prefetch(name, counter)

    def _retry_other_peer(self, request: PendingIdRequest) -> None:
        """Stop waiting for a request. Repeat it with the next member if it asked for ids.

        A late response is still accepted.
        """
        request.deadline = 0
        counter = self._counters.get(request.counter)
        needs_none = counter is not None and (counter.frontier or counter.retired_at is not None)
        if request.is_block_request and not needs_none:
            self._send_request(request.counter, after=request.peer)

    def _prefetch(self, name: str, counter: IdCounter) -> None:
        """Request a block, or a higher ceiling, once less than half a block is left."""
        if counter.retired_at is not None or counter.unused_count() * 2 >= counter.block_size:
            return
        if self._is_allocator(counter):
            self._raise_ceiling(name, counter)
        elif counter.frontier == 0 and not self._has_pending_request(name):
            self._send_request(name)

    def _has_pending_request(self, name: str) -> bool:
        """Return whether a request is open for ids of counter `name`, or for a region if ""."""
        return any(
            request.counter == name and request.deadline and request.is_block_request
            for request in self._requests.values()
        )

    def _send_request(self, name: str, after: str = "") -> None:
        """Request a block of counter `name`, or a region if `name` is "".

        A block is requested from the allocator if it is connected, unless it is the peer `after`,
        which has just failed. Otherwise the members are tried in turn.
        """
        if not self._peers:
            return
        peer = self._allocator
        if peer not in self._peers or (name and peer == after) or not name:
            peer = next((peer for peer in self._peers if peer > after), self._peers[0])
        self._request_number += 1
        self._track_request(PendingIdRequest(name, peer, self._request_deadline()))
        count = above = 0
        if name:
            counter = self._counters[name]
            count = counter.block_size
            above = max(self.last_used(name), counter.floor)
        message = IdRequest(self._request_number, name, region=not name, count=count, above=above)
        self._send(peer, message)

    def _request_deadline(self) -> int:
        return max(self._clock.monotonic() + self._config.read_timeout_ms, 1)

    def _track_request(self, request: PendingIdRequest) -> None:
        self._requests[self._request_number] = request
        while len(self._requests) > MAX_TRACKED_REQUESTS:
            del self._requests[next(iter(self._requests))]

    def _send(self, peer: str, message: Message) -> None:
        self._outputs.append(Send(peer, message))
        self._node.wakeup_flag.is_set = True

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
        min_ceiling = max(0, ceiling - self._counters[name].headroom // 2)
        requested = {
            (request.counter, request.peer): request.ceiling
            for request in self._requests.values()
            if request.deadline
        }
        for peer in peers:
            pending_ceiling = requested.get((name, peer))
            if pending_ceiling is None or pending_ceiling < min_ceiling:
                self._request_number += 1
                self._track_request(PendingIdRequest(name, peer, self._request_deadline(), ceiling))
                self._counters[name].reported_ceiling = max(
                    self._counters[name].reported_ceiling, ceiling
                )
                message = IdRequest(self._request_number, name, above=ceiling, announce_only=True)
                self._send(peer, message)

    def _on_ceiling_ack(self, peer: str, request: PendingIdRequest, reported: int) -> None:
        """Handle a member's acknowledgement of a ceiling. `reported` is its previous one.

        If this is its first acknowledgement since this node started, `reported` stems from an
        earlier run.
        """
        assert request.ceiling is not None
        counter = self._counters[request.counter]
        highest_known = (
            counter.reported_ceiling
            if (request.counter, peer) in self._informed
            else counter.known()
        )
        self._informed.add((request.counter, peer))
        # The peer knows of no ids beyond this node's own records, so those are up to date.
        if self._id_recovery is None and reported <= highest_known:
            counter.ceiling = max(counter.ceiling, request.ceiling)
            return
        if self._id_recovery is None:  # this node has lost part of its state
            self._id_recovery = IdRecoveryPoll(self._counters, lost=False)
        self._id_recovery.on_report(request.counter, peer, reported)
        self._poll_members()

    def _poll_members(self) -> None:
        """Query the members that have not responded, and finish recovery once enough have."""
        if self._id_recovery is not None:
            for name in self._id_recovery.pending_counters:
                self._announce_ceiling(name, 0, self._id_recovery.missing(name, self._peers))
            self._finish_poll(self._id_recovery)

    def _finish_poll(self, id_recovery: IdRecoveryPoll) -> None:
        """Continue above the highest reported id for each counter that has enough responses."""
        others = frozenset(self._witnesses.others())
        recently_started = self._witnesses.recently_started
        rows: dict[tuple[str, str], str | None] = {}
        for name in id_recovery.pending_counters:
            reported = id_recovery.highest_known_id(name, others, recently_started)
            # A node without data of its own cannot continue if no member has reported a ceiling.
            if reported is not None and not (id_recovery.lost and reported == NOT_REPORTED):
                counter = self._counters[name]
                counter.reported_ceiling = max(counter.known(), reported)
                counter.frontier = counter.reported_ceiling + 1
                rows[TABLE, f"frontier/{name}"] = str(counter.frontier)
        if rows:
            self._holds_frontiers = True
            self._record({**rows, (TABLE, "founder"): "1"})
        if not id_recovery.pending_counters:
            self._id_recovery = None
            self.tick()

    def _store_ceiling(self, name: str, ceiling: int, then: Callable[[], None]) -> None:
        """Store the allocator's ceiling, and call `then` once it is durable."""
        counter = self._counters.get(name)
        if counter is None or ceiling <= counter.stored_ceiling:
            then()
            return
        counter.stored_ceiling = ceiling

        def callback(ok: bool) -> None:
            if ok:
                then()
                self._node.wake()

        row = {(TABLE, f"passed/{name}"): str(ceiling)}
        self._store.on_durable(self._store.record(row), callback)

    def _step_down(self) -> None:
        """Give up the allocator role, which another member now holds."""
        rows: dict[tuple[str, str], str | None] = {(TABLE, "founder"): None}
        for name, counter in self._counters.items():
            counter.stored_ceiling = counter.known()
            counter.frontier = 0
            rows[TABLE, f"frontier/{name}"] = None
            rows[TABLE, f"passed/{name}"] = str(counter.stored_ceiling)
        self._holds_frontiers = False
        self._id_recovery = None
        self._record(rows)

    def transfer_allocator_role(self, live: Iterable[str]) -> None:
        """Hand the allocator role to the first live, connected member before leaving permanently.

        If the message is lost, the cluster has no allocator and nodes use their regions.
        """
        successor = next((peer for peer in sorted(live) if peer in self._peers), None)
        frontiers = {
            name: counter.frontier for name, counter in self._counters.items() if counter.frontier
        }
        if successor is None or not frontiers:
            return
        for name in frontiers:
            self._counters[name].frontier = 0
        self._holds_frontiers = False
        rows: dict[tuple[str, str], str | None] = {
            (TABLE, f"frontier/{name}"): None for name in frontiers
        }
        rows[TABLE, "founder"] = None

        def callback(ok: bool) -> None:
            if ok:
                for name, first in frontiers.items():
                    handover = IdBlock(0, name, first, last_frontier_id(first))
                    self._send(successor, handover)
                self._node.wake()

        self._store.on_durable(self._store.record(rows), callback)

    def _take_over_allocator(self, message: IdBlock) -> None:
        """Accept the frontier of a counter that a leaving allocator hands over."""
        counter = self._counters.get(message.counter)
        is_whole_range = message.last == last_frontier_id(message.first)
        if counter is not None and not counter.frontier and is_whole_range:
            counter.frontier = message.first
            self._holds_frontiers = True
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
        """Respond to a request for a block, or store the ceiling that it announces."""
        counter = self._counters.get(message.counter)
        if message.announce_only:
            known = 0 if counter is None else counter.known()
            notify = partial(self._reply, peer, message, NO_IDS, known)
            self._store_ceiling(message.counter, message.above, notify)
            return
        if counter is None or not self._is_allocator(counter):
            self._reply(peer, message, NO_IDS)
            return
        size = min(message.count or self._config.id_block, self._config.id_block * MAX_BLOCK_FACTOR)
        first = max(counter.frontier, message.above + 1)
        last = min(first + size - 1, last_frontier_id(first))
        if last < first:
            self._reply(peer, message, NO_IDS)
            return
        counter.frontier = last + 1
        self._raise_ceiling(message.counter, counter)
        rows = {(TABLE, f"frontier/{message.counter}"): str(counter.frontier)}
        self._reply_when_durable(peer, message, (first, last), rows)

    def _grant_region(self, peer: str, message: IdRequest) -> None:
        """Grant a new member the top of this node's unused region, unless that is too small."""
        if self._region is None:
            self._reply(peer, message, NO_IDS)
            return
        first, last = self._region
        floor = max([first, *(counter.region_next for counter in self._counters.values())])
        room = last - floor + 1
        share = REGION_SIZE if room > 2 * REGION_SIZE else room // 2
        if share < self._config.id_block:
            self._reply(peer, message, NO_IDS)
            return
        self._region = (first, last - share)
        rows = {(TABLE, "region"): json.dumps(self._region)}
        self._reply_when_durable(peer, message, (last - share + 1, last), rows)

    def _reply_when_durable(
        self, peer: str, message: IdRequest, span: Span, rows: SystemRows
    ) -> None:
        """Grant `span` once `rows` are stored, so that a crash cannot grant it again."""

        def callback(ok: bool) -> None:
            if ok:  # otherwise these ids are never used
                self._reply(peer, message, span)
                self._node.wake()

        self._store.on_durable(self._store.record(rows), callback)

    def _reply(self, peer: str, message: IdRequest, span: Span, reported: int = 0) -> None:
        is_allocator = self._holds_frontiers and self._id_recovery is None
        allocator = self._node.me if self._holds_frontiers else self._allocator
        block = IdBlock(message.request, message.counter, *span, allocator, is_allocator, reported)
        self._send(peer, block)

    def _receive_block(self, peer: str, message: IdBlock) -> None:
        """Handle a response: a block, a region, an acknowledged ceiling, or a rejection."""
        if message.request == 0:  # not a response, but a leaving allocator's handover
            self._take_over_allocator(message)
            return
        request = self._requests.pop(message.request, None)
        if request is None or request.counter != message.counter or request.peer != peer:
            return  # a duplicate: its ids were already added
        if message.is_allocator and (
            self._id_recovery or (self._holds_frontiers and peer < self._node.me)
        ):
            self._step_down()  # this node handed off its frontiers, then lost that record
        self._record_allocator(peer if message.is_allocator else message.allocator)
        span = (message.first, message.last)
        if message.last == 0 and not request.is_block_request:
            self._on_ceiling_ack(peer, request, message.passed)
        elif message.last == 0:
            if request.deadline:  # the peer has none: try another one after a delay
                retry = self._clock.monotonic() + self._config.resend_ms
                # A placeholder under an unused number, which `tick` retries when it times out.
                self._requests[-message.request] = PendingIdRequest(request.counter, peer, retry)
        elif not request.counter:
            self._take_region(span)
        elif request.counter in self._counters:
            self._add_block(request.counter, self._counters[request.counter], span, {})

    def _record_allocator(self, allocator: str) -> None:
        """Note which member a peer names as the allocator. If it is this node, start recovery."""
        if not allocator or allocator == self._allocator:
            return
        if allocator == self._node.me:
            if not self._holds_frontiers and self._id_recovery is None:  # it has lost its frontiers
                self._id_recovery = IdRecoveryPoll(self._counters, lost=True)
                self._poll_members()
            return
        if self._id_recovery is not None and self._id_recovery.lost:
            self._id_recovery = None  # another member has taken over the frontiers
        self._allocator = allocator
        self._store.record({(TABLE, "keeper"): allocator})

    def _take_region(self, span: Span) -> None:
        """Adopt a granted region, unless this node already has one."""
        if self._region is None:
            self._region = span
            rows = {(TABLE, "region"): json.dumps(span)}
            for name, counter in self._counters.items():
                counter.region_next = self._random_region_start()
                rows[TABLE, f"reserve/{name}"] = str(counter.region_next)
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

    def retired_at(self, name: str) -> int | None:
        """See `IdCounter.retired_at`."""
        return self._counters[name].retired_at

    def is_retired_through(self, name: str, highest: int) -> bool:
        """Return whether `retire` has given up the range of ids that includes `highest`."""
        counter = self._counters[name]
        is_retired = name in self._retired_in_this_run and counter.retired_at is not None
        return is_retired and highest <= counter.stored_ceiling

    def last_used(self, name: str) -> int:
        """Return the id of this node's last commit, or 0 if that was not a frontier id."""
        value = self._counters[name].value
        return value if is_frontier_id(value) else 0

    def floor(self, name: str) -> int:
        """Return the id above which a counter must continue, because of an import."""
        return self._counters[name].floor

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
        return any(
            not counter.frontier and not counter.blocks and counter.retired_at is None
            for counter in self._counters.values()
        )

    @property
    def has_ids_available(self) -> bool:
        """Whether `next_id` currently works in every handler."""
        return not self._counters or self._region is not None


def _is_exhausted(ceiling: int) -> bool:
    return ceiling == last_frontier_id(ceiling)


def _blocks_key(name: str) -> str:
    return f"blocks/{name}"
