"""Orders transactions and reads through etcd, as `ConsensusService` does through Raft.

A watch keeps the mirror up to date. A proposal becomes an etcd transaction, which is resent until
etcd responds or it times out. A read fetches the revision of the latest transaction, and waits for
the mirror to reach it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import aclosing
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count

import trio

from ..cluster.raft.proposal import Proposal, TransactionId
from ..cluster.raft.replicated_state import DEPOSED, CommandOutcome
from ..cluster.raft.service import ConsensusFailure, ProposalCallback, ReadCallback
from ..core.node.etcd_options import Endpoint
from .client import (
    DENIED,
    EXHAUSTED,
    INVALID,
    NO_SPACE,
    NOT_FOUND,
    PRECONDITION,
    EtcdClient,
    EtcdError,
    Json,
    from_wire,
    key_after,
)
from .leases import EtcdSession
from .mirror import EtcdMirror, TxnChannel, TxnPlan, TxnResult

PAGE_ROWS = 1_000
"""The maximum number of rows per page."""
PAGE_BYTES = 4 * 1024 * 1024
"""The target size of a page. etcd limits pages by rows, and a row may have a megabyte."""
FIRST_ROWS = 16
"""The number of rows in the first page, before their size is known."""
CHANNELS = 64
PAUSE_SECONDS = 0.02
_REFUSALS = frozenset({INVALID, EXHAUSTED, PRECONDITION, DENIED})
"""The codes of rejections that a retry cannot fix: too large, no space, or not permitted."""
_BUSY = "too many requests"
"""The only transient error with one of these codes."""


@dataclass(frozen=True, slots=True)
class EtcdTimeouts:
    """Timeouts in seconds: `give_up` for a client's response, `stale` for a lagging watch."""

    give_up: float = 4.0
    stale: float = 1.0


@dataclass(slots=True)
class _PendingTxn:
    plan: TxnPlan
    done: ProposalCallback
    record: str
    sent: bool = False
    """Whether an attempt got no response, so that it may have been applied or may still be."""

    def mark_sent(self) -> None:
        """Record that the transaction may be applied, whether or not a response arrives."""
        self.sent = True


class EtcdSequencer:
    """Sequences transactions while `run` is running. Use it from one event loop only."""

    def __init__(
        self,
        client: EtcdClient,
        mirror: EtcdMirror,
        session: EtcdSession,
        note: Callable[[str], None],
        times: EtcdTimeouts = EtcdTimeouts(),
        in_flight: int = 4_096,
    ) -> None:
        self._client = client
        self._mirror = mirror
        self.session = session
        self._note = note
        self._times = times
        self._in_flight = in_flight
        self.loaded = trio.Event()
        self._nursery: trio.Nursery | None = None
        self._give, self._take = trio.open_memory_channel[TxnChannel](CHANNELS)
        for index in range(CHANNELS):
            self._give.send_nowait(TxnChannel(str(index)))
        self._pending = 0
        self._number = 0
        self._readers: list[tuple[ReadCallback, float]] = []
        self._requested = trio.Event()
        self._waiting: list[tuple[int, int, trio.Event]] = []
        self._count = count()
        self._wanted = 0
        self._behind_since = 0.0
        self._page_rows = FIRST_ROWS
        self._watching: trio.CancelScope | None = None

    @property
    def revision(self) -> int:
        """The revision of the newest mirrored change."""
        return self._mirror.applied

    @property
    def endpoint(self) -> Endpoint:
        """The etcd member that currently receives the calls."""
        return self._client.endpoint

    async def run(self) -> None:
        """Run until cancelled, and then fail the reads that are still waiting."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                nursery.start_soon(self.session.run)
                nursery.start_soon(self._watch_loop)
                nursery.start_soon(self._monitor_watch)
                nursery.start_soon(self._serve_reads)
        finally:
            self._nursery = None
            for ready, _ in self._readers:
                ready(ConsensusFailure("the node is stopping", definite=True))
            with trio.CancelScope(shield=True):
                await self._client.aclose()

    # --- the watch -------------------------------------------------------------------------------

    async def _watch_loop(self) -> None:
        failing = False
        while True:
            endpoint = self._client.endpoint
            try:
                if not self.loaded.is_set():
                    await self._load()
                failing = False
                with trio.CancelScope() as self._watching:
                    await self._watch()
                if self._watching.cancelled_caught:
                    self._client.fail_over_from(endpoint)
            except EtcdError as error:
                if not failing:
                    self._note(f"warning: etcd: {error}")
                failing = True
            finally:
                self._watching = None
            await trio.sleep(0.2 if failing else PAUSE_SECONDS)

    async def _load(self) -> None:
        """Load all keys at one revision, page by page."""
        first, pairs, revision = self._mirror.first, list[Json](), 0
        while True:
            response = await self._page(first, revision)
            revision = revision or int(response["header"]["revision"])
            page = response.get("kvs", [])
            pairs += page
            if not response.get("more"):
                break
            first = key_after(page[-1]["key"])
            self._page_rows = _next_page_size(page)
        self._mirror.load(pairs, revision)
        self.loaded.set()
        self._on_revision_advanced()

    async def _page(self, first: str, revision: int) -> Json:
        """Return a page of rows from `first` at `revision` (0 for the newest). Raises EtcdError."""
        deadline = trio.current_time() + self._times.give_up
        while True:
            rows = str(self._page_rows)
            message: Json = {"key": first, "range_end": self._mirror.last, "limit": rows}
            if revision:
                message["revision"] = str(revision)
            try:
                return await self._client.call("kv/range", message)
            except EtcdError as error:
                self._page_rows = max(1, self._page_rows // 4)  # the page may have been too large
                if error.final or trio.current_time() >= deadline:
                    raise
            await trio.sleep(PAUSE_SECONDS)

    async def _watch(self) -> None:
        mirror = self._mirror
        unfinished: list[Json] = []
        """The events of the newest revision, while more of them may follow."""
        async with aclosing(
            self._client.watch(
                mirror.first, mirror.last, mirror.applied + 1, self._on_watch_activity
            )
        ) as results:
            async for result in results:
                if result.get("canceled"):
                    if int(result.get("compact_revision", 0)):
                        self.loaded = trio.Event()  # the history is compacted: reload
                    raise EtcdError(str(result.get("cancel_reason", "watch ended")), sent=False)
                unfinished += result.get("events", ())
                if result.get("fragment"):
                    whole, unfinished = _split_complete_revisions(unfinished)
                else:
                    whole, unfinished = unfinished, []
                mirror.apply(whole)
                self._on_revision_advanced()

    def _on_watch_activity(self) -> None:
        """Record that the watch is alive, although it may be lagging."""
        self._behind_since = trio.current_time()

    async def _monitor_watch(self) -> None:
        """Fail over if the watch stalls, as it does on a partitioned member."""
        while True:
            await trio.sleep(self._times.stale / 4)
            if self._wanted <= self.revision:
                self._behind_since = trio.current_time()
            elif trio.current_time() - self._behind_since > self._times.stale:
                self._behind_since = trio.current_time()
                if self._watching is not None:
                    self._watching.cancel()

    def _reset_mirror(self) -> None:
        """Reload everything, because etcd has been restored to an older state."""
        self._note("warning: etcd: the revision has decreased; reloading all data")
        self._mirror.doubt()
        self.loaded = trio.Event()
        if self._watching is not None:
            self._watching.cancel()

    def _on_revision_advanced(self) -> None:
        applied = self.revision
        while self._waiting and self._waiting[0][0] <= applied:
            heappop(self._waiting)[2].set()

    async def _wait_for_revision(self, revision: int) -> None:
        """Wait until the mirror has reached a revision."""
        if revision <= self.revision and self.loaded.is_set():
            return
        if self._wanted <= self.revision:
            self._behind_since = trio.current_time()
        self._wanted = max(self._wanted, revision)
        event = trio.Event()
        heappush(self._waiting, (revision, next(self._count), event))
        await event.wait()

    # --- reads -----------------------------------------------------------------------------------

    def read(self, ready: ReadCallback) -> None:
        """Call `ready` once everything acknowledged before this call is mirrored."""
        if self._nursery is None:
            ready(ConsensusFailure("this node has no connection to etcd yet", definite=True))
            return
        self._readers.append((ready, trio.current_time() + self._times.give_up))
        self._requested.set()

    async def _serve_reads(self) -> None:
        """Serve reads in batches: those that arrive during one request share the next."""
        assert self._nursery is not None
        while True:
            await self._requested.wait()
            self._requested = trio.Event()
            readers, self._readers = self._readers, []
            if not readers:
                continue
            message = {"key": self._mirror.wire("#clock")}
            left = max(0.01, readers[0][1] - trio.current_time())
            before = self.revision  # the watch may overtake the response
            try:
                response = await self._client.call_with_retries("kv/range", message, left)
            except EtcdError as error:
                self._fail_readers(readers, str(error))
                continue
            except trio.Cancelled:  # `run` fails these reads
                self._readers[:0] = readers
                raise
            if int(response["header"]["revision"]) < before:
                self._reset_mirror()
            pairs = response.get("kvs", [])
            revision = int(pairs[0]["mod_revision"]) if pairs else 0
            if revision <= self.revision and self.loaded.is_set():
                for ready, _ in readers:
                    ready(None)
            else:
                self._nursery.start_soon(self._complete_readers, readers, revision)

    def _fail_readers(self, readers: list[tuple[ReadCallback, float]], text: str) -> None:
        now = trio.current_time() + 0.1
        self._readers[:0] = [reader for reader in readers if reader[1] > now]
        if self._readers:
            self._requested.set()
        for ready, deadline in readers:
            if deadline <= now:
                ready(ConsensusFailure(f"etcd is not responding: {text}", definite=True))

    async def _complete_readers(
        self, readers: list[tuple[ReadCallback, float]], revision: int
    ) -> None:
        failure: ConsensusFailure | None = ConsensusFailure(
            "the etcd watch is lagging: try again", definite=True
        )
        try:
            with trio.move_on_at(readers[0][1]):
                await self.loaded.wait()
                await self._wait_for_revision(revision)
                failure = None
        finally:
            for ready, _ in readers:
                ready(failure)

    # --- transactions ----------------------------------------------------------------------------

    def propose(
        self, make: Callable[[TransactionId, int], Proposal], done: ProposalCallback
    ) -> None:
        """Submit a transaction, and call `done` with its outcome. Raises ConsensusFailure."""
        if self._nursery is None:
            raise ConsensusFailure("this node has no connection to etcd yet", definite=True)
        if self._pending >= self._in_flight:
            raise ConsensusFailure("too many transactions in flight", definite=True)
        self._pending += 1
        self._number += 1
        record = f"{self.session.lease:x}.{self._number}"
        proposal = make(TransactionId("", 0, self._number), 0)
        pending = _PendingTxn(self._mirror.plan(proposal, record), done, record)
        self._nursery.start_soon(self._run_proposal, pending)

    async def _run_proposal(self, pending: _PendingTxn) -> None:
        deadline = trio.current_time() + self._times.give_up
        response: CommandOutcome | ConsensusFailure | None = None
        try:
            with trio.move_on_at(deadline):
                response = await self._await_decision(pending)
            if isinstance(response, CommandOutcome):  # so that what runs next here sees it
                with trio.move_on_at(deadline):
                    await self._wait_for_revision(response.revision)
        finally:
            self._pending -= 1
            pending.done(response or _timeout_failure(pending))

    async def _await_decision(self, pending: _PendingTxn) -> CommandOutcome | ConsensusFailure:
        if not self.loaded.is_set():  # the transaction read an unloaded mirror
            await self.loaded.wait()
            return CommandOutcome(TransactionId("", 0, 0), 0, "conflict")
        if pending.plan.deposed:
            return CommandOutcome(TransactionId("", 0, 0), 0, DEPOSED)
        channel = await self._take.receive()
        try:
            return await self._submit_on_channel(pending, channel)
        finally:
            self._give.send_nowait(channel)

    async def _submit_on_channel(
        self, pending: _PendingTxn, channel: TxnChannel
    ) -> CommandOutcome | ConsensusFailure:
        number = int(pending.record.rpartition(".")[2])
        given = TransactionId("", 0, number)
        while True:
            if await self._renew_channel_lease(channel) and pending.sent:
                return _timeout_failure(pending)  # the old channel held the outcome
            before = pending.sent
            message = self._mirror.message(pending.plan, channel, number)
            try:
                response = await self._client.call("kv/txn", message, sending=pending.mark_sent)
            except EtcdError as error:
                if NO_SPACE in str(error):
                    return await self._resolve_no_space(channel, number, before)
                pending.sent = before or error.sent
                failure = self._judge(error, channel, pending)
                if failure is not None:
                    return failure
                await trio.sleep(PAUSE_SECONDS)
                continue
            verdict = self._mirror.verdict(pending.plan, channel, number, response)
            if verdict.applied:
                return CommandOutcome(given, verdict.revision)
            if verdict.lost and before:
                return _timeout_failure(pending)
            pending.sent = before and not verdict.again
            if verdict.refused and before:  # an earlier attempt may still come
                return await self._fence_channel(pending, channel, number, verdict)
            if verdict.refused:
                return CommandOutcome(given, verdict.revision, verdict.refused)

    async def _resolve_no_space(
        self, channel: TxnChannel, number: int, before: bool
    ) -> CommandOutcome | ConsensusFailure:
        """Determine the outcome of a transaction that etcd rejected with "no space".

        etcd may have executed it anyway, which its channel shows. `before` means that an earlier
        attempt got no response, and may be applied once there is space again.
        """
        deadline = trio.current_time() + self._times.give_up
        message = {"key": self._mirror.wire(channel.name)}
        while trio.current_time() < deadline:
            try:
                pairs = (await self._client.call("kv/range", message)).get("kvs", [])
            except EtcdError:
                await trio.sleep(PAUSE_SECONDS)
                continue
            if pairs and from_wire(pairs[0]["value"]) == str(number):
                channel.revision = int(pairs[0]["mod_revision"])
                return CommandOutcome(TransactionId("", 0, number), channel.revision)
            if channel.revision and not pairs:
                break  # the channel was deleted with its lease
            return ConsensusFailure(
                f"etcd rejected the transaction: {NO_SPACE}", definite=not before
            )
        return ConsensusFailure(f"{NO_SPACE} in etcd: the write may have happened", definite=False)

    async def _fence_channel(
        self, pending: _PendingTxn, channel: TxnChannel, number: int, refused: TxnResult
    ) -> CommandOutcome | ConsensusFailure:
        """Advance a channel, so that no earlier attempt on it can still be applied."""
        given, nothing = TransactionId("", 0, number), TxnPlan()
        self._number += 1
        own = self._number
        while True:
            try:
                response = await self._client.call(
                    "kv/txn", self._mirror.message(nothing, channel, own)
                )
            except EtcdError as error:
                if error.code == NOT_FOUND:  # nothing can be put under that lease any more
                    self.session.lost(channel.lease)
                    return _timeout_failure(pending)
                await trio.sleep(PAUSE_SECONDS)
                continue
            verdict = self._mirror.verdict(nothing, channel, own, response)
            if verdict.applied:
                pending.sent = False
                return CommandOutcome(given, refused.revision, refused.refused)
            if verdict.seen == str(number):  # the earlier attempt was applied
                return CommandOutcome(given, channel.revision)
            if verdict.lost:
                return _timeout_failure(pending)

    async def _renew_channel_lease(self, channel: TxnChannel) -> bool:
        """Attach a channel to the current lease, and return whether it had a different one."""
        await self.session.begun.wait()
        lease = self.session.lease
        if channel.lease == lease:
            return False
        index = channel.name.rpartition("/")[2]
        channel.name, channel.lease, channel.revision = (
            f"!lane/{lease:x}/{index}",
            lease,
            0,
        )
        return True

    def _judge(
        self, error: EtcdError, channel: TxnChannel, pending: _PendingTxn
    ) -> ConsensusFailure | None:
        """Return the failure that an error means for a transaction, or None if it may be resent."""
        if error.code == NOT_FOUND:
            self.session.lost(channel.lease)
        elif error.final and error.code in _REFUSALS and _BUSY not in str(error):
            return ConsensusFailure(
                f"etcd rejected the transaction: {error}", definite=not pending.sent
            )
        return None


def _next_page_size(page: list[Json]) -> int:
    """Return the row count for the next page, estimated from the size of this one."""
    size = sum(len(pair.get("value", "")) + len(pair["key"]) for pair in page)
    return max(1, min(PAGE_ROWS, 4 * len(page), PAGE_BYTES * len(page) // size))


def _split_complete_revisions(events: list[Json]) -> tuple[list[Json], list[Json]]:
    """Split events into those of complete revisions and those of the newest one.

    A transaction must never be visible in part.
    """
    newest = events[-1]["kv"]["mod_revision"] if events else ""
    at = len(events)
    while at and events[at - 1]["kv"]["mod_revision"] == newest:
        at -= 1
    return events[:at], events[at:]


def _timeout_failure(pending: _PendingTxn) -> ConsensusFailure:
    if pending.sent:
        return ConsensusFailure(
            "no response from etcd: the write may have happened", definite=False
        )
    return ConsensusFailure("etcd cannot be reached: nothing was written", definite=True)
