"""Asserts, in tests and in the search, that a `[bounded]` handler reads no more than its bound."""

from collections.abc import Callable, Iterable, Sequence
from fractions import Fraction
from functools import wraps
from math import ceil, prod
from types import MethodType
from typing import Any

from ..context.call_context import tenant_of
from ..model.program_spec import HandlerInfo
from ..policies.rights import current_caller, is_restricted
from ..txn.transaction import CURRENT
from ..values import Value
lazy from .app import App


class BoundExceeded(Exception):
    """The compiler's bound is wrong. No `try` of the program catches this."""


def assert_row_bounds(app: App) -> None:
    """Have each later call of a handler with a `row_bound` compare that with the rows it reads."""
    rows_read = _row_counter(app)
    for cell in app.cells.values():
        for info in (info for info in cell.soma_handlers.values() if info.row_bound):
            method = getattr(cell, info.method).__func__
            setattr(cell, info.method, MethodType(_asserting(info, method, rows_read), cell))


def _row_counter(app: App) -> Callable[[], int]:
    """Return a counter of the rows that calls read, without the chunks of streamed files."""
    chunks = 0
    if app.files is not None:
        read_chunks = app.files.read_chunks

        def counting(file: str, numbers: Iterable[int]) -> list[bytes]:
            nonlocal chunks
            contents = read_chunks(file, numbers)
            chunks += len(contents)
            return contents

        app.files.read_chunks = counting  # type: ignore[method-assign]
    return lambda: CURRENT.get().rows_read - chunks


def _asserting(
    info: HandlerInfo, method: Callable[..., Any], rows_read: Callable[[], int]
) -> Callable[..., Any]:
    def check(args: Sequence[Value], before: int) -> None:
        caller = current_caller()
        if info.runs_as == "caller" and (
            not is_restricted(caller) or tenant_of(caller) is not None
        ):
            return  # The bound may rely on a policy, which selects the rows of the caller.
        rows, bound = rows_read() - before, _value_of(info, args)
        if bound is not None and rows > bound:
            raise BoundExceeded(
                f"'{info.name}' is [bounded] by {bound} rows, but has read {rows};"
                " this is a bug in Soma: please report it"
            )

    @wraps(method)
    def call(cell: object, *args: Value) -> Value:
        before = rows_read()
        result = method(cell, *args)
        check(args, before)
        return result

    @wraps(method)
    async def call_async(cell: object, *args: Value) -> Value:
        before = rows_read()
        result = await method(cell, *args)
        check(args, before)
        return result

    return call_async if info.is_async else call


def _value_of(info: HandlerInfo, args: Sequence[Value]) -> int | None:
    """Return the bound for a call, or None if the call omits an argument that it depends on."""
    given, total = dict(zip(info.params, args, strict=False)), Fraction()
    for coefficient, *factors in info.row_bound:
        values = [_factor(factor, given) for factor in factors]
        if None in values:
            return None
        total += Fraction(coefficient) * prod(value or 0 for value in values)
    return ceil(total)


def _factor(factor: str, value: Value) -> int | None:
    path = factor.removeprefix("len(").removesuffix(")")
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    if path != factor:
        return len(value) if isinstance(value, list | dict | str) else None
    return max(value, 0) if type(value) is int else None
