"""Password hashing with scrypt (RFC 7914).

A hash is `scrypt$n$r$p$salt$hash`. It includes the parameters so that they can be raised later
without invalidating existing hashes.
"""

import hashlib
import unicodedata
from base64 import b64encode
from contextvars import ContextVar

from ...base.lazy_pattern import lazy_pattern
from ...context.call_context import UNDER_TEST

COST, BLOCK, PARALLEL = 2**14, 8, 5
"""One of the settings that OWASP recommends. It briefly uses 16 MiB."""

QUICK: ContextVar[bool] = ContextVar("somart_quick_hashes", default=False)
"""Set by simulations, which use virtual time: hashing is then nearly free and uses no thread."""

SALT_BYTES = 16
HASH_BYTES = 32

_HASH = lazy_pattern(r"scrypt(\$[0-9]+){3}(\$[A-Za-z0-9+/]+=*){2}")

NORMALIZED_CHARS = 1_024
"""Longer passwords are hashed as they are: normalization takes quadratic time at worst."""


def make_password_hash(password: str, salt: bytes) -> str:
    """Return the string to store for a password. This is deliberately slow."""
    # Neither a simulation nor `soma test` has data that outlives it.
    cost = 2 if QUICK.get() or UNDER_TEST.get() else COST
    key = hashlib.scrypt(
        encoded(spellings_of(password)[0]), salt=salt, n=cost, r=BLOCK, p=PARALLEL, dklen=HASH_BYTES
    )
    texts = (b64encode(part).decode("ascii") for part in (salt, key))
    return "$".join(("scrypt", str(cost), str(BLOCK), str(PARALLEL), *texts))


def is_password_hash(text: str) -> bool:
    """Return whether a string is a result of `make_password_hash`."""
    return _HASH.fullmatch(text) is not None


def encoded(password: str) -> bytes:
    """Return the bytes that are hashed."""
    return password.encode("utf-8", "surrogatepass")


def spellings_of(password: str) -> list[str]:
    """Return the NFC form (RFC 8265), then the form as typed, which version 0.1.0 hashed."""
    if len(password) > NORMALIZED_CHARS:
        return [password]
    return list(dict.fromkeys([unicodedata.normalize("NFC", password), password]))
