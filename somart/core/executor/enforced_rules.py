"""What generated code needs for `[enforced]` rules besides their declarations."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from ..model.rule_spec import ANYWHERE, BY_FIELD, BY_KEY, RULE, RulePart, RuleRead, RuleSpec
from ..txn.cell import Cell
from ..txn.transaction import CURRENT, drive
from ..values import Value
from .app import current_app

F = TypeVar("F", bound=Callable[..., Any])


def checked(value: Value) -> Value:
    """Check the rules now and return `value`, so that a `try` in a test can catch a rejection."""
    if (rules := current_app().rules) is not None:
        drive(rules.before_commit(CURRENT.get()), "a rule")
    return value


def enforced_rule(name: str, **reads: Sequence[str]) -> Callable[[F], F]:
    """Declare a rule as the code of Soma 0.2 does, which names a read `Class.attribute.field`."""
    found = tuple(
        RuleRead(f"{cell}:{attribute}", rows, "".join(field))
        for word, rows in (("by_key", BY_KEY), ("by_field", BY_FIELD), ("anywhere", ANYWHERE))
        for cell, attribute, *field in (one.split(".") for one in reads.get(word, ()))
    )

    def mark(method: F) -> F:
        vars(method)["soma_rule"] = RuleSpec(RULE, name, name, (RulePart(method.__name__, found),))
        return method

    return mark


class EnforcingCell(Cell):
    """A cell of Soma 0.2 that has `enforced_rule` methods."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        cls.soma_rules = tuple(x.soma_rule for x in vars(cls).values() if hasattr(x, "soma_rule"))
