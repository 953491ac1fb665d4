"""A program in memory whose handlers run without leaving a trace.

A handler is a transaction: what it has written lies beside the tables until its commit. The
explorer never commits. It reads the writes, and has the next state without copying or undoing
anything.

A state is a set of *facts*, numbers that stand for a key of a table with its value. Two states are
the same when these sets are equal, and differ in few facts from those around them: that makes it
cheap to tell them apart, and to put another one into the tables.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import (
    AsyncIterator,
    Callable,
    Collection,
    Hashable,
    Iterable,
    Iterator,
    Sequence,
)
from contextlib import asynccontextmanager
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, NamedTuple

from somart.backends.sqlite.engine import StandaloneEngine
from somart.errors import INTERNAL, SomaError, as_soma_error
from somart.executor.app import App
from somart.storage.table import Key, Table, TableEntry, is_reserved_key
from somart.txn.slot import drive
from somart.txn.transaction import CURRENT, Transaction
from somart.values.each_steps import Steps, within_async

from ..frontend.lazy_dataclass import Frozen
from .call_timeout import SECONDS, HandlerTimeout, Watchdog
from .eviction_order import eviction_order_after, set_eviction_order
from .external_stubs import StubEnvironment
from .trace_step import TraceEvent

if TYPE_CHECKING:
    from somart.model.program_spec import ProgramSpec

State = frozenset[int]
BEGINNING = 1_767_225_600_000
"""The time at which every exploration begins: midnight, 1 January 2026."""

NEW = "new-"
"""Begins the names that `uuid` gives."""
ENDLESS = f"it does not end within {SECONDS:g} s"
"""What is said of a call that goes on and on."""

Body = Callable[..., Any]
_NO_ID = ("", True)


class TableRow(NamedTuple):
    """One key of a table, and what is there."""

    table: Table
    key: Key
    entry: TableEntry


Place = tuple[Table, Key]
Change = tuple[Place, int | None]
Memory = dict[tuple[Place, ...], dict[tuple[int | None, ...], list[Change]]]
"""What a call has done, by the places that it has read and what was there. Where it would read the
same, it does the same: no need to run it."""


class ActionResult(NamedTuple):
    """What a call has come to: the next state, or the error that undid it."""

    state: State
    error: SomaError | None = None
    found: Any = None
    """What `look` has seen of the next state."""


Look = Callable[[State], Any]


class Action(Frozen):
    """One thing that can happen. `do` runs it in the state that lies in the world's tables, with
    good luck or bad."""

    happening: TraceEvent
    do: Callable[[bool, Look], ActionResult]
    memory: Memory | None = None


class _ExplorerEngine(StandaloneEngine):
    """Lets handlers of `merged` tables add as they do on nodes of a cluster."""

    merged: Collection[str] = ()

    def sums(self, table: Table) -> bool:
        """Whether an addition is written as such."""
        return table.name in self.merged


class ModelWorld:
    """A program whose calls are tried. `now` is its time, in ms since the epoch. Tables that are
    `merged` are those of one replica among others."""

    def __init__(self, spec: ProgramSpec, merged: Collection[str] = ()) -> None:
        self.now = BEGINNING
        self.luck = StubEnvironment(lambda: self.now, self._new_name)
        self.patience = Watchdog()
        engine = _ExplorerEngine(None, clock=lambda: self.now)
        engine.merged = merged
        self.app = (spec.app_class or App)(spec, engine)
        self.taken = Table("#taken")
        """How often entities have taken the arrows that are to be taken once."""
        self.names = Table("#names")
        """How many names `uuid` has given: none is given twice."""
        self.passed: set[int] = set()
        """The parts of handlers that have run in calls that succeeded."""
        self.moved: set[int] = set()
        """The facts that calls have written over."""
        self.stop_after = 0
        """How many transactions are run of a handler with an `each`; 0: all."""
        self._disable_waiting()
        self.tables = engine.tables
        self._logs = [table for table in self.tables if table.log]
        self._evicting = [table for table in self.tables if table.order is not None]
        self._lines = Table("#lines")
        """For each of these, its keys in the order in which they are evicted."""
        self.facts: list[TableRow] = []
        self._ids: list[tuple[str, bool]] = []
        self._numbers: dict[tuple[str, Key, str, int, int], int] = {}
        self._held: dict[tuple[Table, Key], int] = {}
        self.transaction: Transaction | None = None
        self.state: State = frozenset()
        """What lies in the tables."""
        self._drawn = 0
        self.clock = Table("#clock")
        """The time, under `now`, and what has run when: part of the state like all else."""

    def _disable_waiting(self) -> None:
        """There is no event loop here, and nobody to wait for."""

        @asynccontextmanager
        async def at_once() -> AsyncIterator[None]:
            yield

        async def aside(work: Callable[..., Any], *args: object) -> Any:
            return work(*args)

        app: Any = self.app
        app.waiting, app.aside, app.new_key = at_once, aside, self._new_job_key

    def _new_job_key(self) -> str:
        """A name for a stored call that none has: the same one wherever the same calls wait."""
        waiting = (key for box in self.app.outboxes.values() for key, _ in box.items())
        used = {str(key).rpartition(".")[2] for key in waiting}
        while True:
            self._drawn += 1
            if str(self._drawn) not in used:
                return str(self._drawn)

    def _new_name(self) -> str:
        transaction = CURRENT.get()
        last = transaction.read(self.names, "given")
        number = 1 if last is None else last.value + 1
        transaction.write(self.names, "given", TableEntry(number))
        return f"{NEW}{number}"

    # --- states ----------------------------------------------------------------------------------

    def number(self, table: Table, key: Key, entry: TableEntry) -> int:
        """The number of a fact."""
        name = (table.name, key, repr(entry.value), entry.written, entry.expires)
        found = self._numbers.get(name)
        if found is None:
            found = self._numbers[name] = len(self.facts)
            self.facts.append(
                TableRow(table, key, TableEntry(entry.value, entry.written, entry.expires))
            )
            self._ids.append(_id_in(table, key))
        return found

    def load_state(self, state: State) -> None:
        """Puts a state into the tables."""
        here = self.state
        if state is here:
            return
        for number in here - state:
            table, key, _ = self.facts[number]
            table.drop(key)
            del self._held[table, key]
        for number in state - here:
            table, key, entry = self.facts[number]
            table.put(key, entry)
            self._held[table, key] = number
        self.state = state
        time = self.clock.entry("now")
        self.now = BEGINNING if time is None else time.value
        self._reset_record_numbers()

    def _reset_record_numbers(self) -> None:
        """Records of logs are numbered in the order in which they came, also when a call is tried
        again."""
        for log in self._logs:
            keys = log.keys()
            log.next_key = keys[-1] + 1 if keys else 1

    def _state_after(self, changes: Iterable[Change]) -> State:
        """The state that some writes lead to."""
        gone, come, held = [], [], self._held
        for place, new in changes:
            old = held.get(place)
            if old != new:
                if old is not None:
                    gone.append(old)
                if new is not None:
                    come.append(new)
        if not gone and not come:
            return self.state
        self.moved.update(gone)
        return self.state.difference(gone).union(come)

    def _changes(self, transaction: Transaction) -> list[Change]:
        number = self.number
        return [
            ((table, key), None if entry is None else number(table, key, entry))
            for table, pending in transaction.writes.items()
            for key, entry in pending.data.items()
        ]

    @property
    def written(self) -> Iterator[tuple[Place, TableEntry | None]]:
        """What the last call has written."""
        for table, pending in self.transaction.writes.items() if self.transaction else ():
            for key, entry in pending.data.items():
                yield (table, key), entry

    def entry(self, place: Place) -> TableEntry | None:
        """What lies at a place now."""
        number = self._held.get(place)
        return None if number is None else self.facts[number].entry

    def shape(self, state: State) -> frozenset[tuple[Hashable, int]]:
        """What a state looks like from afar: how many entities (none, one, several) have values of
        which kinds in which tables."""
        entities: dict[Key, list[Hashable]] = {}
        for number in state:
            fact = self.facts[number]
            entities.setdefault(fact.key, []).append((fact.table.name, self._abstract_value(fact)))
        counts = Counter(frozenset(looks) for looks in entities.values())
        return frozenset((one, min(count, 2)) for one, count in counts.items())

    def _abstract_value(self, fact: TableRow) -> Hashable:
        """The state of an entity, a time, the sign of a number, or else the kind of a value."""
        value = fact.entry.value
        if fact.table is self.clock:
            return repr(value)
        if type(value) is str and ".#machine." in fact.table.name:
            return value
        if isinstance(value, int | float):
            return (value > 0) - (value < 0)
        return type(value).__name__

    def keys(self, state: State, machines: bool = True) -> list[str]:
        """The keys of all slots and, with `machines`, of these: whatever may be the id of an
        entity."""
        found = {self._ids[number] for number in state}
        return sorted({key for key, of_machine in found - {_NO_ID} if machines or not of_machine})

    def at(self, time: int) -> State:
        """The present state when it is later: what its slots keep for a time is gone by then."""
        over = [
            number
            for number in self.state
            if 0 < self.facts[number].entry.expires <= time
            or self.facts[number][:2] == (self.clock, "now")
        ]
        return self.state.difference(over) | {self.number(self.clock, "now", TableEntry(time))}

    # --- calls -----------------------------------------------------------------------------------

    def run(
        self,
        body: Body,
        args: Sequence[Any] = (),
        bad: bool = False,
        look: Callable[[State], Any] | None = None,
        memory: Memory | None = None,
    ) -> ActionResult:
        """Runs a body from the state that lies in the tables. `look` is told of the next state
        while handlers can still read it. Nothing of it stays."""
        self.luck.begin(bad)
        self._drawn = 0
        for table in self._evicting:
            memory = None  # reading changes who is evicted
            line = self._lines.entry(table.name)
            set_eviction_order(table, () if line is None else line.value)
        transaction = Transaction(self.app, tracking=memory is not None)
        transaction.trial = True
        token = CURRENT.set(transaction)
        self.patience.begun += 1
        self.patience.busy = True
        try:
            result = body(*args)
            if isawaitable(result):
                result = drive(result, "what is explored")
            if type(result) is Steps:
                self._run_batches(result)
            self.passed.update(self.luck.passed)
            for table in self._evicting:
                keys = eviction_order_after(table, transaction)
                transaction.write(self._lines, table.name, TableEntry(keys) if keys else None)
            changes = self._changes(transaction)
            self.transaction = transaction
            if memory is not None:
                self._memoize(memory, transaction, changes)
            state = self._state_after(changes)
            transaction.tracking = False
            return ActionResult(state, None, None if look is None else look(state))
        except Exception as error:
            if memory is not None:
                self._memoize(memory, transaction, [])
            return ActionResult(self.state, as_soma_error(error))
        except HandlerTimeout:
            return ActionResult(self.state, SomaError(ENDLESS, INTERNAL))
        finally:
            self.patience.busy = False
            CURRENT.reset(token)
            transaction.discard_accesses()
            if self._logs:
                self._reset_record_numbers()

    def _run_batches(self, plan: Steps) -> None:
        if self.stop_after:
            items = plan.items[: plan.size * (self.stop_after - 1)]
            plan = Steps(plan.size, plan.name, items, plan.step)
        drive(within_async(plan), "what is explored")

    def _memoize(self, memory: Memory, transaction: Transaction, changes: list[Change]) -> None:
        """Unless it has looked at more than single keys, or asked somebody."""
        more = transaction.shape_reads or transaction.value_reads or transaction.part_reads
        if more or self.luck.asked:
            return
        places = (*transaction.key_reads, (self.clock, "now"))
        held = self._held
        memory.setdefault(places, {})[tuple([held.get(place) for place in places])] = changes

    def recall(self, memory: Memory) -> State | None:
        """The state that a call leads to from here, if that is known without running it."""
        held = self._held
        for places, outcomes in memory.items():
            changes = outcomes.get(tuple([held.get(place) for place in places]))
            if changes is not None:
                return self._state_after(changes)
        return None

    def close(self) -> None:
        """Ends the program."""
        self.app.close()


def _id_in(table: Table, key: Key) -> tuple[str, bool]:
    """A key if it may be the id of an entity, and whether it is one of a machine."""
    if table.log or key.__class__ is not str or is_reserved_key(key) or _is_internal(table.name):
        return _NO_ID
    return key, ".#machine." in table.name


def _is_internal(table: str) -> bool:
    """Whether a table holds no entities: counters, stored calls, times of stays."""
    return table.endswith(
        (".#next_id", ".#outbox", ".#since", "#clock", "#taken", "#names", "#lines")
    )
