"""Bearer tokens (JWT): those of an identity provider, and those that the program issues itself.

Each kind has its own fixed algorithms and keys, so a token cannot choose how it is verified.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

import jwt

from ...base import limits
from ...txn.program import ProgramSpec
from ..message import TokenIdentity
from .oidc import ALGORITHMS, ProviderKeys, is_secure_url
from .secrets import MissingSecret, is_reference, secret_of, signing_secret_of

_OWN_ALGORITHM = "HS256"
_TEST_SECRET = bytes(32)
"""Fixed, so that tests and searches are repeatable. No server accepts its tokens."""
_HOURS = 24
"""Default of `[auth.jwt] hours`."""


class TokenIssuer:
    """Issues and verifies the program's own tokens, as `[auth.jwt]` configures them."""

    def __init__(self, program: str, secret: bytes, hours: float) -> None:
        self._program = program
        self._secret = secret
        self._seconds = round(hours * 3_600)
        self._verified: dict[bytes, TokenIdentity] = {}

    def issue(self, user: str, roles: Sequence[str], now: int) -> str:
        """Return a token for a user. `now` is in Unix seconds."""
        claims = {"iss": self._program, "sub": user, "iat": now, "exp": now + self._seconds}
        named = {"roles": list(roles)} if roles else {}
        return jwt.encode({**claims, **named}, self._secret, _OWN_ALGORITHM)

    def verify(self, token: str) -> TokenIdentity:
        """Return a token's identity. Raises PyJWTError."""
        claims = jwt.decode(
            token,
            self._secret,
            [_OWN_ALGORITHM],
            issuer=self._program,
            # The issuing node's clock may be ahead of this one's.
            options={"require": ["exp"], "verify_iat": False},
        )
        if len(self._verified) >= limits.TOKENS_CACHED:
            self._verified.clear()
        identity = self._verified[_digest(token)] = _identity(claims, "sub", "roles", 0)
        return identity

    def recall(self, token: str) -> TokenIdentity | None:
        """Return the identity of a token that `verify` has accepted, unless it has expired."""
        found = self._verified.get(_digest(token))
        return found if found is not None and time.time() < found.expires else None


def _digest(token: str) -> bytes:
    """Return a token's key in the cache, so that the time of a lookup reveals no token."""
    return sha256(token.encode()).digest()


@dataclass(frozen=True)
class IdentityProvider:
    """Verifies the tokens of the OpenID Connect provider in `[auth.oidc]`."""

    keys: ProviderKeys
    audience: str
    user_claim: str
    roles_claim: str

    async def verify(self, token: str, header: Mapping[str, Any]) -> TokenIdentity:
        """Return a token's identity. Raises PyJWTError, or RequestRejected without the keys."""
        for key in await self.keys.find(header.get("kid"), header["alg"]):
            try:
                claims = jwt.decode(
                    token,
                    key,
                    [header["alg"]],
                    audience=self.audience,
                    issuer=self.keys.issuer,
                    leeway=limits.TOKEN_LEEWAY_SECONDS,
                    options={"require": ["exp"]},
                )
            except jwt.InvalidSignatureError:
                continue  # a token without `kid` may have any of the keys
            _require_verified(claims, self.user_claim)
            return _identity(claims, self.user_claim, self.roles_claim, limits.TOKEN_LEEWAY_SECONDS)
        raise jwt.InvalidSignatureError("no key of the provider has signed the token")


@dataclass(frozen=True)
class BearerTokens:
    """The verifiers of a program's tokens, and the lowercase `Authorization` schemes for them."""

    issuer: TokenIssuer | None
    provider: IdentityProvider | None
    schemes: frozenset[str]

    async def verify(self, token: str) -> TokenIdentity | None:
        """Return a token's identity, or None if it is invalid.

        Raises RequestRejected (503) if the provider's keys are unavailable.
        """
        try:
            header = jwt.get_unverified_header(token)
            algorithm = header.get("alg")
            if self.issuer is not None and algorithm == _OWN_ALGORITHM:
                return self.issuer.verify(token)
            if self.provider is not None and type(algorithm) is str and algorithm in ALGORITHMS:
                return await self.provider.verify(token, header)
        except jwt.PyJWTError:
            return None
        return None


def load_tokens(
    spec: ProgramSpec, environment: Mapping[str, str] | None, log: Callable[[str], None] | None
) -> BearerTokens:
    """Load `[auth.jwt]` and `[auth.oidc]` without contacting the provider. Raises MissingSecret."""
    own, outside = (spec.manifest.bearer_tokens.get(name) for name in ("jwt", "oidc"))
    return BearerTokens(
        None if own is None else load_issuer(spec, environment),
        None if outside is None else _load_provider(outside, environment, log),
        frozenset({"bearer", (own or {}).get("scheme", "bearer").lower()}),
    )


def load_issuer(
    spec: ProgramSpec, environment: Mapping[str, str] | None = None, for_tests: bool = False
) -> TokenIssuer:
    """Load `[auth.jwt]`. Raises MissingSecret, except `for_tests`, which need no secret."""
    section = spec.manifest.bearer_tokens["jwt"]
    if for_tests:
        secret = _TEST_SECRET
    else:
        secret = signing_secret_of(section["secret"], "[auth.jwt] secret", environment)
    return TokenIssuer(spec.name, secret, section.get("hours", _HOURS))


def _load_provider(
    section: Mapping[str, str],
    environment: Mapping[str, str] | None,
    log: Callable[[str], None] | None,
) -> IdentityProvider:
    def setting(key: str) -> str:
        value = section[key]
        return secret_of(value, f"[auth.oidc] {key}", environment) if is_reference(value) else value

    issuer = setting("issuer")
    if not is_secure_url(issuer):
        raise MissingSecret(f"[auth.oidc] issuer in soma.toml: '{issuer}' is not an https URL")
    return IdentityProvider(
        ProviderKeys(issuer, log),
        setting("audience"),
        section.get("user_claim", "sub"),
        section.get("roles_claim", "roles"),
    )


def _require_verified(claims: Mapping[str, Any], user_claim: str) -> None:
    """Reject an e-mail address or phone number that the provider marks as unverified.

    Anyone can register with another person's address. Cognito sends the flag as a string.
    """
    user = _claim(claims, user_claim)
    for name in (user_claim, "email", "phone_number"):
        is_user = user_claim != "sub" and _claim(claims, name) == user
        if is_user and _claim(claims, f"{name}_verified") not in (None, True, "true", "True"):
            raise jwt.InvalidTokenError(f"the claim '{name}' is not verified")


def _identity(
    claims: Mapping[str, Any], user_claim: str, roles_claim: str, leeway: float
) -> TokenIdentity:
    user, roles = _claim(claims, user_claim), _claim(claims, roles_claim)
    if type(user) is not str or not user:
        raise jwt.MissingRequiredClaimError(user_claim)
    listed = roles.split() if type(roles) is str else roles if type(roles) is list else ()
    named = tuple(role for role in listed if type(role) is str)
    return TokenIdentity(user, named, int(claims["exp"]) + leeway)


def _claim(claims: Mapping[str, Any], name: str) -> Any:
    """Return the claim of that name, such as a URL, or else the one at a dotted path."""
    if name in claims:
        return claims[name]
    found: Any = claims
    for key in name.split("."):
        found = found.get(key) if isinstance(found, dict) else None
    return found
