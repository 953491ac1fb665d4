"""The calls that this node has forwarded over one link, and their outcomes if the link fails."""

from dataclasses import dataclass, field
from itertools import count

import trio
from msgspec import msgpack

from ...core.errors import UNKNOWN, SomaError
from ...core.executor.call_queue import Permit
from ...core.http.access.exchange import Exchange
from ..store.receipts import Receipts
from .link import NONCE_BYTES, Link
from .messages import Call, Decline, PeerMessage, Ping, Reply

PING_SECONDS, SILENT_PINGS = 0.25, 8
"""An owner that misses this many pings is given up. A timeout would count our own pauses too."""

ANSWERED, DECLINED, RECOVERED, FENCED, IN_DOUBT = RESULTS = (
    "answered",
    "declined",
    "recovered",
    "fenced",
    "unknown",
)


@dataclass(slots=True)
class ForwardedCall:
    """A call and one of the `RESULTS`. Unless that is IN_DOUBT, no `reply` means no effect."""

    message: Call
    permit: Permit
    may_write: bool
    result: str = IN_DOUBT
    reply: Reply | None = None
    done: trio.Event = field(default_factory=trio.Event)

    def outcome(self) -> Reply | None:
        """Return the reply, or None if the call may run again. Raises SomaError."""
        if self.result == IN_DOUBT:
            reason = "neither the node that ran it nor the database responds"
            raise SomaError(f"the outcome of the call is unknown: {reason}", UNKNOWN)
        return self.reply


class Outgoing:
    """The calling end of a link. `settle` must follow `run`."""

    def __init__(self, link: Link, receipts: Receipts) -> None:
        self.link = link
        self._receipts = receipts
        self._calls: dict[int, ForwardedCall] = {}
        self._numbers = count(1)
        self._free_slots: list[int] = []
        self._pings = 0

    def send(self, exchange: Exchange, deadline: int, may_write: bool) -> ForwardedCall:
        """Forward a request over the link, which must be open."""
        request = exchange.request
        message = Call(
            next(self._numbers),
            self._free_slots.pop() if self._free_slots else len(self._calls),
            deadline,
            self._receipts.available(),
            request.method,
            request.target.encode("utf-8", "surrogatepass"),
            dict(request.headers),
            request.body,
            request.http10,
            request.secure,
            request.root,
            request.is_local,
            request.sender,
            exchange.trace,
        )
        self.link.send(message)
        call = self._calls[message.number] = ForwardedCall(message, exchange.permit, may_write)
        return call

    async def run(self) -> str | None:
        """Receive replies until the link closes, and return the reason."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch)
            reason = await self.link.run(self._receive)
            nursery.cancel_scope.cancel()
        return reason

    def _receive(self, message: PeerMessage) -> None:
        self._pings = 0
        if isinstance(message, Reply):
            self._finish(message.number, ANSWERED, message)
        elif isinstance(message, Decline):
            self._finish(message.number, DECLINED)

    def _finish(self, number: int, result: str, reply: Reply | None = None) -> None:
        if (call := self._calls.pop(number, None)) is not None:
            self._free_slots.append(call.message.slot)
            call.result, call.reply = result, reply
            call.done.set()

    async def _watch(self) -> None:
        while self._pings <= SILENT_PINGS:
            await trio.sleep(PING_SECONDS)
            if self._calls:
                self._pings += 1
                calls = self._calls.items()
                self.link.send(Ping([n for n, call in calls if call.permit.has_left()]))
        self.link.close("it does not respond")

    async def settle(self) -> None:
        """Find out from the databases which of the unanswered calls have committed."""
        for number in [number for number, call in self._calls.items() if not call.may_write]:
            self._finish(number, FENCED)
        messages = [call.message for call in self._calls.values()]
        slots, rest = [one.slot for one in messages], FENCED
        for name in sorted({*one.databases for one in messages}):
            try:
                stored = await self._receipts.fence(name, self.link.id, slots)
            except SomaError:
                stored, rest = [], IN_DOUBT
            for sealed in stored:
                nonce, content = sealed[:NONCE_BYTES], sealed[NONCE_BYTES:]
                content = self.link.receipt_cipher.decrypt(nonce, content, None)
                reply = msgpack.decode(content, type=Reply)
                self._finish(reply.number, RECOVERED, reply)  # unless it is an earlier call's
        for one in messages:
            self._finish(one.number, rest)
