"""The requests of the support page, which are all sent to `POST /__soma/rows`."""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Annotated, Any, Literal, NamedTuple

import msgspec

from ...base import limits
from ...base.log_escaping import printable
from ...errors import SomaError
from ...executor.audit.slot_view import KEY, VALUE, Row, SlotView, display_text
from ...http.messages.message import RequestRejected
from ...jobs.history_upkeep import HistoryUpkeep
from ...txn.transaction import CURRENT
from ...values import text
from ..support.deleted_children import Child, DeletedChildren
from ..support.foreign_keys import ForeignKeys
from ..support.row_editor import (
    Effects,
    Rejection,
    RowEditor,
    add_obstacle,
    row_version,
    unused_key,
    write_obstacle,
)
from ..support.row_filters import DELETED_AT, DELETED_BY, Filter, choices_of, type_at
from ..support.row_form import RowForm
from ..support.row_history import row_history
from ..support.row_names import row_name, user_names
from ..support.row_search import Match, Search, search_rows
from ..support.type_labels import type_label
from ..support.value_inputs import Input
lazy from ...executor.app import App

Json = dict[str, Any]

_COLUMNS, _CELL_CHARS, _BULK_WRITES = 40, 200, 5
"""How much a page shows: of a list's columns and of each cell, and of a slot's bulk writes."""
_ROWS_IN_THE_WAY = 5
_RUNS = 20
"""How many waiting runs the confirmation of a deletion names."""
_READ_ONLY = "your role is read-only: changes require the role operator"


class _ListSlots(msgspec.Struct, tag_field="do", tag="slots"):
    pass


class _ListRows(Search, tag_field="do", tag="list"):
    slot: str


class _RowRequest(msgspec.Struct, tag_field="do"):
    slot: str
    key: str


class _Show(_RowRequest, tag="show"):
    pass


class _Save(_RowRequest, tag="save"):
    version: str
    fields: Annotated[dict[str, Input], msgspec.Meta(min_length=1)]


class _Delete(_RowRequest, tag="delete"):
    version: str
    confirmed: Effects | None = None


class _NewForm(msgspec.Struct, tag_field="do", tag="new"):
    slot: str


class _Add(_RowRequest, tag="add"):
    fields: dict[str, Input]


class _Restore(_RowRequest, tag="restore"):
    change: str
    version: str | None = None
    confirmed: bool = False
    children: Literal["none", "cascade", "earlier"] = "cascade"
    """What a deleted row comes back with. See `DeletedChildren.find`."""


_Write = _Save | _Delete | _Add | _Restore
_DECODER = msgspec.json.Decoder(_ListSlots | _ListRows | _Show | _NewForm | _Write)


class Operator(NamedTuple):
    """An authenticated operator. One who `has_login` has entered a key on the page.

    `audit` logs an action of theirs and its subject.
    """

    name: str
    may_write: bool
    audit: Callable[[str, str], None]
    has_login: bool = False


async def respond(app: App, operator: Operator, body: bytes) -> tuple[int, Json]:
    """Return the status and content of the response. Raises RequestRejected or SomaError."""
    try:
        request = _DECODER.decode(body)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        reason = f"invalid request: {printable(str(error))}"
        raise RequestRejected(400, reason, closes=False) from None
    views = app.edit_log.views
    if isinstance(request, _ListSlots):
        who = {"user": operator.name, "may_write": operator.may_write}
        who |= {"has_login": operator.has_login, "name": await _name_of(app, operator)}
        return 200, {"program": app.spec.name, "slots": list(views), **who}
    if (view := views.get(request.slot)) is None:
        raise RequestRejected(404, f"no slot '{printable(request.slot)}'", closes=False)
    if isinstance(request, _ListRows):
        operator.audit("slot read", view.name)
        return 200, await _list_rows(app, view, request)
    if isinstance(request, _Show):
        operator.audit("row read", f"{view.name} {request.key}")
        return 200, await _show_row(app, view, request.key, operator)
    if not operator.may_write:
        raise RequestRejected(403, _READ_ONLY, closes=False)
    if isinstance(request, _NewForm):
        key = display_text(await app.run(view.cell, False, unused_key, (app, view)))
        blank = RowForm(app, view, None, None)
        about_key = {"key": key, "key_parts": _key_parts(view)}
        return 200, {**about_key, "fields": blank.describe(), "shapes": blank.shapes()}
    version = None if isinstance(request, _Add) else request.version
    editor = RowEditor(app, view, request.key, version, operator.name)
    children, about_children = await _children_to_restore(app, view, request)
    outcome = await _write(app, editor, request, children, operator)
    if isinstance(outcome, Rejection):
        content: Json = {"error": outcome.error, "fields": outcome.fields}
        if outcome.links:
            content["links"] = outcome.links
        if children:
            content["has_children"] = True
        if isinstance(request, _Delete) and outcome.foreign_key:
            content |= await _rows_in_the_way(app, view, request.key, outcome.foreign_key)
        return outcome.status, content
    return 200, {
        "effects": list(map(list, outcome)),
        "change": editor.change,
        "warning": editor.warning,
        "runs": [run._asdict() for run in editor.runs[:_RUNS]],
        "run_count": len(editor.runs),
        "unversioned": [slot for slot, _, _ in outcome if not views[slot].slot.rules.versioned],
        **about_children,
    }


async def _name_of(app: App, operator: Operator) -> str:
    """Return the address or the name of an operator who has an account in the program."""
    view = next(iter(app.edit_log.views.values()), None)
    if view is not None and not operator.has_login:
        with suppress(SomaError):  # the page must open while the store is down
            names = await app.run(view.cell, False, user_names, (app, {operator.name}))
            return str(names.get(operator.name, operator.name))
    return operator.name


async def _children_to_restore(
    app: App, view: SlotView, request: _Write
) -> tuple[list[Child], Json]:
    """Return the rows that come back with a deleted one, and what the page says about others."""
    if not isinstance(request, _Restore) or request.version or request.children == "none":
        return [], {}
    search = DeletedChildren(app, view, view.slot.row_key(view.parse_key(request.key)))
    cascade = await search.find(with_earlier=False)
    unversioned = sorted(search.unversioned)
    everything = await search.find(with_earlier=True)
    earlier = _rows_by_slot(everything) - _rows_by_slot(cascade)
    children = everything if request.children == "earlier" else cascade
    return children, {"unversioned": unversioned, "earlier": dict(earlier)}


def _rows_by_slot(children: list[Child]) -> Counter[str]:
    return Counter(child.foreign_key.child.name for child in children)


async def _rows_in_the_way(app: App, view: SlotView, shown_key: str, foreign_key: str) -> Json:
    """Describe the rows that keep a row from being deleted, if they refer to it directly."""
    key = view.parse_key(shown_key)
    row = await app.run(view.cell, False, lambda: view.get(CURRENT.get(), view.slot.row_key(key)))
    for link in ForeignKeys(app, view).children(key, view.shown(row), foreign_key):
        condition = link["filters"][0] if "filters" in link else [KEY, "is", link["key"]]
        search = Search(filters=[Filter(*condition)])
        rows = (await search_rows(app, app.edit_log.views[link["slot"]], search)).rows
        named = [await _named(app, view, row) for row in rows[:_ROWS_IN_THE_WAY]]
        error = f"rows of {link['slot']} refer to this one: delete or change them first"
        return {"error": error, "in_the_way": {"all": link, "rows": named}}
    return {}


async def _named(app: App, view: SlotView, row: Match) -> list[str | None]:
    """Return the key and the name of a row. A membership is named after the user in its key."""
    parts = {x for x in row.key if type(x) is str} if type(row.key) is list else set()
    users = await app.run(view.cell, False, user_names, (app, parts))
    return [display_text(row.key), ", ".join(users.values()) or row_name(row.fields)]


async def _list_rows(app: App, view: SlotView, search: Search) -> Json:
    if search.deleted:
        await _adopt_log(app, view)
    page = await search_rows(app, view, search)
    references = ForeignKeys(app, view)
    names = [*row.fields for row in page.rows]
    if view.record and not view.slot.rules.encrypted:
        names = [*(field.name for field in view.record.fields), *names]
    if search.deleted:
        names = [DELETED_AT, DELETED_BY, *names]
    columns = list(dict.fromkeys(names or [VALUE]))[:_COLUMNS]
    longest = limits.DATA_SHOWN if page.is_log else _CELL_CHARS  # a record has no page of its own

    def describe(row: Match) -> Json:
        cells = [_shortened(display_text(row.fields.get(name)), longest) for name in columns]
        links = references.parents(row.key, row.fields)
        return {"key": display_text(row.key), "cells": cells, "links": links}

    key_parts = [f"{KEY}[{at}]" for at in range(len(view.decl.tuple_key))]
    return {
        **page._asdict(),
        "filters": {
            path: {"kind": type_at(view, path).name, "choices": [*choices_of(view, path)]}
            for path in (*columns, KEY, *key_parts)
        },
        "type": view.decl.type_text,
        "key_parts": _key_parts(view),
        "is_encrypted": view.slot.rules.encrypted,
        "is_versioned": view.slot.rules.versioned,
        "can_add": not (page.is_log or add_obstacle(view)),
        "columns": columns,
        "rows": list(map(describe, page.rows)),
        "bulk_writes": await _bulk_writes(app, view),
    }


def _key_parts(view: SlotView) -> list[Json]:
    """Describe the components of a slot's key. Only a tuple has several."""
    declared = view.decl.declared.key
    parts = declared.args if view.decl.tuple_key else (declared,)
    return [{"kind": part.name, "label": type_label(part)} for part in parts]


def _shortened(shown: str | None, longest: int) -> str | None:
    return f"{shown[:longest]}…" if shown and len(shown) > longest else shown


async def _adopt_log(app: App, view: SlotView) -> None:
    """Move the versions that an earlier release has stored, so that only one format is read."""
    if view.slot.history is not None:
        await HistoryUpkeep(app, view.cell, view.slot.history).adopt_log()


async def _bulk_writes(app: App, view: SlotView) -> Any:
    return await app.run(view.cell, False, app.edit_log.records, (view, None, _BULK_WRITES))


async def _show_row(app: App, view: SlotView, shown_key: str, operator: Operator) -> Json:
    lock = write_obstacle(view) if operator.may_write else _READ_ONLY

    def read() -> tuple[str, Row | None, str | None]:
        stored = view.slot.row_key(view.parse_key(shown_key))
        row = view.get(CURRENT.get(), stored)
        return stored, row, None if row is None or lock else row_version(app, view, row)

    await _adopt_log(app, view)
    stored, row, version = await app.run(view.cell, False, read)
    key, fields = view.key(stored), view.shown(row)
    references = ForeignKeys(app, view)
    history = await app.run(view.cell, False, row_history, (app, view, stored))
    form = None if row is None else RowForm(app, view, row, key)
    authors = {change["by"] for change in history["history"] if change["by"]}
    return {
        **history,
        "authors": await app.run(view.cell, False, user_names, (app, authors)),
        "name": row_name(fields),
        "version": version,
        "lock": lock,
        "is_versioned": view.slot.rules.versioned,
        "fields": form and form.describe(),
        "shapes": form and form.shapes(),
        "states": await app.run(view.cell, False, _states, (view, text(key))),
        "parents": references.parents(key, fields),
        "children": references.children(key, fields),
        "bulk_writes": await _bulk_writes(app, view),
    }


def _states(view: SlotView, entity: str) -> list[Json]:
    """Return the states that a row's cell has under its key."""
    transaction, states = CURRENT.get(), []
    for machine in view.cell.soma_bound:
        followed = machine.decl.followed_slot
        entry = transaction.get(machine.table, machine.stored_key(transaction, entity))
        # Without `rows(slot)`, only a stored state shows that the key names an entity.
        if followed == view.decl.name or (entry is not None and not followed):
            state = {"machine": machine.decl.name, "state": machine.decl.state_of(entry)}
            states.append({**state, "id": entity, "is_of_row": bool(followed)})
    return states


async def _write(
    app: App, editor: RowEditor, request: _Write, children: list[Child], operator: Operator
) -> Effects | Rejection:
    if isinstance(request, _Save):
        action, writing = "row edit", editor.save(request.fields)
    elif isinstance(request, _Add):
        action, writing = "row insertion", editor.save(request.fields)
    elif isinstance(request, _Restore):
        action = "row restore"
        writing = editor.restore(request.change, children, request.confirmed)
        if not request.confirmed:
            return await writing
    elif request.confirmed is None:
        return await editor.delete(None)
    else:
        action, writing = "row deletion", editor.delete(request.confirmed)
    result = "may have committed"
    try:
        outcome = await writing
        result = "was rejected" if isinstance(outcome, Rejection) else "succeeded"
    except SomaError as error:
        if error.definite is not False:
            result = "failed"
        raise
    finally:
        operator.audit(action, f"{request.slot} {request.key} {result}")
    if not isinstance(outcome, Rejection):  # without the key: not all viewers are operators
        app.node_events.notify(f"{action} in {request.slot} by {printable(operator.name)}")
    return outcome
