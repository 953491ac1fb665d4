"""The codec of sum types. It reads what `model/wire_form.py` writes."""

import re
from collections.abc import Iterable, Mapping

from ..model.stored_types import StoredRecord, StoredSum, WireOptions
from ..values import Value, Variant, quote, text
from .declared_types import (
    IN,
    INPUT,
    OUT,
    Direction,
    RecordType,
    Schema,
    Type,
    convert_each,
    is_string,
    json_in,
)
from .mismatch import Reason, TypeMismatch, mismatch
from .work_budget import spend

_PRINTED = re.compile(r"(\w++)(?:\((.*)\)| \{ (.*) \})", re.DOTALL)
_NUMBER = re.compile(r"-?[0-9]{1,30}")
_PRINTED_BRACKETS = 64
"""The most opening brackets in a printed variant, which bounds the depth of its parsing."""
_LISTED = 20
"""The most variants that an error names."""


class SumType(Type):
    """A variant: its wire name, or `{name: fields}` if it has any.

    `payloads` has a record for the fields of each variant.
    """

    optional = False

    def __init__(
        self,
        name: str,
        declared: StoredSum,
        payloads: Mapping[str, RecordType],
        options: WireOptions,
    ) -> None:
        super().__init__(name)
        self.payloads = payloads
        self.options = options
        self._by_name = {variant.name: variant for variant in declared.variants}
        self.other = self._by_name.get(options.other)
        self.variants = {
            v.wire_name: v for v in declared.variants if not (v is self.other and v.fields)
        }
        has_fields = any(variant.fields for variant in self.variants.values())
        self.plain = not options.tag and not has_fields
        self._by_string = {word: Variant(name, v.name) for word, v in declared.by_string.items()}
        self._by_wire = {w: Variant(name, v.name) for w, v in self.variants.items() if not v.fields}
        shown = str if options.is_numeric else quote
        forms = [
            f"{{{quote(wire)}: …}}" if variant.fields and not options.tag else shown(wire)
            for wire, variant in self.variants.items()
        ]
        more = ", …" if len(forms) > _LISTED else ""
        self._wanted = f"{name} ({', '.join(forms[:_LISTED])}{more})"
        self._choice = Reason("choice", {"choices": self._names_schema(self.variants)["enum"]})

    def schema(self) -> Schema:
        return {"$ref": f"#/components/schemas/{self.name}"}

    def definition(self) -> Schema:
        """Return the definition that `schema` refers to."""
        forms: list[Schema] = []
        if self._by_wire:
            forms.append(self._names_schema(self._by_wire))
        for wire, one in self.variants.items():
            if one.fields:
                members = {"properties": {wire: self._payload_schema(one)}, "required": [wire]}
                forms.append({"type": "object", **members, "additionalProperties": False})
        if self.other is not None:
            return {"anyOf": [*forms, {"type": self._names_schema(())["type"]}]}
        return {"oneOf": forms} if forms[1:] else forms[0]

    def _names_schema(self, names: Iterable[str]) -> Schema:
        if not self.options.is_numeric:
            return {"type": "string", "enum": list(names)}
        labels = [self.variants[name].name for name in names]
        return {"type": "integer", "enum": list(map(int, names)), "x-enum-varnames": labels}

    def wire_name_in(self, value: Value) -> str | None:
        """Return a JSON value as the text of a wire name, or None if it has the wrong type."""
        return text(value) if type(value) is (int if self.options.is_numeric else str) else None

    def name_in(self, word: str) -> Value:
        """Return the JSON value for a variant's name in a URL, which may also be its own name."""
        if (variant := self._by_string.get(word)) and word not in self.variants:
            word = self._wire_name_of(variant)
        return int(word) if self.options.is_numeric and _NUMBER.fullmatch(word) else word

    def _wire_name_of(self, variant: Variant) -> str:
        return next(wire for wire, known in self._by_wire.items() if known.name == variant.name)

    def _payload_schema(self, variant: StoredRecord) -> Schema:
        record = self.payloads[variant.name]
        if not variant.is_tuple:
            return record.definition()
        items = [kind.schema() for kind in record.fields.values()]
        size = {"minItems": len(items), "maxItems": len(items)}
        return {"type": "array", "prefixItems": items, **size} if items[1:] else items[0]

    def convert(self, value: Value, direction: Direction) -> Value:
        kind = type(value)
        if kind is Variant and value.type_name == self.name and value.name in self.payloads:
            record = self.payloads[value.name]
            if not (record.fields or value.items or value.fields):
                return value
            return value.with_payload(record.convert(value.payload, direction))
        if direction in INPUT:
            return self._decoded(value, direction)
        if kind is str and (found := self._by_string.get(value)):
            return found
        raise mismatch(self._wanted, value, self._choice)

    def _decoded(self, value: Value, direction: Direction) -> Value:
        if type(value) is dict and len(value) == 1:
            ((wire, content),) = value.items()
            if (variant := self.variants.get(wire)) and variant.fields:
                return convert_each([(wire, content)], self._from_json, variant, direction)[0]
        elif (name := self.wire_name_in(value)) is not None:
            if name in self._by_wire:
                return self._by_wire[name]
            if self.other is not None and name not in self.variants:
                return self._from_json(value, self.other, direction)
            if name in self.payloads and name in self._by_string:  # as `"{status}"` prints it
                return Variant(self.name, name)
        raise mismatch(self._wanted, value, self._choice)

    def read(self, word: str) -> Value:
        if (
            word[-1:] in ")}"
            and word not in self._by_wire
            and (variant := self._from_printed(word))
        ):
            return variant
        is_json = word.lstrip()[:1] == "{" and word not in self._by_wire
        return self.convert(json_in(word, self._wanted) if is_json else self.name_in(word), IN)

    def key_schema(self) -> Schema:
        return {"enum": list(self._by_string)}

    def convert_key(self, key: str, direction: Direction) -> str:
        """A Map's key is the name of a variant, which only a declared result type can translate."""
        found = self._by_string.get(key)
        if found is None:
            raise mismatch(self._wanted, key, self._choice)
        return self._wire_name_of(found) if direction == OUT else found.name

    def _from_json(self, content: Value, variant: StoredRecord, direction: Direction) -> Variant:
        record, count = self.payloads[variant.name], len(variant.fields)
        spend(3)
        if not count:
            return Variant(self.name, variant.name)
        if not variant.is_tuple:
            return Variant(self.name, variant.name, None, record.convert(content, direction))
        if count == 1:
            return Variant(
                self.name, variant.name, (record.fields["0"].convert(content, direction),)
            )
        if type(content) is not list or len(content) != count:
            raise mismatch(f"a List of {count} items", content)
        items = record.convert(dict(zip(record.fields, content, strict=True)), direction)
        return Variant(self.name, variant.name, tuple(items.values()))

    def _from_printed(self, word: str) -> Variant | None:
        """Parse a variant as it prints. Its Strings have no quotes, so that may be ambiguous."""
        spend(10 + len(word) // 4)
        found = _PRINTED.fullmatch(word)
        variant = found and self._by_name.get(found[1])
        if not (found and variant) or sum(map(word.count, "([{")) > _PRINTED_BRACKETS:
            return None
        fields = self.payloads[variant.name].fields
        if variant.is_tuple and found[2] is not None:
            words = dict(zip(fields, _split(found[2], ", ", [*fields.values()]), strict=False))
        elif found[3] is not None and not variant.is_tuple:
            parts = _split(found[3], ",  ", [*fields.values()])
            words = dict(part.partition(": ")[::2] for part in parts)
        else:
            return None
        if not fields or words.keys() != fields.keys():
            return None
        try:
            payload = {
                name: None if kind.optional and words[name] == "null" else kind.read(words[name])
                for name, kind in fields.items()
            }
        except TypeMismatch:
            return None
        return Variant(self.name, variant.name, () if variant.is_tuple else None).with_payload(
            payload
        )


def _split(content: str, separator: str, kinds: list[Type]) -> list[str]:
    """Return the printed form of each field, or nothing if they cannot be told apart."""
    parts = content.split(separator) if kinds[1:] else [content]
    if len(parts) > len(kinds):
        groups, depth = list[list[str]](), 0
        for part in parts:
            if depth <= 0:
                groups.append([])
            groups[-1].append(part)
            depth += sum(map(part.count, "([{")) - sum(map(part.count, ")]}"))
        parts = list(map(separator.join, groups))
    strings = [at for at, kind in enumerate(kinds) if is_string(kind)]
    if len(strings) == 1 and len(parts) > len(kinds):
        own = slice(strings[0], strings[0] + len(parts) - len(kinds) + 1)
        parts[own] = [separator.join(parts[own])]
    return parts if len(parts) == len(kinds) else []
