"""Records the calls of a search for policy faults, and repeats those of edited handlers.

The search is deterministic. If each call of an edited handler still has the same outcome, a new
search would make the same calls and have the same result.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from hashlib import sha256
from typing import Any, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity

from . import trace_runner
from .access_faults import response_clues
from .access_model import AccessModel, Call, Step
from .actions import EntryPoint
from .guard_log import LOOKUP, Guard
from .guard_repairs import table_of
from .program_state import State
from .trace_step import TraceEvent

START = -1
"""The origin of the calls in the initial state."""
CALLS_MAX = 50_000
"""Maximum number of calls that are recorded. A search with the default budget makes fewer."""
_CLIENT, _ATTEMPT, _BACKGROUND = "client", "attempt", "background"


class RecordedCall(NamedTuple):
    """A step from the state that the step at index `origin` has reached, with a digest of it.

    `inputs` are the arguments and the caller, as values that Soma can store.
    """

    origin: int
    kind: str
    handler: str
    inputs: list[Any]
    outcome: str


def handler_name(entry: EntryPoint) -> str:
    """Return the name under which the calls of a handler are recorded."""
    return ".".join(entry.name)


class CallJournal:
    """The steps that an `AccessModel` has taken, and the attempts of a `GuardSearch`."""

    def __init__(
        self, node: trace_runner.NodeModel, model: AccessModel, entries: Sequence[EntryPoint]
    ) -> None:
        self._node, self._world, self._model = node, node.world, model
        self._entries = {(x.cell.soma_path, x.info.name): x for x in entries}
        self._origins: dict[State, int] = {node.start: START}
        self._fact_digests: list[int] = []
        self.calls: list[RecordedCall] = []
        self.is_complete = True
        """Whether every step so far has been recorded."""
        model.observer = self._record_step

    def _record_step(self, step: Step) -> None:
        event, caller, entry, _ = step.call
        if entry is None:  # Only its state is needed, because any edit of it ends the reuse.
            self._record(step.before, step.after, _BACKGROUND, [_digest(step.call)], None, tuple)
            return

        def clues() -> object:
            return step.denials, sorted(step.effects), response_clues(step, self._world)

        identity = None if caller is SYSTEM else [caller.user, [*caller.roles], caller.claims]
        inputs = [event.cell, event.handler, [*event.args], identity]
        self._record(step.before, step.after, _CLIENT, inputs, entry, clues)

    def record_attempt(self, state: State, step: trace_runner.Step) -> None:
        """Record a call of the guard search, which has just run."""
        event, guards = step.event, self._world.guard_log.guards

        def clues() -> object:
            return event.draws, [
                (site, _without_slot(guard) if guard[0] == LOOKUP else guard)
                for site, guard in guards.items()
            ]

        inputs = [event.cell, event.handler, [*event.args], event.user, [*event.script]]
        entry = self._entries[event.cell, event.handler]
        self._record(state, step.state, _ATTEMPT, inputs, entry, clues)

    def _record(
        self,
        before: State,
        after: State,
        kind: str,
        inputs: list[Any],
        entry: EntryPoint | None,
        clues: Callable[[], object],
    ) -> None:
        self.is_complete &= len(self.calls) < CALLS_MAX
        if not self.is_complete:
            return
        # The order of the writes decides the numbers of new facts, by which the search sorts rows.
        written = self._world.written if entry and after != before else ()
        keys = [(table.name, key) for (table, key), _ in written]
        try:
            outcome = _digest(inputs, self._contents(before), self._contents(after), keys, clues())
        except (ValueError, RecursionError):  # A value is too long or too deep to print.
            self.is_complete = False
            return
        name = handler_name(entry) if entry else ""
        self.calls.append(RecordedCall(self._origins[before], kind, name, inputs, outcome))
        self._origins.setdefault(after, len(self.calls) - 1)

    def _contents(self, state: State) -> int:
        """Return a digest of a state that does not depend on the numbers of its facts."""
        digests = self._fact_digests
        for table, key, entry in self._world.facts[len(digests) :]:
            digest = _digest(table.name, key, entry.value, entry.written, entry.expires)
            digests.append(int(digest, 16))
        return sum(map(digests.__getitem__, state))

    def agrees_with(self, earlier: Sequence[RecordedCall], edited: Collection[str]) -> bool:
        """Return whether the `earlier` calls of the `edited` handlers still have their outcomes."""
        states = {START: self._node.start}
        for at in sorted(_with_origins(earlier, edited)):
            after = self._repeat(states[earlier[at].origin], earlier[at])
            if after is None or self._world.meter.timed_out or not self.is_complete:
                return False
            if self.calls[-1].outcome != earlier[at].outcome:
                return False
            states[at] = after
        return True

    def _repeat(self, state: State, recorded: RecordedCall) -> State | None:
        """Take and record an earlier step. Return the next state, or None if it is not enabled."""
        if recorded.kind == _BACKGROUND:
            calls = (call for call, _ in self._model.background(state))
            call = next((call for call in calls if [_digest(call)] == recorded.inputs), None)
            return call and self._model.step(state, call).after
        cell, handler, args, caller, *script = recorded.inputs
        entry = self._entries[cell, handler]
        if recorded.kind == _CLIENT:
            identity = SYSTEM if caller is None else Identity(*caller)
            event = TraceEvent("", cell, handler, tuple(args))
            return self._model.step(state, Call(event, identity, entry)).after
        step = self._node.step(state, 0, entry.called(self._world, args, caller), tuple(*script))
        self.record_attempt(state, step)
        return self._node.facts(step.state, 0)


def _with_origins(calls: Sequence[RecordedCall], handlers: Collection[str]) -> Iterator[int]:
    """Yield the indexes of the calls of some handlers and of the steps to them, latest first."""
    origins = set[int]()
    for at in reversed(range(len(calls))):
        if at in origins or calls[at].handler in handlers:
            origins.add(calls[at].origin)
            yield at


def _without_slot(lookup: tuple[str, bool, Any, Any]) -> tuple[object, ...]:
    """Return a lookup with the name of its table, because a slot has no stable `repr`."""
    guard = Guard(*lookup)
    return getattr(table_of(guard), "name", None), guard.right


def _digest(*parts: object) -> str:
    return sha256(repr(parts).encode("utf-8", "surrogatepass")).hexdigest()[:16]
