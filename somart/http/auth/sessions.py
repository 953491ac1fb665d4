"""Sessions: a signed text that names a user until a time. The node keeps nothing of them, so every
node that has the secret accepts them."""

from __future__ import annotations

import hashlib
import hmac
import json
import time
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable
from typing import NamedTuple

LIFETIME = 14 * 86_400.0
"""Seconds from the last renewal to the end of a session."""

_RENEWED_AFTER = 0.25
"""The share of its lifetime after which a session that is in use begins anew."""

_LONGEST = 3_800
"""Browsers keep cookies of up to 4096 bytes, their names and attributes included."""


class Session(NamedTuple):
    """Who has logged in. `stale`: it is time to renew it."""

    user: str
    roles: tuple[str, ...]
    stale: bool = False


class SessionSigner:
    """Makes and reads the tokens of one program."""

    def __init__(
        self,
        secret: bytes,
        program: str,
        lifetime: float = LIFETIME,
        clock: Callable[[], float] = time.time,
    ) -> None:
        # Programs that share a secret must not take each other's sessions.
        self._key = hmac.digest(secret, f"soma session {program}".encode(), hashlib.sha256)
        self.lifetime = lifetime
        self._clock = clock

    def token(self, user: str, roles: tuple[str, ...]) -> str:
        """The text of a session that begins now. Raises ValueError when no cookie could hold it."""
        content = json.dumps([user, list(roles), int(self._clock() + self.lifetime)])
        body = urlsafe_b64encode(content.encode()).rstrip(b"=")
        token = (body + b"." + self._signature(body)).decode("ascii")
        if len(token) > _LONGEST:
            raise ValueError("the names of the user and the roles are too long for a session")
        return token

    def read(self, token: str) -> Session | None:
        """The session of a token; None when it is over, or not one of ours."""
        body, _, mark = token.encode("utf-8", "replace").partition(b".")
        if not hmac.compare_digest(self._signature(body), mark):
            return None
        user, roles, end = json.loads(urlsafe_b64decode(body + b"=" * (-len(body) % 4)))
        left = end - self._clock()
        if left <= 0:
            return None
        return Session(user, tuple(roles), left < self.lifetime * (1 - _RENEWED_AFTER))

    def _signature(self, body: bytes) -> bytes:
        return urlsafe_b64encode(hmac.digest(self._key, body, hashlib.sha256)).rstrip(b"=")
