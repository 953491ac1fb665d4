"""Lowers the option `export` to two routes of the page, which send all matches of a table.

GET /invoices/-/export.xlsx?q=…    the way to the table, its query, and then

stream_xlsx(_matches |> sort_by(…) |> map(i => { c0: export_cell(i.number, _view), … }), …)
"""

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.program import bare_name
from ..workflows import syntax as s
from .page_scope import PageScope
from .syntax import VIEW, builtin, items, keyword_span, pipe
from .table_queries import PageQuery, TableQuery
from .ways import Way

_FORMATS = {"xlsx": ("Export", "workbook"), "csv": ("CSV", "export")}
"""The text of each link, and the last word of its handler's name."""
_MOST_FOUND = 100_000
"""A search holds its matches in memory, unlike any other download."""
_TOO_MANY = "This search has too many matches for an export."


def add_export(scope: PageScope, table: n.Table, query: TableQuery, state: PageQuery) -> n.Expr:
    """Add the routes of a table's export, and return the links to them. Raises InvalidPage."""
    return items([_add_route(scope, table, query, state, form) for form in _FORMATS])


def _add_route(
    scope: PageScope, table: n.Table, query: TableQuery, state: PageQuery, form: str
) -> n.Expr:
    label, word = _FORMATS[form]
    way, suffix = Way(scope, table), f"/-/{query.rows.prefix}export.{form}"
    lines = [*query.bindings(), *query.reading(), *query.order_checks()]
    if query.search:
        is_few = s.binary(builtin("len", query.local("matches")), "<=", n.Int(_MOST_FOUND))
        is_small = s.either(s.equal(query.local("q"), s.text("")), is_few)
        lines.append(s.require(is_small, 422, s.text(_TOO_MANY)))
    ordered = query.local("matches")
    if query.sorted:
        ordered = "_ordered"
        lines.append(s.let(ordered, query.ordered()))
    lines.append(s.returning(_file(scope, query, ordered, form)))
    first: s.Lines = [scope.view(), *state.bindings(), *way.whole_page()]
    name = f"{scope.page.name}_{query.rows.prefix}{word}"
    route = way.route(name, "GET", suffix, [state.param], way.to(first, lines))
    own = {param.name for param in state.own_filters}
    route = replace(route, params=tuple(x for x in route.params if x.name not in own))
    scope.pages.add(scope.with_error_page(route), keyword_span(table))
    address = scope.pages.ui("address", scope.address(suffix), s.field(VIEW, "query"))
    return scope.pages.draw("download", s.text(label), address)


def _file(scope: PageScope, query: TableQuery, ordered: str, form: str) -> n.Expr:
    """Return the response with the rows in the variable `ordered`."""
    rows, cells, columns = query.rows, query.cells, _columns(query)
    row = s.map_of({f"c{at}": cells.exported(column) for at, column in enumerate(columns)})
    labels = items(builtin("translate", cells.label(column), VIEW) for column in columns)
    options: dict[str, n.Expr] = {"header": labels}
    if form == "csv":
        options["excel"] = s.binary(s.field(VIEW, "language"), "??", s.text("en"))
    name = bare_name(rows.slot.name) if rows.slot else scope.page.name
    listed = pipe(ordered, "map", rows.function(row))
    return builtin(f"stream_{form}", listed, s.text(f"{name}.{form}"), s.map_of(options))


def _columns(query: TableQuery) -> list[n.Column]:
    """Return the table's columns, and the currencies that a plain number would lose."""
    shown = {column.field for column in query.columns if column.value is None}
    codes = dict.fromkeys([*query.cells.currencies(column) for column in query.columns])
    span = query.rows.name.span
    added = [n.Column(code, None, None, span=span) for code in codes if code not in shown]
    return [*query.columns, *added]
