"""What a handler does that is written in Python, as a node of the syntax tree (decision 026)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from .ast_base import Node

if TYPE_CHECKING:
    from .nodes import Name


class PythonCall(Node):
    """`[python("invoices:render"), pure, process, timeout(10s)]`: the whole body of a handler.

    `target` is the module and the function, `args` are the handler's parameters, `timeout` is in
    milliseconds, None when the handler names none.
    """

    target: str
    args: tuple[Name, ...] = ()
    pure: bool = False
    process: bool = False
    timeout: int | None = None

    @property
    def module(self) -> str:
        """The part before the colon."""
        return self.target.partition(":")[0]

    @property
    def function(self) -> str:
        """The part behind it; empty when there is none."""
        return self.target.partition(":")[2]
