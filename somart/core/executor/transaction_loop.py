"""The transaction loop: run a body, commit it, and run it again after a conflict.

Every transaction goes through `_commit` or `_abort`. A body that cannot suspend may do so inline,
in the caller's stack frame. If that ends in a conflict, the caller falls back to `run`.

A body only buffers its writes and events, so a run can be discarded at any point before `_commit`.
Rules, migrations and time slicing take part as a `LoopExtension`. See design/execution.md.
"""

from collections.abc import AsyncIterator, Callable, Hashable, Iterator, Sequence
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    contextmanager,
)
from inspect import isawaitable
from time import perf_counter
from typing import Any, Protocol

from ..base import limits
from ..context.call_context import CAUSE, CallContext
from ..errors import CONFLICT, NO_QUORUM, SomaError, as_soma_error
from ..storage.fetching import RunAbandoned
from ..storage.interface import (
    DURABLE,
    QUICK_MODES,
    Busy,
    Conflict,
    Mode,
    NotFetched,
    Prefetching,
    RowKey,
    RunPlan,
    TableHandle,
    Transactional,
    TransactionReader,
)
from ..txn.cell import Cell, handler_info
from ..txn.host import Host
from ..txn.loop_extension import Execution, LoopExtension, overridden
from ..txn.outcomes.call_metrics import CallMetrics
from ..txn.outcomes.caught_failures import unless_failed
from ..txn.transaction import (
    CURRENT,
    NeedsTask,
    Preempted,
    ReadOnlyTransaction,
    Transaction,
    drive,
    fetch,
)
from ..txn.unplanned_reads import Unplanned, UsesReadPlans
from ..values import Value
from .cell_locks import CellLocks, RowQueues, RowTurn
from .reentrant_calls import ReentrantCalls

Body = Callable[..., Any]
Ended = tuple[Transaction, Value, int, SomaError | None]
"""A finished run: its result, the ticket that the response must wait for, and its error."""


_MEMORY_ONLY = "soma_memory_only"
_LOCK_FREE = "soma_lock_free"


class RunControl(Protocol):
    """Lets a caller withdraw its call, as long as that has had no effect.

    `on_conflict` is told of each conflict, and returns True to end the call with `Withdrawn`.
    """

    on_conflict: Callable[[Conflict], bool] | None

    def check(self) -> None:
        """Raise an exception if the call is not to start."""

    def waiting_for(
        self, lock: AbstractAsyncContextManager[None]
    ) -> AbstractAsyncContextManager[None]:
        """Return a context that takes a busy lock, or raises an exception instead."""

    def waiting_for_row(self, conflict: Busy) -> AbstractContextManager[None]:
        """Return a context for a run's wait behind other calls. An exception ends the call."""


class Withdrawn(Exception):
    """A call has ended without any effect, at the request of its `RunControl`."""


def memory_only[B: Body](body: B) -> B:
    """Mark a coroutine function that awaits nothing but memory."""
    setattr(body, _MEMORY_ONLY, True)
    return body


def lock_free[B: Body](body: B) -> B:
    """Mark a body that must not queue behind handlers, so it may write nothing that they read."""
    setattr(body, _LOCK_FREE, True)
    return body


def is_lock_free(body: Body) -> bool:
    """Return whether a body is marked with `lock_free`."""
    return hasattr(body, _LOCK_FREE)


def awaits_only_memory(body: Body, is_async: bool) -> bool:
    """Return whether a body never suspends, as long as the data that it reads is at hand."""
    info = handler_info(body)
    return not is_async or (info.memory_only if info else getattr(body, _MEMORY_ONLY, False))


class TransactionLoop:
    """Runs the transactions of one app."""

    def __init__(
        self,
        app: Host,
        store: Transactional[TableHandle, TransactionReader],
        metrics: CallMetrics,
        calls: ReentrantCalls,
    ) -> None:
        self._app = app
        self._store = store
        self._metrics = metrics
        self._calls = calls
        self.locks = CellLocks()
        self._rows = RowQueues()
        self.running: dict[RunPlan, tuple[CallContext, float]] = {}
        """The calls that are in `run` and since when, oldest first."""
        self.local_runs: dict[Body, int] = {}
        """How often each handler has run, of those that have never needed remote data."""
        self.keys: dict[Hashable, Callable[[Sequence[Value]], list[RowKey]]] = {}
        """The `RunPlan.keys` of the handlers that have any."""
        self._row_limit = app.spec.manifest.serve.max_rows_read or 0
        self.admission = store.admission
        self.prefetcher = self.admission if isinstance(self.admission, Prefetching) else None
        self.planner = self.admission if isinstance(self.admission, UsesReadPlans) else None
        if self.planner is not None:
            self.planner.attach(app)
        # Owners answer concurrent reads at different times, which could show an effect without
        # its cause. A database server validates all reads instead.
        scales = filter(None, (cell.soma_scale for cell in app.spec.all_cells))
        is_causal = any(scale.shard and scale.consistency == "causal" for scale in scales)
        self._may_batch = self.prefetcher is not None or not is_causal
        self._use([])

    def _use(self, extensions: list[LoopExtension]) -> None:
        """Set the extensions. Every run calls three hooks, which most of them leave empty."""
        self._extensions = sorted(extensions, key=lambda extension: extension.stage)
        self._length_tests = overridden(self._extensions, "is_long")
        self._begin_hooks = overridden(self._extensions, "begin")
        self._commit_hooks = overridden(self._extensions, "before_commit")

    def attach[E: LoopExtension](self, extension: E) -> E:
        """Have an extension take part in all later runs, and return it."""
        self._use([*self._extensions, extension])
        return extension

    @contextmanager
    def extended(self, extension: LoopExtension) -> Iterator[None]:
        """Have an extension take part in the runs during a block."""
        self.attach(extension)
        try:
            yield
        finally:
            self._use([other for other in self._extensions if other is not extension])

    def attached[E: LoopExtension](self, kind: type[E]) -> E | None:
        """Return the attached extension of a class, or None."""
        return next((one for one in self._extensions if isinstance(one, kind)), None)

    def _note_preempted(
        self, transaction: Transaction, plan: RunPlan, args: Sequence[Value]
    ) -> None:
        """Discard a run, and have the next runs of its handler sliced."""
        transaction.abort()
        for extension in self._extensions:
            extension.preempted(transaction, plan.name, args)

    def _note_wait(self, body: Body) -> None:
        """Stop running a body inline: for good, or for a while if the store can prefetch."""
        if self.local_runs.pop(body, None) is not None and self.prefetcher is not None:
            self.local_runs[body] = 0

    # --- one run ----------------------------------------------------------------------------------

    def _begin(
        self,
        plan: RunPlan,
        caller: Transaction | None = None,
        cause: CallContext | None = None,
        no_wait: bool = False,
    ) -> Transaction:
        transaction = Transaction(self._app, self._store.begin(plan), caller, cause)
        transaction.no_wait = no_wait
        self._configure_reads(transaction)
        for extension in self._begin_hooks:
            extension.begin(transaction)
        return transaction

    def _configure_reads(self, transaction: Transaction) -> None:
        if self.planner is not None:
            transaction.is_fetched = getattr(transaction.base, "is_fetched", False)
        if self._may_batch and not transaction.no_wait:
            transaction.batches = self._store.has_remote_tables and not transaction.is_fetched
        if transaction.cause is not None:  # the runtime's own work is not limited
            transaction.row_limit = self._row_limit

    async def _before_commit(self, transaction: Transaction) -> None:
        # Extensions read through the transaction, so the store validates their reads with the
        # body's: a rule that held here cannot be broken by a concurrent commit.
        for extension in self._commit_hooks:
            await extension.before_commit(transaction)

    def _without_commit(self, transaction: Transaction) -> SomaError | None:
        errors = [extension.without_commit(transaction) for extension in self._extensions]
        return next(filter(None, errors), None)

    def _commit(self, transaction: Transaction, result: Value) -> Ended:
        """Commit a run whose body has returned. Raises Conflict."""
        assert CURRENT.get() is transaction, "only the running transaction commits"
        transaction.preemptible = False  # whatever the store calls, no poll may interrupt it
        try:
            # `Store.commit` never suspends, so this node's commits reach the store in one order.
            # Events and the response wait for the ticket, because the commit can still fail.
            if transaction.caller is None:
                return transaction, result, self._store.commit(transaction), None
            # The callers are waiting for this call. If its writes made them conflict, they would
            # run again and repeat the call.
            refreshes = [one.tolerate(transaction.writes) for one in _callers(transaction)]
            ticket = self._store.commit(transaction)
        except Conflict:
            transaction.abort()
            raise
        except Exception as error:
            return self._abort(transaction, error)
        for refresh in refreshes:
            refresh()
        return transaction, result, ticket, None

    def _abort(self, transaction: Transaction, error: Exception) -> Ended:
        """End a run that has failed. Raises Conflict if it may have failed for outdated reads."""
        transaction.preemptible = False
        transaction.restart()
        failure = as_soma_error(self._without_commit(transaction) or error)
        if failure.form is None:
            failure.form = getattr(transaction, "bound_form", None)
        # An error reveals what was read, as in "insufficient funds". So the reads are confirmed
        # like those of a read-only transaction.
        return transaction, None, self._store.confirm(transaction.base), failure

    def inline(
        self, plan: RunPlan, body: Body, args: Sequence[Value], cause: CallContext | None
    ) -> Ended | None:
        """Run a body that does not suspend up to its commit. None: it must run again, in `run`."""
        for extension in self._length_tests:
            if extension.is_long(plan.name):
                return None
        transaction = self._begin(plan, None, cause, no_wait=True)
        transaction.inline = body in self.local_runs
        token = CURRENT.set(transaction)
        try:
            try:
                result = drive(body(*args), "a memory-only handler")
                if transaction.caught:
                    unless_failed(result)
                    transaction.caught = None  # their tracebacks refer to the transaction
                if self._extensions:
                    drive(self._before_commit(transaction), "a rule")
            except NotFetched, NeedsTask:
                transaction.abort()
                self._note_wait(body)
                self._metrics.count_rerun(cause)
                return None
            except Preempted:
                self._note_preempted(transaction, plan, args)
                return None
            except Exception as error:
                return self._abort(transaction, error)
            return self._commit(transaction, result)
        except Conflict as conflict:
            self._metrics.count_rerun(
                cause, None if type(conflict) is Unplanned else conflict.table
            )
            return None
        finally:
            _count_reads(transaction, plan)
            CURRENT.reset(token)

    @contextmanager
    def block(self, ended: list[Ended]) -> Iterator[Transaction]:
        """Run the body of a `with` as a transaction, and append its end to `ended`."""
        transaction = self._begin(RunPlan("", Mode.ATOMIC))
        token = CURRENT.set(transaction)
        try:
            yield transaction
            transaction.no_wait = True
            drive(self._before_commit(transaction), "a rule")
        except Exception as error:
            ended.append(self._abort(transaction, error))
        else:
            ended.append(self._commit(transaction, None))
        finally:
            CURRENT.reset(token)

    async def _attempt(
        self, transaction: Transaction, body: Body, args: Sequence[Value], plan: RunPlan
    ) -> Ended:
        token = CURRENT.set(transaction)
        try:
            try:
                result = await self._start(transaction, body, plan)
            except Preempted:
                self._note_preempted(transaction, plan, args)
                raise
            except Exception as error:
                return self._abort(transaction, error)
            return self._commit(transaction, result)
        finally:
            CURRENT.reset(token)
            _count_reads(transaction, plan)
            self._calls.ended(transaction)
            if transaction.has_fetched:
                self._note_wait(body)
            elif body in self.local_runs:
                self.local_runs[body] += 1

    def _start(self, transaction: Transaction, body: Body, plan: RunPlan) -> Execution:
        execution = self._execute(transaction, body, plan.args)
        for extension in self._extensions:
            execution = extension.wrap(transaction, plan, execution)
        return execution

    async def _execute(self, transaction: Transaction, body: Body, args: Sequence[Value]) -> Value:
        """Run a body. If it needs remote data where it cannot wait, fetch that and start over."""
        wanted = None
        for _ in range(limits.FETCH_RESTARTS):
            try:
                if wanted is not None:
                    await fetch(wanted)
                result = body(*args)
                result = await result if isawaitable(result) else result
                if transaction.caught:
                    unless_failed(result)
                    transaction.caught = None  # their tracebacks refer to the transaction
                await self._before_commit(transaction)
                return result
            except RunAbandoned:
                transaction.abort()
                raise
            except NotFetched as missing:
                transaction.restart()
                transaction.rows_read = 0  # the same rows are read again
                self._metrics.count_rerun(transaction.cause)
                wanted = missing.with_traceback(None)
        raise SomaError("too many restarts: the handler reads different remote data on each run")

    # --- the loop ---------------------------------------------------------------------------------

    async def run(
        self,
        owner: Cell,
        is_async: bool,
        body: Body,
        args: Sequence[Value],
        control: RunControl | None = None,
    ) -> Ended:
        """Run a body until its commit is durable. Raises SomaError if the commit fails."""
        info, cause = handler_info(body), CAUSE.get()
        name = (owner.soma_path, "") if cause is None else (cause.cell, cause.handler)
        if info is not None and info.outside:
            return await self._run_outside(name, body, args)
        plan = RunPlan(
            name,
            self._mode_of(name, body, is_async),
            read_only=info is not None and not info.changes,
            nested=self._calls.caller() is not None or is_lock_free(body),
        )
        plan.args = args
        plan.keys = self.keys.get(name) if info or args else None  # else it is not the handler
        plan.control = control
        return await self._run_planned(owner, body, args, plan)

    def _mode_of(self, name: Hashable, body: Body, is_async: bool) -> Mode:
        if not awaits_only_memory(body, is_async):
            return Mode.WAITING
        if any(extension.is_long(name) for extension in self._length_tests):
            return Mode.SLICED
        return Mode.MEMORY_ONLY if self._store.has_remote_tables else Mode.ATOMIC

    async def _run_planned(
        self, owner: Cell, body: Body, args: Sequence[Value], plan: RunPlan
    ) -> Ended:
        interleavings, turn = 0, RowTurn(self._rows)
        self._note_start(plan)
        try:
            while plan.conflicts < (limits.NESTED_RUNS if plan.nested else limits.COMMIT_RUNS):
                # Holding the whole node is the last resort, and never while a read waits.
                may_lock = not plan.nested and plan.mode is not Mode.MEMORY_ONLY
                plan.exclusive = may_lock and interleavings >= limits.OPTIMISTIC_RUNS
                was_read_only = plan.read_only
                try:
                    # A run that only reads has a snapshot, so it need not keep others out.
                    retryable = not interleavings or (plan.read_only and not plan.exclusive)
                    interleavings += 1
                    ended = await self._run_once(owner, body, args, plan, turn, retryable)
                    interleavings = 0
                    # No lock is held while the commit becomes durable. A run that reads its
                    # writes meanwhile gets a ticket that cannot succeed unless this one does.
                    turn.release()
                    if ended[2] != DURABLE:
                        await self._store.wait_durable(ended[2])
                    return ended
                except Preempted:
                    plan.mode = Mode.SLICED
                    plan.read_only = was_read_only
                    interleavings = 0
                    turn.release()
                except RunAbandoned as abandoned:
                    raise abandoned.error from None
                except Unplanned:
                    self._metrics.count_rerun(CAUSE.get())
                    plan.runs, interleavings = plan.runs + 1, 0
                except Conflict as conflict:
                    # A conflict means that nothing was stored. An unknown outcome is a SomaError,
                    # and is never retried, since the writes could then be applied twice.
                    self._metrics.count_rerun(CAUSE.get(), conflict.table)
                    control: RunControl | None = plan.control
                    if control and control.on_conflict and control.on_conflict(conflict):
                        raise Withdrawn from None
                    plan.conflict = conflict.with_traceback(None)
                    plan.conflicts += not isinstance(conflict, Busy)
                    plan.read_only = plan.read_only and not isinstance(conflict, Busy)
                    plan.runs += 1
                finally:
                    ended = _NOT_ENDED  # its error would keep this frame, and the frame the error
        finally:
            self.running.pop(plan, None)
            turn.release()
            plan.admission = None  # its reader refers to the plan, and would keep all that it read
        raise _too_many_conflicts(plan)

    def _note_start(self, plan: RunPlan) -> None:
        if (cause := CAUSE.get()) is not None:
            self.running[plan] = cause, perf_counter()

    async def _run_once(
        self,
        owner: Cell,
        body: Body,
        args: Sequence[Value],
        plan: RunPlan,
        turn: RowTurn,
        retryable: bool,
    ) -> Ended:
        """Wait for admission and the locks, and run up to the commit. Raises Conflict."""
        conflict = plan.conflict
        await turn.take(conflict.row if isinstance(conflict, Busy) and not plan.nested else None)
        try:
            if not plan.exclusive:
                await self._admit(plan, turn)
            # The caller of a nested call may hold the lock while it waits for the call.
            is_alone = plan.mode is Mode.ATOMIC and self.locks.free(owner) and not plan.exclusive
            free = plan.nested or is_alone
            # A rerun that keeps the lock while it waits must not go first: calls that have started
            # would wait behind it, and they can no longer be rejected.
            goes_first = conflict is not None and (retryable or plan.mode in QUICK_MODES)
            locks = self.locks.hold(None if free else owner, plan.exclusive, goes_first)
            control: RunControl | None = plan.control
            # A preempted call has started, so it can no longer be withdrawn.
            if control and (plan.runs or plan.mode is not Mode.SLICED):
                control.check()
            async with control.waiting_for(locks) if control and not locks.is_free else locks:
                if plan.exclusive:
                    await self._admit(plan, turn)
                transaction = self._begin(plan, self._calls.caller())
                transaction.retryable = retryable and not plan.nested
                try:
                    return await self._attempt(transaction, body, args, plan)
                finally:
                    plan.read_only = not transaction.has_writes
                    plan.control = None if transaction.final else control
        finally:
            if plan.snapshot is not None:
                plan.snapshot.close()
                plan.snapshot = None
            if self.admission is not None:
                self.admission.leave(plan)

    async def _admit(self, plan: RunPlan, turn: RowTurn) -> None:
        try:
            if self.admission is not None:
                await self.admission.admit(plan)
        except SomaError as error:
            if error.kind == NO_QUORUM:  # otherwise each waiter would wait for its own timeout
                turn.fail_others(error)
            raise

    async def _run_outside(self, name: Hashable, body: Body, args: Sequence[Value]) -> Ended:
        """Run an `[outside]` handler beside everything else: it holds no lock and never commits."""
        transaction, plan = ReadOnlyTransaction(self._app), RunPlan(name, Mode.WAITING)
        plan.args = args
        self._configure_reads(transaction)
        token = CURRENT.set(transaction)
        result = failure = None
        self._note_start(plan)
        try:
            result = await self._start(transaction, body, plan)
        except Exception as error:
            failure = as_soma_error(error)
        finally:
            self.running.pop(plan, None)
            CURRENT.reset(token)
            _count_reads(transaction, plan)
            if transaction.publisher is not None:  # a job's progress precedes its callback's
                await transaction.publisher.close()
        failure = self._without_commit(transaction) or failure
        if (ticket := self._store.confirm(transaction.base)) != DURABLE:
            await self._store.wait_durable(ticket)
        return transaction, result, ticket, failure

    @asynccontextmanager
    async def waiting(self) -> AsyncIterator[None]:
        """Let other handlers of the cell run during the block, if this one can be run again."""
        if not CURRENT.get().may_retry():
            yield
            return
        async with self.locks.temporarily_released():
            yield


_NOT_ENDED: Any = None


def _count_reads(transaction: Transaction, plan: RunPlan) -> None:
    """Add the reads of a finished run to those of its call."""
    if (cause := transaction.cause) is not None:
        cause.rows_read += transaction.rows_read
        cause.round_trips += transaction.round_trips + plan.prefetches
    plan.prefetches = 0


def _callers(call: Transaction) -> Iterator[Transaction]:
    caller = call.caller
    while caller is not None:
        yield caller
        caller = caller.caller


def _too_many_conflicts(plan: RunPlan) -> SomaError:
    if plan.nested:
        return SomaError("too many conflicts: the data that the handler reads keeps changing")
    return SomaError("too many conflicts with other nodes: try again", CONFLICT)
