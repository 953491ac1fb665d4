"""Webhook signature verification, using HMAC-SHA256 over the raw body.

If a scheme also signs a timestamp, messages outside the time window are rejected, so that an
intercepted message cannot be replayed later.
"""

import hashlib
import hmac
import time
from base64 import b64decode, b64encode
from binascii import Error as NotBase64
from collections.abc import Callable, Mapping

WINDOW = 300.0
"""The tolerance in seconds for clock skew and transit time."""

PLAIN = "plain"
SCHEMES = ("github", "stripe", "standard", "svix", "slack", PLAIN)
_BASE64 = ("standard", "svix")
"""The schemes whose secret is `whsec_` followed by Base64."""

Headers = Mapping[str, str]


class WebhookVerifier:
    """Verifies one sender's signatures. `header` names the signature header for `plain`.

    Raises ValueError for an invalid secret or scheme.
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
        """Return whether the signature is valid and recent. Header names must be lowercase."""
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
        """Verify a Standard Webhooks signature, under the standard or the Svix header names."""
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
        """Verify a hexadecimal or Base64 signature with an optional `sha256=` prefix."""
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
    """Return whether any signature matches. During secret rotation, senders use both secrets."""
    return True in [_same(expected, one) for one in given]


def _standard_secret(secret: str) -> bytes:
    try:
        digits = secret.removeprefix("whsec_").rstrip("=")
        return b64decode(digits + "=" * (-len(digits) % 4), validate=True)
    except NotBase64, ValueError:
        raise ValueError("a secret of Standard Webhooks is Base64 behind `whsec_`") from None
