"""Reports the secrets of runs, jobs and counters that the compiler cannot encrypt by itself."""

from collections.abc import Iterator
from dataclasses import replace

from ...analyses.secret_flow import secret_flow
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import LoweredWorkflow, Program
from ...frontend.text_edits import Edit
from ...resolve.annotations.scale_settings import consistency_of
from ...resolve.annotations.slot_annotations import written_annotations
from ...resolve.code.callgraph import call_graph
from ...workflows.encryption import can_encrypt, secret_stores
from ..context import CheckContext, diagnose

_PASS_A_KEY = "pass the row's key instead, and read the secret in the handler that uses it"


def check_plain_secrets(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the secrets that runs, their ids, jobs or counters would store in plain text."""
    program = context.program
    for flow in program.workflows:
        if flow.spec.secret and not (
            flow.spec.encrypts or written_annotations(flow.node).encrypted
        ):
            yield _plain_runs(flow)
    if program.sequential:
        yield from _plain_ids(program.sequential)
    covered = {flow.cell for flow in program.workflows if flow.spec.secret}
    yield from _plain_jobs(program.sequential or program, covered)
    yield from _plain_counters(context)


def _plain_runs(flow: LoweredWorkflow) -> Diagnostic:
    node = flow.node
    message = f"runs of '{node.name}' may store a value from {flow.spec.secret} unencrypted"
    fix = "mark the workflow `[encrypted]`, which needs --key-file on PostgreSQL"
    if listed := [*node.properties, *filter(None, [node.was])]:
        edit = Edit(listed[0].span.end, listed[0].span.end, ", encrypted")
    else:
        edit = Edit(node.body.span.start, node.body.span.start, "[encrypted] ")
    return replace(diagnose("A490", message, node, fix), edits=(edit,))


def _plain_ids(sequential: Program) -> Iterator[Diagnostic]:
    for body in call_graph(sequential).bodies:
        if isinstance(body.handler, n.Workflow) and (
            source := secret_flow(sequential).in_variables(body, body.params[:1])
        ):
            message = f"the id of a run is never encrypted, and may come from {source}"
            fix = "use the row's key or `sha256(…)` as the id"
            yield diagnose("A491", message, body.handler.params[0], fix)


def _plain_jobs(sequential: Program, covered: set[str]) -> Iterator[Diagnostic]:
    """Report the secret jobs that are not encrypted, unless A490 has `covered` their cell."""
    for cell, node, source in secret_stores(sequential):
        if cell.name not in covered and not can_encrypt(sequential, cell):
            subject = "this job" if isinstance(node, n.Later) else "this progress report"
            message = f"{subject} may store a value from {source} unencrypted"
            yield diagnose("A491", message, node, _PASS_A_KEY)


def _plain_counters(context: CheckContext) -> Iterator[Diagnostic]:
    """Report sums in an encrypted slot whose replicas keep each node's share beside the row."""
    for write in context.effects.in_bodies(context.bodies, Effect.WRITE_SLOT):
        match write.slot, write.args:
            case (cell, slot), (_, n.Binary("+" | "-") as value):
                is_merged = consistency_of(cell) in ("eventual", "causal")
                is_int = context.types.of(value).kind == "Int"
                annotations = written_annotations(slot)
                if is_merged and is_int and annotations.encrypted and not annotations.local:
                    message = f"the increments of '{slot.name}' would be stored unencrypted"
                    fix = "move the slot to a cell with `consistency: strong`"
                    yield diagnose("A491", message, value, fix)
