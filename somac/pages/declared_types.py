"""The types that declarations state, as far as pages need them for labels, keys and controls.

Pages are lowered before the type checker can run, because that needs their forms.
"""

from collections.abc import Mapping
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite
from ..frontend.base import limits
from ..frontend.catalogue.builtins import BUILTINS, Items
from ..frontend.expansion.derived_records import PATCH
from ..frontend.expansion.type_forms import refined
from ..frontend.expansion.wire_notes import WIRE, note_of, with_options
from ..frontend.program import Program, handlers_of, slots_of
from ..workflows.syntax import ANY, LIST, MAP, item_of, list_of, text
from .syntax import noted

Variables = Mapping[str, n.TypeRef]


class DeclaredTypes:
    """Looks up names and types as the code of `cell` sees them."""

    def __init__(self, program: Program, cell: n.Cell) -> None:
        self._program = program
        self._cell = cell

    def handler(self, name: str) -> tuple[n.Cell, n.Handler] | None:
        qualifier, _, plain = name.rpartition(".")
        owner = self._program.cells_by_name.get(qualifier, self._cell)
        if plain in handlers_of(owner):
            return owner, handlers_of(owner)[plain]
        return next(iter(self._program.handlers_for(self._cell, name)), None)

    def slot(self, node: n.Expr, variables: Variables) -> n.Slot | None:
        if not isinstance(node, n.Name) or node.name in variables:
            return None
        own = self._program.slots_for(self._cell, f"{self._cell.name}.{node.name}")
        candidates = own or self._program.slots_for(self._cell, node.name)
        return candidates[0][1] if candidates else None

    def name_of(self, slot: n.Slot) -> str:
        """Return the name by which the code of `cell` finds a slot."""
        if self.slot(n.Name(slot.name), {}) is slot:
            return slot.name
        cells = self._program.all_cells
        owner = next(cell for cell in cells if slots_of(cell).get(slot.name) is slot)
        return f"{owner.name}.{slot.name}"

    def slots_with(self, row: n.TypeRef) -> list[n.Slot]:
        """Return the slots whose rows have some type."""
        slots = (*slots_of(cell).values() for cell in self._program.all_cells)
        return [slot for slot in slots if item_of(slot.type).name == row.name != ANY.name]

    def fields(self, declared: n.TypeRef, depth: int = 0) -> dict[str, n.Param]:
        """Return the fields of a record type, with those that it shares. Other types have none."""
        declared = whole(declared)
        record = self._program.records.get(declared.name)
        if record is None or depth > limits.RECORD_DEPTH:  # a later pass reports the recursion
            return {}
        cell = next(cell for cell in self._program.all_cells if cell.name == declared.name)
        bound = dict(zip(cell.type_params, declared.args, strict=False))

        def substitute(node: n.Node) -> n.Node:
            if isinstance(node, n.TypeRef) and node.name in bound:
                return refined(bound[node.name], node)
            return node

        fields: dict[str, n.Param] = {}
        for field in rewrite(record, substitute).fields:
            if field.name != n.SHARED:
                fields[field.name] = _with_wire_name(cell, field)
                continue
            for name, shared in self.fields(field.type, depth + 1).items():
                fields.setdefault(name, shared)
        return fields

    def ends_within(self, declared: n.TypeRef, levels: int) -> bool:
        """Return whether records, Maps and variants nest in a type by at most some levels."""
        variants = self._program.sums.get(declared.name, {}).values()
        members = [kind for x in variants for kind in (*x.types, *dict(x.fields).values())]
        members += [field.type for field in self.fields(declared).values()]
        if declared.name in (LIST.name, MAP.name):
            item = item_of(declared)
            is_flat = declared.name == LIST.name != item.name and self.ends_within(item, 0)
            members = [] if is_flat else [item]
        if not members:
            return True
        return levels > 0 and all(self.ends_within(member, levels - 1) for member in members)

    def of(self, node: n.Expr, variables: Variables) -> n.TypeRef:
        """Return the type of an expression, or `Any` if no declaration states it."""
        match node:
            case n.Name(name) if name in variables:
                return variables[name]
            case n.Field(owner, "values" | "list") if slot := self.slot(owner, variables):
                return list_of(item_of(slot.type))
            case n.Method(owner, "get") if slot := self.slot(owner, variables):
                return item_of(slot.type)
            case n.Field(owner, name) if field := self.fields(self.of(owner, variables)).get(name):
                return field.type
            case n.Binary("??", value) | n.Update(base=value):
                return self.of(value, variables)
            case n.Match(value, (n.Arm((n.Binding(),)),), sugar=True):  # `value ?? fail(…)`
                return self.of(value, variables)
            case n.Record(name):
                return n.TypeRef(name)
            case n.Call(name) if callee := self.handler(name):
                return callee[1].returns or ANY
            case n.Call(
                "map", (_, n.Lambda(_, n.Record(name) | n.Block((*_, n.ExprStmt(n.Record(name))))))
            ):
                return list_of(n.TypeRef(name))
            case n.Call(name, (first, *_)) if name in BUILTINS:
                if BUILTINS[name].items is Items.SOME:
                    return self.of(first, variables)
        return ANY


def whole(declared: n.TypeRef) -> n.TypeRef:
    """Return the `T` of a `Patch<T>`, and any other type as it is."""
    if declared.name == PATCH and declared.args:
        return replace(declared.args[0], optional=declared.optional)
    return declared


def wire_name(field: n.Param) -> str:
    """Return the name under which a form sends one of the `fields` of a record."""
    notes = (note for note in field.type.constraints if note.name == WIRE)
    return next(
        (str(arg.value) for note in notes for arg in note.args[:1] if type(arg) is n.Str),
        field.name,
    )


def _with_wire_name(record: n.Cell, field: n.Param) -> n.Param:
    """Spell out what `camel_case` implies, so that a copy of the field keeps its name."""
    implied = note_of(with_options(record, field.name, field.type), WIRE)
    if implied is None or any(note.name == WIRE for note in field.type.constraints):
        return field
    return replace(field, type=noted(field.type, WIRE, text(implied)))
