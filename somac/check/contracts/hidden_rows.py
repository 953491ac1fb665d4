"""Reports the checks that a read policy switches off, because it hides the rows they look for."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...resolve.absence_checks import absence_checks
from ...resolve.bodies import Body
from ...resolve.defeated_checks import defeating_policy
from ...resolve.jobs import job_calls
from ...resolve.policies import BYPASS, policies_of, restricting
from ...resolve.rights import is_exempt, rights_of
from ..context import CheckContext, warning


def check_hidden_rows(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each read once, for the first handler that it misleads."""
    program, reported = context.program, set()
    if not policies_of(program):
        return
    yield from _delayed_reads(context)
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
            fix = f"let callers read the rows about them, or check in a helper with `[{BYPASS}]`"
        yield warning("W129", message, node, fix)


def _delayed_reads(context: CheckContext) -> Iterator[Diagnostic]:
    """Report a delayed job that keeps its own row after its user has left, but reads others."""
    program, effects, rights = context.program, context.effects, rights_of(context.program)

    def restricted_callees(body: Body) -> list[Body]:
        return [callee for callee in effects.graph.callees(body) if not is_exempt(callee)]

    reported = set()
    for call in job_calls(program):
        job = call.callee
        is_delayed = any(option.word in ("in", "at") for option in call.node.options)
        if not (job and is_delayed and rights.is_restricted(job) and rights.kept_slots(job)):
            continue
        reached = effects.graph.reachable([job], restricted_callees)
        for read in effects.in_bodies(reached, Effect.READ_SLOT):
            if read.slot is None or any(read.slot[1] is kept for kept in rights.kept_slots(job)):
                continue
            slot = read.slot[1]
            # A policy that looks nothing up gives the same answer as when the job was enqueued.
            conditions = (policy.body for policy in restricting(program, slot))
            may_change = any(effects.summary(body) & Effect.READ_SLOT for body in conditions)
            if may_change and id(read.node) not in reported:
                reported.add(id(read.node))
                message = (
                    f"job '{job.name}' finds no row of '{slot.name}'"
                    " if its user has lost access by the time it runs"
                )
                fix = f"pass the value as an argument, or read it in a helper with `[{BYPASS}]`"
                yield warning("W129", message, read.node, fix)
