"""Decides, without I/O, which names belong to an identity provider (design/access-control.md)."""

from collections.abc import Iterable, Mapping
from typing import Any


def is_reserved(prefix: str) -> bool:
    """Return whether only its provider may use a prefix. `u` could begin anybody's name."""
    return bool(prefix) and not prefix[-1].isalnum()


def reserved_prefixes(sections: Iterable[Mapping[str, Any]], *sources: str) -> tuple[str, ...]:
    """Return the prefixes that a handler or another issuer, known as `sources`, must not use."""
    return tuple(
        prefix
        for section in sections
        if is_reserved(prefix := section.get("user_prefix", ""))
        and set(sources).isdisjoint(section.get("shared_with", ()))
    )
