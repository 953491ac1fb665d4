"""Writes the expression that turns a value of one version into that of another. No I/O.

    from  Order { note: String?, lines: List<Line> }    Line { cents: Int }
    to    Order { lines: List<Line> }                   Line { cents: Int, tax: Int }

    { ...without(old, "note"), lines: map(old.lines, item => { ...item, tax: todo("…") }) }

Nothing is guessed: a value that does not follow from the types is a `todo`.
"""

import re
from collections.abc import Callable, Collection, Iterable
from itertools import count

from somart.core.model.stored_types import StoredField, StoredRecord, TypeName

from ..frontend.linking.migration_files import HOLE
from ..frontend.syntax.printer import is_name, quoted
from .field_changes import is_reshaped
from .type_source import TypeSource, string_literal

Added = dict[str, dict[str, tuple[str, StoredField]]]
"""For each old record, the new fields that its rows may lack, by name and with their new record."""


def todo(text: str) -> str:
    """Return a hole with a description."""
    return f"{HOLE}({string_literal(text)})"


def may_come_from(variables: Iterable[str]) -> str:
    """Return the end of a question about a new value, if some old ones have no other use."""
    listed = " or ".join(variables)
    return listed and f"; it may come from {listed}"


class ConversionSource:
    """One conversion, or with `is_revert` its way back.

    The old types also declare the `added` fields, so that rows keep them in their old form.
    `is_copy` says that the conversion only copies fields, and so needs no `revert`.
    `taken` are the names of the file's other helpers.
    """

    def __init__(
        self,
        source: TypeSource,
        target: TypeSource,
        added: Added,
        taken: Collection[str],
        is_revert: bool = False,
        is_from_data: bool = False,
    ) -> None:
        self._source = source
        self._target = target
        self._added = added
        self._taken = taken
        self._is_revert = is_revert
        self._is_from_data = is_from_data
        self._reusable: dict[tuple[str, str], str] = {}
        self.is_copy = True
        self.holes = 0
        self.helpers: dict[str, str] = {}
        """The handlers that the expressions call, by name."""

    def hole(self, text: str) -> str:
        self.holes += 1
        return todo(text)

    def _unfit(self, text: str) -> str:
        """Return the result for a value that the target lacks. Only old rows must all convert."""
        return 'fail(422, "it has no old form")' if self._is_revert else self.hole(text)

    def value(self, expr: str, old: TypeName, new: TypeName, what: str, default: str = "") -> str:
        """Return `expr` as a value of type `new`. `default` replaces `()` if that needs a value."""
        if self._source.type(old) == self._target.type(new):
            return expr
        old_value, new_value = old._replace(optional=False), new._replace(optional=False)
        present = self._present(expr, old_value, new_value, what)
        is_record = old.name in self._source.types.records and not (old.optional or new.optional)
        self.is_copy = self.is_copy and is_record and present != expr
        if not old.optional or present.startswith(HOLE) or (new.optional and present == expr):
            return present
        absent = "()" if new.optional else default or self._unfit(f"{what}, if it is ()")
        if present == expr:
            return f"{expr} ?? {absent}"
        return f"if {expr} == () {{ {absent} }} else {{ {present} }}"

    def _present(self, expr: str, old: TypeName, new: TypeName, what: str) -> str:
        before, after = self._source.types, self._target.types
        if self._is_readable(old, new):
            return expr
        if old.name == new.name == "List":
            item = "item" if "item" not in expr else f"{re.split(r'[^a-z_]', expr)[0]}_item"
            converted = self.value(item, old.item, new.item, f"an item of {what}")
            return expr if converted == item else f"map({expr}, {item} => {converted})"
        if old.name == new.name == "Map" and self._keeps_keys(old.key, new.key):
            return self._call(expr, old, new, lambda: self._map(old, new, what))
        write: Callable[[str, str, str], str]
        if old.name in before.sums and new.name in after.sums:
            write = self._sum
        elif old.name in before.records and new.name in after.records:
            write = self._record
        else:
            return self.hole(f"{what} as {new}, from {expr} of type {self._source.type(old)}")
        inside = (field.declared for part in before.parts(old.name) for field in part.fields)
        if any(inner.name == old.name for kind in inside for inner in before.reachable(kind)):
            return self._call(expr, old, new, lambda: write("old", old.name, new.name))
        return write(expr, old.name, new.name)

    def _is_readable(self, old: TypeName, new: TypeName) -> bool:
        """Return whether each value of one type is also one of the other, constraints aside."""
        before, after = self._source.types, self._target.types
        if new.name == "Any":  # a variant would be stored with the name of its snapshot
            return not any(before.parts(inner.name) for inner in before.reachable(old))
        was, now = (
            side.type(TypeName(kind.name.replace("BigInt", "Int")))
            for side, kind in ((self._source, old), (self._target, new))
        )
        if old.args or new.args:
            pairs = ((old.key, new.key), (old.item, new.item))
            fit = (self._is_readable(a, b) and a.optional <= b.optional for a, b in pairs)
            return was == now and all(fit)
        is_widened = (was, now) == ("Int", "Decimal") or (was in after.formats and now == "String")
        return was == now or is_widened

    def _keeps_keys(self, old: TypeName, new: TypeName) -> bool:
        """Return whether a Map's keys stay valid. One that is a variant is its name."""
        was, now = (
            {(variant.name, variant.stored) for variant in side.types.parts(key.name)}
            for side, key in ((self._source, old), (self._target, new))
        )
        if was and now:
            return was <= now or (self._is_revert and now <= was)
        return self._is_readable(old, new)

    def _call(self, expr: str, old: TypeName, new: TypeName, body: Callable[[], str]) -> str:
        """Return the call of a helper, which a Map and a recursive type need."""
        self.is_copy = False
        old, new = old._replace(constraints=()), new._replace(constraints=())
        before, after = self._source.type(old), self._target.type(new)
        if (name := self._reusable.get((before, after))) is None:
            stem = "_".join(re.findall("[A-Za-z][a-z0-9]*", f"as {after}")).lower()
            names = (f"{stem}_{at}" if at > 1 else stem for at in count(1))
            name = next(x for x in names if x not in self.helpers and x not in self._taken)
            reusable, holes = self._reusable, self.holes
            self._reusable = {**reusable, (before, after): name}  # its body may call it
            self.helpers[name] = ""
            self.helpers[name] = f"on {name}(old: {before}) -> {after} {{\n{body()}\n}}"
            if self.holes > holes:  # what the user writes for one value may not suit another
                self._reusable = reusable
        return f"{name}({expr})"

    def _map(self, old: TypeName, new: TypeName, what: str) -> str:
        item = self.value("entry.value", old.item, new.item, f"a value of {what}")
        return (
            f"let converted: {self._target.type(new._replace(constraints=()))} = {{}}\n"
            f'for entry in old {{ converted = {{ ...converted, "{{entry.key}}": {item} }} }}\n'
            "converted"
        )

    def _record(self, expr: str, old: str, new: str) -> str:
        was, now = self._source.types.records[old], self._target.types.records[new]
        if was.partial or now.partial:
            return self.hole(f"the patch {expr} as {new}")
        values = self._values(was, now, lambda field: f"{expr}.{field.name}", is_record=True)
        kept = {name for name, value in values.items() if value == f"{expr}.{name}"}
        carried = self._added.get(new, {}) if self._is_revert else {}
        names = [field.name for field in was.fields if field.name not in carried]
        removed = ", ".join(quoted(name) for name in names if name not in values)
        base = f"without({expr}, {removed})" if removed else expr
        members = [f"{name}: {value}" for name, value in values.items() if name not in kept]
        return f"{{ {', '.join([f'...{base}', *members])} }}" if members else base

    def _values(
        self,
        was: StoredRecord,
        now: StoredRecord,
        read: Callable[[StoredField], str],
        is_record: bool,
    ) -> dict[str, str]:
        """Return the value of each field of `now`, except those that a record gets by itself."""
        before = {} if is_reshaped(was, now) else {field.stored: field for field in was.fields}
        kept = before.keys() & {field.stored for field in now.fields}
        lost = [field for field in was.fields if field.stored not in kept]
        values = {}
        for field in now.fields:
            what = f"field '{field.name}' of '{now.name}'"
            if (old := before.get(field.stored)) is not None:
                default = self._target.default(field) if field.default else ""
                value = self.value(read(old), old.declared, field.declared, what, default)
                values[field.name] = value
            elif lost or not field.may_be_missing:
                origin = _origin(lost, is_record, self._is_from_data)
                values[field.name] = self.hole(f"the new {what}, of type {field.type}{origin}")
            elif not is_record or any(field.name == other.name for other in was.fields):
                values[field.name], self.is_copy = self._target.default(field), False
            elif not self._is_revert:
                self._added.setdefault(was.name, {})[field.name] = now.name, field
        return values

    def _sum(self, expr: str, old: str, new: str) -> str:
        after = {variant.stored: variant for variant in self._target.types.parts(new)}
        arms = []
        for was in self._source.types.parts(old):
            if (now := after.get(was.stored)) is None:
                result = self._unfit(f"what the removed variant '{was.name}' becomes")
            else:
                values = self._values(was, now, _variable, is_record=False)
                result = self._target.variant(new, now.name) + _payload(now, values)
            names = {field.name: _variable(field) for field in was.fields}
            bound = {key: name if _uses(result, name) else "_" for key, name in names.items()}
            arms.append(f"{self._source.variant(old, was.name)}{_payload(was, bound)} -> {result},")
        return "\n".join([f"match {expr} {{", *arms, "}"])


def _origin(lost: list[StoredField], is_record: bool, is_from_data: bool) -> str:
    """Return the end of a question about a new field, which may have been a lost one."""
    if not is_record:
        return may_come_from(map(_variable, lost))
    names = " or ".join(f"'{field.name}'" for field in lost)
    if is_from_data and any(field.may_be_missing for field in lost):
        return (
            f"; if another branch has added {names}, delete this file and merge that branch, and"
            " if you have renamed it, declare its former name instead"
        )
    notes = " or ".join(f"`[was {field.stored}]`" for field in lost)
    return f"; if it was {names}, declare it {notes} instead" if lost else ""


def _variable(field: StoredField) -> str:
    """Return the variable to which a pattern binds a field."""
    is_usable = is_name(field.name) and field.name[0].islower()
    return field.name if is_usable else f"part_{field.name}"


def _uses(expr: str, variable: str) -> bool:
    return re.search(rf"\b{variable}\b", expr) is not None


def _payload(variant: StoredRecord, values: dict[str, str]) -> str:
    if variant.is_tuple:
        return f"({', '.join(values.values())})"
    members = ", ".join(f"{name}: {value}" for name, value in values.items())
    return f" {{ {members} }}" if members else ""
