"""The types that a program declares, and whether a value fits one."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.base.spelling import misspelt, nearest
from ..frontend.declarations.policies import CALLER_FIELDS
from ..frontend.expansion.builtin_types import formatted_types, has_int_keys
from ..frontend.expansion.decimals import has_decimals
from ..frontend.expansion.wire_notes import PATCHED, note_of
from ..frontend.program import REQUEST, Program, sections
from ..frontend.source import Span
from ..resolve.annotations.claims import claims_record
from ..resolve.code.bodies import Body
from ..resolve.code.name_resolution import resolve
from . import model as t
from .layouts import Layouts
from .model import Absence, Type

RECORD_MARK = "_type"

_BUILT_IN = {kind: Type(kind, declared=True) for kind in t.SCALARS} | {"BigInt": t.INT}
_UNCHECKED_STRING = t.STRING.optional(Absence.UNCHECKED)
REQUEST_FIELDS = {
    **dict.fromkeys(("via", "method", "url", "path", "base64", "ip"), t.STRING),
    **dict.fromkeys(("query", "cookies"), t.MAP),
    "headers": t.HEADERS,
    "body": t.JSON_STRING.optional(Absence.UNCHECKED),
    "files": t.LIST,
    "user": _UNCHECKED_STRING,
    "roles": t.list_of(t.STRING),
}


class Misfit(NamedTuple):
    """Why a value does not fit a type. `origin` is the part to blame, if it is not the whole."""

    problem: str
    fix: str
    origin: Span | None = None
    absent: Type | None = None  # the optional type, if `()` is all that is wrong


class Declarations:
    """The declared types of one program. Type parameters are `Any` unless it `has_variables`."""

    def __init__(self, program: Program, has_variables: bool = False) -> None:
        self.has_variables = has_variables
        self.program = program
        self._formats = formatted_types(program)
        self._types: dict[int, tuple[Type, n.TypeRef]] = {}  # the reference reserves its id
        self._version = program.analyses.tracker.version
        self._sums = {info.type_name for info in program.variants.values()}
        self._has_decimals = has_decimals(program)
        self.layouts = Layouts(program)
        self._fields = {
            name: self._record_fields(name, record) for name, record in program.records.items()
        }
        fields = (*record.values() for record in self._fields.values())
        self.has_deep_patches = any(map(self.whole, fields))
        self._policy_spans = [
            part.span
            for cell in program.all_cells
            for part in cell.sections
            if isinstance(part, n.Policy | n.Tenant)
        ]
        self._signals = {
            (id(cell), item.name): item.returns
            for cell in program.all_cells
            for face in sections(cell, n.Face)
            for item in face.declarations
            if isinstance(item, n.Signature) and item.kind == "signal"
        }
        self._claims = claims_record(program)
        self._compared: dict[tuple[str, str, bool], Misfit | None] = {}

    def _record_fields(self, name: str, record: n.RecordFields) -> dict[str, Type]:
        owner = name if name in self.layouts.renamed else ""
        return {
            f.name: self.type(f.type)._replace(omissible=record.partial, owner=owner)
            for f in record.fields
        }

    def defaulted(self, record: str) -> set[str]:
        """Return the names of a record's fields that have a default."""
        return {f.name for f in self.program.records[record].fields if f.default is not None}

    def nullable(self, record: str) -> set[str]:
        """Return the names of the fields that a record has as `()` unless they are given."""
        if self.program.records[record].partial:
            return set()
        return {name for name, kind in self._fields[record].items() if kind.absence or kind.dynamic}

    def completed(self, record: str) -> set[str]:
        """Return the names of the fields that a value gets when it becomes a record."""
        return self.defaulted(record) | self.nullable(record)

    def is_patch(self, kind: Type) -> bool:
        return kind.kind == "Record" and self.program.records[kind.name].partial

    def whole(self, kind: Type) -> Type | None:
        """Return the record for the type of a field that `Patch` has turned into a patch."""
        name = note_of(kind.ref, PATCHED) if kind.ref and kind.kind == "Record" else None
        return self.type(n.TypeRef(name)) if name else None

    def records_in(self, kind: Type) -> set[str]:
        """Return the records in a type, however deep inside."""
        pending, records = [kind], set[str]()
        while pending:
            inner = pending.pop()
            if inner.kind != "Record" or inner.name not in records:
                records |= {inner.name} & self._fields.keys()
                pending += filter(None, (inner.item, *inner.members, *inner.parts))
                pending += (self.fields(inner) or {}).values()
        return records

    def is_constrained(self, ref: n.TypeRef) -> bool:
        """Return whether a type has a constraint, however deep inside."""
        pending: list[n.Node] = [ref]
        seen = set()
        while pending:
            for node in walk(pending.pop()):
                if isinstance(node, n.Property):
                    return True
                if isinstance(node, n.TypeRef) and node.name not in seen:
                    seen.add(node.name)
                    pending += self.program.sums.get(node.name, {}).values()
                    pending += filter(None, [self.program.records.get(node.name)])
        return False

    def formatted(self, name: str) -> Type:
        """Return the type UUID, Date or DateTime, or String if the program lacks it."""
        return t.STRING._replace(name=name) if name in self._formats else t.STRING

    def slot_key(self, slot: n.Slot) -> Type:
        """Return the type of a slot's keys."""
        is_keyed = len(slot.type.args) == 2
        found = self.type(slot.type.args[0]) if is_keyed else t.STRING
        return found if found.format or found.kind in ("Int", "Variant", "List") else t.STRING

    def type(self, ref: n.TypeRef | None) -> Type:
        """Return the type that `ref` names. A name that is no type is documentation: `Any`."""
        if ref is None:
            return t.ANY
        if id(ref) not in self._types:
            if self._version != (version := self.program.analyses.tracker.version):
                self._version, self._types = version, {}  # or it would hold all replaced code
            self._types[id(ref)] = self._type(ref), ref
        return self._types[id(ref)][0]

    def _type(self, ref: n.TypeRef) -> Type:
        if ref.variable and self.has_variables:
            found = Type("Variable", ref.variable, declared=True)
        elif ref.body is not None:
            body = self.type(ref.body)
            found = t.RESPONSE if body.dynamic else t.response_of(body)
        elif ref.name in ("List", "Map"):
            found = self._collection(ref)
        elif ref.name == n.TUPLE:
            found = t.tuple_of(map(self.type, ref.args))._replace(declared=True)
        elif ref.name in self._formats:
            found = self.formatted(ref.name)
        elif ref.name in self.program.records:
            found = Type("Record", ref.name, declared=True)
        elif ref.name in self._sums:
            found = Type("Variant", ref.name, declared=True)
        elif ref.name == "Decimal" and not self._has_decimals:
            found = t.ANY
        else:
            found = _BUILT_IN.get(ref.name, t.ANY)
        if found.dynamic:
            return found
        return (found.optional() if ref.optional else found)._replace(ref=ref)

    def _collection(self, ref: n.TypeRef) -> Type:
        item = self.type(ref.args[-1]) if ref.args else t.ANY
        collection = t.list_of(item) if ref.name == "List" else t.map_of(item)
        key = t.INT if has_int_keys(self.program, ref) else None
        has_restricted_keys = len(ref.args) == 2 and self._restricts_keys(ref.args[0])
        key_ref = ref.args[0] if has_restricted_keys else None
        return collection._replace(declared=True, key=key, key_ref=key_ref)

    def _restricts_keys(self, key: n.TypeRef) -> bool:
        return bool(key.constraints) or key.name in self._formats or key.name in self._sums

    def accepted(self, handler: n.Handler) -> list[Type]:
        """Return the types of the arguments that a handler accepts."""
        found = [self.type(param.type) for param in handler.params]
        if handler.name == "request" and len(found) > 2:
            found[2] = t.ANY  # the body, which the server passes without validating it
        return found

    def parameters(self, handler: n.Handler, authenticated: bool) -> list[Type]:
        """Return the types that a handler's parameters have in its body."""
        fields = {**REQUEST_FIELDS, "claims": self.claims(authenticated)}
        if handler.span in self._policy_spans:
            fields = {name: fields[name] for name in CALLER_FIELDS}
        request = t.shape({**fields, "user": t.STRING} if authenticated else fields)
        return [
            request if kind.dynamic and param.type.name == REQUEST else kind
            for param, kind in zip(handler.params, self.accepted(handler), strict=True)
        ]

    def claims(self, authenticated: bool) -> Type:
        """Return the type of a caller's claims. An anonymous caller has none of them."""
        if not self._claims:
            return t.MAP
        if authenticated:
            return Type("Record", self._claims, declared=True)
        fields = self._fields[self._claims].items()
        return t.shape(
            {
                name: kind if kind.absence else kind.optional(Absence.UNCHECKED)
                for name, kind in fields
            }
        )

    def result(self, body: Body) -> Type:
        """Return the result type that a handler or its signal in the face declares."""
        return self.type(self.result_ref(body))

    def result_ref(self, body: Body) -> n.TypeRef | None:
        """Return the declaration of a handler's result type, if it has one.

        The face declares it for a handler without `->`. An untyped Map does not apply to one that
        only performs a command, as `book_trade` does in the paper. Clients get its `()` as `{}`.
        """
        if body.handler is None:
            return None
        if body.handler.returns is not None:
            return body.handler.returns
        in_face = self._signals.get((id(body.cell), body.name))
        is_untyped_map = in_face is not None and in_face.name == "Map" and not in_face.args
        return None if is_untyped_map and self._is_command(body) else in_face

    def _is_command(self, body: Body) -> bool:
        """Return whether a handler ends in a write without a value, and has no `return`."""
        resolution = resolve(self.program)
        match body.block.statements:
            case [*_, n.ExprStmt(n.Method(target, name))] if resolution.slot(body, target):
                has_no_value = name in ("set", "append")
                return has_no_value and n.Return not in map(type, resolution.nodes(body))
        return False

    def errors_in(self, kind: Type) -> list[Type]:
        """Return the members of a type that `?` may pass on."""
        return [
            option
            for option in kind.options
            if option.kind in ("Any", "Map") or "error" in (self.fields(option) or ())
        ]

    def fields(self, kind: Type) -> Mapping[str, Type] | None:
        """Return the fields of a Record or Shape, or None for any other type."""
        return self._fields[kind.name] if kind.kind == "Record" else kind.fields

    def csv_columns(self, row: Type, route: n.Handler | None = None) -> tuple[str, ...]:
        """Return the header of CSV without rows. The `Response<List<T>>` of a route overrides."""
        if route is not None and route.response is not None:
            declared = self.type(route.returns).element
            row = declared if self.fields(declared) else row
        return tuple(self.layouts.wire_name(row, name) for name in self.fields(row) or ())

    def paired_parts(self, value: Type, wanted: Type) -> Iterator[tuple[Type, Type]]:
        """Yield a value and its parts at any depth, each with what `wanted` declares for it."""
        pairs, seen = [(value, wanted)], set[tuple[str, str]]()  # records may be recursive
        for member, target in ((x, target) for part, target in pairs for x in part.options):
            yield member, target
            given, declared = self.fields(member), self.fields(target)
            if member.kind == target.kind == "Record":
                if member.name == target.name or (member.name, target.name) in seen:
                    continue
                seen.add((member.name, target.name))
            if given and declared:
                pairs += ((given[name], declared[name]) for name in given if name in declared)
            elif given and not target.element.dynamic:
                pairs += ((field, target.element) for field in given.values())
            elif member.item and target.item:
                pairs.append((member.item, target.item))

    def untyped_parts(self, value: Type, wanted: Type) -> Iterator[Type]:
        """Yield the parts of a value for which `wanted` declares only `Any` or a plain Map."""
        for part, target in self.paired_parts(value, wanted):
            is_plain_map = target.kind == "Map" and target.element.dynamic
            if target.dynamic or (is_plain_map and self.fields(part)):
                yield part

    def misfit(self, value: Type, wanted: Type, wider: bool = False) -> Misfit | None:
        """Return why a value of type `value` may not be a `wanted`, or None if it fits.

        With `wider`, records may have more fields than are wanted.
        """
        if value.dynamic or wanted.dynamic:
            return None
        if value.kind == "Unit":
            return None if wanted.absence else _different(value, wanted)
        for member in value.options:
            found = self._present_misfit(member, wanted, wider)
            if found is not None:
                return found
        if value.absence is Absence.CHECKED and not wanted.absence:
            fix = "handle `()` first, with `if`, `require` or `??`"
            return Misfit(f"expected {wanted}, got {value}", fix, absent=value)
        return None

    def _present_misfit(self, value: Type, wanted: Type, wider: bool) -> Misfit | None:
        if wanted.is_response:
            bodies = zip(value.parts, wanted.parts, strict=False)
            fits = value.is_response and not any(self.misfit(*pair, True) for pair in bodies)
            return None if fits else _different(value, wanted)
        if wanted.kind == "Record" and value.kind in t.MAPS:
            whole = None if self.is_patch(wanted) else self.whole(value)  # it is completed then
            return self._record_misfit(whole or value, wanted, wider)
        if wanted.kind == "Map" and value.kind in ("Record", "Shape"):
            for name, field in (self.fields(value) or {}).items():
                if found := self.misfit(field, wanted.element, wider):
                    return _inside(f"entry '{name}'", found, field)
            return None
        if value.kind != wanted.kind:
            widens = value.kind == "Int" and wanted.kind in t.NUMBERS
            return None if widens else _different(value, wanted)
        if value.parts and wanted.kind == "List":
            parts = wanted.parts or (wanted.element,) * len(value.parts)
            if len(parts) != len(value.parts) or any(map(self.misfit, value.parts, parts)):
                return _different(value, wanted)
        if wanted.item is not None:
            found = self.misfit(value.element, wanted.item, wider)
            if found is None or found.origin is not None:
                return found
            return found._replace(problem=f"expected {wanted}, got {value}")
        different = (
            wanted.kind in ("Variant", "Variable") or wanted.format
        ) and value.name != wanted.name
        return _different(value, wanted) if different else None

    def _record_misfit(self, value: Type, wanted: Type, wider: bool) -> Misfit | None:
        if value.kind == "Map":
            cannot_be = value.is_response or not value.element.dynamic
            return _different(value, wanted) if cannot_be else None
        if value.kind == "Shape":
            return next(self.field_misfits(value, wanted.name, wider), None)
        pair = value.name, wanted.name, wider
        if value.name != wanted.name and pair not in self._compared:
            self._compared[pair] = None  # assumed while comparing, as records may be recursive
            if next(self.field_misfits(value, wanted.name, wider), None) is not None:
                misfit = _different(value.present, wanted.present)
                fix = self._narrowing(value, wanted.name) or misfit.fix
                self._compared[pair] = misfit._replace(fix=fix)
        return self._compared.get(pair)

    def _narrowing(self, value: Type, record: str) -> str:
        """Return the fix for a value that has all fields of a record and further ones, or ""."""
        given, fields = self.fields(value) or {}, self._fields[record]
        further = [name for name in given if name not in fields and name != RECORD_MARK]
        if not further or fields.keys() - given.keys() - self.defaulted(record):
            return ""
        names = ", ".join(f'"{name}"' for name in further)
        return f"only a route's result drops further fields: write `without(…, {names})`"

    def field_misfits(self, value: Type, record: str, wider: bool = False) -> Iterator[Misfit]:
        """Yield the mismatched, unknown and missing fields of a value that must be a `record`."""
        misspelled = set()
        given, fields = self.fields(value) or {}, self._fields[record]
        for name, field in given.items():
            if name in fields:
                if found := self.misfit(field, fields[name], wider):
                    yield _inside(f"field '{name}' of '{record}'", found, field)
            elif name != RECORD_MARK and (
                not wider or (misspelt(name, fields.keys() - given.keys()) and not value.name)
            ):
                near = nearest(name, fields)
                suggestion = f" (did you mean '{near}'?)" if near else ""
                fix = f"use a field of {record}: {', '.join(fields)}"
                if not near and len(given) > len(fields):
                    fix = self._narrowing(value, record) or fix
                misspelled.add(near)
                yield Misfit(f"'{record}' has no field '{name}'{suggestion}", fix, field.origin)
        excused = misspelled | self.defaulted(record)
        for name, field in fields.items():
            is_given = name in given and not given[name].omissible
            if not (is_given or name in excused or field.when_read.absence or field.dynamic):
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
    if wanted.is_outcome or value.is_outcome:
        return "read the value of the `try`, as in `try { … }.value ?? default`"
    if wanted.is_response:
        return "write `response(status, body)`, with a body of the declared type"
    if value.is_response:
        return (
            "reject a request with `require … else` or `fail(…)`, instead of returning a response"
        )
    if wanted.format:
        function = "to_uuid" if wanted.format == "UUID" else wanted.format.lower()
        return f"convert the value with `{function}(…)`"
    if (value.kind, wanted.kind) == ("Float", "Int"):
        return "use `round(…)`, or `idiv(a, b)` for integer division"
    if value.kind in ("Float", "String") and wanted.kind == "Decimal":
        return "convert the value with `decimal(…)`"
    if value.is_time and wanted.kind in ("Int", "Float"):
        return "use a number; `parse_time(…)` converts a time to Unix milliseconds"
    if value.kind == "String" and wanted.kind in ("Int", "Float"):
        return f"use a number, or convert the String with `to_{wanted.kind.lower()}(…)`"
    if value.kind in t.NUMBERS and wanted.kind == "String":
        return "use a String, or convert the number with `to_string(…)`"
    return f"use a value of type {wanted}"
