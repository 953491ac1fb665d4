"""Signatures of webhooks: an HMAC with SHA-256 over the body as it was sent.

Where a scheme signs the time as well, a message that is older than the window is refused: whoever
has overheard one cannot send it again later.
"""

from __future__ import annotations

import hashlib
import hmac
import time
from base64 import b64decode, b64encode
from binascii import Error as NotBase64
from collections.abc import Callable, Mapping

WINDOW = 300.0
"""Seconds that the clocks of both sides, and the way between them, may differ."""

PLAIN = "plain"
SCHEMES = ("github", "stripe", "standard", "svix", "slack", PLAIN)
_BASE64 = ("standard", "svix")
"""The schemes whose secret is `whsec_` and Base64."""

Headers = Mapping[str, str]


class WebhookVerifier:
    """One sender: its scheme, its secret and, for `plain`, the header with the signature.

    Raises ValueError for a secret or a scheme that cannot be used.
    """

    def __init__(
        self,
        scheme: str,
        secret: str,
        header: str = "",
        window: float = WINDOW,
        clock: Callable[[], float] = time.time,
    ) -> None:
        if scheme not in SCHEMES:
            raise ValueError(f"unknown scheme '{scheme}': one of {', '.join(SCHEMES)}")
        if scheme == PLAIN and not header:
            raise ValueError(
                "the scheme `plain` needs `header`, the name of the signature's header"
            )
        self.scheme = scheme
        self._secret = _standard_secret(secret) if scheme in _BASE64 else secret.encode()
        self._header = header.lower()
        self._window = window
        self._clock = clock
        self._check: Callable[[Headers, bytes], bool] = getattr(self, f"_{scheme}")

    def signed(self, headers: Headers, body: bytes) -> bool:
        """Whether the owner of the secret has sent this, just now. Names are in lower case."""
        return self._check(headers, body)

    def _github(self, headers: Headers, body: bytes) -> bool:
        expected = "sha256=" + self._mac(body).hex()
        return _same(expected, headers.get("x-hub-signature-256", ""))

    def _stripe(self, headers: Headers, body: bytes) -> bool:
        pairs = [part.strip().partition("=") for part in _get(headers, "stripe-signature", ",")]
        sent = next((value for name, _, value in pairs if name == "t"), "")
        expected = self._mac(sent.encode() + b"." + body).hex()
        marks = [value for name, _, value in pairs if name == "v1"]
        return self._is_recent(sent) & _any_same(expected, marks)

    def _standard(self, headers: Headers, body: bytes) -> bool:
        """Standard Webhooks, under its own header names or those of Svix."""
        prefix = "webhook" if "webhook-signature" in headers else "svix"
        number, sent = headers.get(f"{prefix}-id", ""), headers.get(f"{prefix}-timestamp", "")
        mac = self._mac(f"{number}.{sent}.".encode() + body)
        marks = [mark for mark in _get(headers, f"{prefix}-signature", " ") if mark]
        expected = "v1," + b64encode(mac).decode("ascii")
        return bool(number) & self._is_recent(sent) & _any_same(expected, marks)

    _svix = _standard

    def _slack(self, headers: Headers, body: bytes) -> bool:
        sent = headers.get("x-slack-request-timestamp", "")
        expected = "v0=" + self._mac(f"v0:{sent}:".encode() + body).hex()
        return self._is_recent(sent) & _same(expected, headers.get("x-slack-signature", ""))

    def _plain(self, headers: Headers, body: bytes) -> bool:
        """In hexadecimal or Base64, with or without `sha256=` before it."""
        mac = self._mac(body)
        given = headers.get(self._header, "").strip().removeprefix("sha256=")
        return _same(mac.hex(), given.lower()) | _same(b64encode(mac).decode("ascii"), given)

    def _mac(self, content: bytes) -> bytes:
        return hmac.digest(self._secret, content, hashlib.sha256)

    def _is_recent(self, sent: str) -> bool:
        if not (sent.isascii() and sent.isdigit()) or len(sent) > 15:
            return False
        return abs(self._clock() - int(sent)) <= self._window


def _get(headers: Headers, name: str, separator: str) -> list[str]:
    return headers.get(name, "").split(separator)


def _same(expected: str, given: str) -> bool:
    return hmac.compare_digest(expected.encode(), given.encode("utf-8", "replace"))


def _any_same(expected: str, given: list[str]) -> bool:
    """During a change of secrets a sender signs with both."""
    return True in [_same(expected, one) for one in given]


def _standard_secret(secret: str) -> bytes:
    try:
        digits = secret.removeprefix("whsec_").rstrip("=")
        return b64decode(digits + "=" * (-len(digits) % 4), validate=True)
    except (NotBase64, ValueError):
        raise ValueError("a secret of Standard Webhooks is Base64 behind `whsec_`") from None
