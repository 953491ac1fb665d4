"""Searches for calls by several users of which the last shows a fault of `access_faults.py`.

Two strategies share the budget. Random walks try each call as several users and as a stranger, and
concentrate on *suspects*: the handlers in which static analysis sees a possible fault. A guard
search (`access_paths.py`) reaches the paths that random calls miss. Both continue from the states
of the tests, in which a few chosen calls come first (`access_probes.py`).

A typical result: `a` creates a team, and the stranger calls `join(team)` and can then read its
rows.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from decimal import Decimal
from functools import partial
from itertools import cycle
from random import Random
from typing import Any, NamedTuple

from somart.core.context.call_context import SYSTEM, Identity
from somart.core.validation.mismatch import TypeMismatch

from ...frontend import nodes as n
from ...frontend.program import Program
from ...manifest import Manifest
from ...resolve.access.absence_checks import AbsenceCheck
from ...resolve.access.policy_gaps import PolicyGaps
from .counterexamples.confirmation import Confirmation, unconfirmed_sentence
from .explorer import ProgramExplorer
from .inputs.field_sampler import FieldSampler
from .inputs.scenario_traces import ScenarioTraces
from .model.access_faults import (
    LEAK,
    SECRET_NUMBERS,
    SECRET_TEXT,
    Fault,
    FaultDetector,
    is_planted,
)
from .model.access_model import AccessModel, AccessStep, Call
from .model.actions import EntryPoint
from .model.caller_knowledge import rows_of_test
from .model.program_state import ModelWorld, State
from .model.search_budget import SearchBudget
from .model.slicing import Slicer
from .model.trace_runner import NodeModel, Trace
from .model.trace_step import TraceEvent
from .searches.access_paths import AccessPaths
from .searches.access_probes import AccessProbes
from .searches.search_schedule import ONE_NODE

USERS = ("a", "b", "c")
STRANGERS = ("eve", "mallory", "trudy", "stranger")
"""Names for a user without roles, whom no other user names. The tests may use some of them."""
STEPS_MAX = 14
"""Maximum number of steps that one random walk adds to its trace."""
TRIES_PER_WALK = 40
"""The number of times that a walk tries to take a step."""
BACKGROUND = 0.15
"""The probability of trying the jobs and timers instead of a call."""
EXTRA_ROLE = 0.2
"""The probability that a caller has a role which the handler's guards do not need."""
CONTINUED = 0.7
"""The probability that a walk continues an earlier one."""
SUSPECT = 0.3
"""The probability of calling a suspected handler."""
OVERWRITES = 0.4
"""The probability of keeping a step that adds no row."""
VARIANTS = 6
"""How many variations of each call of a suspect are tried."""
ON_NEW_PATH = 16
"""How many are tried where the guard search has found a new path."""
PROBES = 4
"""How many calls of a suspect are tried on a new row of a slot that it exposes."""
SECRETS = 0.6
"""The share of the walks that store recognizable values, if data may leak."""
_FOREIGN_NUMBER = 61
"""The Int claims of the stranger, which no generated argument or id equals."""
OVERHEAD = 3
"""The work of judging a walk, which nothing counts, as a multiple of the work of its calls."""
SECONDS_AFTER_VIOLATION = 0.25
"""The nominal seconds for which the search goes on after its latest violation."""


class PolicyCounterexample(NamedTuple):
    """Steps from an empty store or a test's data, of which the last one shows `fault`."""

    calls: tuple[Call, ...]
    fault: Fault

    @property
    def starts_from_test(self) -> bool:
        return self.calls[0].event.is_test_data


class AccessResults(NamedTuple):
    """One counterexample per kind of fault, policy and handler, worst and shortest first.

    `unreached` are the protected slots that a gap exposes, but of which the search has never stored
    a row.
    """

    examples: list[PolicyCounterexample]
    unreached: Sequence[n.Slot] = ()


def find_faults(
    program: Program,
    manifest: Manifest,
    checks: Sequence[AbsenceCheck],
    gaps: PolicyGaps,
    budget: SearchBudget,
) -> AccessResults:
    """Search for calls that pass one of the `checks` wrongly, or use one of the `gaps`."""
    with (
        closing(ProgramExplorer(program, manifest)) as explorer,
        explorer.model(ONE_NODE, ()) as node,
    ):
        tests = list(ScenarioTraces(node).with_data(explorer.props.all))
        search = _Search(program, node, checks, gaps, tests)
        search.run(budget)
        budget.monitor.timed_out |= node.world.meter.timed_out
        runtime = Confirmation(program, manifest, node)
        access = AccessModel(node.world, program)
        examples = [
            _confirmed(example, runtime, access) for example in search.counterexamples.values()
        ]
    return AccessResults(
        sorted(examples, key=_rank), [slot for _, slot in search.probes.unreached()]
    )


def _confirmed(
    example: PolicyCounterexample, runtime: Confirmation, access: AccessModel
) -> PolicyCounterexample:
    """Return a counterexample, which is only a warning unless an ordinary node shows it too."""
    calls, fault = example
    if fault.is_violation and (difference := runtime.of_policy_fault(access, calls, fault)):
        fault = fault._replace(sentence=unconfirmed_sentence(difference), is_violation=False)
    return PolicyCounterexample(calls, fault)


def _rank(example: PolicyCounterexample) -> tuple[bool, bool, bool, bool, int]:
    """Return a sort key: violations, signed-in callers, no test data, two users, short traces."""
    users = [call.caller.user for call in example.calls]
    is_alone = len(set(users) - {None}) < 2 and not example.starts_from_test
    is_warning = not example.fault.is_violation
    return is_warning, users[-1] is None, example.starts_from_test, is_alone, len(users)


def _stranger_name(world: ModelWorld) -> str:
    """Return a name that occurs in no row and for no user of the tests."""
    used = repr([*world.test_users, *((row.key, row.entry.value) for row in world.facts)])
    return next((name for name in STRANGERS if not re.search(rf"\b{name}\b", used)), STRANGERS[-1])


class Focus(NamedTuple):
    """The handlers of one walk. It tries the `suspects` among them most often."""

    entries: list[EntryPoint]
    suspects: list[EntryPoint]


def _in_turns(focuses: list[Focus], checks: Sequence[AbsenceCheck]) -> list[Focus]:
    """Return one round of walks, of which unproved checks get half even in a large program."""
    names = {(check.entry.cell.name, check.entry.name) for check in checks}
    unproved = [focus for focus in focuses if any(entry.name in names for entry in focus.suspects)]
    others = [focus for focus in focuses if focus not in unproved]
    if not 0 < len(unproved) < len(others):
        return focuses
    return [*pair for pair in zip(cycle(unproved), others)]


class _Search:
    """Seeded random walks, in which each call is also tried as the other users."""

    def __init__(
        self,
        program: Program,
        node: NodeModel,
        checks: Sequence[AbsenceCheck],
        gaps: PolicyGaps,
        tests: Sequence[Trace],
    ) -> None:
        actions = self._actions = node.actions
        self._world = node.world
        self._start = node.start
        self._gaps = gaps
        self._model = AccessModel(actions.world, program)
        self._rng = Random(0)
        self._detector = FaultDetector(program, self._model, checks, gaps)
        self._sampler = FieldSampler(actions, self._rng)
        checking = {check.entry.name for check in checks}
        readers = (
            reader for reader in self._readers() if gaps.may_leak or reader.info.name in checking
        )
        self._entries = [*actions.entry_points, *readers]
        self._paths = AccessPaths(node, self._model, checks, Random(0))
        slicer = Slicer(program)
        self._focuses = _in_turns(list(self._suspects(slicer, checks)), checks)
        self._traces: list[list[AccessStep]] = []
        """The earlier walks, each up to the first change by one of the handlers."""
        self._roles = self._world.tested_roles
        self._claims = [self._world.claims_of(user) for user in USERS]
        stranger = _stranger_name(self._world)
        claims = self._world.claims_of(stranger)
        foreign = {name: _FOREIGN_NUMBER for name, value in claims.items() if type(value) is int}
        self._stranger = Identity(stranger, (), claims | foreign)
        self._users: dict[str | None, Any] = {}
        """The claims of each user in the current trace."""
        self._never_chosen = set(actions.entry_points)
        """The handlers of which no walk has chosen a call that changes the state."""
        """The handlers with which the guard search has changed the state."""
        self.counterexamples: dict[object, PolicyCounterexample] = {}
        """The best counterexample for each kind of fault, policy and handler."""
        self.probes = AccessProbes(self._model, gaps, slicer, self._entries)
        for events in tests:
            self._start_from(self._paths.follow(events))

    def _start_from(self, test: list[AccessStep]) -> None:
        """Let walks continue from each step of a test that does something for the first time."""
        for length, step in enumerate(test, 1):
            entry = step.call.entry
            is_new_call = entry in self._never_chosen and step.after != step.before
            is_new_data = step.call.event.is_test_data and all(
                trace[-1].after != step.after for trace in self._traces
            )
            if self.probes.note(test[:length]) or is_new_call or is_new_data:
                self._never_chosen -= {entry}
                self._traces.append(test[:length])

    def _readers(self) -> Iterator[EntryPoint]:
        """Yield the public handlers that change nothing, but may leak or check rows."""
        app = self._world.app
        for cell in (cell for cell in app.top_level if type(cell) in app.spec.live):
            for info in cell.soma_handlers.values():
                body = getattr(cell, info.method)
                if not (info.private or info.changes or body == self._actions.start_hook):
                    param_types = [
                        app.codecs.of(name) for name in info.types or [""] * len(info.params)
                    ]
                    yield EntryPoint(cell, info, body, [], param_types)

    def _suspects(self, slicer: Slicer, checks: Sequence[AbsenceCheck]) -> Iterator[Focus]:
        """Yield a focus for each suspected handler, and one for the whole program."""
        suspects = [(check.entry, "") for check in checks]
        suspects += ((grant.entry, grant.policy.slot.name) for grant in self._gaps.grants)
        suspects += ((entry, "") for entry, _ in self._gaps.bypasses)
        suspects += ((exposure.entry, exposure.slot[1].name) for exposure in self._gaps.exposures)
        for body in {id(body.root): body for body, _ in suspects}.values():
            names = slicer.leading_to(
                body, *(slot for suspect, slot in suspects if suspect.root is body.root)
            )
            entries = [entry for entry in self._entries if entry.name in names]
            if entries:
                yield Focus(
                    entries,
                    [entry for entry in entries if entry.name == (body.cell.name, body.name)],
                )
        yield Focus(self._entries, [])

    def run(self, budget: SearchBudget) -> None:
        """Alternate between random walks and the guard search until the budget is spent."""
        meter = self._world.meter
        self._try_each_exposure(budget)
        focuses = cycle(self._focuses)
        end = limit = meter.seconds() + budget.seconds
        for entry, trace in self.probes.probes(self._traces):
            if meter.seconds() >= end - budget.seconds / 2 or budget.monitor.stopped:
                break
            work = meter.work
            self._probe(entry, trace)
            meter.work += OVERHEAD * (meter.work - work)
        credit = 0.0  # The work that the guard search may do before the next walk.
        while self._entries and meter.seconds() < end and not budget.monitor.stopped:
            known = self._violations()
            work = meter.work
            if credit > 0:
                for trace in self._paths.advance():
                    self._try_as_others(trace)
                credit -= meter.work - work
            else:
                self._walk(next(focuses))
                meter.work += OVERHEAD * (meter.work - work)
                credit += min(self._paths.search.share, 1) * (meter.work - work)
            if self._violations() > known and not budget.is_deep:
                end = min(limit, meter.seconds() + SECONDS_AFTER_VIOLATION)

    def _try_each_exposure(self, budget: SearchBudget) -> None:
        """Let the stranger ask each exposing handler for a test's row, whatever the budget is."""
        meter = self._world.meter
        work = meter.work
        marked: dict[int, list[AccessStep]] = {}
        for entry, trace in self.probes.on_stored_rows():
            if budget.monitor.stopped:
                break
            if id(trace) not in marked:
                marked[id(trace)] = [*trace[:-1], self._with_secret(trace[-1], len(trace) - 1)]
            trace = marked[id(trace)]
            last = trace[-1]
            args = self._sampler.arguments(entry, last.after, USERS, last.after - last.before)
            self._sampler.forget()
            if (event := self._event(entry, args)) is None:
                continue
            for caller in self._strangers_after(trace):
                call = Call(event, caller, entry)
                self._detect_faults([*trace, self._model.step(last.after, call)])
                self._try_with_newest_keys(trace, call)
        meter.work += OVERHEAD * (meter.work - work)

    def _strangers_after(self, trace: list[AccessStep]) -> list[Identity]:
        """Return the stranger, and an account of the test that has made none of its calls."""
        users = {step.call.caller.user for step in trace}
        accounts = self._detector.knowledge.plain_accounts(rows_of_test(trace))
        idle = [self._model.user(name) for name in accounts if name not in users]
        return [self._stranger, *idle[:1]]

    def _event(self, entry: EntryPoint, args: Sequence[object]) -> TraceEvent | None:
        """Return the call with `args`, which include the requests, or None if they are invalid."""
        info = entry.info
        named = dict(zip(info.params, args, strict=True))
        given = tuple(named[name] for name in info.given.params)
        if not _accepts(entry, given):
            return None
        to_wire = self._world.app.codecs.to_wire
        return TraceEvent("", entry.cell.soma_path, info.name, given, to_wire=to_wire)

    def _probe(self, entry: EntryPoint, trace: list[AccessStep]) -> None:
        """Try a few calls after a trace, on the rows that its last step has stored."""
        *earlier, last = trace
        last = self._with_secret(last, len(earlier))
        trace = [*earlier, last]
        self._users = {step.call.caller.user: step.call.caller.claims for step in trace}
        for _ in range(PROBES):
            steps = list(self._calls_by_users(entry, trace, last.after - last.before))
            for step in (*steps, *self._with_stored_values(Focus([entry], [entry]), steps)):
                self._detect_faults([*trace, step])
            for call in (x.call for x in steps if x.call.caller.user == self._stranger.user):
                self._try_with_newest_keys(trace, call)

    def _try_with_newest_keys(self, trace: list[AccessStep], call: Call) -> None:
        """Repeat a call with each argument in turn naming a row that the last step has stored."""
        last = trace[-1]
        for key in self._world.keys(last.after - last.before)[:VARIANTS]:
            value = int(key) if key.isdecimal() else key
            for variant, _ in _varied(call, partial(_if_same_type, value)):
                self._detect_faults([*trace, self._model.step(last.after, variant)])

    def _violations(self) -> int:
        """Return the number of violations, except leaks, which an access file may accept."""
        faults = (example.fault for example in self.counterexamples.values())
        return sum(fault.is_violation and fault.kind != LEAK for fault in faults)

    def _detect_faults(self, trace: list[AccessStep]) -> None:
        """Record each fault that the last step of `trace` shows."""
        self.probes.note(trace)
        for fault in list(self._detector.faults(trace)):
            self._record(PolicyCounterexample(tuple(step.call for step in trace), fault))

    def _try_as_others(self, trace: list[AccessStep]) -> None:
        """Check a new path for faults, also with its last call made by others or a new account."""
        *earlier, last = trace
        entry = last.call.entry
        meter = self._world.meter
        assert entry is not None
        self._detect_faults(trace)
        if not any(entry in focus.suspects for focus in self._focuses):
            return
        work = meter.work
        self._users = {step.call.caller.user: step.call.caller.claims for step in trace}
        for caller in self._callers(entry, last.before, [user for user in self._users if user]):
            self._detect_faults(
                [*earlier, self._model.step(last.before, last.call._replace(caller=caller))]
            )
        for *before, call in (trace, *self._by_other_accounts(trace)):
            for step in self._with_stored_values(Focus([entry], [entry]), [call], ON_NEW_PATH):
                self._detect_faults([*before, step])
        access = entry.info.access
        if self._gaps.grants and not (
            entry.info.private or (access and (access.roles or access.signed))
        ):
            for other in self._paths.by_newcomer(trace):
                self._detect_faults(other)
        meter.work += OVERHEAD * (meter.work - work)

    def _by_other_accounts(self, trace: list[AccessStep]) -> Iterator[list[AccessStep]]:
        """Yield a trace with a newer account in place of its last caller, who may be an admin.

        The step that opens that account comes first.
        """
        user = trace[-1].call.caller.user
        anonymous = (step for step in trace if step.call.entry and not step.call.caller.user)
        signup = next(filter(self._paths.accounts, anonymous), None)
        if user is None or signup is None:
            return
        steps = [self._model.step(self._start, signup.call)]
        for account in self._paths.accounts(steps[0])[:1]:
            for call in (step.call for step in trace if step is not signup):
                caller = self._model.user(account) if call.caller.user == user else call.caller
                steps.append(self._model.step(steps[-1].after, call._replace(caller=caller)))
            yield steps

    def _walk(self, focus: Focus) -> None:
        """Take one random walk, and check each call that it tries for faults."""
        rng = self._rng
        trace = list[AccessStep]()
        if self._traces and rng.random() < CONTINUED:  # The later ones were harder to reach.
            [prefix] = rng.choices(self._traces, weights=range(1, len(self._traces) + 1))
            trace += prefix
        self._users = {step.call.caller.user: step.call.caller.claims for step in trace}
        has_secrets = self._gaps.may_leak and rng.random() < SECRETS
        max_length = len(trace) + STEPS_MAX
        for _ in range(TRIES_PER_WALK):
            steps = list(self._candidate_steps(focus, trace))
            for step in (*steps, *self._with_stored_values(focus, steps)):
                self._detect_faults([*trace, step])
            if not (changes := [step for step in steps if step.after != step.before]):
                continue
            step = rng.choice(changes)
            is_first = step.call.entry in self._never_chosen
            grows = len(step.after) > len(step.before)
            self._never_chosen -= {step.call.entry}
            if len(trace) < max_length and (grows or rng.random() < OVERWRITES):
                plants_secret = has_secrets or (is_first and self._gaps.may_leak)
                trace.append(self._with_secret(step, len(trace)) if plants_secret else step)
                if is_first and grows:
                    self._traces.append(trace.copy())
                    self._paths.follow([step.call.event.by(step.call.caller) for step in trace])

    def _with_stored_values(
        self, focus: Focus, steps: list[AccessStep], count: int = VARIANTS
    ) -> Iterator[AccessStep]:
        """Repeat a call of a suspect that has got furthest, with one argument from a stored row."""
        suspect_steps = [step for step in steps if step.call.entry in focus.suspects]
        if not suspect_steps:
            return
        step = min(
            self._rng.sample(suspect_steps, len(suspect_steps)), key=lambda step: step.is_rejected
        )
        stored = dict.fromkeys(*self._world.scalars(row) for row in sorted(step.before))
        calls = [
            call for new in stored for call, _ in _varied(step.call, partial(_if_same_type, new))
        ]
        for call in self._rng.sample(calls, min(len(calls), count)):
            yield self._model.step(step.before, call)

    def _candidate_steps(self, focus: Focus, trace: list[AccessStep]) -> Iterator[AccessStep]:
        """Yield possible next steps: all background steps, or one random call by several users."""
        rng = self._rng
        model = self._model
        state = trace[-1].after if trace else self._start
        if rng.random() < BACKGROUND:
            yield from (model.step(state, call) for call, _ in model.background(state))
            return
        done = Counter(step.call.entry for step in trace)
        entries = focus.suspects if focus.suspects and rng.random() < SUSPECT else focus.entries
        # Handlers that are already in the trace are chosen less often.
        [entry] = rng.choices(entries, [1 / (1 + done[other]) ** 2 for other in entries])
        yield from self._calls_by_users(entry, trace)

    def _calls_by_users(
        self, entry: EntryPoint, trace: list[AccessStep], rows: State | None = None
    ) -> Iterator[AccessStep]:
        """Yield one random call by several users. Its arguments preferably come from `rows`."""
        rng = self._rng
        model = self._model
        state = trace[-1].after if trace else self._start
        info = entry.info
        args = self._sampler.arguments(entry, state, USERS, rows)
        named: dict[str, Any] = dict(zip(info.params, args, strict=True))
        if (event := self._event(entry, args)) is None:
            return
        earlier = [step.call.caller.user for step in trace if step.call.caller.user]
        # The latest caller, and a random earlier one.
        earlier = earlier[-1:] + rng.sample(earlier, len(earlier[:1]))
        sampled = [named[name]["user"] for name in info.requests]
        if trace:  # A stranger may need an account, which only a test can provide.
            accounts = list(self._detector.knowledge.plain_accounts(rows_of_test(trace)))
            sampled += rng.sample(accounts, min(len(accounts), 2))
        succeeded = False
        for caller in self._callers(entry, state, sampled + earlier):
            call = Call(event, caller, entry)
            yield (step := model.step(state, call))
            if info.changes:
                succeeded |= step.after != state
            else:
                succeeded |= not step.is_rejected
            if caller is self._stranger and self._gaps.grants and info.changes:
                naming = list(_varied(call, partial(_if_same_type, caller.user)))
                yield from (
                    model.step(state, variant) for variant, _ in rng.sample(naming, len(naming[:1]))
                )
        self._sampler.learn(entry, args, succeeded)

    def _callers(self, entry: EntryPoint, state: State, sampled: list[str]) -> Iterator[Identity]:
        """Yield the callers as whom a handler is tried.

        They are the users `sampled`, two random ones and, where they can call it, the stranger and
        an anonymous caller.
        """
        rng = self._rng
        info = entry.info
        access = entry.info.access
        if info.private or (access and access.signed and not entry.needs_user):
            yield SYSTEM if info.private else Identity()
            return
        keys = (key for key in self._world.keys(state) if not self._actions.is_composite_key(key))
        known = list(dict.fromkeys((*USERS, *(key for key in keys if key and not key.isdecimal()))))
        users = dict.fromkeys((*sampled, *rng.sample(known, 2)))
        is_personal = info.requests or info.runs_as == "caller"
        candidates = [
            user for user in users if user != self._stranger.user and not is_planted(user)
        ]
        if not is_personal:  # The handler cannot tell users apart, so one is enough.
            candidates = candidates[:1]
        role_groups = access.role_groups if access else ()
        for user in candidates:
            roles = [rng.choice(list(group)) for group in role_groups]
            roles += (
                role for role in self._roles if role not in roles and rng.random() < EXTRA_ROLE
            )
            claims = rng.choice(self._claims)
            if user in self._world.test_users:
                claims = self._world.claims_of(user)
            yield Identity(user, roles, self._users.setdefault(user, claims))
        if self._gaps.has_candidates and not (access and access.roles):
            yield self._stranger
        if is_personal and not entry.needs_user:
            yield Identity()

    def _with_secret(self, step: AccessStep, number: int) -> AccessStep:
        """Return a step like this one that stores a recognizable value in a protected row."""

        def secrets(old: object) -> Sequence[object]:
            if type(old) is str:
                return f"{SECRET_TEXT}{number}", f"{SECRET_TEXT}{number}-{old}"
            for number_type in (int, float, Decimal):
                if type(old) is number_type:
                    return [number_type(secret) for secret in SECRET_NUMBERS]
            return []

        options = list(_varied(step.call, secrets))
        for call, secret in self._rng.sample(options, len(options)):
            if self._detector.stores(marked := self._model.step(step.before, call), secret):
                return marked
        return step

    # --- Counterexamples --------------------------------------------------------------------------

    def _record(self, example: PolicyCounterexample) -> None:
        """Shorten a counterexample, and keep it if it is the best of its kind."""
        last = example.calls[-1]
        # Anonymous access is kept apart, because it may be intended only for signed-in users.
        is_anonymous = example.fault.access is not None and last.caller.user is None
        key = example.fault.key, last.event.cell, last.handler, is_anonymous
        if key in self.counterexamples and _rank(self.counterexamples[key]) <= _rank(example):
            return
        options = _shortened(example.calls)
        while (calls := next(options, None)) is not None:
            trace: list[AccessStep] = []
            for call in calls:
                trace.append(self._model.step(trace[-1].after if trace else self._start, call))
            for fault in list(self._detector.faults(trace)):
                shorter = PolicyCounterexample(tuple(step.call for step in trace), fault)
                if fault.key == example.fault.key and _rank(shorter) < _rank(example):
                    example = shorter
                    options = _shortened(shorter.calls)
        self.counterexamples[key] = example


def _varied(
    call: Call, candidates: Callable[[object], Sequence[object]]
) -> Iterator[tuple[Call, object]]:
    """Yield, for each scalar in the arguments, the call with its first valid replacement."""

    def visit(value: Any, rebuilt: Callable[[Any], Any]) -> Iterator[tuple[Call, object]]:
        if type(value) in (dict, list):
            positions = value.keys() if type(value) is dict else range(len(value))
            for position in positions:
                yield from visit(value[position], partial(_replaced, rebuilt, value, position))
            return
        for new in candidates(value):
            if call.entry and _accepts(call.entry, args := tuple(rebuilt(new))):
                yield call._replace(event=replace(call.event, args=args)), new
                return

    return visit(list(call.event.args), list)


def _if_same_type(new: object, old: object) -> list[object]:
    """Return `[new]` if it is another value of the same type as `old`, or else []."""
    return [new] if type(new) is type(old) and new != old else []


def _replaced(rebuilt: Callable[[Any], Any], whole: Any, position: Any, part: object) -> Any:
    """Return the arguments that `rebuilt` makes of `whole` with `part` at `position`."""
    changed = whole.copy()
    changed[position] = part
    return rebuilt(changed)


def _shortened(calls: tuple[Call, ...]) -> Iterator[tuple[Call, ...]]:
    """Yield the calls with one of them, other than the last, removed.

    Removing a call that took a `next_id` lowers the later ids, so each removal is also tried with
    the Int arguments from some number on decreased by 1.
    """
    numbers = {
        arg
        for call in calls
        for arg in call.event.args
        if type(arg) is int and 1 < arg <= STEPS_MAX
    }
    for first in (STEPS_MAX + 1, *sorted(numbers)):
        for index in reversed(range(len(calls) - 1)):
            yield (*calls[:index], *(_renumbered(call, first) for call in calls[index + 1 :]))


def _renumbered(call: Call, first: int) -> Call:
    """Return a call with its small Int arguments from `first` on decreased by 1, if valid."""
    args = tuple(
        arg - 1 if type(arg) is int and first <= arg <= STEPS_MAX else arg
        for arg in call.event.args
    )
    is_valid = call.entry and _accepts(call.entry, args)
    return call._replace(event=replace(call.event, args=args)) if is_valid else call


def _accepts(entry: EntryPoint, args: Sequence[object]) -> bool:
    """Return whether the handler's parameter types accept a client's arguments."""
    param_types = dict(zip(entry.info.params, entry.param_types, strict=True))
    with suppress(TypeMismatch):
        for name, value in zip(entry.info.given.params, args, strict=True):
            param_types[name].accept(value)
        return True
    return False
