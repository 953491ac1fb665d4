"""Turns the slot property `references(customer -> customers, cascade)` into an enforced rule."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from .. import nodes as n
from ..ast_walk import rewrite
from ..base.spelling import nearest
from ..catalogue.slot_operations import HIDDEN_FIELDS
from ..diagnostics import Diagnostic, Severity
from ..expansion.builtin_types import formatted_types, tuple_key
from ..program import Program, bare_name, per_program, slots_of
from ..syntax.printer import type_text

REFERENCES, ARROW, CASCADE, SET_NULL = "references", " -> ", "cascade", "set_null"
KEY, VALUE = "_key", "_value"
_ANY, _PLAIN_KEYS = n.TypeRef("Any", optional=True), {"String", "Int"}


class ForeignKey(NamedTuple):
    """The declaration that the value at `path` in each row of `slot` is a key of `target`.

    `path` is a field such as `address.city`, or `_value`, `_key` or a component such as `_key[1]`.
    With a `target_field`, the value is that unique field of a row instead of its key.
    """

    cell: n.Cell
    slot: n.Slot
    path: str
    target: str
    declaration: n.Property
    target_field: str = ""

    @property
    def on_delete(self) -> str:
        """`CASCADE`, `SET_NULL`, or "" if a deletion changes no referring row."""
        return next((action for action in (CASCADE, SET_NULL) if action in self.actions), "")

    @property
    def actions(self) -> list[object]:
        return [getattr(one, "value", "") for one in self.declaration.args[1:]]

    @property
    def fields(self) -> list[str] | None:
        return fields_of(self.path)

    @property
    def name(self) -> str:
        """The name of its rule. That is stored, so it has no cell."""
        target = ".".join(filter(None, (bare_name(self.target), self.target_field)))
        return f"{self.slot.name}.{self.path}{ARROW}{target}"

    def parent(self, program: Program) -> n.Slot | None:
        others = program.slots_for(self.cell, self.target)
        return slots_of(self.cell).get(self.target) or (others[0][1] if others else None)


class InvalidReference(Exception):
    """The arguments are a problem of a declaration and its fix."""


def fields_of(path: str) -> list[str] | None:
    """Return the fields that lead from a row to a path's value, or None if that is in the key."""
    if path.partition("[")[0] == KEY:
        return None
    return [] if path == VALUE else path.split(".")


def foreign_keys(cell: n.Cell) -> Iterator[ForeignKey]:
    """Yield the foreign keys that a cell's slots declare."""
    for slot in slots_of(cell).values():
        for one in slot.properties:
            match one:
                case n.Property("references", (n.Str(text), *_)) if ARROW in text:
                    path, _, target = text.partition(ARROW)
                    target, _, target_field = target.partition(".")
                    yield ForeignKey(cell, slot, path, one.target or target, one, target_field)


def cascades_from(program: Program, slot: n.Slot) -> list[ForeignKey]:
    """Return the foreign keys by which a deletion deletes or changes other rows, nearest first."""
    cascades: list[ForeignKey] = []
    reached = [slot]
    reached_ids = {id(slot)}
    for parent in reached:  # grows during iteration
        for key in _cascades_by_parent(program).get(id(parent), ()):
            cascades.append(key)
            if key.on_delete == CASCADE and id(key.slot) not in reached_ids:
                reached.append(key.slot)
                reached_ids.add(id(key.slot))
    return cascades


@per_program
def _cascades_by_parent(program: Program) -> dict[int, list[ForeignKey]]:
    """Return the foreign keys that act on a deletion, by the id of the slot that they refer to."""
    cascades: dict[int, list[ForeignKey]] = {}
    for cell in program.all_cells:
        for key in foreign_keys(cell):
            if key.on_delete:
                cascades.setdefault(id(key.parent(program)), []).append(key)
    return cascades


def with_foreign_key_rules(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with a rule for each foreign key, and the errors of invalid ones."""
    errors: list[Diagnostic] = []

    def extended(cell: n.Node) -> n.Node:
        if not isinstance(cell, n.Cell):
            return cell
        rules = []
        for key in foreign_keys(cell):
            try:
                rules.append(_rule(key, _checked_type(program, key).optional))
            except InvalidReference as invalid:
                message = f"invalid foreign key of '{key.slot.name}': {invalid.args[0]}"
                span, fix = key.declaration.span, invalid.args[1]
                errors.append(Diagnostic("E117", Severity.ERROR, message, span, fix=fix))
        return replace(cell, sections=(*cell.sections, *rules)) if rules else cell

    if not any(*foreign_keys(cell) for cell in program.all_cells):
        return program, []
    return program.with_cells(tuple(rewrite(cell, extended) for cell in program.cells)), errors


def _checked_type(program: Program, key: ForeignKey) -> n.TypeRef:
    """Return the type of the referring value. Raises `InvalidReference`."""
    if key.actions not in ([], ["restrict"], [CASCADE], [SET_NULL]):
        raise InvalidReference(
            "unknown action", "write `restrict` (the default), `cascade` or `set_null`"
        )
    if (parent := key.parent(program)) is None:
        near = nearest(key.target, program.slot_spellings)
        raise InvalidReference(
            f"there is no slot '{key.target}'", f"write `{near}`" if near else "name one"
        )
    for slot in (key.slot, parent):
        if slot.type.name != "Map" or len(slot.type.args) != 2:
            raise InvalidReference(
                f"'{slot.name}' is not a `Map<K, V>`", "write an `[enforced]` rule"
            )
    found = type_at(program, key.slot, key.path, inherits_absence=key.on_delete != SET_NULL)
    wanted = parent.type.args[0]
    if key.on_delete == SET_NULL:
        _check_nullable(key, found)
    if key.target_field:
        _check_target_field(program, key, parent, found)
        return found
    if tuple_key(parent) and key.path != KEY:
        fix = f"write an `[enforced]` rule with `{parent.name}.has((row.a, row.b))`"
        raise InvalidReference(f"'{parent.name}' has tuple keys", fix)
    given, expected = (type_text(one).removesuffix("?") for one in (found, wanted))
    loose = {"Any"}
    if given != expected and not (given in loose and expected in _PLAIN_KEYS):
        problem = f"`{key.path}` is {given}, but the keys of '{parent.name}' are {expected}"
        raise InvalidReference(problem, "give both the same type")
    return found


def _check_nullable(key: ForeignKey, referring: n.TypeRef) -> None:
    if key.fields is None:
        raise InvalidReference("`set_null` cannot change a key", "write `cascade`")
    if not referring.optional:
        fix = f"declare it as `{type_text(referring)}?`"
        raise InvalidReference(f"`set_null` needs `{key.path}` to be optional", fix)
    if any(prop.name == "immutable" for prop in key.slot.properties):
        raise InvalidReference("`set_null` cannot change an immutable row", "write `cascade`")


def _check_target_field(
    program: Program, key: ForeignKey, parent: n.Slot, referring: n.TypeRef
) -> None:
    name, record = key.target_field, program.records.get(parent.type.args[1].name)
    if key.path == KEY:
        problem = "only a typed field, value or key component can refer to a field"
        raise InvalidReference(problem, "name a field, or write an `[enforced]` rule")
    types = {field.name: field.type.name for field in record.fields} if record else {}
    if name not in types or name in HIDDEN_FIELDS:
        near = nearest(name, types)
        fix = f"write `{near}`" if near else "name a field of its record type"
        raise InvalidReference(f"the rows of '{parent.name}' have no field '{name}'", fix)
    uniques = (prop.args for prop in parent.properties if prop.name == "unique")
    if [name] not in ([getattr(arg, "value", "") for arg in args] for args in uniques):
        raise InvalidReference(
            f"`{name}` is not unique", f"add `unique({name})` to '{parent.name}'"
        )
    if referring.name != types[name]:
        problem = f"`{key.path}` is {referring.name}, but `{parent.name}.{name}` is {types[name]}"
        raise InvalidReference(problem, "give both the same type")
    if referring.name not in {*_PLAIN_KEYS, *formatted_types(program)}:
        raise InvalidReference(
            f"a reference cannot be {referring.name}", "write an `[enforced]` rule"
        )


def type_at(program: Program, slot: n.Slot, path: str, inherits_absence: bool = True) -> n.TypeRef:
    """Return the type of the value at a path in each row. Raises `InvalidReference`."""
    found = slot.type.args[-1]
    if (names := fields_of(path)) is None:
        keys = slot.type.args[0]
        known = {KEY: keys} | {f"{KEY}[{at}]": one for at, one in enumerate(keys.args)}
        if path not in known:
            raise InvalidReference(f"its keys have no `{path}`", f"write one of {', '.join(known)}")
        if path != KEY and known[path].name in program.sums:
            raise InvalidReference(f"`{path}` is a variant", "write an `[enforced]` rule")
        return known[path]
    for name in names:
        record = program.records.get(found.name)
        fields = {one.name: one.type for one in record.fields} if record else {}
        if name in HIDDEN_FIELDS or "[" in name:
            raise InvalidReference(f"`{name}` cannot be a reference", "rename the field")
        if name not in fields and found.name not in ("Map", "Any"):
            near = nearest(name, fields)
            fix = f"write `{near}`" if near else f"name a field, `{VALUE}` or `{KEY}`"
            raise InvalidReference(f"{found.name} has no field '{name}'", fix)
        inner = fields.get(name, _ANY)
        is_inherited = found.optional and inherits_absence
        found = replace(inner, optional=inner.optional or is_inherited)
    return found


def _rule(key: ForeignKey, is_optional: bool) -> n.DataRule:
    """Return `slot.values |> all(row => row.field == () || target.has(row.field))`."""
    target = bare_name(key.target)
    row, fields = f"{target}_referrer", key.fields

    def value(depth: int) -> n.Expr:
        found: n.Expr = n.Name(row)
        for name in (fields or [])[:depth]:
            found = n.Field(found, name)
        position = key.path.partition("[")[2][:-1]
        return n.Method(found, n.INDEX, (n.Int(int(position)),)) if position else found

    depth = len(fields or ())
    test: n.Expr = n.Method(n.Name(key.target), "has", (value(depth),))
    if key.target_field:
        other = f"{target}_target"
        is_same = n.Binary("==", n.Field(n.Name(other), key.target_field), value(depth))
        candidates = n.Field(n.Name(key.target), "values")
        test = n.Call("any", (candidates, n.Lambda(other, is_same)), piped=True)
    outermost = min(depth, 0 if key.slot.type.args[1].optional else 1)
    if is_optional:
        for at in range(depth, outermost - 1, -1):
            test = n.Binary("||", n.Binary("==", value(at), n.Unit()), test)
    rows = n.Field(n.Name(key.slot.name), "keys" if fields is None else "values")
    whole = n.Call("all", (rows, n.Lambda(row, test)), piped=True)
    marks = ("enforced", REFERENCES, *filter(None, [key.on_delete]))
    rule = n.DataRule(key.name, whole, marks)
    return rewrite(rule, lambda node: replace(node, span=key.declaration.span))
