"""Proves each property alone if possible, then with the shared lemmas, and then with its own.

The shared lemmas are first about the tables of the property, and then about its cone.
Every search for one property has its own solver, and every step its own budget. Whatever is tried
with the help of other properties is also tried without them if it reaches a limit.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from copy import copy
from dataclasses import dataclass, field, replace
from enum import IntEnum
from functools import partial
from itertools import islice

from ..budget import WorkBudget
from ..invariants.cones import merged
from ..invariants.counters import CounterGuesses
from ..invariants.facts import FactFinder
from ..invariants.induction import FAILURES, Duty, Induction, Lemma
from ..invariants.lemmas import Lemmas, NewSolver
from ..invariants.loop_facts import exit_facts, tally_facts
from ..invariants.properties import Property
from ..invariants.queries import Fact, GroundQuery, InductionQuery, Statement, bits
from ..invariants.relations import Relations
from ..invariants.row_facts import unique_facts
from ..limits import (
    CONE_TABLES,
    COUNTER_RESOURCES,
    FACTS,
    FEW_FACTS,
    HELPERS,
    HINT_RESOURCES,
    HINTS,
    LEMMA_LIST_RESOURCES,
    LEMMAS_SHARE,
    PARALLEL_DUTIES,
    REQUIRED_RESOURCES,
    RULE_RESOURCES,
    SINGLE_FACTS,
    WIDE_CONE_TABLES,
)
from ..memory_model.context import Context
from ..results import ConcurrentSearch, Obstacle, SeenState
from ..smt import terms as t
from ..smt.reply_cache import Replies, ReplyCache
from ..smt.solver import Solver
from ..smt.terms import Term
from ..smt.workers import CRASHED, in_parallel
from ..symbolic.execution import Unmodelled
from ..symbolic.steps import Step
from .hints import explain
from .imprecision import approximation


class Effort(IntEnum):
    """How far the search for lemmas goes."""

    NO_LEMMAS = 0
    CHEAP_FACTS = 1
    FEW_LEMMAS = 2
    FULL = 3


@dataclass
class Outcome:
    """The result for one property. A proof has `used` facts that never hold, its own first.

    After a failure, `used` has those that are not refuted, and `is_final` that no lemma can help.
    """

    obstacle: Obstacle | None = None
    used: list[Fact] = field(default_factory=list)
    is_final: bool = False
    replies: Replies = field(default_factory=dict)  # which a worker process has recorded
    spent: int = 0  # by all attempts so far
    loop: str = ""  # at whose head the property fails
    step: int | None = None  # the index of the step after which it fails
    cost: int = 0  # of the latest round, for the budget of the run
    is_over_budget: bool = False  # whether that round has used all of its share

    @property
    def is_limited(self) -> bool:
        return self.obstacle is not None and self.obstacle.kind == "limit"


ONE_ATTEMPT = -1
"""The allowance of a property that is proved only if it needs no lemma."""
Outcomes = Iterator[tuple[Property, Outcome]]
Method = Callable[[Property, Solver], Outcome]


class Prover:
    """Proves properties over the tables of some `lemmas`, given the obligations of all steps.

    Unless it `explains`, a failure has no hint, and a proof omits the lemmas that it needs only
    indirectly. Unless it `minimizes`, it spends little on shortening the list of a proof's lemmas.
    """

    def __init__(
        self,
        context: Context,
        new_solver: NewSolver,
        lemmas: Lemmas,
        explains: bool = True,
        minimizes: bool = True,
    ) -> None:
        self._context, self._new_solver = context, new_solver
        self._explains, self._minimizes = explains, minimizes
        self._lemmas = lemmas
        self._duties, self._steps = lemmas.duties, lemmas.steps
        self._tables = context.tables.by_name
        self._open: dict[Property, Outcome] = {}
        self._violated: list[Property] = []
        self._rejecting: Collection[str] = ()
        self.proved: dict[int, list[Fact]] = {}
        """The facts that the proof of each property uses, by its number. They may help others."""
        self._unique: list[Fact] = []
        self._spent: Counter[Property] = Counter()
        self._helped: dict[Property, int] = {}
        self._cones: dict[tuple[Property, int, int], list[str]] = {}
        self._widened: list[Property] = []
        self._over_budget: set[Property] = set()
        self._required: set[Property] = set()
        self._is_for_required = False
        self._cache = new_solver if isinstance(new_solver, ReplyCache) else None
        self._unlimited = WorkBudget()

    @property
    def _budget(self) -> WorkBudget:
        return self._cache.budget if self._cache else self._unlimited

    def begin(
        self,
        properties: Sequence[Property],
        allowances: Mapping[Property, int],
        others: Sequence[Property] = (),
        failures: Mapping[Property, Outcome] | None = None,
    ) -> Outcomes:
        """Attempt each property without lemmas, unless that is among the earlier `failures`.

        A property gets no further attempt once it has used its allowance of resources, or the run
        its budget. The proof of one without an allowance is required, and has a budget of its own.
        The `others` only serve as lemmas.
        """
        failures = failures or {}
        self._allowances = allowances
        self._effort = Effort.NO_LEMMAS
        self._goals, self._spare = set(properties), list(others)
        self._required = {prop for prop in properties if prop not in allowances}
        self._open = {prop: replace(failures.get(prop, Outcome())) for prop in properties}
        fresh = [prop for prop in properties if prop not in failures]
        with self._for_required():
            yield from self._round(self._alone, [x for x in fresh if x in self._required])
        yield from self._round(self._alone, [x for x in fresh if x not in self._required])

    @contextmanager
    def _for_required(self) -> Iterator[None]:
        """Work only for the required proofs, within their own budget."""
        with self._budget.apart(math.inf if self._budget.limit == math.inf else 0):
            self._is_for_required = True
            self._renew_budget()
            yield
            self._is_for_required = False

    def _renew_budget(self) -> None:
        """Leave the whole budget of a required proof for each one that is still open."""
        if self._is_for_required and self._budget.limit < math.inf:
            count = len(self._required & self._open.keys())
            self._budget.limit = self._budget.spent + count * REQUIRED_RESOURCES

    def finish(self, effort: Effort, search: ConcurrentSearch | None = None) -> Outcomes:
        """Yield the outcome of each property that `begin` has left open, once it is certain.

        A property that the `search` has violated gets no further attempt.
        """
        self._effort = effort
        for prop, outcome in self._all_stages(search):
            if prop in self._goals:
                yield prop, outcome

    def _all_stages(self, search: ConcurrentSearch | None) -> Outcomes:
        """Work for the required proofs and then for the others, and yield the failures last."""
        with self._for_required():
            yield from self._with_checked_rules()
            yield from self._stages(search)
            yield from self._with_wider_cones()
            stopped = {*filter(self._is_exhausted, self._aims())} | self._over_budget
            self._over_budget = set()
        self._widened = []
        yield from self._stages(search)
        self._over_budget.update(filter(self._lacks_budget, self._aims()))
        if self._effort == Effort.FULL:
            self._add_hints()
        for prop, outcome in self._open.items():
            is_over_budget = prop in self._over_budget - self._required
            is_stopped = prop in stopped if prop in self._required else self._is_exhausted(prop)
            is_cut_off = self._effort == Effort.FULL and self._has_wider_cone(prop)
            if outcome.obstacle and (is_stopped or is_cut_off or is_over_budget):
                outcome.obstacle = replace(
                    outcome.obstacle, is_cut_short=True, is_over_budget=is_over_budget
                )
            yield prop, outcome

    def _with_checked_rules(self) -> Outcomes:
        """Attempt the required proofs with the rules that commits check, and without any guess."""
        goals = [prop for prop in self._aims() if self._assumed_by(prop)]
        if self._effort >= Effort.CHEAP_FACTS:
            yield from self._round(self._with_checks, goals)

    def _with_checks(self, prop: Property, solver: Solver) -> Outcome:
        checked = [fact for fact in self._helpers(prop) if fact.is_given or fact.is_rejected]
        outcome = self._with_cheap(prop, checked, solver)
        return self._open[prop] if outcome.obstacle else outcome

    def _assumed_by(self, goal: Property) -> list[Property]:
        """Return the plain rules on whose check at commit a `[proved]` rule may rely.

        No rule both relies on a check and lends its own, or two proofs could excuse each other for
        a handler that breaks both. The annotation decides that, because proofs outlive their run.
        """
        if not goal.demands_proof or goal not in self._required or goal.enforced:
            return []
        rules = (x for x in (*self._open, *self._spare) if x not in self._required)
        others = (x for x in rules if not x.demands_proof)
        return [other for other in others if other.has_check and not other.enforced]

    def _with_wider_cones(self) -> Outcomes:
        self._widened = [*filter(self._has_wider_cone, self._aims())]
        if self._effort >= Effort.FEW_LEMMAS and self._widened:
            self._helped.clear()
            yield from self._with_shared_lemmas(None)  # Relations among so many cost minutes.
            yield from self._round(self._search, self._pursued())

    def _stages(self, search: ConcurrentSearch | None) -> Outcomes:
        """Apply ever costlier methods, for as long as a goal is open."""
        self._helped.clear()
        if self._effort >= Effort.CHEAP_FACTS and self._explains:  # A policy has no own tables.
            yield from self._with_own_lemmas()
        yield from self._with_shared_lemmas(search)
        if self._effort == Effort.FULL and self._explains:  # A policy needs no counter.
            yield from self._with_stored_counters(search)
        if self._effort >= Effort.FEW_LEMMAS and self._pursued():
            yield from self._round(self._search, self._pursued())
            yield from self._with_each_other()

    def _with_own_lemmas(self) -> Outcomes:
        """Use only lemmas about the tables of a rule. In a large program, they cost far less."""
        goals = [prop for prop in self._pursued() if prop in self._goals]
        # The lemmas for each further kind of rule are far costlier, and may use up the budget.
        of_rows = [x for x in goals if not x.violation.height and len(x.tables) == 1]
        of_references = [x for x in goals if not x.violation.height and x not in of_rows]
        yield from self._with_own_cones(of_rows)
        if self._effort >= Effort.FEW_LEMMAS:
            tasks = [x for x in of_rows if x in self._pursued() and self._is_worth_guessing(x)]
            yield from self._round(self._with_own_pairs, tasks)
        yield from self._with_own_cones(of_references)
        yield from self._with_own_cones([x for x in goals if x.violation.height])

    def _with_own_cones(self, goals: Sequence[Property]) -> Outcomes:
        for cone in dict.fromkeys(self._lemmas.own_cone(prop.tables) for prop in goals):
            with self._for_lemmas(cone):
                self._lemmas.establish_own(cone, self._new_solver)
        yield from self._round(self._locally, [x for x in goals if x in self._pursued()])

    def _with_own_pairs(self, prop: Property, solver: Solver) -> Outcome:
        """Guess which facts about one row exclude each other, such as a draft and an approver."""
        own = list(prop.tables)
        facts = FactFinder(self._context, self._steps, own, prop.violation).facts(own)
        guesses = list({fact.term: fact for fact in facts if fact.pairable}.values())
        outcome = self._with_cheap(_stand_in(prop), guesses[:FEW_FACTS], solver, is_local=True)
        return self._open[prop] if outcome.obstacle else outcome

    def _locally(self, prop: Property, solver: Solver) -> Outcome:
        """Attempt a property with small queries, which leave its allowance to the later stages."""
        cone = self._lemmas.own_cone(prop.tables)
        rules = (fact for fact in self._helpers(prop) if fact.is_given)
        helpers = [fact for fact in rules if fact.tables <= cone and _is_plain(fact)]
        return self._with_cheap(_stand_in(prop), helpers, solver, is_local=True)

    @contextmanager
    def _for_lemmas(self, cone: Collection[str]) -> Iterator[None]:
        """Limit the work on shared lemmas, so that some budget is left for using them."""
        users = [x for x in self._pursued() if not set(self._cone(x)).isdisjoint(cone)]
        with self._budget.apart(self._budget.left * LEMMAS_SHARE):
            yield
            cost, is_cut = self._budget.spent, not self._budget.left
        self._budget.spent += cost
        if is_cut:
            self._over_budget.update(users)

    def _add_hints(self) -> None:
        """Explain the required proofs that have failed, and the first few others."""
        goals = [x for x in self._hopeful() if x in self._goals]
        optional = [x for x in goals if self._allowances.get(x, ONE_ATTEMPT) != ONE_ATTEMPT]
        with self._budget.apart(HINT_RESOURCES if self._budget.limit < math.inf else math.inf):
            for prop in (*(x for x in goals if x in self._required), *optional[:HINTS]):
                self._open[prop] = self._with_hint(prop, self._new_solver())

    def _with_shared_lemmas(self, search: ConcurrentSearch | None) -> Outcomes:
        if self._effort >= Effort.CHEAP_FACTS and self._pursued():
            while helpers := self._enlist_helpers():
                yield from self._round(self._alone, helpers)
        if self._effort >= Effort.CHEAP_FACTS and (cones := self._open_cones()):
            with self._for_lemmas(frozenset().union(*cones)):
                self._lemmas.establish(cones, self._new_solver)
            self._unique = list(unique_facts(self._context, frozenset().union(*cones)))
            yield from self._round(self._with_lemmas, self._pursued())
            yield from self._without_violated(search)
            yield from self._with_relations(search)

    def _is_exhausted(self, prop: Property) -> bool:
        """Return whether a property has used its allowance or the budget."""
        return not (self._budget.left and (self._is_for_required or self._has_allowance(prop)))

    def _lacks_budget(self, prop: Property) -> bool:
        return self._has_allowance(prop) and self._is_exhausted(prop)

    def _has_allowance(self, prop: Property) -> bool:
        return not self._spent[prop] or self._spent[prop] <= self._allowances.get(prop, math.inf)

    def _may_need(self, goal: Property, other: Property) -> bool:
        """Return whether `other` is about a table of `goal`, or only about those in its cone."""
        tables = other.tables
        return not tables.isdisjoint(goal.tables) or tables.issubset(self._cone(goal))

    def _enlist_helpers(self) -> list[Property]:
        """Open and return the other rules that a goal may need. A foreign key needs no proof."""
        goals = self._pursued()
        helpers = [
            other
            for other in self._spare
            if not (other.change or other.is_foreign_key or self._is_assumed(other))
            if any(self._may_need(goal, other) for goal in goals)
        ]
        self._spare = [other for other in self._spare if other not in helpers]
        self._open |= {helper: Outcome() for helper in helpers}
        return helpers

    def _without_violated(self, search: ConcurrentSearch | None) -> Outcomes:
        """Give up the false properties, each of which would use its whole allowance."""
        if search is None or not self._pursued():
            return
        self._violated = [prop for prop in self._open if prop.name in search.violated()]
        self._rejecting = search.rejecting()
        for prop in self._violated:
            yield prop, self._open.pop(prop)

    def _is_worth_guessing(self, prop: Property) -> bool:
        """A foreign key holds anyway, and a rule that has rejected a call can have no proof."""
        return not (prop.is_reference or prop.name in self._rejecting or self._is_exhausted(prop))

    def _hopeful(self) -> list[Property]:
        return [one for one, outcome in self._open.items() if not outcome.is_final]

    def _aims(self) -> list[Property]:
        """Return the open goals for which the current budget is meant."""
        goals = (prop for prop in self._hopeful() if prop in self._goals)
        return [prop for prop in goals if (prop in self._required) == self._is_for_required]

    def _is_assumed(self, prop: Property) -> bool:
        """Return whether the proofs that are being worked on need no proof of a property."""
        return self._is_for_required and all(prop in self._assumed_by(x) for x in self._aims())

    def _pursued(self) -> list[Property]:
        """Return the goals that get further attempts, and the open rules that they may need."""
        aims = self._widened or self._aims()
        affordable = [prop for prop in self._hopeful() if not self._is_exhausted(prop)]
        if not self._is_for_required:
            affordable = [prop for prop in affordable if prop not in self._required]
        goals = [prop for prop in affordable if prop in aims]
        needed = (x for x in affordable if x in goals or any(self._may_need(y, x) for y in goals))
        return [prop for prop in needed if prop in goals or not self._is_assumed(prop)]

    def _round(self, method: Method, tasks: Sequence[Property]) -> Outcomes:
        """Apply a method to some open properties. None of them sees the results of the others.

        Each gets an equal share of the budget. Those that need more get what the others leave.
        """
        outcomes: dict[Property, Outcome] = {}
        waiting = list(tasks)
        while waiting:
            spent = {prop: self._spent[prop] for prop in waiting}
            for prop, outcome in self._attempts(method, waiting):
                outcomes[prop] = outcome
                if outcome.obstacle is None:
                    with self._for_listing():
                        outcome.used = self._with_premises(outcome.used)
                    yield prop, outcome
            cut = [x for x in waiting if outcomes[x].obstacle and outcomes[x].is_over_budget]
            if len(cut) == len(waiting):
                self._over_budget.update(cut)
                cut = []
            self._budget.spent += sum(outcomes[x].cost for x in waiting if x not in cut)
            for prop in waiting:
                self._spent[prop] = spent[prop] if prop in cut else outcomes[prop].spent
            if cut and self._cache:
                self._cache.reuse_replies()
            waiting = cut
        for prop in tasks:
            if outcomes[prop].obstacle is None:
                self.proved[prop.number] = outcomes[prop].used
                del self._open[prop]
            elif not (outcomes[prop].is_limited and self._open[prop].obstacle):
                self._open[prop] = outcomes[prop]
        if any(prop in self._required and prop not in self._open for prop in tasks):
            self._renew_budget()

    def _for_listing(self, resources: int = LEMMA_LIST_RESOURCES) -> AbstractContextManager[None]:
        """Set the budget for finding the lemmas that a proof really needs."""
        return self._budget.apart(math.inf if self._minimizes else resources)

    def _attempts(self, method: Method, tasks: Sequence[Property]) -> Outcomes:
        """Yield the outcome of each task as it ends, on several cores if that saves time."""
        replies = self._cache.used if self._cache else {}
        share = self._budget.left / len(tasks)

        def work(prop: Property) -> Outcome:
            known = len(replies)
            with self._budget.apart(share):
                outcome = method(prop, self._new_solver())
                cost, is_cut = self._budget.spent, not self._budget.left
            outcome = replace(outcome, spent=self._spent[prop], cost=cost, is_over_budget=is_cut)
            return replace(outcome, replies=dict(islice(replies.items(), known, None)))

        results: Outcomes = ((prop, work(prop)) for prop in tasks)
        if len(self._duties) >= PARALLEL_DUTIES and (self._cache or self._new_solver is Solver):
            results = in_parallel(work, tasks, Outcome(Obstacle("limit", CRASHED)))
        for prop, outcome in results:
            replies.update(outcome.replies)
            yield prop, outcome

    def _alone(self, prop: Property, solver: Solver) -> Outcome:
        return self._attempt(prop, [], solver)

    def _attempt(
        self,
        prop: Property,
        others: Sequence[Fact],
        solver: Solver,
        waived: Collection[str] = (),
        is_local: bool = False,
    ) -> Outcome:
        """Prove a property by induction, together with as many of the other facts as hold."""
        facts, outcome = [replace(fact_of(prop), waived=frozenset(waived)), *others], Outcome()

        def refuted(step: Step, query: InductionQuery, ground: GroundQuery) -> None:
            outcome.obstacle = Obstacle("induction", f"it may not hold after `{step.name}`")
            if self._explains:
                outcome.obstacle = explain(prop, step, query, ground, solver)
            outcome.loop, outcome.step = query.loop, self._steps.index(step)
            outcome.is_final = not ground.assumed  # No lemma can help at the first start.

        if self._is_exhausted(prop):
            return Outcome(Obstacle("limit", "its budget is used up", prop.span))
        before = solver.spent
        try:
            induction = Induction(solver, self._duties_for(prop), facts, self._tables, is_local)
            if induction.proves(refuted):
                return Outcome(used=self._support(induction, facts))
        except FAILURES as error:
            is_deep = isinstance(error, RecursionError)
            message = "the formulas are nested too deeply" if is_deep else str(error)
            return Outcome(Obstacle("limit", message, prop.span))
        finally:
            self._spent[prop] += solver.spent - before
        return replace(outcome, used=[facts[at] for at in bits(induction.candidates.never)])

    def _support(self, induction: Induction, facts: list[Fact]) -> list[Fact]:
        """Return the facts of a proof, which are minimal at least if a verdict depends on them.

        That is so for a check at commit: a proof that uses it does not help every other rule.
        """
        rules = (self.proved.get(x.rule, ()) for x in facts if x.is_given and x.rule is not None)
        uses_checks = any(fact.is_rejected for some in (facts, *rules) for fact in some)
        must_be_minimal = uses_checks or any(fact.pairable for fact in facts)
        with self._for_listing(RULE_RESOURCES if must_be_minimal else LEMMA_LIST_RESOURCES):
            lemmas = induction.support()
        return [_joined(facts, lemma) for lemma in lemmas]

    def _duties_for(self, prop: Property) -> list[Duty]:
        """Return the obligations. For an enforced rule, the step that last refuted it comes first.

        That step usually relies on the check, so it refutes the rule again whatever the lemmas.
        Without a hint to prepare, no guess is worth checking before the property itself.
        """
        if not self._explains:
            return sorted(self._duties, key=lambda duty: not duty[0].may_write(prop.tables))
        suspect = self._open[prop].step if prop.enforced else None
        if suspect is None:
            return list(self._duties)
        return sorted(self._duties, key=lambda duty: duty[0] is not self._steps[suspect])

    def holds(self, facts: Sequence[Fact]) -> bool:
        """Return whether the first fact is proved never to hold, given only the others."""
        with suppress(*FAILURES), self._budget.apart():
            induction = Induction(self._new_solver(), self._duties, facts, self._tables)
            return induction.proves(lambda *_: None)
        return False

    def _cone(self, prop: Property, depth: int = WIDE_CONE_TABLES) -> list[str]:
        limit = WIDE_CONE_TABLES if prop in self._widened else CONE_TABLES
        if (key := (prop, depth, limit)) not in self._cones:
            self._cones[key] = self._lemmas.cone(t.tables_of(prop.violation), depth, limit)
        return self._cones[key]

    def _has_wider_cone(self, prop: Property) -> bool:
        wide = self._lemmas.cone(t.tables_of(prop.violation), limit=WIDE_CONE_TABLES)
        return not set(wide).issubset(self._cone(prop))

    def _open_cones(self) -> list[frozenset[str]]:
        return merged(map(self._cone, self._pursued()))

    # --- Shared lemmas ----------------------------------------------------------------------------

    def _with_relations(self, search: ConcurrentSearch | None) -> Outcomes:
        """Use the other properties, and what holds in the states that the search has reached."""
        cones = merged(map(self._cone, filter(self._is_worth_guessing, self._pursued())))
        if search is None or not cones:
            yield from self._with_each_other()
            return
        states = search.states()
        relations = {cone: Relations(self._context, self._steps, cone, states) for cone in cones}
        for cone in cones:
            yield from self._with_guesses(relations[cone].likely(), cone)
        yield from self._with_each_other()
        for cone in cones:
            if any(self._is_worth_guessing(x) and x.tables <= cone for x in self._pursued()):
                guesses = relations[cone].narrowed(lambda x: x.statement in self._lemmas.proved)
                yield from self._with_guesses(guesses, cone)
        yield from self._with_each_other()

    def _with_guesses(self, guesses: Sequence[Fact], cone: Collection[str]) -> Outcomes:
        """Attempt each open property again if some of the guesses become lemmas that concern it."""
        with self._for_lemmas(cone):
            lemmas = self._lemmas.add(guesses, cone, self._new_solver) if guesses else []
        homes = {lemma.home for lemma in lemmas}
        tasks = [prop for prop in self._pursued() if not homes.isdisjoint(self._cone(prop, 1))]
        for prop in tasks:
            self._helped.pop(prop, None)
        yield from self._round(self._with_lemmas, tasks)

    def _with_lemmas(self, prop: Property, solver: Solver) -> Outcome:
        return self._with_cheap(prop, [], solver)

    def _given(self, one: Property, is_local: bool = False) -> list[Fact]:
        lemmas = self._lemmas.proved.values()
        if is_local:  # The invariant of a loop also reads the tables that select its items.
            own = self._lemmas.own_cone(one.tables)
            return [x for x in lemmas if (x.tables & one.tables if x.loop else x.tables <= own)]
        cone = set(self._cone(one))
        return [fact for fact in lemmas if fact.tables <= cone]

    def _with_cheap(
        self, one: Property, others: Sequence[Fact], solver: Solver, is_local: bool = False
    ) -> Outcome:
        """Use the cheap facts and loop invariants. The property need not hold inside each loop."""
        own = fact_of(one)
        writers = [x for x in self._steps if x.may_write(own.tables)]
        loops = {head.name for step in writers for head in step.run.now.loops}
        # An invariant that is refuted on its own may follow from the properties.
        guesses = [
            *exit_facts(own, writers),
            *tally_facts(self._context.types, own, writers),
            *(x for x in self._lemmas.refuted.values() if x.loop in loops and not x.home),
        ]
        given = self._given(one, is_local)
        facts, waived = [*others, *guesses, *given], list[str]()
        latest = self._attempt(one, facts, solver, (), is_local)
        while latest.loop and any(
            x.loop == latest.loop and x.tables & own.tables for x in latest.used
        ):
            waived.append(latest.loop)
            latest = self._attempt(one, facts, solver, waived, is_local)
        plain = [x for x in given if _is_plain(x)]
        if latest.is_limited and len(others) + len(plain) < len(facts):
            # Its queries are much smaller.
            return self._attempt(one, [*others, *plain], solver, (), is_local)
        return latest

    def _with_premises(self, used: list[Fact]) -> list[Fact]:
        """Add the facts on which the given ones rest, since stored data must satisfy those too."""
        found: dict[tuple[Statement, int | None], Fact] = {}
        for fact in (pending := list(used)):  # The list grows during iteration.
            if found.setdefault((fact.statement, fact.rule), fact) is fact and fact.is_given:
                found[fact.statement, fact.rule] = replace(fact, is_given=False)
                pending += self._premises_of(fact)
        return list(found.values())

    def _premises_of(self, fact: Fact) -> list[Fact]:
        if fact.rule is not None:
            return self.proved[fact.rule]
        if not self._explains:
            return []
        return self._lemmas.premises_of(fact, self._new_solver)

    # --- Other properties -------------------------------------------------------------------------

    def _with_each_other(self) -> Outcomes:
        """Attempt each open property again for as long as it gains proved helpers."""
        while True:
            counts = {one: sum(x.is_given for x in self._helpers(one)) for one in self._pursued()}
            tasks = [one for one, count in counts.items() if self._helped.get(one) != count]
            if not tasks:
                return
            self._helped |= counts
            yield from self._round(self._with_helpers, tasks)

    def _helpers(self, prop: Property) -> list[Fact]:
        """Return the other properties and the `unique` constraints that may help to prove one."""
        # An enforced rule is proved to show that no handler relies on such a check.
        checked = {
            other.number
            for other in (*self._open, *self._spare)
            if other.is_checked and (not prop.enforced or other.is_reference > prop.is_reference)
        }
        assumed = self._assumed_by(prop)
        checked.update(other.number for other in assumed)
        near = set(self._cone(prop, 1))
        facts = [
            replace(used[0], is_given=True)
            for used in self.proved.values()
            if used[0].scope != "changes" and not used[0].tables.isdisjoint(near)
            if all(x.rule in checked for x in used if x.is_rejected)
        ]
        keys = (x for x in self._spare if (x.is_foreign_key or x in assumed) and x.tables <= near)
        for other in (*self._hopeful(), *keys):
            if other is not prop and not other.change and not other.tables.isdisjoint(near):
                facts.append(replace(fact_of(other), is_rejected=other.number in checked))
        facts += (fact for fact in self._unique if not fact.tables.isdisjoint(near))

        def distance(fact: Fact) -> tuple[int, int]:
            return len(fact.tables - near), len(fact.tables - prop.tables)

        closest = sorted(facts, key=distance)[:HELPERS]
        return [fact for fact in facts if fact in closest]

    def _with_helpers(self, one: Property, solver: Solver) -> Outcome:
        helpers, best = self._helpers(one), self._open[one]
        certain = [fact for fact in helpers if fact.is_given or fact.is_rejected]
        # A query relates only so many sums, so one rule with sums can crowd out another.
        summing = [fact for fact in helpers if fact.term.height]
        plain = [fact for fact in helpers if not fact.term.height]
        apart = [plain, *([x, *plain] for x in summing if x.fields & fact_of(one).fields)]
        apart = apart if summing[1:] else []
        for group in filter(None, dict.fromkeys(map(tuple, (certain, helpers, *apart)))):
            found = self._with_cheap(one, group, solver)
            if found.obstacle is None:
                return found
            if list(group) == certain and not found.is_limited:
                best = found  # Its counterexample satisfies all that is known.
        return best

    # --- Stored counters --------------------------------------------------------------------------

    def _with_stored_counters(self, search: ConcurrentSearch | None) -> Outcomes:
        """Attempt the open rules with lemmas about counters, which have a budget of their own."""
        tasks = self._counter_tasks()
        while tasks:
            states = search.states() if search else []
            yield from self._round(partial(self._with_counters, states), tasks)
            tables = {*prop.tables for prop in tasks if prop.number in self.proved}
            yield from self._with_each_other()
            # A rule may need both a counter and a rule that has just been proved.
            tasks = [prop for prop in self._counter_tasks() if not tables.isdisjoint(prop.tables)]

    def _counter_tasks(self) -> list[Property]:
        goals = (x for x in self._aims() if self._allowances.get(x) != ONE_ATTEMPT)
        wanted = {*goals, *self._pursued()} if self._budget.left else set()
        rules = (prop for prop in self._hopeful() if prop in wanted and not prop.is_reference)
        return [prop for prop in rules if prop.name not in self._rejecting]

    def _with_counters(
        self, states: Sequence[SeenState], prop: Property, solver: Solver
    ) -> Outcome:
        """Prove what each counter counts, until the property follows."""
        failure = self._open[prop]
        certain = tuple(fact for fact in self._helpers(prop) if fact.is_given or fact.is_rejected)
        plain = tuple(filter(_is_plain, certain))
        proofs: dict[Fact, list[Fact]] = {}
        for own, *premises in self._counter_proofs(states, prop, plain, solver):
            lemma = replace(own, rule=None, is_counter=True)
            proofs[replace(lemma, is_given=True)] = [lemma, *premises]
            for helpers in dict.fromkeys((plain, certain)):
                outcome = self._with_cheap(_stand_in(prop), [*proofs, *helpers], solver)
                if outcome.obstacle is None:
                    used = (proofs.get(fact, [fact]) for fact in outcome.used)
                    return Outcome(used=[*names for names in used])
                if not outcome.is_limited:
                    failure = outcome
        return failure

    def _counter_proofs(
        self, states: Sequence[SeenState], prop: Property, helpers: Sequence[Fact], solver: Solver
    ) -> Iterator[list[Fact]]:
        """Yield the first guess about each counter that holds, followed by its premises.

        Each guess has its own induction, because the sums of one would crowd out those of another.
        """
        suspect = self._open[prop].step
        if suspect is None:
            return
        cone = self._cone(prop, 1)
        counters = CounterGuesses(self._context, self._steps, cone, prop.violation, states)
        limit = solver.spent + COUNTER_RESOURCES
        for guesses in counters.by_counter(self._steps[suspect]):
            for guess in guesses:
                if solver.spent > limit:
                    return
                outcome = self._with_cheap(_stand_in(prop, guess), helpers, solver)
                if outcome.obstacle is None:
                    yield outcome.used
                    break

    # --- Guessed lemmas ---------------------------------------------------------------------------

    def _search(self, prop: Property, solver: Solver) -> Outcome:
        """Try ever larger sets of guesses. A failure keeps the hint, which no guess distorts."""
        if not self._is_worth_guessing(prop):
            return self._open[prop]
        helpers, cone = self._helpers(prop), self._cone(prop)
        finder = FactFinder(self._context, self._steps, cone, prop.violation)

        def guessed(tables: Sequence[str]) -> list[Fact]:
            return [x for x in finder.facts(tables) if x.statement not in self._lemmas.proved]

        def attempt(guesses: list[Fact]) -> Outcome:
            guesses = list({fact.term: fact for fact in guesses}.values())
            outcome = self._with_cheap(prop, [*helpers, *guesses], solver)
            is_crowded = outcome.is_limited and helpers
            return self._with_cheap(prop, guesses, self._new_solver()) if is_crowded else outcome

        outcome = attempt(
            [fact for fact in guessed(self._cone(prop, 0)) if fact.pairable][:FEW_FACTS]
        )
        if outcome.obstacle and self._effort == Effort.FULL:
            singles = [Fact(fact.term) for fact in guessed(cone)[:SINGLE_FACTS]]
            refuted = self._lemmas.refuted.values()
            singles += (fact for fact in refuted if fact.tables <= set(cone) and not fact.loop)
            outcome = attempt(singles)
            known = [fact for fact in outcome.used if fact in singles]
            helpers = [
                fact for fact in helpers if fact.fields & fact_of(prop).fields or fact.is_rejected
            ]
            hint = self._open[prop].obstacle
            depths = (1, 2) if hint and hint.kind == "induction" else ()
            for tables in dict.fromkeys(tuple(self._cone(prop, depth)) for depth in depths):
                if outcome.obstacle and not outcome.is_limited:
                    outcome = attempt(known + [x for x in guessed(tables) if x.pairable][:FACTS])
        return self._open[prop] if outcome.obstacle else outcome

    # --- Hints ------------------------------------------------------------------------------------

    def _with_hint(self, prop: Property, solver: Solver) -> Outcome:
        """Name a rule from which a property would follow, or else what the prover approximates."""
        outcome = self._open[prop]
        hint = outcome.obstacle
        if hint is None or outcome.step is None or hint.kind != "induction" or not hint.handler:
            return outcome
        unproved = [x for x in (*self._open, *self._violated) if x is not prop and not x.change]
        with suppress(Unmodelled, *FAILURES):
            if premise := self._missing_premise(prop, unproved, solver):
                return replace(outcome, obstacle=replace(premise, handler=hint.handler))
        note = approximation(self._context, self._steps[outcome.step], prop)
        return replace(outcome, obstacle=replace(hint, note=note))

    def _missing_premise(
        self, prop: Property, unproved: Sequence[Property], solver: Solver
    ) -> Obstacle | None:
        """Return an unproved property from which this one would follow."""
        known = [fact for fact in self._helpers(prop) if fact.is_given or fact.is_rejected]
        fields = prop.tables.union(self._cone(prop, 1))
        # A rule holds between transactions, and need not hold inside a loop.
        loops = frozenset(head.name for step in self._steps for head in step.run.now.loops)
        for other in (x for x in unproved if not x.tables.isdisjoint(fields)):
            if prop in self._over_budget:  # It may lack only a lemma that was never tried.
                break
            spent = self._spent[prop]
            premise = replace(fact_of(other), is_given=True, waived=loops)
            outcome = self._with_cheap(prop, [*known, premise], solver)
            self._spent[prop] = spent
            if outcome.obstacle is None:
                message = f'it would follow from "{other.name}", which is not proved'
                return Obstacle("induction", message, other.span)
        return None


def fact_of(prop: Property) -> Fact:
    """Return the fact that a property is violated."""
    return Fact(prop.violation, rule=prop.number, scope="changes" if prop.change else "states")


def _stand_in(prop: Property, lemma: Term | None = None) -> Property:
    """Return a property, or a lemma for it, whose attempts do not use up its allowance."""
    goal = copy(prop)
    goal.enforced = False
    if lemma is not None:
        goal.violation = lemma
        goal.tables = frozenset(t.tables_of(lemma))
        goal.change = None
    return goal


def _is_plain(fact: Fact) -> bool:
    return not (fact.loop or fact.term.height)


def _joined(facts: list[Fact], lemma: Lemma) -> Fact:
    return Fact(t.and_(*(facts[at].term for at in lemma))) if lemma[1:] else facts[lemma[0]]
