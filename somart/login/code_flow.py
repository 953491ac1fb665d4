"""The client's side of the OpenID Connect code flow with PKCE, for one `[auth.login.NAME]`.

Authlib builds the requests and validates the ID token's claims. Requests are sent, and signatures
verified, by the code that does so for access tokens, so both have the same keys and limits.
"""

import json
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import jwt
import trio
from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.rfc6749.parameters import prepare_grant_uri, prepare_token_request
from authlib.oauth2.rfc7636 import create_s256_code_challenge
from authlib.oidc.core import CodeIDToken
from joserfc.errors import JoseError

from ..core.base import limits
from ..core.base.worker_threads import Work, in_thread
from ..core.http.auth.secrets import MissingSecret, secret_of, setting_of
from ..core.http.messages.message import RequestRejected, TokenIdentity
from ..core.model.program_spec import ManifestSpec
from ..tokens.bearer_tokens import (
    INVALID_TOKEN,
    IdentityProvider,
    foreign_prefixes,
    require_current,
    require_type,
)
from ..tokens.claim_rules import Json, Log, listed
from ..tokens.oidc import (
    FETCH_ERRORS,
    SYMMETRIC,
    ProviderRejection,
    fetch,
    is_secure_url,
    unavailable,
)

_SCOPES = ("email", "profile")
_BASIC, _POST = "client_secret_basic", "client_secret_post"
_PROTOCOL_CLAIMS = frozenset({"nonce", "at_hash", "c_hash", "s_hash"})
_ID_TOKEN_TYPES = ("", "jwt", "jws", "jose", "id_token+jwt", "id+jwt")
_PROMPTS = frozenset({"none", "login", "consent", "select_account", "create"})
_OUTAGES = ("server_error", "temporarily_unavailable")
_CLIENT_ERRORS = re.compile("invalid_client|unauthorized_client|unsupported_grant_type")
"""The errors of a token endpoint that are about the registration, and not about one login."""
_JWS = re.compile(rb"[\w-]+\.[\w-]+\.[\w-]*")


class LoginAttempt(NamedTuple):
    """What ties a provider's response to the browser that began the login, until `exp`."""

    state: str
    nonce: str
    verifier: str
    redirect_uri: str
    destination: str
    exp: int


def login_failed(reason: str, detail: str = "", status: int = 400) -> RequestRejected:
    """Return the rejection of a login. `detail` is only for the log."""
    message = f"login failed: {reason}"
    logged = f"{message}: {detail}" if detail else message
    return RequestRejected(status, message, closes=False, detail=logged)


class CodeFlow:
    """A registered client of one provider. Methods raise RequestRejected."""

    def __init__(
        self, name: str, manifest: ManifestSpec, environment: Mapping[str, str] | None, log: Log
    ) -> None:
        """Resolve the settings without contacting the provider. Raises MissingSecret."""
        title, section = f"[auth.login.{name}]", manifest.login_providers[name]
        issuer, self._client_id, self.redirect_uri = (
            setting_of(section.get(key, ""), f"{title} {key}", environment)
            for key in ("issuer", "client_id", "redirect_uri")
        )
        for url in filter(None, (issuer, self.redirect_uri)):
            if not is_secure_url(url):
                raise MissingSecret(f"{title} in soma.toml: '{url}' is not an https URL")
        if self.redirect_uri and not self.redirect_uri.endswith(path := f"/auth/{name}/callback"):
            raise MissingSecret(f"{title} redirect_uri in soma.toml: it must end with {path}")
        secret = section.get("client_secret")
        self._secret = secret and secret_of(secret, f"{title} client_secret", environment)
        self._section = section
        foreign = foreign_prefixes(manifest, section)
        self._provider = IdentityProvider(issuer, {**section, "issuer": [issuer]}, log, foreign)

    async def authorization_url(self, attempt: LoginAttempt, query: Mapping[str, str]) -> str:
        """Return the provider's page, to which `prompt` and `login_hint` of `query` are passed."""
        if not _PROMPTS.issuperset(query.get("prompt", "").split()):
            raise login_failed(f"`prompt` takes {', '.join(sorted(_PROMPTS))}")
        endpoint = str((await self._provider.keys.metadata()).get("authorization_endpoint"))
        if not is_secure_url(endpoint):
            raise login_failed("the identity provider has no https login page", endpoint, 502)
        return prepare_grant_uri(
            endpoint,
            self._client_id,
            "code",
            attempt.redirect_uri,
            list(dict.fromkeys(["openid", *listed(self._section.get("scopes", _SCOPES))])),
            attempt.state,
            nonce=attempt.nonce,
            code_challenge=create_s256_code_challenge(attempt.verifier),
            code_challenge_method="S256",
            prompt=query.get("prompt") or None,
            login_hint=query.get("login_hint") or None,
        )

    async def finish(self, attempt: LoginAttempt, response: Mapping[str, str]) -> TokenIdentity:
        """Redeem the code in the query `response`, and return who has logged in."""
        metadata = await self._provider.keys.metadata()
        # RFC 9207 §2.4: neither a code nor an error counts if another provider has issued it.
        names_issuer = metadata.get("authorization_response_iss_parameter_supported") is True
        if (names_issuer or "iss" in response) and not self._provider.is_issuer(
            response.get("iss", "")
        ):
            raise login_failed("the response is from another issuer")
        if "error" in response or not response.get("code"):
            error = response.get("error", "no code")
            detail = f"{error} {response.get('error_description', '')}"[:200].strip()
            if error in _OUTAGES:
                raise unavailable("the login has failed", detail)
            raise login_failed("the identity provider has not granted it", detail, 403)
        tokens = await self._redeem(metadata, attempt, response["code"])
        try:
            claims = await self._id_claims(tokens, attempt.nonce)
            claims = await self._with_userinfo(claims, metadata, tokens)
            return self._provider.identity(tokens["id_token"], claims)
        except (*INVALID_TOKEN, JoseError) as error:
            raise login_failed("the ID token is not accepted", str(error), 403) from None

    async def _redeem(self, metadata: Json, attempt: LoginAttempt, code: str) -> Json:
        offered = listed(metadata.get("token_endpoint_auth_methods_supported", _BASIC))
        usual = "none" if not self._secret else _BASIC if _BASIC in offered else _POST
        client = ClientAuth(self._client_id, self._secret, self._section.get("client_auth", usual))
        form = prepare_token_request(
            "authorization_code",
            "",
            attempt.redirect_uri,
            code=code,
            code_verifier=attempt.verifier,
        )
        url, headers, form = client.prepare("POST", str(metadata.get("token_endpoint")), {}, form)
        return _json_object(await _fetch(url, headers, form.encode()))

    async def _signed(self, token: str) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the header and claims of a JWT from this provider for this client."""
        header = jwt.get_unverified_header(token)
        claims = jwt.decode(token, options={"verify_signature": False})
        require_type(header, claims, _ID_TOKEN_TYPES)
        if not self._provider.is_named_by(claims):
            raise jwt.InvalidIssuerError(f"the issuer (iss) is {claims.get('iss')!r}")
        if header.get("alg") in SYMMETRIC and self._secret and "algorithms" not in self._section:
            key = jwt.Key.load(self._secret, header["alg"])  # OpenID Connect Core §10.1
            jwt.PyJWS().decode(token, key, SYMMETRIC)
        else:
            await self._provider.require_signed(token, header, claims)
        audiences = listed(claims.get("aud"))
        trusted = self._client_id, *self._section.get("trusted_audiences", ())
        if self._client_id not in audiences or any(name not in trusted for name in audiences):
            raise jwt.InvalidAudienceError(
                f"the audience (aud) is {audiences!r}; see `trusted_audiences`"
            )
        return header, claims

    async def _id_claims(self, tokens: Json, nonce: str) -> Json:
        token = str(tokens.get("id_token"))
        header, claims = await self._signed(token)
        require_current(token)
        expected = {
            "nonce": nonce,
            "client_id": self._client_id,
            "access_token": tokens.get("access_token"),
        }
        CodeIDToken(claims, header, params=expected).validate(leeway=limits.TOKEN_LEEWAY_SECONDS)
        return {name: value for name, value in claims.items() if name not in _PROTOCOL_CLAIMS}

    async def _with_userinfo(self, claims: Json, metadata: Json, tokens: Json) -> Json:
        """Add the claims of the UserInfo endpoint, where the standard puts the name and address."""
        if "userinfo_endpoint" not in metadata or not self._section.get("userinfo", True):
            return claims
        bearer = {"Authorization": f"Bearer {tokens.get('access_token')}"}
        body = (await _fetch(str(metadata["userinfo_endpoint"]), bearer)).strip()
        is_signed = _JWS.fullmatch(body)  # Core §5.3.2
        userinfo = dict((await self._signed(body.decode()))[1] if is_signed else _json_object(body))
        if userinfo.get("sub") != claims["sub"]:
            raise jwt.InvalidTokenError("the UserInfo endpoint describes another user (sub)")
        for name in [name for name in claims if userinfo.get(name) != claims[name]]:
            userinfo.pop(f"{name}_verified", None)  # the flag is about another value
        return {**userinfo, **claims}


async def _fetch(url: str, headers: Mapping[str, str], form: bytes | None = None) -> bytes:
    deadline = time.monotonic() + limits.LOGIN_FETCH_SECONDS
    try:
        with trio.fail_after(limits.LOGIN_FETCH_SECONDS):
            return await in_thread(
                Work.LOGINS, fetch, url, deadline, headers, form, abandon_on_cancel=True
            )
    except ProviderRejection as error:
        if form and error.status in (400, 403) and not _CLIENT_ERRORS.search(error.body):
            raise login_failed("the identity provider has rejected it", str(error)) from None
        raise login_failed("the identity provider rejects this service", str(error), 502) from None
    except FETCH_ERRORS as error:
        raise unavailable("the login has failed", str(error) or "timed out") from None


def _json_object(body: bytes) -> Json:
    with suppress(ValueError, RecursionError):
        if type(document := json.loads(body)) is dict:
            return document
    raise login_failed("the identity provider's response is invalid", "no JSON object", 502)
