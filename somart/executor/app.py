"""The app: a program's cell instances on an engine, and the entry point for external calls.

Each external call is one transaction, which is durable before the response is sent. Handlers that
do not wait run to completion without interleaving. Those that wait run one at a time per cell, are
validated at commit, and are retried if what they read has changed.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Callable, Container, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from inspect import isawaitable, iscoroutinefunction
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar
from weakref import WeakKeyDictionary

from ..backends.sqlite.engine import StandaloneEngine
from ..backends.tables.table import Table
from ..base import limits
from ..context.call_context import CAUSE, PYTHON, CallContext, call_scope
from ..errors import CONFLICT, SomaError, as_soma_error, no_handler
from ..jobs.timer_state import TimerDueTimes
from ..model.program_spec import HandlerInfo, ProgramSpec
from ..model.slot_properties import SlotRules, rules_of
from ..storage.interface import DURABLE, Busy, Conflict, Engine
from ..storage.rows import Key
from ..txn.async_slot import SharedSlot
from ..txn.call_metrics import CallMetrics
from ..txn.cell import Cell, Handler, is_outside
from ..txn.entity_state_machine import Machine
from ..txn.event_hub import EventHub
from ..txn.job_outbox import OUTBOX, FailedJobs
from ..txn.sessions import SessionRegistry
from ..txn.slot import drive
from ..txn.transaction import (
    CURRENT,
    InlineTransaction,
    NeedsTask,
    ReadOnlyTransaction,
    Transaction,
)
from ..values import Value
from ..values.each_steps import Steps, run_batches
from .admin.node_events import NodeEvents
from .admin.operator_actions import OperatorActions
from .cell_locks import CellLocks
from .reentrant_calls import CallerReads, ReentrantCalls

if TYPE_CHECKING:
    import trio

    from ..cluster.bus.program_links import Links

Body = Callable[..., Any]
Ended = tuple[Transaction, Value, int, SomaError | None]
"""A run that has ended: its result, the commit that the answer must wait for, its error."""


T = TypeVar("T")

_limiters: WeakKeyDictionary[trio.lowlevel.TrioToken, trio.CapacityLimiter] = WeakKeyDictionary()


class BoundHandler(NamedTuple):
    """A handler with its cell, metadata and method. `at_once`: it can run without an event loop."""

    owner: Cell
    info: HandlerInfo
    method: Body
    at_once: bool


class App:
    """A running program. Each cell is an attribute, named after its Python class.

    Raises SomaError if the data directory cannot be used.
    """

    def __init__(self, spec: ProgramSpec, engine: Engine | None = None) -> None:
        self.spec = spec
        self.engine: Engine = StandaloneEngine() if engine is None else engine
        self.events = EventHub()
        self.call_metrics = CallMetrics(self.engine.clock, spec.source_map)
        self.operator_actions = OperatorActions(self)
        self.sessions = SessionRegistry(spec, self.engine)
        self.calls = ReentrantCalls()
        self.links: Links | None = None
        self.signal_log: list[tuple[str, int, int]] | None = None
        self.persistent = any(_persistent(cell) for cell in spec.all_cells)
        self.top_level: tuple[Cell, ...] = tuple(cell(self) for cell in spec.cells)
        self.tests: tuple[Cell, ...] = tuple(test(self) for test in spec.tests)
        self.only_machine: list[Machine] = []
        self.cells: dict[str, Cell] = {}
        """Every cell by its path."""
        self.outboxes: dict[Cell, Table] = {}
        """Where cells store calls, if they do."""
        self.failed_jobs: dict[Table, FailedJobs] = {}
        """Which of these calls have failed."""
        self.calls_running: Container[tuple[Table, Key]] = ()
        """The stored calls that run on this node now, by their tables and keys."""
        self.at_close: list[Callable[[], None]] = []
        """What else has to end with the app."""
        self.node = ""
        """Its id, in a cluster."""
        self.new_key: Callable[[], str] = lambda: secrets.token_hex(16)
        self._counters: dict[Cell, Table | None] = {}
        self._resolved: dict[tuple[str, str], BoundHandler] = {}
        self._turns = CellLocks()
        self._sharded = False
        self._near: dict[Body, int] = {}
        """Handlers of sharded memory that have never asked another node: how often they ran."""
        self.news = NodeEvents(self)
        self._start()

    def _start(self) -> None:
        cells = (*self.top_level, *self.tests)
        for cell in cells:
            cell.soma_bind()
        for cell in self._every_cell(cells):
            setattr(self, type(cell).__name__, cell)
            self.cells.setdefault(cell.soma_path, cell)
            self.counter(cell)
            if cell.soma_stores or cell.soma_timers:
                self.operator_actions.add(cell)
            if cell.soma_stores:
                slots = [rules_of(slot.props) for slot in cell.soma_slots.values()]
                sealed = any(rules.encrypted for rules in slots)
                rules = SlotRules(persistent=self.persistent, encrypted=sealed)
                outbox = self.engine.table(f"{cell.soma_path}.{OUTBOX}", rules)
                outbox.looked_through = True
                self.outboxes[cell] = outbox
                self.failed_jobs[outbox] = outbox.state_counts = FailedJobs()
        self._sharded = any(
            isinstance(slot, SharedSlot) and slot.sharded
            for cell in self._every_cell(cells)
            for slot in (getattr(cell, decl.attribute) for decl in cell.soma_slots.values())
        )
        machines = [machine for cell in self.top_level for machine in cell.soma_bound]
        if len(machines) == 1:
            self.only_machine = machines
        self.due_times = TimerDueTimes(self)
        self.engine.open()

    def _every_cell(self, cells: Sequence[Cell]) -> Iterator[Cell]:
        for cell in cells:
            yield cell
            yield from self._every_cell(cell.soma_interior)

    def __enter__(self) -> App:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Makes everything durable and gives up the data directory."""
        self.events.close()
        for end in self.at_close:
            end()
        self.engine.close()

    # --- looking things up -----------------------------------------------------------------------

    def lookup(self, cell: str, handler: str, near: Cell | None = None) -> Handler:
        """A handler by the names of its cell and of itself.

        The interior of `near` and its siblings come before top-level cells. Raises SomaError
        `no handler found …`.
        """
        groups = [self.top_level]
        if near is not None:
            groups = [near.soma_interior, near.soma_peers(), self.top_level]
        for group in groups:
            for candidate in group:
                if candidate.soma_name == cell:
                    found = candidate.soma_find(handler)
                    if found is not None:
                        return found
        raise no_handler(handler, cell)

    def counter(self, cell: Cell) -> Table | None:
        """The table of a cell's `next_id`, None in a program without slots and machines."""
        if cell not in self._counters:
            self._counters[cell] = self._make_counter(cell)
        return self._counters[cell]

    def _make_counter(self, cell: Cell) -> Table | None:
        if not any(kind.soma_slots or kind.soma_machines for kind in self.spec.all_cells):
            return None
        rules = SlotRules(persistent=self.is_persistent(cell))
        return self.engine.table(f"{cell.soma_path}.#next_id", rules)

    def is_persistent(self, cell: Cell) -> bool:
        """Whether a cell stores anything; one without slots does as its program does."""
        return _persistent(type(cell)) if cell.soma_slots else self.persistent

    def ready(self, cell: str, handler: str) -> BoundHandler:
        """A handler, ready to be called. Raises SomaError like `lookup`."""
        found = self._resolved.get((cell, handler))
        if found is None:
            info, method = self.lookup(cell, handler)
            owner: Cell = method.__self__  # type: ignore[attr-defined]
            waits = info.is_async and (self._sharded or not info.memory_only)
            at_once = not (info.steps or info.outside or waits)
            if waits and info.memory_only and not (info.steps or info.outside):
                self._near[method] = 0
            found = self._resolved[cell, handler] = BoundHandler(owner, info, method, at_once)
        return found

    def _resolve(self, cell: str, handler: str, args: Sequence[Value]) -> BoundHandler:
        found = self._resolved.get((cell, handler)) or self.ready(cell, handler)
        if len(args) != len(found.info.params):
            found.info.check_count(len(args))
        return found

    # --- calls -----------------------------------------------------------------------------------

    def call(self, cell: str, handler: str, args: Sequence[Value] = ()) -> Value:
        """Runs a handler as one transaction, without an event loop unless the handler may wait.

        Durable on return. Raises SomaError, whatever goes wrong; nothing has changed then.
        """
        owner, info, method, _ = self._resolve(cell, handler, args)
        if info.is_async or info.steps or info.outside:
            with call_scope(owner.soma_path, info.name, PYTHON):
                return self.run_sync(method, args)
        cause = CallContext(owner.soma_path, info.name, PYTHON)
        ended = self._attempt(method, args, None, cause)
        self._make_durable(ended[2])
        return self.end(ended)

    def _make_durable(self, ticket: int) -> None:
        """Raises SomaError when the commit could not be stored."""
        if ticket != DURABLE:
            self.engine.flush()
            self.engine.check(ticket)

    def run_sync(self, body: Body, args: Sequence[Value] = ()) -> Value:
        """Runs any method of a cell, of any colour, as one transaction."""
        if iscoroutinefunction(body):
            import trio

            owner: Cell = body.__self__  # type: ignore[attr-defined]
            return trio.run(self.run, owner, True, body, args)
        with self.transaction() as transaction:
            result = body(*args)
        if type(result) is Steps:
            import trio

            owner = body.__self__  # type: ignore[attr-defined]
            return trio.run(run_batches, self, owner, result, transaction.has_effects)
        return result

    @contextmanager
    def transaction(self) -> Iterator[Transaction]:
        """A transaction around any use of cells from Python, durable at the end of the block.

        Raises SomaError, whatever goes wrong in the block.
        """
        transaction = Transaction(self)
        token = CURRENT.set(transaction)
        failure: SomaError | None = None
        try:
            yield transaction
            ticket = self.engine.commit(transaction)
        except Exception as error:
            transaction.discard_accesses()
            failure, ticket = as_soma_error(error), transaction.wait_for
        finally:
            CURRENT.reset(token)
        self._make_durable(ticket)
        self.call_metrics.count(transaction.cause, failure)
        if failure is not None:
            raise failure
        self.events.deliver(transaction.events, agreed=transaction.agreed)

    async def invoke(
        self, cell: str, handler: str, args: Sequence[Value] = (), by: str = PYTHON
    ) -> Value:
        """The same under trio, for handlers of any colour; commits of many callers are grouped.
        `by` says who calls."""
        ready = self._resolve(cell, handler, args)
        ended = None if ready.info.is_async else self.start(ready, args, by)
        if ended is not None:  # the usual case, without the layers that waiting needs
            try:
                if ended[2] != DURABLE:
                    await self.engine.wait_durable(ended[2])
            except Conflict:
                pass
            except SomaError as error:
                self.call_metrics.count(ended[0].cause, error)
                raise
            else:
                return self.end(ended)
            finally:
                del ended  # an error in it would keep this frame, and the frame the error
        owner, info, method, _ = ready
        token = CAUSE.set(CallContext(owner.soma_path, info.name, by))  # as `caused`, only sooner
        try:
            return await self.finish(owner, await self.settled(owner, info.is_async, method, args))
        finally:
            CAUSE.reset(token)

    async def run(
        self, owner: Cell, is_async: bool, body: Body, args: Sequence[Value] = ()
    ) -> Value:
        """Runs a handler, a tick or any method of a cell as one transaction under trio; what it
        leaves to be done in steps follows, each as one more."""
        return await self.finish(owner, await self.settled(owner, is_async, body, args))

    async def finish(self, owner: Cell, ended: Ended) -> Value:
        """The result of a durable run, when the steps that it left are done. Raises SomaError."""
        transaction = ended[0]
        try:
            result = self.end(ended)
        finally:
            del ended  # an error in it would keep this frame, and the frame the error
        if type(result) is not Steps:
            return result
        cause = transaction.cause
        if cause is None or cause.goes_on:
            return await run_batches(self, owner, result, transaction.has_effects)
        with self.call_metrics.steps(cause):
            return await run_batches(self, owner, result, transaction.has_effects)

    async def settled(
        self, owner: Cell, is_async: bool, body: Body, args: Sequence[Value] = ()
    ) -> Ended:
        """Runs it up to its durable commit: `finish` gives the result. Raises SomaError when the
        commit fails."""
        lost = 0
        try:
            while lost < limits.COMMIT_RUNS:
                ended = await self._run_once(owner, is_async, body, args)
                try:
                    if ended[2] != DURABLE:
                        await self.engine.wait_durable(ended[2])
                    return ended
                except Conflict as conflict:  # another was first: what it wrote is here now
                    lost += not isinstance(conflict, Busy)
                    pause = self.engine.pause_after(lost)
                finally:
                    del ended  # an error in it would keep this frame, and the frame the error
                if pause:
                    await _sleep(pause)
            raise _too_many_conflicts()
        except SomaError as error:
            self.call_metrics.count(CAUSE.get(), error)
            raise

    async def _run_once(
        self, owner: Cell, is_async: bool, body: Body, args: Sequence[Value]
    ) -> Ended:
        if is_outside(body):
            return await self._run_outside(body, args)
        caller = self.calls.caller()
        if caller is not None:
            return await self._run_nested(is_async, body, args, caller)
        if is_async:
            turn = self._turns.of(owner)
            if turn.locked():
                await turn.acquire()
            else:  # without a turn of the event loop
                turn.acquire_nowait()
            try:
                return await self._run_async(body, args)
            finally:
                turn.release()
        if self._turns.free(owner):
            return self._attempt(body, args)
        async with self._turns.of(owner), self._turns.together():
            return self._attempt(body, args)

    async def run_in_thread(self, work: Callable[..., T], *args: object) -> T:
        """Does for a handler, in a thread, what takes a while and touches no memory. Others of its
        cell run meanwhile; what it has read is validated at its commit, as ever."""
        import trio

        async with self._turns.temporarily_released():
            return await trio.to_thread.run_sync(work, *args, limiter=_workers())

    @asynccontextmanager
    async def waiting(self) -> AsyncIterator[None]:
        """While a handler waits for something outside of the program, others of its cell run. It
        has to keep its turn where it could not run again: see `Transaction.may_retry`."""
        if not CURRENT.get().may_retry():
            yield
            return
        async with self._turns.temporarily_released():
            yield

    def begin(
        self, cell: str, handler: str, args: Sequence[Value] = (), by: str = PYTHON
    ) -> Ended | None:
        """Runs a handler at once, up to its commit, if that takes no waiting; else None: `invoke`.

        The result may be seen, by `end`, when the commit is durable. `by` says who calls. Raises
        SomaError for what is no handler, or wrong arguments.
        """
        return self.start(self._resolve(cell, handler, args), args, by)

    def start(self, ready: BoundHandler, args: Sequence[Value], by: str) -> Ended | None:
        """The same for a handler that has been found, with an argument for each parameter."""
        owner, info, method, at_once = ready
        if not (at_once or self._near.get(method, 0) >= limits.NEAR_RUNS):
            return None
        if not self._turns.free(owner) or self.calls.caller() is not None:
            return None
        cause = CallContext(owner.soma_path, info.name, by)
        if info.is_async:
            return self._attempt_inline(method, args, cause)
        return self._attempt(method, args, None, cause)

    def end(self, ended: Ended) -> Value:
        """The result of a run whose commit is durable. Raises the SomaError that it ended with."""
        transaction, result, _, failure = ended
        if type(result) is not Steps:
            self.call_metrics.count(transaction.cause, failure)
        if failure is not None:
            try:
                raise failure
            finally:
                del ended, failure
        if transaction.events:
            self.events.deliver(transaction.events, agreed=transaction.agreed)
        return result

    def _attempt(
        self,
        body: Body,
        args: Sequence[Value],
        caller: Transaction | None = None,
        cause: CallContext | None = None,
    ) -> Ended:
        transaction = Transaction(self, False, caller, cause)
        token = CURRENT.set(transaction)
        try:
            result = body(*args)
            if caller is None:  # as `_commit`, only sooner
                return transaction, result, self.engine.commit(transaction), None
            return transaction, result, self._commit(transaction), None
        except Exception as error:
            transaction.discard_accesses()
            return transaction, None, transaction.wait_for, as_soma_error(error)
        finally:
            CURRENT.reset(token)

    def _attempt_inline(
        self, body: Body, args: Sequence[Value], cause: CallContext
    ) -> Ended | None:
        """The same for a coroutine that has nothing to wait for; None if it has to run again."""
        kind = InlineTransaction if self._sharded else Transaction
        transaction = kind(self, self.engine.tracks, None, cause)
        token = CURRENT.set(transaction)
        try:
            result = drive(body(*args), "a handler of memory alone")
            return transaction, result, self._commit(transaction), None
        except (Conflict, NeedsTask) as reason:
            transaction.discard_accesses()
            if type(reason) is NeedsTask:
                del self._near[body]
            return None
        except Exception as error:
            transaction.discard_accesses()
            return transaction, None, self.engine.confirm(transaction), as_soma_error(error)
        finally:
            CURRENT.reset(token)

    async def _run_async(self, body: Body, args: Sequence[Value]) -> Ended:
        for lost in range(limits.OPTIMISTIC_RUNS):
            async with self._turns.together():
                try:
                    return await self._attempt_async(body, args, retryable=not lost)
                except Conflict:
                    continue
        async with self._turns.alone():
            try:
                return await self._attempt_async(body, args, tracking=self.engine.tracks)
            except Conflict:  # alone on this node, and still other nodes were first
                raise _too_many_conflicts() from None

    async def _attempt_async(
        self,
        body: Body,
        args: Sequence[Value],
        tracking: bool = True,
        caller: Transaction | None = None,
        retryable: bool = False,
    ) -> Ended:
        transaction = Transaction(self, tracking, caller)
        transaction.retryable = retryable
        token = CURRENT.set(transaction)
        try:
            result = await body(*args)
            return transaction, result, self._commit(transaction), None
        except Conflict:
            transaction.discard_accesses()
            raise
        except Exception as error:
            transaction.discard_accesses()
            if not transaction.valid():
                raise Conflict from error  # it may have failed only for what it read
            return transaction, None, self.engine.confirm(transaction), as_soma_error(error)
        finally:
            CURRENT.reset(token)
            self.calls.ended(transaction)
            if body in self._near:
                self._near[body] += 1
                if transaction.far is not None:
                    del self._near[body]

    async def _run_outside(self, body: Body, args: Sequence[Value]) -> Ended:
        """Runs beside everything else, in no transaction: it holds no turn, and writes nothing."""
        transaction = ReadOnlyTransaction(self)
        token = CURRENT.set(transaction)
        try:
            result = body(*args)
            value = await result if isawaitable(result) else result
            return transaction, value, transaction.wait_for, None
        except Exception as error:
            return transaction, None, transaction.wait_for, as_soma_error(error)
        finally:
            CURRENT.reset(token)

    async def _run_nested(
        self, is_async: bool, body: Body, args: Sequence[Value], caller: Transaction
    ) -> Ended:
        """Runs at once: `caller` waits for it, and may hold the turn."""
        if not is_async:
            return self._attempt(body, args, caller)
        for _ in range(limits.NESTED_RUNS):
            try:
                return await self._attempt_async(body, args, caller=caller)
            except Conflict:
                continue
        raise SomaError("too many conflicts: what the handler reads changes all the time")

    def _commit(self, transaction: Transaction) -> int:
        if transaction.caller is None:
            return self.engine.commit(transaction)
        expected = CallerReads(transaction)
        ticket = self.engine.commit(transaction)
        expected.refresh()
        return ticket


def _too_many_conflicts() -> SomaError:
    return SomaError("too many conflicts with other nodes: try again", CONFLICT)


def _workers() -> trio.CapacityLimiter:
    """How many threads work aside, for the event loop that runs."""
    import trio

    found = _limiters.get(trio.lowlevel.current_trio_token())
    if found is None:
        found = trio.CapacityLimiter(limits.WORKERS)
        _limiters[trio.lowlevel.current_trio_token()] = found
    return found


async def _sleep(seconds: float) -> None:
    import trio

    await trio.sleep(seconds)


def _persistent(cell: type[Cell]) -> bool:
    return any(rules_of(slot.props).persistent for slot in cell.soma_slots.values())
