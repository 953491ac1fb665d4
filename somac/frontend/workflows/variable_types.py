"""The types of a workflow's variables, as far as declarations give them.

Lowering precedes type checking, which verifies these types. None means unknown.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from .. import nodes as n
from ..ast_walk import bound_names, walk
from ..builtins import BUILTINS
from ..operators import COMPARISONS
from ..program import REQUEST, Program, handlers_of, slots_of
from ..settings import setting_read
from ..slot_operations import canonical_name

Scope = Mapping[str, n.TypeRef | None]

ANY, BOOL, INT, MAP, STRING = map(n.TypeRef, ("Any", "Bool", "Int", "Map", "String"))
_WIDEST_FIRST = ("Any", "String", "Decimal", "Float", "Int")
_KEEP_TYPE = ("filter", "sort", "sort_by", "reverse", "distinct", "take", "drop", "slice", "abs")
_KEEP_TIME = ("add_days", "add_months")
_RESULTS = {"uuid": "UUID", "today": "Date", "date": "Date", "decimal": "Decimal"}
_RESULTS |= {"utc_now": "DateTime", "datetime": "DateTime", "map": "Map", "merge": "Map"}


def plain(declared: n.TypeRef) -> n.TypeRef:
    """Return a type without constraints, wire notes and type variables."""
    return n.TypeRef(declared.name, tuple(map(plain, declared.args)), declared.optional)


def optional(declared: n.TypeRef | None, is_optional: bool = True) -> n.TypeRef | None:
    return declared and replace(declared, optional=is_optional and declared.name != ANY.name)


def list_of(item: n.TypeRef | None) -> n.TypeRef:
    return n.TypeRef("List", (item,) if item and item != ANY and item.name != n.TUPLE else ())


def item_of(collection: n.TypeRef | None) -> n.TypeRef | None:
    return collection and (collection.args[-1] if collection.args else ANY)


def present_names(condition: n.Node, holds: bool) -> Iterator[str]:
    """Yield the variables that are not `()` if a condition has the value `holds`."""
    match condition:
        case n.Binary(op, n.Name(name), n.Unit()) if op == ("!=" if holds else "=="):
            yield name
        case n.Binary(op, left, right) if op == ("&&" if holds else "||"):
            yield from (*present_names(left, holds), *present_names(right, holds))


class Declarations:
    """The declarations that the code of one cell can name."""

    def __init__(self, program: Program, cell: n.Cell) -> None:
        self.program = program
        self.cell = cell

    def handler(self, name: str) -> tuple[n.Cell, n.Handler] | None:
        qualifier, _, own = name.rpartition(".")
        cell = self.program.cells_by_name.get(qualifier, self.cell)
        if handler := handlers_of(cell).get(own):
            return cell, handler
        return next(iter(self.program.handlers_for(cell, name)), None)

    def slot(self, node: n.Node) -> n.Slot | None:
        if not isinstance(node, n.Name):
            return None
        others = (slot for _, slot in self.program.slots_for(self.cell, node.name))
        return slots_of(self.cell).get(node.name) or next(others, None)

    def type_of(self, node: n.Node, scope: Scope) -> n.TypeRef | None:
        declared = self._type_of(node, scope)
        return declared and plain(declared)

    def _type_of(self, node: n.Node, scope: Scope) -> n.TypeRef | None:
        if setting := setting_read(node):
            return self.program.settings[setting].field.type
        match node:
            case n.Name(name) | n.Call(name) | n.Record(name) if name in self.program.variants:
                return n.TypeRef(self.program.variants[name].type_name)
            case n.Name(name):
                return scope.get(name)
            case n.Record(name):
                return n.TypeRef(name)
            case n.Call(name, args):
                return self._result(name, args, scope)
            case n.Field() | n.Method():
                return self._member(node, scope)
            case n.Binary(op, left, right):
                return _operation(op, self.type_of(left, scope), self.type_of(right, scope))
            case n.Unary(_, value) | n.Block((n.ExprStmt(value),)):
                return self.type_of(value, scope)
            case n.ListLit(items):
                return list_of(self._common(items, scope))
            case n.If(_, then, otherwise) if otherwise:
                return self._common((then, otherwise), scope)
            case n.Match(subject, (n.Arm((n.Binding(),)),), sugar=True):  # `x ?? fail(…)`
                return optional(self.type_of(subject, scope), False)
        literal = n.SCALAR_LITERAL_TYPES.get(type(node))
        return n.TypeRef(literal) if literal else None

    def _common(self, nodes: tuple[n.Node, ...], scope: Scope) -> n.TypeRef | None:
        types = {self.type_of(node, scope) for node in nodes}
        return types.pop() if len(types) == 1 else None

    def _result(self, name: str, args: tuple[n.Expr, ...], scope: Scope) -> n.TypeRef | None:
        builtin, callee = BUILTINS.get(name), self.handler(name)
        if builtin is None or (callee and builtin.yields_to_handlers):
            return callee[1].returns if callee and not callee[1].type_params else None
        match name, args:
            case "range", _:
                return list_of(INT)
            case "map", (items, n.Lambda(param, body)):
                item = item_of(self.type_of(items, scope))
                return list_of(self.type_of(body, {**scope, param: item}))
            case "sum", (items,):
                return item_of(self.type_of(items, scope))
            case "min" | "max" | "round", (first, second):
                left, right = self.type_of(first, scope), self.type_of(second, scope)
                if left and left.name in ("Date", "DateTime"):
                    return n.TypeRef(left.name)
                return _operation("+", left, right)
            case _, (first, *_) if name in (*_KEEP_TYPE, *_KEEP_TIME):
                return self.type_of(first, scope)
        result = _RESULTS.get(name, builtin.result)
        return n.TypeRef(result) if result else None

    def _member(self, node: n.Field | n.Method, scope: Scope) -> n.TypeRef | None:
        slot = self.slot(node.target)
        owner = self.type_of(node.target, scope) or (slot.type if slot else None)
        if owner is None or owner == ANY:
            return owner
        if record := self.program.records.get(owner.name):
            return next((field.type for field in record.fields if field.name == node.name), None)
        if owner.name == REQUEST:
            return None
        item, operation = item_of(owner), canonical_name(node.name)
        if owner == MAP and isinstance(node, n.Field):
            return ANY
        return {
            "get": optional(item),
            n.INDEX: optional(item, owner.name == MAP.name or bool(item and item.optional)),
            n.ARGUMENT: item,
            "has": BOOL,
            "len": INT,
            "keys": list_of(next(iter(owner.args), STRING)),
            "values": list_of(item),
            "list": list_of(item),
        }.get(operation)

    def bindings(self, pattern: n.Pattern, subject: n.TypeRef | None) -> Scope:
        """Return the variables of a pattern that matches a value of the type `subject`."""
        if isinstance(pattern, n.Binding):
            return {pattern.name: subject and plain(subject)}
        names = (name for node in walk(pattern) for name in bound_names(node))
        scope: dict[str, n.TypeRef | None] = dict.fromkeys(names)
        if isinstance(pattern, n.VariantPattern) and pattern.name in self.program.variants:
            variant = self.program.variants[pattern.name].decl
            named = ((part, dict(variant.fields).get(name)) for name, part in pattern.fields)
            for part, declared in (*zip(pattern.items, variant.types, strict=False), *named):
                scope.update(self.bindings(part, declared))
        return scope


def _operation(op: str, left: n.TypeRef | None, right: n.TypeRef | None) -> n.TypeRef | None:
    if op in (*COMPARISONS, "&&", "||"):
        return BOOL
    if left is None or right is None:
        return None
    if op == "??":
        return optional(left, right.optional)
    if left.name in ("Date", "DateTime"):
        return left if right == INT else INT
    if left.name == "List":
        return left if left == right else list_of(None)
    widest = next((name for name in _WIDEST_FIRST if name in (left.name, right.name)), None)
    return None if widest is None or (op, widest) == ("/", "Int") else n.TypeRef(widest)
