"""Lowers a table to one page of its query, and to the pieces that show it.

    table [sort(name), count] for p in parts { name, status }

becomes, in outline:

    let _rows = _matches |> sort_by(…, _dir) |> drop((_page - 1) * 25) |> take(26)
    [Ui.filters(…), Ui.table(…), Ui.pager(…, len(_matches))]

If the rows have their key in their slot, `drop_by_position` continues from the edge of the page
whose link was followed.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import reduce
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.expansion.wire_notes import label_of
from ..workflows import syntax as s
from .exports import add_export
from .page_scope import PageScope
from .selections import Selection, takes_selection
from .statements import branch_of
from .syntax import (
    VIEW,
    InvalidPage,
    builtin,
    choice,
    interpolated,
    is_any_of,
    items,
    names_in,
    pipe,
    texts,
    unknown_field,
)
from .table_queries import FILTER_FORMS, ORDERS, QUERY, PageQuery, TableQuery
from .totals import totals_of

_PAGE_SIZE = 25

LowerButton = Callable[[n.Button, Selection | None], n.Expr]
"""Gives a List with the markup of a button, which acts on a selection or else on its row."""


class LoweredTable:
    """A `table` with its `query`, on a page with the `state` of all tables. Raises InvalidPage."""

    def __init__(
        self, scope: PageScope, table: n.Table, query: TableQuery, state: PageQuery
    ) -> None:
        self._scope, self._table, self._query, self._state = scope, table, query, state
        self._pages, self._rows, self._local = scope.pages, query.rows, query.local
        self._prefix = s.text(query.rows.prefix)
        self._own_filters = [] if query.rows.prefix else state.own_filters
        self._slot_key = query.rows.likely_slot_key
        shown = {*map(query.cells.field_in, query.columns), *self._slot_key}
        self._shown_orders = [field for field in query.sorted if field in shown]
        """A position's checksum has these fields. It would let a reader guess the others."""
        self._has_selection = self._selects(table.columns)

    def lower(self, button: LowerButton, hint: n.Expr | None) -> tuple[s.Lines, list[n.Expr]]:
        """Return the code that reads the rows, and the parts that show them.

        `hint` is the text of the page's button that adds a row.
        """
        query, draw, options = self._query, self._pages.draw, self._rows.options
        rows, page, count, is_valid = map(self._local, ("rows", "page", "count", "is_valid"))
        lines, parts = query.form(self._own_filters)
        if parts and self._state.own_filters:
            lines.append(n.Assign(FILTER_FORMS, "+=", items(parts)))
            parts = [builtin("last", FILTER_FORMS)]
        lines += [query.page_check(), *query.bindings(), *query.reading(), *query.order_checks()]
        # After an error in one filter, all have their defaults, and every row would match.
        lines.append(s.let(is_valid, self._state.is_valid))
        lines.append(s.let(rows, choice(is_valid, self._page_of(query.ordered()), items(()))))
        is_empty = s.equal(rows, items(()))
        is_past_end = s.both(is_empty, s.binary(page, ">", n.Int(1)))
        lines.append(s.when(is_past_end, [s.returning(draw("earlier_page", self._prefix, page))]))
        if "export" in options:
            with self._pages.recovering():
                link = add_export(self._scope, self._table, query, self._state)
                parts.insert(0, choice(is_empty, n.Unit(), link))
        if "count" in options or self._has_selection:
            matches = builtin("len", self._local("matches"))
            lines.append(s.let(count, choice(is_valid, matches, n.Int(0))))
        adding, totals = totals_of(self._scope, query)
        lines += adding
        parts += self._sort_links()
        if self._has_selection:
            selection = Selection(self._scope, query, self._state)
            actions = self._buttons(self._table.columns.statements, button, selection)
            lines.append(s.let(self._local("actions"), actions))
            is_useless = s.either(is_empty, s.equal(self._local("actions"), items(())))
            parts.append(choice(is_useless, n.Unit(), selection.bar(self._local("actions"), count)))
        parts.append(self._markup(button, totals, hint))
        has_more = s.binary(builtin("len", rows), ">", n.Int(_PAGE_SIZE))
        total = count if "count" in options else n.Unit()
        return lines, [*parts, draw("pager", self._prefix, page, has_more, total, *self._places())]

    def _page_of(self, rows: n.Expr) -> n.Expr:
        earlier = s.binary(self._local("page"), "-", n.Int(1))
        skipped, prefix = s.binary(earlier, "*", n.Int(_PAGE_SIZE)), self._rows.prefix
        rest = pipe(rows, "drop", skipped)
        if self._slot_key:
            position = s.field(s.field(self._scope.request, "query"), f"_{prefix}at")
            fields = texts([*self._slot_key, *self._shown_orders])
            others = builtin("without", s.field(VIEW, "query"), s.text(f"{prefix}page"))
            rest = pipe(rows, "drop_by_position", skipped, position, fields, others)
        return pipe(rest, "take", n.Int(_PAGE_SIZE + 1))  # one more tells if there is a next page

    def _places(self) -> list[n.Expr]:
        """Return the argument of `Ui.pager` from which it makes positions, if rows have them."""
        rows = self._rows
        if not self._slot_key:
            return []
        key, values = (
            items(map(rows.field, names)) for names in (self._slot_key, self._shown_orders)
        )
        place = rows.function(s.map_of({"key": key, "sorted_by": values}))
        places = pipe(self._local("rows"), "map", place)
        if self._shown_orders == self._query.sorted:
            return [places]
        return [choice(is_any_of(self._local("sort"), self._shown_orders), places, items(()))]

    def _markup(self, button: LowerButton, totals: n.ListLit, hint: n.Expr | None) -> n.Expr:
        query, cells = self._query, self._query.cells
        headings = items(
            s.map_of({"label": cells.label(x), "sort": self._sort_name(x)}) for x in query.columns
        )
        shown = pipe(self._local("rows"), "take", n.Int(_PAGE_SIZE))
        order: list[s.Operand] = [s.text(""), s.text(ORDERS[0])]
        if query.sorted:
            order = [self._local("sort"), self._local("dir")]
        is_filtered = [
            s.binary(s.field(QUERY, field.name), "!=", field.default or n.Unit())
            for field in (*query.filters(), *self._own_filters)
        ]
        return self._pages.draw(
            "table",
            self._prefix,
            headings,
            pipe(shown, "map", self._rows.function(self._row(button))),
            *order,
            s.either(s.negated(n.Name(self._local("is_valid"))), *is_filtered),
            *([totals] if totals.items or hint else []),
            *filter(None, [hint]),
        )

    def _row(self, button: LowerButton) -> n.Expr:
        rows = self._rows
        self._check_columns()
        row = {
            "id": rows.anchor(),
            "cells": items(map(self._query.cells.value, self._query.columns)),
            "buttons": self._buttons(self._table.columns.statements, button, None),
        }
        if self._table.address:
            row["link"] = self._table.address
        if self._has_selection:
            key = builtin("to_string", rows.field(rows.keys[0]))
            row["key"] = choice(s.equal(self._local("actions"), items(())), n.Unit(), key)
        return s.map_of(row)

    def _check_columns(self) -> None:
        """Report a slot's unknown fields now. The type checker runs only without other errors."""
        rows = self._rows
        known = [*rows.fields, *self._query.cells.states]
        for column in self._query.columns:
            if rows.slot and rows.fields and column.value is None and column.field not in known:
                self._pages.report(unknown_field(rows.type, column.field, known, column))

    # --- sorting ---

    def _sort_name(self, column: n.Column) -> n.Expr:
        field = self._query.cells.field_in(column)
        return s.text(field) if field in self._query.sorted else n.Unit()

    def _sort_links(self) -> list[n.Expr]:
        """Return a link for each order that has no heading, unless it is the current one."""
        query, prefix, ui = self._query, self._rows.prefix, self._pages.ui
        shown = [*map(query.cells.field_in, query.columns)]
        links: list[n.Expr] = []
        for position, field in enumerate(query.sorted):
            if field in shown or len(query.sorted) == 1:
                continue
            order = ORDERS[0] if position else query.default_order
            others = builtin("without", s.field(VIEW, "query"), texts([f"{prefix}page"]))
            chosen = texts([f"{prefix}sort", field, f"{prefix}dir", order]).items
            address = ui("address", s.field(VIEW, "path"), n.Update((others, *chosen)))
            label = s.text(label_of(self._rows.fields.get(field) or n.Param(field, s.ANY)))
            # Soma's catalogue has the placeholder `{field}`.
            text = builtin("translate", interpolated(["Sort by ", s.field("_by", "field")]), VIEW)
            arm = n.Arm((n.Binding("_by"),), None, ui("link", text, address))
            link = n.Match(s.map_of({"field": builtin("translate", label, VIEW)}), (arm,))
            links.append(choice(s.equal(self._local("sort"), s.text(field)), n.Unit(), link))
        return links

    # --- buttons ---

    def _selects(self, code: n.Node) -> bool:
        buttons = (node for node in walk(code) if isinstance(node, n.Button))
        return any(takes_selection(self._scope, button, self._rows.row) for button in buttons)

    def _buttons(
        self, written: Sequence[Any], button: LowerButton, selection: Selection | None
    ) -> n.Expr:
        """Return the List of the buttons of a selection, or else of those that a row has."""
        lists: list[n.Expr] = []
        for item in written:
            with self._pages.recovering():
                match item:
                    case n.Button() if self._selects(item) == bool(selection):
                        lists.append(button(item, selection))
                    case n.If() if self._selects(item) or not selection:
                        lists.append(self._conditional(item, button, selection))
        return reduce(lambda left, right: s.binary(left, "+", right), lists) if lists else items(())

    def _conditional(self, test: n.If, button: LowerButton, selection: Selection | None) -> n.Expr:
        branches = test.then.statements, branch_of(test.otherwise)
        for column in (x for branch in branches for x in branch if isinstance(x, n.Column)):
            fix = "put the `if` in the column's value: `name: if … { … } else { … }`"
            raise InvalidPage("an `if` among columns can only hold buttons", column, fix)
        if selection and self._rows.row in names_in([test.condition]):
            message = "a button for the selected rows cannot depend on one row"
            raise InvalidPage(message, test.condition, "move the button out of this `if`")
        buttons = (self._buttons(branch, button, selection) for branch in branches)
        return replace(choice(test.condition, *buttons), span=test.span)
