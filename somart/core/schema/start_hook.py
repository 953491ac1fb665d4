"""Runs `on init()`, which must succeed before anything is converted (design/schemas.md)."""

import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

import trio

from ..base import limits
from ..base.log_escaping import printable
from ..context.call_context import SYSTEM
from ..errors import CONFLICT, NO_QUORUM, STORAGE, UNAVAILABLE, UNKNOWN, SomaError, ungrouped
from ..jobs.transactions import transact
from ..migrations.start_guard import MigrationNeeded, StartGuard
from ..model.error_location import trace_lines
from ..model.migration_spec import StartHookFailed
from ..txn.outcomes.failure_reports import report_failure
from ..txn.program import served_cell
from ..txn.transaction import Transaction, fetched
from ..validation.handler_signature import start_hook
from ..values import Value
from .before_init import BeforeInit, has_batched_hook
from .model import schema_of
lazy from ..executor.app import App
lazy from .coexistence import delayed_writes
lazy from .difference import Impact
lazy from .other_versions import first_violation
lazy from .rehearsal import read_fences, try_on_migrated_copy

RETRY_SECONDS = 1.0
_OUTAGES = frozenset({CONFLICT, NO_QUORUM, STORAGE, UNAVAILABLE, UNKNOWN})
"""The errors of a start hook that may pass. A node that exited could not help to form a quorum."""
_SKIP_TRIAL = "SOMA_SKIP_INIT_TRIAL"
_NOT_MIGRATED = "the migration has not started, so the previous version still works"


class StartHook:
    """`on init()`, or else `on start()`. Its methods raise StartHookFailed to stop the program.

    `soma run` does not call it, and sets `is_called` to False.
    """

    def __init__(self, app: App, log: Callable[[str], None], is_called: bool = True) -> None:
        self._app, self._log, self._is_called = app, log, is_called
        self._cell = served_cell(app.spec)
        self._name = (self._cell and start_hook(self._cell.soma_handlers)) or ""
        self.succeeded = trio.Event()
        """Set once the hook has run to its end, or if there is none."""
        self._may_migrate = not self._name
        self._lock = trio.Lock()
        if not self._name:
            self.succeeded.set()

    @property
    def is_awaited(self) -> bool:
        """Whether this process calls the hook, and that has not succeeded so far."""
        return self._is_called and not self.succeeded.is_set()

    async def settle(self) -> None:
        """Call the hook until it succeeds, unless it has. The node is not ready before."""
        if not await self._attempt():
            await self._retry()

    async def before_migration(self) -> None:
        """Return once the hook has succeeded: on the stored data, or else on a migrated copy."""
        if self.is_awaited and not (self._may_migrate or self._has_batches):
            self._app.doubles = _Connections(_interrupt)  # their events would run other handlers
            try:
                await self._without_migration(self.settle)
            finally:
                self._app.doubles = None
        if not self._may_migrate:
            await self._try_on_copy()

    @property
    def _has_batches(self) -> bool:
        """Whether the hook has an `each`, so that it can fail after it has committed something."""
        return has_batched_hook(self._app.spec)

    async def _transact(self, body: Callable[[], Any]) -> Any:
        return await transact(self._app, self._app.top_level[0], partial(fetched, body))

    async def _excludes_previous(self) -> Callable[[Transaction], bool]:
        """Return the test of whether the previous version could not read a transaction's writes."""
        previous = await self._transact(BeforeInit(self._app).schema)
        writes = delayed_writes(schema_of(self._app.spec), previous) if previous else []
        unreadable = [write for write in writes if write.impact != Impact.NEW_CONSTRAINT]
        return lambda done: any(first_violation(unreadable, done, table) for table in done.writes)

    async def _without_migration(self, call: Callable[[], Awaitable[object]]) -> bool:
        """Call the hook until it needs a migration to start, and return whether it got through."""
        app = self._app
        assert app.migrations is not None
        assert self._cell is not None
        hook, fences = (self._cell.soma_path, self._name), await read_fences(app)
        guard = StartGuard(app.migrations, hook, fences, await self._excludes_previous())
        try:
            with app.loop.extended(guard):
                await call()
        except (MigrationNeeded, BaseExceptionGroup) as error:
            if not isinstance(ungrouped(error), MigrationNeeded):
                raise
            return False
        return True

    async def _try_on_copy(self) -> None:
        async def call(copy: App) -> None:
            copy.doubles = _Connections(_pretend)  # they would outlive the copy
            try:
                await self._invoke(copy)
            except SomaError as error:
                message = f"{self._failure(error)} (on a copy; {_NOT_MIGRATED})"
                raise StartHookFailed("\n".join([message, *self._trace(error)])) from None

        if os.environ.get(_SKIP_TRIAL) != "1":
            self._log(f"init: trying {self._name} on a migrated copy of the data")
            with self._busy():
                problem = "`init` cannot be tried"
                await try_on_migrated_copy(self._app, call, problem, f"set {_SKIP_TRIAL}=1")
        self._may_migrate = True

    # --- the real call ----------------------------------------------------------------------------

    def _busy(self) -> AbstractContextManager[None]:
        return self._app.startup.busy(f"`{self._name}` has not finished", limits.START_HOLD_SECONDS)

    async def _retry(self) -> None:
        with self._busy():
            while not self.succeeded.is_set():
                await trio.sleep(RETRY_SECONDS)
                await self._attempt()
        for wake in self._app.operator_actions.on_change:  # the node may take jobs now
            wake()

    async def _attempt(self) -> bool:
        """Call the hook unless it has succeeded, and return whether it has now."""
        async with self._lock:  # a slow check of the schema goes on beside the start
            if self.succeeded.is_set():
                return True
            try:
                with self._busy():
                    await self._call()
                if self._has_batches:
                    await self._transact(BeforeInit(self._app).forget)
            except SomaError as error:
                self._report(error)
                return False
            self._app.start_failure = ""
            self._log(f"init: {self._name} executed")
            self._may_migrate = True
            self.succeeded.set()
            return True

    async def _call(self) -> None:
        """A write without an old form starts a migration, which a later batch could regret."""
        if self._has_batches and self._app.migrations is not None and not self._may_migrate:
            if await self._without_migration(partial(self._invoke, self._app)):
                return
            await self._try_on_copy()
        await self._invoke(self._app)

    async def _invoke(self, app: App) -> None:
        assert self._cell is not None
        await app.invoke(self._cell.soma_name, self._name, [], caller=SYSTEM)

    def _report(self, error: SomaError) -> None:
        """Log an outage, after which the hook is retried. Raise any other failure."""
        if isinstance(error, StartHookFailed):
            raise error
        app, message = self._app, self._failure(error)
        if error.kind not in _OUTAGES:
            report_failure(error, app.spec.source_map, f"`on {self._name}`")
            raise StartHookFailed("\n".join([message, *self._trace(error)])) from None
        if error.is_violation:  # proofs rely on the writes of a hook that ran to its end
            raise StartHookFailed(message) from None
        if not app.start_failure:
            self._log(f"error: {message}; retrying")
        app.start_failure = f"`{self._name}` failed; see the log"

    def _failure(self, error: SomaError) -> str:
        return f"init: {self._name} failed: {printable(str(error))}"

    def _trace(self, error: SomaError) -> list[str]:
        return list(trace_lines(error, self._app.spec.source_map))


class _Connections:
    """Takes the place of `Doubles` to replace `link`, `subscribe` and WebSockets, but no more."""

    def __init__(self, replacement: Callable[[], Value]) -> None:
        self._replacement = replacement

    async def connection(
        self, _builtin: Callable[..., Awaitable[Value]], _args: Sequence[Value]
    ) -> Value:
        return self._replacement()

    def http_client(self, _request: object) -> None:
        return None

    def before_send(self, _name: str) -> None:
        return None


def _interrupt() -> Value:
    raise MigrationNeeded


def _pretend() -> Value:
    return {"status": "connected"}
