"""Why a transaction runs: which handler was called from outside, and by whom.

Whoever lets a call in says so once; what the call does is counted under it (`call_metrics.py`), and
the history of an entity names it (`storage/history/entity_history.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from time import perf_counter

from ..errors import SomaError
from . import trace_context

TIMER, LATER, PYTHON, BUS, OPERATOR = "timer", "later", "Python", "bus", "operator"
"""Who calls, where it is no client: an `every` or `after`, a stored call, the program around,
another program, a person who steers."""
BY_HAND = "by hand"
"""In the place of the handler: what that person does."""


class CallContext:
    """A call from outside. `by` is the user, where one is known, else the address of the client, or
    one of the words above."""

    __slots__ = ("began", "by", "cell", "goes_on", "handler")

    def __init__(self, cell: str, handler: str, by: str = "") -> None:
        self.cell = cell
        self.handler = handler
        self.by = by
        self.began = perf_counter()
        self.goes_on = False
        """What runs now is a step of it (`values/each_steps.py`): it is counted when all are
        done."""


CAUSE: ContextVar[CallContext | None] = ContextVar("somart_cause", default=None)
"""That of what runs now; None for what the runtime does of its own accord."""
ENTITY: ContextVar[str | None] = ContextVar("somart_entity", default=None)
"""The one that an `after … in STATE` runs for."""


@contextmanager
def call_scope(cell: str, handler: str, by: str = "") -> Iterator[CallContext]:
    """Whatever runs in this block is counted and told of as this call."""
    cause = CallContext(cell, handler, by)
    token = CAUSE.set(cause)
    try:
        yield cause
    finally:
        CAUSE.reset(token)


@contextmanager
def timer_scope(
    cell: str, block: str, tell: Callable[[SomaError], None], entity: str | None = None
) -> Iterator[None]:
    """The same for an `every` or `after`, which may run for an `entity`. Nobody asks for it, so it
    begins a trace. `tell` gets a SomaError before it is raised, while a log can see whose it is."""
    token = ENTITY.set(entity)
    try:
        with (
            call_scope(cell, block, TIMER),
            trace_context.start_span(f"{block} [{cell}]", trace_context.INTERNAL, ""),
        ):
            try:
                yield
            except SomaError as error:
                tell(error)
                raise
    finally:
        ENTITY.reset(token)
