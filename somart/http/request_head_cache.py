"""What the head of a request settles for all requests of a connection that begin with the same one.

Clients that keep a connection send the same head again and again, and most of what has to be asked
before a handler may run is asked of the head.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..executor.app import BoundHandler
    from ..validation.handler_signature import HandlerContract


class FastPath:
    """`is_open`: such a request may be answered where it was read; None until somebody has looked.
    `contract` and `ready` are those of the handler that has exactly this path; None where the
    router has to look closer. `by` is the address of the caller. `is_traced`: the head names a
    trace."""

    __slots__ = ("by", "contract", "is_open", "is_traced", "ready")

    def __init__(self) -> None:
        self.is_open: bool | None = None
        self.contract: HandlerContract | None = None
        self.ready: BoundHandler | None = None
        self.by = ""
        self.is_traced = False
