"""What a program's code sees while a transfer's access is checked again (design/files.md)."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

PasswordResults = dict[tuple[str, str], bool]

CHECKED_PASSWORDS: ContextVar[PasswordResults | None] = ContextVar("somart_passwords", default=None)
"""The results of `check_password` for one request, by password and hash."""
ONLY_ACCESS: ContextVar[bool] = ContextVar("somart_only_access", default=False)
"""Whether a handler runs only to find out if it would still admit its caller."""


class AccessGranted(BaseException):
    """Ends such a run. This is not an `Exception`, so that the program cannot catch it."""


def end_access_check() -> None:
    """Mark the point after which a handler only computes its download."""
    if ONLY_ACCESS.get():
        raise AccessGranted


@contextmanager
def assigned[T](variable: ContextVar[T], value: T) -> Iterator[None]:
    """Give a variable a value during a block."""
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)
