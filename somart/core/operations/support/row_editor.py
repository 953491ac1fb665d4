"""Writes one row for an operator, unless it has changed since they read it."""

import hmac
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from ...base.secret_text import MASK
from ...context.call_context import BY_HAND, SYSTEM, call_scope
from ...errors import REQUIRE_FAILED, TYPE, SomaError
from ...executor.audit.edit_log import CHANGED, DELETED, Author, Record, describe_change
from ...executor.audit.operator_writes import finish_operator_write
from ...executor.audit.slot_view import Row, SlotView
from ...executor.imported_ids import reserve_ids
from ...protocols.id_ranges import ids_in
from ...rules.incremental import Violation
from ...txn.slots.unique_fields import field_path
from ...txn.transaction import CURRENT, fetched, repeatable
from ...validation.violations import ConstraintViolation
from ...values import Value
from ...values.json_codec import to_json
from ...values.row_digest import row_digest
from .deleted_children import Child, ChildRestore
from .deleted_rows import last_version, restore_with_states
from .foreign_keys import Link
from .row_form import InvalidFields, RowForm
from .row_history import restore_warning, restored_value
from .rule_advice import advice_on
from .value_inputs import Input
from .waiting_runs import WaitingRun, waiting_runs
lazy from ...executor.app import App

Effects = list[tuple[str, str, int]]
"""Each slot that a write reaches, whether rows are changed or deleted there, and how many."""

_VIA = "support page"
_OUTDATED = "the row has changed since you opened it: reload it, and repeat your change"
_TAKEN = "a row with this key exists already"
_OTHER_EFFECTS = "the rows that refer to this one have changed: review the deletion again"
_CONCEALED = "the row does not have its declared type: correct its fields, or delete it"


class Rejection(NamedTuple):
    """Why nothing was written, with the messages for the `fields` at fault."""

    status: int
    error: str
    fields: Mapping[str, str] = frozendict()
    foreign_key: str = ""
    """The title of the violated rule, which may be a foreign key."""
    links: Sequence[Link] = ()
    """The rows whose change may let the write pass."""


def write_obstacle(view: SlotView) -> str:
    """Return why the page cannot write to a slot, or ""."""
    if view.slot.table.merges_increments:
        return (
            "this slot is eventual or causal, so a concurrent change could go unnoticed:"
            " use soma eval --write"
        )
    return ""


def add_obstacle(view: SlotView) -> str:
    """Return why the page cannot add rows to a slot, or ""."""
    if view.slot.rules.encrypted or view.decl.declared.name == "List":
        return "this slot is encrypted or a List: add to it with soma eval --write"
    return write_obstacle(view)


def unused_key(app: App, view: SlotView) -> int | None:
    """Draw an id for a new row, if handlers give a slot's rows the keys of `next_id`."""
    counters = app.spec.storage.id_sources.get(view.decl.table)
    if counters and view.decl.declared.key.name == "Int":
        return view.cell.next_id(min(counters))
    return None


def row_version(app: App, view: SlotView, row: Row) -> str:
    """Return a string that changes with a row, and says nothing about its secrets."""
    secret = app.edit_log.digest_key(view) if _has_secrets(view, row) else b""
    return hmac.digest(secret, row_digest(row.error, row.value), "sha256").hex()


def _has_secrets(view: SlotView, row: Row | None) -> bool:
    return MASK in to_json(view.shown(row))


class RowEditor:
    """The writes of the operator `by` to the `version` of a row. They may raise SomaError.

    An absent row has the version None. A preview leaves its `runs`, `change` and `warning` here.
    """

    def __init__(self, app: App, view: SlotView, key: str, version: str | None, by: str) -> None:
        self._app = app
        self._view = view
        self._key = view.parse_key(key)
        self._version = version
        self._author = Author(by, _VIA)
        self._stored: Row | None = None
        self.runs: list[WaitingRun] = []
        self.change: Record | None = None
        self.warning = ""

    async def save(self, entered: Mapping[str, Input]) -> Effects | Rejection:
        """Replace some fields of the row, or add the row if it is absent."""
        app, view = self._app, self._view
        if self._version is None and (obstacle := add_obstacle(view)):
            return Rejection(409, obstacle)

        def write(row: Row | None) -> None:
            value = RowForm(app, view, row, self._key).apply(entered)
            self._store(value)
            if row is None:  # a handler must not draw the same id later
                own_id = value.get("id") if type(value) is dict else None
                reserve_ids(app, view.decl.table, max([0, *ids_in(self._key), *ids_in(own_id)]))

        return await self._run(write)

    async def restore(
        self, change: str, children: list[Child], is_confirmed: bool
    ) -> Effects | Rejection:
        """Store the row as it was before a change. Unless that `is_confirmed`, only try it.

        A deleted row comes back with its `children`.
        """
        view = self._view

        def write(row: Row | None) -> None:
            key = view.slot.row_key(self._key)
            value, warnings = restored_value(self._app, view, key, change)
            self.change = describe_change(view, row, Row(value))
            warnings.append(restore_warning(self._app, view, change))
            if row is None:
                deletion = last_version(view.slot, key)
                states = deletion[1].value.get("states") if deletion else None
                warnings += restore_with_states(view.slot, key, states, partial(self._store, value))
            else:
                self._store(value)
            self.warning = "; ".join(filter(None, warnings))

        return await self._run(write, not is_confirmed, children)

    def _store(self, value: Value) -> None:
        view = self._view
        self._stored = Row(value)
        value = view.slot.checked(self._key, value)
        view.slot.set(self._key, value)

    async def delete(self, confirmed: Effects | None) -> Effects | Rejection:
        """Delete the row if that has the `confirmed` effects. For None, only return them."""

        def write(_row: Row | None) -> None:
            self._view.slot.delete(self._key)
            if confirmed is None:
                self.runs = waiting_runs(self._app, self._view)
            elif confirmed != self._effects():
                raise SomaError(_OTHER_EFFECTS, REQUIRE_FAILED)

        return await self._run(write, is_preview=confirmed is None)

    async def _run(
        self,
        write: Callable[[Row | None], None],
        is_preview: bool = False,
        children: Sequence[Child] = (),
    ) -> Effects | Rejection:
        if obstacle := write_obstacle(self._view):
            return Rejection(409, obstacle)

        async def body() -> Effects | Rejection:
            outcome = await self._attempt(write, children)
            # A rejection is returned, since an error would count as a failure of the program.
            if is_preview or isinstance(outcome, Rejection):
                CURRENT.get().restart()
            return outcome

        cell = self._view.cell
        with call_scope(cell.soma_path, BY_HAND, self._author.by, SYSTEM):
            outcome: Effects | Rejection = await self._app.run(cell, True, body)
        return outcome

    async def _attempt(
        self, write: Callable[[Row | None], None], children: Sequence[Child]
    ) -> Effects | Rejection:
        app, view, transaction = self._app, self._view, CURRENT.get()
        row = await fetched(lambda: view.get(transaction, view.slot.row_key(self._key)))
        version = None if row is None else await fetched(row_version, app, view, row)
        if version != self._version:
            return Rejection(409, _TAKEN if self._version is None else _OUTDATED)
        try:
            await fetched(repeatable, write, row)
            if children:
                restore = ChildRestore(app, children)
                await restore.store()
                self.warning = "; ".join(filter(None, [self.warning, *restore.warnings()]))
            if app.rules is not None:  # a preview never reaches the check at commit
                await app.rules.check(transaction)
            await finish_operator_write(app, self._author)
        except InvalidFields as invalid:
            return Rejection(422, "some fields are invalid", invalid.problems)
        except ConstraintViolation as error:
            return Rejection(422, error.public_message)
        except Violation as violation:
            fields = view.shown(self._stored or row)
            advice = advice_on(app, violation.title, view, self._key, fields)
            return Rejection(409, advice.error, advice.fields, violation.title, advice.links)
        except SomaError as error:
            if error.kind == TYPE:  # its message may quote the row
                is_secret = _has_secrets(view, self._stored) or _has_secrets(view, row)
                return Rejection(422, _CONCEALED if is_secret else error.message)
            if error.kind != REQUIRE_FAILED:
                raise
            return Rejection(409, error.bare_message, self._duplicate_fields(error))
        return self._effects()

    def _effects(self) -> Effects:
        counts = Counter(
            (view.name, DELETED if entry is None else CHANGED)
            for view, _, entry in self._app.edit_log.pending_writes()
        )
        return sorted((slot, action, rows) for (slot, action), rows in counts.items())

    def _duplicate_fields(self, error: SomaError) -> dict[str, str]:
        """Return the fields of the `unique` that an error is about."""
        for fields in self._view.decl.unique:
            if tuple(fields) == error.duplicate_fields:
                return {field_path(field)[0]: error.client_message for field in fields}
        return {}
