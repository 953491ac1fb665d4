"""Short traces to each path through a handler, for the search for faults of policies."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from random import Random

from somart.core.context.call_context import SYSTEM, Identity

from . import trace_runner
from .access_faults import is_generated
from .access_model import AccessModel, Call, Step
from .actions import EntryPoint
from .call_edits import inputs_of, with_inputs
from .call_journal import CallJournal
from .field_sampler import FieldSampler
from .guard_search import GuardSearch
from .input_values import IDS
from .trace_step import TraceEvent
from .visits import Visit

SIGNUPS = 6
"""The number of argument lists with which a newcomer tries to open an account."""


class AccessPaths:
    """Runs a `GuardSearch`, and repeats what it finds on the model that detects faults."""

    def __init__(
        self, node: trace_runner.NodeModel, model: AccessModel, journal: CallJournal, rng: Random
    ) -> None:
        self._node, self._world, self._model, self._journal = node, node.world, model, journal
        self._sampler = FieldSampler(node.actions, rng, node.world.tested_roles)
        self.search = GuardSearch(node, self._sampler, rng, self._record)
        self._new: list[Visit] = []
        self._signups: dict[EntryPoint, None] = {}
        """The handlers that need no user and have created a row with a generated key."""

    def advance(self) -> Iterator[list[Step]]:
        """Work on one call, and yield a trace to each path that commits for the first time."""
        self.search.advance(self._node.actions.entry_points)
        while self._new:
            trace: list[Step] = []
            for event in self._new.pop().trace():
                state = trace[-1].after if trace else self._node.start
                trace.append(self._model.step(state, self._call(event)))
            entry = trace[-1].call.entry
            if entry and not entry.info.private and not entry.needs_user:
                self._signups |= {entry: None} if self._accounts(trace[-1]) else {}
            yield trace

    def by_newcomer(self, trace: Sequence[Step]) -> Iterator[list[Step]]:
        """Yield `trace` with its last call made by a new account, which also names itself in it."""
        *earlier, last = trace
        for signup in filter(None, (self._sign_up(entry, last) for entry in self._signups)):
            user = self._accounts(signup)[0]
            call = last.call._replace(caller=Identity(user, (), self._world.claims_of(user)))
            sent = (x for x in inputs_of(signup.call.event).values() if type(x) is str)
            names = dict.fromkeys((user, *sent))
            strings = [at for at, x in inputs_of(call.event).items() if type(x) is str]
            events = (with_inputs(call.event, {at: name}) for at in strings for name in names)
            for event in filter(self._node.actions.call_of, (call.event, *events)):
                yield [*earlier, signup, self._model.step(signup.after, call._replace(event=event))]

    def _sign_up(self, entry: EntryPoint, before: Step) -> Step | None:
        for _ in range(SIGNUPS):
            args = self._sampler.arguments(entry, before.before, IDS[:2])
            call = self._call(entry.make_action(self._world, args).happening)
            step = self._model.step(before.before, call._replace(caller=Identity()))
            if self._accounts(step):
                return step
        return None

    def _accounts(self, step: Step) -> list[str]:
        """Return the generated keys that a step has added, which may be the ids of users."""
        known = self._world.keys(step.before)
        return [
            key for key in self._world.keys(step.after) if key not in known and is_generated(key)
        ]

    def _record(self, start: Visit, step: trace_runner.Step) -> Visit | None:
        self._journal.record_attempt(start.state, step)
        if step.state == start.state:
            return None
        visit = Visit(step.state, 0, start, step.event, start.depth + 1)
        if self.search.note(visit):
            self._new.append(visit)
        return visit

    def _call(self, event: TraceEvent) -> Call:
        entry = self._node.actions.entry_point_of(event)
        assert entry is not None
        access, caller = entry.info.access, SYSTEM if entry.info.private else Identity()
        if not entry.info.private and (entry.needs_user or not (access and access.signed)):
            user = event.user or IDS[0]
            roles = event.roles or (access.roles if access else ())
            caller = Identity(user, list(roles), self._world.claims_of(user))
        return Call(replace(event, user="", roles=(), claims=None, draws=()), caller, entry)
