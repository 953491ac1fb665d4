"""Lowers `history` to a call of its piece.

    history leases[id] { rent }

becomes

    Ui.changes(_view, ["Rent"], leases.history(id) |> map(_change => {
        action: _change.action, by: _change.by, author: _change.author, at: display(_change.at),
        rows: [_change.old, _change.new] |> map(_row => if _row == () { () } else {
            { stored: [_row.rent], displayed: [display(_row.rent)] }
        }),
    }))

With a state among the fields, it reads `leases.history(id, 100, ["stage"])`, and the `rows` of a
transition have only that state.
"""

from collections.abc import Mapping, Sequence

from somart.core.base.limits import HISTORY_CHANGES

from ..frontend import nodes as n
from ..workflows import syntax as s
from .columns import Cells, columns_in
from .page_scope import PageScope
from .states import StateField, state_fields
from .syntax import InvalidPage, choice, displayed, items, pipe, placed, texts, unknown_field

_CHANGE, _ROW, _TRANSITION = "_change", "_row", "_transition"
_AUTHOR = "author"
"""The lookup that gives the users in a history their names."""


def history_of(scope: PageScope, history: n.History) -> n.Expr:
    """Return the markup that lists the changes of some fields of a row. Raises InvalidPage."""
    match history.subject:
        case n.Method(owner, "get", (key,)) if slot := scope.pages.types.slot(
            owner, scope.variables
        ):
            declared = s.item_of(slot.type)
        case _:
            fix = "write it like `history leases[id] { rent }`"
            raise InvalidPage("`history` takes a slot and a key", history.subject, fix)
    columns, states = _fields(scope, history, declared, state_fields(scope.pages, [slot]))
    options = (n.Int(HISTORY_CHANGES), texts(states)) if states else ()
    changes = placed(s.method(owner, "history", key, *options), history.subject.span)
    cells = Cells(scope, n.Name(_ROW), declared, [slot])
    values = [
        (n.Unit(), n.Unit()) if x.field in states else (_compared(cells, x), cells.value(x))
        for x in columns
    ]
    rows = _old_and_new(_CHANGE, values)
    if states:
        rows = _unless_transition(rows, columns, states)
    author, lookup = s.field(_CHANGE, _AUTHOR), scope.lookup(_AUTHOR, ())
    entry = {
        "action": s.field(_CHANGE, "action"),
        "by": s.field(_CHANGE, "by"),
        "author": lookup.label(author) if lookup else author,
        "at": displayed(s.field(_CHANGE, "at")),
        "rows": rows,
    }
    entries = pipe(changes, "map", n.Lambda(_CHANGE, s.map_of(entry)))
    return scope.pages.draw("changes", items(map(cells.label, columns)), entries)


def _compared(cells: Cells, column: n.Column) -> n.Expr:
    """Return what tells whether a field has changed. An amount changes with its currency."""
    stored, codes = cells.stored(column.field), cells.currencies(column)
    return items([stored, *map(cells.stored, codes)]) if codes else stored


def _old_and_new(owner: str, values: Sequence[tuple[n.Expr, n.Expr]]) -> n.Expr:
    """Return the stored and the shown `values` of `_row`, for `owner.old` and `owner.new`."""
    stored, shown = items(x for x, _ in values), items(x for _, x in values)
    version = choice(s.is_absent(_ROW), n.Unit(), s.map_of({"stored": stored, "displayed": shown}))
    sides = items(s.field(owner, name) for name in ("old", "new"))
    return pipe(sides, "map", n.Lambda(_ROW, version))


def _unless_transition(
    rows: n.Expr, columns: Sequence[n.Column], states: Mapping[str, StateField]
) -> n.Expr:
    """Return the `rows` of a change, or for a transition those that have its states."""
    values: list[tuple[n.Expr, n.Expr]] = []
    for column in columns:
        if column.field not in states:
            values.append((n.Unit(), n.Unit()))
            continue
        is_its_own = s.equal(s.field(_TRANSITION, "machine"), s.text(column.field))
        badge = states[column.field].badge(n.Name(_ROW))
        values.append((choice(is_its_own, n.Name(_ROW), n.Unit()), badge))
    either = choice(s.is_absent(_TRANSITION), rows, _old_and_new(_TRANSITION, values))
    arm = n.Arm((n.Binding(_TRANSITION),), None, either)
    return n.Match(s.field(_CHANGE, "transition"), (arm,))


def _fields(
    scope: PageScope, history: n.History, declared: n.TypeRef, tied: Mapping[str, StateField]
) -> tuple[list[n.Column], dict[str, StateField]]:
    """Return the columns, and the states among them. Raises InvalidPage."""
    columns = columns_in(history.columns, "history")
    fields = scope.pages.types.fields(declared)
    if not fields:
        fix = "read the changes with `slot.history(key)`, and list them in a table"
        raise InvalidPage("`history` shows the fields of a record", history.subject, fix)
    for column in columns:
        with scope.pages.recovering():
            if column.value is not None:
                raise InvalidPage("`history` only shows stored fields", column, "name a field")
            if column.field not in fields and column.field not in tied:
                raise unknown_field(declared, column.field, fields, column)
    names = (column.field for column in columns if column.field not in fields)
    return columns, {name: tied[name] for name in names if name in tied}
