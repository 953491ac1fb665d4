"""What recursive `[native]` handlers remember: results by arguments, in plain dictionaries."""

from __future__ import annotations

from itertools import islice
from typing import Any


def no_results() -> dict[Any, Any]:
    """An empty table for the results of one handler."""
    return {}


def forget_half(known: dict[Any, Any]) -> None:
    """Drops the older half of the results. What a recursion needs next it has found last."""
    for key in list(islice(known, len(known) // 2)):
        known.pop(key, None)
