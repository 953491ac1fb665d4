"""Strings that match a `pattern`, for generated values."""

import re
import string
from random import Random
from re import _parser  # type: ignore[attr-defined]
from typing import Any

_CLASSES = {"CATEGORY_DIGIT": string.digits, "CATEGORY_SPACE": " ", "CATEGORY_NOT_WORD": "-"}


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
