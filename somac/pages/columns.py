"""The labels and the values of the columns of a `table` or a `show`."""

from collections.abc import Sequence
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.expansion.wire_notes import label_of
from ..workflows import syntax as s
from .page_scope import PageScope
from .syntax import displayed, items, placed


class Cells:
    """The cells of the record of type `declared` that is in the variable `row`.

    The `holders` are the slots that it may come from.
    """

    def __init__(
        self, scope: PageScope, row: n.Name, declared: n.TypeRef, holders: Sequence[n.Slot]
    ) -> None:
        self._holders = holders
        self._scope = scope
        self._row = row
        self._fields = scope.pages.types.fields(declared)

    def _field(self, column: n.Column) -> n.Param:
        return self._fields.get(column.field) or n.Param(column.field, s.ANY)

    def label(self, column: n.Column) -> n.Expr:
        return column.label or s.text(label_of(self._field(column)))

    def value(self, column: n.Column) -> n.Expr:
        if column.value is not None:
            return displayed(column.value)
        stored = placed(s.field(replace(self._row), column.field), column.span)
        lookup = self._scope.lookup(column.field, self._holders)
        if lookup is None:
            return displayed(stored)
        is_list = self._field(column).type.name == s.LIST.name
        return lookup.labels(stored) if is_list else lookup.label(stored)

    def shown(self, columns: Sequence[n.Column]) -> n.Expr:
        """Return the markup that lists some columns with their labels."""
        labels, values = items(map(self.label, columns)), items(map(self.value, columns))
        return self._scope.pages.draw("show", labels, values)
