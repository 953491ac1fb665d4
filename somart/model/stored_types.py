"""A program's record and sum types, with the names under which their values are stored."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import NamedTuple

_WORD = re.compile(r"[A-Za-z_][\w.]*|[<>(),?]")
_CLOSERS = {"<": ">", "(": ")"}

Encoded = tuple[str, str]
"""A value as `storage.value_codec.encode` returns it."""


class TypeName(NamedTuple):
    """A parsed type. A tuple, which only keys have, is nameless."""

    name: str
    args: tuple[TypeName, ...] = ()
    optional: bool = False

    def __str__(self) -> str:
        inside = ", ".join(map(str, self.args))
        whole = f"{self.name}<{inside}>" if self.args else self.name
        return (whole if self.name else f"({inside})") + "?" * self.optional

    @property
    def item(self) -> TypeName:
        """The type of the values in a collection."""
        return self.args[-1] if self.args else ANY

    @property
    def row(self) -> TypeName:
        """The type of the values in a slot of this type."""
        return self.item if self.args or self.name in ("List", "Map") else self


ANY = TypeName("Any")


@cache
def parse_type(text: str) -> TypeName:
    """Parse a type such as `Map<(Int, Int), Stock?>`. An empty string is `Any`."""
    return _parse(_WORD.findall(text)) if text else ANY


def _parse(words: list[str]) -> TypeName:
    name, args = "" if words[0] == "(" else words.pop(0), []
    if words and (closer := _CLOSERS.get(words[0])):
        while words.pop(0) != closer:
            args.append(_parse(words))
    optional = words[:1] == ["?"]
    del words[:optional]
    return TypeName(name, tuple(args), optional)


@dataclass(frozen=True)
class StoredField:
    """A field of a record or variant. Those of a tuple variant are named by their positions."""

    name: str
    stored: str
    type: str
    default: Encoded | None = None


@dataclass(frozen=True)
class StoredRecord:
    """A record type, or one variant of a sum type."""

    name: str
    stored: str
    fields: tuple[StoredField, ...] = ()


@dataclass(frozen=True)
class StoredSum:
    """A sum type."""

    stored: str
    variants: tuple[StoredRecord, ...]


@dataclass(frozen=True)
class StoredTypes:
    """The types that a program declares, by name. See `ProgramSpec` for `decimals`."""

    records: Mapping[str, StoredRecord] = field(default_factory=dict)
    sums: Mapping[str, StoredSum] = field(default_factory=dict)
    decimals: bool = False

    def is_translated(self, declared: TypeName) -> bool:
        """Return whether a value of a type may be stored otherwise than the program sees it."""
        pending, seen = [declared], set()
        while pending:
            one = pending.pop()
            if one in seen:
                continue
            seen.add(one)
            parts = [self.records[one.name]] if one.name in self.records else []
            if (found := self.sums.get(one.name)) is not None:
                if found.stored != one.name:
                    return True
                parts += found.variants
            fields = [member for part in parts for member in part.fields]
            if any(part.stored != part.name for part in parts) or any(
                member.stored != member.name or member.default for member in fields
            ):
                return True
            pending += [*one.args, *(parse_type(member.type) for member in fields)]
        return False
