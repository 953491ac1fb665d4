"""How a program differs from its recorded table."""

from difflib import unified_diff
from enum import Enum
from typing import NamedTuple

from ...flow.wording import without_titles
from ...frontend.source import Span

Details = tuple[tuple[str, str], ...]
LISTED_MAX = 5
"""The most details with one label that list what a change affects."""


class Kind(Enum):
    """How a part of the program differs from its entry. The first two need a review."""

    WIDER = "wider"
    CHANGED = "changed"  # and may be wider
    RENAMED = "renamed"
    NARROWER = "narrower"
    EQUAL = "equal"


class Change(NamedTuple):
    """A difference, as a sentence with labelled `details`.

    If it `is_proved`, a changed condition has been shown to admit no more. The changes that one
    edit has made have the same `cause`.
    """

    kind: Kind
    sentence: str
    location: Span | None = None
    details: Details = ()
    is_proved: bool = False
    cause: Details = ()

    @property
    def fails(self) -> bool:
        return self.kind in (Kind.WIDER, Kind.CHANGED)


def once_per_cause(changes: list[Change]) -> list[Change]:
    """Return one change for each cause, which lists the others. A wider one comes first."""
    groups: dict[object, list[Change]] = {}
    for number, change in enumerate(changes):
        groups.setdefault(change.cause or number, []).append(change)
    merged = []
    for group in groups.values():
        first, *others = sorted(group, key=lambda change: change.kind is not Kind.WIDER)
        also = listed("also", [other.sentence for other in others])
        merged.append(first._replace(details=(*first.details, *also)))
    return merged


def listed(label: str, texts: list[str]) -> Details:
    if len(texts) > LISTED_MAX:
        texts = [*texts[: LISTED_MAX - 1], f"{len(texts) - LISTED_MAX + 1} more"]
    return tuple((label, text) for text in texts)


def difference_in_words(old: str, new: str) -> Details:
    """Return the lines of two texts that the other one lacks in any layout, such as a format's."""
    others = {"was": words_of(new), "now": words_of(old)}
    return tuple(x for x in difference(old, new) if words_of(x[1]) not in others[x[0]])


def words_of(source: str) -> str:
    """Return source code without its layout and the titles of its policies."""
    return "".join(without_titles(source).split())


def difference(old: str, new: str) -> Details:
    """Return the lines that only one of two texts has."""
    before, after = ([x.strip() for x in text.splitlines() if x.strip()] for text in (old, new))
    lines = list(unified_diff(before, after, n=0, lineterm=""))[2:]
    return tuple(({"-": "was", "+": "now"}[x[0]], x[1:]) for x in lines if x[0] != "@")
