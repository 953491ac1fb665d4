"""Records of simulated client calls: their requests, responses and writes."""

from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from ..core.txn.transaction import Transaction
from ..core.values import Value, text

OK = "ok"
ERROR = "error"
UNKNOWN = "unknown"
"""The node crashed or never responded, so the call may have taken effect."""


class RecordedWrite(NamedTuple):
    """A committed write on one node: the key's new version, previous version and value."""

    table: str
    key: Any
    version: Any
    before: Any
    value: Value


@dataclass(slots=True)
class ClientOperation:
    """One client call. Times are in virtual ms, and `ended` is -1 until the response arrives.

    `writes` lists the writes of its commit, which are acknowledged if `status` is `ok`.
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
    """The results of `next_id`, as (cell, id, transaction)."""
    ordered_counters: set[str] = field(default_factory=set)
    """The cells whose ids it has taken from the log."""
    commits: dict[int, Transaction] = field(default_factory=dict)
    """The call's transactions, by commit ticket."""

    def discard_attempt(self, run: Transaction | None) -> None:
        """Forget the ids of an attempt that conflicted, since the client never sees them."""
        self.ids = [one for one in self.ids if one[2] is not run]

    def end(self, at: int, status: str, result: Value) -> None:
        """Record the response."""
        self.ended, self.status, self.result = at, status, result

    def __str__(self) -> str:
        called = f"c{self.number} {self.cell}.{self.handler}({', '.join(map(text, self.args))})"
        if self.ended < 0:
            return f"{called} …"
        return f"{called} → {self.status}: {text(self.result)} after {self.ended - self.began} ms"


RUNNING: ContextVar[ClientOperation | None] = ContextVar("somart_simulated_operation", default=None)
"""The operation that the current task is executing."""
