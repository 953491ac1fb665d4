"""Queries and key ranges of a sharded table, answered from the owners' indexes.

Every connected node sends its next page of matching rows. Up to the *horizon*, where the shortest
page ends, the pages contain the newest version of every matching row. They may also contain
outdated versions, so an owner that did not send a row is asked for its version of that key, and the
later version wins, as for a single key. Consistent replicas need no such second round.

A search is an optional field of `Values`. If a peer lacks the index, the caller scans the table
(`remote_scans.py`). See design/replicas.md.

For example, if node a sends keys 1, 4 and 9, and node b sends 2, 3 and 5, and both have more, the
horizon is 5. Key 9 waits for the next round, because b may have rows between 5 and 9.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple

from msgspec import msgpack

from ...core.base import limits
from ...core.protocols.conflict_resolution import join_vectors
from ...core.protocols.ring_hash import SEGMENTS, segment_of
from ...core.protocols.wire.messages import (
    Found,
    GetReply,
    Search,
    Values,
    ValuesReply,
    VectorWire,
    Write,
)
from ...core.storage.index_ranges import IndexUnusable
from ..eventual.remote_reads import SearchCallback
from ..eventual.replica_state import entry_of_write
from ..eventual.shard_search import Position, ShardQuery
from ..timer_queue import ScheduledAction
from .anti_entropy import MAX_KEYS_PER_MESSAGE
from .read_repair import keep_newest, unavailable
from .remote_scans import DIGESTS
lazy from .read_source import ReadSource

_ALL_SEGMENTS = (1 << SEGMENTS) - 1
_GROWTH = 4
"""The factor by which each page is larger than the previous one."""


@lru_cache(maxsize=256)
def _bitmap(segments: frozenset[int]) -> int:
    return sum(1 << segment for segment in segments)


def respond_to_search(reads: ReadSource, message: Values, search: Search) -> ValuesReply:
    """Return this node's page of matching rows in the segments that it serves."""
    replica, table = reads.context.replica, message.table
    served = reads.served_segments(table)
    bitmap = _bitmap(served).to_bytes(SEGMENTS // 8)
    writes: list[Write] = []
    result = Found(bitmap, flags=b"")
    if search.keys:
        writes = replica.states_of(table, search.keys, search.values)
    else:
        limit = min(search.most, MAX_KEYS_PER_MESSAGE)
        max_bytes = reads.context.config.page_bytes
        try:
            entries = search.entries and replica.index_range(table, *search.entries)
            query = ShardQuery(entries, search.descending, search.values, search.before)
            writes, through, flags = replica.search(
                table, query, search.after, limit, max_bytes, served
            )
            result = Found(bitmap, through, flags=flags.to_bytes(flags.bit_length() // 8 + 1))
        except IndexUnusable:
            result = Found(bitmap, indexed=False)
    return ValuesReply(message.request, writes, "", [], "", reads.causality.vector(), [], result)


class _SearchPage(NamedTuple):
    """One node's response. `served` is the bitmap of the segments for which it counts."""

    writes: dict[str, Write]
    served: int
    through: Position | None
    """The last position that the node has examined, or None if it has no more rows."""
    flags: int


class TableSearch:
    """A search for the first `limit` rows after a position, or for all if `limit` is None."""

    def __init__(
        self,
        reads: ReadSource,
        table: str,
        query: ShardQuery,
        limit: int | None,
        on_result: SearchCallback,
    ) -> None:
        self._reads = reads
        self._context = reads.context
        self._table = table
        self._query = query
        self._limit = limit
        self._on_result = on_result
        self._page_size = min(
            limits.ROWS_PER_PAGE if limit is None else max(limit, 1), MAX_KEYS_PER_MESSAGE
        )
        self._rows: dict[str, tuple[Position, Write]] = {}
        self._flags = 0
        self._seen: VectorWire = {}
        self._failed_peers: dict[str, bool] = {}
        """The peers that have failed to respond, and are not asked again."""
        self._request = 0
        self._waiting: dict[str, bool] = {}
        self._pages: dict[str, _SearchPage] = {}
        """The responses to the current request."""
        self._then: Callable[[], None] = self._merge_pages
        """The step that follows the current request."""
        self._timers: list[ScheduledAction] = []
        """The timer of `_skip_slow_peers` until it fires, and that of the timeout."""
        self._after: Position | None = None
        self._horizon: Position | None = None
        self._candidates: dict[str, Write] = {}
        self._confirmed: dict[str, _SearchPage] = {}
        """The pages of the peers that need not be asked about any candidate."""

    def begin(self, after: Position | None) -> None:
        """Start the search. The result is delivered once, immediately or later."""
        if _is_sendable(self._query, after):
            self._request_page(after)
        else:
            self._on_result(None)

    # --- merging ----------------------------------------------------------------------------------

    def _request_page(self, after: Position | None) -> None:
        context = self._context
        self._after = after
        self._confirmed = {}
        peers = [
            peer
            for peer in context.others()
            if peer in context.linked and peer not in self._failed_peers
        ]
        self._send(dict.fromkeys(peers, self._search()), self._merge_pages)

    def _merge_pages(self) -> None:
        """Collect the candidates up to the horizon, and check them with their other owners."""
        query, pages = self._query, self._pages
        writes, through, flags = self._context.replica.search(
            self._table, query, self._after, self._page_size, self._context.config.page_bytes
        )  # all local rows count, since those that await handoff may be newer than the owners'
        all_pages = [
            _SearchPage({write.key: write for write in writes}, 0, through, flags),
            *pages.values(),
        ]
        ends = query.sorted((page.through, None) for page in all_pages if page.through is not None)
        self._horizon = ends[0][0] if ends else None
        self._candidates = {}
        for page in all_pages:
            self._flags |= page.flags
            self._add(page.writes.values())
        keys = [key for key, write in self._candidates.items() if self._position(write)]
        self._candidates = {key: self._candidates[key] for key in keys}
        checks: dict[str, Search] = {}
        for peer, page in pages.items():
            unsent = [
                key for key in keys if key not in page.writes and page.served >> segment_of(key) & 1
            ]
            if unsent:
                checks[peer] = self._search(unsent)
            else:
                self._confirmed[peer] = page
        self._send(checks, self._accept_candidates)

    def _accept_candidates(self) -> None:
        """Keep the candidates whose newest version still matches, and continue if necessary."""
        keys = list(self._candidates)
        for page in self._pages.values():
            self._add(page.writes.values())
        self._add(self._context.replica.states_of(self._table, keys, self._query.values))
        for key in keys:
            if (position := self._position(self._candidates[key])) is not None:
                self._rows[key] = position, self._candidates[key]
        if self._horizon is None or (self._limit is not None and len(self._rows) >= self._limit):
            self._reads.causality.wait(self._seen, self._on_caught_up)
        else:
            self._page_size = min(self._page_size * _GROWTH, MAX_KEYS_PER_MESSAGE)
            self._context.later(0, lambda: self._request_page(self._horizon))
            self._context.wake()

    def _add(self, writes: Iterable[Write]) -> None:
        keep_newest(self._candidates, writes, with_values=self._query.values)

    def _position(self, write: Write) -> Position | None:
        """Return the position of a visible, matching row within the horizon, or else None."""
        query = self._query
        if write.kind is None or 0 < write.expires <= self._context.clock.wall():
            return None
        position, flags = query.position(write.key, query.entries and entry_of_write(write))
        self._flags |= flags
        if position is None:
            return None
        beyond = self._horizon is not None and query.precedes(self._horizon, position)
        return None if beyond else position

    def _on_caught_up(self, ok: bool) -> None:
        """Respond once this node has seen everything that the owners had (`causal`)."""
        if ok:
            rows = self._query.sorted(self._rows.values())[: self._limit]
            self._on_result(([write for _, write in rows], self._flags))
        else:
            self._on_result(unavailable({**self._confirmed, **self._pages}, self._table, []))

    # --- requests ---------------------------------------------------------------------------------

    def _search(self, keys: Iterable[str] = ()) -> Search:
        """Return the request for the next page or, with `keys`, for the versions of those keys."""
        wanted = self._query.entries
        entries = wanted and (wanted.index.text, wanted.low, wanted.high)
        query = self._query
        return Search(
            (),
            "",
            query.descending,
            query.values,
            query.before,
            self._after,
            self._page_size,
            list(keys),
            entries,
        )

    def _send(self, searches: Mapping[str, Search], then: Callable[[], None]) -> None:
        """Send each peer its request, and call `then` when `_pages` has the responses."""
        context = self._context
        self._pages = {}
        self._then = then
        self._waiting = dict.fromkeys(searches, True)
        if not searches:
            self._complete()
            return
        self._request = context.next_request_id()
        self._reads.open[self._request] = self
        after = self._reads.causality.vector()
        for peer, search in searches.items():
            request = Values(self._request, self._table, [0], DIGESTS, after, search=search)
            context.send(peer, request)
        timeout = context.config.read_timeout_ms
        self._timers = [
            context.later(max(1, timeout // 4), self._skip_slow_peers),
            context.later(timeout, self._complete),
        ]
        context.wake()

    def on_response(self, peer: str, message: GetReply | ValuesReply) -> None:
        """Record a peer's page, limited to the segments that it both owns and serves."""
        if not isinstance(message, ValuesReply) or peer not in self._waiting:
            return
        result, context = message.found, self._context
        if message.refused:
            self.lost(peer)
        elif result is None or not result.indexed:
            # The peer has no such index: the caller must scan instead.
            self._close()
            self._on_result(None)
        else:
            owned = context.segments_of(peer, context.replica.copies(self._table) or 0)
            served = int.from_bytes(result.served) & _bitmap(owned)
            writes = {
                write.key: write for write in message.writes if served >> segment_of(write.key) & 1
            }
            self._pages[peer] = _SearchPage(
                writes, served, result.through, int.from_bytes(result.flags or b"")
            )
            self._seen = join_vectors(self._seen, message.seen)
            del self._waiting[peer]
            self._continue()

    def lost(self, peer: str) -> None:
        if self._waiting.pop(peer, False):
            self._failed_peers[peer] = True
            self._continue()

    def _continue(self) -> None:
        """Complete the request once all peers have responded, or all but unneeded slow ones."""
        skips_slow_peers = len(self._timers) == 1
        if not self._waiting or (skips_slow_peers and not self._uncovered()):
            self._complete()

    def _skip_slow_peers(self) -> None:
        """From now on, wait only as long as a segment has no response."""
        del self._timers[0]
        self._continue()

    def _uncovered(self) -> int:
        """Return the bitmap of the segments for which no node has responded."""
        covered = _bitmap(self._reads.served_segments(self._table))
        for page in (*self._pages.values(), *self._confirmed.values()):
            covered |= page.served
        return _ALL_SEGMENTS & ~covered

    def _complete(self) -> None:
        """End the current request, and run its next step unless some segment has no response."""
        self._failed_peers.update(self._waiting)
        self._close()
        if uncovered := self._uncovered():
            self._fail([segment for segment in range(SEGMENTS) if uncovered >> segment & 1])
            return
        try:
            self._then()
        except IndexUnusable:
            self._on_result(None)

    def _fail(self, segments: list[int]) -> None:
        context = self._context
        owners = {*context.owners(self._table, segment) for segment in segments}
        self._on_result(unavailable(owners - {context.me}, self._table, segments))

    def _close(self) -> None:
        self._reads.open.pop(self._request, None)
        for timer in self._timers:
            timer.cancel()
        self._timers = []
        self._waiting = {}


def _is_sendable(query: ShardQuery, after: Position | None) -> bool:
    """Return whether a message can carry the bounds, which must have no lone surrogates."""
    try:
        msgpack.encode((query.before, after))
    except UnicodeError:
        return False
    return True
