"""The `call_key` builtin, which identifies the running job (design/jobs.md)."""

from ..context.job_context import ATTEMPT
from ..values.value_types import Value


def call_key(*_: Value) -> Value:
    """Return the running job's unique key, which is the same on every attempt; `()` outside a job.

    Sent as an `Idempotency-Key`, it lets the receiver recognize a retry.
    """
    attempt = ATTEMPT.get()
    return None if attempt is None else attempt.key
