"""Ends a stream once the handler that opened it would no longer do so (design/serving.md)."""

from collections.abc import Awaitable, Callable

import trio

from ...base import limits
from ...errors import SomaError
from ...validation.handler_signature import ValidationError
from ...values import Value
from ...values.file_references import FileReference
from ..messages.message import RequestRejected, Response
from ..routes.dry_run import GRANTED
from ..routes.file_response import FileResponse
from ..routes.response_builder import error_reply, reply
from ..routes.streamed_body import StreamedResponse

_DENIED = (401, 403, 404)
_NOT_ABOUT_ACCESS = (409, 429)
"""Such as "has already started" and "too many listeners"."""
_PAUSE_PER_RUN = 4
"""How many times as long as a dry run has taken a download goes on without another."""


class StreamAccess:
    """The permission of one listener. `dry_run` repeats the opening call without its effects.

    A call that `writes` may fail only because it has run before, as when it redeems a ticket.
    Unless `begin` finds it repeatable, only the denial of a user counts.
    """

    def __init__(
        self,
        opened: Response,
        dry_run: Callable[[], Awaitable[Value]],
        writes: bool,
        has_user: bool,
        log: Callable[[str], None],
    ) -> None:
        self._names, self._progress = set(opened.stream or ()), opened.progress
        self._digest = digest_of(opened)
        self._is_download = isinstance(opened, StreamedResponse)
        self._dry_run = dry_run
        self._is_repeatable = not writes
        self._has_user = has_user
        self._log = log
        self._valid_until = 0.0
        self._is_lost = False

    async def begin(self) -> None:
        """Find out whether the opening call is repeatable, before the data changes."""
        if not self._is_repeatable:
            self._is_repeatable = self._is_same(await self._outcome())

    async def holds(self, at_once: bool = False) -> bool:
        """Return whether the listener had access at the last check, which is renewed if due."""
        is_due = at_once or trio.current_time() >= self._valid_until
        if (self._is_repeatable or self._has_user) and is_due:
            outcome = await (self._check_download() if self._is_download else self._check_events())
            if not self._allows(outcome):
                self._is_lost = True
                self._log(f"its handler no longer returns the stream (status {outcome.status})")
        return not self._is_lost

    async def _check_events(self) -> Response:
        """Return the outcome of a dry run, or 503 if an outage has held the events too long."""
        began, outcome = trio.current_time(), Response(503)
        with trio.move_on_after(limits.STREAM_OUTAGE_SECONDS):
            while (outcome := await self._outcome()).status == 503:  # noqa: ASYNC110
                await trio.sleep(limits.PROGRESS_RETRY_SECONDS)
        self._valid_until = began + limits.STREAM_ACCESS_SECONDS
        return outcome

    async def _check_download(self) -> Response:
        """Return the outcome of a dry run, which may take long because it computes a report.

        Such a run is not an outage, and must not be due again as soon as it has ended.
        """
        began = trio.current_time()
        deadline = began + limits.STREAM_OUTAGE_SECONDS
        while (outcome := await self._outcome()).status == 503 and trio.current_time() < deadline:
            await trio.sleep(limits.PROGRESS_RETRY_SECONDS)
            began = trio.current_time()
        ended = trio.current_time()
        pause = max(limits.STREAM_ACCESS_SECONDS, _PAUSE_PER_RUN * (ended - began))
        self._valid_until = ended + pause
        return outcome

    async def _outcome(self) -> Response:
        try:
            value = await self._dry_run()
            if value is GRANTED:
                return Response(200, stream=())
            return Response(400) if type(value) is dict and "error" in value else reply(value)
        except RequestRejected as rejection:
            return Response(rejection.status)
        except ValidationError:
            return Response(422)
        except SomaError as error:
            return error_reply(error)

    def _allows(self, outcome: Response) -> bool:
        if outcome.status in (*_DENIED, 503):
            return False
        if not self._is_repeatable or outcome.status in _NOT_ABOUT_ACCESS:
            return True
        if self._progress is not None and outcome.stream is None:
            return outcome.status < 300  # the job's result, while its last events are in transit
        return self._is_same(outcome)

    def _is_same(self, outcome: Response) -> bool:
        """Return whether a response streams at least what the listener receives."""
        if outcome.stream is None or outcome.progress != self._progress:
            return False
        if self._digest and digest_of(outcome) != self._digest:
            return False
        return not outcome.stream or (bool(self._names) and self._names <= set(outcome.stream))


def digest_of(response: Response) -> str:
    """Return the digest of a stored file, or "". Content in memory needs no comparison."""
    content = response.content if isinstance(response, FileResponse) else None
    return content.digest if isinstance(content, FileReference) else ""
