"""Bearer tokens (JWT): those of an identity provider, and those that the program issues itself.

Each kind has its own fixed algorithms and keys, so a token cannot choose how it is verified.
"""

import json
import re
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, NamedTuple

import jwt

from ..core.base import limits
from ..core.context.call_context import DASHBOARD_ROLES
from ..core.http.auth.credential_cache import CredentialCache, digest
from ..core.http.auth.secrets import MissingSecret, setting_of, shared_secret_of, signing_secret_of
from ..core.http.messages.message import TokenIdentity
from ..core.model.program_spec import ManifestSpec
from ..core.model.user_prefixes import reserved_prefixes
from ..core.txn.program import ProgramSpec
from ..core.txn.sessions import token_hours
from ..core.values.json_codec import InvalidJSON, parse_json
from .claim_rules import ClaimRules, Json, Log, claim_at, listed
from .oidc import TENANT, ProviderKeys, is_secure_url

_OWN_ALGORITHM = "HS256"
_TEST_SECRET = bytes(32)
"""Fixed, so that tests and searches are repeatable. No server accepts its tokens."""
_TYPES = ("", "jwt", "at+jwt")
"""Default of `typ`. Most providers do not yet mark access tokens as RFC 9068 requires."""
_GOOGLE = "accounts.google.com"
_GUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
INVALID_TOKEN = (jwt.PyJWTError, InvalidJSON, TypeError, ValueError, OverflowError, RecursionError)
"""What malformed tokens raise, such as one whose `exp` is a list."""

_TIMES_ONLY: Any = {
    **dict.fromkeys(("verify_exp", "verify_nbf", "verify_iat"), True),
    "verify_signature": False,
    "require": ["exp"],
}

_SIGNATURES = jwt.PyJWS()  # not the global registry, which belongs to the host application
if "Ed25519" not in _SIGNATURES.get_algorithms():
    _SIGNATURES.register_algorithm("Ed25519", _SIGNATURES.get_algorithm_by_name("EdDSA"))


class TokenIssuer:
    """Issues and verifies the program's own tokens, as `[auth.jwt]` configures them."""

    def __init__(self, program: str, secret: bytes, hours: float) -> None:
        self.program = program
        self._secret = secret
        self._seconds = round(hours * 3_600)

    @cached_property
    def _key(self) -> jwt.Key:
        return jwt.Key.load(self._secret, _OWN_ALGORITHM)

    def issue(self, user: str, roles: Sequence[str], now: int, more: Json) -> str:
        """Return a token for a user, with `more` claims. `now` is in Unix seconds."""
        claims = {"iss": self.program, "sub": user, "iat": now, "exp": now + self._seconds}
        named = {"roles": list(roles)} if roles else {}
        return jwt.encode({**more, **claims, **named}, self._key, _OWN_ALGORITHM)

    def verify(self, token: str) -> TokenIdentity:
        """Return a token's identity. Raises PyJWTError."""
        decoded = jwt.decode_complete(
            token,
            self._key,
            [_OWN_ALGORITHM],
            issuer=self.program,
            # The issuing node's clock may be ahead of this one's.
            options={"require": ["exp"], "verify_iat": False},
        )
        require_type(decoded["header"], {}, _TYPES)
        claims = decoded["payload"]
        identity = _identity(token, claims, "sub", ["roles"], 0)
        identity = identity._replace(is_own=True)
        if type(claims.get("gen")) is int:
            identity = identity._replace(generation=claims["gen"])
        return identity


class IdentityProvider:
    """Verifies the tokens of one issuer in `[auth.oidc]`, whose references have been resolved."""

    def __init__(self, issuer: str, section: Json, log: Log, foreign: tuple[str, ...] = ()) -> None:
        """`foreign` are its `foreign_prefixes`."""
        self._section, self._foreign = section, foreign
        self._rules = ClaimRules(section, log)
        self._tenants = [tenant.lower() for tenant in section.get("tenants", ())]
        self._names = [issuer]
        if self._tenants:
            self._names = [re.sub(r"/(common|organizations)(?=/|$)", f"/{TENANT}", issuer)]
        elif (bare := issuer.partition("://")[2]) in (_GOOGLE, *section["issuer"]):
            self._names.append(bare)
        self.keys = ProviderKeys(issuer, log, self._names[0], section)

    def is_named_by(self, claims: Json) -> bool:
        """Return whether a token claims to come from this issuer."""
        tenant = str(claims.get("tid"))
        return any(claims.get("iss") == name.replace(TENANT, tenant) for name in self._names)

    def is_issuer(self, name: str) -> bool:
        """Return whether a name is that of this issuer, or of one of its tenants."""
        tenant = _GUID.search(name)
        return self.is_named_by({"iss": name, "tid": tenant and tenant[0]})

    async def verify(self, token: str, header: Json, claims: Json) -> TokenIdentity:
        """Return a token's identity. Raises PyJWTError, or RequestRejected without the keys."""
        section = self._section
        require_type(header, claims, listed(section.get("typ", _TYPES)))
        await self.require_signed(token, header, claims)
        require_current(token)
        self._require_audience(claims)
        self._rules.require_access_token(claims)
        return self.identity(token, claims)

    def identity(self, token: str, claims: Json) -> TokenIdentity:
        """Return the user that the claims of a valid token describe. Raises PyJWTError."""
        section, rules, leeway = self._section, self._rules, limits.TOKEN_LEEWAY_SECONDS
        roles_claims = listed(section.get("roles_claim", "roles"))
        identity = _identity(token, rules.apply(claims), rules.user_claim, roles_claims, leeway)
        roles = identity.roles
        if "*" in self._tenants:  # any tenant's administrator can assign roles
            roles = tuple(role for role in roles if role not in DASHBOARD_ROLES)
        user = section.get("user_prefix", "") + self._tenant_prefix(claims) + identity.user
        if user.startswith(self._foreign):
            raise jwt.InvalidTokenError(f"the user {user!r} has another provider's `user_prefix`")
        is_operator = section.get("operator_role") in roles
        return identity._replace(user=user, roles=roles, is_operator=is_operator)

    async def require_signed(self, token: str, header: Json, claims: Json) -> None:
        """Verify the signature."""
        algorithm, key_id = header.get("alg"), header.get("kid")
        if algorithm == _OWN_ALGORITHM and "secret" in self._section:
            keys = [self._section["secret"]]
        elif type(algorithm) is str and algorithm in self.keys.algorithms:
            find = partial(self.keys.find, key_id, algorithm, claims if self._tenants else None)
            keys = await find()
            if _is_signed(token, algorithm, keys):
                return
            if keys:  # a provider may replace a key without giving it a new id
                keys = await find(is_retry=True)
        else:
            raise jwt.InvalidAlgorithmError(f"the algorithm (alg) {algorithm!r} is not accepted")
        if _is_signed(token, str(algorithm), keys):
            return
        unknown = (
            f"the issuer has no {algorithm} key with the id (kid) {key_id!r}; see `algorithms`"
        )
        raise jwt.InvalidSignatureError("the signature is invalid" if keys else unknown)

    def _require_audience(self, claims: Json) -> None:
        wanted = self._section["audience"]
        if wanted is False:
            if "aud" in claims:  # RFC 7519 §4.1.3
                raise jwt.InvalidAudienceError(f"it is for the audience (aud) {claims['aud']!r}")
            return
        # Manifests from before `audience_claim` rely on this default.
        names_client = "aud" not in claims and claims.get("token_use") == "access"
        name = self._section.get("audience_claim", "client_id" if names_client else "aud")
        sent = claim_at(claims, name)
        if not any(audience in wanted for audience in listed(sent)):
            hint = "; set `audience_claim`, or `audience = false`" if sent is None else ""
            raise jwt.InvalidAudienceError(
                f"the audience ({name}) is {sent!r}, expected one of {wanted}{hint}"
            )

    def _tenant_prefix(self, claims: Json) -> str:
        """Return what keeps the users of several tenants apart, if the tenant is accepted."""
        if not self._tenants:
            return ""
        tenant = str(claims.get("tid"))
        if tenant in self._tenants or ("*" in self._tenants and _GUID.fullmatch(tenant)):
            return f"{tenant}/"
        raise jwt.InvalidIssuerError(f"the tenant (tid) {tenant!r} is not in `tenants`")


class _Verified(NamedTuple):
    """A valid token. A provider may withdraw a key, so each fetch of its `keys` ends this entry."""

    identity: TokenIdentity
    keys: ProviderKeys | None
    fetches: int


@dataclass(frozen=True)
class BearerTokens:
    """The verifiers of a program's tokens, and the lowercase `Authorization` schemes for them."""

    issuer: TokenIssuer | None
    providers: Sequence[IdentityProvider]
    schemes: frozenset[str]
    _verified: CredentialCache[_Verified] = field(default_factory=CredentialCache)

    def recall(self, token: str) -> TokenIdentity | None:
        """Return the identity of a token that `verify` would accept, if that takes no wait."""
        known = self._verified.get(token)
        if known is None and self.issuer is not None and not self.providers:
            with suppress(*INVALID_TOKEN):  # `verify` gives the reason
                return self._remember(token, self.issuer.verify(token))
        if known is None or time.time() >= known.identity.expires:
            return None
        is_current = known.keys is None or known.keys.are_fresh_since(known.fetches)
        return known.identity if is_current else None

    def _remember(
        self, token: str, identity: TokenIdentity, keys: ProviderKeys | None = None
    ) -> TokenIdentity:
        self._verified.put(token, _Verified(identity, keys, keys.fetches if keys else 0))
        return identity

    async def verify(self, token: str) -> TokenIdentity | str:
        """Return a token's identity, or the reason why it is invalid.

        Raises RequestRejected (503) if the provider's keys are unavailable.
        """
        try:
            header = jwt.get_unverified_header(token)
            claims = jwt.decode(token, options={"verify_signature": False})
            if self.issuer is not None and claims.get("iss") == self.issuer.program:
                require_type(header, {}, _TYPES)
                return self._remember(token, self.issuer.verify(token))
        except INVALID_TOKEN as error:
            return str(error)
        reasons = []
        for provider in (one for one in self.providers if one.is_named_by(claims)):
            try:
                keys = None if header.get("alg") == _OWN_ALGORITHM else provider.keys
                return self._remember(token, await provider.verify(token, header, claims), keys)
            except INVALID_TOKEN as error:
                reasons.append(str(error))
        hint = " (several Entra ID tenants need `tenants`)" if "tid" in claims else ""
        return "; ".join(reasons) or f"the issuer (iss) {claims.get('iss')!r} is unknown{hint}"


def load_tokens(
    spec: ProgramSpec, environment: Mapping[str, str] | None, log: Log, for_tests: bool = False
) -> BearerTokens:
    """Load `[auth.jwt]` and `[auth.oidc]` without contacting the provider. Raises MissingSecret.

    Tests need no secret and have no provider.
    """
    sections = dict(spec.manifest.bearer_tokens)
    own = sections.pop("jwt", None)
    providers = () if for_tests else sections.values()
    return BearerTokens(
        None if own is None else load_issuer(spec, environment, for_tests),
        [*_load_providers(spec, section, environment, log) for section in providers],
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
    return TokenIssuer(spec.name, secret, token_hours(spec))


def _load_providers(
    spec: ProgramSpec, section: Json, environment: Mapping[str, str] | None, log: Log
) -> list[IdentityProvider]:
    resolved = dict(section)
    for key in filter(section.get, ("issuer", "audience")):
        title = f"[auth.oidc] {key}"
        resolved[key] = [setting_of(value, title, environment) for value in listed(section[key])]
    if "jwks_uri" in section:
        url = resolved["jwks_uri"] = setting_of(
            section["jwks_uri"], "[auth.oidc] jwks_uri", environment
        )
        if not is_secure_url(url):
            raise MissingSecret(f"[auth.oidc] jwks_uri in soma.toml: '{url}' is not an https URL")
    if "secret" in section:
        secret = shared_secret_of(section["secret"], "[auth.oidc] secret", environment)
        resolved["secret"] = secret.encode()
    urls = list(filter(is_secure_url, resolved["issuer"]))
    for issuer in resolved["issuer"]:
        if not any(issuer in (url, url.partition("://")[2]) for url in urls):
            raise MissingSecret(f"[auth.oidc] issuer in soma.toml: '{issuer}' is not an https URL")
    foreign = foreign_prefixes(spec.manifest, section)
    return [IdentityProvider(url, resolved, log, foreign) for url in urls]


def foreign_prefixes(manifest: ManifestSpec, section: Json) -> tuple[str, ...]:
    """Return the reserved prefixes of other providers with which a section's names could begin."""
    own, issuers = section.get("user_prefix", ""), listed(section["issuer"])
    sections = [*manifest.login_providers.values(), *manifest.bearer_tokens.values()]
    others = (x for x in sections if set(issuers).isdisjoint(listed(x.get("issuer"))))
    return tuple(x for x in reserved_prefixes(others, *issuers) if not own.startswith(x))


def require_current(token: str) -> None:
    """Reject a token that has expired, has no expiry, or is not valid yet."""
    jwt.decode(token, leeway=limits.TOKEN_LEEWAY_SECONDS, options=_TIMES_ONLY.copy())


def require_type(header: Json, claims: Json, accepted: Sequence[str]) -> None:
    """Reject a token that was issued for another purpose (RFC 8725, 3.11 and 3.12)."""
    given, *known = (
        str(one).lower().removeprefix("application/") for one in (header.get("typ", ""), *accepted)
    )
    if given not in known:
        raise jwt.InvalidTokenError(f"the type (typ) {header.get('typ')!r} is not accepted")
    if "/event/backchannel-logout" in str(claims.get("events")):  # its header need not say so
        raise jwt.InvalidTokenError("the type (typ) is that of a logout token")


def _is_signed(token: str, algorithm: str, keys: Sequence[Any]) -> bool:
    """Return whether one of the keys has signed a token. Without `kid`, it may be any of them."""
    for key in keys:
        with suppress(jwt.InvalidSignatureError):
            _SIGNATURES.decode(token, jwt.Key.load(key, algorithm, jws=_SIGNATURES), [algorithm])
            return True
    return False


def _identity(
    token: str, claims: Json, user_claim: str, roles_claims: Sequence[str], leeway: float
) -> TokenIdentity:
    user = claim_at(claims, user_claim)
    if type(user) is not str or not user:
        raise jwt.MissingRequiredClaimError(user_claim)
    roles: list[object] = []
    for name in roles_claims:
        claim = claim_at(claims, name)
        roles += claim.split() if type(claim) is str else listed(claim)
    return TokenIdentity(
        user,
        tuple(role for role in roles if type(role) is str),
        int(claims["exp"]) + leeway,
        parse_json(json.dumps(claims)),
        # Without the signature, of which a client can derive other valid spellings.
        int.from_bytes(digest(token.rpartition(".")[0])[:16]),
        int(float(claims.get("iat", 0)) * 1000),
    )
