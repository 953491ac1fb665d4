"""Composes the text of one migration file: its snapshots and its steps. No I/O."""

import re
from collections.abc import Iterable, Mapping
from itertools import count

from somart.core.model.stored_types import StoredTypes, TypeName

from ..check.storage.snapshots import Parameters
from ..formatter import format_text
from ..frontend.linking.migration_files import HOLE
from .conversion_source import Added, ConversionSource, may_come_from, todo
from .type_source import TypeSource

_LINES = "\n"
_NO_STATE = "CHOOSE"


class _Snapshots:
    """The types that a file uses. A changed one is `OldX` before and `X` after.

    `written` has the names in the source of the old types that come from another file.
    """

    def __init__(self, old: StoredTypes, new: StoredTypes, written: Mapping[str, str]) -> None:
        self._written = written
        self._old_names: dict[str, str] = {}
        self._new_names: list[str] = []
        self._shared: set[str] = set()
        self.before = TypeSource(old, self._old_name, _LINES)
        self.after = TypeSource(new, self._new_name, _LINES)
        self.added: Added = {}

    def _new_name(self, name: str) -> str:
        if name not in self._new_names:
            self._new_names.append(name)
        return name

    def _old_name(self, name: str) -> str:
        old, new = self.before.types, self.after.types
        inside = {inner.name for inner in old.reachable(TypeName(name)) if old.parts(inner.name)}
        if all(map(self._is_unchanged, inside)):
            self._shared.update(map(self._as_written, inside))
            return self._new_name(self._as_written(name))
        if name not in self._old_names:
            names = (f"Old{self._as_written(name)}{at if at > 1 else ''}" for at in count(1))
            taken = self._old_names.values()
            self._old_names[name] = next(x for x in names if x not in taken and not new.parts(x))
        return self._old_names[name]

    def _as_written(self, name: str) -> str:
        return self._written.get(name, name)

    def _is_unchanged(self, name: str) -> bool:
        """Return whether a type has at most gained fields that rows may lack."""
        old, new, written = self.before.types, self.after.types, self._as_written(name)
        before, after = TypeSource(old, self._as_written, _LINES), TypeSource(new, str, _LINES)
        if name in old.records and written in new.records:
            known = {field.stored for field in old.records[name].fields}
            fields = (
                f for f in new.parts(written)[0].fields if f.stored in known or not f.may_be_missing
            )
            return before.declaration(name) == after.record(written, after.fields(written, fields))
        return bool(new.parts(written)) and before.declaration(name) == after.declaration(written)

    def declarations(self) -> dict[str, list[str]]:
        """Return the declarations of all types that have been named, under their headings."""
        before: list[str] = []
        while len(before) < len(self._old_names):  # a declaration names further types
            before.append(self._old_declaration([*self._old_names][len(before)]))
        # A copy of the built-in `File` would be a plain record, which holds the content itself.
        declared = (x for x in self._new_names if not self.after.types.options(x).is_file)
        after = {name: self.after.declaration(name) for name in declared}  # it grows too
        return {
            "Before": before,
            "After": [text for name, text in after.items() if name not in self._shared],
            "Before and after": [text for name, text in after.items() if name in self._shared],
        }

    def _old_declaration(self, name: str) -> str:
        if name not in self.added:
            return self.before.declaration(name)
        fields = self.before.fields(name, self.before.types.records[name].fields)
        for owner, field in self.added[name].values():
            fields.append(f"{self.after.fields(owner, [field])[0]} // new; stored rows lack it")
        return self.before.record(name, fields)


class MigrationFile:
    """The migration `number` of the cell that is stored as `cell`. Steps take stored names."""

    def __init__(
        self,
        cell: str,
        number: int,
        old: StoredTypes,
        new: StoredTypes,
        written: Mapping[str, str],
        is_from_data: bool,
    ) -> None:
        self.cell = cell
        self.number = number
        self.reasons: list[str] = []
        self._types = _Snapshots(old, new, written)
        self._is_from_data = is_from_data
        self._questions: list[str] = []
        self._uses: dict[str, str] = {}
        self._backfills: dict[str, list[str]] = {}
        self._steps: list[str] = []
        self._helpers: dict[str, str] = {}
        self._arguments: list[str] = []

    @property
    def name(self) -> str:
        """A file name after the first step, so that two branches rarely choose the same."""
        steps = [*self._steps, *(f"backfill {slot}" for slot in self._backfills)]
        first = next(step for step in steps if not step.startswith(HOLE))
        words = re.findall("[A-Z]?[a-z0-9]+|[A-Z]+", self.cell)
        subject = re.split(r"[({\[]", first)[0].split()
        return "_".join([*words, f"{self.number:03}", *subject]).lower() + ".cell"

    def _conversion(self, is_revert: bool = False) -> ConversionSource:
        sides = (self._types.before, self._types.after)[:: -1 if is_revert else 1]
        return ConversionSource(
            sides[0], sides[1], self._types.added, self._helpers, is_revert, self._is_from_data
        )

    def _add(self, head: str, body: str) -> None:
        self._steps.append(f"{head} {{\n{body}\n}}")

    def convert(self, slot: str, old: TypeName, new: TypeName, may_roll: bool) -> None:
        """Add the conversion of a slot's rows, and its way back if that is needed and known."""
        before, after = self._types.before.type(old), self._types.after.type(new)
        forth, what = self._conversion(), f"a row of '{slot}'"
        body = forth.hole(what) if before == after else forth.value("old", old, new, what)
        self._add(f"convert {slot}(old: {before}) -> {after}", body)
        self._helpers |= forth.helpers
        if may_roll and not (forth.is_copy or forth.holes):
            back = self._conversion(is_revert=True)
            body = back.value("new", new, old, what)
            if not back.holes:
                self._add(f"revert {slot}(new: {after})", body)
                self._helpers |= back.helpers

    def split(
        self, slot: str, old: TypeName, target: str, new: TypeName, fields: list[str]
    ) -> None:
        """Add a conversion into a new slot, to which some removed fields may have moved."""
        before, after = self._types.before.type(old), self._types.after.type(new)
        origin = ", ".join(f"old.{name}" for name in fields)
        body = todo(f"the row of '{target}', from {origin}; delete this step if it starts empty")
        self._add(f"convert {slot}(old: {before}) into {target} -> {after}", body)

    def convert_keys(self, slot: str, old: TypeName, new: TypeName) -> None:
        before = "List" if old.args else self._types.before.type(old)
        body = self._conversion().value("key", old, new, f"the key of '{slot}'")
        if old.args or body == "key":
            body = todo(f"the key of '{slot}' as {new}")
        self._add(f"convert keys {slot}(key: {before}) -> {self._types.after.type(new)}", body)

    def convert_jobs(self, handler: str, old: Parameters, new: Parameters) -> None:
        """Add the conversion of jobs. Its result lacks the new parameters that may be omitted."""
        before, after, forth = self._types.before, self._types.after, self._conversion()
        lost, values = [name for name in old.types if name not in new.types], {}
        for name, declared in new.types.items():
            what = f"parameter '{name}' of '{handler}'"
            if name in old.types:
                values[name] = forth.value(name, old.types[name], declared, what)
            elif lost or name not in new.optional:
                values[name] = todo(f"the new {what}, of type {declared}{may_come_from(lost)}")
        record = f"{handler.title().replace('_', '')}Arguments"
        fields = ", ".join(f"{name}: {after.type(new.types[name])}" for name in values)
        self._arguments += [f"cell type {record} {{ {fields} }}"] if fields else []
        params = ", ".join(f"{name}: {before.type(kind)}" for name, kind in old.types.items())
        body = f"{{ {', '.join(f'{name}: {value}' for name, value in values.items())} }}"
        self._add(f"convert jobs {handler}({params}) -> {record if fields else 'Map'}", body)
        self._helpers |= forth.helpers

    def convert_states(self, machine: str, states: Iterable[str]) -> None:
        """Add moves that lead nowhere yet. `check` rejects them as long as the `todo` is there."""
        self._steps.append(todo(f"replace each `{_NO_STATE}` by a state, and delete this line"))
        self._add(f"convert state {machine}", _LINES.join(f"{x} -> {_NO_STATE}" for x in states))

    def use(self, slot: str, declared: TypeName, is_old: bool, after: int | None) -> None:
        """Declare a slot for backfills. One of another cell is seen `after` a migration of that."""
        types = self._types.before if is_old else self._types.after
        order = "" if after is None else f" [after {after}]"
        self._uses[slot] = f"use {slot}: {types.type(declared)}{order}"

    def backfill(self, slot: str, task: str) -> None:
        """Add a `todo` to the backfill that goes through a slot."""
        self._backfills.setdefault(slot, []).append(todo(task))

    def confirm(self, removal: str, alternative: str) -> None:
        """Add a `todo` that the user deletes to confirm a removal."""
        self._questions.append(todo(f"delete this line to delete {removal}, or else {alternative}"))

    def drop(self, name: str, is_encrypted: bool, kind: str = "") -> None:
        """Add the `drop` of a slot, or of the `kind` "machine" or "workflow"."""
        properties = ", ".join(filter(None, [kind, "encrypted" if is_encrypted else ""]))
        self._steps.append(f"drop {name} [{properties}]" if properties else f"drop {name}")

    def text(self) -> str:
        """Return the formatted source."""
        groups = self._types.declarations()
        groups["After"] += self._arguments
        header = ["// Written by `soma migrate --write`. Do not edit it once it has run."]
        header += (f"// * {reason}" for reason in dict.fromkeys(self.reasons))
        parts = [_LINES.join(header)]
        parts += (f"// {title}\n\n" + "\n\n".join(own) for title, own in groups.items() if own)
        backfills = [*self._uses.values()]
        for slot, tasks in self._backfills.items():
            backfills.append(f"backfill (key, row) in {slot} {{\n{_LINES.join(tasks)}\n}}")
        steps = _LINES.join([*self._questions, *backfills, *self._steps, *self._helpers.values()])
        text = "\n\n".join([*parts, f"migrate {self.number} of {self.cell} {{\n{steps}\n}}\n"])
        return format_text(text).text or text
