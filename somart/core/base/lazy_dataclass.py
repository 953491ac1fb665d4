"""Frozen dataclasses that are cheap to define and to test for.

`@dataclass` compiles several methods for each class, which for all AST node classes takes longer
than checking a program. Here one base class provides generic methods, and a constructor is compiled
for the first instance. `dataclasses.fields` and `replace` work as usual. A class that needs
`__post_init__`, or whose instances are compared or hashed in each call, remains a `@dataclass`.

The classes have no slots, which would need a metaclass. That triples the time of a failing
`isinstance` or class pattern, the commonest operation of the compiler.
"""

from collections.abc import Callable
from dataclasses import MISSING, Field, FrozenInstanceError, field, make_dataclass
from functools import cache
from typing import Any, ClassVar, Self, dataclass_transform

from .generated_modules import generated_function


class _LazyFields:
    """A descriptor that computes `__dataclass_fields__` on first access."""

    def __get__(self, _instance: object, owner: type[Frozen]) -> dict[str, Field[Any]]:
        return _dataclass_fields(owner)


@cache
def _dataclass_fields(cls: type[Frozen]) -> dict[str, Field[Any]]:
    shape = [(name, kind, cls.defaults[name]) for name, kind in cls.kinds.items()]
    without_methods: dict[str, Any] = dict.fromkeys(("init", "eq", "repr"), False)
    made: Any = make_dataclass(cls.__name__, shape, namespace={"__doc__": "."}, **without_methods)
    fields: dict[str, Field[Any]] = made.__dataclass_fields__
    return fields


def _constructor(cls: type[Frozen]) -> Callable[..., None]:
    """Compile the `__init__` of a class."""
    names: dict[str, Any] = {"_set": object.__setattr__}
    body = ""
    for name, declared in cls.defaults.items():
        if declared.default_factory is not MISSING:
            names[f"_default_{name}"] = MISSING
            names[f"_new_{name}"] = declared.default_factory
            body += f"\n    if {name} is _default_{name}: {name} = _new_{name}()"
        elif declared.default is not MISSING:
            names[f"_default_{name}"] = declared.default
        body += f"\n    _set(self, {name!r}, {name})"
    keywords = [name for name in cls.kinds if name not in cls.positional]
    params = ["self", *cls.positional, *(["*", *keywords] if keywords else [])]
    listed = ", ".join(f"{x}=_default_{x}" if f"_default_{x}" in names else x for x in params)
    constructor = generated_function(f"def __init__({listed}):{body or ' pass'}", "__init__", names)
    constructor.__qualname__ = f"{cls.__qualname__}.__init__"  # for errors about its arguments
    return constructor


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
class Frozen(metaclass=type):  # noqa: UP050 (or mypy takes the classes to be unhashable)
    """The base of frozen classes. Instances are equal if their class and fields are equal.

    `kinds` maps each field to its annotation, inherited fields first. It and the other tables are
    meant for this module and for AST traversal.
    """

    kinds: ClassVar[dict[str, object]] = {}
    defaults: ClassVar[dict[str, Field[Any]]] = {}
    compared: ClassVar[tuple[str, ...]] = ()
    in_repr: ClassVar[tuple[str, ...]] = ()
    positional: ClassVar[tuple[str, ...]] = ()  # the fields that are not keyword-only

    __dataclass_fields__ = _LazyFields()

    def __init_subclass__(cls) -> None:
        own = dict(cls.__annotations__)
        if taken := Frozen.__annotations__.keys() & (own.keys() | vars(cls).keys()):
            raise TypeError(
                f"{cls.__name__} cannot have members of these names: {', '.join(taken)}"
            )
        cls.kinds, cls.defaults = cls.kinds | own, dict(cls.defaults)
        for name in own:
            value = vars(cls).get(name, MISSING)
            cls.defaults[name] = value if isinstance(value, Field) else field(default=value)
            if isinstance(value, Field):
                delattr(cls, name)
        cls.compared = tuple(name for name, one in cls.defaults.items() if one.compare)
        cls.in_repr = tuple(name for name, one in cls.defaults.items() if one.repr)
        cls.positional = tuple(
            name for name, one in cls.defaults.items() if one.kw_only is not True
        )

        def construct_first(self: Frozen, /, *args: Any, **keywords: Any) -> None:
            constructor = cls.__init__ = _constructor(cls)  # type: ignore[method-assign]
            constructor(self, *args, **keywords)

        cls.__init__ = construct_first  # type: ignore[assignment]
        cls.__match_args__ = cls.positional  # type: ignore[misc, attr-defined]

    def __replace__(self, /, **changes: Any) -> Self:
        """Serve `copy.replace`, which takes a third of the time of `dataclasses.replace`."""
        return type(self)(**{name: getattr(self, name) for name in self.kinds} | changes)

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
