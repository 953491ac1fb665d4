"""Lowers `figure` and `chart` to calls of their pieces.

    chart [bars] for m in months { month, paid }

becomes

    let _points = months |> map(m => [[m.month, m.paid], [display(m.month), display(m.paid)]])
    Ui.chart(_view, "bars", ["Month", "Paid"], _points |> map(x => x[0]), _points |> map(x => x[1]))
"""

from ..frontend import nodes as n
from ..workflows import syntax as s
from .columns import Cells, columns_in
from .page_scope import PageScope
from .rows import RowSource
from .syntax import VIEW, InvalidPage, builtin, displayed, items, pipe, placed

_KINDS = ("bars", "lines")
_NUMBERS = ("Int", "BigInt", "Float", "Decimal", s.ANY.name)
_POINTS, _POINT = "_points", "_point"


def figure_of(scope: PageScope, figure: n.Figure) -> n.Expr:
    """Return the markup of one number with its label."""
    return scope.pages.draw("figure", figure.label, displayed(figure.value))


def chart_of(scope: PageScope, chart: n.Chart) -> tuple[s.Lines, n.Expr]:
    """Return the code that computes a chart's values, and its markup. Raises InvalidPage."""
    rows = RowSource(scope.pages, chart.rows, scope.variables, scope.page, bars="", lines="")
    kinds = [kind for kind in _KINDS if kind in rows.options] or ["bars"]
    if kinds[1:]:
        raise InvalidPage("a chart has either bars or lines", chart.rows, "remove one option")
    columns = columns_in(chart.columns, "chart")
    _require_series(chart, columns, rows)
    cells = Cells.of_rows(scope, rows)
    values = [placed(x.value or cells.stored(x.field), x.span) for x in columns]
    shown = [_shown(cells, column, value) for column, value in zip(columns, values, strict=True)]
    if columns[0].field in rows.fields:  # Its type decides how the axis is drawn.
        values[0] = placed(cells.stored(columns[0].field), columns[0].span)
    points = pipe(rows.query(), "map", rows.function(s.pair(items(values), items(shown))))
    parts = (
        pipe(_POINTS, "map", n.Lambda(_POINT, s.method(_POINT, n.INDEX, n.Int(position))))
        for position in (0, 1)
    )
    labels = items(map(cells.label, columns))
    return [s.let(_POINTS, points)], scope.pages.draw("chart", s.text(kinds[0]), labels, *parts)


def _shown(cells: Cells, column: n.Column, value: n.Expr) -> n.Expr:
    label = None if column.value else cells.looked_up(column.field)
    return placed(label or builtin("display", value, VIEW), column.span)


def _require_series(chart: n.Chart, columns: list[n.Column], rows: RowSource) -> None:
    fix = "name the category first, and then the numbers: `{ month, charged, paid }`"
    if len(columns) < 2:
        raise InvalidPage("a chart needs a category and a series", chart, fix)
    for column in columns[1:]:
        declared = rows.field_type(column.field).name
        if column.value is None and declared not in _NUMBERS:
            message = f"a chart cannot draw '{column.field}', which is {declared}"
            raise InvalidPage(message, column, fix)
