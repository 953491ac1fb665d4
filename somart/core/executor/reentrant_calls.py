"""Reentrant calls: HTTP requests that a handler sends to its own server.

Such a call runs immediately under its caller's lock. Waiting for the cell's lock could deadlock,
because the caller may hold it while it waits for the response. The call is a separate transaction,
but its writes do not conflict with its callers, which requested them. A header identifies the chain
of callers with unguessable tokens.
"""

import secrets
from contextvars import ContextVar
from typing import Any, cast

from ..txn.transaction import CURRENT, ReadOnlyTransaction, Transaction

HEADER = "Soma-Call"
MAX_DEPTH = 32
"""The longest call chain, so that a handler that calls itself fails before sockets run out."""

_CHAIN: ContextVar[tuple[str, ...]] = ContextVar("somart_chain", default=())


class CallDepthExceeded(Exception):
    """A request's call chain is longer than MAX_DEPTH."""


def accept_call_chain(header: bytes | None) -> None:
    """Record the call chain of the request that this task serves. Raises CallDepthExceeded."""
    if header is None:
        if _CHAIN.get():
            _CHAIN.set(())
        return
    tokens = tuple(token.strip() for token in header.decode("latin-1").split(","))
    if len(tokens) > MAX_DEPTH:
        raise CallDepthExceeded
    _CHAIN.set(tokens)


def header_for(host: str, port: int) -> str | None:
    """Return the call chain header for an outgoing request, or None if the host needs none."""
    transaction = CURRENT.get(None)
    if transaction is None:
        return None
    if type(transaction) is ReadOnlyTransaction:  # holds no lock, so its calls can wait for one
        return ", ".join(_CHAIN.get()) or None
    calls: ReentrantCalls = cast("Any", transaction.app).calls
    local = host in ("localhost", "::1") or host.startswith("127.")
    if not local and port not in calls.ports:
        return None
    return ", ".join((*_CHAIN.get(), calls.token(transaction)))


class ReentrantCalls:
    """An app's running calls that have sent HTTP requests. `ports` are the app's own ports."""

    def __init__(self) -> None:
        self.ports: set[int] = set()
        self._running: dict[str, Transaction] = {}

    def token(self, transaction: Transaction) -> str:
        """Return the token that identifies a running call in headers until it ends."""
        if transaction.token is None:
            transaction.token = secrets.token_hex(8)
            self._running[transaction.token] = transaction
        return transaction.token

    def ended(self, transaction: Transaction) -> None:
        """Invalidate the token of a call that has ended."""
        if transaction.token is not None:
            self._running.pop(transaction.token, None)

    def caller(self) -> Transaction | None:
        """Return the running call that is waiting for this task's request, or None."""
        chain = _CHAIN.get()
        if not chain:
            return None
        return next((self._running[t] for t in reversed(chain) if t in self._running), None)
