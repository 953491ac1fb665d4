"""Short traces to each path through a handler, for the search for faults of policies."""

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from random import Random

from somart.core.context.call_context import SYSTEM, Identity

from ....resolve.access.absence_checks import AbsenceCheck
from ..inputs.call_edits import inputs_of, with_inputs
from ..inputs.field_sampler import FieldSampler
from ..model import trace_runner
from ..model.access_model import AccessModel, AccessStep, Call
from ..model.actions import EntryPoint
from ..model.caller_knowledge import is_generated
from ..model.input_values import IDS
from ..model.trace_step import TraceEvent
from .guard_search import GuardSearch
from .hidden_rows import HiddenRowSearch
from .visits import Visit

SIGNUPS = 6
"""The number of argument lists with which a newcomer tries to open an account."""


class AccessPaths:
    """Runs a `GuardSearch`, and repeats what it finds on the model that detects faults."""

    def __init__(
        self,
        node: trace_runner.NodeModel,
        model: AccessModel,
        checks: Sequence[AbsenceCheck],
        rng: Random,
    ) -> None:
        self._node = node
        self._world = node.world
        self._model = model
        self._sampler = FieldSampler(node.actions, rng, node.world.tested_roles)
        self.search = GuardSearch(node, self._sampler, rng, self._record, grows=False)
        names = {(check.entry.cell.name, check.entry.name) for check in checks}
        checking = [entry for entry in node.actions.entry_points if entry.name in names]
        tables = {*model.tables_of(check.read.slot) for check in checks}
        self._hidden_rows = HiddenRowSearch(self.search, checking, tables)
        self._new: list[Visit] = []
        self._known_steps: dict[Hashable, AccessStep] = {}
        """The calls of earlier traces, by their state. Most traces begin alike."""
        self._signups: dict[EntryPoint, None] = {}
        """The handlers that need no user and have created a row with a generated key."""

    def advance(self) -> Iterator[list[AccessStep]]:
        """Work on one call, and yield a trace to each path that commits for the first time."""
        if not self._hidden_rows.advance():
            self.search.advance(self._node.actions.entry_points)
        self._new += self._hidden_rows.commits
        self._hidden_rows.commits.clear()
        while self._new:
            trace = self._steps(self._new.pop().trace())
            entry = trace[-1].call.entry
            if entry and not (entry.info.private or entry.needs_user) and self.accounts(trace[-1]):
                self._signups[entry] = None
            yield trace

    def follow(self, events: Sequence[TraceEvent]) -> list[AccessStep]:
        """Return the steps of a trace, from whose calls the guard search then continues."""
        visit = Visit(self._node.start)
        for event in events:
            if step := self._node.repeat(visit.state, event):
                visit = self._record(visit, step) or visit
        self._new.clear()
        return self._steps(visit.trace())

    def _steps(self, events: Sequence[TraceEvent]) -> list[AccessStep]:
        """Repeat a trace under the policies, without the jobs and waits that are not enabled."""
        trace: list[AccessStep] = []
        for event in events:
            state = trace[-1].after if trace else self._node.start
            if event.handler:
                key = state, event.call_key
                if key not in self._known_steps:
                    self._known_steps[key] = self._model.step(state, self._call(event))
                trace.append(self._known_steps[key])
                continue
            if event.is_test_data:
                calls = [Call(event, SYSTEM)]
            else:
                enabled = (call for call, _ in self._model.background(state))
                calls = [call for call in enabled if call.event.description == event.description]
            if calls:
                trace.append(self._model.step(state, calls[0]))
        return trace

    def by_newcomer(self, trace: Sequence[AccessStep]) -> Iterator[list[AccessStep]]:
        """Yield `trace` with its last call made by a new account, which also names itself in it."""
        *earlier, last = trace
        for signup in filter(None, (self._sign_up(entry, last) for entry in self._signups)):
            user = self.accounts(signup)[0]
            call = last.call._replace(caller=self._model.user(user))
            sent = (value for value in inputs_of(signup.call.event).values() if type(value) is str)
            names = dict.fromkeys((user, *sent))
            string_positions = [
                position for position, value in inputs_of(call.event).items() if type(value) is str
            ]
            events = (
                with_inputs(call.event, {position: name})
                for position in string_positions
                for name in names
            )
            for event in filter(self._node.actions.call_of, (call.event, *events)):
                yield [*earlier, signup, self._model.step(signup.after, call._replace(event=event))]

    def _sign_up(self, entry: EntryPoint, before: AccessStep) -> AccessStep | None:
        """Try to open an account anonymously just before a step. Return None if no call does."""
        for _ in range(SIGNUPS):
            args = self._sampler.arguments(entry, before.before, IDS[:2])
            call = self._call(entry.make_action(self._world, args).event)
            step = self._model.step(before.before, call._replace(caller=Identity()))
            if self.accounts(step):
                return step
        return None

    def accounts(self, step: AccessStep) -> list[str]:
        """Return the generated keys that a step has added, which may be the ids of users."""
        known = self._world.keys(step.before)
        return [
            key for key in self._world.keys(step.after) if key not in known and is_generated(key)
        ]

    def _record(self, start: Visit, step: trace_runner.Step) -> Visit | None:
        """Record a step of the guard search. Return its visit, or None if it changed nothing."""
        if step.state == start.state:
            return None
        visit = Visit(step.state, 0, start, step.event, start.depth + 1)
        if self.search.note(visit):
            self._new.append(visit)
        return visit

    def _call(self, event: TraceEvent) -> Call:
        """Return a call of the guard search with the caller that its handler needs."""
        entry = self._node.actions.entry_point_of(event)
        assert entry is not None
        access = entry.info.access
        caller = SYSTEM if entry.info.private else Identity()
        if not entry.info.private and (entry.needs_user or not (access and access.signed)):
            user = event.user or IDS[0]
            roles = event.roles or (access.roles if access else ())
            caller = Identity(user, list(roles), self._world.claims_of(user))
        return Call(replace(event, user="", roles=(), claims=None, draws=()), caller, entry)
