"""Finds the occurrences of a record field.

Records are typed by structure, so the same field also appears in the literals and in the other
records that are used in place of its record. Each such use links two owners of the field's name,
and linked owners can only be renamed together.
"""

import re
from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from itertools import product

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtin_signatures import FIELD_NAME, Parameter
from ..frontend.catalogue.builtins import builtin_named, has_trait
from ..frontend.declarations.foreign_keys import foreign_keys
from ..frontend.expansion.form_records import NEW_FORM
from ..frontend.program import Program, slots_of
from ..frontend.source import Source, Span
from ..resolve import resolve
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import calls
from ..typecheck import infer
from ..typecheck.model import ANY, Type
from .symbol_index import Occurrence, Symbol, SymbolIndex, SymbolKind

Owner = Hashable
"""The span of a field's declaration, or what identifies the field of an anonymous record."""

_KEY_PARAMETERS = frozenset({"key", "measure", "order", "more"})
"""The parameters of Map and query builtins that take a field's name among other strings."""
_PATH = re.compile(r'"?(?:lowercase\s*\(\s*)?([\w.]+)')


class FieldUses:
    """The fields of a program that are called `name`."""

    def __init__(self, program: Program, name: str) -> None:
        self.program, self.name = program, name
        self._types, self._resolution = infer(program), resolve(program)
        self._declarations = self._types.declarations
        self.declared = {
            record: field
            for record, fields in program.own_records.items()
            for field in fields.fields
            if field.name == name
        }
        self._links: defaultdict[Owner, set[Owner]] = defaultdict(set)
        self._owners: dict[tuple[Source, int], Owner] = {}
        self._keys: dict[Span, int] = {}  # the offset of the key, by the span of its value
        self._shorthands: set[tuple[Source, int]] = set()
        self._constants: dict[str, n.Const] = {}
        self._compared: set[tuple[str, str]] = set()
        self._escaping: set[Owner] = set()  # those whose values lose their type somewhere
        self._untyped: list[Span] = []
        self._obstacles: dict[Owner, tuple[Span, str]] = {}
        if self.declared:
            self._scan()

    def owners_at(self, path: str, offset: int) -> set[Owner]:
        """Return the owner of the field at a position, and all that are linked to it."""
        pending = [
            owner
            for (source, start), owner in self._owners.items()
            if source.path == path and 0 <= offset - start <= len(self.name)
        ]
        found = set(pending)
        for owner in pending:
            pending += self._links[owner] - found
            found |= self._links[owner]
        return found

    def index(self, owners: set[Owner]) -> SymbolIndex:
        """Return the occurrences of linked owners as one symbol, if a record type declares it."""
        found, symbol = SymbolIndex(), Symbol(SymbolKind.FIELD, self.name)
        spans = owners & {field.span for field in self.declared.values()}
        starts = {(span.source, span.start) for span in spans if isinstance(span, Span)}
        if not starts:
            return found
        for at, owner in self._owners.items():
            if owner in owners:
                end = at[1] + len(self.name)
                found.note(Occurrence(*at, end, symbol, at in starts, at in self._shorthands))
        return found

    def obstacle(self, owners: set[Owner]) -> tuple[Span, str] | None:
        """Return a use that a rename could silently break, with the reason."""
        if self._untyped and owners & self._escaping:
            return self._untyped[0], "it may be read from an untyped value; declare that type"
        return next((found for one, found in self._obstacles.items() if one in owners), None)

    # --- Owners -----------------------------------------------------------------------------------

    def _own(self, kind: Type) -> Iterator[Owner]:
        """Yield the owners of the field in the members of a type."""
        for one in kind.options:
            fields = self._declarations.fields(one) or {}
            if self.name in fields:
                declared = self.declared.get(one.name)
                origin = fields[self.name].origin or one.origin or frozenset(fields)
                yield origin if declared is None else declared.span

    def _nested(self, kind: Type) -> Iterator[Type]:
        """Yield a type and all types inside it."""
        pending, seen = list(kind.options), set()
        for one in pending:
            if one.kind != "Record" or one.name not in seen:
                seen.add(one.name if one.kind == "Record" else "")
                yield one
                inner = (one.item, *one.parts, *(self._declarations.fields(one) or {}).values())
                pending += (*part.options for part in inner if part)

    def _within(self, kind: Type) -> set[Owner]:
        return {*self._own(one) for one in self._nested(kind)}

    def _join(self, owners: Sequence[Owner]) -> None:
        for owner in owners:
            self._links[owner].update(owners)

    def _link(self, found: Type, wanted: Type) -> None:
        """Note that a value of one type is used as another."""
        for one, other in ((a, b) for a in found.options for b in wanted.options):
            if one.kind == other.kind == "Record":  # only these can be recursive
                if (one.name, other.name) in self._compared:
                    continue
                self._compared.add((one.name, other.name))
            own, others = self._declarations.fields(one), self._declarations.fields(other)
            if own and others:
                self._join([*self._own(one), *self._own(other)])
                for name in own.keys() & others.keys():
                    self._link(own[name], others[name])
            elif one.is_response and one.parts:
                self._link(one.parts[0], other)
            elif other.item and not other.item.dynamic:
                items = own.values() if own else (one.element,)
                for item in items:
                    self._link(item, other.item)
            elif other.kind in ("Any", "Map", "List"):
                self._escaping |= self._within(one)

    def _note(self, span: Span, start: int, kind: Type) -> None:
        """Record a use of the field of `kind`, unless an expansion has moved it from `start`."""
        if not re.compile(rf"\b{self.name}\b").match(span.source.text, start):
            return
        if owners := list(self._own(kind)):
            self._join([self._owners.setdefault((span.source, start), owners[0]), *owners])
        elif kind.dynamic or (kind.kind == "Map" and kind.element.dynamic):
            self._untyped.append(span)

    # --- Uses -------------------------------------------------------------------------------------

    def _scan(self) -> None:
        for record, field in self.declared.items():
            self._note(field.span, field.span.start, Type("Record", record))
        for module in self.program.modules:
            for node in walk(module):
                self._scan_written(node)
        for cell in self.program.all_cells:
            for slot in slots_of(cell).values():
                self._scan_properties(slot)
            self._scan_target_fields(cell)
        for body in self._resolution.bodies():
            nodes = self._resolution.nodes(body)
            self._link(self._types.of(body.root), self._types.result(body))
            for node in nodes:
                self._scan_flow(body, node)
                self._scan_access(body, node)
            for node in calls(nodes):
                if self._resolution.builtin(body, node):
                    self._scan_builtin(node)

    def _scan_written(self, node: n.Node) -> None:
        """Locate the keys that have no node of their own, and the shorthands `{ name }`."""
        source = node.span.source
        if isinstance(node, n.Const):
            self._constants[node.name] = node
        if isinstance(node, n.Name | n.Binding) and node.name == self.name:
            self._shorthands.add((source, node.span.start))
        if isinstance(node, n.Record | n.MapPattern):
            begin = node.span.start
            for key, value in node.fields:
                if key == self.name:
                    written = re.compile(rf"\b{key}\s*:").search(
                        source.text, begin, value.span.start
                    )
                    start = self._keys[value.span] = (
                        written.start() if written else value.span.start
                    )
                    if isinstance(node, n.Record) and node.name in self.declared:
                        self._note(node.span, start, Type("Record", node.name))
                begin = value.span.end

    def _scan_properties(self, slot: n.Slot) -> None:
        for argument in (*one.args for one in slot.all_properties if one.name != "evict"):
            self._scan_path(argument.span, self._declarations.type(slot.type).element)

    def _scan_target_fields(self, cell: n.Cell) -> None:
        for key in foreign_keys(cell):
            if key.target_field and (parent := key.parent(self.program)):
                span, rows = key.declaration.args[0].span, self._declarations.type(parent.type)
                self._note(span, span.end - len(key.target_field), rows.element)

    def _scan_path(self, span: Span, kind: Type) -> None:
        """Follow `a.b`, which may be quoted or in `lowercase(…)`, from a value of type `kind`."""
        if path := _PATH.match(span.source.text, span.start, span.end):
            start = path.start(1)
            for name in path[1].split("."):
                self._note(span, start, kind)
                kind, start = self._field_type(kind, name), start + len(name) + 1

    def _field_type(self, kind: Type, name: str) -> Type:
        return (self._declarations.fields(kind) or {}).get(name, ANY)

    def _scan_flow(self, body: Body, node: n.Node) -> None:
        of = self._types.of
        if (wanted := self._types.facts.expected.get(id(node))) is not None:
            self._link(of(node), wanted)
        match node:
            case n.Return(value):
                self._link(of(value), self._types.result(body))
            case n.Binary("==" | "!=" | "??", left, right):
                self._link(of(left), of(right))
            case n.ListLit(items, is_tuple=False):
                for item in items:
                    self._link(of(item), of(node).element)
            case n.If(_, then, otherwise) if otherwise:
                self._link(of(then), of(node))
                self._link(of(otherwise), of(node))
            case n.Match(subject, arms):
                for arm in arms:
                    self._link(of(arm.body), of(node))
                    for pattern in arm.patterns:
                        self._scan_pattern(pattern, of(subject))

    def _scan_pattern(self, pattern: n.Node, kind: Type) -> None:
        match pattern:
            case n.MapPattern(fields):
                for key, inner in fields:
                    if key == self.name:
                        self._note(inner.span, self._keys.get(inner.span, inner.span.start), kind)
                    self._scan_pattern(inner, self._field_type(kind, key))
            case n.ListPattern(items):
                for at, inner in enumerate(items):
                    self._scan_pattern(inner, dict(enumerate(kind.parts)).get(at, kind.element))
            case n.VariantPattern(name) if name in self.program.variants:
                variant = self.program.variants[name].decl
                named = ((one, dict(variant.fields).get(key)) for key, one in pattern.fields)
                for inner, ref in (*zip(pattern.items, variant.types, strict=False), *named):
                    self._scan_pattern(inner, self._declarations.type(ref))

    def _scan_access(self, body: Body, node: n.Node) -> None:
        if not isinstance(node, n.Field | n.Method):
            return
        span, kind = node.span, self._types.of(node.target)
        if (slot := self._resolution.slot(body, node.target)) is not None:
            typed = self._declarations.type(slot[1].type)
            if isinstance(node, n.Method) and node.args and not self._within(typed):
                reason = f"it is stored without its type, which `{slot[1].name}` must declare"
                for owner in self._within(self._types.of(node.args[-1])):
                    self._obstacles[owner] = span, reason
            return
        keys = [node.name] if isinstance(node, n.Field) else [_text(one) for one in node.args]
        if keys[:1] != [self.name]:
            return
        if isinstance(node.target, n.Name) and node.target.name.endswith(n.PARTS):
            self._note(span, self._keys.get(span, span.start), kind)  # destructuring
        elif isinstance(node, n.Field):
            self._note(span, span.end - len(self.name), kind)
        else:
            self._scan_path(node.args[0].span, kind)

    def _scan_builtin(self, call: n.Call) -> None:
        name, args, result = call.name, call.args, self._types.of(call)
        kinds = [self._types.of(one) for one in args]
        if has_trait(name, "copies-fields") and not name.endswith("_join"):
            for kind in kinds[: 2 if name in (n.MAP_MERGE, "concat") else 1]:
                self._link(kind, result)
        if name == NEW_FORM and kinds:
            self._link(kinds[0], self._field_type(result, "value"))
        if name == "push" and kinds:
            self._link(kinds[-1], result.element)
        if (result.item or result).dynamic and not result.is_response:
            self._escaping.update(*map(self._within, kinds))
        subject = result if isinstance(call, n.RecordBuilder) or not kinds else kinds[0]
        subject = subject.element if subject.kind == "List" else subject
        subjects = [subject]
        if name.endswith("_join"):  # its key names a field of both Lists
            subjects += [kind.element for kind in kinds[1:2]]
        for position, rows in product(_field_positions(name, len(args)), subjects):
            self._scan_key(args[position], args, rows)

    def _scan_key(self, key: n.Expr, args: Sequence[n.Expr], rows: Type) -> None:
        if self.name in _text(key).split("."):
            for span in (key.span, *self._constant_keys(key, args)):
                self._scan_path(span, rows)
        elif re.search(rf"\b{self.name}\b", _text(key)):
            reason = "it is part of a string; use a lambda there"
            self._obstacles |= dict.fromkeys(self._own(rows), (key.span, reason))

    def _constant_keys(self, key: n.Expr, args: Sequence[n.Expr]) -> Iterator[Span]:
        """Yield where `key` is written if it is part of a constant, whose copies have lost that."""
        constant = self._constants.get(key.span.text.rpartition(".")[2])
        if constant is None:
            return
        for node in walk(constant):
            if isinstance(node, n.Call) and node.args[::2] == tuple(args[::2]):
                yield from (one.span for one in node.args[::2] if one == key)


def _field_positions(name: str, count: int) -> list[int]:
    """Return the positions at which a call of a builtin with `count` arguments may name a field."""
    builtin = builtin_named(name)
    positions = set()
    if builtin is not None:
        for signature, position in product(builtin.signatures, range(count)):
            parameter = signature.parameter(position)
            if parameter is not None and _takes_field(parameter, builtin.family):
                positions.add(position)
    if not positions and count > 1:
        return [1]  # It may still mention fields, as the template of `render_each` does.
    return sorted(positions)


def _takes_field(parameter: Parameter, family: str) -> bool:
    is_key = family in ("maps", "queries") and parameter.name in _KEY_PARAMETERS
    return is_key or FIELD_NAME in parameter.type


def _text(node: n.Node) -> str:
    """Return the text of a string without interpolation, or ""."""
    return node.value if isinstance(node, n.Str) and node.parts == (node.value,) else ""
