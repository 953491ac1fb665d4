"""What generated code needs for the checks of rules, besides their declarations."""

from ..errors import FAILURES
from ..rules.probe import Input, value_of
from ..storage.value_codec import encode
from ..txn.transaction import CURRENT, Mark, drive
from ..values import Value
from .app import current_app


def checked(value: Value) -> Value:
    """Check the rules now and return `value`, so that a `try` in a test can catch a rejection."""
    if (rules := current_app().rules) is not None:
        drive(rules.before_commit(CURRENT.get()), "a rule")
    return value


async def check_attempt(mark: Mark, value: Value) -> Value:
    """Return the value of a `try`, unless its writes violate a foreign key or an enforced rule.

    The other rules are left to the commit: their violation is a bug, which no `try` may hide.
    """
    transaction, rules = CURRENT.get(), current_app().rules
    is_checked = not (transaction.unchecked or transaction.is_rehearsal)
    if rules is not None and is_checked and (changes := transaction.written_since(mark)):
        await rules.check(transaction, changes)
    return value


def check_attempt_now(mark: Mark, value: Value) -> Value:
    """Do what `check_attempt` does in code that cannot wait. Raises NotFetched instead."""
    transaction = CURRENT.get()
    no_wait, transaction.no_wait = transaction.no_wait, True
    try:
        return drive(check_attempt(mark, value), "a rule")
    finally:
        transaction.no_wait = no_wait


def aggregate(number: int, *inputs: Input) -> list[Value]:
    """Return a list with an aggregate's value if this check has it, or else one to append it to."""
    known = CURRENT.get().aggregates
    try:
        key = number, encode([*map(value_of, inputs)])
    except FAILURES:  # an input is a function
        return []
    return [] if known is None else known.setdefault(key, [])
