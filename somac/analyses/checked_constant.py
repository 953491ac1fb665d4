"""Types a constant as the result of a handler, so that a default has the same value as in code.

    HOLD.m.values       →       the program's types, and `on _constant() { HOLD.m.values }`

`frontend/expansion/constant_evaluator.py` reaches this module through `Program.type_constant`.
"""

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from operator import attrgetter
from types import SimpleNamespace

from somart.core import ops
from somart.core.model.stored_types import Encoded
from somart.core.storage.default_codec import encode_default
from somart.core.values import Value
from somart.core.values.response_marker import response_property
lazy from somart.core import std
lazy from somart.core.queries.sorting import Order
lazy from somart.core.validation.codecs import TESTED_CODECS, Codecs

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.constant_types import FieldDefault, NotConstant
from ..frontend.program import Program, sections
from ..resolve.stored.runtime_types import runtime_type
from ..resolve.stored.type_facts import codecs_for
from ..resolve.web.html_contexts import Interpolation, Link, read_template
from ..typecheck.conversions import Conversion
from ..typecheck.model import Type
from ..typecheck.program_types import infer
from ..typecheck.rules.orders import enums_in, has_typed_items, key_count, named_fields, sort_keys
from .encoded_urls import encoded_urls

_FIELD_READERS: dict[str, Callable[[Value, str], Value]] = {
    "entry": ops.entry,
    "property": ops.field,
    "either": ops.own_field,
    "response": response_property,
}


def _program_of(constant: n.Expr, program: Program) -> Program:
    """Return a program that has the types of `program`, and one handler that returns `constant`."""
    span = constant.span
    types = (
        replace(cell, sections=(*sections(cell, n.RecordFields), *sections(cell, n.Variants)))
        for cell in program.all_cells
        if cell.kind == "type" or cell.name in program.records
    )
    body = n.Block((n.ExprStmt(constant, span=span),), span=span)
    cell = n.Cell(
        "cell", "_Constant", (n.Handler("_constant", (), (), body, span=span),), span=span
    )
    return replace(program.with_cells((*types, cell)), workflows=(), sequential=None)


def _escaped(part: Interpolation, value: Value, encoded: Container[int]) -> str:
    escape: Callable[[Value], str] = getattr(std, part.escaping(id(part.hole.expr) in encoded))
    if not part.opening:
        return escape(value)
    if part.is_boolean:
        return std.boolean_attribute(part.opening, value, part.is_custom)
    return std.optional_attribute(part.opening, escape, value)


class CheckedConstant:
    """The `ConstantTypes` of one constant. Each of its nodes must occur in it only once."""

    def __init__(self, constant: n.Expr, program: Program, default: FieldDefault) -> None:
        self._constant, self._program, self._default = constant, program, default
        self._types = infer(_program_of(constant, program))

    @cached_property
    def _codecs(self) -> Codecs:
        """The codecs of the constant's own types, since the defaults of others may need it."""
        variants, declared = self._program.variants, []
        for node in walk(self._constant):
            match node:
                case n.Name(name) | n.Call(name) | n.Record(name):
                    declared.append(variants[name].type_name if name in variants else name)
                case n.Str(type=n.TypeRef() as ref) | n.Let(type=n.TypeRef() as ref):
                    declared.append(runtime_type(ref))
        return codecs_for(declared, self._program, self._encoded_default)

    def _encoded_default(self, field: n.Param) -> Encoded | None:
        value = self._default(field)
        return None if value is None else encode_default(value)

    def converted(self, node: n.Node, value: Value) -> Value:
        return self._applied(self._types.conversion(node), value)

    def _applied(self, how: Conversion | None, value: Value) -> Value:
        if how is None:
            return value
        name, args = how.runtime_call("")
        function = attrgetter(name)(SimpleNamespace(ops=ops, std=std, codecs=self._codecs))
        return function(self._applied(how.first, value), *args)

    def call(self, node: n.Call, name: str, values: list[Value]) -> Value:
        match node.args:
            case _, n.Str(type=n.TypeRef() as declared), *_:
                name, values = f"typed_{name}", [values[0], runtime_type(declared), *values[2:]]
        function = self._ordered(node) or getattr(std, name)
        token = TESTED_CODECS.set(self._codecs)
        try:
            return function(*values)
        finally:
            TESTED_CODECS.reset(token)

    def markup(self, parts: Sequence[str | n.Hole], value: Callable[[n.Hole], Value]) -> Value:
        template = read_template(parts)
        if template.problems:
            raise NotConstant(template.problems[0].message)

        def rendered(part: str | Interpolation | Link) -> str:
            if isinstance(part, Link):
                return std.joined_url(*map(rendered, part.pieces))
            if isinstance(part, str):
                return part
            return _escaped(
                part, value(part.hole), encoded_urls(self._types.declarations.program).encoded
            )

        return std.markup("".join(map(rendered, template.parts)))

    def operator(self, node: n.Binary) -> Callable[[Value, Value], Value] | None:
        if function := self._types.time_function(node):
            return partial(self._time_arithmetic, function, node)
        if enums := self._types.compared_enums(node):
            return lambda left, right: self._order(enums).holds(left, node.op, right)
        return None

    def _time_arithmetic(self, function: str, node: n.Binary, left: Value, right: Value) -> Value:
        if function == "time_between":
            return std.time_between(right, left)
        if self._types.of(node.right).is_time:
            return std.add_time(right, left)
        return std.add_time(left, ops.neg(right) if node.op == "-" else right)

    def field(self, node: n.Field, target: Value) -> Value:
        access = self._types.field_access(node)
        if access not in _FIELD_READERS:
            raise NotConstant(f"it reads `{node.name}`, which only a handler can do")
        read = ops.field if node.name in ("first", "last") else _FIELD_READERS[access]
        return read(target, node.name)

    # --- Orders -----------------------------------------------------------------------------------

    def _ordered(self, call: n.Call) -> Callable[..., Value] | None:
        match call.name, call.args:
            case "sort", (rows, *_):
                return self._sorted_items(self._types.of(rows))
            case "sort_by", (_, _, *_):
                return self._sorted_rows(call.args)
            case "min_by" | "max_by", (rows, key, *_):
                return self._extreme(call.name, self._fields(rows, [key]))
            case "agg", (rows, *columns) if columns[1:]:
                return self._aggregated(rows, columns)
        return None

    def _sorted_items(self, items: Type) -> Callable[..., Value] | None:
        if not has_typed_items(items):
            return None
        order = self._order(enums_in(self._types.declarations, items.element))
        return lambda rows, direction=None, *_: std.sort_by_keys(
            rows, order, (lambda item: item, direction)
        )

    def _sorted_rows(self, args: Sequence[n.Expr]) -> Callable[..., Value] | None:
        keys = sort_keys(self._types.declarations, args, self._types.of)
        fields = self._fields(args[0], [key.by for key in keys])

        def sort(*values: Value) -> Value:
            by_node = dict(zip(map(id, args), values, strict=True))
            pairs = ((by_node[id(key.by)], by_node.get(id(key.direction), "asc")) for key in keys)
            return std.sort_by_keys(values[0], self._field_order(fields), *pairs)

        return sort if fields or keys[1:] else None

    def _extreme(self, name: str, fields: dict[str, Type]) -> Callable[..., Value] | None:
        if not fields:
            return None
        return lambda rows, key, *_: std.extreme_by(rows, self._field_order(fields), key, name)

    def _aggregated(self, rows: n.Expr, columns: Sequence[n.Expr]) -> Callable[..., Value] | None:
        fields, count = self._fields(rows, columns), key_count(columns, self._types.of)
        if fields:
            return partial(std.aggregated, "agg", order=self._field_order(fields), key_count=count)
        return partial(std.aggregated, "agg", key_count=count) if count > 1 else None

    def _fields(self, rows: n.Expr, keys: Sequence[n.Expr]) -> dict[str, Type]:
        return named_fields(self._types.declarations, rows, keys, self._types.of)

    def _field_order(self, fields: dict[str, Type]) -> Order:
        declarations = self._types.declarations
        enums = (*enums_in(declarations, field) for field in fields.values())
        return self._order(enums, {name: field.kind for name, field in fields.items()})

    def _order(self, enums: Iterable[str], kinds: dict[str, str] | None = None) -> Order:
        return Order(kinds or {}, {name: tuple(self._program.sums[name]) for name in enums})
