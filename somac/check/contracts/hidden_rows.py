"""Reports the checks, sums and loops that go wrong because a read policy hides their rows."""

from collections.abc import Iterator
from itertools import filterfalse

from somart.core.model.workflow_spec import is_generated

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...frontend.source import Span
from ...resolve.access.absence_checks import AbsenceCheck, absence_checks
from ...resolve.access.defeated_checks import defeating_policy, has_own_rows
from ...resolve.access.policies import BYPASS, PER_USER, restricting
from ...resolve.access.rights import is_exempt, rights_of
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation
from ...resolve.code.jobs import job_calls
from ..access.partial_loops import partial_loops, partial_totals
from ..access.partial_reads import partial_reads
from ..context import CheckContext, diagnose


def check_hidden_rows(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the reads and loops in the program's own text. A workflow's runs keep their row."""
    reported = [*_delayed_reads(context), *_partial_loops(context), *_misleading_reads(context)]
    reported += _partial_totals(context, {error.span for error in reported})
    return (error for error in reported if error.span not in context.program.generated_spans)


def _misleading_reads(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each read once, for the first handler that it misleads."""
    program, reported = context.program, set()
    loops = {partial.loop.span for partial in partial_loops(program)}
    in_loops = {id(partial.read) for partial in partial_loops(program) if not partial.per_user}
    for check in absence_checks(program):
        node, name, slot = check.read.nodes[0], check.entry.name, check.read.slot.name
        if id(node) in reported or (policy := defeating_policy(program, check)) is None:
            continue
        reported.add(id(node))
        hides = f'policy "{policy.node.name}" hides'
        if rights_of(program).is_anonymous(check.entry):
            message = f"handler '{name}' has no user, so {hides} every row of '{slot}' from it"
            fix = f"add `{BYPASS}` to '{name}'"
        else:
            message = f"handler '{name}' passes this check of '{slot}' whenever {hides} the row"
            fix = _fix(program, check)
        yield diagnose("W129", message, node, fix)
    for check, node, policy in partial_reads(program):
        if id(node) not in reported | in_loops and check.condition.span not in loops:
            reported.update(map(id, check.read.nodes))
            message = (
                f"this read decides what '{check.entry.name}' writes, but misses the rows of"
                f" '{policy.slot.name}' that policy \"{policy.node.name}\" hides from the caller"
            )
            yield diagnose("W129", message, node, _fix(program, check))


def _fix(program: Program, check: AbsenceCheck) -> str:
    fix = f"select only rows that the caller may read, or read them in a helper with `[{BYPASS}]`"
    if has_own_rows(program, check):
        fix += f"; if only the caller's rows are meant, {_per_user_edit(check.entry)}"
    return fix


def _per_user_edit(entry: Body) -> str:
    if is_generated(entry.name):  # a workflow cannot have the annotation
        return f"move this to a helper with `[{PER_USER}]`"
    return f"add `{PER_USER}` to the handler"


def _partial_loops(context: CheckContext) -> Iterator[Diagnostic]:
    reported = set()
    for entry, loop, _, policy, per_user in partial_loops(context.program):
        if per_user or loop.span in reported:
            continue
        reported.add(loop.span)
        message = (
            f"in a call of '{entry.name}', this loop skips the rows of '{policy.slot.name}' that"
            f' policy "{policy.node.name}" hides from the caller'
        )
        fix = (
            f"reject such callers first with `require`, admit them in the policy, or use the rows"
            f" in a helper with `[{BYPASS}]`; if only the caller's rows are meant,"
            f" {_per_user_edit(entry)}"
        )
        yield diagnose("W134", message, loop, fix)


def _partial_totals(context: CheckContext, reported: set[Span | None]) -> Iterator[Diagnostic]:
    """Report each read once, unless it or its loop is among the `reported` places."""
    for entry, total, read, policy, per_user in partial_totals(context.program):
        if per_user or not reported.isdisjoint((total.site, read.site)):
            continue
        reported.add(read.site)
        message = (
            f"in a call of '{entry.name}', this total leaves out the rows of '{policy.slot.name}'"
            f' that policy "{policy.node.name}" hides from its privileged caller'
        )
        fix = (
            f"admit such callers in the policy, or read the rows in a helper with `[{BYPASS}]`; if"
            f" only the caller's rows are meant, {_per_user_edit(entry)}"
        )
        yield diagnose("E611", message, total, fix)


def _delayed_reads(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the rows that a delayed job misses once its user has left a team."""
    program, effects, rights = context.program, context.effects, rights_of(context.program)
    reported = set()

    def is_parked(job: Body) -> bool:
        """Return whether a job is part of a run, which is parked if it loses its row."""
        return is_generated(job.name) and bool(rights.kept_slots(job))

    def successors(body: Body) -> Iterator[Body]:
        return filterfalse(is_parked, rights.restricted_successors(body))

    for call in job_calls(program):
        is_delayed = any(option.word in ("in", "at") for option in call.node.options)
        if not (call.callee and is_delayed and rights.is_restricted(call.caller)):
            continue
        if is_parked(call.callee):
            continue
        kept = rights.kept_slots(call.callee)
        jobs = [job for job in (call.callee, call.done, call.failed) if job and not is_exempt(job)]
        reached = effects.graph.reachable(jobs, successors)
        for read in effects.in_bodies(reached, Effect.READ_SLOT):
            if read.slot and id(read.node) not in reported and _may_miss(context, read, kept):
                reported.add(id(read.node))
                message = (
                    f"after its delay, this finds no row of '{read.slot[1].name}'"
                    " if its user has lost access meanwhile"
                )
                fix = f"pass the value as an argument, or read it in a helper with `[{BYPASS}]`"
                yield diagnose("W129", message, read.node, fix)


def _may_miss(context: CheckContext, read: Operation, kept: tuple[n.Slot, ...]) -> bool:
    # `has` is how a job tests on purpose whether its user still has access.
    if read.slot is None or read.name == "has":
        return False
    slot = read.slot[1]
    if read.args and any(slot is other for other in kept):
        return False
    # A policy that looks nothing up decides as it did when the job was enqueued.
    conditions = (policy.body for policy in restricting(context.program, slot))
    return any(context.effects.summary(body) & Effect.READ_SLOT for body in conditions)
