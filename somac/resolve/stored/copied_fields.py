"""Which fields a conversion copies: their indexes stay valid, and they can be copied back."""

from collections.abc import Collection
from dataclasses import replace
from itertools import permutations

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.declarations.migrations import steps_of
from ...frontend.program import Program, slots_of
from ..code.bodies import handler_body
from ..code.call_syntax import literal_string, written_entries
from ..code.name_resolution import resolve

Path = tuple[str, ...]
"""The fields that lead to a part of a row. The whole row has none."""
Copies = dict[Path, Path]


def copied_fields(program: Program, cell: n.Cell, handler: n.Handler) -> Copies:
    """Return the parts of every result that come from the first parameter, with their origins."""
    row, statements = handler.params[0], handler.body.statements
    nodes = walk(handler.body)
    if any(
        isinstance(one, n.Return | n.Propagate) or row.name in bound_names(one) for one in nodes
    ):
        return {}
    if not statements or not isinstance(statements[-1], n.ExprStmt):
        return {}
    resolution, body = resolve(program), handler_body(cell, handler)

    def by_field(found: Copies) -> Copies:
        fields = _fields(program, _type_at(program, row.type, found[()])) if () in found else {}
        return {(name,): (*found[()], name) for name in fields} or found

    def written(pairs: list[tuple[str | None, n.Expr]], base: Copies) -> Copies:
        found = by_field(base)
        for name, value in pairs:
            if name is None:
                return {}
            found = {new: old for new, old in found.items() if new and new[0] != name}
            found |= {(name, *new): old for new, old in copied(value).items()}
        return found

    def copied(node: n.Node) -> Copies:
        if node == n.Name(row.name):
            return {(): ()}
        if isinstance(node, n.Field):
            origin = by_field(copied(node.target)).get((node.name,))
            return {} if origin is None else {(): origin}
        if isinstance(node, n.Record) and node.name in program.records:
            return written(list(node.fields), {})
        if isinstance(node, n.RecordBuilder):
            return written(written_entries(node), copied(node.base) if node.base else {})
        match node:
            case n.Call("without", (base, *keys)) if resolution.builtin(body, node):
                return written([(literal_string(key), key) for key in keys], copied(base))
        return {}

    return by_field(copied(statements[-1].value))


def irreversible_slots(program: Program, cell: n.Cell, migration: n.Migration) -> list[str]:
    """Return the slots for which a migration neither only copies fields nor has a `revert`."""
    steps = steps_of(cell, migration, "rows")
    reverted = {step.source for step, _ in steps_of(cell, migration, "revert")}

    def is_reversible(slot: str) -> bool:
        own = [one for one in steps if one[0].source == slot]
        return slot in slots_of(cell) and (slot in reverted or _only_copy(program, cell, own))

    return [slot for slot in dict.fromkeys(s.source for s, _ in steps) if not is_reversible(slot)]


def unwritable_slots(program: Program, cell: n.Cell, migration: n.Migration) -> list[str]:
    """Return the irreversible slots in which no new row has an old form, unlike in a backfill."""

    def can_rebuild(slot: str) -> bool:
        own = {s.target: one for s, one in steps_of(cell, migration, "rows") if s.source == slot}
        origins = [*copied_fields(program, cell, one).values() for one in own.values()]
        return slot not in own or _covers(program, own[slot].params[0].type, origins, True)

    return [one for one in irreversible_slots(program, cell, migration) if not can_rebuild(one)]


def _only_copy(program: Program, cell: n.Cell, steps: list[tuple[n.Conversion, n.Handler]]) -> bool:
    """Return whether each new field is a different old one, and no required one is left over."""
    old = steps[0][1].params[0].type
    origins: list[Path] = [] if any(step.source == step.target for step, _ in steps) else [()]
    for step, handler in steps:
        copies, new = copied_fields(program, cell, handler), handler.returns
        if new is None or handler.body.statements[1:] or not _covers(program, new, copies, False):
            return False
        for path, origin in copies.items():
            was = _type_at(program, old, origin)
            if was is not None and not path and step.source != step.target:
                was = replace(was, optional=True)
            if was != _type_at(program, new, path):
                return False
        origins += copies.values()
    overlaps = any(one == other[: len(one)] for one, other in permutations(origins, 2))
    return not overlaps and _covers(program, old, origins, True)


def _covers(program: Program, ref: n.TypeRef, paths: Collection[Path], may_omit: bool) -> bool:
    """Return whether some parts make up a whole value, or with `may_omit` all that it requires."""
    if () in paths or not paths:
        return bool(paths)
    fields = _fields(program, ref)
    for name, field in fields.items():
        inside = [path[1:] for path in paths if path[0] == name]
        is_omitted = may_omit and field.may_be_missing and not inside
        if not (is_omitted or _covers(program, field.type, inside, may_omit)):
            return False
    return bool(fields)


def _fields(program: Program, ref: n.TypeRef | None) -> dict[str, n.Param]:
    record = None if ref is None else program.records.get(ref.name)
    return {} if record is None else {one.name: one for one in record.fields}


def _type_at(program: Program, ref: n.TypeRef, path: Path) -> n.TypeRef | None:
    if not path:
        return ref
    field = _fields(program, ref).get(path[0])
    return None if field is None else _type_at(program, field.type, path[1:])
