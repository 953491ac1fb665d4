"""Lowers the body of a page to a GET route that collects its parts.

    page home() [GET "/"] { title "Home"  if c { Ui.link("Help", "/help") } }

becomes

    on home(_req: Request) [GET "/", rejected_to(_home_error)] {
        let _view = Ui.view(_req, frame())
        let _parts: List<Any> = []
        _title = "Home"
        if c { _parts += [Ui.link("Help", "/help")] }
        Ui.page(_view, _title, _parts)
    }
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.expansion.wire_notes import SOURCES, label_of
from ..workflows import syntax as s
from .buttons import LoweredButton
from .columns import Cells, columns_in
from .histories import history_of
from .labels import label_of_piece
from .notices import document
from .overviews import chart_of, figure_of
from .page_scope import PageScope, fixed_title
from .rows import RowSource
from .selections import Selection
from .statements import branch_of
from .syntax import (
    InvalidPage,
    items,
    keyword_span,
    names_in,
    placed,
    placed_lines,
    without_notes,
)
from .table_queries import FILTER_FORMS, PageQuery, TableQuery
from .tables import LoweredTable

_TITLE, _PARTS = "_title", "_parts"


class LoweredPage:
    """One page. Raises InvalidPage."""

    def __init__(self, scope: PageScope) -> None:
        self._scope = scope
        self._pages = scope.pages
        self._queries: dict[int, TableQuery] = {}
        tables = [node for node in walk(scope.page.body) if isinstance(node, n.Table)]
        for position, table in enumerate(tables):
            with self._pages.recovering():
                self._queries[id(table)] = TableQuery(scope, table, position)
        self._state = self._add_query_record() if tables else None
        self._buttons: list[LoweredButton] = []
        self._hints: dict[int, str] = {}
        """For the id of a slot, the variable with the text of the button that adds a row to it."""
        self._has_main_action = any(
            isinstance(node, n.Button) and node.is_form for node in walk(scope.page.body)
        )

    def handler(self) -> n.Handler:
        """Return the page's own route, and add those of its buttons."""
        scope, page, state = self._scope, self._scope.page, self._state
        with self._pages.recovering():
            _reject_late_guards(page.body.statements)
        params = list(scope.params)
        lines: s.Lines = [scope.view()]
        if state:
            params = [*(x for x in params if x not in state.own_filters), state.param]
            lines += state.bindings_or_defaults()
        lines.append(s.let(_TITLE, s.text(label_of(n.Param(page.name, s.ANY))), s.ANY))
        lines.append(s.let(_PARTS, items(()), s.list_of(s.ANY)))
        parts = self._lines(page.body.statements)
        if state and state.own_filters:
            lines.append(s.let(FILTER_FORMS, items(()), s.list_of(s.ANY)))
            title = n.Assign(_TITLE, "=", replace(fixed_title(page)))
            parts += state.after_error([title, n.Assign(_PARTS, "=", n.Name(FILTER_FORMS))])
        lines += (s.let(hint, n.Unit(), s.optional(s.STRING)) for hint in self._hints.values())
        notices = [*button.notice() for button in self._buttons]
        lines += [*parts, *document(scope, _TITLE, [*scope.link_up(), *notices], _PARTS)]
        body = replace(s.block(lines), span=page.body.span)
        handler = n.Handler(
            page.name, tuple(params), page.annotations, body, None, page.named, page.routes
        )
        handler = replace(scope.with_error_page(handler), page_role=n.PAGE, span=page.span)
        return placed(handler, keyword_span(page))

    def _add_query_record(self) -> PageQuery:
        page = self._scope.page
        own_filters = [param for param in self._scope.queried if param.may_be_missing]
        fields = [*query.fields() for query in self._queries.values()]
        fields += (replace(x, type=without_notes(x.type, SOURCES)) for x in own_filters)
        names = [field.name for field in fields]
        if twice := next((name for name in names if names.count(name) > 1), None):
            message = f"the address of this page would have '{twice}' twice"
            fix = "a table has `q`, `sort`, `dir`, `page`, its filters, and `…_from` and `…_to`"
            self._pages.report(InvalidPage(message, page, fix))
        record = self._pages.output.add_record(f"{page.name}_query", fields, keyword_span(page))
        return PageQuery(record, own_filters, names)

    def _lines(self, parts: Sequence[Any]) -> s.Lines:
        lines: s.Lines = []
        for part in parts:
            with self._pages.recovering():
                lines += placed_lines(self._part(part), part)
        return lines

    def _part(self, part: n.Node) -> s.Lines:
        match part:
            case n.Let(name, value) if self._scope.is_volatile(value) and self._is_passed(name):
                return [part, s.let("_", name)]  # only the button's post may use it
            case n.Let() | n.Assign() | n.Require() | n.Return():
                return [part]
            case n.If(condition, then, otherwise):
                branches = self._lines(then.statements), self._lines(branch_of(otherwise)) or None
                return [replace(s.when(condition, *branches), span=part.span)]
            case n.ExprStmt(value):
                return [_adding(items([value]))]
            case n.Heading(value, is_title=True):
                return [n.Assign(_TITLE, "=", self._label(value))]
            case n.Heading(value):
                return [_adding(items([self._pages.draw("heading", self._label(value))]))]
            case n.Show():
                return self._show(part)
            case n.History():
                return [_adding(items([history_of(self._scope, part)]))]
            case n.Figure():
                return [_adding(items([figure_of(self._scope, part)]))]
            case n.Chart():
                lines, chart = chart_of(self._scope, part)
                return [*lines, _adding(items([chart]))]
            case n.Table():
                return self._table(part)
            case n.Button(is_form=True):
                lines, form = self._button(part).form_in_place()
                return [*lines, _adding(form)]
            case n.Button():
                return self._page_button(self._button(part))
        fix = "move it to a helper; to repeat markup, write `rows |> map(row => markup(…))`"
        raise InvalidPage("a page cannot have this statement", part, fix)

    def _label(self, value: n.Expr) -> n.Expr:
        return label_of_piece(self._pages, self._scope.page, value)

    def _is_passed(self, variable: str) -> bool:
        buttons = [node for node in walk(self._scope.page.body) if isinstance(node, n.Button)]
        return variable in names_in(buttons)

    def _show(self, show: n.Show) -> s.Lines:
        written = columns_in(show.columns, "show")
        declared = self._pages.types.of(show.subject, self._scope.variables)
        lines: s.Lines = []
        name = show.subject.name if isinstance(show.subject, n.Name) else "_subject"
        if not isinstance(show.subject, n.Name):
            lines.append(s.let(name, show.subject))
        holders = self._pages.types.slots_with(declared)
        cells = Cells(self._scope, n.Name(name, span=show.subject.span), declared, holders)
        return [*lines, _adding(items([cells.shown(written)]))]

    def _table(self, table: n.Table) -> s.Lines:
        if self._state is None or (query := self._queries.get(id(table))) is None:
            return []  # its error has been reported

        def markup(button: n.Button, selection: Selection | None) -> n.Expr:
            return self._button(button, None if selection else query.rows, selection).markup()

        hint = self._hints.get(id(query.rows.slot))
        lowered = LoweredTable(self._scope, table, query, self._state)
        lines, shown = lowered.lower(markup, n.Name(hint) if hint else None)
        return [*lines, _adding(items(shown))]

    def _page_button(self, button: LoweredButton) -> s.Lines:
        """Show a button outside the tables. The first that deletes nothing is the main action."""
        is_main = not (self._has_main_action or button.is_dangerous)
        self._has_main_action |= is_main
        lines = [_adding(button.markup(is_main))]
        slot = button.added_to()
        is_listed = slot and any(query.rows.slot is slot for query in self._queries.values())
        if is_listed and id(slot) not in self._hints:
            self._hints[id(slot)] = f"_{button.name}_hint"
            lines.append(n.Assign(self._hints[id(slot)], "=", button.text_if_shown()))
        return lines

    def _button(
        self, button: n.Button, rows: RowSource | None = None, selection: Selection | None = None
    ) -> LoweredButton:
        called = button.target.span.text.partition("(")[0].rpartition(".")[2].strip()
        taken = {other.name for other in self._buttons}
        numbered = (f"{called}_{number}" for number in range(2, len(taken) + 2))
        name = next(free for free in (called, *numbered) if free not in taken)
        self._buttons.append(LoweredButton(self._scope, button, name, rows, selection))
        return self._buttons[-1]


def _adding(parts: n.Expr) -> n.Stmt:
    return n.Assign(_PARTS, "+=", parts)


def _reject_late_guards(parts: Sequence[Any], has_button: bool = False) -> None:
    """Reject a `require` after a button. It would hide the button, but not guard its form."""
    for part in parts:
        if has_button and isinstance(part, n.Require):
            message = "this rejection does not guard the buttons above it"
            raise InvalidPage(message, part, "move it before the first button")
        if isinstance(part, n.If):
            _reject_late_guards(part.then.statements, has_button)
            _reject_late_guards(branch_of(part.otherwise), has_button)
        has_button = has_button or any(isinstance(node, n.Button) for node in walk(part))
