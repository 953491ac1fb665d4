"""The labels and the values of the columns of a `table` or a `show`."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.expansion.wire_notes import currency_field, label_of
from ..frontend.program import bare_name
from ..workflows import syntax as s
from .page_scope import PageScope
from .rows import RowSource
from .states import state_fields
from .syntax import VIEW, InvalidPage, builtin, displayed, items, placed, texts

NUMBERS = ("Int", "Decimal", "Float")
QUANTITIES = (*NUMBERS, "Date", "DateTime")


def _is_arithmetic(node: n.Node) -> bool:
    return isinstance(node, n.Binary | n.Unary) and node.op in ("+", "-", "*", "/", "%")


def columns_in(block: n.Block, word: str) -> list[n.Column]:
    """Return the columns of a statement that cannot have buttons. Raises InvalidPage."""
    written: Sequence[Any] = block.statements
    for item in written:
        if not isinstance(item, n.Column):
            raise InvalidPage(f"`{word}` only has columns", item, f"move this below the `{word}`")
    return list(written)


class Cells:
    """The cells of the record of type `declared` that is in the variable `row`.

    The `holders` are the slots that it may come from, and its field `key` is its key there.
    """

    def __init__(
        self,
        scope: PageScope,
        row: n.Name,
        declared: n.TypeRef,
        holders: Sequence[n.Slot],
        key: str = "id",
    ) -> None:
        self._holders = holders
        self._scope = scope
        self._row = row
        self._key = key
        self._fields = scope.pages.types.fields(declared)
        states = state_fields(scope.pages, holders) if key in self._fields else {}
        self.states = {name: state for name, state in states.items() if name not in self._fields}

    @classmethod
    def of_rows(cls, scope: PageScope, rows: RowSource) -> Cells:
        return cls(scope, rows.name, rows.type, rows.holders, rows.keys[-1])

    def _field(self, name: str) -> n.Param:
        return self._fields.get(name) or n.Param(name, s.ANY)

    def label(self, column: n.Column) -> n.Expr:
        return column.label or s.text(label_of(self._field(column.field)))

    def field_in(self, column: n.Column) -> str:
        """Return the field that a column stands for, or "" if it has a label and a computation."""
        match column.value:
            case n.Field(owner, name) if column.label and owner == self._row:
                return name
        return column.field

    def is_exact(self, column: n.Column) -> bool:
        """Return whether a column has the very value of the field that it stands for."""
        return column.value in (None, s.field(self._row, self.field_in(column)))

    def presents_field(self, column: n.Column) -> bool:
        """Return whether a column may be its field in another notation, such as a link or a label.

        It is not if it calculates with a number or a time, or if it ignores the field.
        """
        name = self.field_in(column)
        if column.value is None or name not in self._fields:
            return True
        is_quantity = self._field(name).type.name in QUANTITIES
        parts = list(walk(column.value, lambda x: not (is_quantity and _is_arithmetic(x))))
        owners = {id(part.target) for part in parts if isinstance(part, n.Field)}
        passes_row = any(part == self._row and id(part) not in owners for part in parts)
        return s.field(self._row, name) in parts or (passes_row and not is_quantity)

    def currencies(self, column: n.Column) -> list[str]:
        """Return the fields that have the currencies of the amounts in a column."""
        used = [node.name for node in walk(column) if isinstance(node, n.Field)]
        notes = (*self._field(name).type.constraints for name in (column.field, *used))
        return list(filter(None, map(currency_field, notes)))

    def stored(self, name: str) -> n.Expr:
        """Return the value of a field, or the state with that name."""
        if name in self.states:
            return self.states[name].of(self.stored(self._key))
        return s.field(replace(self._row), name)

    def looked_up(self, name: str) -> n.Expr | None:
        """Return the label of a field's key or keys, if it has a lookup."""
        lookup = self._scope.lookup(name, self._holders)
        if lookup is None:
            return None
        is_list = self._field(name).type.name == s.LIST.name
        return lookup.labels(self.stored(name)) if is_list else lookup.label(self.stored(name))

    def value(self, column: n.Column) -> n.Expr:
        """Return what a page shows in a column."""
        if column.value is not None:
            return displayed(column.value)
        if column.field in self.states:
            return self.states[column.field].badge(self.stored(column.field))
        if label := self.looked_up(column.field):
            return placed(label, column.span)
        stored = placed(self.stored(column.field), column.span)
        variants = self._scope.pages.program.sums.get(self._field(column.field).type.name, {})
        if not variants or any(variant.shape != "unit" for variant in variants.values()):
            return displayed(stored)
        names = texts(bare_name(variant.name) for variant in variants.values())
        position = builtin("index_of", names, builtin("to_string", stored))
        return self._scope.pages.draw("badge", displayed(stored), position)

    def exported(self, column: n.Column) -> n.Expr:
        """Return what a file has in a column."""
        if column.value is None and column.field in self.states:
            return builtin("export_cell", self.value(column), VIEW)
        value = column.value or self.looked_up(column.field) or self.stored(column.field)
        return builtin("export_cell", placed(value, column.span), VIEW)

    def text(self, column: n.Column) -> n.Expr:
        """Return what a page shows in a column, as a String."""
        plain = builtin("export_cell", self.value(column), VIEW)
        return builtin("to_string", s.binary(plain, "??", s.text("")))

    def shown(self, columns: Sequence[n.Column]) -> n.Expr:
        """Return the markup that lists some columns with their labels."""
        labels, values = items(map(self.label, columns)), items(map(self.value, columns))
        return self._scope.pages.draw("show", labels, values)
