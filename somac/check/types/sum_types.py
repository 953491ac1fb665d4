"""Checks of sum types: duplicate variants, non-exhaustive matches and typed state machines."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import sections
from ...resolve.code.bodies import handler_bodies
from ..context import CheckContext, error


def variants_by_type(context: CheckContext) -> dict[str, list[str]]:
    """Return the variant names of each sum type, in declaration order."""
    return {name: list(variants) for name, variants in context.program.sums.items()}


def check_sum_types(context: CheckContext) -> Iterator[Diagnostic]:
    """Report duplicate variants, then non-exhaustive matches, then state machine errors."""
    types = variants_by_type(context)
    if types:
        for cell in context.program.live:
            for handler in sections(cell, n.Handler):
                for node in context.nodes(handler):
                    if isinstance(node, n.Match):
                        yield from _exhaustive(node, context, types)
    for cell in context.program.live:
        for machine in sections(cell, n.Machine):
            if machine.type is not None:
                yield from _machine(cell, machine, machine.type, context, types)


def _exhaustive(
    match: n.Match, context: CheckContext, types: dict[str, list[str]]
) -> Iterator[Diagnostic]:
    covered: set[str] = set()
    owners: set[str | None] = set()
    for arm in match.arms:
        if arm.guard is not None:
            return
        for pattern in arm.patterns:
            if not isinstance(pattern, n.VariantPattern):
                return
            info = context.program.variants.get(pattern.name)
            owners.add(pattern.type_name or (info.type_name if info else None))
            covered.add(info.decl.name if info else pattern.name)
    owner = owners.pop() if len(owners) == 1 else None
    if owner is None or owner not in types:
        return
    missing = [f"`{v}`" for v in dict.fromkeys(types[owner]) if v not in covered]
    if missing:
        word = "variant" if len(missing) == 1 else "variants"
        yield error(
            "E181",
            "other",
            f"non-exhaustive match on '{owner}': missing {word} {', '.join(missing)}",
            match,
            f"add an arm for {', '.join(missing)} of '{owner}', or `_ -> …`",
        )


def _machine(
    cell: n.Cell,
    machine: n.Machine,
    type_name: str,
    context: CheckContext,
    types: dict[str, list[str]],
) -> Iterator[Diagnostic]:
    names = types.get(type_name)
    if names is None:
        near = nearest(type_name, types)
        remedy = f"write `state {machine.name}: {near}`" if near else "declare it"
        message = f"state machine '{machine.name}' annotated with unknown type '{type_name}'"
        fix = f"{remedy}, or `cell type {type_name} {{ variants {{ … }} }}`"
        yield error("E182", "other", message, machine, fix)
        return
    fix = f"add the state to `cell type {type_name}`, or use one of {', '.join(names)}"
    if machine.initial not in names:
        message = (
            f"state '{machine.initial}' is not a variant of '{type_name}'"
            f" (declared variants: {', '.join(names)})"
        )
        yield error("E183", "other", message, machine, fix)
    for transition in machine.transitions:
        for role, state in (("source", transition.source), ("target", transition.target)):
            if state not in names and state != "*":
                message = f"transition {role} '{state}' is not a variant of '{type_name}'"
                yield error("E183", "other", message, transition, fix)
    others = {*states(m) for m in sections(cell, n.Machine) if m is not machine}
    for handler in handler_bodies(cell):
        for state, node, _ in context.resolution.target_states(handler):
            if state not in names and state not in others:
                message = (
                    f"handler '{handler.name}' transitions to '{state}',"
                    f" which is not a variant of '{type_name}'"
                )
                yield error("E183", "other", message, node, fix)


def states(machine: n.Machine) -> set[str]:
    """Return all states of a state machine."""
    names = {machine.initial}
    for transition in machine.transitions:
        names |= {transition.source, transition.target}
    return names - {"*"}
