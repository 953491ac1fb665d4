"""A bound on the work of validating one request.

A body's size does not bound it: every `{}` in a list becomes a record with all its fields, and
every number for a String is formatted. Values that already have their declared type cost nothing.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ..base.pacing import worked

MAX_WORK = 300_000
"""The budget of one request, in units of about a microsecond."""

_LEFT: ContextVar[list[int] | None] = ContextVar("somart_validation_work", default=None)


class TooMuchWork(Exception):
    """The request has more values to convert than `MAX_WORK` allows."""


@contextmanager
def bounded_work() -> Iterator[None]:
    """Make `spend` raise TooMuchWork within this block, once the budget is used up."""
    token = _LEFT.set([MAX_WORK])
    try:
        yield
    finally:
        _LEFT.reset(token)


def spend(units: int) -> None:
    """Count work towards the budget, if there is one, and towards the next poll."""
    left = _LEFT.get()
    if left is not None:
        left[0] -= units
        if left[0] < 0:
            raise TooMuchWork
    worked(units)
