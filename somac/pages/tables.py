"""Lowers a table to a query, whose filters, order and page are in the address.

    table [search(name), filter(status), sort(name)] for p in parts { name, status }

becomes, in outline:

    let _matches = parts.values |> filter(p => _status == () || p.status == _status)
        |> text_search(_q, "name")
    let _rows = _matches |> sort_by(…, _dir) |> drop((_page - 1) * 25) |> take(26)
    [Ui.filters(…), Ui.table(…), Ui.pager(…)]
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import reduce
from typing import Any

from ..frontend import nodes as n
from ..frontend.expansion.wire_notes import label_of
from ..workflows import syntax as s
from .columns import Cells
from .controls import Controls
from .page_scope import PageScope
from .rows import RowSource
from .statements import branch_of
from .syntax import InvalidPage, choice, is_any_of, items, noted, pipe, texts

FILTERS, QUERY = "_filters", "_query"
"""The variables with the form of all filters of a page, and with its value."""
_PAGE_SIZE = 25
_LAST_PAGE = 100_000
_LONGEST_SEARCH = 100
_NO_SUCH_ORDER = "This table cannot be sorted in that way."
_ORDERS = ("asc", "desc")


class LoweredTable:
    """The table at `position` among those of a page. Raises InvalidPage."""

    def __init__(self, scope: PageScope, table: n.Table, position: int) -> None:
        self._scope, self._table = scope, table
        self.rows = rows = RowSource(
            scope.pages,
            table.rows,
            scope.variables,
            scope.page,
            search="(name)",
            filter="(status)",
            sort="(id desc, name)",
            count="",
        )
        rows.prefix = f"t{position + 1}_" if position else ""
        self._sorted = rows.named("sort")
        self._filtered = rows.named("filter")
        if self._filtered and not rows.fields:
            message = "a filter needs the type of the rows, and nothing declares it"
            raise InvalidPage(message, table.rows.source, "declare the result type of its handler")
        self._controls = [*map(self._filter_field, self._filtered)]
        if "search" in rows.options:
            words = noted(s.STRING, "max_length", n.Int(_LONGEST_SEARCH))
            self._controls.insert(0, self._param("q", words, s.text("")))

    def _param(self, name: str, declared: n.TypeRef, default: n.Expr | None = None) -> n.Param:
        return n.Param(self.rows.prefix + name, declared, default)

    def _local(self, name: str) -> str:
        return f"_{self.rows.prefix}{name}"

    def _is_list(self, field: str) -> bool:
        return self.rows.field_type(field).name == s.LIST.name

    def _filter_field(self, name: str) -> n.Param:
        declared = self.rows.field_type(name)
        wanted = s.optional(s.item_of(declared) if self._is_list(name) else declared)
        return self._param(name, noted(wanted, "label", s.text(label_of(self.rows.fields[name]))))

    def query_fields(self) -> list[n.Param]:
        """Return the table's part of the page's query."""
        number = noted(noted(s.INT, "ge", n.Int(1)), "le", n.Int(_LAST_PAGE))
        fields = [*self._controls, self._param("page", number, n.Int(1))]
        if self._sorted:
            order = self.rows.options["sort"][0].value.partition(" ")[2] or _ORDERS[0]
            fields.append(self._param("sort", s.STRING, s.text(self._sorted[0])))
            fields.append(self._param("dir", s.STRING, s.text(order)))
        return fields

    def lower(
        self, own_filters: Sequence[n.Param], button: Callable[[n.Button], n.Expr]
    ) -> tuple[s.Lines, list[n.Expr]]:
        """Return the code that reads the rows, and the parts that show them.

        `own_filters` are parameters of the page, and `button` gives a List with a button's markup.
        """
        pages, prefix = self._scope.pages, s.text(self.rows.prefix)
        rows, page = self._local("rows"), self._local("page")
        lines, parts = self._filter_form([*self._controls, *own_filters])
        lines += [s.let(f"_{x.name}", s.field(QUERY, x.name)) for x in self.query_fields()]
        lines += self._reading()
        is_past_end = s.both(s.equal(rows, items(())), s.binary(page, ">", n.Int(1)))
        lines.append(s.when(is_past_end, [s.returning(pages.draw("earlier_page", prefix, page))]))
        parts.append(self._markup(button, [*self._controls, *own_filters]))
        has_more = s.binary(s.call("len", rows), ">", n.Int(_PAGE_SIZE))
        total = [s.call("len", self._local("matches"))] if "count" in self.rows.options else []
        return lines, [*parts, pages.draw("pager", prefix, page, has_more, *total)]

    def _filter_form(self, fields: Sequence[n.Param]) -> tuple[s.Lines, list[n.Expr]]:
        if not fields:
            return [], []
        scope, prefix = self._scope, self.rows.prefix
        carried = {param.name: param.name for param in scope.queried}
        controls = Controls(scope, f"{prefix}filter", scope.address(), carried, self.rows.holders)
        members = s.field(FILTERS, "fields")
        drawn = items(
            controls.single(field.name.removeprefix(prefix), s.field(members, field.name))
            for field in fields
        )
        names = texts(field.name for field in fields)
        form = scope.pages.draw("filters", s.text(prefix), names, drawn)
        return [*controls.searches(), *controls.preparation()], [form]

    def _reading(self) -> s.Lines:
        rows, matches = self.rows, self.rows.query()
        for name in self._filtered:
            wanted, stored = self._local(name), rows.field(name)
            fits = s.call("contains", stored, wanted) if self._is_list(name) else None
            test = s.either(s.is_absent(wanted), fits or s.equal(stored, wanted))
            matches = rows.where(matches, test)
        if "search" in rows.options:
            matches = rows.searched(matches, self._local("q"))
        lines: s.Lines = [s.let(self._local("matches"), matches)]
        if not self._sorted:
            return [*lines, s.let(self._local("rows"), self._page_of(self._local("matches")))]
        column, order = self._local("sort"), self._local("dir")
        for chosen, allowed in ((column, self._sorted), (order, _ORDERS)):
            lines.append(s.require(is_any_of(chosen, allowed), 422, s.text(_NO_SUCH_ORDER)))
        *others, listed = map(self._sorted_page, self._sorted)
        for name, page in reversed(list(zip(self._sorted, others, strict=False))):
            listed = choice(s.equal(column, s.text(name)), page, listed)
        return [*lines, s.let(self._local("rows"), listed)]

    def _sorted_page(self, field: str) -> n.Expr:
        """Sort by one field. People expect names in the order of a dictionary."""
        key: n.Expr = s.text(field)
        if self.rows.field_type(field) == s.STRING:
            key = self.rows.function(s.call("collation_key", self.rows.field(field)))
        return self._page_of(pipe(self._local("matches"), "sort_by", key, self._local("dir")))

    def _page_of(self, rows: s.Operand) -> n.Expr:
        earlier = s.binary(self._local("page"), "-", n.Int(1))
        rest = pipe(rows, "drop", s.binary(earlier, "*", n.Int(_PAGE_SIZE)))
        return pipe(rest, "take", n.Int(_PAGE_SIZE + 1))  # one more tells if there is a next page

    def _markup(self, button: Callable[[n.Button], n.Expr], filters: list[n.Param]) -> n.Expr:
        rows = self.rows
        cells = Cells(self._scope, rows.name, rows.type, rows.holders)
        written: Sequence[Any] = self._table.columns.statements
        columns = [item for item in written if isinstance(item, n.Column)]
        headings = items(
            s.map_of({"label": cells.label(x), "sort": self._sort_name(x)}) for x in columns
        )
        row = {
            "id": rows.anchor(),
            "cells": items(map(cells.value, columns)),
            "buttons": _buttons([x for x in written if not isinstance(x, n.Column)], button),
        }
        shown = pipe(self._local("rows"), "take", n.Int(_PAGE_SIZE))
        order: list[s.Operand] = [s.text(""), s.text(_ORDERS[0])]
        if self._sorted:
            order = [self._local("sort"), self._local("dir")]
        is_filtered = [
            s.binary(s.field(QUERY, field.name), "!=", field.default or n.Unit())
            for field in filters
        ]
        return self._scope.pages.draw(
            "table",
            s.text(rows.prefix),
            headings,
            pipe(shown, "map", rows.function(s.map_of(row))),
            *order,
            s.either(*is_filtered) if is_filtered else n.Bool(False),
        )

    def _sort_name(self, column: n.Column) -> n.Expr:
        return s.text(column.field) if column.field in self._sorted else n.Unit()


def _buttons(written: Sequence[Any], button: Callable[[n.Button], n.Expr]) -> n.Expr:
    """Return the List of the buttons that a row has."""
    lists: list[n.Expr] = []
    for item in written:
        match item:
            case n.Button():
                lists.append(button(item))
            case n.If(condition, then, otherwise):
                branches = (_buttons(x, button) for x in (then.statements, branch_of(otherwise)))
                lists.append(replace(choice(condition, *branches), span=item.span))
            case _:
                fix = "put the `if` in the column's value: `name: if … { … } else { … }`"
                raise InvalidPage("an `if` among columns can only hold buttons", item, fix)
    return reduce(lambda left, right: s.binary(left, "+", right), lists) if lists else items(())
