"""Declared rate limits, and which of them a `reset_rate_limit` means (design/serving.md)."""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from ..base.log_escaping import printable

BY_USER, BY_ADDRESS = "user", "ip"
BY_CLAIM = "claim "
"""Precedes the path of a claim. Any key other than these three is the path of an argument."""
KEY_SEPARATOR = " and "
RESET_BUILTIN = "reset_rate_limit"


class RateLimit(NamedTuple):
    """At most `most` calls in `period` ms for each value of `by`, shared within a `scope`.

    `most` may name a setting. `by` is one or more keys, joined by KEY_SEPARATOR. A route that
    shares the limit of another has the `sources` of the keys that its arguments name differently.
    """

    scope: str
    most: int | str
    period: int
    by: str
    only_failures: bool = False
    sources: tuple[tuple[str, str], ...] = ()

    @property
    def keys(self) -> list[str]:
        return self.by.split(KEY_SEPARATOR)

    @property
    def needs_caller(self) -> bool:
        return any(map(is_of_caller, self.keys))


def is_of_caller(key: str) -> bool:
    """Return whether authentication gives the value of a key."""
    return key == BY_USER or key.startswith(BY_CLAIM)


def key_name(key: str) -> str:
    """Return what a reset calls a key: `email` for `form.email`."""
    return key.removeprefix(BY_CLAIM).rpartition(".")[2]


def limits_to_reset(
    declared: Iterable[RateLimit], owner: str, names: Collection[str]
) -> list[RateLimit]:
    """Return the limits of a handler or cell that have exactly these keys. Raises LookupError."""
    limits = [limit for limit in dict.fromkeys(declared) if not limit.sources]
    owned = [limit for limit in limits if f".{limit.scope}".endswith(f".{owner}")]
    if len({limit.scope for limit in owned}) != 1:
        scopes = ", ".join(dict.fromkeys(limit.scope for limit in limits)) or "none"
        name = printable(owner)
        raise LookupError(f"'{name}' is not one handler or cell with a limit (these: {scopes})")
    chosen = [limit for limit in owned if {*map(key_name, limit.keys)} == {*names}]
    if not chosen:
        forms = (f"{{ {', '.join(map(key_name, limit.keys))} }}" for limit in owned)
        raise LookupError(f"the keys of '{owner}' are {' or '.join(dict.fromkeys(forms))}")
    return chosen
