"""The codecs of one program, each built once, and the checks that generated code calls."""

from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import replace
from functools import cached_property, partial
from typing import Any

from ..base.pacing import walked
from ..context.call_context import CAUSE
from ..errors import TYPE, SomaError, invalid_value, type_error
from ..model.normalizer import Convert, Normalizer
from ..model.program_spec import HandlerInfo
from ..model.stored_types import NEWEST_FIELDS, StoredRecord, StoredTypes, TypeName, parse_type
from ..model.wire_form import WireForm
from ..model.workflow_spec import is_generated
from ..storage.default_codec import decode_default
from ..storage.interface import TableHandle
from ..txn.slots.file_store import loaded
from ..txn.transaction import CURRENT
from ..values import Value
from ..values.response_marker import as_data
from ..values.string_format import excerpt
from . import declared_types as t
from .constraints import ConstrainedType, unconstrained
from .declared_types import WITHIN, RecordType, Type
from .form_tests import install_form_test
from .mismatch import TypeMismatch
from .patches import NestedPatch, Plan, whole_record
from .results import checked_result
from .sum_types import SumType
from .tagged_unions import TaggedUnion
from .violations import Tolerance, Violation, admitted, is_suspect, unchanged_from
lazy from ..model.python_objects import PythonObjects
lazy from ..txn.slots.slot import Slot

IS_CONVERTING: ContextVar[bool] = ContextVar("somart_is_converting", default=False)
"""Whether a migration's function is running, whose input may violate any constraint."""
_COPY_LABELS = ("field '", "value of '", "result of ")
"""How the compiler names the parts of a literal, and a result. They may come from a stored row."""

_BY_REPRESENTATION: Mapping[type, type[Type]] = {
    codec.exact: codec
    for codec in (t.StringType, t.IntType, t.FloatType, t.DecimalType, t.BoolType, t.BytesType)
}


class Codecs:
    """The codecs of a program's types."""

    def __init__(self, types: StoredTypes) -> None:
        self.types = types
        self.to_wire = WireForm(types, loaded)
        self.declared: dict[str, RecordType | SumType] = {}
        self.attach(None)
        self._by_text: dict[str, Type] = {}
        self._conversions: dict[str, Convert] = {}
        # Types may be recursive, so all exist before any gets its fields.
        for record, stored in [*self._declare_sums(), *self._declare_records()]:
            record.fields = as_data(
                {field.name: self._build(field.declared) for field in stored.fields}
            )
            record.types = types
            install_form_test(record)
            record.defaults = {
                field.name: decode_default(*field.default)
                for field in stored.fields
                if field.default
            }
            record.wire_defaults = {
                name: self.to_wire.renamed(default, record.fields[name].name)
                for name, default in record.defaults.items()
            }

    def attach(self, added: TableHandle | None) -> None:
        """Serve a new app, whose table `added` has the fields that any version has added."""
        self._added = added
        self.is_suspect: Callable[[TypeName], bool] = lambda _declared: False
        """Whether stored rows may violate the constraints of a type."""

    def _is_added(self, record: str, field: str) -> bool:
        if self._added is None or (transaction := CURRENT.get(None)) is None:
            return False
        return transaction.get(self._added, f"{record}.{field}") is not None

    def _declare_sums(self) -> list[tuple[RecordType, StoredRecord]]:
        found, types = [], self.types
        for name in filter(types.is_enum, types.sums):
            stored = types.sums[name]
            payloads = {
                variant.name: RecordType(
                    variant.name,
                    options=types.options(f"{name}.{variant.name}"),
                )
                for variant in stored.variants
            }
            for payload in payloads.values():
                payload.full_name = f"{name}.{payload.name}"
            options = types.options(name)
            codec = TaggedUnion if options.tag else SumType
            self.declared[name] = codec(name, stored, payloads, options)
            found += [(payloads[one.name], one) for one in stored.variants]
        return found

    def _declare_records(self) -> list[tuple[RecordType, StoredRecord]]:
        found, types = [], self.types
        for name, stored in types.records.items():
            options = types.options(name)
            codec = t.FileType if options.is_file else RecordType
            record = codec(name, stored.partial, options)
            self.declared[name] = record
            record.is_added = partial(self._is_added, stored.stored)
            found.append((record, stored))
        return found

    def may_be_newer(self, record: StoredRecord, field: str) -> bool:
        """Return whether the newest version may have a field. Only a transaction can tell."""
        if (transaction := CURRENT.get(None)) is None:
            return True
        newest = None if self._added is None else transaction.get(self._added, NEWEST_FIELDS)
        return newest is not None and f"{record.stored}.{field}" in newest.value

    def of(self, declared: str) -> Type:
        """Return the codec of a type such as `List<Int [ge(0)]>`. An unknown name is `Any`."""
        if (found := self._by_text.get(declared)) is None:
            found = self._by_text[declared] = self._build(parse_type(declared))
        return found

    def _build(self, declared: TypeName) -> Type:
        found = self._unconstrained(declared._replace(optional=False))
        if declared.constraints:
            found = ConstrainedType(found, declared.constraints, partial(self._suspects, declared))
        return t.OptionalType(found) if declared.optional else found

    def _suspects(self, declared: TypeName) -> bool:
        """Return whether the running code may have a value that predates a type's constraints."""
        cause = CAUSE.get()
        has_old_input = IS_CONVERTING.get() or (cause is not None and cause.has_old_arguments)
        return has_old_input or self.is_suspect(declared)

    def _unconstrained(self, declared: TypeName) -> Type:
        name, types = declared.name, self.types
        if name == "List":
            return t.ListType(str(declared), self._build(declared.item))
        if name == "Map":
            key = self._build(declared.key) if types.checks_keys(declared.key) else None
            return t.MapType(str(declared), self._build(declared.item), key)
        if scalar := types.scalar(declared):
            codec = t.FormattedType if scalar.format else _BY_REPRESENTATION[scalar.representation]
            return codec(name)
        return self.declared.get(name) or Type(str(declared))

    @cached_property
    def with_decimals(self) -> Codecs:
        """The codecs for input, whose type may name `Decimal` although the program does not."""
        return self if self.types.decimals else Codecs(replace(self.types, decimals=True))

    @cached_property
    def python_objects(self) -> Callable[[Value, str], Value]:
        """Gives a value of a type the `UUID`, `date` and `datetime` objects of Python."""
        sums = self.types.sums.items()
        variants = {f"{name}.{one.name}": one for name, each in sums for one in each.variants}
        parts = {**variants, **self.types.records}.items()
        fields = {name: {one.name: one.type for one in part.fields} for name, part in parts}
        enums: dict[str, str | int] = {
            f"{name}.{variant.name}": (int if options.is_numeric else str)(variant.wire_name)
            for name, declared in sums
            for variant in declared.variants
            if not (variant.fields or (options := self.types.options(name)).tag)
        }
        return PythonObjects(self.types.formats, fields, enums)

    # --- values of the program --------------------------------------------------------------------

    def checked(self, value: Value, slot: str, declared: str) -> Value:
        """Return a new row for a slot. Raises SomaError if it does not have the type `declared`."""
        kind = self.of(declared)
        try:
            return kind.convert(value, WITHIN)
        except TypeMismatch:
            return self.tolerated(value, slot, declared, None)

    def of_type(self, value: Value, slot: str, declared: str) -> Value:
        """Do what `checked` does, but without the constraints."""
        return unconstrained(self.checked, value, slot, declared)

    def tolerated(self, value: Value, slot: str, declared: str, old: Tolerance | None) -> Value:
        """Do what `checked` does for a row that may have `old` violations."""
        kind = self.of(declared)
        return admitted(kind, value, f"slot '{slot}' holds {kind.name}", old)

    def row_check(self, slot: Slot, declared: str) -> Callable[[Value, Value], Value]:
        """Return `checked` for a key and a row, which may keep the violations of the stored one."""
        kind = self.of(declared)

        def check(key: Value, value: Value) -> Value:
            try:
                return kind.convert(value, WITHIN)
            except TypeMismatch:
                return self.tolerated(value, slot.name, declared, _kept_in(slot, key, kind))

        return check

    def key(self, value: Value, slot: str, declared: str) -> Value:
        """Return a key of a slot in its canonical form. Raises SomaError."""
        try:
            return self.of(declared).convert(value, WITHIN)
        except TypeMismatch as error:
            raise invalid_value(f"a key of slot '{slot}': {error}") from None

    def entity_id(self, stored: Value, declared: str) -> Value:
        """Return the id of an entity as the value that it was made from. Raises SomaError."""
        with suppress(TypeMismatch, TypeError, ValueError):
            value = int(stored) if declared == "Int" else self.of(declared).convert(stored, WITHIN)
            if str(value) == str(stored):
                return value
        raise type_error(f"`_id`: expected {declared}, got {excerpt(stored)}")

    def typed(self, value: Value, declared: str, what: str) -> Value:
        """Return an argument or a variable's value in its declared type. Raises SomaError."""
        if (convert := self._conversions.get(declared)) is None:
            convert = self._conversions[declared] = partial(
                self.of(declared).convert, direction=WITHIN
            )
        try:
            return convert(value)
        except TypeMismatch:
            may_be_copy = what.startswith(_COPY_LABELS) or IS_CONVERTING.get()
            return admitted(
                self.of(declared), value, what, is_suspect if may_be_copy else _is_old_part
            )

    def completed(self, value: Value, declared: str) -> Value:
        """Return a value whose records have their omitted fields. This never fails."""
        return self._lenient.of(parse_type(declared))(value)

    def without_nulls(self, value: Value, names: Container[str]) -> Value:
        """Return a value without those of the named fields that are `()`, at any depth."""
        if type(value) is list:
            return [self.without_nulls(item, names) for item in walked(value)]
        if type(value) is not dict:
            return value
        kept = (key for key in walked(value) if value[key] is not None or key not in names)
        return {key: self.without_nulls(value[key], names) for key in kept}

    def nested_patch(self, patch: Value, plan: Plan) -> Value:
        """Return what a spread takes for a patch that has other patches inside."""
        return NestedPatch(patch, plan, self.of) if type(patch) is dict else patch

    def whole(self, patch: Value, record: str) -> Value:
        """Return a nested patch as its record. Raises SomaError."""
        return whole_record(self.of(record), patch)

    @cached_property
    def _lenient(self) -> Normalizer:
        records = (one for one in self.declared.values() if isinstance(one, RecordType))
        return Normalizer(self.types, {one.name: one.defaults for one in records})

    def arguments(self, info: HandlerInfo, args: Sequence[Value]) -> list[Value]:
        """Return the arguments of a job or a test's call, each as `typed` does."""
        named = zip(args, info.types, info.params, strict=False)
        found = [self.typed(arg, kind, f"{info.name}(): {name}") for arg, kind, name in named]
        return [*found, *args[len(found) :]]

    def returned(self, value: Value, declared: str, handler: str) -> Value:
        """Return a handler's result in its declared type. Raises SomaError."""
        return checked_result(self.of(declared), handler, value, t.RESULT)


def _kept_in(slot: Slot, key: Value, kind: Type) -> Tolerance:
    """Tolerate the violations of a slot's row. A workflow's variables may copy any stored row."""
    try:
        is_unchanged = unchanged_from(kind, slot.get(key))
    except SomaError as error:
        if error.kind != TYPE:
            raise
        is_unchanged = unchanged_from(kind, None)  # the write repairs a row that cannot be read
    if is_generated(slot.name):
        return lambda violation: is_unchanged(violation) or is_suspect(violation)
    return is_unchanged


def _is_old_part(violation: Violation) -> bool:
    """A constraint on a parameter or variable itself always applies."""
    return bool(violation.location) and is_suspect(violation)


NO_TYPES = Codecs(StoredTypes())
TESTED_CODECS: ContextVar[Codecs] = ContextVar("somart_tested_codecs", default=NO_TYPES)
"""The codecs for the body of a `test` block, which runs outside any transaction."""


def current_codecs() -> Codecs:
    """Return the codecs of the program that calls a builtin."""
    transaction: Any = CURRENT.get(None)
    return TESTED_CODECS.get() if transaction is None else transaction.app.codecs
