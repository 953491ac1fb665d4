"""Prints stored types as the declarations that have the same stored form. No I/O."""

import json
import re
from collections.abc import Callable, Iterable
from decimal import Decimal

from somart.core.model.stored_types import (
    ANY,
    StoredField,
    StoredRecord,
    StoredTypes,
    TypeName,
    WireOptions,
)
from somart.core.storage.default_codec import decode_default
from somart.core.values import Value, Variant

from ..frontend.syntax.printer import number_text, quoted


def string_literal(text: str, special: str = "{}") -> str:
    """Return a literal for a String. Braces are `special` wherever they would interpolate."""
    return re.sub(rf"[\x00-\x1f{special}]", lambda char: f"\\u{ord(char[0]):04x}", quoted(text))


class TypeSource:
    """The source of one version's types, in which a declared type is called by `name`.

    The variants of a type that gets another name begin with `prefix`.
    """

    def __init__(
        self, types: StoredTypes, name: Callable[[str], str], separator: str, prefix: str = ""
    ) -> None:
        self.types = types
        self._name = name
        self._separator = separator
        self._prefix = prefix

    def type(self, declared: TypeName, notes: Iterable[str] = ()) -> str:
        """Return a type with its constraints, and further notes in the same brackets."""
        name, inside = declared.name, ", ".join(map(self.type, declared.args))
        if not name:
            return f"({inside})"
        if self.types.parts(name):
            name = self._name(name)
        elif name not in ("List", "Map") and not self.types.scalar(declared):
            name, inside = ANY.name, ""  # before edition 2028, other names were documentation
        constraints = (_constraint(*constraint) for constraint in declared.constraints)
        listed = ", ".join([*constraints, *notes])
        text = (f"{name}<{inside}>" if inside else name) + ("?" if declared.optional else "")
        return f"{text} [{listed}]" if listed else text

    def variant(self, owner: str, name: str) -> str:
        """Return the qualified name of a variant."""
        return f"{self._name(owner)}.{self._variant_name(owner, name)}"

    def _variant_name(self, owner: str, name: str) -> str:
        return name if self._name(owner) == owner else self._prefix + name

    def declaration(self, name: str) -> str:
        """Return the declaration of a record or sum type."""
        if name in self.types.records:
            return self.record(name, self.fields(name, self.types.records[name].fields))
        shown, stored = self._name(name), self.types.sums[name].stored
        header = shown if shown == stored else f"{shown} [was {stored}]"
        if tag := self.types.options(name).tag:
            header += f" [tag({quoted(tag)})]"
        variants = (self._variant(name, variant) for variant in self.types.parts(name))
        return f"cell type {header} {self._braces([f'variants {self._braces(variants)}'])}"

    def record(self, name: str, fields: Iterable[str]) -> str:
        """Return the declaration of a record type with the given members."""
        shown = self._name(name)
        if not self.types.records[name].partial:
            return f"cell type {shown} {self._braces(fields)}"
        return (
            f"cell type {shown}Fields {self._braces(fields)}\ntype {shown} = Patch<{shown}Fields>"
        )

    def fields(self, owner: str, fields: Iterable[StoredField]) -> list[str]:
        """Return the declarations of fields of a record, or of a variant `Type.Variant`."""
        return [self._field(field, self.types.options(owner)) for field in fields]

    def _braces(self, members: Iterable[str]) -> str:
        edge = self._separator[-1]
        return f"{{{edge}{self._separator.join(members)}{edge}}}"

    def _field(self, field: StoredField, options: WireOptions) -> str:
        notes = (
            [f"wire({quoted(options.names[field.name])})"] if field.name in options.names else []
        )
        if field.stored != field.name:
            notes.append(f"was {field.stored}")
        text = f"{field.name}: {self.type(field.declared, notes)}"
        return text if field.default is None else f"{text} = {self.default(field)}"

    def _variant(self, owner: str, variant: StoredRecord) -> str:
        text = name = self._variant_name(owner, variant.name)
        if variant.is_tuple:
            text += f"({', '.join(self.type(field.declared) for field in variant.fields)})"
        elif variant.fields:
            text += f" {{ {', '.join(self.fields(f'{owner}.{variant.name}', variant.fields))} }}"
        if variant.wire is not None:
            is_numeric = self.types.options(owner).is_numeric
            text += f" = {variant.wire if is_numeric else string_literal(variant.wire, '')}"
        return text if name == variant.stored else f"{text} [was {variant.stored}]"

    def default(self, field: StoredField) -> str:
        """Return the default of a field, or `()` if it has none."""
        return "()" if field.default is None else self._literal(decode_default(*field.default))

    def _literal(self, value: Value) -> str:
        match value:
            case str():
                return string_literal(value)
            case float():
                return number_text(value)
            case Decimal():
                return f'decimal("{value:f}")'
            case bytes():
                return f'bytes("{value.hex()}", "hex")'
            case list():
                return f"[{', '.join(map(self._literal, value))}]"
            case dict():
                entries = (f"{_key(key)}: {self._literal(item)}" for key, item in value.items())
                return f"{{ {', '.join(entries)} }}"
            case Variant(fields=None, items=None):
                return self.variant(value.type_name, value.name)
            case Variant():
                name = self.variant(value.type_name, value.name)
                if value.items is None:
                    return f"{name} {self._literal(value.fields)}"
                return f"{name}({', '.join(map(self._literal, value.items))})"
        return "()" if value is None else json.dumps(value)


def _key(key: str) -> str:
    return key if re.fullmatch(r"[A-Za-z_]\w*", key, re.ASCII) else string_literal(key)


def _constraint(name: str, argument: str) -> str:
    if argument.startswith('"'):
        argument = string_literal(json.loads(argument), "")
    return f"{name}({argument})" if argument else name
