"""A bounded cache of what verified tokens and cookies contain."""

from collections import OrderedDict
from hashlib import sha256

from ...base import limits


def digest(credential: str) -> bytes:
    """Return a credential's key in the cache, so that the time of a lookup reveals none."""
    return sha256(credential.encode("utf-8", "replace")).digest()


class CredentialCache[Content]:
    """Saves verifying a signature again. Its users still check expiry and revocation."""

    def __init__(self) -> None:
        self._contents: OrderedDict[bytes, Content] = OrderedDict()

    def get(self, credential: str) -> Content | None:
        """Return the content of a credential, or None if it must be verified."""
        return self._contents.get(digest(credential))

    def put(self, credential: str, content: Content) -> None:
        """Add a verified credential. If the cache is full, it replaces the oldest."""
        self._contents[digest(credential)] = content
        if len(self._contents) > limits.TOKENS_CACHED:
            self._contents.popitem(last=False)
