"""The key of a stored call (decision 023)."""

from __future__ import annotations

from ..txn.job_outbox import CALL_KEY
from ..values.value_types import Value


def call_key(*_: Value) -> Value:
    """The same text at each try of a stored call, and that of no other; `()` outside of one. Sent
    along, as an `Idempotency-Key`, it lets the other side know a repetition."""
    return CALL_KEY.get()
