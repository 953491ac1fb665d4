"""Checks that what a migration file leaves is read correctly by what follows it.

A start does not compare the stored rows of a converted slot with the program, so nothing else
would notice an incompatible edit before an old backup is restored.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from typing import NamedTuple

from somart.core.model.stored_types import TypeName, parse_type
from somart.core.schema import type_changes as t
from somart.core.schema.difference import Impact
from somart.core.schema.source_edits import Rename, source_of

from ...frontend import nodes as n
from ...frontend.declarations.migrations import conversions_of, next_conversion, signature_name
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, handlers_of, slots_of
from ...resolve.stored.runtime_types import runtime_type
from ...resolve.stored.stored_forms import stored_types
from ..context import error


def misreadings(
    changes: t.TypeChanges, old: TypeName, new: TypeName, is_complete: bool = True
) -> list[t.TypeChange]:
    """Return the changes of a type that need a conversion.

    A value that a conversion has written `is_complete`, so it depends on no default.
    """
    harmless = [Impact.RENAMED_RECORD, Impact.WIDER_TYPE, Impact.NEW_CONSTRAINT]
    if is_complete:
        harmless.append(Impact.CHANGED_DEFAULT)
    every = changes.between(old, new, t.retyped("", old, new))
    return [change for change in every if change.impact not in harmless and not change.is_legacy]


def key_misreadings(changes: t.TypeChanges, old: TypeName, new: TypeName) -> list[t.TypeChange]:
    """Return the changes of a key's type that need a conversion. `List` stands for any tuple."""
    before, after = old.args or (old,), new.args or (new,)
    if new.name == "Any" or ({old.name, new.name} <= {"", "List"} and old.name != new.name):
        return []
    if len(before) != len(after):
        return [t.retyped("", old, new)]
    pairs = zip(before, after, strict=True)
    return [*misreadings(changes, *pair) for pair in pairs]


class Parameters(NamedTuple):
    """The parameters of a job's handler, and the names of those that a job may omit."""

    types: Mapping[str, TypeName]
    optional: Container[str]


def parameters_of(handler: n.Handler) -> Parameters:
    types = {param.name: parse_type(runtime_type(param.type)) for param in handler.params}
    return Parameters(types, [param.name for param in handler.params if param.may_be_missing])


def argument_sources(old: Parameters, new: Parameters) -> dict[str, str]:
    """Return the old parameter for each new one: by name, and for a renamed one by position."""
    pairs = zip(new.types, old.types, strict=False)
    renamed = {now: was for now, was in pairs if now not in old.types and was not in new.types}
    return renamed | {name: name for name in new.types if name in old.types}


def job_misreadings(
    changes: t.TypeChanges, old: Parameters, new: Parameters
) -> Iterator[t.TypeChange]:
    """Yield the changes of a handler's parameters that need a conversion of its jobs."""
    sources = argument_sources(old, new)
    has_new_parameter = len(new.types) > len(old.types)
    for name, declared in new.types.items():
        if name in sources:
            for change in misreadings(changes, old.types[sources[name]], declared):
                if has_new_parameter or not change.is_dropped_on_read:
                    yield change
        elif name not in new.optional:
            yield t.TypeChange(f"parameter '{name}' is new, and has no default")
    removed = (name for name in old.types if name not in sources.values())
    yield from (t.TypeChange(f"parameter '{name}' was removed") for name in removed)


def result_of(step: n.Conversion) -> TypeName | None:
    """Return the type that a conversion in a file stores. With `into`, `()` stores nothing."""
    if step.result is None:
        return None
    result = parse_type(runtime_type(step.result))
    return result if step.source == step.target else result._replace(optional=False)


def snapshot_errors(cell: n.Cell, program: Program) -> Iterator[Diagnostic]:
    """Report each conversion in a file whose result the next one or the program would misread."""
    changes = t.TypeChanges(stored_types(program), stored_types(program))
    for migration, step, _ in conversions_of(cell):
        following = next_conversion(cell, step.kind, step.target, migration.number)
        members = handlers_of(cell) if step.kind == "jobs" else slots_of(cell)
        if migration.cell and (reader := following or members.get(step.target)):
            since = (
                f"'{step.target}' has changed since migration {migration.number} of '{cell.name}'"
            )
            for change in _misread(changes, cell, step, reader):
                fix = _fix(change, is_migration=following is not None)
                yield error("E395", "other", f"{since}: {change.text}", reader, fix)


def _misread(
    changes: t.TypeChanges, cell: n.Cell, step: n.Conversion, reader: n.Handler | n.Slot
) -> Iterable[t.TypeChange]:
    if isinstance(reader, n.Slot):
        slot = parse_type(runtime_type(reader.type))
        declared = slot.key if step.kind == "keys" else slot.row
    elif step.kind == "jobs":
        signature = handlers_of(cell)[signature_name(step)]
        return job_misreadings(changes, parameters_of(signature), parameters_of(reader))
    else:
        declared = parse_type(runtime_type(reader.params[0].type))
    compare = key_misreadings if step.kind == "keys" else misreadings
    return compare(changes, result, declared) if (result := result_of(step)) else ()


def _fix(change: t.TypeChange, is_migration: bool) -> str:
    if is_migration:
        return "if this migration has not run, delete it and run `soma migrate --write` again"
    renaming = f"write `{source_of(change.fix)}`, or " if isinstance(change.fix, Rename) else ""
    return f"{renaming}run `soma migrate --write`"
