"""The interface through which optional features take part in every transaction."""

from collections.abc import Coroutine, Hashable, Sequence
from enum import IntEnum
from typing import Any

from ..errors import SomaError
from ..storage.interface import RunPlan
from ..values import Value
from .transaction import Transaction

Execution = Coroutine[Any, Any, Value]


class Stage(IntEnum):
    """The order in which the loop calls extensions, whenever they were attached."""

    SCHEDULE = 0
    LAYOUT = 1
    """Before the checks, which keep streamed files from versions that cannot read them."""
    STATES = 2
    """Before the checks and the waits, which must not see the states of deleted rows."""
    CHECK = 3
    WAKE = 4
    ENCODE = 5
    """After the checks, which must see rows as the program declares them."""
    FILES = 6
    """After the migrations, which decide what is stored."""
    SEQUENCE = 7
    """Last, so that nothing waits between the numbering of jobs and their commit."""


class LoopExtension:
    """A feature for `TransactionLoop.attach`. The hooks are in the order of a run."""

    stage: Stage

    def is_long(self, name: Hashable) -> bool:
        """Return whether a handler must let others run, even if it never waits."""
        return False

    def begin(self, transaction: Transaction) -> None:
        """Prepare a transaction that may commit, before its body runs."""

    def wrap(self, transaction: Transaction, plan: RunPlan, execution: Execution) -> Execution:
        """Return what a task awaits to run the body and all `before_commit` hooks."""
        return execution

    async def before_commit(self, transaction: Transaction) -> None:
        """Check or rewrite the writes of a finished body. An exception rolls them back.

        This may wait only through `fetched`, since it also runs outside tasks.
        """

    def preempted(self, transaction: Transaction, name: Hashable, args: Sequence[Value]) -> None:
        """Note a run that was discarded because it raised `Preempted`."""

    def without_commit(self, transaction: Transaction) -> SomaError | None:
        """Undo `begin` for a run that writes nothing. A returned error replaces its outcome."""
        return None


def overridden(extensions: Sequence[LoopExtension], hook: str) -> list[LoopExtension]:
    """Return the extensions that do something in a hook."""
    empty = getattr(LoopExtension, hook)
    return [extension for extension in extensions if getattr(type(extension), hook) is not empty]
