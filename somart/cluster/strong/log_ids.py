"""The id counters in the Raft log, and their handover from the allocator (design/consensus.md).

A lone member takes ids from the allocator's blocks. Once there are several members, the allocator
durably *retires* each counter of a strong cell, and then moves the log's counter past the last id
that it has granted. So the two never issue the same id, whichever members have heard of the
handover.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from ...core.errors import NO_QUORUM, SomaError
from ...core.protocols.id_ranges import RESTORED_FIRST, is_frontier_id
from ..ids.id_allocator import IdAllocator
from ..raft.errors import ConsensusFailure
from ..raft.proposal import IdRange, TransactionId
from ..raft.replicated_state import CommandOutcome
from .order_interface import EngineHost
from .ordered_ids import Reserved
from .raft_driver import RaftSequencer

_COMPLETE = "#ordered ids"
"""An empty counter that exists once the handover is complete. A later cell then needs none."""


class LogIds:
    """The `IdSequence` of the counters `names` on Raft."""

    def __init__(
        self, names: Sequence[str], log: RaftSequencer, allocator: IdAllocator, host: EngineHost
    ) -> None:
        self._names = names
        self._log = log
        self._allocator = allocator
        self._host = host

    @property
    def _counters(self) -> Mapping[str, int]:
        """The last reserved id of each counter, as far as this node has applied the log."""
        return {} if self._log.service is None else self._log.service.state.counters

    def orders_ids(self, counter: str) -> bool:
        """See `IdSequence.orders_ids`. A node that is joining cannot tell yet, and draws none."""
        return self._is_handed_over(counter) or not self._has_joined()

    def orders_any_ids(self) -> bool:
        """See `IdSequence.orders_any_ids`. Each request asks, and each cell has a counter."""
        names, in_log = self._names, self._counters.keys()
        if _COMPLETE in in_log or not in_log.isdisjoint(names) or not self._has_joined():
            return bool(names)
        return any(self._allocator.retired_at(name) is not None for name in names)

    def _has_joined(self) -> bool:
        """Return whether this node has applied the log up to its own admission."""
        if (service := self._log.service) is None:
            return False
        raft = service.raft
        return service.is_alone or raft.node in raft.log.configuration(raft.applied).members()

    def _is_handed_over(self, counter: str) -> bool:
        is_in_log = counter in self._counters or _COMPLETE in self._counters
        return is_in_log or self._allocator.retired_at(counter) is not None

    def highest(self, counter: str) -> int | None:
        """Return the highest id that this node knows to be reserved, unless blocks provide them."""
        return self._counters.get(counter, self._allocator.retired_at(counter))

    def poll(self) -> Iterator[str]:
        """Retire what the log has taken over, and yield the counters that must be advanced."""
        counters, allocator = self._counters, self._allocator
        for name in self._names:
            if name in counters:
                if not allocator.is_retired_through(name, counters[name]):
                    allocator.retire(name, counters[name])
                if allocator.last_used(name) > counters[name]:  # in a directory that has joined
                    yield name
            elif _COMPLETE not in counters and self._may_hand_over(name):
                yield name
        if _COMPLETE not in counters and self._names and counters.keys() >= set(self._names):
            yield _COMPLETE

    def _may_hand_over(self, name: str) -> bool:
        service = self._log.service
        if service is None or service.is_alone or self._allocator.highest(name) is None:
            return False
        return bool(service.raft.configuration.members())

    def reserve_ids(self, counter: str, count: int, done: Reserved) -> None:
        """See `IdSequence.reserve_ids`."""
        if reason := self._host.divergence_reason() or self._log.rejection():
            done(SomaError(reason, NO_QUORUM))
        elif not (self._has_joined() or self._is_handed_over(counter)):
            done(SomaError("no quorum: this node is still joining its cluster", NO_QUORUM))
        elif counter != _COMPLETE and counter not in self._counters:
            self._allocator.retire(counter, 0, partial(self._on_retired, counter, count, done))
        elif self._gap(counter, count):
            self._catch_up(counter, count, done)
        else:
            self._propose(counter, count, done, None)

    def _gap(self, counter: str, count: int) -> int:
        """Return how many ids a reservation must skip, because they are in use already."""
        if counter == _COMPLETE:
            return 0
        allocator = self._allocator
        floor = max(allocator.floor(counter), allocator.last_used(counter))
        floor = max(floor, self.highest(counter) or 0)
        if not is_frontier_id(floor + count + 1):  # the private ranges of nodes begin here
            floor = max(floor, RESTORED_FIRST)
        return floor - self._counters.get(counter, 0)

    def _on_retired(self, counter: str, count: int, done: Reserved, is_stored: bool) -> None:
        if is_stored:
            self._catch_up(counter, count, done)
        else:
            done(SomaError("no quorum: this node cannot write to its disk", NO_QUORUM))

    def _catch_up(self, counter: str, count: int, done: Reserved) -> None:
        """The log only adds to a counter, so a gap that is outdated would be skipped twice."""
        self._log.read(partial(self._propose, counter, count, done))
        self._host.wake()

    def _propose(
        self, counter: str, count: int, done: Reserved, failure: ConsensusFailure | None
    ) -> None:
        def make(transaction_id: TransactionId, oldest: int) -> IdRange:
            return IdRange(transaction_id, oldest, counter, self._gap(counter, count) + count)

        def on_outcome(outcome: CommandOutcome | ConsensusFailure) -> None:
            if isinstance(outcome, ConsensusFailure):  # at worst, some ids stay unused
                done(SomaError("no quorum: no id could be reserved", NO_QUORUM))
            elif outcome.rejection:  # it was applied within a snapshot, which has no results
                self.reserve_ids(counter, count, done)
            else:
                done(outcome.ids[1])

        if failure is not None:
            on_outcome(failure)
            return
        try:
            self._log.propose(make, on_outcome)
        except ConsensusFailure as refusal:
            on_outcome(refusal)
        else:
            self._host.wake()
