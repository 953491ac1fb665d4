"""The transitions of a row's state machines, for `slot.history` (design/serving.md).

They come from the histories of the entities, which know nothing of the row's versions. So the
caller says from which time on the row has been visible.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from ...context.call_context import BUS, BY_HAND, LATER, PYTHON, TIMER, is_address, user_named
from ...errors import invalid_value
from ...storage.entities import DAYS, KEEP, HistoryRecord
from ...values import Value
from ...values.string_format import excerpt
from ..owner import TiedStates
from ..transaction import CURRENT
from .slot_history import Version

_DAY_MS = 86_400_000
_SYSTEM = frozenset({"", TIMER, LATER, PYTHON, BUS})


class Transition(NamedTuple):
    """A `version` with its time and author, and its `states`, which are None for a gap."""

    version: Version
    states: Value

    @property
    def at(self) -> int:
        return int(self.version["replaced_at"])


def named_machines(slot: str, states: TiedStates | None, names: Value) -> list[Any]:
    """Return the machines with these names. Raises SomaError unless each has `rows(slot)`."""
    machines = states.machines if states else ()
    tied = {machine.decl.name: machine for machine in machines}
    if type(names) is not list or not all(type(name) is str and name in tied for name in names):
        raise invalid_value(
            f"{slot}.history takes a List of the names of machines with `rows({slot})`,"
            f" got {excerpt(names)}"
        )
    return [tied[name] for name in dict.fromkeys(names)]


def transitions_since(
    machine: Any, entity: str, since: int, is_creation: bool
) -> Iterator[Transition]:
    """Yield an entity's transitions from a time on, oldest first, after a gap if some are lost."""
    transaction, app = CURRENT.get(), machine.cell.app
    rows_read = transaction.rows_read
    key = machine.stored_key(transaction, entity)
    has_state = transaction.get(machine.table, key) is not None
    records = machine.entities.history(transaction, key) if has_state else []
    transaction.rows_read = rows_read  # a handler's bound counts no state for a row's history
    settings = app.spec.manifest.history
    retained_from = app.engine.clock() - int(settings.get("days", DAYS) * _DAY_MS)
    visible = [record for record in records if record.at >= since]
    # Only the visible records decide, or the gap would tell of the others.
    is_full = len(visible) >= settings.get("keep", KEEP)
    has_gap = has_state and (is_full or since <= retained_from)
    if has_gap:
        at = visible[0].at if visible else max(since, retained_from)
        yield Transition({"replaced_at": at}, None)
    old = machine.decl.initial if is_creation and not has_gap else None
    for record in records:
        if record.at >= since:
            states = {"machine": machine.decl.name, "old": old, "new": record.state}
            yield Transition({"replaced_at": record.at, **_author(record)}, states)
        old = record.state if is_creation or record.at >= since else None


def _author(record: HistoryRecord) -> Version:
    """Return a record's caller as a row's version has it, and so never a client's address."""
    if record.handler.endswith(BY_HAND):
        return {"handler": BY_HAND}
    if record.by in _SYSTEM:
        return {}
    return {"anonymous": True} if is_address(record.by) else {"by": user_named(record.by)}
