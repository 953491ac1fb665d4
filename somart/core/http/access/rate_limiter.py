"""Enforces `[rate_limit(…)]` for requests and WebSocket messages (design/serving.md)."""

from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import NamedTuple
from weakref import WeakValueDictionary

import trio

from ...base import limits
from ...errors import UNAVAILABLE, SomaError, error_status
from ...executor.call_queue import Overloaded
from ...executor.transaction_loop import lock_free, memory_only
from ...model.program_spec import HandlerInfo
from ...model.rate_limits import BY_ADDRESS, BY_CLAIM, BY_USER, RateLimit, is_of_caller
from ...txn.rate_counters import NO_RESERVATION, CounterId, Reservation, counter_id, refund, reserve
from ...txn.transaction import CURRENT, fetched
from ...validation.handler_signature import ValidationError
from ...values import Value
from ..messages.message import Caller, RequestRejected
from .rate_keys import address_key, counted_key
lazy from ...executor.app import App


class RateLimited(RequestRejected):
    """The rejection of a request that is over a limit for another `seconds`."""

    def __init__(self, seconds: int) -> None:
        headers = (("Retry-After", str(seconds)),)
        super().__init__(429, "too many requests", closes=False, headers=headers)
        self.seconds = seconds


class CounterUnavailable(SomaError):
    """A limit cannot be checked, which says nothing about the caller."""


@dataclass(slots=True)
class _Allowance:
    """A node's last reservation for a key, of which `left` requests are unused."""

    reservation: Reservation
    left: int


class _Deposit(NamedTuple):
    """A call that counts as a failure in the window that `ends`, until it has succeeded."""

    counter: CounterId
    ends: int


class RateLimiter:
    """Counts requests in transactions of their own, which a failing handler cannot roll back."""

    def __init__(self, app: App, queue_seconds: float) -> None:
        self._app = app
        self._queue_seconds = queue_seconds
        self._allowances: OrderedDict[CounterId, _Allowance] = OrderedDict()
        self._row_locks: WeakValueDictionary[str, trio.Lock] = WeakValueDictionary()

    def key_of(
        self, limit: RateLimit, value_of: Callable[[str], Value], caller: Caller
    ) -> str | None:
        return counted_key(self._app, limit, value_of, caller.claims)

    async def charge(self, limit: RateLimit, key: str) -> None:
        """Count one request. Raises RateLimited, or SomaError if the store is unavailable."""
        counter, most = counter_id(limit, key), self._most(limit)
        if self._takes_allowance(counter, most):
            return
        async with self._turn(counter.row):
            while not self._takes_allowance(counter, most):
                await self._renew_allowance(counter, limit)

    async def deposit(self, limit: RateLimit, key: str) -> _Deposit:
        """Count a failure in advance, to stop parallel guesses. Raises like `charge`."""
        counter = counter_id(limit, key)
        async with self._turn(counter.row):
            reservation = await self._reserve(counter, limit, NO_RESERVATION)
        if not reservation.granted:
            raise self._rejection(reservation)
        return _Deposit(counter, reservation.ends)

    async def refund(self, deposit: _Deposit) -> None:
        """Stop counting a call as a failure."""
        # The handler has committed, so its response is sent even if the call stays counted.
        with suppress(SomaError):
            async with self._turn(deposit.counter.row):
                await self._run(refund, deposit.counter, self._app.engine.clock(), deposit.ends)

    def _most(self, limit: RateLimit) -> int:
        count = limit.most
        return int(self._app.settings.read(count)) if isinstance(count, str) else count

    def _rejection(self, reservation: Reservation) -> RateLimited:
        return RateLimited(max(1, -((self._app.engine.clock() - reservation.ends) // 1000)))

    def _takes_allowance(self, counter: CounterId, most: int) -> bool:
        """Use up one reserved request, or return False to reserve more. Raises RateLimited."""
        allowance, now = self._allowances.get(counter), self._app.engine.clock()
        if allowance is None or allowance.reservation.ends <= now:
            return False
        if allowance.left:
            allowance.left -= 1
            return True
        if allowance.reservation.used < most or self._app.resets_rate_limits:
            return False
        raise self._rejection(allowance.reservation)

    @asynccontextmanager
    async def _turn(self, row: str) -> AsyncIterator[None]:
        """Keep this node's reservations in one row from conflicting with each other."""
        lock = self._row_locks.setdefault(row, trio.Lock())
        with trio.move_on_after(self._queue_seconds) as waiting:
            await lock.acquire()
        if waiting.cancelled_caught:
            raise CounterUnavailable("the counter of a rate limit is busy", UNAVAILABLE)
        try:
            yield
        finally:
            lock.release()

    async def _renew_allowance(self, counter: CounterId, limit: RateLimit) -> None:
        known = None if self._app.resets_rate_limits else self._allowances.get(counter)
        previous = NO_RESERVATION if known is None else known.reservation
        reservation = await self._reserve(counter, limit, previous)
        self._allowances[counter] = _Allowance(reservation, reservation.granted)
        self._allowances.move_to_end(counter)
        if len(self._allowances) > limits.RATE_LIMIT_CACHED_KEYS:
            self._allowances.popitem(last=False)  # the store still has its count
        if not reservation.granted:
            raise self._rejection(reservation)

    async def _reserve(
        self, counter: CounterId, limit: RateLimit, previous: Reservation
    ) -> Reservation:
        rate = self._most(limit), limit.period
        now = self._app.engine.clock()
        try:
            return await self._run(reserve, counter, rate, now, previous, not limit.only_failures)
        except SomaError as error:  # whatever became of the count, the handler has not run
            reason = f"a rate limit cannot be checked: {error}"
            raise CounterUnavailable(reason, UNAVAILABLE) from error

    async def _run[T](self, operation: Callable[..., T], *args: object) -> T:
        """Apply an operation to the table of counters, in a transaction of its own."""
        app = self._app

        @lock_free
        @memory_only
        async def body() -> Value:
            return await fetched(operation, CURRENT.get(), app.rate_counters, *args)

        result: T = await app.run(app.top_level[0], True, body)
        return result


class Charges:
    """The limits that have yet to count one call. The methods raise like `RateLimiter.charge`.

    `address` is called only if a limit counts by it, because it fails if a proxy hides the client.
    """

    def __init__(
        self, limiter: RateLimiter, pending: Sequence[RateLimit], address: Callable[[], str]
    ) -> None:
        self._limiter = limiter
        self._pending = list(pending)
        self._address = address
        self._caller = Caller()
        self._arguments: dict[str, Value] = {}
        self._deposits: list[_Deposit] = []
        self._missing_address: RequestRejected | None = None

    async def by_address(self) -> None:
        await self._charge(lambda key: key == BY_ADDRESS)

    async def by_user(self, caller: Caller) -> None:
        self._caller = caller
        await self._charge(lambda key: key == BY_ADDRESS or is_of_caller(key))

    async def by_arguments(self, info: HandlerInfo, args: Sequence[Value]) -> None:
        self._arguments = dict(zip(info.params, args, strict=True))
        await self._charge(lambda _: True)
        if self._missing_address is not None:  # the handler must not run uncounted
            raise self._missing_address

    async def settle(self, error: Exception) -> None:
        """Finish counting a call that has failed.

        If it was rejected before all its keys were known, the other limits count its address.
        """
        if isinstance(error, RateLimited | Overloaded):  # the handler has not run
            await self.refund()
        elif isinstance(error, RequestRejected | ValidationError | SomaError):
            status = error_status(error) if isinstance(error, SomaError) else 400
            if status == 503:  # an outage must not lock users out
                await self.refund()
            elif status < 500:
                await self._charge(lambda _: True)

    async def refund(self) -> None:
        """Take the call back from the limits that count only failures."""
        while self._deposits:
            await self._limiter.refund(self._deposits.pop())

    async def _charge(self, is_known: Callable[[str], bool]) -> None:
        due = [limit for limit in self._pending if all(map(is_known, limit.keys))]
        # A user who is over their own limit must not use up that of their whole tenant.
        due.sort(key=lambda limit: all(key.startswith(BY_CLAIM) for key in limit.keys))
        for limit in due:
            self._pending.remove(limit)
            key = self._limiter.key_of(limit, self._value_of, self._caller)
            try:
                key = key or address_key(self._address())
            except RequestRejected as error:  # the call may yet get its own 401 or 422
                self._missing_address = error
                continue
            if limit.only_failures:
                self._deposits.append(await self._limiter.deposit(limit, key))
            else:
                await self._limiter.charge(limit, key)

    def _value_of(self, key: str) -> Value:
        if key == BY_ADDRESS:
            return self._address()
        if key == BY_USER:
            return self._caller.user
        value: Value = self._caller.claims if key.startswith(BY_CLAIM) else self._arguments
        for name in key.removeprefix(BY_CLAIM).split("."):
            value = value.get(name) if type(value) is dict else None
        return value
