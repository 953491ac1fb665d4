"""Checks numbered migrations. Their types are checked like those of any handler."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.editions import LATEST
from ...frontend.migrations import conversions_of
from ...frontend.printer import type_text
from ...frontend.program import LIVE_KINDS, Program, sections, slots_of
from ...manifest import Manifest
from ...resolve.bodies import Body, handler_body
from ...resolve.scale_settings import consistency_of, is_replicated, scale_of
from ...resolve.stored_names import stored_names
from ..context import CheckContext, error
from .slot_properties import implied_properties

_IS_LOG = "the records of a List cannot be rewritten"


def migration_errors(program: Program, manifest: Manifest) -> tuple[Diagnostic, ...]:
    """Return the errors that keep a program from running."""
    return tuple(check_migrations(CheckContext(program, manifest)))


def check_migrations(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the migrations of each cell."""
    for cell in context.program.all_cells:
        migrations = sections(cell, n.Migration)
        if not migrations:
            continue
        yield from _unsupported(cell, migrations[0], context)
        expected = max(1, migrations[0].number)
        for migration in migrations:
            if migration.number != expected:
                message = f"migration {migration.number} of cell '{cell.name}' is out of sequence"
                yield _error("E391", message, migration, f"number it {expected}")
            expected = migration.number + 1
            yield from _steps(cell, migration, context)
        for _, step, handler in conversions_of(cell):
            yield from _impure(step, handler_body(cell, handler), context)


def _error(code: str, message: str, node: n.Node, fix: str) -> Diagnostic:
    return error(code, "other", message, node, fix)


def _unsupported(cell: n.Cell, first: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    level = consistency_of(cell)
    if cell.kind not in LIVE_KINDS:
        message = f"a `cell {cell.kind}` cannot have migrations"
        yield _error("E390", message, first, "move it into the cell that has the slot")
    elif level not in (None, "strong"):
        message = (
            f"cell '{cell.name}' cannot have migrations with `consistency: {level}`: a replica"
            " could accept an old row after its conversion"
        )
        fix = "add a slot with the new type, and let the handlers fall back to the old one"
        yield _error("E390", message, first, fix)
    elif context.program.edition is None:
        fix = f'add `edition = "{LATEST}"` to [package] in soma.toml, and deploy that first'
        yield _error("E390", "migrations need an edition", first, fix)


def _steps(cell: n.Cell, migration: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    own = [(step, handler) for one, step, handler in conversions_of(cell) if one is migration]
    old_types = {step.source: handler.params[0].type for step, handler in reversed(own)}
    targets: set[str] = set()
    for step, handler in own:
        for name in dict.fromkeys((step.source, step.target)):
            if problem := _slot_problem(cell, name, context):
                fix = "convert a persistent Map of this cell, or remove a migration that has run"
                if problem == _IS_LOG:
                    fix = "give new fields a default, or `append` to a new slot and `drop` this one"
                yield _error("E392", f"cannot convert '{name}': {problem}", step, fix)
        if step.target in targets or (step.target != step.source and step.target in old_types):
            message = f"migration {migration.number} converts rows of '{step.target}' twice"
            yield _error("E392", message, step, "move one conversion into the next migration")
        targets.add(step.target)
        slots = slots_of(cell)
        keys = [slots[one].type.args[:1] for one in (step.source, step.target) if one in slots]
        if keys[1:] and keys[0] != keys[1]:
            message = f"'{step.source}' and '{step.target}' have different types of keys"
            yield _error("E392", message, step, "give them the same type: a row keeps its key")
        old = type_text(old_types[step.source])
        if len(handler.params) > 2 or type_text(handler.params[0].type) != old:
            message = f"a conversion of '{step.source}' takes the old row, and optionally its key"
            yield _error("E392", message, step, f"write `convert {step.source}(row: {old})`")
    for drop in migration.steps:
        if isinstance(drop, n.Drop) and (user := _user_of(drop, cell, context.program)):
            message = f"cannot drop '{drop.name}': {user}"
            yield _error("E392", message, drop, "remove the slot from `memory`, or the `drop`")


def _user_of(drop: n.Drop, cell: n.Cell, program: Program) -> str:
    """Say which slot of the program has the name that a migration drops, if any has."""
    if drop.name in slots_of(cell):
        return f"cell '{cell.name}' still declares it"
    names = stored_names(program)
    for owner in program.all_cells:
        for slot in slots_of(owner).values():
            if names.of(owner, slot) == f"{names.path(cell)}.{drop.name}":
                return f"slot '{slot.name}' of cell '{owner.name}' is stored under that name"
    return ""


def _slot_problem(cell: n.Cell, name: str, context: CheckContext) -> str | None:
    slot = slots_of(cell).get(name)
    if slot is None:
        return f"cell '{cell.name}' has no such slot"
    names = (*(p.name for p in slot.properties), *implied_properties(slot, context.properties))
    if slot.type.name != "Map":
        return _IS_LOG if slot.type.name == "List" else "it is not a Map"
    if "persistent" not in names:
        return "it is not persistent"
    return "it is local" if scale_of(cell) is not None and not is_replicated(cell, names) else None


def _impure(step: n.Conversion, body: Body, context: CheckContext) -> Iterator[Diagnostic]:
    for one, _ in context.effects.reached(body, Effect.IMPURE):
        what = "calls Python" if one.effects & Effect.PYTHON else f"calls '{one.name}'"
        if one.slot is not None:
            what = f"uses slot '{one.slot[1].name}'"
        elif one.effects & Effect.STATEMENT:
            what = f"uses `{one.name}`"
        yield _error(
            "E393",
            f"the conversion of '{step.source}' {what}, but it must give the same row each time",
            one.node,
            "compute the new row from the old row and its key alone",
        )
