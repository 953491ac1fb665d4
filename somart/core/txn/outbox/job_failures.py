"""Decides whether the result of a job's handler is a failure, and whether to retry it."""

import re
from collections.abc import Callable, Mapping

from ...base.url_credentials import redacted
from ...context.external_effects import OUTCOME_UNKNOWN, ExternalEffects
from ...context.job_context import ATTEMPT, names_error
from ...errors import SomaError
from ...values import Value, text
from ...values.response_marker import STATUS, has_marker
from ..outcomes.caught_failures import unless_failed
from ..outcomes.failed_requests import untested_failure
from .job_outbox import CALL, Job

Failure = dict[str, Value]

CANCELLED_ERROR: Mapping[str, Value] = {"error": "cancelled", "cancelled": True}

LOST_ACCESS = (
    "the run's user has lost access to its row: hand the run over to another user, in the dashboard"
    " or with `hand_over`, or restore the access and retry the run"
)

IN_FLIGHT = (
    "the call may still take effect, so its run is parked: retry the run to learn the outcome, or"
    " abort it once the provider has finished"
)

_RESPONSE = frozenset({"status", "headers", "url", "body"})
_RETRYABLE = (408, 425, 429)
"""Retryable statuses below 500: timeout, too early, too many (RFC 9110, RFC 8470, RFC 6585)."""
_NOT_FOUND = 404
_CONFLICT = 409
_UNAUTHORIZED = (401, 403, 407)
"""With these a provider objects to its caller, so that all further requests will fail too."""
_CLIENT_ERROR = re.compile(r"(?i)https?://.*?: ")
"""The start of the `error` of a request."""


class RequestFailed(SomaError):
    """Rolls back a transactional job that has returned a failed request, or not tested one."""

    def __init__(self, why: Mapping[str, Value]) -> None:
        super().__init__(text(why["error"]))
        self.why = why
        self.status = declined_status(why)


class AccessLost(SomaError):
    """Parks a job of a run before any of its code, which would find the user's rows missing."""

    def __init__(self) -> None:
        super().__init__(LOST_ACCESS)


def declined_status(why: Mapping[str, Value]) -> int | None:
    """Return the status with which a provider has declined one request, such as a card's 402."""
    status = why.get("status")
    is_declined = type(status) is int and 400 <= status < 500
    return status if is_declined and status not in (*_UNAUTHORIZED, *_RETRYABLE) else None


def error_of(
    outcome: Value, is_error: Callable[[Failure], bool] = names_error
) -> Mapping[str, Value] | None:
    """Return the failure that an `[outside]` handler's result represents, or None.

    A failure is a Map that `is_error`, or a status of 400 or above. Such a status is permanent
    unless it `_invites_retry`.
    """
    if type(outcome) is not dict:
        return None
    if is_error(outcome):
        return outcome
    if outcome.keys() >= _RESPONSE:
        status = outcome["status"]
        why = {**outcome, "error": f"{redacted(text(outcome['url']))}: status code {status}"}
    elif has_marker(outcome, STATUS):
        status = outcome[STATUS]
        why = {"error": f"status code {status}", "body": outcome.get("_body")}
    else:
        return None
    if type(status) is not int or status < 400:
        return None
    return {"status": status, "retry": _invites_retry(status, why), **why}


def _invites_retry(status: int, why: Mapping[str, Value]) -> bool:
    if status in _RETRYABLE or status >= 500 or "retry_in" in why:
        return True
    if not _is_from_request(why):  # the program's own `response(409, …)` is its decision
        return False
    if is_in_progress(status):
        return True
    headers = why.get("headers")
    return type(headers) is dict and "retry-after" in headers


def is_in_progress(status: int) -> bool:
    """Return whether a status may mean that the provider is working on an earlier attempt.

    Stripe and the IETF's draft of `Idempotency-Key` respond with 409 while a key is in use.
    """
    attempt = ATTEMPT.get()
    return status == _CONFLICT and attempt is not None and attempt.effects.is_repeat


def is_settled(before: Job, effects: ExternalEffects, why: Mapping[str, Value]) -> bool:
    """Return whether the provider has finished with all attempts, after one has failed.

    Only a final rejection speaks for earlier attempts too. A rate limit, an outage, a refused
    credential and a missing route come before the provider looks at the idempotency key.
    """
    stated = why.get(OUTCOME_UNKNOWN)
    if stated is True or (effects.is_in_flight and stated is not False):
        return False
    is_final = why.get("retry") is False and why.get("status") not in (*_UNAUTHORIZED, _NOT_FOUND)
    return is_final or not before.is_in_flight


def outside_result(result: Value, is_error: Callable[[Failure], bool] = names_error) -> Value:
    """Return the result of an `[outside]` job, or in place of a success its untested failure."""
    return result if error_of(result, is_error) else untested_failure() or result


def check_requests() -> None:
    """Raise RequestFailed if the running job has not tested a request that has failed."""
    if (why := error_of(untested_failure())) is not None:
        raise RequestFailed(why)


def check_result(
    job: Job, result: Value, is_error: Callable[[Failure], bool] = names_error
) -> None:
    """Raise SomaError if the result of a transactional job or of a callback is a failure.

    A failed request or response is one too, unless a callback returns it.
    """
    unless_failed(result)
    if job.stage == CALL:
        _check_response(result, is_error)


def check_step_result(result: Value) -> None:
    """Do the same for the handler of a step, before its job passes the result on."""
    attempt = ATTEMPT.get()
    _check_response(unless_failed(result), attempt.is_error if attempt else names_error)


def _check_response(result: Value, is_error: Callable[[Failure], bool]) -> None:
    why = error_of(result, is_error)
    if why is not None and (why is not result or _is_from_request(why)):
        raise RequestFailed(why)
    check_requests()


def _is_from_request(why: Mapping[str, Value]) -> bool:
    return why.get("status") == 0 or bool(_CLIENT_ERROR.match(text(why["error"])))
