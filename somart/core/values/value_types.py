"""The value types that have no Python equivalent, and the names of all types."""

from collections.abc import Callable
from decimal import Decimal
from hashlib import sha256
from typing import Any

from ..base.pacing import Pace
from ..errors import UnreadFile
from .string_format import Printable, text

Value = Any
"""A Soma value: int, float, Decimal, str, bytes, bool, None, list, dict with str keys, Lambda or
Variant.
"""


MARKUP_TYPE = "text/html"
"""The type name of the variants that hold markup (`markup.py`)."""
FILE_TYPE = "application/x-soma-file"
"""The type name of the variants that refer to a streamed file (`file_references.py`)."""


class Lambda(Printable):
    """A lambda `param => body`. `fn` takes the argument and returns the value or an awaitable.

    If it is `batched`, it has no effects, and if it is `rehearsed`, none that a rollback leaves.
    `keys` is its key method, if any, followed by the first arguments of that. See `batching.py`,
    `rehearsal.py` and `read_ahead.py` in `txn`.
    """

    __slots__ = ("batched", "fn", "keys", "param", "rehearsed")

    def __init__(
        self,
        param: str,
        fn: Callable[[Value], Value],
        batched: bool = False,
        keys: Value = (),
        rehearsed: bool = False,
    ) -> None:
        self.param = param
        self.fn = fn
        self.batched = batched
        self.keys = keys
        self.rehearsed = rehearsed

    def __call__(self, argument: Value) -> Value:
        return self.fn(argument)

    def printed(self, paced: Pace = iter) -> str:
        return f"<lambda({self.param})>"


class Variant(Printable):
    """A value of a sum type: a tuple variant has `items`, a struct `fields`, and a unit neither.

    Equality follows the language: the same type, the same variant and strictly equal payloads.
    """

    __slots__ = ("fields", "items", "name", "type_name")

    def __init__(
        self,
        type_name: str,
        name: str,
        items: tuple[Value, ...] | None = None,
        fields: dict[str, Value] | None = None,
    ) -> None:
        self.type_name = type_name
        self.name = name
        self.items = items
        self.fields = fields

    @property
    def payload(self) -> dict[str, Value]:
        """The fields by name. Those of a tuple variant are named by their positions."""
        return self.fields or {str(at): item for at, item in enumerate(self.items or ())}

    def with_payload(self, payload: dict[str, Value]) -> Variant:
        """Return this variant with other values in its fields."""
        if self.items is not None:
            return Variant(self.type_name, self.name, tuple(payload.values()))
        return Variant(self.type_name, self.name, None, payload) if payload else self

    def __eq__(self, other: object) -> bool:
        if type(other) is Variant:
            return equals_strictly(self, other)
        return is_same_content(self, other) or NotImplemented

    def __hash__(self) -> int:
        return hash((self.type_name, self.name))

    def __repr__(self) -> str:
        try:
            return self.printed()
        except UnreadFile:
            return f"{self.name}{self.payload!r}"

    def printed(self, paced: Pace = iter) -> str:
        """Raise UnreadFile for a reference, which must never pass for the content of its file."""
        if self.items is not None:
            if self.type_name == MARKUP_TYPE:
                return str(self.items[0])
            if self.type_name == FILE_TYPE:
                raise UnreadFile
            return f"{self.name}({', '.join([text(item, paced) for item in self.items])})"
        if self.fields is not None:
            fields = [f"{name}: {text(value, paced)}" for name, value in self.fields.items()]
            return f"{self.name} {{ {',  '.join(fields)} }}"
        return self.name


def equals_strictly(a: Value, b: Value, paced: Pace = iter) -> bool:
    """Compare variant payloads: like `equal`, but without mixing types (2 differs from 2.0)."""
    if type(a) is not type(b):
        return is_same_content(a, b)
    if type(a) is Variant:
        return (
            a.type_name == b.type_name
            and a.name == b.name
            and (_same_payload(a.items, b.items, paced) or is_same_content(a, b))
            and _same_payload(a.fields, b.fields, paced)
        )
    if type(a) is list:
        return _same_payload(a, b, paced)
    if type(a) is dict:
        return _same_payload(a, b, paced)
    return bool(a == b)


def is_content(value: Value) -> bool:
    """Return whether a value is Bytes, in memory or as the reference to a streamed file."""
    return type(value) is bytes or (type(value) is Variant and value.type_name == FILE_TYPE)


def is_same_content(a: Value, b: Value) -> bool:
    """Return whether two values are equal Bytes, judging a streamed file by its SHA-256."""
    return is_content(a) and is_content(b) and _digest(a) == _digest(b)


def _digest(content: Value) -> str:
    return sha256(content).hexdigest() if type(content) is bytes else str(content.items[2])


def _same_payload(a: Value, b: Value, paced: Pace) -> bool:
    if a is None or b is None:
        return a is b
    if len(a) != len(b):
        return False
    if isinstance(a, dict):
        if a.keys() != b.keys():
            return False
        a, b = a.values(), [b[key] for key in paced(a)]
    for x, y in zip(paced(a), b, strict=True):  # noqa: SIM110
        if not equals_strictly(x, y, paced):
            return False
    return True


_TYPE_NAMES: dict[type, str] = {
    int: "Int",
    float: "Float",
    Decimal: "Decimal",
    str: "String",
    bytes: "Bytes",
    bool: "Bool",
    list: "List",
    dict: "Map",
    Lambda: "Lambda",
    Variant: "Variant",
    type(None): "Unit",
}


def type_name(v: Value) -> str:
    """Return the name of a value's type, as `type_of` reports it."""
    name = _TYPE_NAMES.get(type(v), "Unit")
    if name == "Int" and not -0x8000000000000000 <= v <= 0x7FFFFFFFFFFFFFFF:
        return "BigInt"
    return "Bytes" if name == "Variant" and is_content(v) else name


def operand_type_name(v: Value) -> str:
    """Return the name of a value's type, as operator errors report it."""
    name = type_name(v)
    return {"Lambda": "Function", "Unit": "Null"}.get(name, name)
