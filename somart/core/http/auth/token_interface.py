"""What the server needs from the `tokens` part."""

from collections.abc import Mapping, Sequence
from typing import Any, Protocol

from ..messages.message import TokenIdentity


class Issuer(Protocol):
    """Signs the program's own bearer tokens."""

    def issue(self, user: str, roles: Sequence[str], now: int, more: Mapping[str, Any]) -> str:
        """Return a token that also has the claims in `more`."""


class TokenVerifier(Protocol):
    """Verifies the program's own bearer tokens, and those of its identity providers."""

    @property
    def issuer(self) -> Issuer | None: ...

    @property
    def providers(self) -> Sequence[object]: ...

    @property
    def schemes(self) -> frozenset[str]:
        """The lowercase `Authorization` schemes under which tokens are sent."""

    def recall(self, token: str) -> TokenIdentity | None:
        """Return the identity of a token that was verified recently."""

    async def verify(self, token: str) -> TokenIdentity | str:
        """Return a token's identity, or why it is invalid."""
