"""Decides what the clients of event streams and WebSockets may send and receive."""

import time
from collections.abc import Collection
from functools import cached_property, partial

from ...base.log_escaping import printable
from ...context.call_context import call_scope
from ...errors import SomaError
from ...executor.transaction_loop import lock_free, memory_only
from ...model.program_spec import HandlerInfo
from ...txn.event_hub import GAP, Event
from ...txn.transaction import Transaction
from ...values import Value
from ..messages.event_access import AccessCheck, EventAccess, EventFilter, EventScreen
from ..messages.message import RequestRejected, Response
from ..messages.site_log import SiteLog
from ..routes.dry_run import until_granted, with_rollback
from ..routes.routing import HandlerRoute
from ..routes.streamed_body import StreamedResponse
from .authenticator import NOBODY
from .stream_access import StreamAccess, digest_of
lazy from ...executor.app import App
lazy from .admission import Admission
lazy from .credential_check import CredentialCheck
lazy from .exchange import Exchange


class StreamGuard:
    """Authorizes long-lived connections by the request that opened them.

    `handlers` are those of all cells, by cell and name.
    """

    def __init__(
        self,
        app: App,
        handlers: dict[tuple[str, str], HandlerInfo],
        admission: Admission,
        credentials: CredentialCheck,
        log: SiteLog,
    ) -> None:
        self._app = app
        self._handlers = handlers
        self._admission = admission
        self._credentials = credentials
        self._gate = credentials.gate
        self._log = log

    def restrict(self, response: Response, transaction: Transaction, exchange: Exchange) -> None:
        """Limit the stream that a request's handler has returned to what its client may see."""
        info = exchange.handler.info
        is_progress = response.progress is not None
        if self._app.spec.exposure.offers and not is_progress:
            response.admits = self.event_filter(exchange.handler.key, response.stream, exchange)
        if self._app.policies is not None:
            response.screen = self.row_screen(exchange, is_progress)
        if transaction.rows_read or exchange.user is not None:
            has_effects = info.changes or (info.is_async and not info.memory_only)
            # A download may have used up a ticket or a quota, so its repetition would be denied.
            is_spent = has_effects and not self._has_only_enqueued(info, transaction)
            if not (is_spent and isinstance(response, StreamedResponse)):
                response.access = self.stream_access(response, exchange)

    def _has_only_enqueued(self, info: HandlerInfo, transaction: Transaction) -> bool:
        """Return whether the effects of a GET route were jobs, such as one that counts it."""
        if info.steps:  # their writes are in other transactions
            return False
        app = self._app
        job_tables = {
            *app.outboxes.values(),
            *app.attempt_tables.values(),
            *app.status_tables.values(),
        }
        written = {table for table, pending in transaction.writes.items() if pending.data}
        return info.effects and (info.memory_only or not info.is_async) and written <= job_tables

    @cached_property
    def _events(self) -> EventAccess:
        return EventAccess(self._app.spec.exposure, self._handlers)

    def event_filter(
        self,
        chooser: tuple[str, str] | None,
        channels: Collection[str] | None,
        exchange: Exchange,
    ) -> EventFilter:
        """Return the test of what a client may receive on some channels, or without any on all."""
        return self._events.filter_for(
            chooser,
            frozenset(channels) if channels else None,
            lambda info: self.access_check(info, exchange, quiet=True),
        )

    def row_screen(self, exchange: Exchange, is_progress: bool = False) -> EventScreen:
        """Return the test that the client may read the rows that an event carries.

        Nobody knows which rights the client had when a late event was published. If its rows are
        no longer as they were, the client may never have been able to read them, and gets a gap.
        """
        policies = self._app.policies
        covered = -1  # the last event that a client has loaded because of a gap

        @lock_free
        @memory_only
        async def judge(event: Event) -> Event | None:
            caller = self._gate.admit(exchange.handler.info, exchange)
            if policies is None or not await policies.may_receive(caller, event.rows):
                return None
            is_late = time.monotonic() > event.late_at
            if is_late and await policies.is_outdated(caller, event.rows, is_progress):
                return GAP
            return event

        async def screen(event: Event) -> Event | None:
            nonlocal covered
            if not event.rows:
                return event
            try:
                shown: Event | None = await self._app.run(
                    self._app.top_level[0], True, judge, [event]
                )
            except SomaError as error:
                self._log.line(f"warning: event withheld: {printable(str(error))}")
                return None
            if shown is GAP:
                if event.number <= covered:
                    return None
                covered = self._app.events.last_number
            return shown

        return screen

    def access_check(
        self, info: HandlerInfo, exchange: Exchange, quiet: bool = False
    ) -> AccessCheck:
        """Return a check that a listener is still authorized to receive the event with a number.

        Sessions expire and keys are revoked. One read of the revocations covers all earlier events.
        """
        covered = 0

        async def check(number: int | None) -> bool:
            nonlocal covered
            if not (info.access or info.identifies_caller):
                return True
            try:
                if number is None or number > covered:
                    covered = self._app.events.last_number
                    await self._credentials.for_stream(info, exchange)
                self._gate.admit(info, exchange)
            except (RequestRejected, SomaError) as error:
                if isinstance(error, RequestRejected) and not quiet:
                    self._log.denial(exchange.request.path, error.detail)
                return False
            return True

        return check

    def stream_access(self, opened: Response, exchange: Exchange) -> StreamAccess:
        """Return the permission for a stream that a request, or a WebSocket message, has opened."""
        route = exchange.route
        assert isinstance(route, HandlerRoute)
        # Only a complete run can tell whether a stored file has been replaced.
        is_report = isinstance(opened, StreamedResponse) and not digest_of(opened)
        dry_run = partial(self._dry_run, exchange, route, is_report)
        log = partial(self._log.denial, exchange.request.path)
        # `restrict` checks a download only if its handler has used nothing up.
        writes = exchange.handler.info.changes and not isinstance(opened, StreamedResponse)
        return StreamAccess(opened, dry_run, writes, exchange.user is not None, log)

    async def _dry_run(self, exchange: Exchange, route: HandlerRoute, is_report: bool) -> Value:
        """Repeat a call on the current data, without effects, output or metrics."""
        info = exchange.handler.info
        await self._credentials.confirm_session(exchange)
        caller = self._gate.admit(info, exchange) if exchange.handler.needs_caller else NOBODY
        args = self._admission.arguments(exchange, route)
        ready = self._app.ready(route.cell, route.handler)
        body = with_rollback(until_granted(ready.method) if is_report else ready.method, quiet=True)
        body = memory_only(body) if info.memory_only or not info.is_async else body
        with call_scope(ready.owner.soma_path, info.name, caller=caller):
            ended = await self._app.loop.run(ready.owner, True, body, args)
            ended[0].cause = None
            return await self._app.finish(ready.owner, ended)
