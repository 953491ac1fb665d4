"""Runs a handler without keeping its effects."""

from __future__ import annotations

import sys
from collections.abc import Callable
from inspect import isawaitable
from typing import Any

from ...context.access_checks import ONLY_ACCESS, AccessGranted, assigned
from ...txn.transaction import CURRENT
from ...values import Value
from ...values.each_steps import Steps, within_async

GRANTED = object()
"""The result of a handler that would go on to compute its download."""


def until_granted(body: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a handler so that it ends as soon as it can no longer reject its caller."""

    async def run(*args: Value) -> Value:
        try:
            with assigned(ONLY_ACCESS, True):
                value = body(*args)
                return await value if isawaitable(value) else value
        except AccessGranted:
            return GRANTED

    return run


def with_rollback(
    body: Callable[..., Any], quiet: bool = False, may_send: bool = False
) -> Callable[..., Any]:
    """Wrap a handler for a dry run, such as HEAD: roll back its writes and signals.

    An external effect fails the run, unless it `may_send`.
    """

    async def run(*args: Value) -> Value:
        transaction = CURRENT.get()
        transaction.trial = not may_send
        if quiet:
            transaction.printed = -sys.maxsize
        mark = transaction.savepoint()
        value = body(*args)
        value = await value if isawaitable(value) else value
        if type(value) is Steps:
            value = await within_async(value)
        transaction.rollback(mark)
        return value

    return run
