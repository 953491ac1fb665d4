"""Starts a call in the straight-line code of its handler, if a statement has fetched its reads."""

from collections.abc import Callable
from functools import wraps
from types import MethodType
from typing import Any

from ..model.program_spec import STRAIGHT_METHOD, HandlerInfo
from ..policies.rights import call_as
from ..txn.cell import Cell
from ..txn.slots.snapshots import Snapshot
from ..txn.transaction import CURRENT
from ..values import Value


def preferring_straight_line(cell: Cell, info: HandlerInfo) -> Callable[..., Any]:
    """Return a handler's method for the calls that begin with it."""
    general, straight = getattr(cell, info.method), getattr(cell, STRAIGHT_METHOD + info.method)

    @wraps(general.__func__)
    async def start(_cell: Cell, *args: Value) -> Value:
        transaction = CURRENT.get()
        reader: Any = transaction.base
        if not transaction.is_fetched or transaction.cause is None:
            return await general(*args)
        transaction.snapshot = snapshot = Snapshot(transaction, call_as)
        try:
            result = straight(snapshot, *args)
            transaction.has_exact_result = info.proved_result and reader.has_typed_rows
            return result
        finally:
            transaction.snapshot = None
            snapshot.clear()  # its slots refer to the transaction

    return MethodType(start, cell)
