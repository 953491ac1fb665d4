"""Proves that an entity leaves a state without the help of a client (design/verifier.md).

It does if a timeout of the state is certain to advance it, or if a job that is certain to is
pending for as long as it is there.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Literal, NamedTuple

from somart.core.context.external_effects import OUTCOME_UNKNOWN

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Effect
from ....frontend.program import sections
from ....frontend.source import Span
from ....resolve.access.audiences import named_row
from ....resolve.code.bodies import Body
from ....resolve.code.effects import effects_of
from ....resolve.code.jobs import JobCall, is_outside, is_unique, job_calls, job_targets, policy_of
from ..invariants.induction import FAILURES, Induction
from ..invariants.properties import KEY
from ..invariants.queries import GOAL, Fact, may_hold, script_of
from ..invariants.row_facts import row_facts
from ..invariants.workflow_facts import workflow_facts
from ..limits import WITNESS_CALLS
from ..memory_model import values as v
from ..memory_model.state import BEFORE, WRITTEN, State
from ..memory_model.tables import Table
from ..smt import terms as t
from ..smt.solver import Solver
from ..smt.terms import FALSE, TRUE, Symbol, Term
from ..symbolic.callers import job_caller
from ..symbolic.declared_types import argument, within_bounds
from ..symbolic.execution import (
    Caller,
    Checkpoint,
    Execution,
    Obligation,
    Unmodelled,
    gap_of,
    stored_row,
)
from ..symbolic.failures import FallibleExecution, FallibleInterpreter, fits
from ..symbolic.functions import key_number
from ..symbolic.input_checks import formats_in, is_form_text, parts_are_valid
from ..symbolic.interpreter import Interpreter
from ..symbolic.request_values import unless_empty, unsendable
from ..symbolic.run_operations import may_be_failed_request
from ..symbolic.steps import Step, job_steps, start_hook_of, transactions_of
from .program_model import ProgramModel
from .witnesses import Witnesses, choices_in, positions_in

ENTITY = t.apply(Symbol("input", "the entity"), "String")
Action = Callable[[FallibleInterpreter], object]


class Reason(NamedTuple):
    """Why an entity may remain in a state. `text` is a complete clause."""

    text: str
    span: Span | None
    reads_result: bool = False  # it concerns a callback that uses the result of its job
    needs_lost_access: bool = False
    unsendable: Literal["", "empty", "other"] = ""  # it concerns only what no request can carry


class Attempt(NamedTuple):
    """A client's call, and the condition that it advances the entity."""

    run: FallibleExecution
    goal: Term


def _likeliest(reasons: Iterator[Reason]) -> Reason | None:
    """Return the first reason, preferring one that a counterexample shows without a revocation."""
    first = next(reasons, None)
    if first is None or not first.needs_lost_access:
        return first
    return next((reason for reason in reasons if not reason.needs_lost_access), first)


@dataclass(eq=False)
class Job:
    """The `calls` that enqueue a handler, whose parameter at `position` names the entity."""

    callee: Body
    calls: list[JobCall]
    position: int = 0

    @property
    def outcomes(self) -> list[Body]:
        """The handlers that may end the job."""
        first = self.calls[0].done if is_outside(self.callee) else self.callee
        return [body for body in (first, self.calls[0].failed) if body]

    @property
    def tries_forever(self) -> list[bool]:
        return [policy_of(call.node).get("tries") == 0 for call in self.calls]


@dataclass
class Exits:
    """How an entity leaves a state. Unless that `is_certain`, `reasons` says what may prevent it.

    `routes` are the public handlers that may advance it. `retried` are the jobs that have to
    succeed at some attempt.
    """

    is_certain: bool = False
    reasons: list[Reason] = field(default_factory=list)
    routes: list[Body] = field(default_factory=list)
    retried: list[str] = field(default_factory=list)


def _without(facts: Sequence[Fact], formula: Term) -> Term:
    """Add to a formula that no fact holds for the entity, or at a key that it reads."""
    columns = (term for term in t.subterms([formula]) if t.has_role(term, "column"))
    keys = dict.fromkeys((ENTITY, *(x.args[0] for x in columns if not x.args[0].free)))
    return t.and_(formula, *(t.not_(t.substitute(x.term, KEY, key)) for x in facts for key in keys))


def _if_checked(step: Step, obligation: Obligation) -> Obligation:
    """Restrict an obligation to the calls whose arguments and ids have their formats."""
    run = step.run
    condition = t.and_(obligation.goal.condition, *run.checked, *run.paths, *run.id_formats)
    return replace(obligation, goal=replace(obligation.goal, condition=condition))


class NeedsMoreWork(Exception):
    """A first attempt cannot decide a property without lemmas or a search."""


class LivenessModel:
    """The steps of a program, and the queries about them that all its machines share.

    While it `is_first_attempt`, a request for lemmas raises NeedsMoreWork.
    """

    def __init__(self, model: ProgramModel, solver: Solver) -> None:
        context = self.context = model.context
        self.rules, self.steps, self._solver = model.properties, model.steps, solver
        self.entries = [*transactions_of(context), *job_steps(context)]
        self._excluded_keys: dict[Term, list[Fact]] = {}
        self._lemmas_of, self._cones = model.lemmas, model.cones
        self.is_first_attempt = False
        self.lemma_tables: set[str] = set()
        """The tables about which lemmas were proved here, apart from the shared ones."""

    def begin_costly_work(self) -> None:
        if self.is_first_attempt:
            raise NeedsMoreWork

    def tables_near(self, cell: n.Cell) -> list[str]:
        """Return the tables that the transitions of a cell read, and their cone, without ids."""
        machines = {x.name for x in self.context.tables if x.kind == "machine" and x.cell is cell}
        read = (*step.run.tables_read for step in self.steps if step.may_write(machines))
        cone = self._cones.near(sorted({*machines, *read}))
        return [name for name in cone if self.context.tables.by_name[name].kind != "ids"]

    def failed_rules(self, level: str | None) -> set[int]:
        """Return the numbers of the rules whose proof has been attempted in vain."""
        return self._lemmas_of(level).rules.failed

    def known_facts(self, level: str | None, names: Collection[str]) -> list[Fact]:
        """Return the lemmas and the proved rules about some tables, which the rules also use."""
        self.begin_costly_work()
        lemmas = self._lemmas_of(level)
        cone = lemmas.cone(name for name in sorted(names) if name in lemmas.usable)
        lemmas.establish([cone], lambda: self._solver)
        rules = (replace(used[0], is_given=True) for used in lemmas.rules.proved.values())
        facts = (fact for fact in (*lemmas.proved.values(), *rules) if fact.scope != "changes")
        return [fact for fact in facts if fact.tables.issubset(names)]

    def run(self, action: Action) -> FallibleInterpreter:
        """Run code with all its failures. What is not modelled may do anything."""
        code = FallibleInterpreter(self.context, FallibleExecution("probe", self.context.types))
        try:
            action(code)
        except (Unmodelled, RecursionError) as error:
            code.run = FallibleExecution("probe", self.context.types, statement=code.run.statement)
            code.run.write_anything(self.context.tables, gap_of(error))
            code.run.may_fail()
            code.cancels = []
        return code

    def is_possible(self, *conditions: Term, given: Sequence[Fact] = ()) -> bool:
        """Return False only if the conditions cannot hold in a state without the `given` facts."""
        with suppress(RecursionError):
            formula = _without(given, t.and_(*conditions))
            return may_hold(self._solver, formula, self.context.tables.by_name)
        return True

    def can_always_succeed(
        self, waits: Term, calls: Sequence[Attempt], given: Sequence[Fact] = ()
    ) -> bool:
        """Return True only if one of the calls can reach its goal in each state with `waits`."""
        success, choices, fixed = FALSE, set[Term](), set(t.subterms([waits]))
        checks = []
        for run, goal in calls:
            # The call has to succeed for any item of a List, so none needs to be selected.
            premises = (x for x in run.premises if not positions_in(x))
            commits = t.and_(*premises, *run.checked, run.alive, t.not_(self.rejection(run)), goal)
            checks.append(parts_are_valid(self.context.program, run.arguments, commits))
            commits = t.and_(commits, checks[-1])
            is_given = partial(is_form_text, self.context.program, run.arguments)
            choices |= {x for x in choices_in(commits, run) - fixed if not is_given(x)}
            success = t.or_(success, commits)
            waits = t.and_(waits, *(x for x in run.premises if choices.isdisjoint(t.subterms([x]))))
        ids, sendable = [ENTITY, key_number(ENTITY)], (*run.sendable for run, _ in calls)
        witnesses = Witnesses(success, choices, ids, t.and_(*checks), t.and_(*sendable))
        # A term with a sum has no name in a script, so each value is read through an alias.
        aliases = {x: t.pure(f"alias {at}", x.sort) for at, x in enumerate(witnesses.terms)}
        observed = t.and_(success, *(t.eq(alias, term) for term, alias in aliases.items()))
        with suppress(*FAILURES):
            for _ in range(WITNESS_CALLS):
                if not self.is_possible(waits, given=given):
                    return True
                formula = _without(given, t.and_(waits, observed))
                script = script_of(formula, self.context.tables.by_name)
                names = [script.name(alias) for alias in aliases.values()]
                self._solver.load(script, [])
                if self._solver.check("true") != "sat":
                    break
                values = dict(zip(aliases, self._solver.values(names), strict=True))
                waits = t.and_(waits, t.not_(witnesses.condition(values)))
        return False

    def invariants(self, facts: Sequence[Fact], steps: Sequence[Step]) -> list[Fact]:
        """Return those of the facts that none of the steps can ever make true."""
        self.begin_costly_work()
        duties = [(step, _if_checked(step, x)) for step in steps for x in step.obligations]
        with suppress(*FAILURES):
            proved = Induction(self._solver, duties, facts, self.context.tables.by_name).survivors()
            self.lemma_tables.update(*(fact.tables for fact in proved))
            return proved
        return []

    def excluded_keys(self, condition: Term) -> list[Fact]:
        """Return the lemmas that no `KEY` of a machine, slot or job satisfies a condition."""
        if condition not in self._excluded_keys:
            tables = (x for x in self.context.tables if x.kind in ("machine", "slot", "pending"))
            guesses = [
                Fact(t.and_(BEFORE.has(table.name, KEY), condition), home=table.name)
                for table in tables
                if not (table.components or table.has_int_keys)
            ]
            self._excluded_keys[condition] = self.invariants(guesses, self.steps)
        return self._excluded_keys[condition]

    def rejection(self, run: Execution) -> Term:
        """Return the condition that an enforced rule rejects a transaction."""
        written, violations = {write.table.name for write in run.now.writes}, []
        for rule in (rule for rule in self.rules if rule.enforced):
            if rule.gap is not None:
                return TRUE
            if not written.isdisjoint(rule.run.tables_read):
                fact = Fact(rule.violation, scope="changes" if rule.change else "states")
                after, before = (fact.at(Checkpoint(TRUE, x)) for x in (run.now.state, BEFORE))
                violations.append(t.substitute(t.and_(after, t.not_(before)), KEY, GOAL))
        return t.or_(*violations)


class MachineLiveness:
    """The proofs about the states of one machine."""

    def __init__(self, model: LivenessModel, machine: n.Machine) -> None:
        self._model, self._context, self._machine = model, model.context, machine
        self._table = model.context.tables.of("machine", machine)
        self._steps = {id(step.body.root): step for step in model.steps if step.body}
        self._jobs = list(self._advancing_jobs())

    # --- Formulas ---------------------------------------------------------------------------------

    def _is_in(self, state: str, data: State = BEFORE, key: Term = ENTITY) -> Term:
        row, table = stored_row(self._context.types, data, self._table, key), self._table
        status = t.ite(data.has(table.name, key), row.atom, t.string(self._machine.initial))
        return t.eq(status, t.string(state))

    def _has_moved(self, data: State) -> Term:
        return data.layer(self._table.name)((), WRITTEN, "Bool", (ENTITY,))

    def _waits_in(self, state: str) -> Term:
        return t.and_(self._is_in(state), t.not_(self._has_moved(BEFORE)))

    def _entity_of(self, job: Job, arguments: v.Value) -> Term:
        """Return the entity that a stored job is for."""
        given = v.field_of(arguments, job.callee.params[job.position])
        return t.ite(given.is_(v.INT), t.text(given.only(v.INT).number), given.atom)

    def _table_of(self, job: Job) -> Table:
        return self._context.tables.of("jobs", job.callee.root)

    def _enqueues(self, run: Execution, jobs: Sequence[Job]) -> Term:
        return t.or_(
            *(
                t.and_(
                    write.guard,
                    run.now.state.has(write.table.name, write.key),
                    t.eq(self._entity_of(job, write.value), ENTITY),
                )
                for job in jobs
                for write in run.now.writes
                if write.table is self._table_of(job) and write.key and write.value
            )
        )

    def _is_pending(self, job: Job) -> Term:
        types, table = self._context.types, self._table_of(job)
        if job.position == 0:
            return BEFORE.has(self._context.tables.of("pending", job.callee.root).name, KEY)
        at = t.variable("pending job")
        entity = self._entity_of(job, stored_row(types, BEFORE, table, at))
        return t.exists(at, t.and_(BEFORE.has(table.name, at), t.eq(entity, KEY)))

    @cached_property
    def _plain_lemmas(self) -> list[Fact]:
        """The lemmas that need no rule with a sum. Such a rule can use up a step's resources."""
        return self._lemmas_for((), with_sums=False)

    @cached_property
    def _lemmas(self) -> list[Fact]:
        failed = self._model.failed_rules(self._table.consistency)
        rules = (x for x in self._model.rules if x.is_checked or x.number not in failed)
        more = self._lemmas_for(()) if any(rule.violation.height for rule in rules) else []
        return list({fact.term: fact for fact in (*self._plain_lemmas, *more)}.values())

    @cached_property
    def _shared_lemmas(self) -> list[Fact]:
        """The lemmas without sums that need no guess of this machine. They are often enough."""
        if self._table.is_weak:
            return []
        known = self._model.known_facts(self._table.consistency, self._names_for(()))
        return [fact for fact in known if fact.scope == "states" and not fact.term.height]

    def _names_for(self, calls: Sequence[Execution]) -> set[str]:
        """Return the stored tables that are read by these calls, or by what advances an entity."""
        runs = [step.run for step in self._steps.values() if not step.is_call]
        movers = (
            run for run in runs if any(x.key and x.table is self._table for x in run.now.writes)
        )
        read = {*run.tables_read for run in (*movers, *calls)}
        level = self._table.consistency
        shared = (x.name for x in self._context.tables if x.persistent and x.consistency == level)
        return read.intersection(shared)

    def _lemmas_for(self, calls: Sequence[Execution], with_sums: bool = True) -> list[Fact]:
        """Return the facts that never hold, among the rules and guesses such as "it has no row"."""
        model = self._model
        if self._table.is_weak:
            return []
        names, failed = self._names_for(calls), model.failed_rules(self._table.consistency)
        slots = [x.name for x in self._context.tables if x.kind == "slot" and x.name in names]
        guesses = [
            Fact(t.and_(self._is_in(state, key=KEY), condition), home=self._table.name)
            for state in self._table.states
            for has in (BEFORE.has(name, KEY) for name in slots)
            for condition in (has, t.not_(has))
        ]
        is_text = t.not_(t.eq(KEY, t.text(key_number(KEY))))  # `_id` is then no key of type Int
        formats = formats_in((*run.checked for run in calls), KEY)
        guesses += (
            Fact(t.and_(BEFORE.has(self._table.name, KEY), is_unfit), home=self._table.name)
            for is_unfit in (is_text, *map(t.not_, formats))
        )
        guesses += (
            Fact(rule.violation, rule=rule.number, is_rejected=rule.is_checked)
            for rule in model.rules
            if rule.gap is None and not rule.change and names.issuperset(rule.run.tables_read)
            if with_sums or not rule.violation.height
            if rule.is_checked or rule.number not in failed
        )
        guesses += row_facts(self._context, model.steps, names)
        guesses += workflow_facts(self._context, model.steps, names)
        known = model.known_facts(self._table.consistency, names)
        guesses += (x for x in known if with_sums or x.rule is None or not x.term.height)
        # What is known replaces its guess, and need not be proved again.
        guesses = list({fact.statement: fact for fact in guesses}.values())
        return [fact for fact in model.invariants(guesses, model.steps) if fact.scope == "states"]

    def _is_reachable(self, *conditions: Term) -> bool:
        return self._model.is_possible(*conditions) and self._satisfies_lemmas(*conditions)

    def _satisfies_lemmas(self, *conditions: Term) -> bool:
        is_possible = partial(self._model.is_possible, *conditions)
        if not (is_possible(given=self._shared_lemmas) and is_possible(given=self._plain_lemmas)):
            return False
        return len(self._lemmas) == len(self._plain_lemmas) or is_possible(given=self._lemmas)

    # --- What may advance an entity ---------------------------------------------------------------

    def _advancing_jobs(self) -> Iterator[Job]:
        """Yield the jobs that may lead to a transition, directly or through further jobs."""
        context, jobs = self._context, dict[int, Job]()
        graph, targets = context.graph, job_targets(context.program)
        for call in context.jobs:
            if call.callee and call.callee.params:
                jobs.setdefault(id(call.callee.root), Job(call.callee, [])).calls.append(call)
        for job in jobs.values():
            bodies = graph.reachable(job.outcomes, lambda x: graph.callees(x) + targets[id(x.root)])
            steps = [self._steps[id(body.root)] for body in bodies if id(body.root) in self._steps]
            writes = [x for step in steps for x in step.run.now.writes if x.table is self._table]
            terms = t.subterms(write.key for write in writes if write.key)
            read = {term.data.path for term in terms if t.has_role(term, "column")}
            named = (at for at, name in enumerate(job.callee.params) if (f".{name}",) in read)
            job.position = next(named, 0)
            if writes:
                yield job

    def _may_advance(self, body: Body, state: str, jobs: Sequence[Job]) -> bool:
        run = self._steps[id(body.root)].run
        may_move = Effect.TRANSITION in effects_of(self._context.program).summary(body)
        if not may_move and self._enqueues(run, jobs) is FALSE:
            return False
        advances = t.or_(self._has_moved(run.now.state), self._enqueues(run, jobs))
        conditions = self._waits_in(state), run.alive, advances
        if self._table in self._context.tables.followed:  # Inserting its row resets an entity.
            return self._is_reachable(*conditions)
        return self._model.is_possible(*conditions)

    def _jobs_leaving(self, state: str) -> list[Job]:
        jobs: list[Job] = []
        while more := [
            job
            for job in self._jobs
            if job not in jobs and any(self._may_advance(x, state, jobs) for x in job.outcomes)
        ]:
            jobs += more
        return jobs

    def _is_awaited(self, job: Job, state: str) -> bool:
        """Return whether a job may be enqueued as an entity enters a state."""
        for run in (step.run for step in self._model.steps):
            is_new = t.boolean(state == self._machine.initial)
            enters = t.and_(t.not_(self._has_moved(BEFORE)), self._has_moved(run.now.state))
            ends_there = t.and_(t.or_(is_new, enters), self._is_in(state, run.now.state))
            if self._model.is_possible(self._enqueues(run, [job]), run.alive, ends_there):
                return True
        return False

    def _timeouts(self, state: str) -> list[Step]:
        timers = (timer for timer in sections(self._table.cell, n.After) if timer.state == state)
        return [self._steps[id(timer.body)] for timer in timers if id(timer.body) in self._steps]

    def endless_loop(self, state: str) -> Reason | None:
        """Return why an entity may return to a state forever, unless the graph decides that."""
        return None

    def exits(self, state: str) -> Exits:
        """Return how an entity leaves a state."""
        jobs, result = self._jobs_leaving(state), Exits()
        certain, reasons = self._certain_jobs(jobs, state)
        result.retried = [job.callee.name for job in certain if any(job.tries_forever)]
        # An entity that has made no transition has not arrived in its state.
        if state != self._machine.initial:
            for step in self._timeouts(state):
                if step.body and self._may_advance(step.body, state, jobs):
                    reason = self._obstacle(step.body, partial(_time_out, step), state, certain)
                    if reason is None:
                        return Exits(True, retried=result.retried)
                    result.reasons.append(reason)
        awaited = [job for job in jobs if self._is_awaited(job, state)]
        entry = self._entry_without_job(certain, state) if certain else None
        result.reasons += [reasons[job] for job in awaited if job in reasons]
        is_open = state == self._machine.initial and (result.reasons or not awaited)
        if certain and entry is None and not is_open:
            return Exits(True, retried=result.retried)
        timers: list[Body] = []
        for step in self._steps.values():
            is_relevant = step.body and (step.is_call or step.body.kind in ("every", "after"))
            if step.body and is_relevant and self._may_advance(step.body, state, jobs):
                (result.routes if step.is_call else timers).append(step.body)
        result.reasons += [entry] if entry and awaited else []
        if not (result.reasons or result.routes):
            result.reasons += (Reason(f"`{x.name}` may skip it", x.root.span) for x in timers)
            result.reasons += [entry] if entry else reasons.values()
            result.reasons.append(Reason("nothing leaves this state", self._machine.span))
        return result

    def blocked_routes(self, state: str, routes: Sequence[Body]) -> Reason | None:
        """Return a reason, unless one of the routes can advance any entity in a state.

        The entity may need a value that no request can carry; the reason is then `unsendable`.
        """
        is_entered = any(edge.target == state for edge in self._machine.transitions)
        if not is_entered:  # Nothing waits before its first transition.
            return None
        waits, calls = self._attempts(state, [self._steps[id(body.root)] for body in routes])
        waits = t.and_(waits, BEFORE.has(self._table.name, ENTITY))
        is_proved, lemmas = partial(self._model.can_always_succeed, waits), list[Fact]()
        if not is_proved(calls):
            lemmas = self._lemmas_for([call.run for call in calls])
            if not is_proved(calls, lemmas):
                names = " or ".join(f"`{body.name}`" for body in routes)
                text = f"for some data, no call of {names} is known to advance it"
                return Reason(text, routes[0].root.span)
        over_http = [Attempt(run, t.and_(goal, *run.sendable)) for run, goal in calls]
        keys = unsendable((*run.sendable for run, _ in calls), KEY)
        lemmas += (*self._model.excluded_keys(key) for key in keys)
        if over_http == calls or is_proved(over_http, lemmas):
            return None
        filled = [Attempt(run, t.and_(goal, unless_empty(run.sendable))) for run, goal in calls]
        reason = Reason("no request can carry a value that it needs", None)
        is_only_empty = filled == calls or is_proved(filled, lemmas)
        return reason._replace(unsendable="empty" if is_only_empty else "other")

    def _attempts(self, state: str, calls: Sequence[Step]) -> tuple[Term, list[Attempt]]:
        """Return the condition that the entity waits for a client, and the run of each call."""
        jobs = self._certain_jobs(self._jobs_leaving(state), state)[0]
        runs = (self._model.run(call.action).run for call in calls)
        idle = (t.not_(t.substitute(self._is_pending(job), KEY, ENTITY)) for job in jobs)
        return t.and_(self._waits_in(state), *idle), [
            Attempt(run, t.or_(self._has_moved(run.now.state), self._enqueues(run, jobs)))
            for run in runs
        ]

    # --- What is certain to advance it ------------------------------------------------------------

    def _obstacle(
        self,
        body: Body,
        action: Action,
        state: str,
        jobs: Sequence[Job],
        may_fail: bool = False,
        may_stay: bool = False,
    ) -> Reason | None:
        """Return why a run may neither make a transition nor enqueue one of `jobs`."""
        run = self._model.run(action).run
        begins = t.and_(self._waits_in(state), *run.premises)
        if not may_fail and self._is_reachable(begins, run.now.failed):
            reached = (x for when, x in run.failures if self._is_reachable(begins, when))
            return Reason(f"`{body.name}` may fail", (next(reached, None) or body.root).span)
        if not may_fail and self._is_reachable(begins, self._model.rejection(run)):
            return Reason(f"an enforced rule may reject `{body.name}`", body.root.span)
        advances = t.or_(self._has_moved(run.now.state), self._enqueues(run, jobs))
        if not may_stay and self._is_reachable(begins, t.not_(run.now.failed), t.not_(advances)):
            return Reason(f"`{body.name}` may not change the state", body.root.span)
        return None

    def _certain_jobs(self, jobs: list[Job], state: str) -> tuple[list[Job], dict[Job, Reason]]:
        """Return the jobs that end with a transition after finitely many others, and why not."""
        certain: list[Job] = []
        while True:
            others = (job for job in jobs if job not in certain)
            reasons = {job: _likeliest(self._job_obstacles(job, state, certain)) for job in others}
            if all(reasons.values()):
                return certain, {job: reason for job, reason in reasons.items() if reason}
            certain += [job for job, reason in reasons.items() if reason is None]

    def _job_obstacles(self, job: Job, state: str, certain: list[Job]) -> Iterator[Reason]:
        call, name = job.calls[0], job.callee.name

        def of(body: Body, may_fail: bool = False) -> list[Reason]:
            reason = self._obstacle(body, partial(self._end, job, body), state, certain, may_fail)
            if reason and body is call.done:
                nodes = self._context.resolution.nodes(body)
                reason = reason._replace(reads_result=n.Name(body.params[-1]) in nodes)
            return [self._with_rights(reason, job, body, state)] if reason else []

        if is_outside(job.callee):
            missing = Reason(f"there is no `{name}_done` to change the state", call.node.span)
            yield from of(call.done) if call.done else [missing]
            if not all(job.tries_forever):
                text = f"`{name}` may fail permanently, and there is no `{name}_failed`"
                yield from of(call.failed) if call.failed else [Reason(text, call.node.span)]
        elif reasons := of(job.callee):
            if call.failed and not any(job.tries_forever):
                reasons = of(job.callee, may_fail=True) or of(call.failed)
            yield from reasons
        for later in filter(is_unique, (call.node for call in job.calls)):
            yield Reason(f"`unique` may skip `{name}`", later.span)
        for step, node in self._cancelling(job):
            code = self._model.run(step.action)
            stays = t.and_(*code.run.premises, self._is_in(state, code.run.now.state))
            if self._model.is_possible(stays, code.run.alive, _cancels(code, job)):
                yield Reason(f"`{step.name}` may cancel `{name}`", node.span)

    def _with_rights(self, reason: Reason, job: Job, body: Body, state: str) -> Reason:
        """Name the policies as the reason for a failure that the system would not have."""
        rows = self._context.tables.guarding(self._table)
        if rows is None or self._kept_slot(job):
            return reason
        if self._obstacle(body, partial(self._end, job, body, as_system=True), state, self._jobs):
            return reason
        text = f"the user of `{job.callee.name}` may lose access before it ends"
        text += f"; name its row with `[row {rows.name}[…]]`"
        return Reason(text, job.calls[0].node.span, needs_lost_access=True)

    def _kept_slot(self, job: Job) -> n.Slot | None:
        """Return the slot of the machine's rows if each `later` names the entity's row in it."""
        context = self._context
        rows = context.tables.guarding(self._table)
        slot = rows and context.tables.owners[rows.name]
        for call in job.calls:
            named = (named_row(context.program, call.caller, x) for x in call.node.audience)
            given = call.node.args[job.position : job.position + 1]
            if not any(row and row[0][1] is slot and row[1] in given for row in named):
                return None
        return slot if isinstance(slot, n.Slot) else None

    def _take_job(self, job: Job, code: FallibleInterpreter) -> list[v.Value]:
        """Remove any pending job of a handler, and return its arguments."""
        return code.memory.take_job(job.callee, code.run.fresh("String"), removes=True)

    def _user_of(self, body: Body) -> Caller | None:
        """Return the user of the entity's jobs: any one, but always the same, and no choice."""
        owner = Execution("the user of the job", self._context.types)
        return job_caller(owner, self._context.program, body)

    def _end(
        self, job: Job, body: Body, code: FallibleInterpreter, as_system: bool = False
    ) -> None:
        """Run a handler that ends a job of the entity."""
        run, program = code.run, self._context.program
        run.is_job, run.caller = True, None if as_system else self._user_of(body)
        if run.caller and (slot := self._kept_slot(job)):
            code.kept = slot, ENTITY
            run.assume(run.caller.request.field("user").is_(v.STRING))
        assert job.callee.handler
        assert body.handler
        args = self._take_job(job, code)
        types: list[n.TypeRef | None] = [param.type for param in job.callee.handler.params]
        run.assume(t.eq(code.ops.text(args[job.position]), ENTITY))
        run.may_fail(t.not_(args[job.position].is_(v.STRING, v.INT)))
        if body is job.calls[0].failed:
            rest = run.unknown((v.MAP,))
            fields = {"error": run.unknown((v.STRING,)), OUTCOME_UNKNOWN: run.unknown((v.BOOL,))}
            args.append(v.of_map(fields, rest.size, rest))
            types.append(None)
        elif body is not job.callee:
            types.append(self._result_type(job))
            args.append(self._result(job.callee, types[-1], run))
        for param, known, value in zip(body.handler.params, types, args, strict=False):
            if param.type == known:
                run.assume(within_bounds(program, param.type, value))
            else:
                run.statement = param
                run.may_fail(t.not_(fits(self._context, param.type, value)))
        run.statement = None
        result = code.call(body, args, body.root)
        if body is job.callee:
            run.may_fail(may_be_failed_request(result))

    def _result_type(self, job: Job) -> n.TypeRef | None:
        """Return the type that the result of an `[outside]` job is known to have."""
        handler = job.callee.handler
        return handler.returns if handler else None

    def _result(self, callee: Body, declared: n.TypeRef | None, run: Execution) -> v.Value:
        """Return any result of an `[outside]` handler."""
        program, attempt = self._context.program, Execution("attempt", self._context.types)
        if declared is not None:
            return argument(program, "the result", declared)
        code = Interpreter(self._context, attempt)
        args = code.memory.take_job(callee, attempt.fresh("String"), removes=False)
        return run.unknown(tuple(code.call(callee, args, callee.root).cases) or v.ANY)

    def _cancelling(self, job: Job) -> Iterator[tuple[Step, n.Node]]:
        """Yield the steps that may reach a `cancel` of a job."""
        for call in job_calls(self._context.program):
            if call.cancels and call.callee and call.callee.root is job.callee.root:
                roots = {id(body.root) for body in self._context.graph.reaching([call.caller])}
                for step in (*self._model.entries, *self._model.steps[1:2]):  # with a restart
                    hook = step.body or start_hook_of(self._context)
                    if hook and id(hook.root) in roots:
                        yield step, call.node

    def _entry_without_job(self, jobs: list[Job], state: str) -> Reason | None:
        """Return the step that may leave an entity in a state with none of these jobs pending."""
        model, has_arrived = self._model, BEFORE.has(self._table.name, KEY)
        idle = (t.not_(self._is_pending(job)) for job in jobs)
        fact = Fact(t.and_(has_arrived, self._is_in(state, key=KEY), *idle))

        def drop(job: Job, code: Interpreter) -> list[v.Value]:
            args = code.memory.take_job(job.callee, code.run.fresh("String"), removes=True)
            code.run.fail(self._is_in(state, key=code.ops.text(args[job.position])))
            return []

        # While the entity is in another state, its job may fail for good or be cancelled.
        drops = [Step(job.callee.name, partial(drop, job)) for job in jobs]
        for step in drops:
            step.translate(self._context, "drop")
        unused = [job.calls[0].failed for job in jobs if all(job.tries_forever)]
        steps = [step for step in model.steps if not (step.body and step.body in unused)] + drops
        if model.invariants([fact], steps):
            return None
        facts = [fact, *(replace(lemma, is_given=True) for lemma in self._lemmas)]
        for step in (step for step in steps if fact not in model.invariants(facts, [step])):
            nodes = (write.node for write in step.run.now.writes if write.table is self._table)
            span = (next(nodes, None) or self._machine).span
            return Reason(f"`{step.name}` enqueues no job that changes the state", span)
        return None


def _time_out(step: Step, code: FallibleInterpreter) -> None:
    entity = step.action(code)[0]
    code.run.premises.append(t.eq(code.ops.text(entity), ENTITY))


def _cancels(code: FallibleInterpreter, job: Job) -> Term:
    """Return the condition that code which has a `cancel` of a job applies it to the entity."""
    own = [
        (x, args) for x, callee, args in code.cancels if callee and callee.root is job.callee.root
    ]
    conditions = (
        t.and_(path, *(t.eq(code.ops.text(arg), ENTITY) for arg in args[job.position :][:1]))
        for path, args in own
    )
    return t.or_(*conditions) if own else TRUE
