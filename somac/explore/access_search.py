"""Searches for calls by several users of which the last shows a fault of `access_faults.py`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from decimal import Decimal
from functools import partial
from hashlib import sha256
from itertools import cycle
from random import Random
from typing import Any, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity
from somart.core.validation.mismatch import TypeMismatch

from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.absence_checks import AbsenceCheck
from ..resolve.policy_gaps import PolicyGaps
from .access_faults import HIDDEN_ROW, SECRET_NUMBERS, SECRET_TEXT, Fault, FaultDetector
from .access_model import AccessModel, Call, Step
from .access_paths import AccessPaths
from .actions import EntryPoint, tested_roles
from .call_journal import CallJournal, RecordedCall, handler_name
from .confirmation import Confirmation, unconfirmed_sentence
from .explorer import ProgramExplorer
from .field_sampler import FieldSampler
from .program_state import State
from .related_times import is_time
from .search import SearchBudget
from .search_schedule import ALONE
from .slicing import Slicer
from .timer_actions import keeps_job_keys
from .trace_runner import NodeModel
from .trace_step import TraceEvent

USERS = ("a", "b", "c")
STRANGER = "eve"
"""A user without roles, whom no other user has reason to name."""
STEPS_MAX, TRIES_PER_WALK = 14, 40
"""The changes in one random walk, and the arguments that it tries."""
BACKGROUND, EXTRA_ROLE = 0.15, 0.2
"""The probabilities of a job or timer, and of a role that the handler's guards do not need."""
CONTINUED, SUSPECT, OVERWRITES = 0.7, 0.3, 0.4
"""The probabilities of continuing an earlier walk, of trying a suspect, and of keeping a step that
adds no row.
"""
VARIANTS = 6
"""How many variations of each call of a suspect are tried."""
SECRETS = 0.6
"""The share of the walks that store recognizable values, if data may leak."""
_FOREIGN_NUMBER = 61
"""The Int claims of the stranger, which no generated argument or id equals."""
OVERHEAD = 3
"""The work of judging a walk, which nothing counts, as a multiple of the work of its calls."""
PATIENCE = 0.25
"""The nominal seconds for which the search goes on after its latest violation."""


class Counterexample(NamedTuple):
    """Steps from an empty store, of which the last one shows `fault`."""

    calls: tuple[Call, ...]
    fault: Fault


class SearchRecord(NamedTuple):
    """The `calls` of a search, and a digest of the other `inputs` that it has taken from handlers.

    The `varied` handlers have also run in ways that the calls do not include.
    """

    inputs: str
    calls: list[RecordedCall]
    varied: list[str]


class AccessResults(NamedTuple):
    """One counterexample per kind of fault, policy and handler, worst and shortest first.

    `idle` are the handlers that may write, but never have.
    """

    examples: list[Counterexample]
    idle: list[str]
    record: SearchRecord | None = None


def find_faults(
    program: Program,
    manifest: Manifest,
    checks: Sequence[AbsenceCheck],
    gaps: PolicyGaps,
    budget: SearchBudget,
) -> AccessResults:
    """Search for calls that pass one of the `checks` wrongly, or use one of the `gaps`."""
    with _started(program, manifest) as node:
        search = _Search(program, node, checks, gaps)
        search.run(budget)
        budget.pace.timed_out |= node.world.meter.timed_out
        runtime, access = Confirmation(program, manifest, node), AccessModel(node.world, program)
        examples = [_confirmed(example, runtime, access) for example in search.found.values()]
    idle = sorted({entry.info.name for entry in search.idle})
    return AccessResults(sorted(examples, key=_rank), idle, search.record)


def is_unaffected(
    program: Program,
    manifest: Manifest,
    checks: Sequence[AbsenceCheck],
    gaps: PolicyGaps,
    earlier: SearchRecord,
    edited: Collection[str],
) -> bool:
    """Return whether a search would run as an `earlier` one did, before handlers were `edited`.

    The declarations, policies, jobs and timers must be the same.
    """
    if any(name in edited for name in earlier.varied):
        return False
    with _started(program, manifest) as node:
        search = _Search(program, node, checks, gaps)
        return search.inputs == earlier.inputs and search.journal.agrees_with(earlier.calls, edited)


@contextmanager
def _started(program: Program, manifest: Manifest) -> Iterator[NodeModel]:
    with closing(ProgramExplorer(program, manifest)) as explorer, explorer.model(ALONE, ()) as node:
        yield node


def _confirmed(
    example: Counterexample, runtime: Confirmation, access: AccessModel
) -> Counterexample:
    """Return a counterexample, which is only a warning unless an ordinary node shows it too."""
    calls, fault = example
    hiding = fault.policy.node.name if fault.kind == HIDDEN_ROW else ""
    if fault.is_violation and (difference := runtime.of_policy_fault(access, calls, hiding)):
        fault = fault._replace(sentence=unconfirmed_sentence(difference), is_violation=False)
    return Counterexample(calls, fault)


def _rank(example: Counterexample) -> tuple[bool, bool, bool, int]:
    """Order counterexamples: those with two users explain the most."""
    users = [one.caller.user for one in example.calls]
    is_alone = len(set(users) - {None}) < 2
    return not example.fault.is_violation, users[-1] is None, is_alone, len(users)


class Focus(NamedTuple):
    """The handlers of one walk. It tries the `suspects` among them most often."""

    entries: list[EntryPoint]
    suspects: list[EntryPoint]


class _Search:
    """Seeded random walks, in which each call is also tried as the other users."""

    def __init__(
        self,
        program: Program,
        node: NodeModel,
        checks: Sequence[AbsenceCheck],
        gaps: PolicyGaps,
    ) -> None:
        actions = self._actions = node.actions
        self._world, self._start, self._gaps = node.world, node.start, gaps
        self._model, self._rng = AccessModel(actions.world, program), Random(0)
        self._detector = FaultDetector(program, self._model, checks, gaps)
        self._sampler = FieldSampler(actions, self._rng)
        checking = {check.entry.name for check in checks}
        readers = (x for x in self._readers() if gaps.may_leak or x.info.name in checking)
        self._entries = [*actions.entry_points, *readers]
        self.journal = CallJournal(node, self._model, self._entries)
        self._paths = AccessPaths(node, self._model, self.journal, Random(0))
        self._focuses = list(self._suspects(Slicer(program), checks))
        self._traces: list[list[Step]] = []
        """The earlier walks, each up to the first change by one of the handlers."""
        self._roles = sorted(set(tested_roles(program)))
        self._claims = [self._world.claims_of(user) for user in USERS]
        claims = self._world.claims_of(STRANGER)
        foreign = {name: _FOREIGN_NUMBER for name, value in claims.items() if type(value) is int}
        self._stranger = Identity(STRANGER, (), claims | foreign)
        self._users: dict[str | None, Any] = {}
        self._unwalked = set(actions.entry_points)
        self._committed: set[EntryPoint] = set()
        self.found: dict[tuple[str, int, str], Counterexample] = {}
        inputs = [*self._value_sources(), keeps_job_keys(program), self._detector.settings]
        self.inputs = sha256(repr(inputs).encode("utf-8", "surrogatepass")).hexdigest()

    def _value_sources(self) -> Iterator[object]:
        """Yield what the choice of calls depends on in the code of all handlers."""
        stubs, hints = self._world.stubs, self._actions.values.hints
        for name, hint in vars(hints).items():
            # Only the searches for rules use the other strings, such as messages.
            yield _in_order({*filter(is_time, hint)} if name == "literals" else hint)
        yield stubs.words, stubs.results, stubs.bodies(None), self._model.times.settings
        yield self._roles, self._world.untyped_claims
        for entry in self._entries:
            info = entry.info
            yield entry.name, info.params, info.types, info.requests
            yield info.access, info.private, info.changes, info.runs_as
        yield [[list(map(handler_name, entries)) for entries in focus] for focus in self._focuses]

    @property
    def record(self) -> SearchRecord | None:
        """What the search has done so far, or None if it could not record all of it."""
        if not self.journal.is_complete:
            return None
        varied = sorted(map(handler_name, self._model.varied))
        return SearchRecord(self.inputs, self.journal.calls, varied)

    @property
    def idle(self) -> set[EntryPoint]:
        """The handlers that may write, but never have."""
        return self._unwalked - self._committed

    def _readers(self) -> Iterator[EntryPoint]:
        app = self._world.app
        for cell in (one for one in app.top_level if type(one) in app.spec.live):
            for info in cell.soma_handlers.values():
                body = getattr(cell, info.method)
                if not (info.private or info.changes or body == self._actions.hook):
                    kinds = [app.codecs.of(one) for one in info.types or [""] * len(info.params)]
                    yield EntryPoint(cell, info, body, [], kinds)

    def _suspects(self, slicer: Slicer, checks: Sequence[AbsenceCheck]) -> Iterator[Focus]:
        """Yield a focus for each suspected handler, and one for the whole program."""
        suspects = [(check.entry, "") for check in checks]
        suspects += ((grant.entry, grant.policy.slot.name) for grant in self._gaps.grants)
        suspects += ((entry, "") for entry, _ in self._gaps.bypasses)
        for body in {id(body.root): body for body, _ in suspects}.values():
            names = slicer.leading_to(body, *(slot for x, slot in suspects if x.root is body.root))
            entries = [entry for entry in self._entries if entry.name in names]
            if entries:
                yield Focus(entries, [x for x in entries if x.name == (body.cell.name, body.name)])
        yield Focus(self._entries, [])

    def run(self, budget: SearchBudget) -> None:
        meter = self._world.meter
        focuses = cycle(self._focuses)
        end = limit = meter.seconds() + budget.seconds
        credit = 0.0  # The work that is due to the paths.
        while self._entries and meter.seconds() < end and not budget.pace.stopped:
            known, work = self._violations(), meter.work
            if credit > 0:
                for trace in self._paths.advance():
                    self._try_as_others(trace)
                credit -= meter.work - work
            else:
                self._walk(next(focuses))
                meter.work += OVERHEAD * (meter.work - work)
                credit += min(self._paths.search.share, 1) * (meter.work - work)
            if self._violations() > known and not budget.thorough:
                end = min(limit, meter.seconds() + PATIENCE)

    def _violations(self) -> int:
        return sum(example.fault.is_violation for example in self.found.values())

    def _judge(self, trace: list[Step]) -> None:
        for fault in list(self._detector.faults(trace)):
            self._record(Counterexample(tuple(step.call for step in trace), fault))

    def _try_as_others(self, trace: list[Step]) -> None:
        """Judge a new path, and its last call by other users and by a new account."""
        *earlier, last = trace
        entry, meter = last.call.entry, self._world.meter
        assert entry is not None
        self._judge(trace)
        self._committed |= {entry} if last.after != last.before else set()
        if not any(entry in focus.suspects for focus in self._focuses):
            return
        work = meter.work
        self._users = {step.call.caller.user: step.call.caller.claims for step in trace}
        for caller in self._callers(entry, last.before, [x for x in self._users if x]):
            self._judge(
                [*earlier, self._model.step(last.before, last.call._replace(caller=caller))]
            )
        access = entry.info.access
        if self._gaps.grants and not (
            entry.info.private or (access and (access.roles or access.signed))
        ):
            for other in self._paths.by_newcomer(trace):
                self._judge(other)
        meter.work += OVERHEAD * (meter.work - work)

    def _walk(self, focus: Focus) -> None:
        rng, trace = self._rng, list[Step]()
        if self._traces and rng.random() < CONTINUED:  # The later ones were harder to reach.
            trace += rng.choices(self._traces, range(1, len(self._traces) + 1))[0]
        self._users = {step.call.caller.user: step.call.caller.claims for step in trace}
        has_secrets, most = self._gaps.may_leak and rng.random() < SECRETS, len(trace) + STEPS_MAX
        for _ in range(TRIES_PER_WALK):
            steps = list(self._tries(focus, trace))
            for step in (*steps, *self._with_stored_values(focus, steps)):
                self._judge([*trace, step])
            if not (changes := [step for step in steps if step.after != step.before]):
                continue
            step = rng.choice(changes)
            is_first, grows = step.call.entry in self._unwalked, len(step.after) > len(step.before)
            self._unwalked -= {step.call.entry}
            if len(trace) < most and (grows or rng.random() < OVERWRITES):
                is_marked = has_secrets or (is_first and self._gaps.may_leak)
                trace.append(self._with_secret(step, len(trace)) if is_marked else step)
                self._traces += [trace.copy()] if is_first and grows else []

    def _with_stored_values(self, focus: Focus, steps: list[Step]) -> Iterator[Step]:
        """Repeat a call of a suspect that has got furthest, with one argument from a stored row."""
        own = [step for step in steps if step.call.entry in focus.suspects]
        if not own:
            return
        step = min(self._rng.sample(own, len(own)), key=lambda one: one.is_rejected)
        stored = dict.fromkeys(x for row in sorted(step.before) for x in self._world.scalars(row))
        calls = [call for new in stored for call, _ in _varied(step.call, partial(_alike, new))]
        for call in self._rng.sample(calls, min(len(calls), VARIANTS)):
            yield self._model.step(step.before, call)

    def _tries(self, focus: Focus, trace: list[Step]) -> Iterator[Step]:
        rng, model, state = self._rng, self._model, trace[-1].after if trace else self._start
        if rng.random() < BACKGROUND:
            yield from (model.step(state, call) for call, _ in model.background(state))
            return
        done = Counter(step.call.entry for step in trace)
        entries = focus.suspects if focus.suspects and rng.random() < SUSPECT else focus.entries
        [entry] = rng.choices(entries, [1 / (1 + done[one]) ** 2 for one in entries])
        info, args = entry.info, self._sampler.arguments(entry, state, USERS)
        named: dict[str, Any] = dict(zip(info.params, args, strict=True))
        given = tuple(named[name] for name in info.given.params)
        if not _accepts(entry, given):
            return
        to_wire = self._world.app.codecs.to_wire
        event = TraceEvent("", entry.cell.soma_path, info.name, given, to_wire=to_wire)
        earlier = [step.call.caller.user for step in trace if step.call.caller.user]
        earlier = earlier[-1:] + rng.sample(earlier, len(earlier[:1]))
        sampled = [named[name]["user"] for name in info.requests]
        succeeded = False
        for caller in self._callers(entry, state, sampled + earlier):
            call = Call(event, caller, entry)
            yield (step := model.step(state, call))
            succeeded |= step.after != state if info.changes else not step.is_rejected
            if caller is self._stranger and self._gaps.grants and info.changes:
                naming = list(_varied(call, partial(_alike, STRANGER)))
                yield from (model.step(state, x) for x, _ in rng.sample(naming, len(naming[:1])))
        self._sampler.learn(entry, args, succeeded)

    def _callers(self, entry: EntryPoint, state: State, sampled: list[str]) -> Iterator[Identity]:
        rng, info, access = self._rng, entry.info, entry.info.access
        if info.private or (access and access.signed and not entry.needs_user):
            yield SYSTEM if info.private else Identity()
            return
        keys = (x for x in self._world.keys(state) if not self._actions.is_composite_key(x))
        known = list(dict.fromkeys((*USERS, *(x for x in keys if x and not x.isdecimal()))))
        users = dict.fromkeys((*sampled, *rng.sample(known, 2)))
        is_personal = info.requests or info.runs_as == "caller"
        for user in [x for x in users if x != STRANGER][: None if is_personal else 1]:
            roles = [rng.choice(list(group)) for group in (access.role_groups if access else ())]
            roles += (x for x in self._roles if x not in roles and rng.random() < EXTRA_ROLE)
            yield Identity(user, roles, self._users.setdefault(user, rng.choice(self._claims)))
        if (self._gaps.grants or self._gaps.may_leak) and not (access and access.roles):
            yield self._stranger
        if is_personal and not entry.needs_user:
            yield Identity()

    def _with_secret(self, step: Step, number: int) -> Step:
        """Return a step like this one that stores a recognizable value in a protected row."""

        def secrets(old: object) -> Sequence[object]:
            if type(old) is str:
                return f"{SECRET_TEXT}{number}", f"{SECRET_TEXT}{number}-{old}"
            kinds = (kind for kind in (int, float, Decimal) if type(old) is kind)
            return [kind(secret) for kind in kinds for secret in SECRET_NUMBERS]

        options = list(_varied(step.call, secrets))
        for call, secret in self._rng.sample(options, len(options)):
            if self._detector.stores(marked := self._model.step(step.before, call), secret):
                return marked
        return step

    # --- Counterexamples --------------------------------------------------------------------------

    def _record(self, example: Counterexample) -> None:
        """Shorten a counterexample, and keep it if it is the best of its kind."""
        kind, policy = example.fault[:2]
        key = kind, id(policy), example.calls[-1].handler
        if key in self.found and _rank(self.found[key]) <= _rank(example):
            return
        options = _shortened(example.calls)
        while (calls := next(options, None)) is not None:
            trace: list[Step] = []
            for call in calls:
                trace.append(self._model.step(trace[-1].after if trace else self._start, call))
            for fault in list(self._detector.faults(trace)):
                shorter = Counterexample(calls, fault)
                if (
                    fault.kind == kind
                    and fault.policy is policy
                    and _rank(shorter) < _rank(example)
                ):
                    example, options = shorter, _shortened(calls)
        self.found[key] = example


def _varied(
    call: Call, candidates: Callable[[object], Sequence[object]]
) -> Iterator[tuple[Call, object]]:
    """Yield, for each scalar in the arguments, the call with its first valid replacement."""

    def visit(value: Any, rebuilt: Callable[[Any], Any]) -> Iterator[tuple[Call, object]]:
        if type(value) in (dict, list):
            for at in value if type(value) is dict else range(len(value)):
                yield from visit(value[at], partial(_replaced, rebuilt, value, at))
            return
        for new in candidates(value):
            if call.entry and _accepts(call.entry, args := tuple(rebuilt(new))):
                yield call._replace(event=replace(call.event, args=args)), new
                return

    return visit(list(call.event.args), list)


def _alike(new: object, old: object) -> list[object]:
    return [new] if type(new) is type(old) and new != old else []


def _replaced(rebuilt: Callable[[Any], Any], whole: Any, at: Any, part: object) -> Any:
    changed = whole.copy()
    changed[at] = part
    return rebuilt(changed)


def _shortened(calls: tuple[Call, ...]) -> Iterator[tuple[Call, ...]]:
    """Yield the calls without one of them, then also with the ids that its absence would give."""
    numbers = {x for one in calls for x in one.event.args if type(x) is int and 1 < x <= STEPS_MAX}
    for first in (STEPS_MAX + 1, *sorted(numbers)):
        for at in reversed(range(len(calls) - 1)):
            yield (*calls[:at], *(_renumbered(one, first) for one in calls[at + 1 :]))


def _renumbered(call: Call, first: int) -> Call:
    args = tuple(
        x - 1 if type(x) is int and first <= x <= STEPS_MAX else x for x in call.event.args
    )
    is_valid = call.entry and _accepts(call.entry, args)
    return call._replace(event=replace(call.event, args=args)) if is_valid else call


def _accepts(entry: EntryPoint, args: Sequence[object]) -> bool:
    kinds = dict(zip(entry.info.params, entry.kinds, strict=True))
    with suppress(TypeMismatch):
        for name, value in zip(entry.info.given.params, args, strict=True):
            kinds[name].accept(value)
        return True
    return False


def _in_order(hint: object) -> object:
    if isinstance(hint, dict):
        return [(name, _in_order(value)) for name, value in hint.items()]
    return sorted(hint) if isinstance(hint, set) else hint
