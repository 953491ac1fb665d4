"""A linearizability checker: it searches for a sequential order of calls that respects real time.

The algorithm is from Wing and Gong, Testing and Verifying Concurrent Objects (1993), as refined by
Lowe, Testing for Linearizability (2017): calls are linearized just in time, before a return that
needs them, and configurations are memoized. Independent objects are checked separately (Horn and
Kroening 2015).
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from somart.sim.history_file import FAIL, UNKNOWN, CallHistory, HistoryCall, deadlines
from tests.system.simulation.sequential_models import MODELS, SequentialModel, State

MOST_CONFIGURATIONS = 2_000_000


class SearchInconclusive(Exception):
    """The search exceeded its limit on configurations."""


@dataclass(frozen=True, slots=True)
class LinearizabilityViolation:
    """The first call that cannot be linearized, with the possible states and concurrent calls."""

    call: HistoryCall
    states: tuple[State, ...]
    concurrent: tuple[HistoryCall, ...]

    def __str__(self) -> str:
        lines = [f"not linearizable: {self.call}"]
        lines += [f"  the state may have been {state!r}" for state in self.states[:5]]
        lines += [f"  at the same time: {call}" for call in self.concurrent[:8]]
        return "\n".join(lines)


def check_history(history: CallHistory) -> LinearizabilityViolation | None:
    """Check a history against its own model.

    Raises KeyError for an unknown model, and SearchInconclusive if the search is too large.
    """
    return check(MODELS[history.model], history.calls, history.initial)


def check(
    model: SequentialModel,
    calls: Iterable[HistoryCall],
    initial: Any = None,
    most: int = MOST_CONFIGURATIONS,
) -> LinearizabilityViolation | None:
    """Return the first violation, or None if there is none. Raises SearchInconclusive."""
    parts: dict[Any, list[HistoryCall]] = {}
    for call in calls:
        if call.outcome != FAIL:
            parts.setdefault(model.part(call.operation), []).append(call)
    for part in parts.values():
        found = _LinearizationSearch(model, part, most).run(model.initial(initial))
        if found is not None:
            return found
    return None


@dataclass(slots=True)
class _LinearizationSearch:
    """A depth-first search over configurations: (next return, calls linearized early, state)."""

    model: SequentialModel
    calls: Sequence[HistoryCall]
    most: int
    due: list[int] = field(default_factory=list)
    """The calls that returned, ordered by return time."""
    pending: list[list[int]] = field(default_factory=list)
    """For each return in `due`, the calls that are in progress at that time."""

    def run(self, state: State) -> LinearizabilityViolation | None:
        self._prepare()
        seen: dict[tuple[int, int, State], list[int]] = {}
        unknown = sum(1 << n for n, c in enumerate(self.calls) if c.outcome == UNKNOWN)
        met = 0
        stack: list[tuple[int, int, State]] = [(0, 0, state)]
        furthest = -1
        states: list[State] = []
        while stack:
            at, ahead, state = stack.pop()
            if at == len(self.due):
                return None
            ahead = self._absorb(at, ahead, state)
            while at < len(self.due) and ahead >> self.due[at] & 1:
                ahead &= ~(1 << self.due[at])
                at += 1
                ahead = self._absorb(at, ahead, state) if at < len(self.due) else ahead
            if at == len(self.due):
                return None
            # An equal configuration that has used only a subset of these unknown calls subsumes
            # this one.
            used = ahead & unknown
            others = seen.setdefault((at, ahead & ~unknown, state), [])
            if any(other & used == other for other in others):
                continue
            others.append(used)
            met += 1
            if met > self.most:
                raise SearchInconclusive(f"more than {self.most} configurations")
            if at > furthest:
                furthest, states = at, []
            if at == furthest:
                states.append(state)
            self._push(stack, at, ahead, state)
        return self._violation(furthest, states)

    def _prepare(self) -> None:
        calls, ends = self.calls, deadlines(self.calls)
        kept = [
            n
            for n, call in enumerate(calls)
            if call.outcome != UNKNOWN or not self.model.is_read_only(call.operation, None)
        ]
        returned = sorted((n for n in kept if ends[n] < float("inf")), key=lambda n: ends[n])
        begun = sorted(kept, key=lambda n: calls[n].began)
        position, alive = 0, dict[int, None]()
        for number in returned:
            while position < len(begun) and calls[begun[position]].began <= ends[number]:
                alive[begun[position]] = None
                position += 1
            self.due.append(number)
            self.pending.append(list(alive))
            del alive[number]

    def _absorb(self, at: int, ahead: int, state: State) -> int:
        """Linearize the pending read-only calls that match `state`, which is always safe."""
        for number in self.pending[at]:
            call = self.calls[number]
            if ahead >> number & 1 or call.outcome == UNKNOWN:
                continue
            if not self.model.is_read_only(call.operation, call.result):
                continue
            if self.model.step(state, call.operation)[1] == call.result:
                ahead |= 1 << number
        return ahead

    def _push(self, stack: list[tuple[int, int, State]], at: int, ahead: int, state: State) -> None:
        """Push each call that may take effect next, so that the due one is tried first."""
        due = self.due[at]
        for number in (*(n for n in reversed(self.pending[at]) if n != due), due):
            call = self.calls[number]
            if ahead >> number & 1 or self.model.is_read_only(call.operation, call.result):
                continue
            after, result = self.model.step(state, call.operation)
            if call.outcome == UNKNOWN:
                if after != state:
                    stack.append((at, ahead | 1 << number, after))
            elif result == call.result:
                stack.append((at, ahead | 1 << number, after))

    def _violation(self, at: int, states: list[State]) -> LinearizabilityViolation:
        due = self.due[at]
        others = tuple(self.calls[n] for n in self.pending[at] if n != due)
        return LinearizabilityViolation(self.calls[due], tuple(dict.fromkeys(states)), others)
