"""Random arguments for handler calls, drawn by parameter type.

The values come from small sets, so that calls often touch the same keys.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from decimal import Decimal
from random import Random
from typing import Any

from ..validation.declared_types import Fields
from ..validation.request_type import HTTP, request_value
from ..values import Value, Variant

WORDS = ("ada", "bob", "cyd", "dov", "eva")
_NESTING = 3
_MISSING = 0.3
"""The probability that an optional value is absent."""
_REUSE = 0.5
"""The probability of reusing an identifier from an earlier response."""


class IdentifierPool:
    """The most recent identifiers seen in responses."""

    def __init__(self, most: int = 40) -> None:
        self.values: list[Value] = []
        self._most = most

    def learn(self, response: Value) -> None:
        """Add the integers and short strings of a response, which may be identifiers."""
        kind = response.__class__
        if kind is int or (kind is str and 0 < len(response) <= 40):
            if response not in self.values:
                self.values.append(response)
                del self.values[: -self._most]
        elif kind is list:
            for item in response[-5:]:
                self.learn(item)
        elif kind is dict:
            for item in list(response.values())[:10]:
                self.learn(item)


class ArgumentGenerator:
    """Draws random values of a given type.

    As in `ProgramSpec`, `variants` maps each variant to its type, and `records` maps each record
    type to its fields.
    """

    def __init__(
        self,
        variants: Mapping[str, Any],
        pool: IdentifierPool,
        records: Mapping[str, Fields] | None = None,
        decimals: bool = False,
    ) -> None:
        self._pool = pool
        self._decimals = decimals
        self._records = records or {}
        self._variants: dict[str, list[str]] = {}
        for name, type_name in variants.items():
            if isinstance(type_name, str):
                self._variants.setdefault(type_name, []).append(name.rpartition(".")[2])

    def draw(self, rng: Random, type_text: str, window: int = 0, depth: int = 0) -> Value:
        """Return a random value of a type.

        `window` changes slowly and is appended to some strings, so that they are used for a while
        and then never again.
        """
        if type_text.endswith("?"):
            if rng.random() < _MISSING or depth >= _NESTING:
                return None
            type_text = type_text[:-1]
        base, inner = _split(type_text)
        if base in self._records and depth <= _NESTING:
            fields = self._records[base]
            return {name: self.draw(rng, kind, window, depth + 1) for name, kind in fields}
        if base in ("List", "Set") and depth < _NESTING:
            item = inner[0] if inner else "Int"
            return [self.draw(rng, item, window, depth + 1) for _ in range(rng.randrange(4))]
        if base == "Map" and depth < _NESTING:
            value = inner[1] if len(inner) > 1 else "Int"
            names = rng.sample(WORDS, rng.randrange(3))
            return {name: self.draw(rng, value, window, depth + 1) for name in names}
        if base in self._variants:
            return Variant(base, rng.choice(self._variants[base]))
        if base == "Request":
            return request_value(HTTP, {"user": rng.choice(WORDS)})
        return self._scalar(rng, base, window)

    def _scalar(self, rng: Random, base: str, window: int) -> Value:
        known: Sequence[Value] = self._pool.values
        match base:
            case "Int":
                ids = [value for value in known if value.__class__ is int]
                if ids and rng.random() < _REUSE:
                    return rng.choice(ids)
                return rng.choice((0, 1, 2, 3, 5, 10, 100, -1, rng.randrange(1000)))
            case "Float":
                return rng.choice((0.0, 0.5, 1.0, 2.5, -1.0, rng.random() * 100))
            case "Decimal" if self._decimals:
                return Decimal(rng.randrange(-100, 10_000)).scaleb(-2)
            case "Bool":
                return rng.random() < 0.5
            case "String":
                if known and rng.random() < _REUSE:
                    return str(rng.choice(list(known)))
                word = rng.choice(WORDS)
                return word if rng.random() < 0.3 else f"{word}{window}"
            case _:
                return rng.choice((rng.randrange(10), rng.choice(WORDS), True, None))


def _split(type_text: str) -> tuple[str, list[str]]:
    """Split a type such as `Map<String, List<Int>>` into ("Map", ["String", "List<Int>"])."""
    base, _, rest = type_text.strip().partition("<")
    inner, depth, word = [], 0, ""
    for character in rest.removesuffix(">"):
        if character == "," and depth == 0:
            inner.append(word.strip())
            word = ""
            continue
        depth += {"<": 1, ">": -1}.get(character, 0)
        word += character
    if word.strip():
        inner.append(word.strip())
    return base.strip(), inner
