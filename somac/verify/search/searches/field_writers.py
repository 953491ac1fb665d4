"""Remembers which calls have changed each field, so that a rejected call can be prepared.

If `confirm(7)` fails at `talk.stage == Accepted`, and `decide(1, true)` has once stored that stage,
the proposal is `decide(7, true)`.
"""

from collections.abc import Hashable, Iterator
from typing import Any, NamedTuple

from somart.core.values import Variant

from ..inputs.call_edits import CALLER, NUMBERS, Position, inputs_of, with_inputs
from ..model.guard_log import LOOKUP, Guard
from ..model.program_state import ModelWorld, State, TableRow, key_parts
from ..model.trace_step import TraceEvent
from .attempts import Attempt
from .guard_repairs import parts_of, table_of


class _Change(NamedTuple):
    """A `call` that has changed a field in the row with the parts `key`, to `value`."""

    call: TraceEvent
    key: list[str]
    value: object


class FieldWriters:
    """The first call of each handler that has raised or lowered a number, or stored a variant."""

    def __init__(self, world: ModelWorld) -> None:
        self._world = world
        self._changes: dict[tuple[object, str], dict[Hashable, _Change]] = {}

    def note(self, call: TraceEvent, before: State, after: State) -> None:
        """Remember the fields of existing rows that a call has changed."""
        facts = self._world.facts
        old_rows = {facts[number][:2]: _fields(facts[number]) for number in before - after}
        for row in (facts[number] for number in sorted(after - before)):
            old = old_rows.get(row[:2], {})
            for name, value in _fields(row).items():
                if type(old.get(name)) is type(value) and old[name] != value:
                    effect = value.name if isinstance(value, Variant) else value > old[name]
                    known = self._changes.setdefault((row.table, name), {})
                    known.setdefault((call.handler, effect), _Change(call, _key(row), value))

    def helpers(self, attempt: Attempt, guard: Guard) -> Iterator[TraceEvent]:
        """Yield calls that change a field which `guard` has compared, in the same row."""
        operands = guard.left, guard.right
        for row in self.rows_read(attempt):
            for name, value in _fields(row).items():
                if not any(
                    type(operand) is type(value) and operand == value for operand in operands
                ):
                    continue
                changes = self._changes.get((row.table, name), {}).values()
                for change in sorted(changes, key=lambda change: change.value not in operands):
                    yield _for_row(change, _key(row))

    def rows_read(self, attempt: Attempt) -> list[TableRow]:
        """Return the rows that a call has looked up."""
        lookups = (guard for guard in attempt.guards.values() if guard.kind == LOOKUP)
        wanted = {(table_of(guard), *map(str, parts_of(guard))) for guard in lookups}
        rows = (self._world.facts[number] for number in sorted(attempt.start.state))
        tables = {table for table, *_ in wanted}
        return [row for row in rows if row.table in tables and (row.table, *_key(row)) in wanted]

    def variants_read(self, attempt: Attempt) -> frozenset[str]:
        """Return the names of the variants in those rows, which are usually their statuses."""
        values = (*_fields(row).values() for row in self.rows_read(attempt))
        return frozenset(value.name for value in values if isinstance(value, Variant))


def _fields(row: TableRow) -> dict[str, Any]:
    """Return the numbers and variants of a row. A row that is one itself has the field ""."""
    value = row.entry.value
    fields = value if isinstance(value, dict) else {"": value}
    return {name: field for name, field in fields.items() if type(field) in (*NUMBERS, Variant)}


def _key(row: TableRow) -> list[str]:
    return list(map(str, key_parts(row.key)))


def _for_row(change: _Change, key: list[str]) -> TraceEvent:
    """Return the call of a change, with another key in the first inputs that have named its row."""
    edits: dict[Position, object] = {}
    for old, new in zip(change.key, key, strict=False):
        for position, value in inputs_of(change.call).items():
            if str(value) == old and position not in (CALLER, *edits):
                edits[position] = int(new) if type(value) is int and new.isdecimal() else new
                break
    return with_inputs(change.call, edits)
