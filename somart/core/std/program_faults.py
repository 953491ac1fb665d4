"""Keeps a mistake in a program's text from being reported as a client's."""

from collections.abc import Callable, Sequence

from ..errors import SomaError
from ..values.value_types import Value


def miscalled(builtin: Callable[..., Value]) -> Callable[..., Value]:
    """Wrap a builtin whose call the compiler has found invalid, so that its 422 becomes a 500."""
    return _blaming_program(builtin, lambda _error, _args: True)


def with_invalid(
    builtin: Callable[..., Value], position: int, *literals: str
) -> Callable[..., Value]:
    """Wrap a builtin so that it fails with 500 if an argument is one of these invalid literals."""
    return _blaming_program(builtin, lambda _error, args: args[position] in literals)


def with_setting(builtin: Callable[..., Value], position: int) -> Callable[..., Value]:
    """Wrap a builtin so that it fails with 500 if it rejects the argument that a setting gives."""

    def is_rejected(error: SomaError, args: Sequence[Value]) -> bool:
        return error.rejected_option is not None and error.rejected_option == args[position]

    return _blaming_program(builtin, is_rejected)


def _blaming_program(
    builtin: Callable[..., Value], is_at_fault: Callable[[SomaError, Sequence[Value]], bool]
) -> Callable[..., Value]:
    def call(*args: Value, **named: Value) -> Value:
        try:
            return builtin(*args, **named)
        except SomaError as error:
            if error.status == 422 and is_at_fault(error, args):
                error.status = None
            raise

    return call
