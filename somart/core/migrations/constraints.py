"""Checks the invariants and `unique` properties of slots on the rows that a migration converts."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from hashlib import blake2b
from typing import Any, NamedTuple, cast

from ..errors import REQUIRE_FAILED, SomaError
from ..model.query import Columns
from ..storage.fetching import fetch_all
from ..storage.interface import NotFetched, TableHandle
from ..storage.rows import Key
from ..txn.slots.slot import Slot
from ..txn.slots.unique_fields import field_path, unique_values
from ..txn.transaction import CURRENT, drive
from ..values import Value, equal
from ..values.file_references import described
from ..values.json_codec import to_json
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .cell_migrations import CellMigrations
from .coordinator import Migrations
lazy from ..rules.condition import Condition


class Problem(NamedTuple):
    """What a converted row violates, and the keys of the other rows that are involved."""

    reason: str
    other_keys: tuple[Key, ...] = ()


Test = Callable[[Key], Problem | None]
"""Returns the problem of the row with a key, or None if it is valid."""


class Constraints:
    """The constraints of a cell's slots. They apply to rows as the running program sees them."""

    def __init__(self, migrations: Migrations, cell: CellMigrations) -> None:
        self._migrations = migrations
        self._cell = cell
        self.program_view = migrations.reader
        self._key_by_unique_value: dict[bytes, Key] = {}
        """The key that has each unique value. No index has the converted values yet."""

    def forget(self) -> None:
        """Discard the unique values seen so far, which only a running check needs."""
        self._key_by_unique_value.clear()

    def keeps_state_in_memory(self, number: int) -> bool:
        """Return whether checking a migration collects unique values in this process's memory."""
        steps = self._cell.migrations[number].conversions
        return any(
            self._changed_uniques(number, step.target)
            for step in steps
            if step.target in self._cell.cell.soma_slots
        )

    def check(self, number: int, source: str, keys: Sequence[Key], is_first: bool) -> None:
        """Check the rows that migration `number` derives from `keys` of the slot `source`.

        Invariants that cover a whole slot are checked only with the first page (`is_first`). Raises
        RowFailure, or NotFetched if remote rows must be fetched first.
        """
        for step in self._cell.migrations[number].conversions:
            if step.source != source:
                continue
            tests: list[tuple[Test, Sequence[Key]]] = [
                (partial(self._duplicate, step.target, fields), keys)
                for fields in self._changed_uniques(number, step.target)
            ]
            tests += self._invariants(self._cell.slots[step.target], keys, is_first)
            with self._converted_rows():
                for test, tested_keys in tests:
                    self._apply(number, source, test, tested_keys)

    @contextmanager
    def _converted_rows(self) -> Iterator[None]:
        """Make the current transaction read converted rows inside the block, without waiting."""
        transaction = CURRENT.get()
        saved = transaction.base, transaction.no_wait
        transaction.base = self._migrations.reader(transaction.base)
        transaction.no_wait = True
        try:
            yield
        finally:
            transaction.base, transaction.no_wait = saved

    def _apply(self, number: int, source: str, test: Test, keys: Sequence[Key]) -> None:
        """Raise RowFailure for the first key that fails `test`, or NotFetched for missing rows."""
        missing = []
        for key in keys:
            try:
                if problem := test(key):
                    raise self._cell.converter.failure(
                        number, source, key, problem.reason, *problem.other_keys
                    )
            except NotFetched as absent:
                # Go on, so that the rows for all keys are fetched together.
                missing.append(absent.with_traceback(None))
        if missing:
            raise NotFetched(partial(fetch_all, missing))

    def _invariants(
        self, slot: Slot, keys: Sequence[Key], is_first: bool
    ) -> Iterator[tuple[Test, Sequence[Key]]]:
        """Yield the test of each invariant of a slot, with the keys for which it must run."""
        # An invariant of the whole slot needs only one evaluation, with any key.
        any_key = keys[:1] if is_first else ()
        rules = cast("Any", self._cell.cell.app).rules
        if rules:
            for _, part in rules.invariants.get(slot.table, ()):
                test = partial(self._violation, slot.table, part)
                yield test, keys if part.is_per_row else any_key
        for info in self._cell.cell.soma_invariants.values():
            # An invariant that has effects is not among `rules`.
            # It can only be run as it is for a write.
            if slot.name in info.slots and info.source not in slot.excuses:
                yield partial(_rejection, slot), keys if "_key" in info.source else any_key

    def _violation(self, table: TableHandle, part: Condition, key: Key) -> Problem | None:
        """Return the problem if the row with `key` exists and violates an invariant."""
        if CURRENT.get().get(table, key) is None or not drive(part.evaluate(unescaped(key))):
            return None
        return Problem(f"the result violates the {part.rule.title}")

    def _changed_uniques(self, number: int, slot: str) -> list[Columns]:
        """Return the `unique` groups of a slot with a field that the migration does not copy."""
        steps = [step for step in self._cell.migrations[number].conversions if step.target == slot]
        declared = self._cell.cell.soma_slots[slot].unique
        return [
            fields
            for fields in declared
            if any(field_path(path)[0] not in steps[0].keeps for path in fields)
        ]

    def _duplicate(self, name: str, fields: Columns, key: Key) -> Problem | None:
        """Return the problem if an earlier row has the same values in the unique `fields`."""
        values = self._values(name, fields, key)
        if any(value is None for value in values):
            return None
        digest = blake2b(
            to_json([name, list(fields), described(values)]).encode(), digest_size=12
        ).digest()
        other: Key = self._key_by_unique_value.get(digest, key)
        # The other row may have been changed since it was checked, so read its values again.
        if other != key and equal(self._values(name, fields, other), values):
            shown = excerpt(self._cell.slots[name].visible_key(other))
            reason = f"the result violates unique({', '.join(fields)}), as does row {shown}"
            return Problem(reason, (other,))
        self._key_by_unique_value[digest] = key
        return None

    def _values(self, name: str, fields: Columns, key: Key) -> list[Value]:
        """Return the values of the unique `fields` in one row of the slot `name`."""
        slot = self._cell.slots[name]
        entry = slot.view().get(slot.table, key)
        return unique_values(fields, None if entry is None else entry.value)


def _rejection(slot: Slot, key: Key) -> Problem | None:
    """Return the problem if a slot's invariants would reject a write of the row with `key`."""
    try:
        if CURRENT.get().get(slot.table, key) is not None:
            slot.check_invariants("set", key)
    except SomaError as error:
        if error.kind != REQUIRE_FAILED:
            raise
        return Problem("the result violates an invariant")
    return None
