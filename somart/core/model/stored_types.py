"""A program's record and sum types, with the names under which their values are stored."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from functools import cache
from typing import Any, NamedTuple

from ..base.lazy_dataclass import Frozen
from ..values.scalars import JSON_NATIVE, SPELLINGS, Scalar
lazy from .catalogues import Catalogue, Template

_STRING = r'"(?:[^"\\]|\\.)*"'
_WORD = re.compile(rf'[A-Za-z_][\w.]*|[<>(),?]|\[(?:{_STRING}|[^\]"])*\]')
_CONSTRAINT = re.compile(rf"(\w+)(?:\(({_STRING}|[^)]*)\))?")
_NAME_PART = re.compile(r"[A-Z]{2,}(?![a-z])|[A-Z]?[^A-Z_]+|[A-Z]")
_CLOSERS = {"<": ">", "(": ")"}

EDITION = "2028"
"""The edition of the language, with which a schema is stored. Older data may have another."""
NEWEST_FIELDS = "#newest"
"""The key, in the table of added fields, of the list of those that the newest version has."""
RECORD_MARK = "_type"
"""The key with which rows from before edition 2028 name the type of a record."""
REMOVED = "#removed"
"""Ends the stored name of a removed state in a step, if a renamed state is now called so."""
IN_VALUES = "#values"
"""Follows a table's name in `StorageFacts.id_sources` if its values have the ids."""
SUBMISSION = "raw_submission"
"""The member of a form that `bind_form` reads. It may have secrets, so it is never sent."""
HIDDEN = "hidden"
"""The member of a form that has the name and the value of each of its hidden inputs."""
WHOLE_KEY = -1
"""Stands for a whole key among the positions of a tuple key's parts."""
NORMALIZERS: dict[str, tuple[str, Callable[[str], str]]] = {
    "lowercase": ("in lower case", str.lower),
    "uppercase": ("in upper case", str.upper),
    "trim": ("without spaces around it", str.strip),
}
"""The builtins by which handlers give a String one spelling, each with its result in words."""
MAX_SUBFORM_DEPTH = 4
"""How deeply a Map or a variant may nest other values, and still have controls in a form."""

Constraint = tuple[str, str]
"""A name such as `max_length`, and its argument as JSON, if it has one."""

Encoded = tuple[str, str]
"""A value as `storage.value_codec.encode` returns it."""


class TypeName(NamedTuple):
    """A parsed type. A tuple, which only keys have, is nameless. `str` omits the constraints."""

    name: str
    args: tuple[TypeName, ...] = ()
    optional: bool = False
    constraints: tuple[Constraint, ...] = ()

    def __str__(self) -> str:
        inside = ", ".join(map(str, self.args))
        whole = f"{self.name}<{inside}>" if self.args else self.name
        text = whole if self.name else f"({inside})"
        return f"{text}?" if self.optional else text

    @property
    def text(self) -> str:
        """The type with its constraints, as `parse_type` reads it."""
        plain = str(self._replace(args=tuple(TypeName(one.text) for one in self.args)))
        listed = ", ".join(f"{name}({arg})" if arg else name for name, arg in self.constraints)
        return f"{plain} [{listed}]" if listed else plain

    @property
    def key(self) -> TypeName:
        """The type of the keys of a Map."""
        return self.args[0] if self.args[1:] else TypeName("String")

    @property
    def item(self) -> TypeName:
        """The type of the values in a collection."""
        return self.args[-1] if self.args else ANY

    @property
    def row(self) -> TypeName:
        """The type of the values in a slot of this type."""
        return self.item if self.args or self.name in ("List", "Map") else self

    @property
    def holds_strings(self) -> bool:
        """Whether `get` on a slot of this type returns a String without parsing it as JSON."""
        return self.item.holds_strings if self.args[1:] else self.name == "String"


ANY = TypeName("Any")


@cache
def parse_type(text: str) -> TypeName:
    """Parse a type such as `Map<(Int, Int), Stock?>`. An empty string is `Any`."""
    return _parse(_WORD.findall(text)) if text else ANY


def without_constraints(text: str) -> str:
    """Return a type as versions without constraints read it."""
    return str(parse_type(text)) if "[" in text else text


@cache
def in_words(name: str) -> str:
    """Return the default label of a field or a variant: `list_cost` gives "List cost"."""
    parts = _NAME_PART.findall(name)
    words = " ".join(part if part[1:].isupper() else part.lower() for part in parts)
    return words[:1].upper() + words[1:]


def _parse(words: list[str]) -> TypeName:
    name, args = "" if words[0] == "(" else words.pop(0), []
    if words and (closer := _CLOSERS.get(words[0])):
        while words.pop(0) != closer:
            args.append(_parse(words))
    optional = words[:1] == ["?"]
    del words[:optional]
    listed = words.pop(0) if words and words[0][0] == "[" else ""
    return TypeName(name, tuple(args), optional, tuple(_CONSTRAINT.findall(listed)))


class StoredField(Frozen):
    """A field of a record or variant. Those of a tuple variant are named by their positions."""

    name: str
    stored: str
    type: str
    default: Encoded | None = None
    constrained: str = ""
    """The type with its constraints, if it has any."""

    @property
    def declared(self) -> TypeName:
        """The parsed type, with its constraints."""
        return parse_type(self.constrained or self.type)

    @property
    def may_be_missing(self) -> bool:
        """Whether a stored row can be read without it."""
        return self.default is not None or self.declared.optional


class StoredRecord(Frozen):
    """A record type, which is `partial` if it is a patch, or one variant of a sum type."""

    name: str
    stored: str
    fields: tuple[StoredField, ...] = ()
    partial: bool = False
    wire: str | None = None

    @property
    def wire_name(self) -> str:
        """A variant's name outside the program."""
        return self.name if self.wire is None else self.wire

    @property
    def is_tuple(self) -> bool:
        """Whether a variant's fields have no names."""
        return bool(self.fields) and self.fields[0].name.isdecimal()


class StoredSum(Frozen):
    """A sum type."""

    stored: str
    variants: tuple[StoredRecord, ...]

    @property
    def by_string(self) -> dict[str, StoredRecord]:
        """The variants without fields, by each String that stands for one in stored data."""
        plain = [one for one in self.variants if not one.fields]
        found = {name: one for one in plain for name in (one.name, one.wire_name)}
        return found | {one.stored: one for one in plain}


class WireOptions(Frozen):
    """How a record, a variant or a sum type appears outside the program. Rows do not depend on it.

    * `names`: the wire names of the fields that have one.
    * `omitted`: the fields that are not sent if they are `()`.
    * `ignores_unknown`: whether input may have undeclared fields.
    * `is_file`: whether the record is the built-in `File`.
    * `is_streamed`: whether the `content` of a `File` may be stored in chunks.
    * `is_form`: whether the record is a `Form<T>`.
    * `not_secret`: the fields that a form shows, whatever their names.
    * `tag`: the field that names the variant of a sum type.
    * `is_numeric`: whether the wire names of the variants are Ints.
    * `other`: the variant that stands for every unknown wire name.
    """

    names: Mapping[str, str] = field(default_factory=dict)
    omitted: tuple[str, ...] = ()
    ignores_unknown: bool = False
    is_file: bool = False
    tag: str = ""
    is_numeric: bool = False
    other: str = ""
    is_streamed: bool = False
    is_form: bool = False
    not_secret: tuple[str, ...] = ()


NO_OPTIONS = WireOptions()


class StoredTypes(Frozen):
    """The types that a program declares, by name. See `ProgramSpec` and `StorageFacts`.

    A running program's are `strict`. Those of a stored schema are not if its program had an older
    edition: keys and values were stored unconverted, and an untyped slot parsed Strings of JSON.
    The `unchecked_sums` of such a schema were only documentation.

    `labels`, `helps`, `groups`, `multiline`, `currencies` and `currency_fields` describe members
    on a page, by `Type.member`, and the `catalogues` translate them, by language tag.
    `typed_messages` have the types of their placeholders. No schema stores these.
    """

    records: Mapping[str, StoredRecord] = field(default_factory=dict)
    sums: Mapping[str, StoredSum] = field(default_factory=dict)
    decimals: bool = False
    formats: tuple[str, ...] = ()
    strict: bool = False
    unchecked_sums: tuple[str, ...] = ()
    wire: Mapping[str, WireOptions] | None = None
    labels: Mapping[str, str] = field(default_factory=dict, compare=False)
    helps: Mapping[str, str] = field(default_factory=dict, compare=False)
    groups: Mapping[str, str] = field(default_factory=dict, compare=False)
    multiline: tuple[str, ...] = field(default=(), compare=False)
    currencies: Mapping[str, str] = field(default_factory=dict, compare=False)
    currency_fields: Mapping[str, str] = field(default_factory=dict, compare=False)
    catalogues: Mapping[str, Catalogue] = field(default_factory=dict, compare=False)
    typed_messages: Sequence[tuple[Template, Mapping[str, Any]]] = field(default=(), compare=False)

    @property
    def streams_files(self) -> bool:
        return any(options.is_streamed for options in (self.wire or {}).values())

    def without_translations(self) -> StoredTypes:
        """Return the types in a form that can be encoded as JSON."""
        return replace(self, catalogues={}, typed_messages=())

    def label(self, owner: str, member: str) -> str:
        """Return the name of a field or a variant on a page."""
        return self.labels.get(f"{owner}.{member}") or in_words(member)

    def has_file(self, declared: TypeName) -> bool:
        """Return whether a value of a type may contain a `File`."""
        return any(self.options(part.name).is_file for part in self.reachable(declared))

    def options(self, name: str) -> WireOptions:
        """Return the wire options of a type, or of a variant that is named as `Type.Variant`."""
        return (self.wire or {}).get(name, NO_OPTIONS)

    def keeps_strings(self, row: TypeName) -> bool:
        """Return whether a row of a type is read unchanged if it is a String that contains JSON."""
        return row.name == "String" or (row.name == "Any" and self.strict)

    def parts(self, name: str) -> tuple[StoredRecord, ...]:
        """Return the record or the variants that a name declares."""
        record = (self.records[name],) if name in self.records else ()
        return record + (self.sums[name].variants if name in self.sums else ())

    def reachable(self, declared: TypeName) -> Iterator[TypeName]:
        """Yield a type and each type that occurs in it, at any depth."""
        pending, seen = [declared], set()
        while pending:
            if (one := pending.pop()) not in seen:
                seen.add(one)
                yield one
                pending += one.args
                pending += [each.declared for part in self.parts(one.name) for each in part.fields]

    def constraints_in(self, declared: TypeName) -> list[str]:
        """Return a type and its fields with their constraints, or nothing if it has none."""
        inside = list(self.reachable(declared))
        parts = (*self.parts(one.name) for one in inside)
        fields = (
            f"{x.stored}.{one.stored}: {one.declared.text}" for x in parts for one in x.fields
        )
        return [declared.text, *sorted(fields)] if any(one.constraints for one in inside) else []

    def scalar(self, declared: TypeName) -> Scalar | None:
        """Return the scalar that a type names. A program may predate the newer names."""
        name, scalar = declared.name, SPELLINGS.get(declared.name)
        if scalar is None or name in JSON_NATIVE:
            return scalar
        if name in self.records or self.is_enum(name):
            return None
        if name == "Decimal":
            return scalar if self.decimals or declared.constraints else None
        return scalar if scalar.format is None or name in self.formats else None

    def is_enum(self, name: str) -> bool:
        """Return whether a name is a sum type whose values are validated."""
        return name in self.sums and name not in self.unchecked_sums

    def checks_keys(self, key: TypeName) -> bool:
        """Return whether a Map with this key type rejects some Strings as keys."""
        is_typed = key.name in ("Int", "BigInt", *self.formats) or self.is_enum(key.name)
        return bool(key.constraints) or (self.strict and is_typed)

    def is_translated(self, declared: TypeName, reads: bool = True) -> bool:
        """Return whether a type involves a former name or, for `reads`, a default."""
        for one in self.reachable(declared):
            parts = self.parts(one.name)
            fields = [*part.fields for part in parts]
            if (
                (one.name in self.sums and self.sums[one.name].stored != one.name)
                or any(part.stored != part.name for part in parts)
                or any(each.stored != each.name or (reads and each.default) for each in fields)
            ):
                return True
        return False

    def has_older_forms(self, declared: TypeName) -> bool:
        """Return whether `Normalizer` may change a value of a type."""
        return any(
            self.is_enum(one.name)
            or (self.decimals and one.name == "Decimal")
            or one.name == "Float"
            or one.name in self.records
            for one in self.reachable(declared)
        )
