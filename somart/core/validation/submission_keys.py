"""The format of a form's `_key`: a random part, and a digest of the user who saw the form.

The digest protects users from their own outdated tabs, so it needs no secret.
"""

import re
from hashlib import sha256

_BOUND = r"([\w-]+)\.u[0-9a-f]{16}"


def bound_key(nonce: str, user: str | None) -> str:
    """Return the key of a form that `user` sees. Anybody may send an anonymous visitor's."""
    if user is None:
        return nonce
    return f"{nonce}.u{sha256(ascii((nonce, user)).encode()).hexdigest()[:16]}"


def is_of_other_user(key: str, user: str | None) -> bool:
    """Return whether a user sends a form that was drawn for somebody else."""
    parts = re.fullmatch(_BOUND, key)
    return user is not None and parts is not None and key != bound_key(parts[1], user)
