"""The nearest known name to an unknown one: for "did you mean" lines, and to tell misspellings."""

from __future__ import annotations

import difflib
from collections.abc import Iterable

SHORTEST_PREFIX = 3  # shorter beginnings say nothing
LONG_BEGINNING = 5  # shorter ones begin words of their own


def nearest(name: str, known: Iterable[str]) -> str | None:
    """The known name that looks most like `name`, or that begins alike."""
    letters = set(name)
    candidates = sorted({k for k in known if k != name and not (k and letters.isdisjoint(k))})
    if candidates and (found := difflib.get_close_matches(name, candidates, n=1, cutoff=0.65)):
        return found[0]
    if len(name) < SHORTEST_PREFIX:
        return None
    return next((c for c in candidates if c.startswith(name) or name.startswith(c)), None)


def misspelt(name: str, known: Iterable[str]) -> str | None:
    """The known name that `name` must have been meant to be; None where another word may be meant.

    Stricter than `nearest`, for names that a program may invent: there, only a misspelling is an
    error. One letter in four may be wrong, missing, too many, or in its neighbour's place; a long
    beginning counts, too: `persist`.
    """
    likely = [k for k in known if k != name and _same_initial(name, k)]
    distance, near = min(((edit_distance(name, k), k) for k in likely), default=(len(name), ""))
    if distance <= max(1, (len(name) + 1) // 4) < len(name):
        return near
    return next((k for k in likely if len(name) >= LONG_BEGINNING and k.startswith(name)), None)


def _same_initial(name: str, known: str) -> bool:
    """Misspellings keep the first letter, unless it is swapped: `mutable` is not `immutable`."""
    return name[:1] == known[:1] or name[:2] == known[:2][::-1]


def edit_distance(a: str, b: str) -> int:
    """How many letters have to be changed, left out, put in or swapped with their neighbours."""
    before: list[int] = []
    last = list(range(len(b) + 1))
    for i, x in enumerate(a, 1):
        row = [i]
        for j, y in enumerate(b, 1):
            cost = min(last[j] + 1, row[-1] + 1, last[j - 1] + (x != y))
            if i > 1 and j > 1 and x == b[j - 2] and y == a[i - 2]:
                cost = min(cost, before[j - 2] + 1)
            row.append(cost)
        before, last = last, row
    return last[-1]
