"""Says for `soma explain` which handlers make all writers of a slot wait on PostgreSQL."""

from collections import defaultdict
from collections.abc import Iterator, Set
from itertools import chain
from typing import NamedTuple

from somart.core.model.query import PREFIX, Criteria, is_state, undirected
from somart.core.model.query_plan import Access, Plan, intersected_column
from somart.core.model.range_locks import locked_columns

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import Program
from ..frontend.source import Span
from ..plan.amounts import capacity_of
from ..plan.program_plans import Case, plans_of
from ..resolve.access.tenants import tenant_code
from ..resolve.annotations.scale_settings import is_shared_slot
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.effects import Operation, effects_of
from ..resolve.code.name_resolution import FoundSlot


class SlotLock(NamedTuple):
    """A handler whose commit locks a whole slot or index, for a `reason` at `cause`."""

    span: Span
    name: str
    slot: str
    reason: str
    cause: Span

    def __str__(self) -> str:
        location = f"{self.cause.source.path.rsplit('/', 1)[-1]}:{self.cause.line}"
        return f"{self.name} serializes the slot '{self.slot}', because {self.reason} ({location})"

    def as_json(self) -> dict[str, object]:
        return {
            "handler": self.name,
            "slot": self.slot,
            "reason": self.reason,
            "line": self.cause.line,
        }


class _Cause(NamedTuple):
    slot: FoundSlot
    reason: str
    span: Span


def slot_locks(program: Program) -> Iterator[SlotLock]:
    """Yield the nearest cause for each handler or timer that writes, and each locked slot."""
    effects, causes = effects_of(program), _causes_by_body(program)
    for body in plans_of(program).bodies:
        span = (body.handler or body.root).span
        is_generated = (
            id(body.root) in tenant_code(program) or span.source in program.migration_files
        )
        if is_generated or not (body.is_entry and effects.summary(body) & Effect.WRITE_DATA):
            continue
        by_slot: dict[int, _Cause] = {}
        for callee in effects.graph.reachable([body]):
            for cause in causes[id(callee.root)]:
                by_slot.setdefault(id(cause.slot[1]), cause)
        for (cell, slot), reason, location in by_slot.values():
            if is_shared_slot(program, cell, slot):
                yield SlotLock(span, f"{body.cell.name}.{body.name}", slot.name, reason, location)


def _causes_by_body(program: Program) -> defaultdict[int, list[_Cause]]:
    effects, planned = effects_of(program), plans_of(program)
    causes: defaultdict[int, list[_Cause]] = defaultdict(list)
    for body, _, run in planned.runs:
        partners = [*join.partners for join in planned.joins(run)]
        for case in (*planned.cases(run), *partners):
            if not _is_confined(planned.plan(case), _selective_columns(case)):
                reason = "a query's lock covers no field that `==` compares with a variable"
                causes[id(body.root)].append(_Cause(case.source.slot, reason, run.node.span))
    for operation in effects.in_bodies(effects.graph.bodies):
        if operation.slot is not None and (reason := _reason_of(operation, operation.slot)):
            cause = _Cause(operation.slot, reason, operation.node.span)
            causes[id(operation.body.root)].append(cause)
    for body in planned.bodies:
        causes[id(body.root)] += _bulk_writes(program, body)
    return causes


def _reason_of(operation: Operation, slot: FoundSlot) -> str:
    """Return why an operation that is no query locks its slot, or "" if it does not."""
    if operation.name == "append":
        return "it appends to it"
    if operation.name == "len":
        return "it counts all rows"
    if operation.name == "set" and capacity_of(slot) is not None:
        return "`capacity` counts all rows"
    return ""


def _selective_columns(case: Case) -> set[str]:
    """Return the columns in which the calls of different tenants may look for different values."""
    columns = set()
    for column, _, operand in chain(*case.clauses):
        value = operand[1] if isinstance(operand, tuple) else None
        is_constant = isinstance(value, n.Int | n.Unit) or (
            isinstance(value, n.Str) and literal_string(value) is not None
        )
        if not (is_constant or column.endswith((":Bool", ":Variant"))):
            columns.add(column)
    return columns


def _bulk_writes(program: Program, body: Body) -> Iterator[_Cause]:
    """Yield the writes in loops over all matches of a query."""
    effects = effects_of(program)
    for loop in walk(body.root):
        if not isinstance(loop, n.For) or isinstance(loop, n.Each):
            continue
        parts = list(walk(loop.iterable))
        is_page = any(isinstance(node, n.Call) and node.name == "take" for node in parts)
        if is_page or not any(plans_of(program).code.source(body, node) for node in parts):
            continue
        for node in walk(loop.body):
            write = effects.at(body, node)
            if write and write.slot and write.effects & Effect.WRITE_SLOT:
                reason = "a loop may write hundreds of its rows; `each` would commit them in parts"
                yield _Cause(write.slot, reason, node.span)


def _is_confined(plan: Plan, selective: Set[str]) -> bool:
    """Return whether each range that a plan reads has locks of its own."""
    if summarized := plan.fold.access if plan.fold else plan.groups:
        return _has_own_locks(summarized, plan.clauses[0], selective, lists_rows=False)
    route = plan.routes[0]
    return route.accesses is not None and all(
        _has_own_locks(access, clause, selective, lists_rows=plan.goal != "count")
        for access, clause in zip(route.accesses, plan.clauses, strict=True)
    )


def _has_own_locks(access: Access, clause: Criteria, selective: Set[str], lists_rows: bool) -> bool:
    if access.index is None:  # keys are locked by their first component
        return bool(access.equal) or any(clause[at].op == PREFIX for at in access.bounds)
    fixed = len(access.equal)
    if intersected := intersected_column(access, clause):
        fixed = min(fixed, intersected[0])
    has_states = is_state(access.index.columns[0])
    locked = locked_columns(access.index.columns, fixed, has_states)
    end = locked.prefix_end if lists_rows and not (intersected or has_states) else locked.group_end
    return not selective.isdisjoint(map(undirected, access.index.columns[locked.start : end]))
