"""The text under which a rate limit counts a call, and under which a handler resets it."""

import json
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from ipaddress import IPv6Network

from ...model.rate_limits import BY_ADDRESS, BY_CLAIM, BY_USER, RateLimit
from ...values import Value, text
from ...values.file_references import described_text
lazy from ...executor.app import App


def counted_key(
    app: App, limit: RateLimit, value_of: Callable[[str], Value], claims: Value
) -> str | None:
    """Return the text for the values of a limit's keys, or None if one of them is absent."""
    parts = []
    sources = dict(limit.sources)
    for key in limit.keys:
        if (value := value_of(sources.get(key, key))) is None:
            return None
        if key == BY_ADDRESS:
            parts.append(address_key(text(value)))
        elif key == BY_USER and app.policies is not None:  # a namesake may be in another tenant
            parts.append(f"key {app.policies.claims.of(claims)} {text(value)}")
        elif key == BY_USER or key.startswith(BY_CLAIM):
            parts.append(f"key {text(value)}")
        else:
            parts.append(f"key {_argument_text(value)}")
    return parts[0] if len(parts) == 1 else json.dumps(parts)


def address_key(address: str) -> str:
    return f"address {network_of(address)}"


def _argument_text(value: Value) -> str:
    """Return an argument without the spellings that handlers ignore."""
    if isinstance(value, Decimal):
        return str(Fraction(value))  # 1.0 and 1.00 are one value
    if type(value) is float:
        value += 0.0  # which turns -0.0 into 0.0
    return described_text(value).strip().casefold()


def network_of(address: str) -> str:
    """Return an IPv6 address as its /64, all of which one client can use."""
    try:
        return str(IPv6Network((address, 64), strict=False)) if ":" in address else address
    except ValueError:
        return address
