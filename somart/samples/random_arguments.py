"""Random arguments for handler calls, drawn by parameter type.

The values come from small sets, so that calls often touch the same keys.
"""

from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from random import Random
from uuid import UUID

from ..core.model.stored_types import StoredRecord, StoredTypes, TypeName, parse_type
from ..core.validation.codecs import Codecs
from ..core.validation.declared_types import WITHIN
from ..core.validation.form_submission import submitted_form
from ..core.validation.form_values import filled_form, form_record
from ..core.validation.forms import Form
from ..core.validation.mismatch import TypeMismatch
from ..core.validation.request_type import HTTP, request_value
from ..core.values import Value, Variant, text
from ..core.values.scalars import FORMATS, SCALARS
from .constrained_values import constrained_file, constrained_scalar

WORDS = ("ada", "bob", "cyd", "dov", "eva")
_NESTING = 3
_DEEPEST = 12
"""Ends the recursion in a type that has no finite value."""
_ATTEMPTS = 200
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
    """Draws random values of a program's types."""

    def __init__(self, types: StoredTypes, pool: IdentifierPool) -> None:
        self._types = types
        self._codecs = Codecs(types)
        self._pool = pool

    def draw(self, rng: Random, type_text: str, window: int = 0) -> Value:
        """Return a random value of a type.

        `window` changes slowly and is appended to some strings, so that they are used for a while
        and then never again.
        """
        return self._draw(rng, parse_type(type_text), window, 0)

    def claims_of(self, user: str) -> dict[str, Value]:
        """Return a user's `Claims`, always the same. Each plain String is the name."""
        if (record := self._types.records.get("Claims")) is None:
            return {}
        named = {one.name: user for one in record.fields if one.declared == TypeName("String")}
        return {**self._fields(Random(user), record, 0, 0), **named}

    def _draw(self, rng: Random, declared: TypeName, window: int, depth: int) -> Value:
        if declared.optional and (rng.random() < _MISSING or depth >= _NESTING):
            return None
        value = self._unconstrained(rng, declared, window, depth)
        for _ in range(_ATTEMPTS if declared.constraints else 0):
            with suppress(TypeMismatch):
                return self._codecs.of(declared.text).convert(value, WITHIN)
            if declared.name in ("List", "Map"):
                value = self._collection(rng, declared, window, depth)
            elif self._types.options(declared.name).is_file:
                value = {**value, "content": b"", **constrained_file(declared)}
            else:
                value = constrained_scalar(rng, declared)
        return value

    def _unconstrained(self, rng: Random, declared: TypeName, window: int, depth: int) -> Value:
        name, types = declared.name, self._types
        if record := form_record(self._codecs.of(name)):
            value = self._draw(rng, TypeName(record.name, optional=True), window, depth)
            return submitted_form(record, Form()) if value is None else filled_form(record, value)
        if name in types.records and depth <= _DEEPEST:
            return self._fields(rng, types.records[name], window, depth)
        if name in ("List", "Set", "Map"):
            return self._collection(rng, declared, window, depth)
        if name in types.sums and depth <= _DEEPEST:
            variants = types.sums[name].variants
            one = rng.choice(
                [v for v in variants if depth < _NESTING or not self._recurs(name, v)] or variants
            )
            empty = Variant(name, one.name, () if one.is_tuple else None)
            return empty.with_payload(self._fields(rng, one, window, depth))
        if name in types.formats:
            return self._formatted(rng, name, window)
        if name == "Request":
            user = rng.choice(WORDS)
            return request_value(HTTP, {"user": user, "claims": self.claims_of(user)})
        return self._scalar(rng, name, window)

    def _recurs(self, name: str, variant: StoredRecord) -> bool:
        parts = (*self._types.reachable(field.declared) for field in variant.fields)
        return any(one.name == name for one in parts)

    def _fields(self, rng: Random, record: StoredRecord, window: int, depth: int) -> Value:
        present = (one for one in record.fields if not record.partial or rng.random() > _MISSING)
        return {one.name: self._draw(rng, one.declared, window, depth + 1) for one in present}

    def _collection(self, rng: Random, declared: TypeName, window: int, depth: int) -> Value:
        item, is_map = declared.item if declared.args else TypeName("Int"), declared.name == "Map"
        size = int(dict(declared.constraints).get("min_length", 0))
        size += rng.randrange(3 if is_map else 4) if depth < _NESTING else 0
        if not is_map:
            return [self._draw(rng, item, window, depth + 1) for _ in range(size)]
        if self._types.checks_keys(declared.key):
            keys = [text(self._draw(rng, declared.key, window, depth)) for _ in range(size)]
        else:
            keys = rng.sample([*WORDS, *map(str, range(size - len(WORDS)))], size)
        return {key: self._draw(rng, item, window, depth + 1) for key in keys}

    def _formatted(self, rng: Random, name: str, window: int) -> Value:
        known = [one for one in self._pool.values if FORMATS[name].canonical(str(one)) == one]
        if known and rng.random() < _REUSE:
            return rng.choice(known)
        if name == "UUID":
            return str(UUID(int=window * len(WORDS) + rng.randrange(len(WORDS)), version=4))
        return rng.choice(SCALARS[name].samples)

    def _scalar(self, rng: Random, base: str, window: int) -> Value:
        known: Sequence[Value] = self._pool.values
        match base:
            case "Bytes":
                return rng.choice(WORDS).encode()
            case "Int" | "BigInt":
                ids = [value for value in known if value.__class__ is int]
                if ids and rng.random() < _REUSE:
                    return rng.choice(ids)
                return rng.choice((0, 1, 2, 3, 5, 10, 100, -1, rng.randrange(1000)))
            case "Float":
                return rng.choice((0.0, 0.5, 1.0, 2.5, -1.0, rng.random() * 100))
            case "Decimal" if self._types.decimals:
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
