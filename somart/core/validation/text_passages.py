"""Finds where a long text differs from another, in linear time. `difflib` may take cubic time."""

_LONGEST_PASSAGE = 160
_MOST_PASSAGES = 4
_WINDOW = 24
"""A part of this length counts as changed if the other text has it nowhere."""
_LONGEST_COMPARISON = 50_000


def differing_passages(text: str, other: str) -> str:
    """Return a short text whole, and else the first passages that `other` lacks, between "…"."""
    if len(text) <= _LONGEST_PASSAGE:
        return text
    shown, shown_end = "", 0
    for start, end in _changed_spans(text, other)[:_MOST_PASSAGES]:
        start = max(_word_start(text, start), shown_end)
        end = _word_end(text, min(end, start + _LONGEST_PASSAGE))
        shown += (" … " if start > shown_end else "") + text[start:end]
        shown_end = end
    return (shown + (" …" if shown_end < len(text) else "")).strip()


def _changed_spans(text: str, other: str) -> list[tuple[int, int]]:
    """Return the changed parts with some context. The first is where the texts begin to differ."""
    pairs = enumerate(zip(text, other, strict=False))
    first = next((at for at, (a, b) in pairs if a != b), min(len(text), len(other)))
    start, stop = max(first - _WINDOW, 0), first + _LONGEST_COMPARISON
    known = {other[at : at + _WINDOW] for at in range(start, min(stop, len(other)))}
    spans = [(start, first + _WINDOW)]
    for at in range(first, min(stop, len(text) - _WINDOW + 1)):
        if text[at : at + _WINDOW] in known:
            continue
        begin = spans.pop()[0] if at <= spans[-1][1] else at
        spans.append((begin, at + _WINDOW))
    return spans


def _word_start(text: str, at: int) -> int:
    earliest = max(at - _WINDOW, 0)
    return max(text.rfind(" ", earliest, at) + 1, earliest)


def _word_end(text: str, at: int) -> int:
    space = text.find(" ", at, at + _WINDOW)
    return space if space >= 0 else min(at + _WINDOW, len(text))
