"""Short, fixed-length row keys for names that may be long or confidential."""

from hashlib import blake2b


def key_digest(name: str, size: int = 16) -> str:
    """Return a digest of `size` bytes, in hexadecimal. It is stored, so it must not change."""
    return blake2b(name.encode("utf-8", "surrogatepass"), digest_size=size).hexdigest()
