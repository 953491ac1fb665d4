"""Turns the conversions of a cell's migrations into private handlers (decision 067)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from . import nodes as n
from .program import handlers_of, sections, slots_of


def conversions_of(cell: n.Cell) -> Iterator[tuple[n.Migration, n.Conversion, n.Handler]]:
    """Yield each conversion of a loaded cell with its migration and its handler."""
    handlers = handlers_of(cell)
    for migration in sections(cell, n.Migration):
        for step in migration.steps:
            if isinstance(step, n.Conversion) and step.handler in handlers:
                yield migration, step, handlers[step.handler]


def with_conversion_handlers(cell: n.Cell) -> n.Cell:
    """Return a cell that has a handler for each conversion, which returns the next type."""
    found: list[n.Section] = []
    handlers: list[n.Handler] = []
    for section in cell.sections:
        if isinstance(section, n.Interior):
            section = replace(section, cells=tuple(map(with_conversion_handlers, section.cells)))
        elif isinstance(section, n.Migration):
            steps = [_extracted(cell, section, step, handlers) for step in section.steps]
            section = replace(section, steps=tuple(steps))
        found.append(section)
    return replace(cell, sections=(*found, *handlers))


def _extracted(
    cell: n.Cell, migration: n.Migration, step: n.Conversion | n.Drop, handlers: list[n.Handler]
) -> n.Conversion | n.Drop:
    if isinstance(step, n.Drop) or step.function is None:
        return step
    name = f"_migrate_{migration.number}_{step.target}"
    while name in handlers_of(cell) or any(name == one.name for one in handlers):
        name += "_"
    returns = _type_after(cell, step.target, migration.number)
    if returns is not None and step.target != step.source:
        returns = replace(returns, optional=True)  # `()` adds no row
    handlers.append(replace(step.function, name=name, returns=returns))
    return replace(step, function=None, handler=name)


def _type_after(cell: n.Cell, slot: str, number: int) -> n.TypeRef | None:
    """Return the type of a slot's values between a migration and the next that converts them."""
    for migration in sections(cell, n.Migration):
        for step in migration.steps if migration.number > number else ():
            if isinstance(step, n.Conversion) and step.source == slot and step.function:
                return step.function.params[0].type
    declared = slots_of(cell).get(slot)
    return declared.type.args[-1] if declared and declared.type.args else None
