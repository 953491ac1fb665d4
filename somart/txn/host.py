"""The app, as far as cells and transactions need it. `executor/app.py` implements it."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Protocol

from ..storage.interface import Reader, Store, TableHandle
from ..storage.rows import Key
from ..values import Value

if TYPE_CHECKING:
    from .cell import Cell, Handler
    from .entity_state_machine import Machine
    from .program import ProgramSpec
    from .transaction import Transaction


class Slicer(Protocol):
    """What a running handler needs of `executor/time_slicer.py`."""

    def poll(self, transaction: Transaction) -> None: ...

    def before_effect(self, transaction: Transaction) -> None: ...


class Host(Protocol):
    """A running program. See `App` for the meaning of its members."""

    spec: ProgramSpec
    engine: Store
    node: str
    persistent: bool
    signal_log: list[tuple[str, int, int]] | None
    new_key: Callable[[], str]

    @property
    def top_level(self) -> tuple[Cell, ...]: ...

    @property
    def only_machine(self) -> Sequence[Machine]: ...

    @property
    def cells(self) -> Mapping[str, Cell]: ...

    @property
    def outboxes(self) -> Mapping[Cell, TableHandle]: ...

    @property
    def attempt_tables(self) -> Mapping[TableHandle, TableHandle]: ...

    @property
    def status_tables(self) -> Mapping[TableHandle, TableHandle]: ...

    @property
    def calls_running(self) -> Container[tuple[TableHandle, Key]]: ...

    @property
    def slicer(self) -> Slicer | None: ...

    def lookup(self, cell: str, handler: str, near: Cell | None = None) -> Handler: ...

    @property
    def counters(self) -> Mapping[str, TableHandle]: ...

    def stored_call(
        self, cell: str, handler: str, args: list[Value]
    ) -> tuple[str, str, list[Value]]: ...

    def hints(self) -> Reader: ...

    async def publish_progress(self, cell: Cell, stream: Value, value: Value) -> None: ...

    def unlocked(self) -> AbstractAsyncContextManager[None]: ...

    def waiting(self) -> AbstractAsyncContextManager[None]: ...
