"""The budget of bytes that a node holds in memory for its clients (design/serving.md)."""

import threading
from collections import Counter

from . import limits, system


def default_budget() -> int:
    """Return `BUFFERED_BYTES`, or less in a process that has little memory."""
    bounds = (system.memory_bytes(), system.soft_limit("AS"), system.soft_limit("DATA"))
    shares = [bound // limits.BUFFERED_SHARE for bound in bounds if bound is not None]
    return min([limits.BUFFERED_BYTES, *shares])


class ByteBudget:
    """Divides `total` bytes among clients. An ASGI server uses it from threads of its own.

    A client gets more only while it holds less than is free. One client thus stops at half of the
    budget, and the next at half of the rest.
    """

    def __init__(self, total: int) -> None:
        self.total = total
        self.used = 0
        self.refusals = 0
        self._held = Counter[str]()
        self._lock = threading.Lock()

    def has_room(self, client: str, apart_from: int = 0) -> bool:
        """Return whether a client may get more, if `apart_from` of its bytes are not counted."""
        return self._held[client] - apart_from < self.total - (self.used - apart_from)

    def add(self, client: str, size: int) -> None:
        """Count `size` more bytes for a client, or fewer if it is negative."""
        with self._lock:
            self.used += size
            self._held[client] += size
            assert self._held[client] >= 0
            if not self._held[client]:
                del self._held[client]


class Lease:
    """The bytes that one request or stream holds. As a context manager, it ends with the block."""

    def __init__(self, budget: ByteBudget, client: str) -> None:
        self._budget = budget
        self._client = client
        self.size = 0

    def resize(self, size: int) -> bool:
        """Hold `size` bytes from now on, or return False if there is no room for them.

        Its own size is not held against it, so that a single large response fits in any budget.
        """
        budget = self._budget
        may_be_refused = size > max(self.size, limits.LIGHT_BYTES)
        if may_be_refused and not budget.has_room(self._client, apart_from=self.size):
            budget.refusals += 1
            return False
        budget.add(self._client, size - self.size)
        self.size = size
        return True

    def release(self) -> None:
        self.resize(0)

    def __enter__(self) -> Lease:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()
