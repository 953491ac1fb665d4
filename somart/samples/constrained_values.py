"""Candidates for a scalar with constraints. The caller's codec decides whether they are valid."""

import json
from decimal import Decimal
from random import Random

from ..core.model.stored_types import TypeName
from ..core.values import Value
from ..core.values.media_types import accepted_example
from .pattern_matches import random_match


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
    if "time_zone" in given:
        return rng.choice(("UTC", "Europe/Berlin", "Asia/Kolkata"))
    least = int(given.get("min_length", 0))
    word = "".join(rng.choices("abc", k=least + rng.randrange(3)))
    if "pattern" in given and rng.random() < 0.9:
        word = rng.choice(("", word)) + random_match(rng, json.loads(given["pattern"]), least)
    if "email" in given and "@" not in word:
        word += rng.choice(("@example.com", "@a.test"))
    return word.encode() if declared.name == "Bytes" else word


def constrained_file(declared: TypeName) -> dict[str, str]:
    """Return the name and the type that a File needs for its `accept`, if it has one."""
    kinds = dict(declared.constraints).get("accept")
    return accepted_example(json.loads(kinds)) if kinds else {}
