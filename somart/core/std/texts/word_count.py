"""Word counting builtins."""

import re

from ...base.lazy_pattern import lazy_pattern
from ...base.pacing import walked
from ...errors import SomaError, type_error
from ...txn.preempt import paced
from ...values.value_types import Value
from .strings import WHITE_SPACE

_WORD = lazy_pattern(f"[^{re.escape(WHITE_SPACE)}]+")


def _count(texts: list[str]) -> dict[str, Value]:
    counts: dict[str, Value] = {}
    for s in walked(texts):
        for match in paced(_WORD.finditer(s.lower())):
            word = match[0]
            counts[word] = counts.get(word, 0) + 1
    return counts


def _strings(items: list[Value], wrong: SomaError) -> list[str]:
    found = [item.get("content") if type(item) is dict else item for item in walked(items)]
    texts = [s for s in walked(found) if type(s) is str]
    if len(texts) < len(found):
        raise wrong
    return texts


def word_count(*args: Value) -> dict[str, Value]:
    """Return a Map from lowercased words to their counts, in order of first appearance."""
    wrong = type_error("word_count(text) or word_count(list)")
    if args and type(args[0]) is str:
        return _count([args[0]])
    if not args or type(args[0]) is not list:
        raise wrong
    return _count(_strings(args[0], wrong))
