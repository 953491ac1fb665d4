"""Passes `soma eval` on to the evaluator, which most built packages omit."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from ..errors import SomaError
from ..protocols.wire.messages import Command, Done, Status

if TYPE_CHECKING:
    from ..executor.app import App


async def evaluate_command(app: App, command: Command, log: Callable[[str], None]) -> Done | Status:
    """Run the code in a command, or say why this node cannot."""
    from ..executor.evaluation import evaluate

    try:
        result: Done | Status = await evaluate(app, command, log)
    except SomaError as error:
        return Done(str(error), True)
    return result
