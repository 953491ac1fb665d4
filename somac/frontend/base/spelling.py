"""Finds similar known names, for "did you mean" suggestions and to detect misspellings."""

import difflib
from collections.abc import Iterable
from functools import lru_cache

SHORTEST_PREFIX = 3  # shorter prefixes are too ambiguous
LONG_BEGINNING = 5  # shorter prefixes may be words in their own right


def nearest(name: str, known: Iterable[str]) -> str | None:
    """Return the known name most similar to `name`, else a prefix match, else None."""
    letters = set(name)
    candidates = sorted({k for k in known if k != name and not (k and letters.isdisjoint(k))})
    if candidates and (found := difflib.get_close_matches(name, candidates, n=1, cutoff=0.65)):
        return found[0]
    if len(name) < SHORTEST_PREFIX:
        return None
    return next((c for c in candidates if c.startswith(name) or name.startswith(c)), None)


def misspelt(name: str, known: Iterable[str]) -> str | None:
    """Return the known name that `name` is almost certainly a misspelling of, or None.

    This is stricter than `nearest`. It is for places where programs may invent names, so that only
    a misspelling is an error. One letter in four may be wrong, missing, extra or transposed. A long
    prefix, such as `persist`, also counts.
    """
    likely = [k for k in known if k != name and _same_initial(name, k)]
    distance, near = min(((edit_distance(name, k), k) for k in likely), default=(len(name), ""))
    if distance <= max(1, (len(name) + 1) // 4) < len(name):
        return near
    return next((k for k in likely if len(name) >= LONG_BEGINNING and k.startswith(name)), None)


def is_related(name: str, known: str) -> bool:
    """Return whether two names share a word or a beginning, or differ by a typo.

    Among hundreds of names, `nearest` alone pairs `average` with `range`.
    """
    if not set(name.split("_")).isdisjoint(known.split("_")):
        return True
    written, meant = (word.lower().replace("_", "") for word in (name, known))
    is_prefix = written.startswith(meant) or meant.startswith(written)
    return is_prefix or edit_distance(written, meant) <= max(1, len(written) // 4)


def _same_initial(name: str, known: str) -> bool:
    """Return whether the initials match or are transposed. `mutable` is not `immutable`."""
    return name[:1] == known[:1] or name[:2] == known[:2][::-1]


@lru_cache(maxsize=4096)  # a type such as `Request` is compared again at each of its uses
def edit_distance(a: str, b: str) -> int:
    """Return the edit distance in substitutions, deletions, insertions and transpositions."""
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
