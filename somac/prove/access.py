"""Proves that no handler attempts an access that a policy forbids (design/verifier.md).

Each claim has a table that exists only in the proof. A forbidden access writes to it, and the
ordinary induction shows that it stays empty.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from copy import copy
from dataclasses import replace
from functools import cache

from ..frontend.policies import READ
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.policies import RowPolicy, bypasses, policies_of
from ..resolve.routes import is_published
from . import assumptions
from . import terms as t
from .access_interpreter import AccessInterpreter, operations_of, policies_in
from .access_run import AccessProgress, AccessRun, Denial, any_of
from .context import Context
from .descriptions import LemmaPrinter
from .execution import Execution, Gap, Progress, Unmodelled, gap_of
from .properties import Property, properties_of
from .prover import Effort, Outcome, Prover
from .results import Obstacle, Proof
from .solver import Solver
from .state import BEFORE
from .steps import Step, start_hook_of, transactions_of, translate_steps
from .tables import Table
from .values import NULL


class AccessProver:
    """The proofs about the policies of a program, which are numbered in source order."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        context = self._context = Context(program, manifest)
        validates, self._policies = manifest.serve.types != "loose", policies_of(program)
        self._properties = properties_of(context, manifest)
        self._gaps: dict[str, Gap] = {}
        self._calls: list[tuple[Step, AccessRun]] = []

        def read() -> None:
            for at, one in enumerate(self._properties):
                one.translate(context, at)
            self._calls = [x for y in transactions_of(context, validates) for x in self._runs(y)]

        self._steps = translate_steps(context, validates, read)
        # Lemmas are proved for one order of transactions, which only these tables share.
        level = "strong" if context.tables.is_clustered else None
        stored = (one for one in context.tables if one.kind not in ("jobs", "pending"))
        self._usable = {one.name for one in stored if one.consistency == level}
        self._rules = [
            one
            for one in self._properties
            if one.gap is None and self._usable.issuperset(one.run.tables_read)
        ]
        self._attempts: dict[Property, dict[t.Term, tuple[Step, AccessRun, Table]]] = {}
        self._claims = [self._of_policy(one) for one in self._policies]

    def _runs(self, step: Step) -> Iterator[tuple[Step, AccessRun]]:
        """Yield the executions of an external call without policies, and with them."""
        context, body, hook = self._context, step.body, start_hook_of(self._context)
        if body is None or body.handler is None or bypasses(body):
            return
        if hook and hook.root is body.root and not is_published(body.handler):
            return
        policies = policies_in(context, operations_of(context, [body]))
        for enforces in (False, True) if policies else ():
            run, own = AccessRun("access", context.types, now=AccessProgress()), copy(step)
            run.enforces, own.args = enforces, []
            try:
                own.args = step.action(AccessInterpreter(context, run))
                run.expose()
            except (Unmodelled, RecursionError) as error:
                self._gaps[step.name] = gap_of(error)
                denials = (Denial(one, _may_hide(context, one), t.TRUE) for one in policies)
                run.now = AccessProgress(attempts=tuple(denials))
            yield own, run

    def _of_policy(self, policy: RowPolicy) -> Property:
        return self._claim(policy.node.name, lambda step, run, denial: denial.policy is policy)

    def _claim(self, name: str, counts: Callable[[Step, AccessRun, Denial], bool]) -> Property:
        """Return the property that none of the selected denials becomes observable."""
        context, number = self._context, len(self._properties)
        table = Table(f"attempts {number}", "taken", self._policies[0].body.cell, True, None)
        context.tables.by_name[table.name] = table
        start = self._steps[0].run.now
        start.state = start.state.emptied([table.name])
        claim = Property("policy", name, lambda _: t.not_(BEFORE.has(table.name, t.EMPTY)))
        claim.translate(context, number)
        self._properties.append(claim)
        attempts = self._attempts[claim] = {}
        for step, run in self._calls:
            found = any_of(one for one in run.now.attempts if counts(step, run, one))
            if found is not t.FALSE:
                attempts.setdefault(found, (step, run, table))
        return claim

    def _probes(self, claim: Property, exact: bool) -> Iterator[Step]:
        """Yield the steps that write to the table of a claim when a call attempts an access."""
        for condition, (step, run, table) in self._attempts[claim].items():
            # Policies add reads to loops, so the invariant is not known at their heads.
            assumed = tuple(one for one in run.now.assumed if one.tables is None)
            path = condition if exact else _without_nested_sums(condition, run)
            probe, now = copy(step), Progress(path=path, assumed=assumed, reads=run.now.reads)
            probe.run = Execution(run.name, run.types, now=now, tables_read=run.tables_read)
            probe.run.write(table, t.EMPTY, NULL, None)
            yield probe

    def prove(self, numbers: Collection[int], thorough: bool) -> dict[int, Proof]:
        """Return the results for some policies. A `thorough` attempt also uses the rules."""
        claims = [self._claims[at] for at in numbers]
        return dict(zip(numbers, self._prove(claims, thorough), strict=True))

    def hidden_writes(self) -> Obstacle | None:
        """Return why hiding may make a call commit what it otherwise would not, if it may.

        Rules and lemmas are proved of the program without policies, so they rely on this.
        """

        def counts(step: Step, run: AccessRun, denial: Denial) -> bool:
            assert step.body is not None
            may_commit = run.enforces or denial.is_unsettled
            return may_commit and denial.hides and bool(self._context.may_write([step.body]))

        found = self._prove([self._claim("hidden writes", counts)], True)[0].obstacle
        if found is None or not found.handler:
            return found
        return replace(found, message=f"hidden rows may change what `{found.handler}` writes")

    def _prove(self, claims: list[Property], thorough: bool) -> list[Proof]:
        found = self._outcomes(claims, thorough, exact=False)
        unproved = (one for one in claims if found[one].obstacle)
        blurred = [one for one in unproved if any(x.height > 1 for x in self._attempts[one])]
        if blurred:
            exact = self._outcomes(blurred, thorough, exact=True)
            found |= {one: exact[one] for one in blurred if not exact[one].is_limited}
        return [self._proof(one, found[one]) for one in claims]

    def _outcomes(
        self, claims: list[Property], thorough: bool, exact: bool
    ) -> dict[Property, Outcome]:
        steps = [*self._steps, *(probe for one in claims for probe in self._probes(one, exact))]
        duties = [(step, one) for step in steps for one in step.obligations]
        prover, found = Prover(self._context, Solver, duties, self._usable), {}
        effort = Effort.FEW_LEMMAS if thorough else Effort.CHEAP_FACTS
        for one, outcome in prover.prove(claims + self._rules * thorough, effort) if claims else ():
            found[one] = outcome
            if found.keys() >= set(claims):
                break
        return found

    def _suspects(self, name: str) -> str:
        """Describe a handler that is not proved, with its jobs, whose attempts count as its own."""
        jobs = {job: None for step, run in self._calls if step.name == name for job in run.jobs}
        if not jobs:
            return f"`{name}` may attempt a forbidden access"
        names = " or ".join(f"`{job}`" for job in jobs)
        return f"{names} may lack its own access check, or `{name}` may attempt a forbidden access"

    def _proof(self, claim: Property, outcome: Outcome) -> Proof:
        if (found := outcome.obstacle) is not None:
            if name := found.handler:
                message, span = self._suspects(name), found.span
                if gap := self._gaps.get(name):
                    message, span = f"the prover does not model {gap.what} in `{name}`", gap.span
                found = Obstacle("unmodelled", message, span, handler=name)
            return Proof(claim.kind, claim.name, found)
        printer, used = LemmaPrinter(self._context.tables.by_name), outcome.used[1:]
        lemmas = (printer.lemma([x.term]) for x in used if x.rule is None and x.scope != "loops")
        rules = (self._properties[one.rule].name for one in used if one.rule is not None)
        assumed = {assumptions.OWN_WRITES: None}
        for run in (*(run for _, run in self._calls), *(one.run for one in self._steps if used)):
            assumed |= run.assumptions
        return Proof(claim.kind, claim.name, None, (*lemmas,), (*rules,), (*assumed,))


def _without_nested_sums(condition: t.Term, run: AccessRun) -> t.Term:
    """Give arbitrary values to the sums that contain sums, which only adds behaviours.

    They come from filters that search for words, rarely decide an access, and exhaust the solver.
    """

    @cache
    def visit(term: t.Term) -> t.Term:
        if term.height < 2:
            return term
        if term.op == "sum":
            return run.fresh(term.sort)
        return t.rebuild(term, tuple(map(visit, term.args)))

    return visit(condition)


def _may_hide(context: Context, policy: RowPolicy) -> bool:
    """Return whether a policy may hide a row, or an entity that has none."""
    reads = READ in policy.operations and not policy.is_open
    return reads or any(table.kind == "machine" for table in context.tables)
