"""Polls for the code that walks a value (design/execution.md, "Long computations").

Such code counts its work, and polls once in about a millisecond of it. So a small value almost
never pays for a poll, and a large one polls even if it consists of small parts.

A store must not pause within an update. What a store may call therefore polls only on request: it
takes a `Pace`, for which handlers and builtins pass `walked`, or it takes `may_pause`.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import batched, chain
from typing import Any

Pace = Callable[[Collection[Any]], Iterable[Any]]
"""Returns the items of a collection: `iter`, or `walked`."""

_WORK_PER_POLL = 1024
"""In units of one item, which takes about a microsecond."""
_CHARS_PER_UNIT = 16
_BATCH_ITEMS = 64
_PART_CHARS = 16 * 1024

_work_left = _WORK_PER_POLL


def _no_poll() -> None:
    pass


poll: Callable[[], None] = _no_poll
"""`txn/preempt.py`, a higher layer, sets this."""


def worked(units: int) -> None:
    """Count some work, and poll if there has been enough."""
    global _work_left
    _work_left -= units
    if _work_left < 0:
        _work_left = _WORK_PER_POLL
        poll()


def walked[T](items: Collection[T]) -> Iterable[T]:
    """Return `items` for a loop, and count each as work."""
    global _work_left
    if (count := len(items)) > _BATCH_ITEMS:
        return chain.from_iterable(map(walked, batched(items, _BATCH_ITEMS, strict=False)))
    _work_left -= count + 1
    if _work_left < 0:  # which saves a call for each small List and Map
        worked(0)
    return items


def in_parts[S: (str, bytes)](convert: Callable[[S], str], text: S) -> str:
    """Return `convert(text)` for a conversion that treats each character on its own."""
    if len(text) <= _PART_CHARS:
        return convert(text)
    return "".join(map(convert, parts_of(text)))


def parts_of[S: (str, bytes)](text: S) -> Iterator[S]:
    """Yield a string in parts, and count each as work."""
    for start in range(0, len(text), _PART_CHARS):
        worked(_PART_CHARS // _CHARS_PER_UNIT)
        yield text[start : start + _PART_CHARS]


def parts_before(boundary: re.Pattern[str], text: str) -> Iterator[str]:
    """Do what `parts_of` does, but begin each further part with a match of `boundary`."""
    start = 0
    while cut := boundary.search(text, start + _PART_CHARS):
        worked(_PART_CHARS // _CHARS_PER_UNIT)
        yield text[start : cut.start()]
        start = cut.start()
    yield text[start:]


def paced_matches(pattern: re.Pattern[str], text: str) -> Iterator[re.Match[str]]:
    """Do what `finditer` does, with polls, for a pattern that never matches an empty string."""
    if len(text) <= _PART_CHARS:
        yield from pattern.finditer(text)
        return
    # This limits only where a match starts. An `endpos` would also cut the match short.
    until_match = re.compile(f"(?s:.{{0,{_PART_CHARS}}}?)(?={pattern.pattern})", pattern.flags)
    position = 0
    while position < len(text):
        start, position = position, position + _PART_CHARS
        if (skipped := until_match.match(text, start)) is not None:
            found = pattern.match(text, skipped.end())
            assert found is not None
            yield found
            position = found.end()
        worked(1 + (position - start) // _CHARS_PER_UNIT)


def paced_sub(pattern: re.Pattern[str], replace: Callable[[re.Match[str]], str], text: str) -> str:
    """Do what `sub` does, like `paced_matches`."""
    if len(text) <= _PART_CHARS:
        return pattern.sub(replace, text)
    parts: list[str] = []
    end = 0
    for found in paced_matches(pattern, text):
        parts += text[end : found.start()], replace(found)
        end = found.end()
    return "".join([*parts, text[end:]])
