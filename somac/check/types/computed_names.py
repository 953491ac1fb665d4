"""Reports a computed field name, such as a sort column, that can be a name which no field has."""

from collections.abc import Iterator

from somart.core.values.field_names import declared_field

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic
from ...plan.choices import is_listed, string_choices
from ...plan.pipelines import pipelines_of
from ...typecheck.context import quoted
from ...typecheck.findings import ComputedName, Trap
from ..context import CheckContext, diagnose


def check_computed_names(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each computed name that has an unknown field among its choices."""
    computed_names = context.types.facts.computed_names
    if not computed_names:
        return
    code = pipelines_of(context.program).code
    for body in context.bodies:
        for node in context.resolution.nodes(body):
            if (name := computed_names.get(id(node))) is None:
                continue
            choices = string_choices(code, body, node)
            unknown = [value for value in choices.values if not _is_known(name, value)]
            # A test may keep some choices away, but the call is pointless if it keeps all away.
            if not (choices.is_complete and len(unknown) == len(choices.values)):
                unknown = [value for value in unknown if value not in choices.doubtful]
            if unknown:
                yield _warning(context, node, name, unknown)


def without_listed_names(context: CheckContext, lost: list[Trap]) -> list[Trap]:
    """Drop the error that a name is unchecked where the program limits it to a few choices."""
    unchecked = {id(trap.node) for trap in lost if trap.is_unchecked_name}
    if not unchecked:
        return lost
    code = pipelines_of(context.program).code
    listed = {
        id(node)
        for body in context.bodies
        for node in context.resolution.nodes(body)
        if id(node) in unchecked and is_listed(code, body, node)
    }
    return [trap for trap in lost if id(trap.node) not in listed]


def _is_known(name: ComputedName, value: str) -> bool:
    if name.is_measure:
        value, colon, _ = value.rpartition(":")
        if not colon:
            return True  # "count"
    return declared_field(name.builtin, value, name.wire_names) is not None


def _warning(
    context: CheckContext, node: n.Node, name: ComputedName, unknown: list[str]
) -> Diagnostic:
    listed = " or ".join(f'"{value}"' for value in unknown)
    message = (
        f"`{quoted(node)}` can be {listed}, but {name.record} has no such field,"
        f" so `{name.builtin}` fails"
    )
    fields = list(name.wire_names.values())
    if unknown[0] in context.program.variants:
        fix = f'a variant prints as its name: choose with `match … {{ {unknown[0]} -> "…" … }}`'
    elif near := nearest(unknown[0], fields):
        fix = f'write "{near}"'
    else:
        fix = f"use one of its fields: {', '.join(fields)}"
    return diagnose("A500", message, node, fix)
