"""The app, as its own parts see it. `executor/app.py` creates them, so they cannot import it."""

from collections.abc import Callable, Sequence
from typing import Any, Protocol

from ..values import Value
from .cell import Cell, CellHost
from .event_hub import EventHub
from .program import ProgramSpec


class Host(CellHost, Protocol):
    """A running program. See `App` for the meaning of its members."""

    spec: ProgramSpec
    events: EventHub
    each_progress: tuple[int, int] | None

    def is_persistent(self, cell: Cell) -> bool: ...

    def own_queue(self, queue: str) -> str: ...

    async def run(
        self, owner: Cell, is_async: bool, body: Callable[..., Any], args: Sequence[Value] = ()
    ) -> Value: ...
