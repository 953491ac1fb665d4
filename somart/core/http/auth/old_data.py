"""Reads the credentials of earlier releases (design/storage.md)."""

import hashlib
import hmac

lazy from ...protocols.wire.messages import SessionKey

_TAG_BYTES = 32


def session_fields_of_0_1(body: bytes, renewed: float) -> list[int]:
    """Return the id, start and generation for a token of Soma 0.1.0, which has none.

    Its last renewal, in Unix seconds, counts as the login.
    """
    return [int.from_bytes(hashlib.sha256(body).digest()[:7]), max(0, int(renewed * 1000)), 0]


def secret_of_0_7(item: SessionKey, successor: bytes) -> bytes | None:
    """Open a secret that Soma 0.7.0 has sealed: an HMAC, and the secret under a mask from SHAKE."""
    tag, encrypted = item.secret[:_TAG_BYTES], item.secret[_TAG_BYTES:]
    seed = hmac.digest(successor, b"soma retired mask " + tag, "sha256")
    mask = hashlib.shake_256(seed).digest(len(encrypted))
    secret = bytes(left ^ right for left, right in zip(encrypted, mask, strict=True))
    expected = hmac.digest(successor, b"soma retired tag %d %b" % (item.since, secret), "sha256")
    return secret if hmac.compare_digest(tag, expected) else None
