"""Tells users of one name apart by the claims that policies read, such as their tenant. No I/O.

A job, an event or a stored response records its user's claims as `NAME:VALUE NAME:VALUE …`, in
digests. Only the claims that two records both name are compared, so a record stays its user's when
a deploy changes what the policies read. Those of version 0.4 name none.
"""

from collections.abc import Iterable, Mapping

from ..base.key_digest import key_digest
from ..model.policy_spec import PolicySpec
from ..model.stored_types import RECORD_MARK
from ..txn.stored_callers import StoredCallers
from ..values import Value
from ..values.json_codec import to_json

_OF_TOKEN = frozenset({"iat", "nbf", "exp", "jti", "gen", "auth_time"})
"""These change with each token or login, after which a retry must still find its response."""
_OF_PROVIDERS = frozenset(
    {"sid", "session_state", "nonce", "at_hash", "aio", "rh", "uti", "event_id", "origin_jti"}
)
"""So do these, if a provider sends them. A program that names one may mean a tenant by it."""


class ClaimDigests:
    """The claims that the `policies` of a program read."""

    def __init__(self, callers: StoredCallers, policies: Iterable[PolicySpec]) -> None:
        paths = {*policy.of_caller for policy in policies}
        names = {path.removeprefix("claims.") for path in paths if path.startswith("claims.")}
        self._reads_all = "claims" in paths and callers.claim_names is None
        if "claims" in paths:
            names.update(callers.claim_names or ())
        self._names, self._to_stored = sorted(names - _OF_TOKEN), callers.claims.store

    def of(self, claims: Mapping[str, Value] | None) -> str:
        """Return the record of a user's claims, which is "" if the policies read none."""
        if not (self._names or self._reads_all):
            return ""
        claims = claims or {}
        read = self._to_stored({name: claims.get(name) for name in self._names})
        if self._reads_all:
            read[""] = {name: claims[name] for name in claims.keys() - _OF_TOKEN - _OF_PROVIDERS}
        return " ".join(
            f"{key_digest(name, 4)}:{key_digest(to_json(_ordered(value)))}"
            for name, value in read.items()
        )


def are_alike(first: str, second: str) -> bool:
    """Return whether two records agree on each claim that both name."""
    if first == second:
        return True
    values = dict(item.split(":") for item in first.split())
    pairs = (item.split(":") for item in second.split())
    return all(values.get(name, value) == value for name, value in pairs)


def _ordered(value: Value) -> Value:
    if type(value) is dict:
        return {name: _ordered(value[name]) for name in sorted(value) if name != RECORD_MARK}
    return [*map(_ordered, value)] if type(value) is list else value
