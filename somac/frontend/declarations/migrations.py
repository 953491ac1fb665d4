"""Turns the conversions of a cell's migrations into private handlers (design/schemas.md)."""

import re
from collections.abc import Iterator
from dataclasses import replace

from somart.core.model.workflow_spec import generated_name

from .. import nodes as n
from ..ast_walk import rewrite
from ..program import handlers_of, sections, slots_of

GENERATED = re.compile(r"_migrate_(\d+)_")
"""Begins the name of a handler that belongs to the migration with that number."""


def conversions_of(cell: n.Cell) -> Iterator[tuple[n.Migration, n.Conversion, n.Handler]]:
    """Yield each conversion of a loaded cell with its migration and its handler."""
    handlers = handlers_of(cell)
    for migration in sections(cell, n.Migration):
        for step in migration.steps:
            if isinstance(step, n.Conversion) and step.handler in handlers:
                yield migration, step, handlers[step.handler]


def steps_of(
    cell: n.Cell, migration: n.Migration, kind: str
) -> list[tuple[n.Conversion, n.Handler]]:
    """Return the conversions of one kind in a migration of a loaded cell, with their handlers."""
    found = conversions_of(cell)
    return [
        (step, handler) for one, step, handler in found if one is migration and step.kind == kind
    ]


def next_conversion(cell: n.Cell, kind: str, source: str, after: int) -> n.Handler | None:
    """Return the first function that converts something after the migration with a number."""
    for migration in sections(cell, n.Migration):
        if migration.number > after:
            for step in migration.steps:
                if isinstance(step, n.Conversion) and (step.kind, step.source) == (kind, source):
                    return step.function or handlers_of(cell)[step.handler]
    return None


def type_after(cell: n.Cell, kind: str, slot: str, number: int) -> n.TypeRef | None:
    """Return the type as which a slot's "rows" or "keys" are next read after a migration."""
    if (following := next_conversion(cell, kind, slot, number)) is not None:
        return following.params[0].type
    declared = slots_of(cell).get(slot)
    if declared is None or not declared.type.args:
        return None
    return declared.type.args[0 if kind == "keys" else -1]


def with_conversion_handlers(cell: n.Cell) -> n.Cell:
    """Return a cell that has a handler for each conversion, which returns the next type."""
    found: list[n.Section] = []
    handlers: list[n.Handler] = []
    for section in cell.sections:
        if isinstance(section, n.Interior):
            section = replace(section, cells=tuple(map(with_conversion_handlers, section.cells)))
        elif isinstance(section, n.Migration):
            steps = [
                (
                    _extracted(cell, section, step, handlers)
                    if isinstance(step, n.Conversion)
                    else _named(section, step)
                )
                for step in section.steps
            ]
            section = replace(section, steps=tuple(steps))
        found.append(section)
    return replace(cell, sections=(*found, *handlers))


def _named(
    migration: n.Migration, step: n.StateConversion | n.RunConversion | n.Drop
) -> n.StateConversion | n.RunConversion | n.Drop:
    """Name the handler that the lowering of a workflow adds for a conversion of its runs."""
    if not isinstance(step, n.RunConversion):
        return step
    role = f"migrate_{migration.number}_{migration.steps.index(step)}"
    return replace(step, handler=generated_name(step.workflow, role))


def _extracted(
    cell: n.Cell, migration: n.Migration, step: n.Conversion, handlers: list[n.Handler]
) -> n.Conversion:
    if step.function is None:
        return step
    name = f"_migrate_{migration.number}_{step.target}"
    if step.kind != "rows":
        name += f"_{step.kind}"
    while name in handlers_of(cell) or any(name == one.name for one in handlers):
        name += "_"
    returns = result_type(cell, step, migration.number)
    handlers.append(replace(step.function, name=name, returns=returns))
    return replace(step, function=None, handler=name)


def result_label(handler: str) -> str:
    """Describe a handler's result for a message, without the generated name of a conversion."""
    if generated := GENERATED.match(handler):
        return f"result of a conversion in migration {generated[1]}"
    return f"result of '{handler}'"


def result_type(cell: n.Cell, step: n.Conversion, number: int) -> n.TypeRef | None:
    """Return the type that the handler of a conversion returns."""
    if step.kind == "revert":
        return type_after(cell, "rows", step.target, number - 1)
    if step.result is not None:
        result: n.TypeRef | None = rewrite(step.result, replace)  # phases tell nodes by identity
    elif step.kind == "jobs":
        return n.TypeRef("Map", span=step.span)
    else:
        result = type_after(cell, step.kind, step.target, number)
    if result is not None and result.name == n.TUPLE:
        return n.TypeRef("List", span=step.span)
    if result is not None and step.target != step.source:
        return replace(result, optional=True)  # `()` adds no row
    return result


def signature_name(step: n.Conversion) -> str:
    """Return the handler that has the parameters which a `convert jobs` with a `result` leaves."""
    return f"{step.handler}_result"
