"""Checks numbered migrations. Their types are checked like those of any handler."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import takewhile

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.migrations import conversions_of, next_conversion, steps_of
from ...frontend.declarations.settings import setting_read
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.linking.migration_files import as_written
from ...frontend.program import Program, handlers_of, sections, slots_of
from ...frontend.syntax.printer import type_text
from ...manifest import Manifest
from ...resolve.annotations.job_conversions import is_converted_on_read
from ...resolve.annotations.scale_settings import consistency_of, scale_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.bodies import Body, handler_body
from ...resolve.stored.copied_fields import irreversible_slots
from ...resolve.stored.stored_names import MACHINE, stored_names
from ..context import CheckContext, diagnose, error
lazy from .backfills import backfill_errors
lazy from .snapshots import snapshot_errors

_Rule = Callable[[n.Cell, n.Migration, CheckContext], Iterator[Diagnostic]]


def migration_errors(program: Program, manifest: Manifest) -> tuple[Diagnostic, ...]:
    """Return the errors that keep a program from running."""
    diagnostics = check_migrations(CheckContext(program, manifest))
    errors = (diagnostic for diagnostic in diagnostics if diagnostic.severity is Severity.ERROR)
    return tuple(with_written_names(program, error) for error in errors)


def with_written_names(program: Program, diagnostic: Diagnostic) -> Diagnostic:
    """Return a diagnostic that calls the declarations of migration files as they are written."""
    if not program.migration_files:
        return diagnostic
    fix = diagnostic.fix and as_written(diagnostic.fix)
    return replace(diagnostic, message=as_written(diagnostic.message), fix=fix)


def check_migrations(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the migrations of each cell."""
    for cell in context.program.all_cells:
        migrations = sections(cell, n.Migration)
        if not migrations:
            continue
        yield from _unsupported(cell, migrations[0], context)
        rules: list[_Rule] = [_sequence, _holes]
        if context.program.source not in context.program.migration_files:  # else it has no slots
            rules += [_moved, _slots, _rows, _other_functions, _states, _hold, _backfills]
        for migration in migrations:
            for rule in rules:
                yield from rule(cell, migration, context)
        has_order = len({migration.number for migration in migrations}) == len(migrations)
        if has_order and any(migration.cell for migration in migrations):
            yield from snapshot_errors(cell, context.program)
        for _, step, handler in conversions_of(cell):
            yield from _impure(step, handler_body(cell, handler), context)
        for runs in (x for x in _steps_from(cell, 0) if isinstance(x, n.RunConversion)):
            step = n.Conversion(runs.workflow, runs.workflow, None, span=runs.span)
            yield from _impure(step, handler_body(cell, handlers_of(cell)[runs.handler]), context)


def _error(code: str, message: str, node: n.Node, fix: str) -> Diagnostic:
    return error(code, "other", message, node, fix)


def _sequence(cell: n.Cell, migration: n.Migration, _context: CheckContext) -> Iterator[Diagnostic]:
    """Report a wrong number or place. No fix renumbers a migration that may have run."""
    every, number = sections(cell, n.Migration), migration.number
    above = list(takewhile(lambda other: other is not migration, every))
    previous = max((other.number for other in every if other.number < number), default=number - 1)
    problem = "is out of sequence"
    if first := next((other for other in above if other.number == number), None):
        problem = f"is also declared at {first.span.source.path}:{first.span.line}"
        fix = "keep the one that has run, and put the other one last"
        if first.cell or migration.cell:
            fix = "keep the one that has run; delete the other and run `soma migrate --write`"
        if first.backfills or migration.backfills:
            fix += "; for a backfill, add `--backfill` and copy its code"
    elif later := [other.number for other in above if other.number > number]:
        fix = f"move it above migration {min(later)}"
    elif number != (expected := max(1, previous + 1)):
        fix = f"number it {expected}"
        if migration.cell:
            fix = f"restore the file of migration {number - 1}, or {fix}"
    else:
        return
    yield _error("E391", f"migration {number} of cell '{cell.name}' {problem}", migration, fix)


def _holes(cell: n.Cell, migration: n.Migration, _context: CheckContext) -> Iterator[Diagnostic]:
    for hole in migration.holes:
        message = f"migration {migration.number} of '{cell.name}' is unfinished: {hole.text}"
        yield _error("E396", message, hole, "replace this `todo`")


def _backfills(cell: n.Cell, migration: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    if migration.backfills:
        slot_problem = partial(_slot_problem, has_key=True, context=context)
        yield from backfill_errors(cell, migration, context, slot_problem)


def _moved(cell: n.Cell, migration: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    """Report the steps of a file whose subject is now in another cell, and so has another fence."""
    names, program = stored_names(context.program), context.program
    if not migration.cell:
        return
    for step in migration.steps:
        kind: type[n.Slot | n.Handler | n.Machine]
        if isinstance(step, n.StateConversion):
            kind, name = n.Machine, MACHINE + step.machine
        elif isinstance(step, n.Conversion):
            kind, name = n.Handler if step.kind == "jobs" else n.Slot, step.target
        else:
            continue
        for other in (other for other in program.all_cells if other is not cell):
            members = (*slots_of(other).values(), *other.sections)
            stored = (names.of(other, part) for part in members if isinstance(part, kind))
            if f"{names.path(cell)}.{name}" in stored:
                message = f"what this step converts has moved to cell '{other.name}'"
                fix = "empty this migration and the earlier ones, once they have run everywhere"
                yield _error("E392", message, step, fix)


def _unsupported(cell: n.Cell, first: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    level = consistency_of(cell)
    if cell.kind != "cell":
        message = f"a `cell {cell.kind}` cannot have migrations"
        yield _error("E390", message, first, "move it into the cell that has the slot")
    elif level not in (None, "strong"):
        message = (
            f"cell '{cell.name}' cannot have migrations with `consistency: {level}`: a replica"
            " could accept an old row after its conversion"
        )
        fix = "add a slot with the new type, and let the handlers fall back to the old one"
        yield _error("E390", message, first, fix)


def _slots(cell: n.Cell, migration: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    dropped = {x.stored for x in _steps_from(cell, migration.number) if isinstance(x, n.Drop)}
    for step, handler in (*steps_of(cell, migration, "rows"), *steps_of(cell, migration, "keys")):
        has_key = step.kind == "keys" or step.source != step.target or len(handler.params) > 1
        for name in dict.fromkeys((step.source, step.target)):
            if name not in dropped and (problem := _slot_problem(cell, name, has_key, context)):
                fix = "convert a persistent slot of this cell, or one that a later `drop` names"
                if migration.cell and name not in slots_of(cell):
                    fix = f"write `was {name}` if it was renamed, or run `soma migrate --write`"
                yield _error("E392", f"cannot convert '{name}': {problem}", step, fix)
    for drop in migration.steps:
        if isinstance(drop, n.Drop) and "." in drop.name:
            message = f"cannot drop '{drop.name}': it is not a slot of cell '{cell.name}'"
            yield _error("E392", message, drop, "drop it in a migration of its own cell")
        elif isinstance(drop, n.Drop) and (user := _user_of(drop, cell, context.program)):
            message = f"cannot drop '{drop.name}': {user}"
            fix = "remove the slot from `memory`, or the `drop`"
            if migration.cell or drop.kind != "slot":
                renaming = f"give the {drop.kind} another name"
                fix = f"{renaming}, or delete this migration if it has run nowhere"
            yield _error("E392", message, drop, fix)


def _steps_from(cell: n.Cell, number: int) -> list[n.Node]:
    """Return the steps of the migration with a number, and of the later ones."""
    return [*one.steps for one in sections(cell, n.Migration) if one.number >= number]


def _rows(cell: n.Cell, migration: n.Migration, _context: CheckContext) -> Iterator[Diagnostic]:
    own = steps_of(cell, migration, "rows")
    old_types = {step.source: handler.params[0].type for step, handler in reversed(own)}
    targets: set[str] = set()
    for step, handler in own:
        if step.target in targets or (step.target != step.source and step.target in old_types):
            message = f"migration {migration.number} converts rows of '{step.target}' twice"
            yield _error("E392", message, step, "move one conversion into the next migration")
        targets.add(step.target)
        slots = slots_of(cell)
        keys = [
            slots[one].type.args[:-1]
            for one in (step.source, step.target)
            if one in slots and not next_conversion(cell, "keys", one, migration.number - 1)
        ]
        if keys[1:] and all(keys) and keys[0] != keys[1]:
            message = f"'{step.source}' and '{step.target}' have different types of keys"
            yield _error("E392", message, step, "give them the same type: a row keeps its key")
        old = type_text(old_types[step.source])
        if len(handler.params) > 2 or type_text(handler.params[0].type) != old:
            message = f"a conversion of '{step.source}' takes the old row, and optionally its key"
            yield _error("E392", message, step, f"write `convert {step.source}(row: {old})`")


def _other_functions(
    cell: n.Cell, migration: n.Migration, _context: CheckContext
) -> Iterator[Diagnostic]:
    for kind in ("revert", "keys", "jobs"):
        seen: set[str] = set()
        for step, handler in steps_of(cell, migration, kind):
            if step.source in seen:
                message = f"migration {migration.number} has this step for '{step.source}' twice"
                yield _error("E392", message, step, "remove one of them")
            elif problem := _function_problem(cell, migration, step, handler):
                yield _error("E392", problem[0], step, problem[1])
            seen.add(step.source)


def _function_problem(
    cell: n.Cell, migration: n.Migration, step: n.Conversion, handler: n.Handler
) -> tuple[str, str] | None:
    """Return the message and the fix for a wrong `revert`, `convert keys` or `convert jobs`."""
    name = step.source
    targets = {one.target for one, _ in steps_of(cell, migration, "rows") if one.source == name}
    if step.kind == "jobs" and not migration.cell and name not in handlers_of(cell):
        fix = "convert jobs in the cell of their handler, or empty a migration that has run"
        return f"cell '{cell.name}' has no handler '{name}'", fix
    if step.kind == "keys" and handler.params[2:]:
        fix = f"write `convert keys {name}(key: String)`"
        return "a conversion of keys takes the old key, and optionally the row", fix
    if step.kind == "revert" and not targets:
        fix = "revert the slot that follows `convert`"
        return f"migration {migration.number} does not convert the rows of '{name}'", fix
    if step.kind == "revert" and sum(one.name not in targets for one in handler.params[1:]) > 1:
        fix = "name each further row after its slot"
        return "`revert` takes the new row, the rows of the slots after `into`, and the key", fix
    return None


def _states(cell: n.Cell, migration: n.Migration, _context: CheckContext) -> Iterator[Diagnostic]:
    machines = {one.name: one for one in sections(cell, n.Machine)}
    later = [s for s in _steps_from(cell, migration.number + 1) if isinstance(s, n.StateConversion)]
    for step in (one for one in migration.steps if isinstance(one, n.StateConversion)):
        if (machine := machines.get(step.machine)) is None:
            if not migration.cell:  # a file outlives its machine
                message = f"cell '{cell.name}' has no state machine '{step.machine}'"
                yield _error("E392", message, step, "use its current name")
            continue
        states = {machine.initial, *(s for t in machine.transitions for s in (t.source, t.target))}
        states.update(old for one in later if one.machine == step.machine for old, _ in one.moves)
        for old, new in step.moves:
            if new not in states:
                message = f"state machine '{step.machine}' has no state '{new}'"
                removed = ", or run `soma migrate --write`" if migration.cell else ""
                yield _error("E392", message, step, f"convert to one of its states{removed}")
            elif old == machine.initial:
                message = f"cannot convert the initial state '{old}', which every unused id has"
                yield _error("E392", message, step, f"make '{new}' the initial state")
            elif dict(step.moves)[old] != new:
                yield _error("E392", f"state '{old}' is converted twice", step, "keep one target")


def _hold(cell: n.Cell, migration: n.Migration, context: CheckContext) -> Iterator[Diagnostic]:
    if not migration.hold:
        return
    lists = {name for name, slot in slots_of(cell).items() if slot.type.name == "List"}
    for step in _steps_from(cell, migration.number):
        is_offline = isinstance(step, n.StateConversion | n.RunConversion)
        if isinstance(step, n.Conversion) and step.kind == "jobs":
            is_offline = not is_converted_on_read(context.program, cell, step)
        elif isinstance(step, n.Conversion):
            is_offline = step.kind == "keys" or step.source in lists
        if is_offline:
            message = (
                f"this step runs before the node serves, but migration {migration.number} is held"
            )
            yield _error("E392", message, step, "remove `[hold]`")
    for slot in irreversible_slots(context.program, cell, migration):
        message = (
            f"migration {migration.number} is held and has no way back, so writes to the converted"
            f" fields of '{slot}' fail"
        )
        yield diagnose("A394", message, migration, f"add `revert {slot}(row: …) {{ … }}`")


def _user_of(drop: n.Drop, cell: n.Cell, program: Program) -> str:
    """Say which slot or state machine has the name that a migration drops, if any has."""
    if drop.stored in slots_of(cell):
        return f"cell '{cell.name}' still declares it"
    names = stored_names(program)
    for owner in program.all_cells:
        members: list[n.Slot | n.Machine] = [*slots_of(owner).values(), *sections(owner, n.Machine)]
        for member in members:
            if names.of(owner, member) == f"{names.path(cell)}.{drop.stored}":
                user = f"{drop.kind} '{member.name}' of cell '{owner.name}'"
                return f"{user} is stored under that name"
    return ""


def _slot_problem(cell: n.Cell, name: str, has_key: bool, context: CheckContext) -> str | None:
    slot = slots_of(cell).get(name)
    if slot is None:
        return f"cell '{cell.name}' has no such slot"
    annotations = slot_annotations(context.program, slot)
    if slot.type.name not in ("Map", "List"):
        return "it is neither a Map nor a List"
    if slot.type.name == "List" and has_key:
        return "the records of a List have no keys"
    if annotations.ephemeral:
        return "it is ephemeral"
    return "it is local" if scale_of(cell) is not None and annotations.is_per_process else None


def _impure(step: n.Conversion, body: Body, context: CheckContext) -> Iterator[Diagnostic]:
    for one, _ in context.effects.reached(body, Effect.IMPURE):
        what = "calls Python" if one.effects & Effect.PYTHON else f"calls '{one.name}'"
        if one.slot is not None:
            what = f"uses slot '{one.slot[1].name}'"
        elif one.effects & Effect.BACKFILL:
            what = "uses a slot"
        elif setting := setting_read(one.node):
            what = f"reads setting '{setting}'"
        elif one.effects & Effect.STATEMENT:
            what = f"uses `{one.name}`"
        yield _error(
            "E393",
            f"the conversion of '{step.source}' {what}, but it must give the same row each time",
            one.node,
            "compute the new row from the old row and its key alone",
        )
