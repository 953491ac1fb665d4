"""The controls of a form, which follow from the types and the names of its fields."""

from __future__ import annotations

from collections.abc import Mapping

from ..frontend import nodes as n
from ..frontend.base import limits
from ..frontend.expansion.wire_notes import label_of
from ..workflows import syntax as s
from .lookups import LookupUse
from .page_scope import PageScope
from .syntax import VIEW, items


class Controls:
    """The controls of one form, whose search boxes send their requests to `source`."""

    def __init__(self, scope: PageScope, name: str, source: n.Expr) -> None:
        self._scope = scope
        self._name = name
        self._source = source
        self._lookups: dict[str, LookupUse] = {}

    def of(self, fields: Mapping[str, n.Param], owner: n.Expr, depth: int = 0) -> n.ListLit:
        """Return the controls for the `fields` of a record, whose form fields are in `owner`."""
        if depth > limits.RECORD_DEPTH:  # a later pass reports the recursion
            return items(())
        return items(self._control(x, s.field(owner, x.name), depth) for x in fields.values())

    def _control(self, field: n.Param, member: n.Expr, depth: int) -> n.Expr:
        pages = self._scope.pages
        is_list = field.type.name == s.LIST.name
        inner = pages.types.fields(s.item_of(field.type) if is_list else field.type)
        if not inner:
            return self.single(field.name, member)
        label = s.text(label_of(field))
        if not is_list:
            return pages.draw("group", label, self.of(inner, member, depth + 1))
        row = f"_row{depth}"
        return pages.draw(
            "rows", label, member, n.Lambda(row, self.of(inner, n.Name(row), depth + 1))
        )

    def single(self, name: str, member: n.Expr) -> n.Expr:
        """Return the control of a field that is no record."""
        draw = self._scope.pages.draw
        lookup = self._scope.lookup(name)
        if lookup is None:
            return draw("control", member)
        self._lookups[name] = lookup
        source = self._scope.pages.ui("search_address", self._source, s.text(name))
        return draw("lookup", member, self._choices(name), lookup.chosen(member), source)

    def _choices(self, field: str) -> str:
        return f"_{self._name}_{field}_choices"

    def searches(self) -> s.Lines:
        """Return the code that responds to the search boxes of the controls so far."""
        wanted, words = s.field(VIEW, "lookup"), s.field(VIEW, "search")
        return [
            s.when(s.equal(wanted, s.text(name)), [s.returning(lookup.choices(words))])
            for name, lookup in self._lookups.items()
        ]

    def choices(self) -> s.Lines:
        """Return the code that lists the first choices, once for all rows of a form."""
        lookups = self._lookups.items()
        return [s.let(self._choices(name), use.choices(s.text(""))) for name, use in lookups]
