"""Lowers `history` to a call of its piece.

    history leases[id] { rent }

becomes

    Ui.changes(_view, ["Rent"], leases.history(id) |> map(_change => {
        action: _change.action, by: _change.by, author: _change.author, at: display(_change.at),
        rows: [_change.old, _change.new] |> map(_row => if _row == () { () } else {
            { stored: [_row.rent], shown: [display(_row.rent)] }
        }),
    }))
"""

from ..frontend import nodes as n
from ..workflows import syntax as s
from .columns import Cells, columns_in
from .page_scope import PageScope
from .syntax import InvalidPage, choice, displayed, items, pipe, placed, unknown_field

_CHANGE, _ROW = "_change", "_row"
_AUTHOR = "author"
"""The lookup that gives the users in a history their names."""


def history_of(scope: PageScope, history: n.History) -> n.Expr:
    """Return the markup that lists the changes of some fields of a row. Raises InvalidPage."""
    match history.subject:
        case n.Method(owner, "get", (key,)) if slot := scope.pages.types.slot(
            owner, scope.variables
        ):
            changes = placed(s.method(owner, "history", key), history.subject.span)
        case _:
            fix = "write it like `history leases[id] { rent }`"
            raise InvalidPage("`history` takes a slot and a key", history.subject, fix)
    declared = s.item_of(slot.type)
    columns = _fields(scope, history, declared)
    cells = Cells(scope, n.Name(_ROW), declared, [slot])
    stored = items(cells.stored(column.field) for column in columns)
    version = s.map_of({"stored": stored, "shown": items(map(cells.value, columns))})
    rows = items(s.field(_CHANGE, name) for name in ("old", "new"))
    author, lookup = s.field(_CHANGE, _AUTHOR), scope.lookup(_AUTHOR, ())
    entry = {
        "action": s.field(_CHANGE, "action"),
        "by": s.field(_CHANGE, "by"),
        "author": lookup.label(author) if lookup else author,
        "at": displayed(s.field(_CHANGE, "at")),
        "rows": pipe(rows, "map", n.Lambda(_ROW, choice(s.is_absent(_ROW), n.Unit(), version))),
    }
    entries = pipe(changes, "map", n.Lambda(_CHANGE, s.map_of(entry)))
    return scope.pages.draw("changes", items(map(cells.label, columns)), entries)


def _fields(scope: PageScope, history: n.History, declared: n.TypeRef) -> list[n.Column]:
    columns = columns_in(history.columns, "history")
    fields = scope.pages.types.fields(declared)
    if not fields:
        fix = "read the changes with `slot.history(key)`, and list them in a table"
        raise InvalidPage("`history` shows the fields of a record", history.subject, fix)
    for column in columns:
        with scope.pages.recovering():
            if column.value is not None:
                raise InvalidPage("`history` only shows stored fields", column, "name a field")
            if column.field not in fields:
                raise unknown_field(declared, column.field, fields, column)
    return columns
