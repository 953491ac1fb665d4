"""Finds what the condition of an `until` may read. The runtime records the rows themselves."""

from collections.abc import Iterable, Iterator

from somart.core.model.workflow_spec import UNTIL, WorkflowSpec, generated_name

from ..analyses.secret_flow import secret_flow
from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.declarations.settings import setting_read
from ..frontend.program import Program, sections
from ..resolve.access.policies import policies_at, slots_at
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, effects_of
from ..resolve.stored.meaning import condition_digest
from ..resolve.stored.stored_names import stored_names
from .control_flow import steps_in
from .errors import UNWATCHED, InvalidWorkflow
from .fingerprints import digest

_WATCHED = Effect.READ_SLOT | Effect.READ_STATE


def check_conditions(program: Program, reading: Body, flow: n.Workflow) -> None:
    """Raise InvalidWorkflow if a condition in a workflow's `reading` could change unnoticed."""
    for step in (step for step in steps_in(flow) if step.kind == UNTIL):
        spans = {node.span for node in walk(step.value)}
        nodes = (node for node in walk(reading.root) if node.span in spans)
        _check(step, effects_of(program).within(reading, nodes))


def with_conditions(program: Program, cell: n.Cell, spec: WorkflowSpec) -> WorkflowSpec:
    """Return a lowered workflow with what its conditions, and the policies under them, read."""
    effects = effects_of(program)

    def successors(body: Body) -> Iterator[Body]:
        yield from effects.graph.callees(body)
        yield from (x.body for read in effects.own(body) for x in policies_at(program, read))

    holds = effects.resolution.own_handler(cell, generated_name(spec.name, "holds"))
    assert holds is not None
    reads = effects.in_bodies(effects.graph.reachable([holds], successors), _WATCHED)
    written = [read for read in reads if read.node.span not in program.generated_spans]
    awaited = _tables_of(program, written)
    timed = _tables_of(program, (read for read in written if _has_timed_policy(program, read)))
    secret_keys = _may_pass_secret(program, written)
    conditions = digest(awaited, secret_keys, condition_digest(program, holds))
    return spec._replace(
        awaited=awaited, timed=timed, secret_keys=secret_keys, conditions=conditions
    )


def _has_timed_policy(program: Program, read: Operation) -> bool:
    effects = effects_of(program)
    policies = [policy.body for policy in policies_at(program, read)]
    return any(effects.in_bodies(effects.graph.reachable(policies), Effect.CLOCK))


def _may_pass_secret(program: Program, reads: Iterable[Operation]) -> bool:
    return any(secret_flow(program).in_values(read.body, read.args) for read in reads)


def _check(step: n.Step, operations: list[Operation]) -> None:
    for operation in operations:
        unwatched = operation.effects & Effect.IMPURE & ~_WATCHED
        if unwatched and not setting_read(operation.node):
            fix = "let the condition only read slots and states"
            if unwatched & Effect.CLOCK:
                fix = "write `[timeout 1d]` or `[at time]`"
            raise _unwatched(f"depends on `{operation.name}`", operation.node, fix)
    if not any(operation.effects & _WATCHED for operation in operations):
        raise _unwatched("reads no row", step.value, "to wait for a time, write `sleep 1d`")


def _unwatched(problem: str, node: n.Node, fix: str) -> InvalidWorkflow:
    return InvalidWorkflow(UNWATCHED, f"nothing would wake this `until`: it {problem}", node, fix)


def _tables_of(program: Program, reads: Iterable[Operation]) -> tuple[str, ...]:
    return tuple(sorted({*_tables(program, read) for read in reads}))


def _tables(program: Program, read: Operation) -> Iterator[str]:
    names = stored_names(program)
    if read.slot:
        yield from (names.of(*read.slot) + suffix for suffix in ("", "#log", "#versions"))
    elif read.effects & Effect.READ_STATE:
        resolution = effects_of(program).resolution
        if cell := resolution.machine_cell(read.body.cell):
            machine = resolution.named_machine(cell, read.args) or sections(cell, n.Machine)[0]
            yield names.of(cell, machine)
            yield from (names.of(cell, slot) for slot in slots_at(program, read))
