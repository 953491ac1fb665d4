"""Rolls back a call that returns a status of 400 or above (design/serving.md).

The rollback happens inside the transaction, which then commits. So the response is sent as it is,
the reads behind it are validated, and the record of an idempotency key is still stored.
"""

from collections.abc import Callable
from functools import wraps
from inspect import iscoroutinefunction
from types import MethodType
from typing import Any

from ...model.program_spec import HandlerInfo
from ...values import Value
from ...values.each_steps import Steps
from ...values.response_marker import has_error_status
from ..transaction import CURRENT, Mark

Body = Callable[..., Any]


def with_error_rollback(info: HandlerInfo, method: Any) -> Body:
    """Return a handler's bound method for the calls that begin with it."""
    if not info.rolls_back_on_error:
        return method  # type: ignore[no-any-return]
    return MethodType(_rolling_back(method.__func__), method.__self__)


def _rolling_back(body: Body) -> Body:
    async def awaiting(*args: Value) -> Value:
        mark = CURRENT.get().savepoint()
        return _settled(await body(*args), mark)

    def direct(*args: Value) -> Value:
        mark = CURRENT.get().savepoint()
        return _settled(body(*args), mark)

    return wraps(body)(awaiting if iscoroutinefunction(body) else direct)


def _settled(result: Value, mark: Mark) -> Value:
    if has_error_status(result):
        CURRENT.get().rollback(mark)
    elif type(result) is Steps and result.rest is not None:  # the result follows the last batch
        result.rest = _rolling_back(result.rest)
    return result
