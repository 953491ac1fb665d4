"""The form in which values leave a program. See design/compiler.md.

A variant knows its type, so it gets its wire form wherever it is. A record is a plain Map, so the
compiler passes a *layout* that says where the records are. A layout is one of:

* the text of a declared type, or "" for a value that has no wire names;
* `(FIELDS, {name: (wire name, whether () is omitted, layout)})` for a Map with known fields;
* `(ITEMS, layout)` for a List or a Map, and `(PARTS, layout, …)` for a tuple;
* `(EITHER, layout, …)` for a value that has one of several types.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from ..base.pacing import walked
from ..values import Value, Variant
from ..values.file_references import VARIANT_NAME
from ..values.response_marker import STATUS
from ..values.value_types import FILE_TYPE
from .stored_types import SUBMISSION, StoredRecord, StoredTypes, parse_type

Layout = Any
FIELDS, ITEMS, PARTS, EITHER = "fields", "items", "parts", "either"
BODY_LAYOUT = "_layout"
"""The key under which a response has the layout of its body."""

_NESTED = frozenset({list, dict, Variant})
_CONTENT = sentinel("_CONTENT")
"""Stands for the wire name of a reference, so that other variants need no further test."""


class SignalArgument(NamedTuple):
    """An argument of `emit`, as handlers receive it and with the wire names for its event."""

    value: Value
    renamed: Value


def received(args: Sequence[Value]) -> list[Value]:
    """Return the arguments of `emit` for the handlers of the program."""
    return [arg.value if type(arg) is SignalArgument else arg for arg in args]


class WireForm:
    """Prepares values for JSON, URLs and CSV: `renamed` converts records, and a call variants.

    A call also replaces the reference to a streamed file by what `read_file` returns for it.
    Both may pause.
    """

    def __init__(self, types: StoredTypes, read_file: Callable[[Value], Value]) -> None:
        self._types = types
        self._read_file = read_file
        self._layouts: dict[str, Layout] = {}
        self._names = {
            (name, variant.name): self._wire_name(name, variant)
            for name, declared in types.sums.items()
            for variant in declared.variants
            if variant.fields or variant.wire_name != variant.name or types.options(name).tag
        }
        self._payloads = {
            (name, variant.name): self._record_layout(f"{name}.{variant.name}", variant)
            for name, declared in types.sums.items()
            for variant in declared.variants
            if types.wire and variant.fields
        }
        if types.streams_files:
            self._names[FILE_TYPE, VARIANT_NAME] = _CONTENT
        self.is_needed = bool(self._names)

    def __call__(self, value: Value) -> Value:
        """Return a value in which each variant has its wire form."""
        if type(value) is SignalArgument:
            value = value.renamed
        return self._converted(value) if self.is_needed else value

    # --- variants ---------------------------------------------------------------------------------

    def _wire_name(self, owner: str, variant: StoredRecord) -> Value:
        """Return an Int, or a variant that prints as the name and is never taken for JSON text."""
        options = self._types.options(owner)
        if options.is_numeric and variant.wire is not None:
            return int(variant.wire)
        return variant.wire_name if options.tag else Variant("", variant.wire_name)

    def _converted(self, value: Value) -> Value:
        kind = type(value)
        if kind is dict:
            converted = value.copy()
            if _NESTED.isdisjoint(map(type, walked(value.values()))):
                return converted
            for key, item in walked(value.items()):
                if type(item) in _NESTED:
                    converted[key] = self._converted(item)
            return converted
        if kind is list:
            if _NESTED.isdisjoint(map(type, value)):
                return value
            return [self._converted(x) if type(x) in _NESTED else x for x in walked(value)]
        if kind is not Variant or (wire := self._names.get((value.type_name, value.name))) is None:
            return value
        if wire is _CONTENT:
            return self._read_file(value)
        options = self._types.options(value.type_name)
        if not (value.items or value.fields):
            return {options.tag: wire} if options.tag else wire
        layout = self._payloads.get((value.type_name, value.name), "")
        content = self._converted(self.renamed(value.payload, layout))
        if value.items:
            content = list(content.values()) if value.items[1:] else content["0"]
        is_other = value.name == options.other  # it may hold the name that it was sent with
        if options.tag:
            return {options.tag: wire} | content | ({} if is_other else {options.tag: wire})
        return content if is_other else {wire.name: content}

    # --- records ----------------------------------------------------------------------------------

    def renamed(self, value: Value, layout: Layout) -> Value:
        """Return a value whose records have their wire names. What does not fit stays unchanged."""
        if type(value) not in (dict, list) or not (layout := self._expanded(layout)):
            return value
        form, inner = layout[:2]
        if form == EITHER:
            return self.renamed(value, max(layout[1:], key=lambda each: self._fit(value, each)))
        if form == FIELDS:
            return self._renamed_fields(value, inner) if type(value) is dict else value
        if form == PARTS:
            is_tuple = type(value) is list and len(value) == len(layout) - 1
            return list(map(self.renamed, value, layout[1:])) if is_tuple else value
        if type(value) is list:
            return [self.renamed(item, inner) for item in walked(value)]
        return {key: self.renamed(item, inner) for key, item in walked(value.items())}

    def signal_argument(self, value: Value, layout: Layout) -> Value:
        """Return what `emit` takes for a value with wire names."""
        return SignalArgument(value, self.renamed(value, layout))

    def response(self, response: Value, layout: Layout) -> Value:
        """Return a response whose body is renamed when it is sent, after its type is checked."""
        if BODY_LAYOUT in response and str(response[STATUS]) >= "4":
            return response  # the `T` of a `Response<T>` does not describe an error
        return {**response, BODY_LAYOUT: layout}

    def _renamed_fields(self, record: dict[str, Value], fields: Mapping[str, Any]) -> Value:
        renamed: dict[str, Value] = {}
        for name, item in walked(record.items()):
            wire, omits_null, layout = fields.get(name) or (name, False, "")
            if not (omits_null and (item is None or name == SUBMISSION)):
                renamed[wire] = self.renamed(item, layout)
        return renamed

    def _fit(self, value: Value, layout: Layout) -> tuple[bool, int]:
        """Rank one of several layouts. The best record has the value's fields and few others."""
        match self._expanded(layout):
            case (form, fields) if form == FIELDS:
                return type(value) is dict and value.keys() <= fields.keys(), -len(fields)
            case other:
                return bool(other) and type(value) is list, bool(other)

    def has_records(self, declared: str) -> bool:
        """Return whether a type is a record, or a collection of them, and so names their fields."""
        inner = parse_type(declared)
        while inner.args:
            inner = inner.item
        return inner.name in self._types.records

    def _expanded(self, layout: Layout) -> Layout:
        """Return the structure of a layout that is a declared type, or "" if nothing is renamed."""
        if type(layout) is not str or not layout:
            return layout
        if layout not in self._layouts:
            self._layouts[layout] = self._type_layout(layout)
        return self._layouts[layout]

    def _type_layout(self, text: str) -> Layout:
        declared, types = parse_type(text), self._types
        options = (types.options(part.name) for part in types.reachable(declared))
        if not any(each.names or each.omitted for each in options) or declared.name in types.sums:
            return ""
        if declared.name in types.records:
            return self._record_layout(declared.name, types.records[declared.name])
        return ITEMS, str(declared.item)

    def _record_layout(self, name: str, record: StoredRecord) -> Layout:
        options = self._types.options(name)
        return FIELDS, {
            field.name: (
                options.names.get(field.name, field.name),
                field.name in options.omitted,
                field.type,
            )
            for field in record.fields
        }
