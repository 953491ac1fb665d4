"""Gives `next_id` in strong cells the order of a database sequence (design/consensus.md).

A call uses only ids that consensus has reserved for it after it began. So if it starts after
another call has ended, its ids are larger, on whichever nodes the two run. Concurrent calls share
a reservation, and a node keeps no ids in stock.

A run that must not suspend needs its ids beforehand. It gets as many as the handler's last call
has drawn, and starts over if those are too few.
"""

from bisect import bisect_right
from collections.abc import Callable, Collection, Hashable, Iterable
from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple, Protocol

from ...core.errors import SomaError
from ...core.storage.interface import Mode, NotFetched, RunPlan
from ...core.txn.unplanned_reads import Unplanned
from ..eventual.remote_reads import Waiter
from .tickets import Outcome

Reserved = Callable[[int | SomaError], None]
"""Takes the last id of a reservation, or the reason why there is none."""

_GROWTH = 3
"""A call that has run out of ids gets this many more for each that it has."""


class IdSequence(Protocol):
    """The counters that all nodes agree on."""

    def orders_ids(self, counter: str) -> bool:
        """Return whether a counter's ids come from here, and no longer from blocks."""

    def orders_any_ids(self) -> bool:
        """Return whether `orders_ids` holds for some counter."""

    def reserve_ids(self, counter: str, count: int, done: Reserved) -> None:
        """Reserve consecutive ids above all earlier ones, and call `done`, possibly at once."""


@dataclass(slots=True)
class CallIds:
    """The ids of one call, by counter. It keeps them when it runs again.

    `wanted` is how many more its next run needs, and `drawn` how many its last run has used.
    """

    wanted: dict[str, int]
    reserved: dict[str, list[int]] = field(default_factory=dict)
    drawn: dict[str, int] = field(default_factory=dict)


class _Request(NamedTuple):
    size: int
    ids: list[int]
    outcome: Outcome


class OrderedIds:
    """Reserves the ids of some `counters` for the calls of one node."""

    def __init__(
        self, counters: Collection[str], sequence: IdSequence, waiter: Callable[[], Waiter]
    ) -> None:
        self._counters = counters
        self._sequence = sequence
        self._waiter = waiter
        self._expected: dict[Hashable, dict[str, int]] = {}
        """How many ids the last call of each handler has drawn, if it drew any."""
        self._waiting: dict[str, list[_Request]] = {}
        """For each counter with a reservation under way, the requests for the next one."""

    @property
    def is_in_use(self) -> bool:
        return self._sequence.orders_any_ids()

    def is_ordered(self, counter: str) -> bool:
        return counter in self._counters and self._sequence.orders_ids(counter)

    def expects_ids(self, plan: RunPlan) -> bool:
        """Return whether a call should wait for ids before it runs."""
        return plan.name in self._expected

    def for_call(self, plan: RunPlan) -> CallIds:
        """Return the ids of a new call, which `prepare` has yet to reserve."""
        return CallIds(dict(self._expected.get(plan.name, {})))

    async def prepare(self, call: CallIds) -> None:
        """Reserve the ids that a call's next run wants. Raises SomaError."""
        wanted, call.wanted = call.wanted, {}
        for counter, count in wanted.items():
            await self._reserve(call, counter, count)

    def finish_run(self, plan: RunPlan, call: CallIds) -> None:
        """Remember how many ids a run has drawn, for the handler's next call."""
        if call.drawn:
            self._expected[plan.name] = call.drawn
            call.drawn = {}
        elif not call.wanted:
            self._expected.pop(plan.name, None)

    def id_after(self, plan: RunPlan, call: CallIds | None, counter: str, last: int) -> int:
        """Return a call's first id above `last`. An inline run has no `call`.

        Raises NotFetched if the run has to wait for more, and Unplanned if it must start over.
        """
        if call is None:
            self._expected.setdefault(plan.name, {})[counter] = 1
            raise Unplanned
        ids = call.reserved.get(counter, [])
        position = bisect_right(ids, last)
        if position < len(ids):
            call.drawn[counter] = position + 1
            return ids[position]
        count = max(1, _GROWTH * len(ids))
        if plan.mode is not Mode.ATOMIC:
            raise NotFetched(partial(self._reserve, call, counter, count))
        call.wanted[counter] = count
        raise Unplanned

    def advance(self, counters: Iterable[str]) -> None:
        """Have some counters catch up with this node, by reserving no ids."""
        for counter in counters:
            if counter not in self._waiting:
                self._send(counter, [])

    async def _reserve(self, call: CallIds, counter: str, count: int) -> None:
        request = _Request(count, call.reserved.setdefault(counter, []), Outcome())
        # The reservation that is under way may be older than one of a call that has already ended.
        if counter in self._waiting:
            self._waiting[counter].append(request)
        else:
            self._send(counter, [request])
        await request.outcome.wait(self._waiter)
        if request.outcome.failure is not None:
            raise request.outcome.failure

    def _send(self, counter: str, requests: list[_Request]) -> None:
        self._waiting[counter] = []
        count = sum(request.size for request in requests)
        self._sequence.reserve_ids(counter, count, partial(self._on_reserved, counter, requests))

    def _on_reserved(self, counter: str, requests: list[_Request], result: int | SomaError) -> None:
        waiting = self._waiting.pop(counter)
        if isinstance(result, SomaError):
            for request in requests + waiting:  # else each would wait for a timeout of its own
                request.outcome.decide(SomaError(result.message, result.kind))
            return
        first = result + 1 - sum(request.size for request in requests)
        for count, ids, outcome in requests:
            ids.extend(range(first, first + count))
            first += count
            outcome.decide()
        if waiting:
            self._send(counter, waiting)
