"""Runs a step with and without policies, and compares the outcomes (design/verifier.md)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from somart.context.call_context import SYSTEM, Identity, call_scope, fields_of
from somart.errors import FINAL, INTERNAL, SomaError
from somart.policies.slot_policy import Denial, Forbidden
from somart.storage.interface import TableHandle
from somart.storage.rows import Key
from somart.txn.caught_failures import unless_failed
from somart.txn.job_outbox import Job, decode_job
from somart.txn.transaction import CURRENT, drive
from somart.validation.request_type import request_value
from somart.values.each_steps import Steps

from ..frontend import nodes as n
from ..frontend.program import Program
from ..resolve.callgraph import call_graph
from .actions import VIA, EntryPoint
from .program_state import Action, ActionResult, ModelWorld, State, is_bookkeeping
from .timer_actions import TimeActions
from .trace_step import HTTP, TraceEvent


class Call(NamedTuple):
    """A step for `caller`: a call of `entry`, or else a job, a timer or a wait."""

    event: TraceEvent
    caller: Identity
    entry: EntryPoint | None = None
    job: str = ""

    @property
    def handler(self) -> str:
        return self.job or self.event.handler


class Attempt(NamedTuple):
    """A forbidden access, with its possible causes, likeliest first, and what it would do."""

    denials: list[Denial]
    consequence: str


class _Outcome(NamedTuple):
    state: State
    error: SomaError | None
    observed: dict[str, object]
    requests: list[str]


class _Background(TimeActions):
    """Timers and jobs, with the job that the latest action runs."""

    job: Job | None = None

    def _job_action(self, table: TableHandle, key: Key, call: Job) -> Action:
        self.job = call
        return super()._job_action(table, key, call)


class AccessModel:
    """One node that enforces the policies of a program."""

    def __init__(self, world: ModelWorld, program: Program) -> None:
        self._world, self._times = world, _Background(world, program, False)
        self._fixed_words = _words(_error_literals(program))
        self._denials: list[Denial] = []
        assert world.app.policies is not None
        world.app.policies.observer = self._denials.append
        self._has_entities = any(x.policy for c in world.app.cells.values() for x in c.soma_bound)

    def background(self, state: State) -> list[tuple[Call, Action]]:
        """Return the steps that need no client."""
        self._world.load_state(state)
        found = []
        for action in self._times.all():
            job, self._times.job = self._times.job, None
            call = Call(action.happening, SYSTEM)
            found.append(
                (call._replace(caller=job.identity, job=job.runs) if job else call, action)
            )
        return found

    def step(self, state: State, call: Call) -> tuple[State, Attempt | None]:
        """Return the state after a step, and the forbidden access that it attempts."""
        self._denials.clear()
        enforced, denials = self._run(state, call, call.caller), list(self._denials)
        if not (denials or self._has_entities):  # An entity without a row is hidden silently.
            return enforced.state, None
        free = self._run(state, call, SYSTEM)
        consequence = self._difference(state, call, enforced, free)
        if not consequence or self._run(state, call, SYSTEM).observed != free.observed:
            return enforced.state, None
        is_write = isinstance(enforced.error, Forbidden)
        return enforced.state, Attempt(denials[::-1] if is_write else denials, consequence)

    def _run(self, state: State, call: Call, caller: Identity) -> _Outcome:
        world, entry, observed = self._world, call.entry, dict[str, object]()

        def invoke(entry: EntryPoint) -> Any:
            info, given = entry.info, iter(call.event.args)
            request = request_value(VIA, {"method": "POST", **fields_of(call.caller)})
            args = [request if name in info.requests else next(given) for name in info.params]
            result = unless_failed(drive(entry.body(*args), "the explored program"))
            observed["response"] = type(result) is Steps or repr(result)
            return result

        def look(after: State) -> None:
            observed["events"] = repr([(one.name, one.args) for one in CURRENT.get().events])
            facts = [(one, world.facts[one]) for one in sorted(after ^ state)]
            observed["writes"] = [one for one, fact in facts if not is_bookkeeping(fact.table)]
            boxes = list(world.app.outboxes.values())
            jobs = (decode_job(fact.entry.value) for _, fact in facts if fact.table in boxes)
            observed["jobs"] = sorted(repr((one.runs, one.args)) for one in jobs)

        world.load_state(state)
        world.stubs.begin()
        caller = SYSTEM if entry and entry.info.runs_as == "system" else caller
        with call_scope(call.event.cell, call.handler, "", caller):
            if entry is not None:
                result = world.run(invoke, (entry,), look)
            else:
                enabled = [action for one, action in self.background(state) if one == call]
                result = enabled[0].do(look) if enabled else ActionResult(state)
        requests = [one.subject for one in world.stubs.draws if one.kind == HTTP]
        return _Outcome(result.state, result.error, observed, requests)

    def _difference(self, state: State, call: Call, enforced: _Outcome, free: _Outcome) -> str:
        """Describe what only the policies prevent, or return "" if there is nothing."""
        if any(one.error and one.error.kind in (FINAL, INTERNAL) for one in (enforced, free)):
            return ""
        if enforced.requests != free.requests:
            return "its HTTP requests would differ"
        if enforced.error and free.error:
            keys = {(one.slot, one.key) for one in self._denials if one.operation == "read"}
            facts = ((one, self._world.facts[one]) for one in state)
            rows = (one for one, x in facts if (x.table.name.rpartition(".")[2], x.key) in keys)
            known = self._fixed_words | _words([call.event.args, call.caller, enforced.error.value])
            quoted = _words([free.error.value]) & _words(
                x for one in rows for x in self._world.scalars(one)
            )
            return "its error would quote the row" if quoted - known else ""
        if enforced.error or free.error:
            return "it would succeed" if enforced.error else "it would fail"
        parts = [name for name, one in free.observed.items() if one != enforced.observed.get(name)]
        return f"its {' and '.join(parts)} would differ" if parts else ""


def _words(values: Iterable[object]) -> set[str]:
    return {word for value in values for word in re.findall(r"\w+", str(value))}


def _error_literals(program: Program) -> Iterator[object]:
    """Yield the literals from which the program builds the values of its errors."""
    graph = call_graph(program)
    for body in graph.bodies:
        for node in graph.resolution.nodes(body):
            if isinstance(node, n.Require) and node.refusal is not None:
                parts = list(graph.resolution.written(node.refusal.value))
                callees = [edge.callee for one in parts for edge in graph.edges_at(body, one)]
                parts += (
                    x for one in graph.reachable(callees) for x in graph.resolution.nodes(one)
                )
                yield from (one.value for one in parts if isinstance(one, n.Str | n.Int))
