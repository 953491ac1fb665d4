"""The types that a program declares, and whether a value fits one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.decimals import has_decimals
from ..frontend.program import REQUEST, Program, sections
from ..frontend.source import Span
from ..frontend.spelling import nearest
from ..resolve.bodies import Body
from . import model as t
from .model import Absence, Type

RECORD_MARK = "_type"

_BUILT_IN = {kind: Type(kind, declared=True) for kind in t.SCALARS} | {"BigInt": t.INT}
_UNCHECKED_STRING = t.STRING.optional(Absence.UNCHECKED)
_REQUEST = t.shape(
    {
        **dict.fromkeys(("via", "method", "path", "base64", "ip"), t.STRING),
        **dict.fromkeys(("query", "headers", "cookies"), t.MAP),
        "body": t.JSON_STRING.optional(Absence.UNCHECKED),
        "files": t.LIST,
        "user": _UNCHECKED_STRING,
        "roles": t.list_of(t.STRING),
    }
)


class Misfit(NamedTuple):
    """Why a value does not fit a type. `origin` is the part to blame, if it is not the whole."""

    problem: str
    fix: str
    origin: Span | None = None
    absent: Type | None = None  # the optional type, if `()` is all that is wrong


class Declarations:
    """The declared types of one program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self._sums = {info.type_name for info in program.variants.values()}
        self._has_decimals = has_decimals(program)
        self._fields = {
            name: {field.name: self.type(field.type) for field in record.fields}
            for name, record in program.records.items()
        }
        self._signals = {
            (id(cell), item.name): item.returns
            for cell in program.all_cells
            for face in sections(cell, n.Face)
            for item in face.declarations
            if isinstance(item, n.Signature) and item.kind == "signal"
        }
        self._omissible: set[tuple[str, str]] = set()
        self._compared: dict[tuple[str, str], Misfit | None] = {}

    @contextmanager
    def storing(self) -> Iterator[None]:
        """Let literals omit the fields that have a default, which a slot adds when it is read."""
        self._omissible = {
            (name, field.name)
            for name, record in self.program.records.items()
            for field in record.fields
            if field.default is not None
        }
        try:
            yield
        finally:
            self._omissible = set()

    def type(self, ref: n.TypeRef | None) -> Type:
        """Return the type that `ref` names. A name that is no type is documentation: `Any`."""
        if ref is None:
            return t.ANY
        if ref.name in ("List", "Map"):
            item = self.type(ref.args[-1]) if ref.args else t.ANY
            found = (t.list_of if ref.name == "List" else t.map_of)(item)._replace(declared=True)
        elif ref.name in self.program.records:
            found = Type("Record", ref.name, declared=True)
        elif ref.name in self._sums:
            found = Type("Variant", ref.name, declared=True)
        elif ref.name == "Decimal" and not self._has_decimals:
            found = t.ANY
        else:
            found = _BUILT_IN.get(ref.name, t.ANY)
        return found.optional() if ref.optional and not found.dynamic else found

    def accepted(self, handler: n.Handler) -> list[Type]:
        """Return the types of the arguments that a handler accepts."""
        found = [self.type(param.type) for param in handler.params]
        if handler.name == "request" and len(found) > 2:
            found[2] = t.ANY  # the body, which the server passes without validating it
        return found

    def parameters(self, handler: n.Handler) -> list[Type]:
        """Return the types that a handler's parameters have in its body."""
        return [
            _REQUEST if kind.dynamic and param.type.name == REQUEST else kind
            for param, kind in zip(handler.params, self.accepted(handler), strict=True)
        ]

    def result(self, body: Body) -> Type:
        """Return the result type that a handler or its signal in the face declares."""
        if body.handler is None:
            return t.ANY
        return self.type(body.handler.returns or self._signals.get((id(body.cell), body.name)))

    def fields(self, kind: Type) -> Mapping[str, Type] | None:
        """Return the fields of a Record or Shape, or None for any other type."""
        return self._fields[kind.name] if kind.kind == "Record" else kind.fields

    def misfit(self, value: Type, wanted: Type) -> Misfit | None:
        """Return why a value of type `value` may not be a `wanted`, or None if it fits."""
        if value.dynamic or wanted.dynamic:
            return None
        if value.kind == "Unit":
            return None if wanted.absence else _different(value, wanted)
        for member in value.options:
            found = self._present_misfit(member, wanted)
            if found is not None:
                return found
        if value.absence is Absence.CHECKED and not wanted.absence:
            fix = "handle `()` first, with `if`, `require` or `??`"
            return Misfit(f"expected {wanted}, got {value}", fix, absent=value)
        return None

    def _present_misfit(self, value: Type, wanted: Type) -> Misfit | None:
        if wanted.kind == "Record" and value.kind in t.MAPS:
            return self._record_misfit(value, wanted)
        if wanted.kind == "Map" and value.kind in ("Record", "Shape"):
            for name, field in (self.fields(value) or {}).items():
                if found := self.misfit(field, wanted.element):
                    return _inside(f"entry '{name}'", found, field)
            return None
        if value.kind != wanted.kind:
            widens = value.kind == "Int" and wanted.kind in t.NUMBERS
            return None if widens else _different(value, wanted)
        if wanted.item is not None:
            found = self.misfit(value.element, wanted.item)
            if found is None or found.origin is not None:
                return found
            return found._replace(problem=f"expected {wanted}, got {value}")
        different = wanted.kind == "Variant" and value.name != wanted.name
        return _different(value, wanted) if different else None

    def _record_misfit(self, value: Type, wanted: Type) -> Misfit | None:
        if value.kind == "Map":
            return None
        if value.kind == "Shape":
            return next(self.field_misfits(value, wanted.name), None)
        pair = value.name, wanted.name
        if value.name != wanted.name and pair not in self._compared:
            self._compared[pair] = None  # assumed while comparing, as records may be recursive
            if next(self.field_misfits(value, wanted.name), None) is not None:
                self._compared[pair] = _different(value.present, wanted.present)
        return self._compared.get(pair)

    def field_misfits(self, value: Type, record: str) -> Iterator[Misfit]:
        """Yield the mismatched, unknown and missing fields of a value that must be a `record`."""
        misspelled = set()
        given, fields = self.fields(value) or {}, self._fields[record]
        for name, field in given.items():
            if name in fields:
                if found := self.misfit(field, fields[name]):
                    yield _inside(f"field '{name}' of '{record}'", found, field)
            elif name != RECORD_MARK:
                near = nearest(name, fields)
                suggestion = f" (did you mean '{near}'?)" if near else ""
                fix = f"use a field of {record}: {', '.join(fields)}"
                misspelled.add(near)
                yield Misfit(f"'{record}' has no field '{name}'{suggestion}", fix, field.origin)
        for name, field in fields.items():
            is_omissible = value.kind == "Shape" and (record, name) in self._omissible
            if (
                name not in given
                and name not in misspelled
                and not (field.absence or field.dynamic or is_omissible)
            ):
                problem = f"field '{name}' of '{record}' is missing"
                yield Misfit(problem, f"add '{name}', of type {field}", value.origin)


def _inside(label: str, found: Misfit, field: Type) -> Misfit:
    return found._replace(problem=f"{label}: {found.problem}", origin=found.origin or field.origin)


def _different(value: Type, wanted: Type) -> Misfit:
    return Misfit(f"expected {wanted}, got {value}", conversion(value, wanted))


def conversion(value: Type, wanted: Type) -> str:
    """Return the suggested fix for a `value` that stands where a `wanted` is needed."""
    if value.kind == "Unit":
        return f"give a value of type {wanted}, or declare the type as `{wanted}?`"
    if (value.kind, wanted.kind) == ("Float", "Int"):
        return "use `round(…)`, or `idiv(a, b)` for integer division"
    if value.kind in ("Float", "String") and wanted.kind == "Decimal":
        return "convert the value with `decimal(…)`"
    if value.kind == "String" and wanted.kind in ("Int", "Float"):
        return f"use a number, or convert the String with `to_{wanted.kind.lower()}(…)`"
    if value.kind in t.NUMBERS and wanted.kind == "String":
        return "use a String, or convert the number with `to_string(…)`"
    return f"use a value of type {wanted}"
