"""What generated code needs for the checks of rules, besides their declarations."""

from __future__ import annotations

from ..errors import FAILURES
from ..rules.probe import Input, value_of
from ..storage.value_codec import encode
from ..txn.transaction import CURRENT, drive
from ..values import Value
from .app import current_app


def checked(value: Value) -> Value:
    """Check the rules now and return `value`, so that a `try` in a test can catch a rejection."""
    if (rules := current_app().rules) is not None:
        drive(rules.before_commit(CURRENT.get()), "a rule")
    return value


def aggregate(number: int, *inputs: Input) -> list[Value]:
    """Return a list with an aggregate's value if this check has it, or else one to append it to."""
    known = CURRENT.get().aggregates
    try:
        key = number, encode([*map(value_of, inputs)])
    except FAILURES:  # an input is a function
        return []
    return [] if known is None else known.setdefault(key, [])
