"""Strings that match a `pattern`, for the error of a form and for generated values."""

import json
import re
import string
from functools import lru_cache
from random import Random
from re import _parser  # type: ignore[attr-defined]
from typing import Any

from .constraints import ConstrainedType

_CLASSES = {"CATEGORY_DIGIT": string.digits, "CATEGORY_SPACE": " ", "CATEGORY_NOT_WORD": "-"}
_CANDIDATES = 50
_EXTRA_REPEATS = 2


@lru_cache(maxsize=256)
def example_of(rules: ConstrainedType) -> str | None:
    """Return a String that satisfies all constraints of a type, and always the same one."""
    given, rng = dict(rules.constraints), Random(0)
    pattern, least = json.loads(given["pattern"]), int(given.get("min_length", 0))
    matches = (random_match(rng, pattern, least + _EXTRA_REPEATS) for _ in range(_CANDIDATES))
    valid = (x for x in matches if x.isprintable() and all(holds(x) for holds in rules.tests))
    return max(filter(str.strip, valid), key=_legibility, default=None)


def _legibility(example: str) -> int:
    """Many letters and digits show a format best, and optional punctuation only confuses."""
    return sum(1 if character.isalnum() else -2 for character in example)


def random_match(rng: Random, pattern: str, least: int) -> str:
    """Return a probable match of a pattern, or "" if it uses syntax that only RE2 has."""

    def expand(nodes: Any) -> str:
        return "".join(piece(str(kind), content) for kind, content in nodes)

    def piece(kind: str, content: Any) -> str:
        match kind:
            case "LITERAL":
                return chr(content)
            case "RANGE":
                return chr(rng.randint(*content))
            case "IN" if str(content[0][0]) != "NEGATE":
                return expand([rng.choice(content)])
            case "BRANCH" | "SUBPATTERN":
                return expand(rng.choice(content[1]) if kind == "BRANCH" else content[3])
            case "MAX_REPEAT" | "MIN_REPEAT":
                low, high, inner = content
                count = rng.randint(low, min(high, low + least + 2))
                return "".join(expand(inner) for _ in range(count))
        return "" if kind == "AT" else rng.choice(_CLASSES.get(str(content), "abZ7"))

    try:  # the standard library has no public parser of patterns
        return expand(_parser.parse(pattern))
    except re.error:
        return ""
