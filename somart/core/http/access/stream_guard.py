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
from ...validation.handler_signature import ContractRegistry
from ...validation.request_type import WEBSOCKET, with_request
from ...values import Value
from ..messages.event_access import AccessCheck, EventAccess, EventFilter, EventScreen
from ..messages.message import Request, RequestRejected, Response
from ..messages.site_log import SiteLog
from ..routes.dry_run import until_granted, with_rollback
from ..routes.routing import GuardedRoute, HandlerCall, Router, path_of
from ..routes.streamed_body import StreamedResponse
from .admission import Admission
from .authenticator import NOBODY, Caller
from .stream_access import StreamAccess, digest_of
lazy from ...executor.app import App


class StreamGuard:
    """Authorizes long-lived connections by the request that opened them.

    `cell` is the served cell, and `handlers` are those of all cells, by cell and name.
    """

    def __init__(
        self,
        app: App,
        cell: str,
        handlers: dict[tuple[str, str], HandlerInfo],
        contracts: ContractRegistry,
        router: Router,
        admission: Admission,
        log: SiteLog,
    ) -> None:
        self._app = app
        self._cell = cell
        self._handlers = handlers
        self._contracts = contracts
        self._router = router
        self._admission = admission
        self._gate = admission.gate
        self._log = log

    def restrict(
        self,
        response: Response,
        opener: tuple[str, str],
        transaction: Transaction,
        request: Request,
        sender: str,
    ) -> None:
        """Limit the stream that the handler `opener` has returned to what its client may see."""
        is_progress = response.progress is not None
        if self._app.spec.exposure.offers and not is_progress:
            response.admits = self.event_filter(opener, response.stream, request, sender)
        if self._app.policies is not None:
            response.screen = self.row_screen(opener, request, sender, is_progress)
        if transaction.rows_read or request.user is not None:
            info = self._handlers[opener]
            has_effects = info.changes or (info.is_async and not info.memory_only)
            # A download may have used up a ticket or a quota, so its repetition would be denied.
            is_spent = has_effects and not self._has_only_enqueued(info, transaction)
            if not (is_spent and isinstance(response, StreamedResponse)):
                response.access = self.stream_access(info, response, request, sender)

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
        request: Request,
        sender: str,
    ) -> EventFilter:
        """Return the test of what a client may receive on some channels, or without any on all."""
        return self._events.filter_for(
            chooser,
            frozenset(channels) if channels else None,
            lambda info: self.access_check(info, request, sender, quiet=True),
        )

    def row_screen(
        self, opener: tuple[str, str], request: Request, sender: str, is_progress: bool = False
    ) -> EventScreen:
        """Return the test that the client may read the rows that an event carries.

        Nobody knows which rights the client had when a late event was published. If its rows are
        no longer as they were, the client may never have been able to read them, and gets a gap.
        """
        policies = self._app.policies
        covered = -1  # the last event that a client has loaded because of a gap

        @lock_free
        @memory_only
        async def judge(event: Event) -> Event | None:
            caller = self._gate.admit(self._handlers[opener], request, sender)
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

    def socket_check(self, handler: str, request: Request, sender: str) -> AccessCheck:
        """Return the check of a WebSocket client, by its connection's opening request."""
        return self.access_check(self._handlers.get((self._cell, handler)), request, sender)

    def access_check(
        self, info: HandlerInfo | None, request: Request, sender: str, quiet: bool = False
    ) -> AccessCheck:
        """Return a check that a listener is still authorized to receive the event with a number.

        Sessions expire and keys are revoked. One read of the revocations covers all earlier events.
        """
        covered = 0

        async def check(number: int | None) -> bool:
            nonlocal covered
            if info is None or not (info.access or info.identifies_caller):
                return True
            try:
                if number is None or number > covered:
                    covered = self._app.events.last_number
                    await self._admission.authenticate(info, request, sender)
                self._gate.admit(info, request, sender)
            except (RequestRejected, SomaError) as error:
                if isinstance(error, RequestRejected) and not quiet:
                    self._log.denial(request.path, error.detail)
                return False
            return True

        return check

    def stream_access(
        self,
        info: HandlerInfo,
        opened: Response,
        request: Request,
        sender: str,
        message: str | None = None,
    ) -> StreamAccess:
        """Return the permission for a stream that a request, or a WebSocket message, has opened."""
        # Only a complete run can tell whether a stored file has been replaced.
        is_report = isinstance(opened, StreamedResponse) and not digest_of(opened)
        dry_run = partial(self._dry_run, info, request, sender, message, is_report)
        log = partial(self._log.denial, request.path)
        # `restrict` checks a download only if its handler has used nothing up.
        writes = info.changes and not isinstance(opened, StreamedResponse)
        return StreamAccess(opened, dry_run, writes, request.user is not None, log)

    async def _dry_run(
        self, info: HandlerInfo, request: Request, sender: str, message: str | None, is_report: bool
    ) -> Value:
        """Repeat a call on the current data, without effects, output or metrics."""
        await self._admission.confirm_session(request, sender)
        if message is not None:
            caller = self._gate.admit(info, request, sender)
            call = HandlerCall(
                info.name, self.arguments(info.name, message, caller, request, sender)
            )
        elif isinstance(route := self._router.route(request), GuardedRoute):
            call, caller = self._admission.admit_call(route, info, request, sender)
        else:
            assert isinstance(route, HandlerCall)
            call, caller = route, NOBODY
        ready = self._app.ready(call.cell or self._cell, call.handler)
        body = with_rollback(until_granted(ready.method) if is_report else ready.method, quiet=True)
        body = memory_only(body) if info.memory_only or not info.is_async else body
        with call_scope(ready.owner.soma_path, info.name, caller=caller):
            ended = await self._app.loop.run(ready.owner, True, body, call.args)
            ended[0].cause = None
            return await self._app.finish(ready.owner, ended)

    async def admit(self, handler: str, request: Request, sender: str) -> Caller:
        """Authenticate a WebSocket message by its connection's opening request.

        Raises RequestRejected.
        """
        info = self._handlers[self._cell, handler]
        if not (info.identifies_caller or info.access):
            return NOBODY
        try:
            await self._admission.authenticate(info, request, sender)
            return self._gate.admit(info, request, sender)
        except SomaError as error:
            raise RequestRejected(503, error.public_message) from error
        except RequestRejected as rejection:
            self._log.denial(request.path, rejection.detail)
            raise

    def arguments(
        self, handler: str, message: str, caller: Caller, request: Request, sender: str
    ) -> list[Value]:
        """Return a message's arguments, with the request if the handler takes one.

        Raises ValidationError.
        """
        info = self._handlers[self._cell, handler]
        contract = self._contracts.of(info)
        with contract.reading():
            given = contract.texts([message])
        if not info.requests:
            return given
        whole = self._gate.value(caller, request, path_of(request), sender, WEBSOCKET)
        return with_request(info, given, whole)
