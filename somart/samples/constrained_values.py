"""Candidates for a scalar with constraints. The caller's codec decides whether they are valid."""

import json
import re
import string
from decimal import Decimal
from random import Random
from re import _parser  # type: ignore[attr-defined]
from typing import Any

from ..core.model.stored_types import TypeName
from ..core.values import Value

_CLASSES = {"CATEGORY_DIGIT": string.digits, "CATEGORY_SPACE": " ", "CATEGORY_NOT_WORD": "-"}


def constrained_scalar(rng: Random, declared: TypeName) -> Value:
    """Return a value that probably satisfies a type's constraints, often one at a bound."""
    given = dict(declared.constraints)
    if declared.name not in ("String", "Bytes"):
        places = given.pop("places", None)
        bounds = list(map(Decimal, given.values())) or [Decimal(rng.randrange(10_000)) / 100]
        middle = (min(bounds) + max(bounds)) / 2
        number = rng.choice([*bounds, middle]) + rng.choice((0, 0, 1, -1))
        if places is not None:
            number = Decimal(f"{number:.{places}f}")
        return {"Decimal": number, "Float": float(number)}.get(declared.name, int(number))
    least = int(given.get("min_length", 0))
    word = "".join(rng.choices("abc", k=least + rng.randrange(3)))
    if "pattern" in given and rng.random() < 0.9:
        word = rng.choice(("", word)) + _example(rng, json.loads(given["pattern"]), least)
    if "email" in given and "@" not in word:
        word += rng.choice(("@example.com", "@a.test"))
    return word.encode() if declared.name == "Bytes" else word


def _example(rng: Random, pattern: str, least: int) -> str:
    """Return a match of a pattern, or "" if it uses syntax that only RE2 has."""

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
