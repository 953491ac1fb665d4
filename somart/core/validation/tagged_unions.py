"""The codec of a sum type with `tag("type")`: an object in which one field names the variant."""

from ..model.stored_types import StoredRecord
from ..values import Value
from .declared_types import Direction, RecordType, Schema, Type
from .mismatch import NOTHING, REQUIRED, Problem, TypeMismatch, mismatch, preview_value
from .sum_types import SumType


class TaggedUnion(SumType):
    """A variant's fields stand beside its tag. So do those of the record in `Paid(Invoice)`."""

    def content_of(self, variant: StoredRecord) -> Type:
        """Return the codec of the object that stands for a variant."""
        record = self.payloads[variant.name]
        return record.fields["0"].base if variant.is_tuple else record

    def variant_of(self, sent: dict[str, Value]) -> StoredRecord:
        """Return the variant that an object names. Raises TypeMismatch."""
        tag = self.options.tag
        name = self.wire_name_in(sent.get(tag))
        if name is None or (variant := self.variants.get(name, self.other)) is None:
            got = preview_value(sent[tag]) if tag in sent else NOTHING
            reason = self._choice if tag in sent else REQUIRED
            raise TypeMismatch(Problem(self._wanted, got, (tag,), reason))
        return variant

    def ignores_unknown(self, variant: StoredRecord) -> bool:
        """Return whether the object of a variant may have undeclared fields."""
        return self.options.ignores_unknown or variant is self.other

    def _decoded(self, value: Value, direction: Direction) -> Value:
        if type(value) is not dict:
            raise mismatch(f"{self.name} (an object with '{self.options.tag}')", value)
        variant = self.variant_of(value)
        if isinstance(content := self.content_of(variant), RecordType):
            ignored = value if self.ignores_unknown(variant) else (self.options.tag,)
            known = content.names_in(direction)
            value = {key: item for key, item in value.items() if key in known or key not in ignored}
        if not variant.fields:
            content.convert(value, direction)  # rejects any other field
        return self._from_json(value, variant, direction)

    def definition(self) -> Schema:
        """Return a choice among the `variant_definitions`."""
        prefix = f"#/components/schemas/{self.name}."
        schema: Schema = {"oneOf": [{"$ref": prefix + name} for name in self.payloads]}
        if self.other is None and not self.options.is_numeric:  # it lists all tags, as strings
            mapping = {wire: prefix + variant.name for wire, variant in self.variants.items()}
            schema["discriminator"] = {"propertyName": self.options.tag, "mapping": mapping}
        return schema

    def variant_definitions(self) -> dict[str, Schema]:
        """Return the definition of each variant, by `Type.Variant`."""
        variants = filter(None, (*self.variants.values(), self.other))
        return {f"{self.name}.{each.name}": self._variant_definition(each) for each in variants}

    def _variant_definition(self, variant: StoredRecord) -> Schema:
        content, tag = self.content_of(variant), self.options.tag
        schema = content.definition() if isinstance(content, RecordType) else content.schema()
        if variant is self.other:
            known = self._names_schema([w for w, v in self.variants.items() if v is not variant])
            names = {"type": known["type"], "not": {"enum": known["enum"]}}
        else:
            names = self._names_schema([variant.wire_name])
        return schema | {
            "properties": {**schema.get("properties", {}), tag: names},
            "required": list(dict.fromkeys([tag, *schema.get("required", ())])),
            "additionalProperties": self.ignores_unknown(variant) or schema["additionalProperties"],
        }
