"""What the HTTP client takes from the running attempt of a job, and what it reports to it."""

import math
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
lazy from datetime import UTC
lazy from email.utils import parsedate_to_datetime

lazy import trio

from ..core.base import limits
from ..core.context.external_effects import SAFE_METHODS, end_request, note_in_flight
from ..core.context.job_context import ATTEMPT, Attempt
from ..core.txn.outbox.job_failures import is_in_progress
from ..core.values.value_types import Value

NO_RESPONSE = 0
_UNANSWERED = (NO_RESPONSE, 502, 504, 520, 524)
"""With these a gateway reports that it has no response either. The last two are Cloudflare's."""
_DELAY_SECONDS = re.compile(r"[0-9]{1,10}(?:\.[0-9]*)?")


def default_timeout_ms() -> float:
    """Return the timeout of a request that sets none. An attempt's deadline replaces it."""
    return limits.HTTP_TIMEOUT_MS if _outside_attempt() is None else math.inf


def _outside_attempt() -> Attempt | None:
    """Return the attempt whose deadline applies to the running code, if there is one."""
    attempt = ATTEMPT.get()
    if attempt is None or attempt.scope.deadline == math.inf:
        return None
    return attempt if trio.current_effective_deadline() <= attempt.scope.deadline else None


@contextmanager
def interruptible() -> Iterator[None]:
    """End the attempt at once if it is told to stop during the block, without a grace period."""
    attempt = _outside_attempt()
    if attempt is None:
        yield
        return
    if attempt.stop_requested:
        attempt.scope.cancel()
    attempt.on_stop.append(attempt.scope.cancel)
    try:
        yield
    finally:
        attempt.on_stop.remove(attempt.scope.cancel)


def note_endpoint(has_failed: bool, was_redirected: bool = False) -> None:
    """Tell the attempt whether a failure from now on is due to an untrusted URL or a redirect."""
    if (attempt := ATTEMPT.get()) is not None:
        attempt.endpoint_failed = has_failed
        attempt.was_redirected = was_redirected


def note_exchange(method: str, status: int) -> None:
    """Tell the attempt whether a request may have taken effect, or may still do so."""
    end_request(method, status)
    if method not in SAFE_METHODS and (status in _UNANSWERED or is_in_progress(status)):
        note_in_flight()


def note_status(status: int, headers: Mapping[str, str]) -> None:
    """Pass the `Retry-After` of a failing response on to the attempt."""
    attempt = ATTEMPT.get()
    if attempt is not None and status >= 400:
        attempt.retry_after = retry_after_ms(headers)


def note_body(body: Value) -> Value:
    """Return the body of a successful response, and tell the attempt that an `error` is data."""
    attempt = ATTEMPT.get()
    if attempt is not None and type(body) is dict and "error" in body:
        attempt.response_bodies.append(body)
        del attempt.response_bodies[: -limits.HTTP_BODIES_NOTED]
    return body


def retry_after_ms(headers: Mapping[str, str]) -> int:
    """Return the delay in `Retry-After` (RFC 9110, 10.2.3), or 0 if it is absent or malformed.

    Some providers send a fraction of seconds. A date is measured from the response's `Date`, so the
    two clocks need not agree. A valid value gives at least 1 ms, since even 0 invites a retry.
    """
    value = headers.get("retry-after", "").strip()
    if _DELAY_SECONDS.fullmatch(value):
        return max(1, math.ceil(float(value) * 1000))
    until = _unix_seconds(value)
    if until is None:
        return 0
    now = _unix_seconds(headers.get("date", "")) or time.time()
    return max(1, math.ceil((until - now) * 1000))


def _unix_seconds(http_date: str) -> float | None:
    try:
        parsed = parsedate_to_datetime(http_date)
    except ValueError, OverflowError:
        return None
    return parsed.replace(tzinfo=parsed.tzinfo or UTC).timestamp()
