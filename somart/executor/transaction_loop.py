"""The transaction loop: run a body, commit it, and run it again after a conflict (decision 055).

Every transaction goes through `_commit` or `_abort`. A body that cannot suspend may do so inline,
in the caller's stack frame. If that ends in a conflict, the caller falls back to `run`.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, TypeVar

from ..base import limits
from ..context.call_context import CAUSE, CallContext
from ..errors import CONFLICT, NO_QUORUM, SomaError, as_soma_error
from ..storage.interface import (
    DURABLE,
    Busy,
    Conflict,
    NotFetched,
    Prefetching,
    Reader,
    RunPlan,
    Store,
)
from ..txn.call_metrics import CallMetrics
from ..txn.cell import Cell, handler_info
from ..txn.host import Host
from ..txn.transaction import (
    CURRENT,
    NeedsTask,
    Preempted,
    ReadOnlyTransaction,
    Transaction,
    drive,
    fetch,
    fetched,
)
from ..values import Value
from .cell_locks import CellLocks
from .reentrant_calls import ReentrantCalls
from .row_queues import RowQueues, RowTurn

if TYPE_CHECKING:
    from .migrations.coordinator import Migrations
    from .time_slicer import TimeSlicer

Body = Callable[..., Any]
Ended = tuple[Transaction, Value, int, SomaError | None]
"""A finished run: its result, the ticket that the response must wait for, and its error."""

B = TypeVar("B", bound=Body)

_MEMORY_ONLY = "soma_memory_only"
_LOCK_FREE = "soma_lock_free"


def memory_only(body: B) -> B:
    """Mark a coroutine function that awaits nothing but memory."""
    setattr(body, _MEMORY_ONLY, True)
    return body


def lock_free(body: B) -> B:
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
        self, app: Host, store: Store, metrics: CallMetrics, calls: ReentrantCalls
    ) -> None:
        self._app = app
        self._store = store
        self._metrics = metrics
        self._calls = calls
        self.locks = CellLocks()
        self._rows = RowQueues()
        self.local_runs: dict[Body, int] = {}
        """How often each handler has run, of those that have never needed remote data."""
        self.prefetcher = store if isinstance(store, Prefetching) else None
        self.slicer: TimeSlicer | None = None
        self.migrations: Migrations | None = None
        self.rules: Callable[[Transaction], Awaitable[None]] | None = None  # `enforced_rules.py`

    def _note_preempted(
        self, transaction: Transaction, plan: RunPlan, args: Sequence[Value]
    ) -> None:
        """Discard a run, and have the next runs of its handler sliced."""
        assert self.slicer is not None
        transaction.abort()
        self.slicer.long[plan.name] = args, transaction.printed

    def _note_wait(self, body: Body) -> None:
        """Stop running a body inline: for good, or until the store has learned to prefetch."""
        if self.local_runs.pop(body, None) is not None and self.prefetcher is not None:
            self.local_runs[body] = 0

    # --- one run ----------------------------------------------------------------------------------

    def _begin(self, plan: RunPlan) -> Reader:
        reader = self._store.begin(plan)
        return reader if self.migrations is None else self.migrations.reader(reader, True)

    def _commit(self, transaction: Transaction, result: Value) -> Ended:
        """Commit a run whose body has returned. Raises Conflict."""
        try:
            if transaction.caller is None:
                return transaction, result, self._store.commit(transaction), None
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
        transaction.restart()
        if self.migrations is not None:
            error = self.migrations.unwrap(transaction) or error
        return transaction, None, self._store.confirm(transaction.base), as_soma_error(error)

    def inline(
        self, plan: RunPlan, body: Body, args: Sequence[Value], cause: CallContext | None
    ) -> Ended | None:
        """Run a body that does not suspend up to its commit. None: it must run again, in `run`."""
        slicer, migrations = self.slicer, self.migrations
        if slicer is not None and plan.name in slicer.long:
            return None
        reader = self._store.begin(plan) if migrations is None else self._begin(plan)
        transaction = Transaction(self._app, reader, None, cause)
        transaction.preemptible = slicer is not None
        transaction.no_wait, transaction.inline = True, body in self.local_runs
        token = CURRENT.set(transaction)
        try:
            try:
                result = drive(body(*args), "a handler of memory alone")
                if self.rules is not None:
                    drive(self.rules(transaction), "a rule")
                if migrations is not None:
                    migrations.seal(transaction)
            except (NotFetched, NeedsTask):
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
            self._metrics.count_rerun(cause, conflict.table)
            return None
        finally:
            CURRENT.reset(token)

    @contextmanager
    def block(self, ended: list[Ended]) -> Iterator[Transaction]:
        """Run the body of a `with` as a transaction, and append its end to `ended`."""
        transaction = Transaction(self._app, self._begin(RunPlan("", atomic=True)))
        token = CURRENT.set(transaction)
        try:
            yield transaction
            if self.rules is not None:
                drive(self.rules(transaction), "a rule")
            if self.migrations is not None:
                self.migrations.seal(transaction)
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
                result = await self._start(transaction, body, args, plan.name, plan.memory_only)
            except Preempted:
                self._note_preempted(transaction, plan, args)
                raise
            except Exception as error:
                return self._abort(transaction, error)
            return self._commit(transaction, result)
        finally:
            CURRENT.reset(token)
            self._calls.ended(transaction)
            if transaction.has_fetched:
                self._note_wait(body)
            elif body in self.local_runs:
                self.local_runs[body] += 1

    def _start(
        self,
        transaction: Transaction,
        body: Body,
        args: Sequence[Value],
        name: Hashable,
        quick: bool,
    ) -> Awaitable[Value]:
        """Return `_execute`, in time slices unless the run is `quick` or has no loop."""
        execution, slicer = self._execute(transaction, body, args), self.slicer
        if slicer is None:
            return execution
        if quick:
            transaction.preemptible = CAUSE.get() is not None
        elif CAUSE.get() is not None and (slicer.may_loop(name) or name in slicer.long):
            transaction.printed = -slicer.take_printed(name, args)
            return slicer.run(transaction, name, execution)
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
                if self.rules is not None:
                    await self.rules(transaction)
                if self.migrations is not None:
                    await fetched(self.migrations.seal, transaction)
                return result
            except NotFetched as missing:
                transaction.restart()
                self._metrics.count_rerun(transaction.cause)
                wanted = missing.with_traceback(None)
        raise SomaError("the handler needs other remote data each time that it runs")

    # --- the loop ---------------------------------------------------------------------------------

    async def run(self, owner: Cell, is_async: bool, body: Body, args: Sequence[Value]) -> Ended:
        """Run a body until its commit is durable. Raises SomaError if the commit fails."""
        info, cause = handler_info(body), CAUSE.get()
        name = (owner.soma_path, "") if cause is None else (cause.cell, cause.handler)
        if info is not None and info.outside:
            return await self._run_outside(name, body, args)
        is_long = self.slicer is not None and name in self.slicer.long
        is_contained = awaits_only_memory(body, is_async)
        quick = is_contained and not is_long
        plan = RunPlan(
            name,
            atomic=quick and not self._store.has_remote_tables,
            read_only=info is not None and not info.changes,
            nested=self._calls.caller() is not None or is_lock_free(body),
        )
        plan.args, plan.memory_only, plan.sliced = args, quick, is_contained and is_long
        return await self._run_planned(owner, body, args, plan)

    async def _run_planned(
        self, owner: Cell, body: Body, args: Sequence[Value], plan: RunPlan
    ) -> Ended:
        interleavings, turn = 0, RowTurn(self._rows)
        try:
            while plan.conflicts < (limits.NESTED_RUNS if plan.nested else limits.COMMIT_RUNS):
                # Holding the whole node is the last resort, and never while a read waits.
                may_lock = not plan.nested and (plan.atomic or not plan.memory_only)
                plan.exclusive = may_lock and interleavings >= limits.OPTIMISTIC_RUNS
                was_read_only = plan.read_only
                try:
                    retryable, interleavings = not interleavings, interleavings + 1
                    ended = await self._run_once(owner, body, args, plan, turn, retryable)
                    interleavings = 0
                    turn.release()
                    if ended[2] != DURABLE:
                        await self._store.wait_durable(ended[2])
                    return ended
                except Preempted:  # from now on it is a handler that waits
                    plan.atomic = plan.memory_only = False
                    plan.sliced, plan.read_only, interleavings = True, was_read_only, 0
                    turn.release()
                except Conflict as conflict:
                    self._metrics.count_rerun(CAUSE.get(), conflict.table)
                    plan.conflict = conflict.with_traceback(None)
                    plan.conflicts += not isinstance(conflict, Busy)
                    plan.read_only = plan.read_only and not isinstance(conflict, Busy)
                    plan.runs += 1
                finally:
                    ended = _NOT_ENDED  # its error would keep this frame, and the frame the error
        finally:
            turn.release()
        raise _too_many_conflicts(plan)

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
        store, conflict = self._store, plan.conflict
        await turn.take(conflict.row if isinstance(conflict, Busy) and not plan.nested else None)
        try:
            if not plan.exclusive:
                await self._admit(plan, turn)
            # The caller of a nested call may hold the lock while it waits for the call.
            free = plan.nested or (plan.atomic and self.locks.free(owner) and not plan.exclusive)
            async with self.locks.hold(None if free else owner, plan.exclusive):
                if plan.exclusive:
                    await self._admit(plan, turn)
                transaction = Transaction(self._app, self._begin(plan), self._calls.caller())
                transaction.retryable = retryable and not plan.nested
                try:
                    return await self._attempt(transaction, body, args, plan)
                finally:
                    plan.read_only = not transaction.has_writes
        finally:
            store.leave(plan)

    async def _admit(self, plan: RunPlan, turn: RowTurn) -> None:
        try:
            await self._store.admit(plan)
        except SomaError as error:
            if error.kind == NO_QUORUM:  # otherwise each waiter would wait for its own timeout
                turn.fail_others(error)
            raise

    async def _run_outside(self, name: Hashable, body: Body, args: Sequence[Value]) -> Ended:
        """Run an `[outside]` handler beside everything else: it holds no lock and never commits."""
        transaction = ReadOnlyTransaction(self._app)
        token = CURRENT.set(transaction)
        result = failure = None
        try:
            result = await self._start(transaction, body, args, name, quick=False)
        except Exception as error:
            failure = as_soma_error(error)
        finally:
            CURRENT.reset(token)
            if transaction.publisher is not None:  # a job's progress precedes its callback's
                await transaction.publisher.close()
        if self.migrations is not None:
            failure = self.migrations.unwrap(transaction) or failure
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


def _callers(call: Transaction) -> Iterator[Transaction]:
    caller = call.caller
    while caller is not None:
        yield caller
        caller = caller.caller


def _too_many_conflicts(plan: RunPlan) -> SomaError:
    if plan.nested:
        return SomaError("too many conflicts: what the handler reads changes all the time")
    return SomaError("too many conflicts with other nodes: try again", CONFLICT)
