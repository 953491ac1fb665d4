"""Frozen dataclasses that are cheap to define.

`@dataclass` compiles several methods for each class, which for all AST node classes takes longer
than checking a program. Here one base class provides generic methods, and a constructor is compiled
only for a class that gets many instances. `dataclasses.fields` and `replace` work as usual.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import MISSING, Field, FrozenInstanceError, field, make_dataclass
from itertools import count
from typing import Any, dataclass_transform

Setter = Callable[[Any, Any], None]

_MANY = 500
"""The number of generic constructor calls that cost as much as compiling a constructor."""


class _LazyFields:
    """A descriptor that computes `__dataclass_fields__` on first access."""

    def __get__(self, _instance: object, owner: FrozenType) -> dict[str, Field[Any]]:
        known = owner.made_fields
        if known is None:
            known = owner.made_fields = _as_dataclass(owner).__dataclass_fields__
        return known


def _as_dataclass(cls: FrozenType) -> Any:
    """Return a frozen dataclass with the same fields, whose constructor also works for `cls`."""
    shape = [(name, kind, cls.defaults[name]) for name, kind in cls.kinds.items()]
    return make_dataclass(cls.__name__, shape, frozen=True, eq=False, repr=False)


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
class FrozenType(type):
    """The metaclass of frozen classes.

    `kinds` maps each field to its annotation, inherited fields first. It and the other tables are
    meant for this module and for AST traversal.
    """

    kinds: dict[str, str]
    defaults: dict[str, Field[Any]]
    compared: tuple[str, ...]
    in_repr: tuple[str, ...]
    made_fields: dict[str, Field[Any]] | None
    positional: tuple[str, ...]  # the fields that are not keyword-only
    setters: tuple[Setter, ...]
    instances: Iterator[int]  # counts calls of the generic constructor

    def __new__(mcs, name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> FrozenType:
        own: dict[str, str] = namespace.get("__annotations__", {})
        if taken := FrozenType.__annotations__.keys() & (own.keys() | namespace.keys()):
            raise TypeError(f"{name} cannot have members of these names: {', '.join(taken)}")
        given = {key: namespace.pop(key, MISSING) for key in own}
        kinds: dict[str, str] = {}
        defaults: dict[str, Field[Any]] = {}
        for base in bases:
            if isinstance(base, FrozenType):
                kinds |= base.kinds
                defaults |= base.defaults
        kinds |= own
        for key, value in given.items():
            defaults[key] = value if isinstance(value, Field) else field(default=value)
        namespace["__slots__"] = (*own, *namespace.get("__slots__", ()))
        namespace["__match_args__"] = tuple(k for k in kinds if defaults[k].kw_only is not True)
        cls = super().__new__(mcs, name, bases, namespace)
        cls.kinds, cls.defaults = kinds, defaults
        cls.compared = tuple(key for key in cls.kinds if cls.defaults[key].compare)
        cls.in_repr = tuple(key for key in cls.kinds if cls.defaults[key].repr)
        cls.made_fields, cls.instances = None, count(1)
        plain: tuple[str, ...] = namespace["__match_args__"]
        cls.positional = plain
        cls.setters = tuple([getattr(cls, key).__set__ for key in plain])
        if plain and next(iter(kinds)) == "span" and len(plain) <= len(_QUICK):
            span: Setter = cls.span.__set__  # type: ignore[attr-defined]
            cls.__init__ = _QUICK[len(plain) - 1](span, *cls.setters)  # type: ignore[misc]
        elif bases and "__init__" not in namespace:  # a base's may be specific to its fields
            cls.__init__ = Frozen.__init__  # type: ignore[misc]
        return cls


class Frozen(metaclass=FrozenType):
    """The base of frozen classes. Instances are equal if their class and fields are equal."""

    __dataclass_fields__ = _LazyFields()

    def __init__(self, *args: Any, **given: Any) -> None:
        """Set the fields from positional and keyword arguments."""
        cls = self.__class__
        for setter, value in zip(cls.setters, args, strict=False):
            setter(self, value)
        self._set_others(len(args), given)
        if next(cls.instances) == _MANY and cls.__init__ is Frozen.__init__:
            cls.__init__ = _as_dataclass(cls).__init__  # type: ignore[method-assign]

    def _set_others(self, number: int, given: dict[str, Any]) -> None:
        """Set the fields after the first `number` positional ones from `given` or their defaults.

        Raise `TypeError` if an argument is missing or unexpected.
        """
        cls = self.__class__
        if number > len(cls.setters):
            raise TypeError(f"{cls.__name__}() got {number} arguments: too many")
        for name in cls.kinds:
            if name in cls.positional[:number]:
                continue
            value = given.pop(name, cls.defaults[name].default)
            if value is MISSING:
                raise TypeError(f"{cls.__name__}() is missing the argument {name!r}")
            getattr(cls, name).__set__(self, value)
        if given:
            raise TypeError(f"{cls.__name__}() got unexpected arguments: {', '.join(given)}")

    def __setstate__(self, state: tuple[None, dict[str, Any]]) -> None:
        """Restore the fields of an instance that another process has sent."""
        for name, value in state[1].items():
            object.__setattr__(self, name, value)

    def __setattr__(self, name: str, value: object) -> None:
        raise FrozenInstanceError(f"cannot assign to field {name!r}")

    def __delattr__(self, name: str) -> None:
        raise FrozenInstanceError(f"cannot delete field {name!r}")

    def __eq__(self, other: object) -> bool:
        cls = self.__class__
        if other.__class__ is not cls:
            return NotImplemented
        for name in cls.compared:  # noqa: SIM110 (a generator would double the depth of the stack)
            if getattr(self, name) != getattr(other, name):
                return False
        return True

    def __hash__(self) -> int:
        return hash(tuple([getattr(self, name) for name in self.__class__.compared]))

    def __repr__(self) -> str:
        shown = [f"{name}={getattr(self, name)!r}" for name in self.__class__.in_repr]
        return f"{self.__class__.__qualname__}({', '.join(shown)})"


# Fast constructors for nodes with up to three fields besides the span, for calls as the parser
# makes them: positional fields and `span` by keyword. Other calls use the generic constructor.


def _with_one(span_: Setter, first: Setter) -> Setter:
    def __init__(self: Any, a: Any = MISSING, /, *, span: Any = MISSING, **given: Any) -> None:
        if a is MISSING or span is MISSING or given:
            return _generic_init(self, (a,), span, given)
        first(self, a)
        return span_(self, span)

    return __init__


def _with_two(span_: Setter, first: Setter, second: Setter) -> Setter:
    def __init__(
        self: Any, a: Any = MISSING, b: Any = MISSING, /, *, span: Any = MISSING, **given: Any
    ) -> None:
        if b is MISSING or span is MISSING or given:
            return _generic_init(self, (a, b), span, given)
        first(self, a)
        second(self, b)
        return span_(self, span)

    return __init__


def _with_three(span_: Setter, first: Setter, second: Setter, third: Setter) -> Setter:
    def __init__(
        self: Any,
        a: Any = MISSING,
        b: Any = MISSING,
        c: Any = MISSING,
        /,
        *,
        span: Any = MISSING,
        **given: Any,
    ) -> None:
        if c is MISSING or span is MISSING or given:
            return _generic_init(self, (a, b, c), span, given)
        first(self, a)
        second(self, b)
        third(self, c)
        return span_(self, span)

    return __init__


def _generic_init(self: Any, args: tuple[Any, ...], span: Any, given: dict[str, Any]) -> None:
    if span is not MISSING:
        given["span"] = span
    Frozen.__init__(self, *[a for a in args if a is not MISSING], **given)


_QUICK = (_with_one, _with_two, _with_three)
