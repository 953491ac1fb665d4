"""Proves that no call commits after a hidden row has decided an absence check.

Each group of checks gets a table that exists only in the proof. Such a check writes to it, and the
ordinary induction shows that it stays empty. See design/verifier.md.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import replace
from functools import cached_property

from ....frontend import nodes as n
from ....resolve.access.absence_checks import AbsenceCheck, HiddenRead
from ....resolve.access.rights import rights_of
from ....resolve.code.bodies import Body
from ..invariants.descriptions import LemmaPrinter
from ..invariants.induction import FAILURES, Induction
from ..invariants.lemmas import Lemmas, LemmasWithCopies
from ..invariants.properties import Property
from ..invariants.queries import Fact, may_hold
from ..limits import RULE_RESOURCES
from ..memory_model.context import Context
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..memory_model.value_leaves import leaves_of
from ..memory_model.values import LIST, NULL, Value, item_of
from ..results import Obstacle, Proof
from ..smt import terms as t
from ..smt.solver import Solver
from ..smt.terms import FALSE, TRUE, Term
from ..symbolic import assumptions
from ..symbolic.execution import Execution, Unmodelled, gap_of
from ..symbolic.interpreter import Interpreter
from ..symbolic.steps import Step, job_steps, transactions_of
from .policy_comparison import differences_of
from .program_model import ProgramModel
from .prover import Effort, Outcome, Prover


def _table_of(number: int, checks: Sequence[AbsenceCheck]) -> Table:
    return Table(f"passed checks {number}", "taken", checks[0].entry.cell, True, None)


class AccessProver:
    """The proofs about some groups of checks, which are numbered in order."""

    def __init__(
        self,
        model: ProgramModel,
        groups: Sequence[Sequence[AbsenceCheck]],
        new_solver: Callable[[], Solver] = Solver,
        minimizes: bool = True,
    ) -> None:
        self._minimizes = minimizes
        # The claims add tables, which are empty at the first start. The model is shared.
        context, start = copy(model.context), copy(model.steps[0])
        context.tables, start.run = copy(context.tables), copy(start.run)
        context.tables.by_name, start.run.now = dict(context.tables.by_name), copy(start.run.now)
        self._context, self._steps = context, [start, *model.steps[1:]]
        self._new_solver = new_solver
        calls = (*transactions_of(context), *job_steps(context, True))
        self._calls = list(filter(model.includes, calls))
        self._properties, self._groups = list(model.properties), list(groups)
        tables = [_table_of(at, checks) for at, checks in enumerate(groups)]
        self._probes = [list(self._watch(*x)) for x in zip(tables, groups, strict=True)]
        self.model = model
        self._failures: dict[Property, Outcome] = {}
        self._used: list[list[Fact]] = []
        self._claims = [self._claim(table) for table in tables]

    @cached_property
    def _shared(self) -> Lemmas:
        """The lemmas so far of the tables that share one order of transactions.

        This may run in another process, so what it adds to them must reach no later proof.
        """
        return self.model.lemmas("strong" if self._context.tables.is_clustered else None).copy()

    def _unproved_rules(self) -> list[Property]:
        """A rule is not attempted twice, but an enforced one helps even without a proof."""
        usable, results = set(self._shared.usable), self._shared.rules
        return [
            rule
            for rule in self.model.properties
            if rule.gap is None and usable.issuperset(rule.run.tables_read)
            if rule.number not in results.proved
            if rule.is_checked or rule.number not in results.failed
        ]

    def _watch(self, table: Table, checks: Sequence[AbsenceCheck]) -> Iterator[Step]:
        """Yield the steps that have these checks, which also write to `table`."""
        context = self._context
        for step in self._calls:
            if own := [one for one in checks if step.body and one.entry.root is step.body.root]:
                probe = copy(step)
                probe.run, probe.args = Execution("access", context.types), []
                try:
                    probe.args = step.action(_Watcher(context, probe.run, table, own))
                except (Unmodelled, RecursionError) as error:
                    probe.run = Execution("access", context.types)
                    probe.run.write_anything([table], gap_of(error))
                yield probe

    def compare_outcomes(
        self, scoped: Sequence[AbsenceCheck], slots: Sequence[n.Slot]
    ) -> Iterator[list[list[AbsenceCheck]]]:
        """Add a group for each call and slot whose comparison needs lemmas, or fails.

        Yield those of each call. The `scoped` queries may be meant to depend on the policy, and
        have warnings of their own.
        """
        skipped = {(id(check.entry.root), id(check.read.slot)) for check in scoped}
        context, program, solver = self._context, self._context.program, self._new_solver()
        for step in self._calls:
            groups = []
            if not (slots and step.body and rights_of(program).is_restricted(step.body)):
                continue
            for slot, (gain, passed) in zip(
                slots, differences_of(context, step, slots), strict=True
            ):
                read = HiddenRead(slot, None, column="")
                whole = AbsenceCheck(step.body, read, step.body.root, False)
                claims = [(whole._replace(condition=x, is_handover=True), y) for x, y in passed]
                if (id(step.body.root), id(slot)) not in skipped:
                    claims.append((whole, gain))
                for check, violation in claims:
                    if may_hold(solver, violation, context.tables.by_name):
                        groups.append([check])
                        self._add_group(groups[-1], step, violation)
            yield groups

    def _add_group(self, checks: list[AbsenceCheck], step: Step, gain: Term) -> None:
        table, probe = _table_of(len(self._groups), checks), copy(step)
        probe.run, probe.args = Execution("access", self._context.types), []
        probe.run.tables_read = dict.fromkeys(t.tables_of(gain))
        with probe.run.when(gain):
            probe.run.write(table, t.EMPTY, NULL, checks[0].condition)
        self._groups.append(checks)
        self._probes.append([probe])
        self._claims.append(self._claim(table))

    def _claim(self, table: Table) -> Property:
        """Return the property that a table stays empty."""
        self._context.tables.by_name[table.name] = table
        start = self._steps[0].run.now
        start.state = start.state.emptied([table.name])
        claim = Property("policy", table.name, lambda _: t.not_(BEFORE.has(table.name, t.EMPTY)))
        claim.translate(self._context, len(self._properties))
        self._properties.append(claim)
        return claim

    def begin(self, required: Collection[int]) -> dict[int, Proof]:
        """Return the results for all groups without lemmas."""
        probes = [*own for own in self._probes]
        duties = [(step, duty) for step in (*self._steps, *probes) for duty in step.obligations]
        prover = self._prover(Lemmas(self._context, duties, ()))
        optional = (claim for at, claim in enumerate(self._claims) if at not in required)
        outcomes = dict(prover.begin(self._claims, dict.fromkeys(optional, RULE_RESOURCES)))
        self._failures = dict(prover.finish(Effort.NO_LEMMAS))
        outcomes |= self._failures
        return {at: self._proof(at, outcomes[claim]) for at, claim in enumerate(self._claims)}

    def prove(
        self, numbers: Collection[int], effort: Effort, required: Collection[int] = ()
    ) -> dict[int, Proof]:
        """Return the results for some groups that `begin` has not proved. This uses the rules too.

        Each proof that is not `required` has the allowance of a rule.
        """
        probes = [*self._probes[at] for at in numbers]
        lemmas = LemmasWithCopies(self._shared, self._context, self._steps, probes)
        prover = self._prover(lemmas)
        if effort >= Effort.FEW_LEMMAS:
            prover.proved |= lemmas.rules.proved
        claims = [self._claims[at] for at in numbers]
        rules = self._unproved_rules() if effort >= Effort.FEW_LEMMAS else []
        optional = [self._claims[at] for at in numbers if at not in required]
        allowances = dict.fromkeys((*optional, *rules), RULE_RESOURCES)
        outcomes = dict(prover.begin(claims, allowances, rules, self._failures))
        outcomes.update(prover.finish(effort))
        self._used += (outcome.used for outcome in outcomes.values() if outcome.obstacle is None)
        return {at: self._proof(at, outcomes[self._claims[at]]) for at in numbers}

    def prove_from(self, number: int, known: Sequence[Fact]) -> Proof | None:
        """Return the proof of a group from facts that are known never to hold, or None."""
        probes, claim, read = self._probes[number], self._claims[number], self.tables_read(number)
        loops = frozenset(head.name for probe in probes for head in probe.run.now.loops)
        facts = [Fact(claim.violation, rule=claim.number)]
        for fact in known:
            if fact.tables <= read and not fact.term.height:
                facts.append(replace(fact, is_given=True, is_rejected=False, waived=loops))
        duties = [(probe, duty) for probe in probes for duty in probe.obligations]
        with suppress(*FAILURES):
            induction = Induction(self._new_solver(), duties, facts, self._context.tables.by_name)
            if induction.proves(lambda *_: None):
                used = induction.support()
                return self._proof(number, Outcome(used=[facts[at] for at, *_ in used]))
        return None

    def tables_read(self, number: int) -> frozenset[str]:
        return frozenset(*probe.run.tables_read for probe in self._probes[number])

    def proved_groups(self) -> list[list[Fact]]:
        """Return the lemmas that `prove` has found, and then the facts of each of its proofs."""
        return [list(self._shared.proved.values()), *self._used] if self._used else []

    def _prover(self, lemmas: Lemmas) -> Prover:
        return Prover(
            self._context, self._new_solver, lemmas, explains=False, minimizes=self._minimizes
        )

    def _proof(self, number: int, outcome: Outcome) -> Proof:
        claim, check = self._claims[number], self._groups[number][0]
        if outcome.obstacle is not None:
            name = check.entry.name
            message = f"a hidden row of `{check.read.slot.name}` may pass a check in `{name}`"
            if check.is_handover:
                message = (
                    f"a hidden row of `{check.read.slot.name}` may change a value that is passed to"
                    " a job or a later step"
                )
            span = check.condition.span
            if check.entry.handler and span == check.entry.root.span:  # the whole call is compared
                span = check.entry.handler.span
            obstacle = Obstacle("unmodelled", message, span, handler=name)
            cut = outcome.obstacle
            obstacle = replace(
                obstacle, is_cut_short=cut.is_cut_short, is_over_budget=cut.is_over_budget
            )
            return Proof(claim.kind, claim.name, obstacle)
        printer = LemmaPrinter(self._context.tables.by_name)
        used = outcome.used[1:]
        lemmas = (printer.lemma([x.term]) for x in used if x.rule is None and x.scope != "loops")
        others = (self._properties[one.rule] for one in used if one.rule is not None)
        rules = (one.name for one in others if one.kind != claim.kind)
        assumed = {assumptions.OWN_WRITES: None}
        for step in (*self._probes[number], *(self._steps if used else ())):
            assumed |= step.run.assumptions
        return Proof(claim.kind, claim.name, None, (*lemmas,), (*rules,), (*assumed,))


def _tested(check: AbsenceCheck) -> n.Node:
    return check.condition.iterable if isinstance(check.condition, n.For) else check.condition


def _has_other_items(run: Execution, items: Value, revealed: Value) -> Term:
    """Return a condition that can hold if a loop would visit other items for the system."""
    position = run.fresh("String")
    differences = [t.not_(t.and_(items.is_(LIST), revealed.is_(LIST)))]
    differences.append(t.not_(t.eq(items.member(position), revealed.member(position))))
    # The items of a `map` may themselves come from hidden rows.
    own, other = (leaves_of(item_of(side, position), ()) for side in (items, revealed))
    if own != other:
        differences.append(items.member(position))
    return t.or_(*differences)


class _Watcher(Interpreter):
    """Runs a call, and writes to `table` where a hidden row may decide one of its checks.

    That is at a condition which would differ for the system or, if the row comes from further
    away, already at the read.
    """

    def __init__(
        self, context: Context, run: Execution, table: Table, checks: Sequence[AbsenceCheck]
    ) -> None:
        super().__init__(context, run)
        self._table = table
        self._reads = {id(node): False for one in checks for node in one.read.nodes}
        self._reads |= {id(x): True for one in checks if one.lets is None for x in one.read.nodes}
        loops = [check.condition for check in checks if isinstance(check.condition, n.For)]
        self._iterables = {id(loop.iterable) for loop in loops}
        self._conditions = {id(_tested(x)): x.lets for x in checks if x.lets is not None}
        self._has_missed = FALSE

    def value(self, node: n.Node) -> Value:
        is_read = id(node) in self._reads and self.run.caller is not None
        if is_read:  # A read that is not modelled may miss any row.
            self.memory.hidden = t.boolean(not isinstance(node, n.Field | n.Method))
        value = super().value(node)
        if is_read:
            hidden = self.memory.hidden
            self._has_missed = t.or_(self._has_missed, TRUE if hidden.free else hidden)
            self._note(hidden if self._reads[id(node)] else FALSE, node)
        if id(node) in self._conditions and self.run.caller is not None:
            self._note(t.and_(self._has_missed, self._differs_for_system(node, value)), node)
        return value

    def _differs_for_system(self, condition: n.Node, value: Value) -> Term:
        run, frame, before, variables = self.run, self.frame, self.run.now, self.frame.variables
        run.now, frame.variables = replace(before, failed=FALSE), dict(variables)
        with self.memory.as_system():
            self._block(self._conditions[id(condition)])
            revealed = self.value(condition)
        failed, run.now, frame.variables = run.now.failed, before, variables
        if id(condition) in self._iterables:
            return t.or_(failed, _has_other_items(run, value, revealed))
        return t.or_(failed, t.not_(t.eq(self.ops.truthy(value), self.ops.truthy(revealed))))

    def _note(self, condition: Term, node: n.Node) -> None:
        with self.run.when(condition):
            self.run.write(self._table, t.EMPTY, NULL, node)

    def _try(self, node: n.Try) -> Value:
        """Keep the notes that a failure rolls back."""
        first, value = len(self.run.now.writes), super()._try(node)
        for write in self.run.now.writes[first:]:
            self._note(write.guard if write.table is self._table else FALSE, node)
        return value

    def unknown_call(self, what: str, node: n.Node, bodies: Sequence[Body] | None = None) -> Value:
        graph = self.context.graph
        reached = graph.bodies if bodies is None else graph.reachable(bodies)
        nodes = (*self._resolution.nodes(body) for body in reached)
        if self.run.caller is not None and any(id(one) in self._reads for one in nodes):
            raise Unmodelled(what, node)
        return super().unknown_call(what, node, bodies)
