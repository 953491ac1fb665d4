"""Slot operations such as `slot.get(k)`, with enforcement of properties and invariants."""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import cached_property, partial
from types import NoneType
from typing import Any
lazy from dis import get_instructions

from ... import ops
from ...base import limits
from ...errors import (
    FAILURES,
    REQUIRE_FAILED,
    TYPE,
    SomaError,
    as_soma_error,
    invariant_violated,
    require_failed,
    type_error,
)
from ...model.index_spec import IndexSpec, parse_index
from ...model.query import INT_KEY, KEY, Comparison, key_columns
from ...model.slot_properties import rules_of
from ...model.stored_types import parse_type
from ...storage.fetching import gather
from ...storage.interface import ALL, TRANSIENT, KeyRange, NotFetched, TableHandle
from ...storage.rows import IncrementEntry, Item, Key, TableEntry, is_reserved_key
from ...storage.value_codec import encode, storable
from ...values import Value, text
from ...values.json_codec import looks_like_json
from ...values.number_coercion import as_int
from ...values.slot_keys import (
    AFTER_ESCAPED,
    ESCAPE,
    escaped,
    key_for_write,
    locate,
    plain_key,
    unescaped,
)
from ..eviction_cursor import EvictionCursor
from ..owner import Owner, ReferenceGuard, Removal, RowGuard, SlotSpec, TiedStates
from ..prefetch.row_decoder import RowDecoder
from ..transaction import CURRENT, Transaction, drive
from .key_ranges import KeyBounds, string_bounds
from .row_changes import RowChanges, has_masked
from .row_transitions import named_machines
from .slot_history import SlotHistory
from .slot_index import SlotIndex
from .slot_queries import SlotQueries
from .unique_fields import UniqueFields
lazy from ..machines.entity_state_machine import Machine
lazy from ..translation import RowTranslation

_UNDONE: tuple[type[BaseException], ...] = (*FAILURES, NotFetched)
"""The exceptions after which an operation must have had no effect."""

Values = list[Any]
Keys = list[Any]
Make = Callable[[Any, int, int], TableEntry]
"""Builds a table entry from a value, its write time and its expiry time."""


class Slot:
    """A slot of a cell, bound to its tables. Operations need a running transaction."""

    def __init__(self, decl: SlotSpec, cell: Owner) -> None:
        engine = self._engine = cell.app.engine
        base = decl.table
        self.name = decl.name
        self.rules = rules_of(decl.props)
        self._table = engine.table(base, self.rules)
        self._log = engine.table(f"{base}#log", self.rules, log=True)
        self.history = SlotHistory(self._table, cell) if self.rules.versioned else None
        self._clock = engine.clock
        self._record_key = engine.record_key
        self._sums = self._table.merges_increments and not (
            self.rules.timed or self.rules.immutable
        )
        invariants = [info for info in cell.soma_invariants.values() if decl.name in info.slots]
        self._invariants = [(info.source, getattr(cell, info.method)) for info in invariants]
        self.excuses: dict[str, Callable[[TableHandle, Key], bool]] = {}
        """By invariant: whether it is false after a write only because of rows stored earlier."""
        self.cascade: Callable[[str, TableEntry], None] | None = None
        """Deletes or changes the rows whose foreign key refers to a deleted row."""
        self.has_deleted_rows_read = False
        """Whether the audience of an event may read its rows after their deletion."""
        # Counting conflicts with every insertion and deletion, so it is done only where needed.
        self._counts = any(_uses_slot_length(invariant) for _, invariant in self._invariants)
        self._indexes: Sequence[Any] = decl.indexes
        self._access_paths = decl.access_paths
        self._spec, self._type = cell.app.spec, decl.type_text
        self._app, self._row_type = cell.app, decl.declared.row
        self._translation: RowTranslation | None = None
        self._converts_reads = False
        self.view: Callable[[], Transaction] = CURRENT.get
        """Returns the current transaction, with this slot's rows as the program sees them."""
        self.key_view: Callable[[], Transaction] = CURRENT.get
        """The same for reads of keys and counts, which need no translation."""
        self.policy: RowGuard | None = None
        self.states: TiedStates | None = None
        """The states of the machines that name it in `rows(…)`."""
        self.agrees_with: Callable[[TableHandle], bool] = lambda _table: False
        """Whether its stored rows are known to satisfy the enforced rules that read a table too."""
        self.is_read_by_policy: Callable[[], bool] = lambda: False
        """For a policy, an absent caller must not find the row of a user named "null"."""
        self.references: dict[str, ReferenceGuard] = {}
        """The foreign keys into slots that hide rows, by the names of their rules."""
        self._stores_unchanged = False
        """Whether a write can bypass `view`."""
        whole_key = INT_KEY if decl.int_keys else KEY
        self._key_columns = key_columns(decl.tuple_key) if decl.tuple_key else (whole_key,)
        self._is_sharded = cell.soma_scale is not None and decl.name in cell.soma_scale.shards
        is_exact = self._spec.types.keeps_strings(parse_type(self._type).row)
        self._parses = not (is_exact or decl.declared.holds_strings)
        self._timed = self.rules.timed
        self._evicts = self.rules.evict is not None
        self._unique_fields = decl.unique
        self.unique: list[UniqueFields] = []
        self.indexes: dict[IndexSpec, SlotIndex] = {}
        self._indexes_values = False
        self._free = not self._invariants and not (
            decl.unique
            or self.rules.timed
            or self.rules.has_size_limits
            or self.rules.immutable
            or self.rules.versioned
            or self.rules.capacity is not None
        )

    def index(self, machine: Machine | None) -> None:
        """Set up the slot's indexes and its translation. `machine` supplies state columns."""
        types, row = self._spec.types, parse_type(self._type).row
        self._stores_unchanged = not (self.rules.encrypted or types.is_translated(row, reads=False))
        if types.is_translated(row) or types.has_older_forms(row):
            found = RowTranslation(types, row)
            self._translation, self.view = found, found.view
        self._machine = machine
        for spec in self._indexes:
            self.declare(parse_index(spec))
        self.unique = [
            UniqueFields(self.name, fields, [*self.indexes.values()], self.declare, self.read)
            for fields in self._unique_fields
        ]
        if self.rules.encrypted:
            self.view = partial(_secret_view, self.view)

    def stores_text_of(self, column: str) -> bool:
        """Return whether the stored form of each row contains its String in a column."""
        (stored,) = parse_index(column).columns
        if self._translation is not None:
            stored = self._translation.column(stored)
        defaults = (step[3] for step in stored.steps if len(step) > 3)
        return not (self._converts_reads or self.rules.encrypted or any(defaults))

    def convert_reads(self, convert: Callable[[Value], Value]) -> None:
        """Pass each stored row through a function before the program sees it."""
        if (translation := self._translation) is None:
            translation = RowTranslation(self._spec.types, parse_type(self._type).row)
            self._translation, self.view = translation, translation.view
            if self.rules.encrypted:
                self.view = partial(_secret_view, self.view)
        read, self._converts_reads = translation.read, True
        translation.read = lambda stored: read(convert(stored))

    def protect(self, policy: RowGuard) -> None:
        """Have policies check every write."""
        self.policy, self._free = policy, False

    def tie(self, states: TiedStates) -> None:
        """Have every insertion and removal reported to the states of its rows."""
        self.states, self._free = states, False

    def guard_reference(self, rule: str, guard: ReferenceGuard) -> None:
        """Have every write reported to the guard of a foreign key."""
        self.references[rule], self._free = guard, False

    def declare(self, spec: IndexSpec) -> SlotIndex:
        """Return one of the slot's indexes. A new one must be declared before the store opens."""
        if spec not in self.indexes:
            stores = self._engine, self._table, self._machine, self._translation
            index = self.indexes[spec] = SlotIndex(spec, *stores)
            self._indexes_values |= index.index is not None and index.index.reads_values
        return self.indexes[spec]

    @cached_property
    def queries(self) -> SlotQueries:
        """The slot's prepared queries."""
        indexes = {spec: self.declare(spec) for spec in map(parse_index, self._indexes)}
        return SlotQueries(self, indexes, self._access_paths(), self._key_columns, self._is_sharded)

    @cached_property
    def decoder(self) -> RowDecoder | None:
        """The decoder of its fetched rows, or None if each read must pass through the slot."""

        def read(stored: Value) -> Value:
            value = self.read(stored)
            return None if self._parses and type(value) is str else value

        if self.rules.encrypted or self._evicts or self._converts_reads:
            return None
        return RowDecoder(self._spec.types, parse_type(self._type).row, read)

    @property
    def plain_key(self) -> Callable[[Value], str]:
        """The function that returns the usual keys as they are stored, and "" for others."""
        return plain_key

    def translated(self, rows: Sequence[Item], table: TableHandle) -> Sequence[Item]:
        """Return the rows that a cursor has read from the transaction as the program sees them."""
        if (snapshot := CURRENT.get().snapshot) is not None and table is self._table:
            return snapshot[self].visible([key for key, _ in rows])  # type: ignore[no-any-return]
        return self.translated_entries(rows, table)

    def translated_entries(self, rows: Sequence[Item], table: TableHandle) -> Sequence[Item]:
        """Do what `translated` does for rows that have their entries, which a snapshot's lack."""
        if self._translation is not None:
            view: Any = self._translation.view()
            rows = view.rows(table, rows)
        return rows if self.policy is None else self.policy.visible(list(rows))

    def read(self, stored: Value) -> Value:
        """Return a stored value as the program sees it."""
        return stored if self._translation is None else self._translation.read(stored)

    @property
    def local(self) -> Slot:
        """The slot itself, so that in a debugger `local` is synchronous for a `SharedSlot` too."""
        return self

    @property
    def table(self) -> TableHandle:
        """The table of keyed values."""
        return self._table

    @property
    def log(self) -> TableHandle:
        """The table of records added by `append`."""
        return self._log

    # --- reading ---------------------------------------------------------------------------------

    def get(self, key: Value) -> Value:
        """Return the value, or unit if the key is missing.

        A String that is a JSON Map or List is returned parsed, unless the slot is declared to hold
        Strings or, with strict types, any value.
        """
        if key.__class__ is not str:
            if key is None and self.is_read_by_policy():
                return None
            key = text(key)
        if ESCAPE <= key < AFTER_ESCAPED:
            key = self.stored_key(key)
        entry = self.view().get(self._table, key)
        if entry is None:
            return None
        if self._evicts:
            CURRENT.get().touch(self._table, key)
        value = entry.value
        is_parsed = self._parses and value.__class__ is str and value
        return self.read(looks_like_json(value)) if is_parsed else value

    def has(self, key: Value) -> bool:
        """Return whether the key exists, even if its value is unit."""
        view, table = self.key_view(), self._table
        read = view.header if table.has_headers else view.get
        return read(table, self.stored_key(text(key))) is not None

    def len(self) -> int:
        """Return the number of visible keys plus the number of log records."""
        return self._size(self.key_view(), local=False)

    def total(self) -> int:
        """Return `len` including the rows that policies hide."""
        return self._size(CURRENT.get(), local=False)

    def _size(self, transaction: Transaction, local: bool) -> int:
        count = transaction.count
        if transaction.may_batch:  # the first count could become outdated during a second wait
            return sum(gather(partial(count, table, local) for table in (self._table, self._log)))
        return count(self._table, local) + count(self._log, local)

    def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Keys:
        """Return the visible keys in ascending order.

        A non-negative `most` limits the result to the first keys after `after`, or to the `last`
        ones.
        """
        wanted = page(most, last) if type(after) in (str, NoneType) else ALL
        if wanted is not ALL:
            wanted = wanted._replace(after=after and escaped(after))
        return self._visible(self.key_view().keys(self._table, wanted))

    def key_bounds(self, comparisons: Iterable[Comparison[Value]]) -> tuple[KeyBounds, bool]:
        """Return the range of keys that comparisons select, and whether it reflects them all."""
        return string_bounds(comparisons)

    def _visible(self, keys: Keys) -> Keys:
        first = bisect_left(keys, ESCAPE)
        has_escaped = first < len(keys) and keys[first] < AFTER_ESCAPED
        return list(map(unescaped, keys)) if has_escaped else keys

    def visible_key(self, key: str) -> Value:
        """Return a stored key as the program sees it."""
        return unescaped(key)

    def stored_key(self, key: str) -> str:
        """Return where a key's row is, or would be. An earlier release may have hidden it."""
        if not is_reserved_key(key):
            return escaped(key)
        return locate(key, partial(CURRENT.get().get, self._table))

    def _key_to_write(self, key: str) -> str:
        """Return `stored_key`, after making a row visible that an earlier version has hidden."""
        stored, transaction = self.stored_key(key), CURRENT.get()
        if not is_reserved_key(stored):
            return stored
        transaction.write(self._table, escaped(key), transaction.get(self._table, key))
        transaction.write(self._table, key, None)
        return escaped(key)

    def _call_text(self, operation: str, key: str | None) -> str:
        """Return a write as error messages name it, such as `set("pear")`."""
        if operation == "delete" and self.policy is not None and self.policy.hides_rows():
            return "delete(…)"  # a cascade may have reached a hidden row
        shown = "" if key is None else self.visible_key(key)
        return (
            f'{operation}("{shown}")'
            if key is not None and type(shown) is str
            else f"{operation}({text(shown)})"
        )

    def values(self, most: Value = None, last: bool = False) -> Values:
        """Return the values as stored, in the order of `keys`."""
        return [entry.value for _, entry in self.view().scan(self._table, page(most, last))]

    def list(self, most: Value = None, last: bool = False) -> Values:
        """Return the log's records in order, or the values if the log is empty."""
        log = self.view().scan(self._log, page(most, last))
        return [entry.value for _, entry in log] if log else self.values(most, last)

    def as_map(self) -> dict[str, Any]:
        """Return the slot as a Map, which is what a bare slot name means in a guard."""
        return {unescaped(key): entry.value for key, entry in self.view().scan(self._table)}

    def changes(
        self, key: Value, limit: Value = limits.HISTORY_CHANGES, names: Value = None
    ) -> Values:
        """Return `slot.history(key, limit, names)`. Raises SomaError for an invalid argument."""
        machines = None if names is None else named_machines(self.name, self.states, names)
        try:
            stored = self.row_key(key)
        except SomaError as error:
            if error.kind in TRANSIENT:
                raise
            return []  # no row can have such a key
        row = self.view().get(self._table, stored)
        if row is not None and self._parses:
            row = TableEntry(self.get(key))
        return self._row_changes.of(stored, row, limit, self.policy, machines)

    @cached_property
    def _row_changes(self) -> RowChanges:
        if self.history is None:
            raise type_error(f"slot '{self.name}' keeps no history: declare it `versioned`")
        return RowChanges(
            self.name, self.history, self._version_as_read, self._spec.types, self._row_type
        )

    def _version_as_read(self, stored: Value) -> Value:
        """Return an old version as `get` would. Raises SomaError if it has another type."""
        is_parsed = self._parses and type(stored) is str and stored
        value = self.read(looks_like_json(stored) if is_parsed else stored)
        return self._app.codecs.of_type(value, self.name, self._row_type.text)

    def backend(self) -> str:
        """Return the name of the storage backend, `memory`, `sqlite` or `postgresql`."""
        return getattr(self._table, "backend", "sqlite" if self._table.durable else "memory")

    # --- writing ---------------------------------------------------------------------------------

    def set(self, key: Value, value: Value) -> Value:
        """Insert or replace a value. Raises SomaError if a property or invariant forbids it."""
        if key.__class__ is not str:
            key = key_for_write(key, value)
        if ESCAPE <= key < AFTER_ESCAPED:
            key = self._key_to_write(key)
        if self._free and self._stores_unchanged:
            CURRENT.get().write(self._table, key, TableEntry(storable(value)))
        elif self._free:
            self.view().write(self._table, key, TableEntry(storable(value)))
        else:
            self._put(key, storable(value), TableEntry)
        return None

    @cached_property
    def checked(self) -> Callable[[Value, Value], Value]:
        """Validates what a row changes under a key, and returns the row. Raises SomaError."""
        return self._app.codecs.row_check(self, self._row_type.text)

    def set_checked(self, key: Value, value: Value) -> Value:
        """Do `set` with a value that has yet to be `checked`."""
        return self.set(key, self.checked(key, value))

    def insert_checked(self, key: Value, value: Value, *handlers: str) -> Value:
        """Do `insert` with a value that has yet to be `checked`."""
        return self.insert(key, self.checked(key, value), *handlers)

    def insert(self, key: Value, value: Value, *handlers: str) -> Value:
        """Do `set` with a key that contains a new id. Raises SomaError if an earlier row has it.

        If `handlers` are given, the key is new only in calls of those.
        """
        transaction = CURRENT.get()
        is_new = not handlers or (transaction.cause and transaction.cause.handler in handlers)
        if is_new and self._is_committed(transaction, stored := self.row_key(key)):
            error = require_failed(
                f"next_id() gave an id that slot '{self.name}' already has:"
                f" {self._call_text('set', stored)} refused. Advance the counter with"
                f" `soma import HOST:PORT --into {self.name} --last-id N`"
            )
            error.status = 409
            raise error
        return self.set(key, value)

    def _is_committed(self, transaction: Transaction, key: str) -> bool:
        transaction.assume_absent(self._table, key)
        try:
            return transaction.base.get(self._table, key) is not None
        except NotFetched:
            if self._table.merges_increments:  # the write must succeed without the key's owners
                return False
            raise

    def row_key(self, key: Value) -> str:
        """Return where the row of a key of the slot's type is. Raises SomaError for other keys."""
        return self.stored_key(self._stored(key))

    def _stored(self, key: Value) -> str:
        return text(key)

    def add(self, key: Value, amount: Value, default: Value = None) -> Value:
        """Do `set(key, (get(key) ?? default) + amount)`, preserving other nodes' concurrent
        additions.

        Returns unit. Raises SomaError if `+` or `set` would.
        """
        return self._increment(key, amount, default, ops.add)

    def subtract(self, key: Value, amount: Value, default: Value = None) -> Value:
        """Subtract `amount` in the same way that `add` adds it."""
        return self._increment(key, amount, default, ops.sub)

    def _increment(
        self, key: Value, amount: Value, default: Value, operator: Callable[[Value, Value], Value]
    ) -> Value:
        if key.__class__ is not str:
            key = key_for_write(key, amount)
        value = Slot.get(self, key)  # a tuple key is already encoded
        if ESCAPE <= key < AFTER_ESCAPED:
            key = self._key_to_write(key)
        before = default if value is None else value
        after = operator(before, amount)
        self._put(key, storable(after), self._increment_factory(key, before, after, value is None))
        return None

    def _increment_factory(self, key: str, before: Value, after: Value, absent: bool) -> Make:
        """Return an entry factory that records the increment for other nodes, if mergeable."""
        if not self._sums or before.__class__ is not int or after.__class__ is not int:
            return TableEntry
        transaction = CURRENT.get()
        pending = transaction.writes.get(self._table)
        own = pending is not None and key in pending.data
        entry = transaction.get(self._table, key) if own else None
        if own and not isinstance(entry, IncrementEntry):
            return TableEntry  # already set in this transaction, so it stays a plain write
        amount, default = after - before, before if absent else 0
        if isinstance(entry, IncrementEntry):
            amount, default = amount + entry.amount, entry.default
        return lambda value, _written, _expires: IncrementEntry(value, amount, default)

    def _put(self, key: str, value: Value, make: Make) -> None:
        transaction = CURRENT.get()
        if self._translation is not None:
            value = self._translation.store(value)
        if self._free:
            transaction.write(self._table, key, make(value, 0, 0))
            return
        mark = transaction.guard()
        try:
            self._set(transaction, key, value, make)
            self.check_invariants("set", key)
        except _UNDONE:
            transaction.rollback(mark)
            raise
        transaction.release()

    def delete(self, key: Value) -> bool:
        """Delete a key and return whether it existed.

        Raises SomaError if `retain` or an invariant forbids it.
        """
        key = self.stored_key(text(key))
        transaction = CURRENT.get()
        is_enough = self._table.has_headers and not self.needs_value(deletes=True)
        entry = (transaction.header if is_enough else transaction.get)(self._table, key)
        if entry is None or (self.policy is not None and not self.policy.may_delete(key)):
            return False
        mark = transaction.guard()
        try:
            self.remove({key: entry})
            if self.cascade is not None:
                self.cascade(key, entry)
            self.check_invariants("delete", key)
        except _UNDONE:
            transaction.rollback(mark)
            raise
        transaction.release()
        return True

    def needs_value(self, deletes: bool) -> bool:
        """Return whether `has`, or with `deletes` a deletion, depends on the value of its row."""
        if deletes and (self._indexes_values or self.cascade or self.history is not None):
            return True
        return self.policy is not None and self.policy.needs_values(deletes)

    @property
    def removes_unread(self) -> bool:
        """Whether a cascade may `remove` the keys that an index lists, without their rows."""
        if self.history is not None or self.rules.retain is not None or self.has_deleted_rows_read:
            return False
        is_migrating = getattr(CURRENT.get().base, "converts", None)
        return not (self._converts_reads or (is_migrating and is_migrating(self._table)))

    def remove(self, rows: Mapping[str, TableEntry | None], by_cascade: bool = False) -> None:
        """Delete the rows under some stored keys, as a part of `delete`. Raises SomaError."""
        transaction = CURRENT.get()
        for key, entry in rows.items():
            if entry is not None:
                self._reject_if_retained(entry, key)
                self._save_version(transaction, key, entry, None)
        self._erase(self._table, rows, "deleted", by_cascade)

    def overwrite(self, key: str, value: Value) -> None:
        """Replace the row under a stored key whatever the policies say, as a part of `delete`."""
        transaction = CURRENT.get()
        if (old := transaction.get(self._table, key)) is not None:
            new = self._entry(self.stored_form(value))
            self._save_version(transaction, key, old, new)
            transaction.write(self._table, key, new)

    def stored_form(self, value: Value) -> Value:
        """Return a value as it is stored, which is the inverse of `read`."""
        return value if self._translation is None else self._translation.store(value)

    def referring_value(self, path: Sequence[str], key: str, row: Value) -> Value:
        """Return the value at a `RuleSpec.referring_path` of a stored key and its `read` row."""
        root, _, component = path[0].partition("[")
        value = self.visible_key(key) if root == "_key" else row
        if component:
            value = value[int(component[:-1])]
        if root not in ("_key", "_value"):
            for name in path:
                value = looks_like_json(value) if type(value) is str and value else value
                value = value.get(name) if type(value) is dict else None
        return value

    @property
    def is_bulk_loadable(self) -> bool:
        """Whether the app's constraints are all that an insertion checks, and a row all it adds."""
        rules = self.rules
        is_limited = rules.timed or rules.has_size_limits or rules.capacity is not None
        has_states = any(one.index and one.index.machine for one in self.indexes.values())
        is_declared = all(source in self.excuses for source, _ in self._invariants)
        return is_declared and not (is_limited or has_states or rules.encrypted or self._evicts)

    def unique_on(self, field: str) -> UniqueFields:
        """Return the slot's `unique` of exactly one field."""
        return self.unique[[*map(tuple, self._unique_fields)].index((field,))]

    def _erase(
        self, table: TableHandle, keys: Collection[Key], removal: Removal, by_cascade: bool = False
    ) -> None:
        CURRENT.get().erase(table, keys, by_cascade)
        if self.states is not None and table is self._table:
            self.states.end(keys, removal)

    def append(self, value: Value) -> Value:
        """Append a record to the slot's log and return unit."""
        transaction = CURRENT.get()
        key = self._record_key(self._log)
        mark = transaction.guard()
        try:
            stored = storable(value)
            if self._translation is not None:
                stored = self._translation.store(stored)
            if self.policy is not None:
                self.policy.check_write(self._log, key, stored)
            self._limit_element(stored)
            for unique in self.unique:
                unique.check(transaction, self._log, key, stored)
            self._ensure_capacity(transaction, "append", None)
            self._add(transaction, self._log, key, self._entry(stored), new=True)
            self.check_invariants("append", key)
        except _UNDONE:
            transaction.rollback(mark)
            raise
        transaction.release()
        return None

    def _set(self, transaction: Transaction, key: str, value: Value, make: Make) -> None:
        if self.policy is not None:
            self.policy.check_write(self._table, key, value)
        self._limit_sizes(key, value)
        for unique in self.unique:
            unique.check(transaction, self._table, key, value)
        old = transaction.get(self._table, key)
        for reference in self.references.values():
            reference.on_write(key, old, value)
        if old is None:
            if self.states is not None:
                self.states.begin(key)
            self._ensure_capacity(transaction, "set", key)
        elif self.rules.immutable:
            what = self._call_text("set", key)
            raise require_failed(f"slot '{self.name}' is immutable: {what} refused, the key exists")
        elif self._evicts:
            transaction.touch(self._table, key)
        new = self._entry(value, make)
        self._save_version(transaction, key, old, new)
        self._add(transaction, self._table, key, new, old is None)

    @staticmethod
    def _add(
        transaction: Transaction, table: TableHandle, key: Any, entry: TableEntry, new: bool
    ) -> None:
        transaction.write(table, key, entry)
        if new and table.rules.evict is not None:
            _eviction_cursor(transaction, table).add(key)

    # --- properties ------------------------------------------------------------------------------

    def _entry(self, value: Value, make: Make = TableEntry) -> TableEntry:
        if not self._timed:
            return make(value, 0, 0)
        now = self._clock()
        ttl = self.rules.ttl
        return make(value, now, 0 if ttl is None else now + max(ttl, self.rules.retain or 0))

    def _retained(self, entry: TableEntry) -> bool:
        retain = self.rules.retain
        return retain is not None and self._clock() < entry.written + retain

    def _reject_if_retained(self, entry: TableEntry, key: str) -> None:
        if self._retained(entry):
            what = self._call_text("delete", key)
            left = entry.written + (self.rules.retain or 0) - self._clock()
            raise require_failed(
                f"slot '{self.name}' retains its entries: {what} refused for {left} ms more"
            )

    def _save_version(
        self, transaction: Transaction, key: str, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        if self.history is None:
            return
        if new is not None and has_masked(transaction, self.history):
            self._row_changes.reject_masks(self.read(new.value))
        states = self.states.stored_states(key) if self.states and new is None else None
        self.history.save(transaction, key, old, new, states)

    def _limit_sizes(self, key: str, value: Value) -> None:
        if not self.rules.has_size_limits:
            return
        self._limit("max_key_bytes", self.rules.max_key_bytes, unescaped(key))
        if self.rules.max_value_bytes is not None:
            self._limit("max_value_bytes", self.rules.max_value_bytes, encode(value)[1])
        if value.__class__ is list:
            for item in value:
                self._limit_element(item)

    def _limit_element(self, value: Value) -> None:
        if self.rules.max_element_bytes is not None:
            self._limit("max_element_bytes", self.rules.max_element_bytes, encode(value)[1])

    def _limit(self, name: str, limit: int | None, stored: str) -> None:
        size = len(stored.encode("utf-8", "surrogatepass"))
        if limit is not None and size > limit:
            raise require_failed(f"{name}({limit}) of slot '{self.name}' exceeded: {size} bytes")

    def _ensure_capacity(self, transaction: Transaction, operation: str, key: str | None) -> None:
        capacity = self.rules.capacity
        if capacity is None:
            return
        used = self._size(transaction, local=True)
        while used >= capacity:
            if not (self._evicts and self._evict(transaction, log_first=key is None)):
                what = self._call_text(operation, key)
                raise require_failed(
                    f"capacity({capacity}) of slot '{self.name}' reached: {what} refused"
                )
            used -= 1

    def _evict(self, transaction: Transaction, log_first: bool) -> bool:
        tables = (self._log, self._table) if log_first else (self._table, self._log)
        return any(self._evict_from(transaction, table) for table in tables)

    def _evict_from(self, transaction: Transaction, table: TableHandle) -> bool:
        key = _eviction_cursor(transaction, table).take(transaction, self._retained)
        if key is not None:
            self._erase(table, [key], "evicted")
        return key is not None

    # --- invariants ------------------------------------------------------------------------------

    @property
    def has_invariants(self) -> bool:
        return bool(self._invariants)

    def check_invariants(self, operation: str, key: Key) -> None:
        """Raise SomaError if an invariant of the slot's memory block is now false."""
        if self._invariants:
            transaction = CURRENT.get()
            # If an invariant needs remote data, the whole write is undone and repeated.
            before, transaction.no_wait = transaction.no_wait, True
            try:
                self._evaluate_invariants(operation, key)
            finally:
                transaction.no_wait = before

    def _evaluate_invariants(self, operation: str, written: Key) -> None:
        table, key = (self._log, None) if operation == "append" else (self._table, written)
        shown = "" if key is None else self.visible_key(key)
        for source, invariant in self._invariants:
            try:
                holds = drive(invariant(self.total() if self._counts else 0, self.name, shown))
            except FAILURES as error:
                # An invariant does not apply to values of another type, such as the `()` of a
                # missing key. Any other error leaves it unchecked, so the write must fail.
                if as_soma_error(error).kind not in (TYPE, REQUIRE_FAILED):
                    raise
                continue
            if holds is False and not (
                source in self.excuses and self.excuses[source](table, written)
            ):
                raise invariant_violated(self.name, self._call_text(operation, key))


def _secret_view(view: Callable[[], Transaction]) -> Transaction:
    """Return the view of an encrypted slot, and note that the call's errors may quote its rows."""
    if (cause := CURRENT.get().cause) is not None:
        cause.has_secrets = True
    return view()


def page(most: Value, last: bool) -> KeyRange:
    """Return the range of the first or `last` keys; all keys if `most` is unit or negative."""
    number = -1 if most is None else as_int(most)
    return ALL if number < 0 else KeyRange(limit=number, last=last)


def _eviction_cursor(transaction: Transaction, table: TableHandle) -> EvictionCursor:
    if transaction.cursors is None:
        transaction.cursors = {}
    cursor = transaction.cursors.get(table)
    if cursor is None:
        cursor = transaction.cursors[table] = EvictionCursor(transaction, table)
    return cursor


def _uses_slot_length(invariant: Callable[..., Any]) -> bool:
    """Return whether a compiled invariant uses its first parameter, `_slot_len`."""
    code = getattr(invariant, "__wrapped__", invariant).__code__
    name = code.co_varnames[1]
    operands = (one.argval for one in get_instructions(code))
    return any(one == name or (type(one) is tuple and name in one) for one in operands)
