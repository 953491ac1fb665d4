"""The access table as data: the source that a reviewer reads, and the fingerprints that decide."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from ..flow.values import Value
from ..frontend.source import Span

FINGERPRINT_LENGTH = 12


def fingerprint(value: Value, ignores_wording: bool = False) -> str:
    return (value.outline if ignores_wording else value.digest)[:FINGERPRINT_LENGTH]


class Reason(NamedTuple):
    """The line and the code behind a fingerprint."""

    text: str
    location: Span


@dataclass
class Entry:
    """What is recorded of a slot or a route. Its `text` is for reviewers.

    A route may gain `required` fingerprints and lose `allowed` ones, but not the reverse. Its
    `identity` survives a new name, and it `is_recorded` if it adds anything to the policies. For a
    slot, `required` has the condition of each operation, and `tenant` its annotation.

    Only the entries of a loaded program have the fields from `location` on: from which slots the
    route has `copied` values, and the `news` to report if the record lacks the whole entry.
    """

    text: str
    identity: str = ""
    required: list[str] = field(default_factory=list)
    allowed: list[str] = field(default_factory=list)
    tenant: str = ""
    is_recorded: bool = True
    location: Span | None = field(default=None, compare=False)
    reasons: dict[str, Reason] = field(default_factory=dict, compare=False)
    copied: set[str] = field(default_factory=set, compare=False)
    news: str = field(default="", compare=False)

    def allow(self, digest: str, text: str, location: Span) -> None:
        """Add an `allowed` fingerprint, with the line and the code behind it."""
        self.allowed.append(digest)
        self.reasons.setdefault(digest, Reason(text, location))


class Table(NamedTuple):
    """The entries by name, and the source of the helpers and constants that policies use."""

    slots: Mapping[str, Entry]
    helpers: Mapping[str, str]
    routes: Mapping[str, Entry]
