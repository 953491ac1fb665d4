"""Cached decisions for the requests on a connection that have an identical head.

Keep-alive clients repeat the same head, and most checks before a handler runs depend only on it.
"""

lazy from ...executor.app import BoundHandler
lazy from ...validation.handler_signature import HandlerContract


class FastPath:
    """The cached decisions for one request head.

    * `is_open`: whether such requests may be handled inline, or None if not yet determined.
    * `is_form`: whether they may be only if their body has no key. `is_open` is then False.
    * `contract` and `ready`: the handler with exactly this path, or None if it needs full routing.
    * `by`: the caller's address.
    * `is_traced`: whether the head has a trace context.
    * `is_revocable`: whether a handler with effects may have to revoke a credential.
    """

    __slots__ = ("by", "contract", "is_form", "is_open", "is_revocable", "is_traced", "ready")

    def __init__(self) -> None:
        self.is_open: bool | None = None
        self.contract: HandlerContract | None = None
        self.ready: BoundHandler | None = None
        self.by = ""
        self.is_traced = self.is_revocable = self.is_form = False
