"""Runs a handler without keeping its effects, or without allowing any."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from inspect import isawaitable, iscoroutinefunction
from typing import Any

from ...context.access_checks import ONLY_ACCESS, AccessGranted, assigned
from ...errors import FINAL, SomaError
from ...txn.transaction import CURRENT
from ...values import Value
from ...values.each_steps import Steps, within_async

GRANTED = sentinel("GRANTED")
"""The result of a handler that would go on to compute its download."""


class WriteOnGet(SomaError):
    """`on request` has tried to write or to send for a GET or a HEAD."""

    def __init__(self) -> None:
        super().__init__("`on request` has side effects for a GET: give this path a route", FINAL)
        self.client_message = "this request has side effects, so it cannot be a GET: use POST"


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


def read_only(body: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a handler so that it raises `WriteOnGet` in place of any side effect."""

    def checked(value: Value) -> Value:
        transaction = CURRENT.get()
        has_session = transaction.session is not None and transaction.session.data
        if transaction.has_effects or transaction.final or has_session:
            raise WriteOnGet
        if type(value) is Steps:
            value.step, value.rest = read_only(value.step), value.rest and read_only(value.rest)
        return value

    @contextmanager
    def trial() -> Iterator[None]:
        CURRENT.get().trial = True  # which rejects an external effect before it happens
        try:
            yield
        except SomaError as error:
            if error.kind == FINAL:
                raise WriteOnGet from error
            raise

    async def awaiting(*args: Value) -> Value:
        with trial():
            value = await body(*args)
        return checked(value)

    def direct(*args: Value) -> Value:
        with trial():
            value = body(*args)
        return checked(value)

    return wraps(body)(awaiting if iscoroutinefunction(body) else direct)
