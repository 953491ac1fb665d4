"""The `call_key` builtin, which identifies the running job (decision 023)."""

from __future__ import annotations

from ..txn.job_outbox import CALL_KEY
from ..values.value_types import Value


def call_key(*_: Value) -> Value:
    """Return the running job's unique key, which is the same on every attempt; `()` outside a job.

    Sent as an `Idempotency-Key`, it lets the receiver recognize a retry.
    """
    return CALL_KEY.get()
