"""Failures that `try` has caught and `?` has passed on (design/compiler.md).

Between handlers, such a failure is the plain Map `{ value, error }`, which callers may inspect.
If that Map becomes the result of the whole call, nobody has handled it, so the call fails.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from inspect import isawaitable

from ..base import limits
from ..errors import as_soma_error
from ..ops import failed
from ..values import Value
from .transaction import CURRENT, CaughtFailure


def caught(error: BaseException) -> Value:
    """Return the result of a failed `try`, and remember the error that it stands for."""
    outcome, transaction = failed(error), CURRENT.get(None)
    if transaction is not None:
        failures = transaction.caught = transaction.caught or {}
        if len(failures) >= limits.CAUGHT_TRACEBACKS:
            error.__traceback__ = error.__context__ = None
        failures[id(outcome)] = CaughtFailure(outcome, as_soma_error(error))
    return outcome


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
    transaction.caught = None
    if failure is not None and failure.passed_at == transaction.savepoint():
        raise failure.error
    return result


def as_helper(method: Callable[..., Value]) -> Callable[..., Value]:
    """Return a method that gives its caller a failure as a Map, as it gives it to handlers."""

    @wraps(method)
    async def call(*args: Value) -> Value:
        result = method(*args)
        result = await result if isawaitable(result) else result
        CURRENT.get().caught = None
        return result

    return call
