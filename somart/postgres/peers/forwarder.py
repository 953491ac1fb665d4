"""Sends contended calls to their owners on the hash ring, and commit hints to a few peers."""

from collections import Counter
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic

import trio

from ...core.base import limits
from ...core.base.metrics import GAUGE, MetricFamily, MetricSample, counter_by
from ...core.context.call_context import CallContext
from ...core.executor.transaction_loop import Withdrawn
from ...core.http.messages.message import Response
from ...core.model.program_spec import STATES
from ...core.protocols.hash_ring import HashRing
from ...core.protocols.ring_hash import SEGMENT_SHIFT
from ..store.batches.member import ForeignConflict
from ..store.receipts import RECEIPTS, Declined, Receipts
from .contention import Affinity, Contention, Loss, slot_owners
from .incoming import MOST_BYTES, ForwardedRequest
from .messages import Call, Hint, Hot, PeerMessage, Ping
from .outgoing import RESULTS, Outgoing
lazy from ...core.executor.app import BoundHandler
lazy from ...core.executor.call_queue import Permit
lazy from ...core.http.access.exchange import Exchange
lazy from ...core.operations.site import Site
lazy from ...core.storage.interface import Conflict
lazy from ...core.values import Value
lazy from ..store.cached.commit_hints import CommitHints
lazy from .link import Link
lazy from .network import Peer

_DRAIN_SECONDS = 2.0


class Forwarder:
    """A site's `Forwarding`. The ring has this node and the linked ones with the same `build`."""

    def __init__(
        self, site: Site, build: str, receipts: Receipts, hints: CommitHints, nursery: trio.Nursery
    ) -> None:
        self._site, self._build, self._nursery = site, build, nursery
        self._receipts, self._hints = receipts, hints
        self._links: dict[Outgoing, Peer] = {}
        self._owners: dict[str, Outgoing] = {}
        self._ring = HashRing([site.app.node])
        self._contention = Contention(lambda key: self._broadcast(Hot(key)))
        self._serving: dict[tuple[Link, int], ForwardedRequest] = {}
        self._finished = trio.lowlevel.ParkingLot()
        self._results = Counter(dict.fromkeys(RESULTS, 0))
        self._received = Counter(call=0, hint=0)
        cells = site.app.cells.values()
        self._slots = {one.table: one.name for cell in cells for one in cell.soma_slots.values()}
        self._slots |= {one.table: STATES for c in cells for one in c.soma_machines.values()}
        infos = [(cell.soma_path, info) for cell in cells for info in cell.soma_handlers.values()]
        if any(info.error_handler and info.changes for _, info in infos):
            infos = []  # its transaction has no receipt, so it could take effect twice
        infos = [(cell, x) for cell, x in infos if x.affinity and not x.outside]
        owners = slot_owners(info for _, info in infos)
        self._handlers: dict[Hashable, Affinity] = {
            (cell, info.name): Affinity(info, owners) for cell, info in infos
        }

    # --- routing ----------------------------------------------------------------------------------

    def is_remote(self, ready: BoundHandler, args: Sequence[Value], permit: Permit) -> bool:
        return bool(self._owners) and self._place(ready, args, permit) is not None

    def _place(
        self, ready: BoundHandler, args: Sequence[Value], permit: Permit, origin: Link | None = None
    ) -> Outgoing | None:
        """Return the link to a call's owner, or None if the call is to run here."""
        if (handler := self._handlers.get(ready.plan.name)) is None:
            return None
        key = self._contention.route(handler, args, now := monotonic())
        owner = None if origin else self._owner(key)
        if owner is None and permit.on_conflict is None:
            self._contention.note_run(handler, key, origin.peer if origin else "", now)
            permit.on_conflict = partial(self._on_conflict, handler, args, now, origin)
        return owner

    def _owner(self, key: int | None) -> Outgoing | None:
        if key is None:
            return None
        owner = self._owners.get(self._ring.owners(key >> SEGMENT_SHIFT, 1)[0])
        return owner if owner is not None and owner.link.is_open else None

    def _on_conflict(
        self,
        handler: Affinity,
        args: Sequence[Value],
        began: float,
        origin: Link | None,
        conflict: Conflict,
    ) -> bool:
        """Learn from a conflict, and return whether the call should leave this node."""
        if isinstance(conflict, ForeignConflict):
            slot = self._slots.get(conflict.table.removesuffix("#log"), "")
            loss = Loss(slot, conflict.contended)
            self._contention.note_conflict(handler, args, loss, began, monotonic())
        if origin is not None:
            return conflict.table == RECEIPTS or not origin.is_open
        return self._owner(self._contention.route(handler, args, monotonic())) is not None

    async def run(
        self, exchange: Exchange, ready: BoundHandler, run_here: Callable[[], Awaitable[Response]]
    ) -> Response:
        """See `Forwarding.run`. A call makes at most one hop."""
        request, permit, args = exchange.request, exchange.permit, exchange.args or ()
        if isinstance(exchange.origin, ForwardedRequest):
            self._place(ready, args, permit, exchange.origin.link)
            with suppress(Withdrawn):
                return await run_here()
            raise Declined
        if self._owners and len(request.body) <= MOST_BYTES and request.upload is None:
            if (owner := self._place(ready, args, permit)) is None:
                with suppress(Withdrawn):
                    return await run_here()
                owner = self._place(ready, args, permit)
            if owner and (response := await self._forward(owner, exchange, ready)):
                return response
        permit.on_conflict = None
        return await run_here()

    async def _forward(
        self, owner: Outgoing, exchange: Exchange, ready: BoundHandler
    ) -> Response | None:
        left = min(exchange.permit.timeout - exchange.permit.waited, 1e9)
        deadline = self._site.app.engine.clock() + int(1000 * left)
        call = owner.send(exchange, deadline, ready.info.changes)
        await call.done.wait()
        self._results[call.result] += 1
        if (reply := call.outcome()) is None:
            return None
        exchange.entity = reply.entity
        exchange.call = CallContext(ready.owner.soma_path, ready.info.name)
        exchange.call.rows_read, exchange.call.round_trips = reply.rows_read, reply.round_trips
        content = reply.status, reply.body, reply.content_type, reply.headers
        return Response(*content, error=reply.error, location=reply.location)

    # --- links ------------------------------------------------------------------------------------

    async def use(self, peer: Peer, link: Link) -> str | None:
        """Send calls and hints over a link until it closes, and return the reason."""
        self._links[outgoing := Outgoing(link, self._receipts)] = peer
        self._update_ring()
        try:
            return await outgoing.run()
        finally:
            del self._links[outgoing]
            self._update_ring()
            self._nursery.start_soon(outgoing.settle)

    def _update_ring(self) -> None:
        me, links = self._site.app.node, self._links.items()
        self._owners = {peer.name: one for one, peer in links if peer.contact.build == self._build}
        self._owners.pop(me, None)
        self._ring = HashRing([me, *self._owners])
        has_few = 0 < len(links) <= limits.POSTGRES_HINTED_PEERS
        self._hints.on_commit = (lambda hint: self._broadcast(Hint(hint))) if has_few else None

    def _broadcast(self, message: Hot | Hint) -> None:
        for outgoing in self._links:
            outgoing.link.send(message)
            outgoing.link.flush()

    async def serve(self, link: Link) -> None:
        """Take a peer's calls and hints until its link closes."""
        await link.run(partial(self._receive, link))

    def _receive(self, link: Link, message: PeerMessage) -> None:
        if isinstance(message, Call):
            self._received["call"] += 1
            self._serving[link, message.number] = ForwardedRequest(self._site, message, link)
            self._nursery.start_soon(self._serve_call, link, message.number)
        elif isinstance(message, Hint):
            self._received["hint"] += 1
            self._hints.apply(message.content)
        elif isinstance(message, Hot):
            self._contention.mark_hot(message.key, monotonic())
        elif isinstance(message, Ping):
            for request in filter(None, (self._serving.get((link, n)) for n in message.abandoned)):
                request.is_abandoned = True
            link.send(Ping([]))

    async def _serve_call(self, link: Link, number: int) -> None:
        try:
            link.send(await self._serving[link, number].serve())
        except Exception as error:  # a bug must not stop the node; the receipt decides the call
            self._site.log.fault(error)
            link.close("internal error")
        finally:
            del self._serving[link, number]
            self._finished.unpark_all()

    async def drain(self) -> None:
        """Give the calls of other nodes a moment to finish before this node stops."""
        with trio.move_on_after(_DRAIN_SECONDS):
            while self._serving:
                await self._finished.park()

    def metrics(self) -> list[MetricFamily]:
        sent, received = "Calls sent to their owner.", "Messages received from other nodes."
        linked = [MetricSample(len(self._links))]
        return [
            MetricFamily("soma_peers", GAUGE, "Nodes that this one has a link to.", linked),
            counter_by("result", "soma_forwarded_calls", sent, self._results),
            counter_by("kind", "soma_peer_messages", received, self._received),
        ]
