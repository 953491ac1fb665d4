"""An in-memory program whose handlers run without side effects.

A handler is a transaction, so its writes are buffered until commit. The explorer never commits. It
derives the next state from the write buffer, without copying or undoing anything.

A state is a set of *facts*: integers that each identify a table key with its value. Two states are
equal when their sets are equal. Neighboring states differ in few facts, so comparing states and
loading one into the tables are both cheap.
"""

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
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from decimal import Decimal
from functools import cached_property, partial
from typing import Any, NamedTuple, cast

from somart.core.backends.exploration import (
    ExplorationStore,
    StateTable,
    TrialReader,
    eviction_order_after,
    set_eviction_order,
)
from somart.core.base.lazy_dataclass import Frozen
from somart.core.context.call_context import Identity
from somart.core.errors import FAILURES, FINAL, INTERNAL, SomaError, as_soma_error
from somart.core.executor.app import App
from somart.core.executor.enforced_rules import checked
from somart.core.executor.row_bounds import assert_row_bounds
from somart.core.storage.interface import TransactionReader
from somart.core.storage.rows import Key, TableEntry, is_reserved_key
from somart.core.storage.table_writes import TableWrites
from somart.core.txn.outbox.job_failures import check_requests
from somart.core.txn.outcomes.caught_failures import unless_failed
from somart.core.txn.transaction import CURRENT, Transaction, drive
from somart.core.validation.claims import claims_codec, typed_claims
from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Variant
from somart.core.values.each_steps import Steps
from somart.core.values.tuple_keys import decode_key
from somart.samples.entry import ArgumentGenerator, IdentifierPool
lazy from somart.core.txn.program import ProgramSpec

from .callers import Logins
from .change_monitor import ChangeMonitor
from .drawn_settings import DrawnSettings
from .external_stubs import StubEnvironment
from .guard_log import GuardLog
from .progress import CALL_SECONDS_MAX, HandlerTimeout, Watchdog, WorkMeter
from .rejections import rejecting_rule, watch_aborted_runs
from .row_histories import keep_read_histories
from .sessions import Sessions
from .trace_step import Script, TraceEvent, nth_uuid
from .work_log import Work

State = frozenset[int]
START_TIME = 1_767_225_600_000
"""The start time of every exploration: midnight UTC on 1 January 2026, in milliseconds."""

RUN_COST = 45
"""The nominal microseconds of a call."""
RECALL_COST = 4
"""The nominal microseconds of a memoized call."""
FACT_COST = 1
"""The nominal microseconds that each fact in the state adds to a call."""
READ_COST = 2
"""The nominal microseconds of each row that a call reads."""

Body = Callable[..., Any]
_NO_ID = ("", True)
_BOOKKEEPING = (
    *(".#next_id", ".#outbox", ".#job_status", ".#since"),
    *("#clock", "#taken", "#names", "#lines", "#paused", "#identity", "#runtime", "#changes"),
)


class TableRow(NamedTuple):
    """A fact: one key of a table and its entry."""

    table: StateTable
    key: Key
    entry: TableEntry


Location = tuple[StateTable, Key]
Change = tuple[Location, int | None]
"""A write to a location: the number of its new fact, or None for a deletion."""
CallMemo = dict[tuple[Location, ...], dict[tuple[int | None, ...], list[Change]]]
"""The memoized writes of a call, keyed by the locations it read and the facts it found there.

A call that would read the same facts makes the same writes, so it need not run again.
"""


class CallTimedOut(SomaError):
    """The outcome of a call that the watchdog has stopped."""

    def __init__(self) -> None:
        super().__init__(f"timed out after {CALL_SECONDS_MAX:g} s", INTERNAL)


class ActionResult(NamedTuple):
    """The result of an action: the next state, and the error that rolled it back, if any.

    An error changes the state only if an `each` has committed some batches before it.
    """

    state: State
    error: SomaError | None = None
    inspection: Any = None
    """What the `inspect` callback has returned for the next state, or None without one."""


Inspector = Callable[[State], Any]
"""Is called with the next state, while the transaction's writes are still readable."""


class Action(Frozen):
    """A transition in the state space, which a trace shows as `event`.

    `do(inspect)` runs it from the loaded state; see `ModelWorld.perform`. `memo` has its earlier
    results, or is None if they cannot be reused.
    """

    event: TraceEvent
    do: Callable[[Inspector | None], ActionResult]
    memo: CallMemo | None = None


class ModelWorld:
    """The running program under exploration.

    `now` is its clock, in milliseconds since the Unix epoch. The tables in `merged` behave like
    those of one replica in a cluster.
    """

    def __init__(
        self,
        spec: ProgramSpec,
        merged: Collection[str] = (),
        meter: WorkMeter | None = None,
        guard_log: GuardLog | None = None,
    ) -> None:
        self.guard_log = guard_log or GuardLog()
        self.meter = meter or WorkMeter()
        self.now = START_TIME
        self.stubs = StubEnvironment(lambda: self.now, self._new_name)
        self.watchdog = Watchdog()
        engine = self._store = ExplorationStore(lambda: self.now, merged)
        self.app = (spec.app_class or App)(spec, engine)
        assert_row_bounds(self.app)
        keep_read_histories(self.app)
        if spec.settings:
            self.app.settings = DrawnSettings(spec, self.stubs)
        self.taken = engine.scratch_table("#taken")
        """Records which entities have taken the transitions that a `once` property names."""
        self.change_monitor = ChangeMonitor(self.app.rules, self.taken)
        watch_aborted_runs(self.app, self._note_unhandled)
        self._start_observations()
        self.names = engine.scratch_table("#names")
        """Counts the ids that `uuid` has returned, so that none repeats."""
        self.interrupt: Callable[[Steps], Steps] | None = None
        """If set, it returns the part of an `each` that runs before other steps can."""
        self.work_log: list[Work] | None = None
        """If set, it gets the timers and jobs that run."""
        self._committed: list[Change] = []
        """The writes of the last call up to its latest batch that has committed."""
        self._is_in_timer = False
        self.has_failed_partly = False
        """Whether the last action has failed after an `each` had committed some of its writes."""
        self.continuations: list[Steps] = []
        self.paused = engine.scratch_table("#paused")
        """The index in `continuations` of an interrupted `each`, while it can still run."""
        self._disable_waiting()
        self.tables: Sequence[StateTable] = engine.tables
        self._evicting = engine.evicting
        self._eviction_orders = engine.scratch_table("#lines")
        """The keys of each evicting table, in eviction order."""
        self.facts: list[TableRow] = []
        self._ids: list[tuple[str, bool]] = []
        """For each fact, the result of `_id_in`."""
        self._scalars: dict[int, tuple[object, ...]] = {}
        self._numbers: dict[tuple[str, Key, str, int, int], int] = {}
        self._loaded: dict[tuple[StateTable, Key], int] = {}
        """The fact that is loaded at each location."""
        self.transaction: Transaction | None = None
        self.state: State = frozenset()
        """The state that is currently loaded into the tables."""
        self.logins = Logins()
        self.sessions = Sessions(self)
        self.last_caller: Identity | None = None
        """The caller of the last action, if the `[session_roles]` handler has changed it."""
        self.tested_roles: list[str] = []
        self.untyped_claims: Collection[str] = ()
        """The claims that a program with policies reads without declaring them."""
        self.test_states: dict[str, State] = {}
        """The states that tests have written directly, by the description of their step."""
        self.test_steps: dict[str, Sequence[TraceEvent]] = {}
        """For each of them, the calls and jobs that its test has run until then."""
        self.sign_ups: dict[str, Sequence[TraceEvent]] = {}
        """The steps by which tests have signed users in, without any direct write."""
        self.test_users: dict[str, Identity] = {}
        """The users of the tests, with the roles and claims that they first had."""
        self._last_job_key = 0
        self.clock = engine.scratch_table("#clock")
        """The time (key `now`) and when each timer last ran. Both are part of the state."""

    def _start_observations(self) -> None:
        """Create the records of what the calls of the whole search have done."""
        self.committed: set[tuple[str, str]] = set()
        """The public handlers, as (cell, name), whose calls have changed some state."""
        self.timed_out_handlers: set[str] = set()
        """The handlers that have timed out in a sampling search, which calls them no more."""
        self.rejecting_rules: set[str] = set()
        """The enforced rules that have rejected a step in a state that clients can reach."""
        self._latest_rejections: set[str] = set()
        """The rules whose rejection no `try` has handled since a job or timer last began."""
        self.searched_rules: Collection[str] = ()
        """The rules whose rejection of a job or timer is recorded in the next state."""
        self.overwritten: set[int] = set()
        """The facts that some call has overwritten or deleted."""

    def claims_of(self, user: str) -> dict[str, Any]:
        """Return the claims of a user, which are always the same."""
        if user in self.test_users:
            return dict(self.test_users[user].claims or {})
        if not self.logins.give_claims:
            with suppress(TypeMismatch):  # Then only callers with claims reach a handler.
                return dict(typed_claims(claims_codec(self.app.spec, self.app.codecs), {}))
        if self.app.spec.exposure.claims:
            return self._claims_generator.claims_of(user)
        return dict.fromkeys(self.untyped_claims, user)

    @cached_property
    def _claims_generator(self) -> ArgumentGenerator:
        return ArgumentGenerator(self.app.spec.types, IdentifierPool())

    def _disable_waiting(self) -> None:
        """Make the app's waiting operations synchronous, because there is no event loop here."""

        @asynccontextmanager
        async def at_once() -> AsyncIterator[None]:
            yield

        async def run_inline(work: Callable[..., Any], *args: object) -> Any:
            return work(*args)

        app: Any = self.app
        app.waiting = at_once
        app.run_in_thread = run_inline
        app.new_key = self._new_job_key

    def _new_job_key(self) -> str:
        """Return an unused job key. States with the same queued jobs produce the same key."""
        hints = self.app.engine.hints()
        waiting = (*hints.keys(box) for box in self.app.outboxes.values())
        used = {str(key).rpartition(".")[2] for key in waiting}
        while True:
            self._last_job_key += 1
            if str(self._last_job_key) not in used:
                return str(self._last_job_key)

    def never_reuse_job_keys(self) -> None:
        """Give each job a key of its own, at the cost of more states."""
        self.app.new_key = self._new_name

    def _new_name(self) -> str:
        """Return the next UUID. Its counter is part of the state, so a rollback undoes it."""
        transaction = CURRENT.get()
        last = transaction.get(self.names, "given")
        number = 1 if last is None else last.value + 1
        transaction.write(self.names, "given", TableEntry(number))
        return nth_uuid(number)

    # --- States -----------------------------------------------------------------------------------

    def intern(self, table: StateTable, key: Key, entry: TableEntry) -> int:
        """Return the number of a fact, assigning one if the fact is new."""
        name = (table.name, key, repr(entry.value), entry.written, entry.expires)
        number = self._numbers.get(name)
        if number is None:
            number = self._numbers[name] = len(self.facts)
            self.facts.append(
                TableRow(table, key, TableEntry(entry.value, entry.written, entry.expires))
            )
            self._ids.append(_id_in(table, key))
        return number

    def load_state(self, state: State) -> None:
        """Load `state` into the tables."""
        here = self.state
        if state is here:
            return
        for number in here - state:
            table, key, _ = self.facts[number]
            table.drop(key)
            del self._loaded[table, key]
        for number in state - here:
            table, key, entry = self.facts[number]
            table.put(key, entry)
            self._loaded[table, key] = number
        self.state = state
        time = self.clock.entry("now")
        self.now = START_TIME if time is None else time.value
        self._store.reset_record_numbers()

    def _state_after(self, changes: Iterable[Change]) -> State:
        """Return the state that results from applying `changes` to the current one."""
        removed = []
        added = []
        loaded = self._loaded
        for location, new in changes:
            old = loaded.get(location)
            if old != new:
                if old is not None:
                    removed.append(old)
                if new is not None:
                    added.append(new)
        if not removed and not added:
            return self.state
        self.overwritten.update(removed)
        return self.state.difference(removed).union(added)

    def _changes(self, transaction: Transaction) -> list[Change]:
        """Return the buffered writes of a transaction as facts."""
        intern = self.intern
        return [
            ((table, key), None if entry is None else intern(table, key, entry))
            for table, pending in _writes(transaction).items()
            for key, entry in pending.data.items()
        ]

    def pending_state(self) -> State:
        """Return the state that the writes of the running transaction lead to."""
        return self._state_after(self._changes(CURRENT.get()))

    @property
    def written(self) -> Iterator[tuple[Location, TableEntry | None]]:
        """The writes of the last successful call."""
        if not self.transaction:
            return
        for table, pending in _writes(self.transaction).items():
            for key, entry in pending.data.items():
                yield (table, key), entry

    def entry(self, location: Location) -> TableEntry | None:
        """Return the entry at `location` in the current state."""
        number = self._loaded.get(location)
        return None if number is None else self.facts[number].entry

    def shape(self, state: State) -> frozenset[tuple[Hashable, int]]:
        """Return an abstraction of `state`, which similar states share.

        It says how many entities (one or several) have each combination of tables and abstract
        values.
        """
        entities: dict[Key, list[Hashable]] = {}
        for number in state:
            fact = self.facts[number]
            entities.setdefault(fact.key, []).append((fact.table.name, self._abstract_value(fact)))
        counts = Counter(frozenset(rows) for rows in entities.values())
        return frozenset((combination, min(count, 2)) for combination, count in counts.items())

    def _abstract_value(self, fact: TableRow) -> Hashable:
        """Abstract a value to a machine state, a time, the sign of a number, or else its type."""
        value = fact.entry.value
        if fact.table is self.clock:
            return repr(value)
        if type(value) is str and ".#machine." in fact.table.name:
            return value
        if isinstance(value, int | float):
            return (value > 0) - (value < 0)
        return type(value).__name__

    def keys(self, state: State, machines: bool = True) -> list[str]:
        """Return the slot keys that may be entity ids; with `machines`, state machine keys too."""
        ids = {self._ids[number] for number in state}
        return sorted({key for key, of_machine in ids - {_NO_ID} if machines or not of_machine})

    def scalars(self, number: int) -> tuple[object, ...]:
        """Return the strings and numbers in the value of a fact of a slot."""
        scalars = self._scalars.get(number)
        if scalars is None:
            table, key, entry = self.facts[number]
            hidden = is_bookkeeping(table) or ".#machine." in table.name or is_reserved_key(key)
            scalars = self._scalars[number] = () if hidden else tuple(scalars_in(entry.value))
        return scalars

    def state_at(self, time: int) -> State:
        """Return the current state with the clock set to `time` and expired entries removed."""
        replaced = [
            number
            for number in self.state
            if 0 < self.facts[number].entry.expires <= time
            or self.facts[number][:2] == (self.clock, "now")
        ]
        return self.state.difference(replaced) | {self.intern(self.clock, "now", TableEntry(time))}

    # --- Calls ------------------------------------------------------------------------------------

    def perform(
        self, action: Action, script: Script = (), inspect: Inspector | None = None
    ) -> ActionResult:
        """Run an action from the current state, with the outcomes that `script` selects."""
        self.stubs.begin(script)
        self.has_failed_partly = False
        self.last_caller = None
        return action.do(inspect)

    def without_client(
        self, kind: str, do: Callable[[Inspector | None], ActionResult], inspect: Inspector | None
    ) -> ActionResult:
        """Run a job or a timer. An enforced rule that rejects it is violated in the next state.

        The rejection still takes effect as on a node, because the proofs of other rules assume it.
        One that a `try` handles is no violation.
        """
        self._latest_rejections.clear()
        self._is_in_timer = kind == "timer"
        try:
            result = do(inspect)
        finally:
            self._is_in_timer = False
        violated = sorted(self._latest_rejections.intersection(self.searched_rules))
        if not violated:
            return result

        def record() -> None:
            for name in violated:
                self.change_monitor.record(name, f"the rule rejects a {kind}, which has no client,")

        start, transaction = self.state, self.transaction
        self.load_state(result.state)
        recorded = self._run(record, inspect, None)
        self.load_state(start)
        # Replicas send the writes of the job or timer itself, and a rejected one has none.
        self.transaction = None if result.state == start else transaction
        return recorded._replace(error=result.error)

    def event_of(self, action: Action) -> TraceEvent:
        """Return the trace step for the action that was just performed."""
        event, draws = action.event, self.stubs.draws
        if self.last_caller is not None:
            event = event.by(self.last_caller)
        if self.has_failed_partly:
            event = replace(event, has_failed_partly=True)
        return replace(event, draws=tuple(draws)) if draws else event

    def run(
        self,
        body: Body,
        args: Sequence[Any] = (),
        inspect: Callable[[State], Any] | None = None,
        memo: CallMemo | None = None,
    ) -> ActionResult:
        """Run `body` from the loaded state, and return the next state without loading it.

        `inspect` is called with the next state while the transaction's writes are still readable.
        The result is added to `memo`, if one is given.
        """
        self._committed = []
        result = self._run(partial(self._run_transactions, body, args), inspect, memo)
        if result.error is None or not self._committed:
            return result
        if result.error.kind == FINAL or isinstance(result.error, CallTimedOut):
            self._committed = []  # A node would go on, so this failure is the search's own.
            return result
        self.has_failed_partly = True
        return self.run_after_failure(lambda: None, inspect)._replace(error=result.error)

    def run_after_failure(self, body: Body, inspect: Inspector | None) -> ActionResult:
        """Run `body` after the batches that the last call has committed before it failed."""
        if not self._committed:
            return self.run(body, (), inspect)

        def after_batches() -> None:
            self._write(self._committed)
            body()

        return self._run(after_batches, inspect, None)

    def _run(
        self, work: Callable[[], None], inspect: Inspector | None, memo: CallMemo | None
    ) -> ActionResult:
        """Do `work` in one trial transaction."""
        self.meter.work += RUN_COST + FACT_COST * len(self.state)
        self._last_job_key = 0
        self.change_monitor.committed.clear()
        memo = None if self.interrupt else memo  # It holds the writes of complete calls.
        for table in self._evicting:
            memo = None  # Reads change the eviction order, so do not memoize.
            order = self._eviction_orders.entry(table.name)
            set_eviction_order(table, () if order is None else order.value)
        reader = self._store.trial_reader(memo is not None)
        transaction = Transaction(self.app, cast("TransactionReader", reader))
        transaction.trial = True
        token = CURRENT.set(transaction)
        self.watchdog.begun += 1
        self.watchdog.busy = True
        try:
            work()
            if transaction.final:  # A `try` has hidden that an effect was not performed.
                raise SomaError("it has an effect that cannot be explored", FINAL)
            checked(None)
            for table in self._evicting:
                pending = transaction.writes.get(table)
                keys = eviction_order_after(table, {} if pending is None else pending.data)
                transaction.write(
                    self._eviction_orders, table.name, TableEntry(keys) if keys else None
                )
            changes = self._changes(transaction)
            self.transaction = transaction
            if memo is not None:
                self._memoize(memo, reader, changes)
            state = self._state_after(changes)
            reader.stop_recording()
            return ActionResult(state, None, None if inspect is None else inspect(state))
        except Exception as error:
            self._note_unhandled(error)
            if memo is not None and not self._committed:
                self._memoize(memo, reader, [])
            return ActionResult(self.state, as_soma_error(error))
        except HandlerTimeout:
            self.meter.timed_out = True
            return ActionResult(self.state, CallTimedOut())
        finally:
            self.meter.work += READ_COST * transaction.rows_read
            self.watchdog.busy = False
            CURRENT.reset(token)
            transaction.abort()
            self._store.reset_record_numbers()

    def note_reachable_error(self, error: SomaError) -> None:
        """Note the error of a step that has not started from the data of a test."""
        if rule := rejecting_rule(self.app, error):
            self.rejecting_rules.add(rule)

    def _note_unhandled(self, error: BaseException) -> None:
        """Note an error that has ended a transaction, a batch or the run of a workflow."""
        if rule := rejecting_rule(self.app, error):
            self._latest_rejections.add(rule)

    def _run_transactions(self, body: Body, args: Sequence[Any]) -> None:
        """Run a handler, and then the batches of its `each`."""
        committed = self.change_monitor.committed

        def finish_transaction(result: Any, is_batch: bool = False) -> Any:
            result = unless_failed(drive(result, "the explored program"))
            for extension in filter(
                None, (self.app.row_ends, self.app.policies, self.app.workflows)
            ):
                drive(extension.before_commit(CURRENT.get()), "the explored program")
            if self.change_monitor.conditions:
                self.change_monitor.check()
            if is_batch or type(result) is Steps:  # A later failure does not undo this one.
                check_requests()
                checked(None)
                self._committed = self._changes(CURRENT.get())
            return result

        def run_batch(plan: Steps, items: Sequence[Any]) -> list[SomaError]:
            """Return the failures after which a timer goes on, as `resumable_runs.py` does."""
            transaction, before = CURRENT.get(), {**committed}
            mark = transaction.savepoint()
            try:
                finish_transaction(plan.step(items), is_batch=True)
            except FAILURES as error:
                if not self._is_in_timer or transaction.final or as_soma_error(error).kind == FINAL:
                    raise
                self._note_unhandled(error)
                transaction.rollback(mark)
                committed.clear()
                committed.update(before)
                if len(items) == 1:
                    return [as_soma_error(error)]
                return [*run_batch(plan, [item]) for item in items]
            return []

        plan = finish_transaction(body(*args))
        if type(plan) is Steps and self.interrupt:
            plan = self.interrupt(plan)
        while type(plan) is Steps:
            if failures := [*run_batch(plan, items) for items in plan.parts()]:
                raise failures[0]
            plan = finish_transaction(plan.rest()) if plan.rest else None

    def violations_of(self, changes: Sequence[Change]) -> State:
        """Return the facts that record which rules about changes these `changes` violate."""
        after = self.run(self._write, (changes,)).state if self.change_monitor.conditions else ()
        return frozenset(number for number in after if self.facts[number].table is self.taken)

    def _write(self, changes: Sequence[Change]) -> None:
        for location, fact in changes:
            CURRENT.get().write(*location, None if fact is None else self.facts[fact].entry)

    def _memoize(self, memo: CallMemo, reader: TrialReader, changes: list[Change]) -> None:
        """Memoize a call, unless it read more than single keys or was nondeterministic."""
        if (keys := reader.keys_read()) is None or self.stubs.draws:
            return
        locations = (*keys, (self.clock, "now"))
        loaded = self._loaded
        memo.setdefault(locations, {})[tuple([loaded.get(location) for location in locations])] = (
            changes
        )

    def memoized_successor(self, memo: CallMemo) -> State | None:
        """Return the state that a memoized call leads to, or None if its reads are not memoized."""
        loaded = self._loaded
        self.meter.work += RECALL_COST
        for locations, outcomes in memo.items():
            changes = outcomes.get(tuple([loaded.get(location) for location in locations]))
            if changes is not None:
                return self._state_after(changes)
        return None

    def close(self) -> None:
        """Shut down the program."""
        self.app.close()


def scalars_in(value: object) -> Iterator[object]:
    """Yield the strings and numbers in a value."""
    if isinstance(value, dict):
        yield from scalars_in([*value.values(), *value])
    elif isinstance(value, list | tuple):
        for item in value:
            yield from scalars_in(item)
    elif isinstance(value, Variant):
        yield from scalars_in([value.items, value.fields])
    elif type(value) in (str, int, float, Decimal):
        yield value


def _id_in(table: StateTable, key: Key) -> tuple[str, bool]:
    """Return the key if it may be an entity id, and whether it belongs to a state machine."""
    if table.log or key.__class__ is not str or is_reserved_key(key) or is_bookkeeping(table):
        return _NO_ID
    return key, ".#machine." in table.name


def key_parts(key: Key) -> list[Any]:
    """Return the components of a tuple key, or else the key. An Int key is stored as a string."""
    return (isinstance(key, str) and decode_key(key)) or [key]


def is_bookkeeping(table: StateTable) -> bool:
    """Return whether a table holds bookkeeping (counters, jobs, timestamps), not entities."""
    return table.name.endswith(_BOOKKEEPING)


def _writes(transaction: Transaction) -> dict[StateTable, TableWrites]:
    """Return the writes of a transaction on an `ExplorationStore`."""
    return cast("dict[StateTable, TableWrites]", transaction.writes)
