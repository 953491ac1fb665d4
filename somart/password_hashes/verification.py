"""Checks a password against a hash of `hash_password`, or of another system."""

import re
from base64 import b64decode

from ..core.http.auth.passwords import SALT_BYTES, encoded, make_password_hash, spellings_of
from .imported_hashes import scrypt_matches, verify_imported

_HASH = re.compile(
    r"scrypt\$([0-9]{1,8})\$([0-9]{1,3})\$([0-9]{1,3})\$([A-Za-z0-9+/=]+)\$([A-Za-z0-9+/=]+)"
)


def verify_password(password: str, stored: str) -> bool:
    """Return whether `password` matches the hash `stored`.

    No hash, or Django's mark of an unusable password, matches nothing but takes as long, so timing
    does not reveal which users exist. Raises ValueError for an unknown, damaged or too costly hash.
    """
    if stored[:1] in ("", "!"):
        for spelling in spellings_of(password):
            make_password_hash(spelling, b"\0" * SALT_BYTES)
        return False
    fields = _HASH.fullmatch(stored)
    if fields is None:
        return verify_imported(encoded(password), stored)
    cost, block, parallel = (int(part) for part in fields.group(1, 2, 3))
    try:
        salt, key = (b64decode(part, validate=True) for part in fields.group(4, 5))
    except ValueError:
        raise ValueError("the scrypt hash is invalid") from None
    spellings = map(encoded, spellings_of(password))
    return True in [scrypt_matches(typed, salt, cost, block, parallel, key) for typed in spellings]
