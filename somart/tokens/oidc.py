"""The signing keys of an OpenID Connect provider: discovery, caching and rotation."""

import json
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from http.client import HTTPException
from typing import Any, NamedTuple
from urllib.parse import urlsplit
from urllib.request import (
    HTTPHandler,
    HTTPSHandler,
    OpenerDirector,
    ProxyHandler,
    Request,
)

import jwt
import trio

from ..core.base import limits
from ..core.base.log_escaping import printable
from ..core.base.tls_clients import client_context
from ..core.base.worker_threads import Work, in_thread
from ..core.http.messages.message import RequestRejected
from .claim_rules import listed

ALGORITHMS = {
    **dict.fromkeys(("RS256", "RS384", "RS512", "PS256", "PS384", "PS512"), ("RSA", None)),
    "ES256": ("EC", "P-256"),
    "ES384": ("EC", "P-384"),
    "ES512": ("EC", "P-521"),
    **dict.fromkeys(("EdDSA", "Ed25519"), ("OKP", "Ed25519")),  # two names of one algorithm
}
"""The accepted algorithms, all asymmetric, each with the type and the curve of its keys."""

SYMMETRIC = ("HS256", "HS384", "HS512")
"""The algorithms with which a provider may sign an ID token with the client's secret."""

TENANT = "{tenantid}"
"""The placeholder in the issuer of Entra ID's endpoints for several tenants."""

_LOOPBACK = ("localhost", "127.0.0.1", "::1")


FETCH_ERRORS = (OSError, HTTPException, ValueError, RecursionError, trio.TooSlowError)
_ERROR_BYTES = 200
_TEMPORARY = (408, 429)


class ProviderRejection(ValueError):
    """A provider has responded with a status other than 200 that a retry would not change."""

    def __init__(self, url: str, status: int, body: str) -> None:
        super().__init__(f"{url} responded with {status} {body}".rstrip())
        self.status, self.body = status, body


class _Key(NamedTuple):
    id: str | None
    algorithm: str
    public_key: Any
    issuer: str

    def may_sign(self, claims: Mapping[str, Any] | None) -> bool:
        """Return False for a key of another tenant than the one that the claims name."""
        if claims is None or not self.issuer:
            return True
        return self.issuer.replace(TENANT, str(claims.get("tid"))) == claims.get("iss")


class ProviderKeys:
    """A cache of a provider's JSON Web Key Set. One request at a time refreshes it."""

    def __init__(
        self, issuer: str, log: Callable[[str], None] | None, name: str, section: Mapping[str, Any]
    ) -> None:
        self.issuer = issuer
        self.algorithms: Sequence[str] = listed(section.get("algorithms", tuple(ALGORITHMS)))
        self._jwks_uri: str | None = section.get("jwks_uri")
        self._has_client_secret = "client_secret" in section
        self._metadata: Mapping[str, Any] = {}
        self._name = name  # what the discovery document must call it
        self._log = log
        self._keys: list[_Key] = []
        self._fetched = self._next_fetch = -math.inf
        self.fetches = 0
        self._has_failed = False
        self._fetching = trio.Lock()

    async def find(
        self,
        key_id: str | None,
        algorithm: str,
        claims: Mapping[str, Any] | None,
        is_retry: bool = False,
    ) -> list[Any]:
        """Return the keys that may have signed a token, after fetching them if necessary.

        In a retry, none of the cached keys has fitted. Raises RequestRejected (503) if there is no
        key and the provider is unavailable, because the token may well be valid.
        """
        found = self._cached(key_id, algorithm, claims)
        are_usable = self._age() < limits.JWKS_FRESH_SECONDS or self._fetching.locked()
        if found and are_usable and not is_retry:
            return found
        await self._refresh_once()
        found = self._cached(key_id, algorithm, claims)
        if not found and self._has_failed:
            raise unavailable("the token cannot be verified")
        return found

    def are_fresh_since(self, fetches: int) -> bool:
        """Return whether the keys are still those of one fetch, and need no other yet."""
        return self.fetches == fetches and self._age() < limits.JWKS_FRESH_SECONDS

    async def metadata(self) -> Mapping[str, Any]:
        """Return the provider's discovery document. Raises RequestRejected (503)."""
        if self._age() >= limits.JWKS_FRESH_SECONDS:
            await self._refresh_once()
        if self._age() >= limits.JWKS_STALE_SECONDS:
            raise unavailable("nobody can log in")
        return self._metadata

    async def _refresh_once(self) -> None:
        seen = self._fetched
        async with self._fetching:
            if self._fetched == seen and trio.current_time() >= self._next_fetch:
                await self._refresh()

    def _age(self) -> float:
        return trio.current_time() - self._fetched

    def _cached(
        self, key_id: str | None, algorithm: str, claims: Mapping[str, Any] | None
    ) -> list[Any]:
        keys = self._keys if self._age() < limits.JWKS_STALE_SECONDS else ()
        named = (key for key in keys if key.algorithm == algorithm and key_id in (key.id, None))
        return [key.public_key for key in named if key.may_sign(claims)]

    async def _refresh(self) -> None:
        # Anybody can send unknown key ids and wrong signatures, so those fetches are spaced out.
        is_early = self._age() < limits.JWKS_FRESH_SECONDS
        try:
            with trio.fail_after(limits.JWKS_FETCH_SECONDS):
                self._metadata, self._keys = await in_thread(
                    Work.PROVIDER_KEYS, self._fetch, abandon_on_cancel=True
                )
        except FETCH_ERRORS as error:
            self._has_failed = True
            if self._log is not None:
                reason = printable(str(error) or "timed out")
                self._log(f"warning: auth: cannot fetch the keys of {self.issuer}: {reason}")
        else:
            self._fetched, self._has_failed = trio.current_time(), False
            self.fetches += 1
        if is_early or self._has_failed:
            self._next_fetch = trio.current_time() + limits.JWKS_REFETCH_SECONDS

    def _fetch(self) -> tuple[Mapping[str, Any], list[_Key]]:
        """Download the metadata and the keys. Blocks, and raises one of `FETCH_ERRORS`."""
        deadline = time.monotonic() + limits.JWKS_FETCH_SECONDS
        metadata = {} if self._jwks_uri else _discover(self.issuer, deadline)
        if not self._jwks_uri and metadata.get("issuer") != self._name:
            raise ValueError(f"its discovery document names the issuer {metadata.get('issuer')!r}")
        signatures = listed(metadata.get("id_token_signing_alg_values_supported"))
        may_lack_keys = self._has_client_secret and any(x in SYMMETRIC for x in signatures)
        url = self._jwks_uri or metadata.get("jwks_uri")
        key_set = {} if may_lack_keys and not url else fetch_json(str(url), deadline)
        entries = (x for x in listed(key_set.get("keys"))[: limits.JWKS_KEYS] if type(x) is dict)
        keys = [*_signing_keys(entry, self.algorithms) for entry in entries]
        if not (keys or may_lack_keys):
            raise ValueError("its key set has no usable RSA, EC or Ed25519 signing key")
        return metadata, keys


def unavailable(consequence: str, detail: str = "") -> RequestRejected:
    """Return the 503 for an outage of a provider. `detail` is only for the log."""
    reason = f"the identity provider is unavailable, so {consequence}"
    retry = (("Retry-After", str(limits.JWKS_REFETCH_SECONDS)),)
    return RequestRejected(503, reason, closes=False, headers=retry, detail=detail)


def is_secure_url(url: str) -> bool:
    """Return whether a URL uses HTTPS, or HTTP to this machine."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    is_local = parts.scheme == "http" and parts.hostname in _LOOPBACK
    return is_local or (parts.scheme == "https" and bool(parts.hostname))


def _discover(issuer: str, deadline: float) -> dict[str, Any]:
    """Return the metadata of OpenID Connect Discovery, or else that of RFC 8414."""
    base = urlsplit(issuer.rstrip("/"))
    try:
        return fetch_json(f"{base.geturl()}/.well-known/openid-configuration", deadline)
    except ProviderRejection, json.JSONDecodeError:
        path = f"/.well-known/oauth-authorization-server{base.path}"
        with suppress(ProviderRejection):
            return fetch_json(base._replace(path=path).geturl(), deadline)
        raise


def _signing_keys(entry: dict[str, Any], accepted: Sequence[str]) -> Iterator[_Key]:
    """Yield a JWK under each name of its one algorithm. Skip an unusable or private one.

    A key that states no algorithm gets the first accepted one that fits it (RFC 8725 §3.1).
    """
    may_verify = entry.get("use", "sig") == "sig" and "verify" in listed(
        entry.get("key_ops", "verify")
    )
    kind = entry.get("kty"), entry.get("crv")
    fitting = [name for name in accepted if ALGORITHMS.get(name) == kind]
    if not (may_verify and fitting) or "d" in entry:
        return
    algorithm, is_edwards = str(entry.get("alg") or fitting[0]), kind[0] == "OKP"
    if ALGORITHMS.get(algorithm) == kind:
        with suppress(jwt.PyJWTError, ValueError, TypeError):
            key = jwt.PyJWK(entry, "EdDSA" if is_edwards else algorithm).key
            algorithms = fitting if is_edwards else [algorithm]
            for name in algorithms:
                yield _Key(entry.get("kid"), name, key, str(entry.get("issuer", "")))


def fetch_json(url: str, deadline: float) -> dict[str, Any]:
    """GET a JSON object. Blocks, and raises one of `FETCH_ERRORS`."""
    document = json.loads(fetch(url, deadline))
    if type(document) is not dict:
        raise ValueError(f"{url} is not a JSON object")
    return document


def fetch(
    url: str, deadline: float, headers: Mapping[str, str] | None = None, form: bytes | None = None
) -> bytes:
    """GET a body, or POST a `form` for it. Blocks, and raises one of `FETCH_ERRORS`."""
    if not is_secure_url(url):
        raise ValueError(f"'{url}' is not an https URL")
    opener = OpenerDirector()  # it follows no redirects, which could leave HTTPS
    is_https = urlsplit(url).scheme == "https"
    opener.add_handler(HTTPSHandler(context=client_context()) if is_https else HTTPHandler())
    if urlsplit(url).hostname not in _LOOPBACK:
        opener.add_handler(ProxyHandler())
    request = Request(
        url, form, {"Accept": "application/json", "User-Agent": "somart", **(headers or {})}
    )
    body = b""
    with opener.open(request, timeout=max(0.1, deadline - time.monotonic())) as response:
        if response.status != 200:
            reason = response.read1(_ERROR_BYTES).decode(errors="replace") if form else ""
            rejection = ProviderRejection(url, response.status, reason)
            is_temporary = response.status >= 500 or response.status in _TEMPORARY
            raise ValueError(str(rejection)) if is_temporary else rejection
        while part := response.read1(limits.JWKS_BYTES):
            body += part
            if len(body) > limits.JWKS_BYTES or time.monotonic() > deadline:
                raise ValueError(f"the response of {url} is too large or too slow")
    return body
