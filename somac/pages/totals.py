"""Lowers the option `sum` to the footer of a table.

    let _sums = _matches |> agg(i => ({}), "amount:sum", "paid:sum")
    _sums |> map(g => display_cell(AmountTotal { amount: decimal(g.amount_sum) }.amount, _view))

One report has all totals, and the store adds them up. Each becomes a field with the notes of its
column, so that it is shown in the same way.
"""

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.expansion.wire_notes import CURRENCY, currency_field
from ..workflows import syntax as s
from .columns import NUMBERS
from .page_scope import PageScope
from .rows import RowSource
from .syntax import VIEW, InvalidPage, builtin, displayed, items, pipe
from .table_queries import TableQuery

_NOTATION = ("places", CURRENCY)
"""The notes of a field that also hold for its total, unlike a maximum."""
_GROUP = "_group"
_FLOAT_DIGITS = 13
"""A Float has about 16 digits, and each addition may change the last one."""


def totals_of(scope: PageScope, query: TableQuery) -> tuple[s.Lines, n.ListLit]:
    """Return the code that adds up, and the total of each column or `()`. Both may be empty."""
    rows = query.rows
    summed = rows.named("sum", types=NUMBERS)
    shown = [*map(query.cells.field_in, query.columns)]
    for name in rows.options.get("sum", ()):
        if name.value in summed and name.value not in shown:
            message = f"no column shows '{name.value}', so its total has no place"
            scope.pages.report(InvalidPage(message, name, f"add the column `{name.value}`"))
    # Amounts in different currencies do not add up, so each currency has its own total.
    by_currency: dict[str, list[str]] = {}
    for field in summed:
        codes = filter(None, map(currency_field, rows.fields[field].type.constraints))
        by_currency.setdefault(next(codes, ""), []).append(field)
    lines: s.Lines = []
    totals: dict[str, n.Expr] = {}
    for code, fields in by_currency.items():
        key = s.text(code) if code else rows.function(s.map_of({}))
        groups = pipe(query.local("matches"), "agg", key, *(s.text(f"{x}:sum") for x in fields))
        variable = query.local(f"{code}_sums".lstrip("_"))
        lines.append(s.let(variable, pipe(groups, "sort_by", key) if code else groups))
        for field in fields:
            each = pipe(variable, "map", n.Lambda(_GROUP, _total(scope, rows, field, code)))
            totals[field] = each if code else pipe(each, "first")
    return lines, items(totals.get(name, n.Unit()) for name in shown if totals)


def _without_noise(total: n.Expr) -> n.Expr:
    """Return a sum of Floats as 0.3, and not as 0.30000000000000004."""
    digits = builtin("len", builtin("to_string", builtin("round", builtin("abs", total))))
    places = builtin("max", n.Int(0), s.binary(n.Int(_FLOAT_DIGITS), "-", digits))
    rounded = n.Try(s.call("round", total, places))  # it fails for an infinite sum
    return s.binary(s.field(rounded, "value"), "??", total)


def _total(scope: PageScope, rows: RowSource, name: str, code: str) -> n.Expr:
    declared, total = rows.fields[name].type, s.field(_GROUP, f"{name}_sum")
    if declared.name != "Decimal":
        return displayed(_without_noise(total) if declared.name == "Float" else total)
    notes = tuple(note for note in declared.constraints if note.name in _NOTATION)
    fields = [n.Param(name, replace(declared, optional=False, constraints=notes))]
    values: dict[str, s.Operand] = {name: builtin("decimal", total)}
    if code:
        fields.append(n.Param(code, rows.field_type(code)))
        values[code] = s.field(_GROUP, code)
    record = scope.pages.output.add_record(f"{name}_total", fields, rows.name.span)
    amount = s.field("_total", name)
    shown = builtin("display", amount, VIEW) if code else displayed(amount)
    return n.Match(s.record(record.name, values), (n.Arm((n.Binding("_total"),), None, shown),))
