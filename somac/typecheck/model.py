"""The representation of types, and their union."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import replace
from enum import IntEnum
from typing import Literal, NamedTuple

from somart.core.values import scalars

from ..frontend.base.limits import TYPE_SIZE, UNION_MEMBERS
from ..frontend.nodes import TypeRef
from ..frontend.source import Span

Kind = Literal[
    scalars.Primitive,
    "Any",
    "Never",
    "Unit",
    "Lambda",
    "List",
    "Map",
    "Record",
    "Shape",
    "Variant",
    "Union",
    "Variable",
    "Present",
]

NUMBERS = scalars.NUMBERS
SCALARS = scalars.PRIMITIVES
MAPS: tuple[Kind, ...] = ("Map", "Record", "Shape")
LOOKUP = -1
"""The `cause` that a typing rule gives to a lookup. It is then replaced with the node's id."""
_LEVEL = 10  # the size of a List or Map itself, so that `TYPE_SIZE` also bounds the nesting


class Absence(IntEnum):
    """Whether a value may be `()`."""

    NEVER = 0
    UNCHECKED = 1  # it may, but no declaration says so, and it can be used without a test
    CHECKED = 2


class Type(NamedTuple):
    """A type. `kind` is a scalar's name or one of the following.

    * "Any" is the type of undeclared code, and "Never" that of code that gives no value.
    * "List" and "Map" have an `item` type.
    * "Record" and "Variant" are declared types, identified by `name`.
    * "Shape" is a Map with known `fields`. Its `name` is the record that it was derived from.
    * "Union" is any of its `members`.
    * "Variable" is the `T` of a generic handler (see `generics.py`).
    * "Present" stands for a value that is only known not to be `()` (see `flow.py`).
    * "Unit" and "Lambda".

    `declared` says that the type follows from a declaration or a builtin's signature, and not from
    literals alone. `origin` is where a Shape or the value of a field was written. `key_of`
    identifies the slot or Map in which a value is known to be a key, and a `filled` List is
    known to have an item. `cause` identifies the expression that made the type optional, which is
    reported only once. A lookup has one even if its absence is unchecked, until it is tested.

    A String's `name` is its format, such as "Date". An `inexact` Float or Decimal may still be an
    Int at run time. An `omissible` field, as in a patch, may be absent. `key` is the type of a
    Map's keys unless they are Strings. `parts` are the components of a tuple, or the body of a
    successful response. `ref` is the declaration that the type was made from. `owner` is the
    record that gives a field its wire name.
    """

    kind: Kind
    name: str = ""
    item: Type | None = None
    fields: Mapping[str, Type] | None = None
    members: tuple[Type, ...] = ()
    absence: Absence = Absence.NEVER
    declared: bool = False
    origin: Span | None = None
    key_of: Hashable = None
    filled: bool = False
    cause: int = 0
    size: int = 1
    inexact: bool = False
    quotient: bool = False  # whether it is inexact because Ints were divided
    omissible: bool = False
    key: Type | None = None
    key_ref: TypeRef | None = None  # a format, enum or constraint that a Map's keys have passed
    parts: tuple[Type, ...] = ()
    ref: TypeRef | None = None
    owner: str = ""
    caught: bool = False  # whether this is the `error` of a `try`
    stored: bool = False  # whether a workflow has stored this lambda, or this `error`
    has_data_keys: bool = False  # whether this untyped Map was built with computed keys

    @property
    def format(self) -> str:
        """The name of a UUID, Date or DateTime, and otherwise ""."""
        return self.name if self.kind == "String" and self.name != JSON_STRING.name else ""

    @property
    def is_time(self) -> bool:
        return self.format in ("Date", "DateTime")

    @property
    def may_be_int(self) -> bool:
        return self.kind == "Int" or self.inexact

    @property
    def is_response(self) -> bool:
        """Whether this is an HTTP response."""
        built = self.kind == "Map" and self.name == RESPONSE.name
        return built or "_status" in (self.fields or ())

    @property
    def is_error(self) -> bool:
        """Whether this is a Map with an `error`, which `?` propagates."""
        return "error" in (self.fields or ())

    @property
    def is_outcome(self) -> bool:
        """Whether this is the result of a `try`."""
        return (self.fields or {}).get("error", ANY).caught

    @property
    def when_read(self) -> Type:
        """The type of reading a field, which gives `()` if the field is absent."""
        return self._replace(omissible=False).optional() if self.omissible else self

    def only(self, keep: Callable[[Type], bool]) -> Type:
        """Return the type without the members of a union that `keep` rejects."""
        if all(map(keep, self.options)):
            return self
        found = join_all(filter(keep, self.options))
        return found if found is NEVER else found._replace(absence=self.absence, cause=self.cause)

    @property
    def element(self) -> Type:
        """The item type of a List or the value type of a Map, and otherwise `Any`."""
        return ANY if self.item is None else self.item

    @property
    def options(self) -> tuple[Type, ...]:
        """The members of a union, or the type itself."""
        return self.members or (self,)

    @property
    def dynamic(self) -> bool:
        """Whether nothing is known that could be checked."""
        return self.kind in ("Any", "Never")

    @property
    def present(self) -> Type:
        """The type without `()`."""
        if self.kind == "Unit":
            return ANY
        return self._replace(absence=Absence.NEVER, cause=0) if self.absence or self.cause else self

    def optional(self, absence: Absence = Absence.CHECKED) -> Type:
        """Return the type that also contains `()`."""
        if self.kind == "Never":
            return UNIT
        return self if self.absence >= absence else self._replace(absence=absence)

    def __str__(self) -> str:
        mark = "?" if self.absence and self.kind != "Any" else ""
        if self.members:
            text = " | ".join(dict.fromkeys(map(str, self.members)))
            return f"({text})?" if mark else text
        if self.fields is not None:
            shown = ", ".join(f"{name}: {kind}" for name, kind in self.fields.items())
            return f"{{ {shown} }}{mark}" if shown else f"Map{mark}"
        if self.is_response:
            return f"Response<{self.parts[0]}>{mark}" if self.parts else f"Response{mark}"
        if self.parts:
            return f"({', '.join(map(str, self.parts))}){mark}"
        if not self.element.dynamic:
            key = f"{self.key or STRING}, " if self.kind == "Map" else ""
            return f"{self.kind}<{key}{self.item}>{mark}"
        if self.kind in ("Record", "Variant", "Variable") or self.format:
            return self.name + mark
        return "()" if self.kind == "Unit" else self.kind + mark


ANY = Type("Any")
NEVER = Type("Never")
UNIT = Type("Unit")
LAMBDA = Type("Lambda")
INT, FLOAT, DECIMAL, STRING, BOOL, BYTES = (Type(kind, declared=True) for kind in SCALARS)
LIST = Type("List", item=ANY, declared=True)
MAP = Type("Map", item=ANY, declared=True)
RESPONSE = MAP._replace(name="response")
"""An HTTP response, which a handler may return whatever result it declares."""
HEADERS = MAP._replace(ref=TypeRef("Map"))
"""The headers of a message, whose names are lowercase. The identity of `ref` marks them."""
REPLY = MAP._replace(ref=TypeRef("Map"))
"""A response that the program has received, which is marked in the same way."""
REPLY_HEADERS = ANY._replace(name="headers")
"""The headers of a `REPLY`. They are no declared Map, because a failed request has none."""
JSON_STRING = STRING._replace(name="json")
"""A String that may contain JSON, whose fields can be read directly."""


def is_headers(kind: Type) -> bool:
    """Return whether a value has HTTP headers, which are looked up in any case."""
    return kind.ref is HEADERS.ref or (kind.kind, kind.name) == ("Any", REPLY_HEADERS.name)


def response_of(body: Type) -> Type:
    """Return the type of HTTP responses whose body, if they succeed, is a `body`."""
    return RESPONSE._replace(parts=tuple_of([body]).parts, size=list_of(body).size)


def list_of(item: Type) -> Type:
    """Return the type of Lists of `item`."""
    return _collection("List", item)


def map_of(item: Type) -> Type:
    """Return the type of Maps with any keys and values of type `item`."""
    return _collection("Map", item)


def tuple_of(parts: Iterable[Type]) -> Type:
    """Return the type of Lists with exactly these components."""
    listed = tuple(parts)
    item, size = join_all(listed), _LEVEL + sum(part.size for part in listed)
    if size > TYPE_SIZE:
        return LIST
    mixed = item.members or item.inexact
    return list_of(ANY if mixed else item)._replace(parts=listed, filled=True, size=size)


def detached(kind: Type) -> Type:
    """Return a type without what refers to the body in which it was inferred."""
    return kind._replace(
        name="" if kind.kind == "Lambda" else kind.name,
        item=kind.item and detached(kind.item),
        fields=kind.fields and {name: detached(field) for name, field in kind.fields.items()},
        members=tuple(map(detached, kind.members)),
        parts=tuple(map(detached, kind.parts)),
        origin=None,
        key_of=None,
        cause=0,
    )


def _collection(kind: Kind, item: Type) -> Type:
    if item.size >= TYPE_SIZE:
        item = ANY
    return Type(kind, item=item, declared=item.declared, size=item.size + _LEVEL)


def shape(fields: Mapping[str, Type], origin: Span | None = None, name: str = "") -> Type:
    """Return the type of Maps with exactly these fields."""
    size = _LEVEL + sum(field.size for field in fields.values())
    if size > TYPE_SIZE:
        return MAP
    declared = bool(name) or any(field.declared for field in fields.values())
    return Type("Shape", name, fields=fields, declared=declared, origin=origin, size=size)


def join_all(types: Iterable[Type]) -> Type:
    """Return the type of a value that has one of `types`."""
    found = NEVER
    for one in types:
        found = join(found, one)
    return found


def join(a: Type, b: Type) -> Type:
    """Return the type of a value that is an `a` or a `b`. It equals `a` if `b` adds nothing."""
    if a is b or b.kind == "Never":
        return a
    if a.kind == "Never":
        return b
    if "Unit" in (a.kind, b.kind):
        other = b if a.kind == "Unit" else a
        if other.kind == "Unit":
            return a
        return other.optional(Absence.CHECKED if is_specific(other) else Absence.UNCHECKED)
    if "Any" in (a.kind, b.kind):
        return ANY
    members = [member.present for member in a.options]
    for new in b.options:
        _add_member(members, new.present)
    cause = (b.cause if b.absence > a.absence else a.cause) or a.cause or b.cause
    return _union(members)._replace(absence=max(a.absence, b.absence), cause=cause)


def is_specific(kind: Type) -> bool:
    """Return whether a type is declared and says more than that the value is a Map or a List."""
    if kind.members:
        return all(map(is_specific, kind.members))
    if kind.kind == "Shape":
        return bool(kind.name)
    return kind.declared and not (kind.item is not None and kind.item.dynamic)


def has_untyped_part(kind: Type) -> bool:
    """Return whether a type has `Any` in it, other than inside a record or a response."""
    if not (kind.item or kind.fields or kind.members):
        return kind.kind == "Any"
    return not kind.is_response and any(map(has_untyped_part, inner_types(kind)))


def inner_types(kind: Type) -> Iterable[Type]:
    """Return the types that a type is made of. A record only has a name."""
    return kind.parts or filter(None, (kind.item, *kind.members, *(kind.fields or {}).values()))


def _add_member(members: list[Type], new: Type) -> None:
    for at, member in enumerate(members):
        merged = _merge(member, new)
        if merged is not None:
            members[at] = merged
            return
    members.append(new)


def _union(members: list[Type]) -> Type:
    if len(members) == 1:
        return members[0]
    size = sum(member.size for member in members)
    if len(members) > UNION_MEMBERS or size > TYPE_SIZE:
        return ANY
    declared = any(member.declared for member in members)
    return Type("Union", members=tuple(members), declared=declared, size=size)


def _merge(a: Type, b: Type) -> Type | None:
    """Return one type that covers both, or None if that takes a union."""
    declared = a.declared or b.declared
    if a.kind != b.kind:
        if (a.key and b.fields == {}) or (b.key and a.fields == {}):  # `{}` has no keys of any type
            return a if a.key else b
        if "Int" in (a.kind, b.kind) and a.kind in NUMBERS and b.kind in NUMBERS:
            return (b if a.kind == "Int" else a)._replace(declared=declared, inexact=True)
        return None
    if a.fields is not None and b.fields is not None:
        if a.fields.keys() != b.fields.keys():
            return None
        fields = {name: _join_field(field, b.fields[name]) for name, field in a.fields.items()}
        return shape(fields, a.origin, a.name if a.name == b.name else "")
    key_of = a.key_of if a.key_of == b.key_of else None
    stored = a.stored or b.stored
    if a.kind == "String":
        name = (a.name or b.name) if a.format == b.format else ""
        return a._replace(declared=declared, name=name, key_of=key_of, stored=stored)
    if a.name != b.name or a.key != b.key:
        return None
    if a.item is not None:
        found, filled = _collection(a.kind, join(a.item, b.element)), a.filled and b.filled
        is_marked = a.ref is HEADERS.ref or a.ref is REPLY.ref
        return found._replace(
            declared=declared,
            name=a.name,
            filled=filled,
            key_of=key_of,
            key=a.key,
            key_ref=a.key_ref if a.key_ref == b.key_ref else None,
            has_data_keys=a.has_data_keys and b.has_data_keys,
            parts=_join_parts(a, b),
            ref=None if is_marked and a.ref is not b.ref else a.ref,
            size=max(found.size, a.size, b.size),
        )
    if a.kind == "Decimal" and a.ref and b.ref and a.ref.notes != b.ref.notes:
        a = a._replace(ref=replace(a.ref, notes=()))  # their currencies may differ
    return a._replace(
        declared=declared,
        inexact=a.inexact or b.inexact,
        quotient=a.quotient or b.quotient,
        key_of=key_of,
        stored=stored,
    )


def _join_parts(a: Type, b: Type) -> tuple[Type, ...]:
    if len(a.parts) == len(b.parts):
        return tuple(map(join, a.parts, b.parts))
    return (a.parts or b.parts) if a.is_response else ()


def _join_field(a: Type, b: Type) -> Type:
    return join(a, b)._replace(
        origin=a.origin or b.origin, omissible=a.omissible or b.omissible, owner=a.owner or b.owner
    )


FAILURE_PROPERTIES = {"status": INT, "reason": ANY, "message": STRING, "field": STRING.optional()}
"""What the result of a `try` has besides its entries `value` and `error`."""
