"""Decides whether runs and jobs may store a secret, and whether the compiler can encrypt them."""

from collections.abc import Container, Iterable, Iterator
from typing import NamedTuple

from ..analyses.protected_flow import job_bodies
from ..analyses.secret_flow import secret_flow
from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program, per_program, sections, slots_of
from ..resolve.annotations.scale_settings import consistency_of, is_shared
from ..resolve.annotations.slot_annotations import written_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.callgraph import call_graph
from ..resolve.code.effects import effects_of
from ..resolve.code.jobs import is_unique, job_calls, job_targets
from ..typecheck.rules.suspensions import Suspension


def stored_secret(sequential: Program, body: Body, variables: Container[str]) -> str:
    """Return the source of a secret in a workflow's stored variables, jobs or errors, or ""."""
    flow = secret_flow(sequential)
    sources = [flow.in_variables(body, variables)]
    for callee in call_graph(sequential).reachable([body]):
        sources.append(flow.in_values(callee, (*_stored_parts(x) for x in walk(callee.root))))
    return next(filter(None, sources), "") or flow.in_error(body)


def _stored_parts(node: n.Node) -> Iterator[n.Node]:
    match node:
        case n.Later():
            yield from children(node)
        case n.For(_, items, body) if any(isinstance(inner, Suspension) for inner in walk(body)):
            yield items
        case Suspension(work):
            for statement in work.statements:
                yield statement
                if isinstance(statement, n.For):
                    yield from (statement.iterable, *statement.body.statements)
            yield from node.call.args if node.call else ()


class SecretStore(NamedTuple):
    """A `later` or a `progress` in a `cell` that may store a value from `source`."""

    cell: n.Cell
    node: n.Node
    source: str


@per_program
def secret_stores(sequential: Program) -> list[SecretStore]:
    """Return the jobs and progress reports that may store a secret."""
    has_workflows = any(any(sections(cell, n.Workflow)) for cell in sequential.all_cells)
    near_runs = _stores_near_runs(sequential) if has_workflows else []
    known = {id(store.node) for store in near_runs}
    return near_runs + [x for x in _copies_of_slots(sequential) if id(x.node) not in known]


def _copies_of_slots(program: Program) -> Iterator[SecretStore]:
    """Yield the jobs and reports that take an encrypted slot's values to a cell without one."""
    if not any(map(encrypted_parts, program.all_cells)):
        return
    flow = secret_flow(program)
    for job in job_calls(program):
        is_plain = not (job.cancels or job.caller.is_test or encrypted_parts(job.caller.cell))
        if is_plain and (source := flow.slot_in_job(job)):
            yield SecretStore(job.caller.cell, job.node, source)
    effects = effects_of(program)
    for report in effects.in_bodies(effects.graph.bodies, Effect.STREAM):
        is_plain = not (report.body.is_test or encrypted_parts(report.body.cell))
        if is_plain and (source := flow.in_values(report.body, report.args, only_slots=True)):
            yield SecretStore(report.body.cell, report.node, source)


def _stores_near_runs(sequential: Program) -> list[SecretStore]:
    """Return the jobs and progress reports by which a secret may get to or from a run."""
    graph, targets, flow = call_graph(sequential), job_targets(sequential), secret_flow(sequential)
    effects = effects_of(sequential)

    def followers(bodies: Iterable[Body]) -> list[Body]:
        return [*graph.reachable(bodies, lambda x: graph.callees(x) + targets[id(x.root)])]

    after_runs = followers(filter(_is_workflow, graph.bodies))
    in_runs = {id(body.root) for body in after_runs}

    def is_near_run(caller: Body, next_bodies: Iterable[Body]) -> bool:
        return id(caller.root) in in_runs or any(map(_is_workflow, followers(next_bodies)))

    readers = (use.body for use in effects.in_bodies(graph.bodies, Effect.READ_JOBS))
    is_status_read = any(not body.is_test and is_near_run(body, [body]) for body in readers)
    stores = [
        SecretStore(job.caller.cell, job.node, source)
        for job in job_calls(sequential)
        if not (job.cancels or job.caller.is_test)
        if is_near_run(job.caller, job_bodies(job)) or (is_status_read and is_unique(job.node))
        if (source := flow.in_job(job))
    ]
    for report in effects.in_bodies(after_runs, Effect.STREAM):
        if source := flow.in_values(report.body, report.args):
            stores.append(SecretStore(report.body.cell, report.node, source))
    return stores


def _is_workflow(body: Body) -> bool:
    return isinstance(body.handler, n.Workflow)


def job_protection(program: Program, cell: n.Cell) -> str:
    """Return "encrypted" or "hidden" if a cell has any of the `secret_stores`, or else ""."""
    sequential = program.sequential or program
    for store in secret_stores(sequential):
        if store.cell.name == cell.name:
            return "encrypted" if can_encrypt(sequential, store.cell) else "hidden"
    return ""


def encrypted_parts(cell: n.Cell) -> list[n.Slot | n.Workflow]:
    """Return the slots and workflows that make a cell encrypt its jobs."""
    parts: list[n.Slot | n.Workflow] = [*slots_of(cell).values(), *sections(cell, n.Workflow)]
    return [part for part in parts if written_annotations(part).encrypted]


def can_encrypt(program: Program, cell: n.Cell) -> bool:
    """Return whether every deployment that runs the program can also encrypt a cell's tables.

    PostgreSQL and backups need a key that the operator keeps. An encrypted table that is stored
    alike shows that there is one.
    """
    return bool(encrypted_parts(cell)) or any(
        isinstance(part, n.Workflow)
        or (written_annotations(part).persistent and not written_annotations(part).local)
        for other in program.live
        if is_shared(program, other) and consistency_of(cell) in (None, consistency_of(other))
        for part in encrypted_parts(other)
    )
