"""Handlers that are functions of Python (decision 026)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from ...values import Value

if TYPE_CHECKING:
    from ...model.cell import Cell

__all__ = ["call_python"]


async def call_python(cell: Cell, handler: str, target: str, *args: Value, **options: Any) -> Value:
    """`calling.call_python`, which few programs need: the others start without it."""
    from .handler_call import call_python as call

    return await call(cell, handler, target, *args, **options)
