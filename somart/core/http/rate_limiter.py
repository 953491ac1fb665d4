"""Enforces `[rate_limit(…)]` for requests and WebSocket messages (design/serving.md)."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from ipaddress import IPv6Network
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

import trio

from ..base import limits
from ..errors import UNAVAILABLE, SomaError, error_status
from ..executor.transaction_loop import lock_free, memory_only
from ..model.parameter_sources import BY_ADDRESS, BY_USER
from ..model.program_spec import HandlerInfo, RateLimit
from ..txn.rate_counters import NO_RESERVATION, CounterId, Reservation, counter_id, reserve
from ..txn.transaction import CURRENT, fetched
from ..validation.handler_signature import ValidationError
from ..values import Value
from ..values.file_references import described_text
from .message import Caller, RequestRejected

if TYPE_CHECKING:
    from ..executor.app import App


class RateLimited(RequestRejected):
    """The rejection of a request that is over a limit for another `seconds`."""

    def __init__(self, seconds: int) -> None:
        headers = (("Retry-After", str(seconds)),)
        super().__init__(429, "too many requests", closes=False, headers=headers)
        self.seconds = seconds


@dataclass(slots=True)
class _Allowance:
    """A node's last reservation for a key, of which `left` requests are unused."""

    reservation: Reservation
    left: int


class RateLimiter:
    """Counts requests in transactions of their own, which a failing handler cannot roll back."""

    def __init__(self, app: App, queue_seconds: float) -> None:
        self._app = app
        self._queue_seconds = queue_seconds
        self._allowances: OrderedDict[CounterId, _Allowance] = OrderedDict()
        self._row_locks: WeakValueDictionary[str, trio.Lock] = WeakValueDictionary()

    @asynccontextmanager
    async def counting(
        self, info: HandlerInfo, address: Callable[[], str]
    ) -> AsyncIterator[Charges]:
        """Count a call by its address, and by its other keys as the block learns them.

        If the block rejects the call earlier, the other limits count it under its address too.
        """
        charges = Charges(self, info.rate_limits, address)
        await charges.by_address()
        try:
            yield charges
        except (RequestRejected, ValidationError, SomaError) as error:
            is_failure = isinstance(error, SomaError) and error_status(error) >= 500
            if not (is_failure or isinstance(error, RateLimited)):
                await charges.without_keys()
            raise

    def user_key(self, caller: Caller) -> str | None:
        """Return the key of a user, which differs from that of a namesake in another tenant."""
        policies = self._app.policies
        if caller.user is None or policies is None:
            return caller.user
        return f"{policies.claims.of(caller.claims)} {caller.user}"

    async def charge(self, limit: RateLimit, key: str) -> None:
        """Count one request. Raises RateLimited, or SomaError if the store is unavailable."""
        counter, count = counter_id(limit, key), limit.most
        most: int = self._app.settings.read(count) if isinstance(count, str) else count
        if self._takes_allowance(counter, most):
            return
        async with self._turn(counter.row):
            while not self._takes_allowance(counter, most):
                await self._reserve(counter, most, limit.period)

    def _takes_allowance(self, counter: CounterId, most: int) -> bool:
        """Use up one reserved request, or return False to reserve more. Raises RateLimited."""
        allowance, now = self._allowances.get(counter), self._app.engine.clock()
        if allowance is None or allowance.reservation.ends <= now:
            return False
        if allowance.left:
            allowance.left -= 1
            return True
        if allowance.reservation.used < most:
            return False
        raise RateLimited(-((now - allowance.reservation.ends) // 1000))

    @asynccontextmanager
    async def _turn(self, row: str) -> AsyncIterator[None]:
        """Keep this node's reservations in one row from conflicting with each other."""
        lock = self._row_locks.setdefault(row, trio.Lock())
        with trio.move_on_after(self._queue_seconds) as waiting:
            await lock.acquire()
        if waiting.cancelled_caught:
            raise SomaError("the counter of a rate limit is busy", UNAVAILABLE)
        try:
            yield
        finally:
            lock.release()

    async def _reserve(self, counter: CounterId, most: int, period: int) -> None:
        app, known = self._app, self._allowances.get(counter)
        previous = NO_RESERVATION if known is None else known.reservation

        @lock_free
        @memory_only
        async def body() -> Value:
            table, now = app.rate_counters, app.engine.clock()
            return await fetched(
                reserve, CURRENT.get(), table, counter, (most, period), now, previous
            )

        try:
            reservation = await app.run(app.top_level[0], True, body)
        except SomaError as error:  # whatever became of the count, the handler has not run
            raise SomaError(f"a rate limit cannot be checked: {error}", UNAVAILABLE) from error
        self._allowances[counter] = _Allowance(reservation, reservation.granted)
        self._allowances.move_to_end(counter)
        if len(self._allowances) > limits.RATE_LIMIT_CACHED_KEYS:
            self._allowances.popitem(last=False)  # the store still has its count


class Charges:
    """The limits that have yet to count one call. The methods raise like `RateLimiter.charge`.

    `address` is called only if a limit counts by it, because it may warn about a proxy.
    """

    def __init__(
        self, limiter: RateLimiter, pending: Sequence[RateLimit], address: Callable[[], str]
    ) -> None:
        self._limiter = limiter
        self._pending = list(pending)
        self._address = address

    async def by_address(self) -> None:
        await self._charge(lambda limit: limit.by == BY_ADDRESS, lambda _: None)

    async def by_user(self, caller: Caller) -> None:
        user_key = self._limiter.user_key
        await self._charge(lambda limit: limit.by == BY_USER, lambda _: user_key(caller))

    async def by_arguments(self, info: HandlerInfo, args: Sequence[Value]) -> None:
        named = dict(zip(info.params, args, strict=True))
        await self._charge(lambda _: True, lambda limit: _argument_key(named, limit.by))

    async def without_keys(self) -> None:
        await self._charge(lambda _: True, lambda _: None)

    async def _charge(
        self, is_due: Callable[[RateLimit], bool], key_of: Callable[[RateLimit], str | None]
    ) -> None:
        for limit in list(filter(is_due, self._pending)):
            self._pending.remove(limit)
            key = key_of(limit)
            await self._limiter.charge(
                limit, f"address {_network_of(self._address())}" if key is None else f"key {key}"
            )


def _argument_key(value: Value, path: str) -> str | None:
    """Return the key of an argument or its field, without the spellings that handlers ignore."""
    for name in path.split("."):
        value = value.get(name) if type(value) is dict else None
    if isinstance(value, Decimal):
        return str(Fraction(value))  # 1.0 and 1.00 are one value
    if type(value) is float:
        value += 0.0  # which turns -0.0 into 0.0
    return None if value is None else described_text(value).strip().casefold()


def _network_of(address: str) -> str:
    """Return an IPv6 address as its /64, all of which one client can use."""
    try:
        return str(IPv6Network((address, 64), strict=False)) if ":" in address else address
    except ValueError:
        return address
