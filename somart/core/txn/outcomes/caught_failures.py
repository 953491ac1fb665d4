"""Failures that `try` has caught and `?` has passed on (design/compiler.md).

Between handlers, such a failure is the plain Map `{ value, error }`, which callers may inspect.
If that Map is returned to the runtime, nobody has handled it, so the call fails. `unless_failed`
decides that for all code that the runtime calls: requests, jobs and their callbacks, timers,
batches, and the guards and effects of transitions. The receivers of a signal are the exception:
`emit` discards their results, and released programs may rely on that.
"""

from collections.abc import Callable
from functools import wraps
from inspect import isawaitable

from ...base import limits
from ...errors import CONSTRAINT_VIOLATED, SomaError, as_soma_error, error_status, type_error
from ...ops import failed
from ...values import Value
from ..transaction import CURRENT, CaughtFailure
from .customer_messages import customer_message

_IN_TESTS: dict[int, CaughtFailure] = {}
"""The failures that tests have caught. Unlike a handler, a test outlives its transactions."""


def caught(error: BaseException) -> Value:
    """Return the result of a failed `try`, and remember the error that it stands for."""
    outcome, transaction = failed(error), CURRENT.get(None)
    if transaction is not None:
        failures = transaction.caught = transaction.caught or {}
        if len(failures) >= limits.CAUGHT_TRACEBACKS:
            error.__traceback__ = error.__context__ = None
        failures[id(outcome)] = CaughtFailure(outcome, as_soma_error(error))
    return outcome


def caught_in_test(error: BaseException) -> Value:
    """Return the result of a failed `try` in a test, and remember its error."""
    outcome = failed(error)
    _IN_TESTS[id(outcome)] = CaughtFailure(outcome, as_soma_error(error).with_traceback(None))
    return outcome


def error_of(outcome: Value) -> SomaError:
    """Return the error behind the result of a failed `try`."""
    transaction = CURRENT.get(None)
    failures = (transaction.caught if transaction else None) or {}
    failure = failures.get(id(outcome)) or _IN_TESTS.get(id(outcome))
    if failure is None:
        raise type_error(
            f"{outcome['error']} (its status is unknown, because this is a copy of the result of"
            " `try`, or from an earlier transaction)"
        )
    return failure.error


def failure_property(outcome: Value, name: str) -> Value:
    """Return the `status`, `reason`, `message` or `field` of the result of a `try`."""
    if outcome["error"] is None:
        return {"status": 200, "message": ""}.get(name)
    error = error_of(outcome)
    if name == "status":
        return error_status(error)
    if name == "message":
        return customer_message(error)
    if name == "field":
        path = error.blamed[0].path if error.blamed else ()
        return next((key for key in reversed(path) if type(key) is str), None)
    message = error.bare_message.removesuffix(CONSTRAINT_VIOLATED)
    return message if error.value is None else error.value


def passed_on(outcome: Value) -> Value:
    """Note that `?` returns `outcome` from a handler, and return it."""
    transaction = CURRENT.get(None)
    if transaction is not None and transaction.caught and id(outcome) in transaction.caught:
        transaction.caught[id(outcome)].passed_at = transaction.savepoint()
    return outcome


def unless_failed(result: Value) -> Value:
    """Return the result of a call, or raise the error that `?` has passed on as that result.

    A caller that has written or emitted anything since the last `?` has handled the failure.
    """
    transaction = CURRENT.get()
    failure = transaction.caught.get(id(result)) if transaction.caught else None
    if failure is not None and failure.passed_at == transaction.savepoint():
        raise failure.error
    return result


async def result_of(call: Value) -> Value:
    """Return the result of a generated method, which may be a coroutine, `unless_failed`."""
    return unless_failed(await call if isawaitable(call) else call)


def as_helper(method: Callable[..., Value]) -> Callable[..., Value]:
    """Return a method that gives its caller a failure as a Map, as it gives it to handlers."""

    @wraps(method)
    async def call(*args: Value) -> Value:
        result = method(*args)
        result = await result if isawaitable(result) else result
        CURRENT.get().caught = None
        return result

    return call
