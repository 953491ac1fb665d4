"""What clients asked for and were told, and which writes that was."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from ..txn.transaction import Transaction
from ..values import Value, text

OK = "ok"
ERROR = "error"
UNKNOWN = "unknown"
"""The node died, or never answered: the call may have taken effect."""


class RecordedWrite(NamedTuple):
    """A key as a commit left it on its node: its version, the one before, and the value."""

    table: str
    key: Any
    version: Any
    before: Any
    value: Value


@dataclass(slots=True)
class ClientOperation:
    """One call of a client. Times are virtual ms; `ended` is -1 while there is no answer.

    `writes` are those of the commit, acknowledged when `status` is `ok`.
    """

    number: int
    node: str
    cell: str
    handler: str
    args: tuple[Value, ...]
    began: int
    ended: int = -1
    status: str = UNKNOWN
    result: Value = None
    client: int = 0
    writes: list[RecordedWrite] = field(default_factory=list)
    ids: list[tuple[str, int, Transaction]] = field(default_factory=list)
    """By cell, the results of `next_id`, and who got them."""
    commits: dict[int, Transaction] = field(default_factory=dict)
    """By their tickets."""

    def discard_attempt(self, run: Transaction | None) -> None:
        """Others were first: the handler runs again, and nobody has seen the ids of this run."""
        self.ids = [one for one in self.ids if one[2] is not run]

    def end(self, at: int, status: str, result: Value) -> None:
        """The answer has come."""
        self.ended, self.status, self.result = at, status, result

    def __str__(self) -> str:
        called = f"c{self.number} {self.cell}.{self.handler}({', '.join(map(text, self.args))})"
        if self.ended < 0:
            return f"{called} …"
        return f"{called} → {self.status}: {text(self.result)} after {self.ended - self.began} ms"


RUNNING: ContextVar[ClientOperation | None] = ContextVar("somart_simulated_operation", default=None)
"""The operation that the running task carries out."""
