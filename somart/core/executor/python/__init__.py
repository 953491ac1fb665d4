"""Handlers implemented as Python functions (design/jobs.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ...values import Value

if TYPE_CHECKING:
    from ...txn.cell import Cell

__all__ = ["call_python"]


async def call_python(cell: Cell, handler: str, target: str, *args: Value, **options: Any) -> Value:
    """Call `handler_call.call_python`, imported lazily because few programs need it."""
    from .handler_call import call_python as call

    return await call(cell, handler, target, *args, **options)
