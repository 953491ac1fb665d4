"""Finds the fields that a stored value loses and gains, at any depth. No I/O."""

from collections.abc import Iterator
from typing import NamedTuple

from somart.core.model.stored_types import StoredRecord, StoredTypes, TypeName, parse_type

from ..check.storage.snapshots import Parameters, parameters_of, result_of
from ..frontend import nodes as n
from ..frontend.declarations.migrations import signature_name, steps_of
from ..frontend.linking.migration_files import as_written
from ..frontend.program import Program, handlers_of
from ..resolve.stored.runtime_types import runtime_type
from ..resolve.stored.stored_forms import stored_types


class Member(NamedTuple):
    """A field, parameter or slot. `owner` is the new record, variant or handler, if it has one.

    A field also has its `name`, and the one under which it is `stored`.
    """

    text: str
    owner: str = ""
    name: str = ""
    stored: str = ""


def is_reshaped(was: StoredRecord, now: StoredRecord) -> bool:
    """Return whether positions no longer identify the components of a tuple variant."""
    return was.is_tuple and now.is_tuple and len(was.fields) != len(now.fields)


def current_field(types: StoredTypes, row: TypeName, name: str) -> str:
    """Return the name of a record's field that has `name`, or else had it before a `was`."""
    fields = types.records[row.name].fields if row.name in types.records else ()
    if any(field.name == name for field in fields):
        return name
    return next((field.name for field in fields if field.stored == name), name)


class FieldChanges:
    """What some values have `lost` and `gained` between two versions of their types."""

    def __init__(self, old: StoredTypes, new: StoredTypes) -> None:
        self._old = old
        self._new = new
        self._seen: set[tuple[str, str]] = set()
        self.lost: list[Member] = []
        self.gained: list[Member] = []

    def of_value(self, old: TypeName, new: TypeName) -> FieldChanges:
        """Add the changes of a value."""
        if old.args and new.args:
            return self.of_value(old.item, new.item)
        if (old.name, new.name) not in self._seen:
            self._seen.add((old.name, new.name))
            if old.name in self._old.records and new.name in self._new.records:
                self._of_parts(self._old.records[old.name], self._new.records[new.name])
            elif old.name in self._old.sums and new.name in self._new.sums:
                variants = {variant.stored: variant for variant in self._new.parts(new.name)}
                for was in self._old.parts(old.name):
                    if was.stored in variants:
                        self._of_parts(was, variants[was.stored])
        return self

    def of_job(self, handler: str, old: Parameters, new: Parameters) -> FieldChanges:
        """Add the changes of a job's arguments."""
        for name in {**old.types, **new.types}:
            if name in old.types and name in new.types:
                self.of_value(old.types[name], new.types[name])
            else:
                changed = self.lost if name in old.types else self.gained
                changed.append(Member(f"parameter '{name}'", handler))
        return self

    def _of_parts(self, was: StoredRecord, now: StoredRecord) -> None:
        owner = as_written(now.name)
        if is_reshaped(was, now):
            changed = self.lost if len(was.fields) > len(now.fields) else self.gained
            changed.append(Member(f"a component of '{owner}'", owner))
            return
        before, after = ({field.stored: field for field in part.fields} for part in (was, now))
        for stored, field in (after | before).items():
            if stored in before and stored in after:
                self.of_value(field.declared, after[stored].declared)
            else:
                changed = self.lost if stored in before else self.gained
                text = f"field '{field.name}' of '{owner}'"
                changed.append(Member(text, owner, field.name, stored))


def removals(program: Program, cell: n.Cell, migration: n.Migration) -> Iterator[str]:
    """Yield each slot, field and parameter that the migration in a file removes."""
    types = stored_types(program)
    for drop in (step for step in migration.steps if isinstance(step, n.Drop)):
        title = f"{drop.kind} '{drop.name}'"
        yield title if drop.kind == "slot" else f"the states and histories of {title}"
    for step, handler in steps_of(cell, migration, "rows"):
        if step.source == step.target and (result := result_of(step)):
            old = parse_type(runtime_type(handler.params[0].type))
            lost = FieldChanges(types, types).of_value(old, result).lost
            yield from (f"{member.text} in slot '{step.source}'" for member in lost)
    for step, handler in steps_of(cell, migration, "jobs"):
        if signature := handlers_of(cell).get(signature_name(step)):
            sides = parameters_of(handler), parameters_of(signature)
            lost = FieldChanges(types, types).of_job(step.source, *sides).lost
            yield from (f"{member.text} in the jobs of '{step.source}'" for member in lost)
