"""What generated code needs for `[enforced]` rules besides their declarations."""

from __future__ import annotations

from ..txn.transaction import CURRENT, drive
from ..values import Value
from .app import current_app


def checked(value: Value) -> Value:
    """Check the rules now and return `value`, so that a `try` in a test can catch a rejection."""
    if (rules := current_app().rules) is not None:
        drive(rules.before_commit(CURRENT.get()), "a rule")
    return value
