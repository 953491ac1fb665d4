"""Ends the conditions that follow a cycle in stored data, such as teams that contain each other."""

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import wraps
from inspect import iscoroutinefunction
from typing import Any

from ..base import limits
from ..errors import type_error
from ..txn.transaction import drive


@dataclass(slots=True)
class Evaluation:
    """The steps that a running condition has taken, and its unfinished recursive calls."""

    steps: int = 0
    calls: list[object] = field(default_factory=list)


EVALUATION: ContextVar[Evaluation | None] = ContextVar("somart_evaluation", default=None)


def count_step() -> None:
    """Raise SomaError if a condition is running, and has taken too many steps."""
    if (evaluation := EVALUATION.get()) is not None:
        evaluation.steps += 1
        if evaluation.steps > limits.POLICY_STEPS:
            raise type_error(f"it took more than {limits.POLICY_STEPS} steps; is there a cycle?")


def without_cycles(helper: Callable[..., Any]) -> Callable[..., Any]:
    """Return a helper that is false within a condition where it would repeat its own call.

    The other ways to a permission are then still tried.
    """

    def run(*args: Any) -> Any:
        if (evaluation := EVALUATION.get()) is None:
            return helper(*args)
        if (helper, args) in evaluation.calls:
            return False
        count_step()
        evaluation.calls.append((helper, args))
        try:
            return drive(helper(*args), "a policy")
        finally:
            evaluation.calls.pop()

    async def run_async(*args: Any) -> Any:
        return await helper(*args) if EVALUATION.get() is None else run(*args)

    return wraps(helper)(run_async if iscoroutinefunction(helper) else run)
