"""Finds the responses that Soma 0.1.0 has stored, until they expire (design/storage.md)."""

import hashlib
from typing import NamedTuple


class BareKey(NamedTuple):
    """An Idempotency-Key, which was the `row` of its record, and the request that it came with."""

    row: str
    user: str | None
    content: bytes

    def fingerprint(self) -> str:
        """Return what the record has if it is of the same request."""
        user = "" if self.user is None else f"{self.user!r}\n"
        return hashlib.sha256(user.encode("utf-8", "surrogatepass") + self.content).hexdigest()
