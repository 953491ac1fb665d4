"""Memoization tables for recursive `[native]` handlers: dicts from arguments to results."""

from itertools import islice
from typing import Any


def no_results() -> dict[Any, Any]:
    """Return an empty memoization table for one handler."""
    return {}


def forget_half(known: dict[Any, Any]) -> None:
    """Drop the older half of the results, since a recursion tends to need the newest ones next."""
    for key in list(islice(known, len(known) // 2)):
        known.pop(key, None)
