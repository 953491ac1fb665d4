"""The context of a transaction: which handler was called externally, and by whom.

Each entry point sets it once. It labels the call's metrics (`call_metrics.py`) and the history
entries that it writes (`backends/history/entity_history.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from time import perf_counter

from ..errors import SomaError
from . import trace_context

TIMER, LATER, PYTHON, BUS, OPERATOR = "timer", "later", "Python", "bus", "operator"
"""Callers other than clients: an `every` or `after`, a job, the embedding Python program, another
program on the bus, and an operator.
"""
BY_HAND = "by hand"
"""The handler name that is recorded for an operator's action."""


class CallContext:
    """An external call. `by` is the user, else the client's address or a constant above."""

    __slots__ = (
        "began",
        "by",
        "cell",
        "handler",
        "has_secrets",
        "in_batches",
        "round_trips",
        "rows_read",
    )

    def __init__(self, cell: str, handler: str, by: str = "") -> None:
        self.cell = cell
        self.handler = handler
        self.by = by
        self.began = perf_counter()
        self.in_batches = False
        """True during the call's `each` steps, after all of which it is counted once."""
        self.has_secrets = False
        """Whether the call has used an `encrypted` slot."""
        self.rows_read = self.round_trips = 0
        """The sums over all its transactions and their reruns."""


CAUSE: ContextVar[CallContext | None] = ContextVar("somart_cause", default=None)
"""The context of the current call, or None for the runtime's own work."""
UNDER_TEST: ContextVar[bool] = ContextVar("somart_under_test", default=False)
"""Whether `soma test` is running, which must work without the secrets of a deployment."""
ENTITY: ContextVar[str | None] = ContextVar("somart_entity", default=None)
"""The entity for which the current `after … in STATE` block runs."""


@contextmanager
def call_scope(cell: str, handler: str, by: str = "") -> Iterator[CallContext]:
    """Attribute everything in the block to this call, for metrics, history and logs."""
    cause = CallContext(cell, handler, by)
    token = CAUSE.set(cause)
    try:
        yield cause
    finally:
        CAUSE.reset(token)


@contextmanager
def timer_scope(
    cell: str, block: str, notify: Callable[[SomaError], None], entity: str | None = None
) -> Iterator[None]:
    """Enter a `call_scope` and a new trace for an `every` or `after`, optionally for an `entity`.

    `notify` is called with a SomaError before it propagates, while the log still has its context.
    """
    token = ENTITY.set(entity)
    try:
        with (
            call_scope(cell, block, TIMER),
            trace_context.start_span(f"{block} [{cell}]", trace_context.INTERNAL, None),
        ):
            try:
                yield
            except SomaError as error:
                notify(error)
                raise
    finally:
        ENTITY.reset(token)
