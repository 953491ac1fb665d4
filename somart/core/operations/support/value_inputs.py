"""Converts between values and the inputs of the support page, which are nested like their types.

    Address { city: String, tags: List<String> }   ↔   {"city": "Oslo", "tags": ["a"]}
    Map<String, Int>                               ↔   [["key", "1"]]
    Card { last: 4242 }                            ↔   ["Card", {"last": "4242"}]
    Any                                            ↔   ["Int", "7"]

Each scalar is a string, and `()` is None. A type's *shape* tells the page which controls to draw.
"""

from collections.abc import Iterable
from decimal import Decimal
from typing import Any

from ...executor.audit.slot_view import display_text
from ...model.stored_types import ANY, RECORD_MARK, StoredRecord, TypeName
from ...storage.default_codec import decode_default
from ...validation.codecs import Codecs
from ...validation.declared_types import WITHIN, convert_each
from ...validation.mismatch import mismatch
from ...values import Value, Variant
from .type_labels import type_label

Input = str | list[Any] | dict[str, Any] | None
Shape = dict[str, Any]

_UNTYPED = {
    str: TypeName("String"),
    int: TypeName("Int"),
    float: TypeName("Float"),
    Decimal: TypeName("Decimal"),
    bool: TypeName("Bool"),
    list: TypeName("List"),
    dict: TypeName("Map"),
}
"""The types that an operator can choose for an `Any`, by their representation."""


class NoInput(Exception):
    """No control can hold a value."""


class ValueInputs:
    """The inputs for the types of one program."""

    def __init__(self, codecs: Codecs) -> None:
        self._codecs, self._types = codecs, codecs.types
        self._untyped = {
            representation: declared
            for representation, declared in _UNTYPED.items()
            if self._kind(declared) != "any"
        }

    def _kind(self, declared: TypeName) -> str:
        """Return "list", "map", "record", "variant", "any", or the name of a scalar or an enum."""
        name = declared.name
        if name in ("List", "Map"):
            return name.lower()
        if self._types.scalar(declared):
            return name
        if name in self._types.sums:
            return "variant" if any(part.fields for part in self._types.parts(name)) else name
        return "record" if name in self._types.records else "any"

    def _choices(self, declared: TypeName) -> dict[str, Value]:
        name = declared.name
        if name == "Bool":
            return {"true": True, "false": False}
        if name not in self._types.sums or self._kind(declared) == "variant":
            return {}
        return {variant.name: Variant(name, variant.name) for variant in self._types.parts(name)}

    def _variant(self, declared: TypeName, name: Input) -> StoredRecord | None:
        return next((part for part in self._types.parts(declared.name) if part.name == name), None)

    # --- shapes ---

    def shapes(self, roots: Iterable[TypeName]) -> dict[str, Shape]:
        """Return the shapes of some types and of those inside them, which may be recursive."""
        inside = [*self._types.reachable(root) for root in (*roots, ANY, *self._untyped.values())]
        return {declared.text: self._shape(declared) for declared in inside}

    def _shape(self, declared: TypeName) -> Shape:
        kind, parts = self._kind(declared), self._types.parts(declared.name)
        shape: Shape = {
            "kind": kind,
            "label": type_label(declared),
            "optional": self._codecs.of(declared.text).optional,
            "choices": list(self._choices(declared)),
        }
        match kind:
            case "list" | "map":
                shape |= {"key": declared.key.text, "item": declared.item.text}
            case "record":
                shape["fields"] = self._fields(parts[0])
            case "variant":
                shape["variants"] = {part.name: self._fields(part) for part in parts}
            case "any":
                shape["types"] = [option.text for option in self._untyped.values()]
        return shape

    def _fields(self, record: StoredRecord) -> list[dict[str, Any]]:
        fields = []
        for field in record.fields:
            try:
                default = field.default and self.of(field.declared, decode_default(*field.default))
            except NoInput:
                default = None
            fields.append({"name": field.name, "type": field.declared.text, "input": default})
        return fields

    # --- values as inputs ---

    def of(self, declared: TypeName, value: Value) -> Input:
        """Return the input that shows a value. Raises NoInput."""
        match self._kind(declared), value:
            case _, None:
                return None
            case "list", list():
                return [self.of(declared.item, item) for item in value]
            case "map", dict():
                return [[key, self.of(declared.item, item)] for key, item in value.items()]
            case "record", dict():
                return self._of_fields(self._types.records[declared.name], value)
            case "variant", Variant() if variant := self._variant(declared, value.name):
                return [value.name, self._of_fields(variant, value.payload)]
            case "any", _ if own := self._untyped.get(type(value)):
                return [own.text, self.of(own, value)]
            case "list" | "map" | "record" | "variant" | "any", _:
                raise NoInput
        return display_text(value)

    def _of_fields(self, record: StoredRecord, fields: dict[str, Value]) -> Input:
        types = {field.name: field.declared for field in record.fields}
        if fields.keys() - types.keys() - {RECORD_MARK}:  # a newer version has added them
            raise NoInput
        return {name: self.of(types[name], fields[name]) for name in types if name in fields}

    # --- inputs as values ---

    def parse(self, declared: TypeName, entered: Input) -> Value:
        """Return the value of an input. Raises TypeMismatch, with the path of each problem."""
        codec = self._codecs.of(declared.text)
        value: Value
        match self._kind(declared), entered:
            case _, None:
                return codec.accept(None)
            case "list", list():
                value = convert_each(enumerate(entered), self._parse_as, declared.item)
            case "map", list():
                value = self._parse_entries(declared, entered)
            case "record", dict():
                value = self._parse_fields(self._types.records[declared.name], entered)
            case "variant", [name, dict(fields)] if variant := self._variant(declared, name):
                payload = self._parse_fields(variant, fields)
                if variant.is_tuple:
                    value = Variant(declared.name, name, tuple(payload.values()))
                else:
                    value = Variant(declared.name, name, None, payload or None)
            case "any", [str(name), inner] if TypeName(name) in self._untyped.values():
                value = self.parse(TypeName(name), inner)
            case kind, str() if kind == declared.name and kind != ANY.name:
                if entered in (choices := self._choices(declared)):
                    return choices[entered]
                return codec.read(entered if kind == "String" else entered.strip())
            case _:
                raise mismatch(str(declared), entered)
        return codec.convert(value, WITHIN)

    def _parse_as(self, entered: Input, declared: TypeName) -> Value:
        return self.parse(declared, entered)

    def _parse_entries(self, declared: TypeName, entries: list[Any]) -> dict[str, Value]:
        keys: dict[str, Input] = {}
        for entry in entries:
            match entry:
                case [str(key), item] if key not in keys:
                    keys[key] = item
                case [str(key), _]:
                    raise mismatch("each key only once", key)
                case _:
                    raise mismatch("a key and a value", entry)
        items = convert_each(keys.items(), self._parse_as, declared.item)
        return dict(zip(keys, items, strict=True))

    def _parse_fields(self, record: StoredRecord, entered: dict[str, Input]) -> dict[str, Value]:
        types = {field.name: field.declared for field in record.fields}
        if unknown := entered.keys() - types.keys():
            raise mismatch(f"a field of {record.name}", min(unknown))
        if record.partial:  # an empty control leaves the field out
            types = {name: types[name] for name in types if entered.get(name) is not None}
        pairs = ((name, (declared, entered.get(name))) for name, declared in types.items())
        return dict(zip(types, convert_each(pairs, lambda pair: self.parse(*pair)), strict=True))
