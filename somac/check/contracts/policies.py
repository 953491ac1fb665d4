"""Checks that row policies are complete and can be enforced (design/serving.md)."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.policies import CALLER, CALLER_FIELDS, READ, WRITES
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.builtin_types import tuple_key
from ...frontend.program import Program, sections, slots_of
from ...resolve.access.policies import (
    ROWS,
    RowPolicy,
    followed_slot,
    has_public_rows,
    is_per_user,
    policies_of,
)
from ...resolve.access.tenants import tenant_of
from ...resolve.annotations.access_control import PUBLIC
from ...resolve.annotations.scale_settings import is_shared_slot
from ...resolve.code.effects import effects_of
from ..context import CheckContext, error
from .audiences import audience_errors, check_missing_audiences
from .channels import check_channels
lazy from .policy_gaps import check_policy_gaps

Problems = Iterator[tuple[str, n.Node, str]]


def check_policies(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the policies that are incomplete or cannot be enforced, and what they leave open."""
    yield from policy_errors(context.program)
    if policies_of(context.program) or any(map(is_per_user, context.bodies)):
        yield from check_policy_gaps(context)
    yield from check_missing_audiences(context)
    yield from check_channels(context)


def policy_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the errors of policies. They also keep a program from running."""
    policies = policies_of(program)
    problems = [*_condition(program, row_policy) for row_policy in policies]
    if policies:
        for cell in program.all_cells:
            own = [row_policy for row_policy in policies if row_policy.body.cell is cell]
            problems += [*_coverage(cell, own), *_machines(cell, own)]
    # All slots of a tenant share one condition.
    distinct = {(message, node.span): (message, node, fix) for message, node, fix in problems}
    yield from (error("E119", "invalid_policy", *problem) for problem in distinct.values())
    yield from audience_errors(program)


def _condition(program: Program, policy: RowPolicy) -> Problems:
    effects, head = effects_of(program), f'invalid policy "{policy.node.name}"'
    written = policy.body
    if policy.node.of_tenant and (tenant := tenant_of(program)):
        head, written = "invalid tenant", tenant.role
    for one, _ in effects.reached(written, Effect.IMPURE):
        if one.effects & ~Effect.REPEATABLE:
            name = f"{one.slot[1].name}.{one.name}" if one.slot else one.name
            yield f"{head}: it uses `{name}`, but may only read", one.node, "do that in a handler"
        elif (
            one.slot
            and is_shared_slot(program, *one.slot)
            and not is_shared_slot(program, policy.body.cell, policy.slot)
        ):
            problem = (
                f"'{one.slot[1].name}' is shared between nodes, but '{policy.slot.name}' is not"
            )
            place = policy.node if policy.node.of_tenant else one.node
            yield f"{head}: {problem}", place, "store both slots in the same way"
    for node in effects.resolution.nodes(written):
        match node:
            case n.Field(n.Name(target), field) if target == CALLER and field not in CALLER_FIELDS:
                fix = f"use one of {', '.join(CALLER_FIELDS)}"
                yield f"{head}: the caller has no field '{field}'", node, fix


def _coverage(cell: n.Cell, policies: list[RowPolicy]) -> Problems:
    for slot in slots_of(cell).values():
        own = [one for one in policies if one.slot is slot]
        needed = (READ, "insert") if slot.type.name == "List" else (READ, *WRITES)
        missing = ", ".join(x for x in needed if not any(x in one.operations for one in own))
        if own and missing:
            fix = f'add `policy "…" [{missing}] for row in {slot.name} {{ … }}`'
            yield f"slot '{slot.name}' has policies, but none for {missing}", own[0].node, fix


def _machines(cell: n.Cell, policies: list[RowPolicy]) -> Problems:
    keyed = [one.slot for one in policies if one.slot.type.name != "List"]
    keyed = [slot for slot in keyed if not tuple_key(slot)]
    for machine in sections(cell, n.Machine):
        names = {prop.name for prop in machine.properties}
        must_follow = ROWS in names or (policies and PUBLIC not in names)
        must_follow = must_follow and not has_public_rows(cell, machine, bool(policies))
        if must_follow and followed_slot(cell, machine) not in keyed:
            yield (
                f"state machine '{machine.name}' names no Map slot whose policies it follows",
                machine,
                f"write `[rows({keyed[0].name if keyed else 'slot'})]` if its ids are the keys of"
                " that slot, or `[public]` to leave its states unprotected",
            )
