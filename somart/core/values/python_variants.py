"""Enums as Python code receives them: their wire names, with the attributes of a `Variant`."""

from typing import Any

from .value_types import Value, Variant


class PythonVariant:
    """A `str` or `int` that equals both its wire name, `value`, and its `variant`.

    It passes for a `Variant` in `isinstance`, which is what released versions gave to Python.
    """

    variant: Variant
    value: Value

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return Variant

    def __getattr__(self, name: str) -> Any:
        if name not in (*Variant.__slots__, "payload", "with_payload"):
            raise AttributeError(name)
        return getattr(self.variant, name)

    def __eq__(self, other: object) -> bool:
        other = other.variant if isinstance(other, PythonVariant) else other
        return bool((self.variant if type(other) is Variant else self.value) == other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash(self.value)

    def __repr__(self) -> str:
        return repr(self.variant)

    __str__ = __repr__

    def __reduce_ex__(self, _protocol: object) -> tuple[Any, ...]:
        return python_variant, (self.variant, self.value)


class _StringVariant(PythonVariant, str):
    pass


class _IntVariant(PythonVariant, int):
    pass


def python_variant(variant: Variant, wire: str | int) -> PythonVariant:
    """Return a variant without fields for Python, given its wire name."""
    member = _StringVariant(wire) if isinstance(wire, str) else _IntVariant(wire)
    member.variant, member.value = variant, wire
    return member
