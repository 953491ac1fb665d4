"""Chooses the `to` argument of the calls that enqueue a job or send an event."""

from collections.abc import Sequence
from typing import NamedTuple

from somart.core.model.policy_spec import (
    CALLER,
    EARLIER_DATA,
    EARLIER_KEYS,
    PROTECTED,
    PUBLIC,
    UNPROTECTED,
    VALUE,
)

from ...analyses.protected_flow import protected_flow
from ...frontend import nodes as n
from ...frontend.program import Program
from ...resolve.access.audiences import audience_of, named_row, named_slot
from ...resolve.access.policies import policies_of
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import FoundSlot


class Audience(NamedTuple):
    """An `AudienceSpec` before its `value` is lowered. That may be an argument of the call."""

    kind: str
    slot: FoundSlot | None = None
    value: n.Expr | None = None


def audiences_at(
    program: Program, body: Body, node: n.Node | None, name: str, args: Sequence[n.Expr]
) -> list[Audience]:
    """Return the audiences that a statement or the builtin `name` has, or that are inferred."""
    if node is None or body.is_test or not policies_of(program):
        return []
    flow = protected_flow(program)
    row = flow.subject_of(flow.jobs[id(node)]) if id(node) in flow.jobs else None
    if named := audience_of(node):
        if name == "later" and row and named[0].kind in (CALLER, PUBLIC):
            return [_about(program, named[0].kind, row[0], args[args.index(row[1])])]
        return [_named(program, body, audience) for audience in named]
    if name in ("later", "progress"):
        kind = PROTECTED if flow.is_protected(body) else UNPROTECTED
        return [_about(program, kind, row[0], args[args.index(row[1])]) if row else Audience(kind)]
    if id(node) in flow.with_earlier_data:
        is_single = len(args) == 1 + (name == "publish")
        slot = flow.slot_of_parameter(body, args[-1]) if is_single else None
        return [_about(program, EARLIER_DATA, slot, args[-1]) if slot else Audience(EARLIER_DATA)]
    return [Audience(EARLIER_KEYS)] if id(node) in flow.with_earlier_keys else []


def _named(program: Program, body: Body, audience: n.Audience) -> Audience:
    if row := named_row(program, body, audience):
        return Audience(audience.kind, *row)
    kind = VALUE if audience.slot else audience.kind
    return Audience(kind, named_slot(program, body, audience), audience.value)


def _about(program: Program, kind: str, slot: n.Slot, value: n.Expr) -> Audience:
    cell = next(policy.body.cell for policy in policies_of(program) if policy.slot is slot)
    return Audience(kind, (cell, slot), value)
