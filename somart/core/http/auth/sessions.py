"""Session cookies: signed tokens that every node with the secret accepts."""

import hashlib
import hmac
import json
import math
import time
import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from ...txn.sessions import Session, SessionToken
from .credential_cache import CredentialCache
from .old_data import session_fields_of_0_1
lazy from ...protocols.wire.messages import SessionKey

_RENEWED_AFTER = 0.25
"""The share of the idle lifetime after which the cookie of an active session is renewed."""

_LONGEST = 3_800
"""Browsers store cookies of up to 4096 bytes, including name and attributes."""

_LONGEST_UNCOMPRESSED = 32 * 1024

_COMPRESSED = b"~"
"""Begins a compressed token. It is signed with a key of its own."""

_DIGITS = 20

_ROLLOUT_SECONDS = 3_600
"""How long a retired secret may still sign, on nodes that have yet to restart."""


class _Verified(NamedTuple):
    session: Session
    end: int
    has_old_key: bool


class SessionSigner:
    """Writes and verifies the tokens of one program. Lifetimes are in seconds."""

    def __init__(
        self,
        secret: bytes,
        program: str,
        lifetime: float,
        max_lifetime: float,
        clock: Callable[[], float] = time.time,
    ) -> None:
        self._program = program
        self._lifetime = lifetime
        self.max_lifetime = max_lifetime
        self._clock = clock
        self._verified = CredentialCache[_Verified]()
        self._old_keys: list[bytes] = []
        self._retired: list[tuple[bytes, float]] = []
        """Each retired key with the time of its last possible signature, the latest first."""
        self.use([secret])

    def use(self, secrets: Sequence[bytes]) -> None:
        """Sign with the first secret from now on, and accept the tokens of all."""
        self._keys = [self._key_of(secret) for secret in secrets]

    def accept_old(self, secrets: Iterable[bytes]) -> None:
        """Also accept the tokens of `[auth] old_secrets`, and renew each at its next use."""
        self._old_keys = [key for key in map(self._key_of, secrets) if key not in self._keys]

    def accept_retired(self, keys: Iterable[SessionKey]) -> None:
        """Also accept the tokens that these secrets could have signed before they were retired."""
        self._retired = [
            (self._key_of(key.secret), key.since / 1000 + _ROLLOUT_SECONDS)
            for key in sorted(keys, key=lambda key: -key.since)
        ]

    def _key_of(self, secret: bytes) -> bytes:
        # Programs that share a secret must not accept each other's sessions.
        return hmac.digest(secret, f"soma session {self._program}".encode(), hashlib.sha256)

    def keys_for(self, purpose: str) -> list[bytes]:
        """Return shared keys whose signatures are no sessions. The first one signs."""
        label = f"key for {purpose}".encode()
        return [hmac.digest(key, label, "sha256") for key in (self._keys[0], *self._old_keys)]

    def seconds_left(self, session: Session) -> float:
        """Return how long a token for this session would be valid if it were written now."""
        return min(self._lifetime, session.started / 1000 + self.max_lifetime - self._clock())

    def token(self, session: Session) -> str:
        """Return the token of a session. Raises ValueError if no cookie could hold it."""
        end = int(self._clock() + self.seconds_left(session))
        # Soma 0.9.0 reads exactly `[user, roles, end]`, with the other fields as the fraction.
        fields = "".join(
            f"{n:0{_DIGITS}}" for n in (session.id, session.started, session.generation)
        )
        content = f"[{json.dumps(session.user)}, {json.dumps(session.roles)}, {end}.{fields}]"
        body = urlsafe_b64encode(content.encode()).rstrip(b"=")
        if session.claims:
            body += b"." + urlsafe_b64encode(session.claims.encode()).rstrip(b"=")
        token = (body + b"." + _signature(self._keys[0], body)).decode("ascii")
        if _LONGEST < len(token) <= _LONGEST_UNCOMPRESSED:
            packed = zlib.compress(f"{content}\n{session.claims}".encode(), 9)
            body = _COMPRESSED + urlsafe_b64encode(packed).rstrip(b"=")
            token = (body + b"." + _signature(self._keys[0], body)).decode("ascii")
        if len(token) > _LONGEST:
            raise ValueError("the user, the roles and the claims are too long for a session")
        return token

    def read(self, token: str) -> SessionToken | None:
        """Return the session of a token, or None if the token has expired or is not ours."""
        if (content := self._verified.get(token) or self._verify(token)) is None:
            return None
        session, end, has_old_key = content
        left, renewed = end - self._clock(), self.seconds_left(session)
        if min(left, renewed) <= 0:
            return None
        is_aged = renewed - left > self._lifetime * _RENEWED_AFTER
        return SessionToken(session, stale=is_aged or has_old_key)

    def _verify(self, token: str) -> _Verified | None:
        """Return the session of a token and its end, or None if the signature is wrong."""
        body, _, signature = token.encode("utf-8", "replace").rpartition(b".")
        has_old_key = _has_signed(self._old_keys, body, signature)
        signed_until = math.inf if has_old_key else self._signed_until(body, signature)
        if signed_until is None:
            return None
        content, claims = _decoded(body)
        user, roles, number = json.loads(content, parse_float=str, parse_int=str)
        end, _, digits = number.partition(".")
        now = self._clock()
        fields = [int(digits[at : at + _DIGITS]) for at in range(0, len(digits), _DIGITS)]
        if not fields:
            fields = session_fields_of_0_1(body, min(now, int(end) - self._lifetime))
        session = Session(user, tuple(roles), fields[0], fields[1], fields[2], claims.decode())
        if session.started / 1000 > signed_until:
            return None
        verified = _Verified(
            session, int(min(int(end), signed_until + self._lifetime)), has_old_key
        )
        self._verified.put(token, verified)
        return verified

    def _signed_until(self, body: bytes, signature: bytes) -> float | None:
        """Return the latest time at which a node can have made a signature, or None if none has."""
        if _has_signed(self._keys, body, signature):
            return math.inf
        for key, until in self._retired:
            if _has_signed([key], body, signature):
                return until
        return None


def _decoded(body: bytes) -> tuple[bytes, bytes]:
    """Return the session's fields and its claims, each as JSON."""
    if body.startswith(_COMPRESSED):
        return zlib.decompress(urlsafe_b64decode(body[1:] + b"==")).partition(b"\n")[::2]
    content, _, claims = body.partition(b".")
    return urlsafe_b64decode(content + b"=="), urlsafe_b64decode(claims + b"==")


def _has_signed(keys: Iterable[bytes], body: bytes, signature: bytes) -> bool:
    return any(hmac.compare_digest(_signature(key, body), signature) for key in keys)


def _signature(key: bytes, body: bytes) -> bytes:
    if body.startswith(_COMPRESSED):
        key = hmac.digest(key, _COMPRESSED, hashlib.sha256)
    return urlsafe_b64encode(hmac.digest(key, body, hashlib.sha256)).rstrip(b"=")
