"""Keeps a mistake in a program's text from being reported as a client's."""

from __future__ import annotations

from collections.abc import Callable

from ..errors import SomaError
from ..values.value_types import Value


def miscalled(builtin: Callable[..., Value]) -> Callable[..., Value]:
    """Wrap a builtin whose call the compiler has found invalid, so that its 422 becomes a 500."""

    def call(*args: Value, **named: Value) -> Value:
        try:
            return builtin(*args, **named)
        except SomaError as error:
            if error.status == 422:
                error.status = None
            raise

    return call
