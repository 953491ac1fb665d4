"""Turns a provider's signed claims into a user, by its section of soma.toml. No I/O."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import jwt

Json = Mapping[str, Any]
Log = Callable[[str], None] | None

_ANY = "*"
_OTHER_PURPOSES = {"token_use": "id", "typ": ("ID", "Logout", "Refresh", "Offline"), "cnf": _ANY}
"""Marks of tokens that are no bearer access tokens. `cnf` binds one to a key (RFC 7800)."""
_PENDING = {"sts": "pending"}
"""Clerk's mark of a session whose holder must still replace a password or join an organization."""
_ANONYMOUS = {"is_anonymous": True, "firebase.sign_in_provider": "anonymous"}
_ADDRESS = re.compile(r"(^|[/.])(email|phone|phone_number)$")
_TRUE = (True, "true", "True", "1")


def listed(value: Any) -> Sequence[Any]:
    """Return a setting or a claim that may be one value as a list."""
    return value if isinstance(value, list | tuple) else [value]


def claim_at(claims: Json, name: str) -> Any:
    """Return the claim of that name, such as a URL, or else the one at a dotted path."""
    if name in claims:
        return claims[name]
    value: Any = claims
    for key in name.split("."):
        value = value.get(key) if isinstance(value, dict) else None
    return value


class ClaimRules:
    """The settings that access tokens and logins share. Methods raise PyJWTError."""

    def __init__(self, section: Json, log: Log) -> None:
        self._section = section
        self._required: Json = section.get("require_claims", {})
        self._flags: Json = section.get("verified_claims", {})
        self._mapped: Json = section.get("claims", {})
        self.user_claim: str = section.get("user_claim", "sub")
        self._log = log
        self._warned: set[str] = set()

    def require_access_token(self, claims: Json) -> None:
        """Reject a token for another purpose, unless `require_claims` asks for just that."""
        for name in _matching(claims, _OTHER_PURPOSES):
            if name not in self._required:
                mark = f"the claim '{name}' is {claims[name]!r}"
                raise jwt.InvalidTokenError(f"it is not a bearer access token: {mark}")

    def apply(self, claims: Json) -> dict[str, Any]:
        """Return the claims that the program sees: renamed, and without unverified addresses."""
        for name in sorted(self._required.keys() - set(_matching(claims, self._required))):
            wanted = self._required[name]
            raise jwt.InvalidTokenError(f"the claim '{name}' is not {wanted!r} (`require_claims`)")
        for name in _matching(claims, self._section.get("reject_claims", {})):
            raise jwt.InvalidTokenError(f"the claim '{name}' matches `reject_claims`")
        if any(name not in self._required for name in _matching(claims, _PENDING)):
            raise jwt.InvalidTokenError("the sign-in is incomplete: the claim 'sts' is 'pending'")
        if any(_matching(claims, _ANONYMOUS)):
            self._admit_anonymous()
        merged = {**claims, **{name: claim_at(claims, path) for name, path in self._mapped.items()}}
        self._require_verified_user(merged)
        return {
            name: value
            for name, value in merged.items()
            if value is not None and self._is_trusted(merged, name)
        }

    def _admit_anonymous(self) -> None:
        allowed = self._section.get("allow_anonymous")
        if allowed is False:
            raise jwt.InvalidTokenError("the sign-in is anonymous, and `allow_anonymous` is off")
        if allowed is None:
            self._warn_once("anonymous sign-ins satisfy [user]: set `allow_anonymous`")

    def _require_verified_user(self, claims: Json) -> None:
        """Reject a user who is named by an address, since anyone can register with another's."""
        name, user = self.user_claim, claim_at(claims, self.user_claim)
        if name == "sub" or user is None:
            return
        copies = (x for x in (name, "email", "phone_number") if claim_at(claims, x) == user)
        is_denied = any(self._flag(claims, copy) not in (None, *_TRUE) for copy in copies)
        if is_denied or not self._is_trusted(claims, name):
            raise jwt.InvalidTokenError(f"the claim '{name}' is not verified")

    def _flag(self, claims: Json, name: str) -> Any:
        """Return what says whether a claim is verified, or None if nothing does."""
        setting = self._flags.get(name)
        if type(setting) is str:
            return claim_at(claims, setting) or False
        stated = claim_at(claims, f"{name}_verified")
        return setting if stated is None or setting is False else stated

    def _is_trusted(self, claims: Json, name: str) -> bool:
        names = name, self._mapped.get(name, name)
        if not any(_ADDRESS.search(spelling) or spelling in self._flags for spelling in names):
            return True
        flags = [flag for spelling in names if (flag := self._flag(claims, spelling)) is not None]
        if not flags and (_ADDRESS.fullmatch(name) or name in (self.user_claim, *self._mapped)):
            self._warn_once(
                f"the claim '{name}' is ignored, because the token does not mark it as verified:"
                " name its flag, or `true`, in `verified_claims`"
            )
        return bool(flags) and all(flag in _TRUE for flag in flags)

    def _warn_once(self, text: str) -> None:
        if self._log is not None and text not in self._warned:
            self._warned.add(text)
            self._log(f"warning: auth: {text}")


def _matching(claims: Json, rules: Json) -> Iterator[str]:
    """Yield the claims that are, or include, one of the values that `rules` lists for them."""
    for name, wanted in rules.items():
        sent = claim_at(claims, name)
        values = sent.split() if name in ("scope", "scp") and type(sent) is str else listed(sent)
        if sent is not None and (wanted == _ANY or any(x in listed(wanted) for x in values)):
            yield name
