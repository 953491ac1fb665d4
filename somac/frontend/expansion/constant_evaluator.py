"""Evaluates a constant expression with the operators and builtins of the runtime.

    idiv(PAGE, 2)                     →   10
    "0F8FAD5B-…" as a `UUID`          →   "0f8fad5b-…"
    { price: 5 } as an `Item`         →   { price: Decimal("5"), tags: [] }

The type checker decides what depends on static types, as it does for the constant in a handler.

Importing this module loads the runtime's values, so `check` does it only for a program that has
defaults. The standard library is loaded only for a constant that calls a builtin.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from decimal import Decimal

from somart.core import ops
from somart.core.values import Value, Variant, text
from somart.core.values.decimals import parse_decimal
from somart.core.values.scalars import FORMATS
lazy from somart.core import std

from .. import nodes as n
from ..ast_walk import children, rewrite, walk
from ..base import limits
from ..catalogue.builtins import Builtin, builtin_named, further_form, std_name
from ..constant_types import ConstantTypes, NotConstant
from ..program import Program
from ..syntax.shorthands import spread_binding
from .builtin_types import formatted_types
from .constants import constant_problem
from .decimals import has_decimals
from .typed_literals import ANY, field_types, inner_type, with_typed_literals

__all__ = ["NotConstant", "evaluate"]

_OPERATORS: dict[str, Callable[[Value, Value], Value]] = {
    **{"+": ops.add, "-": ops.sub, "*": ops.mul, "/": ops.div, "%": ops.mod},
    **{"==": ops.eq, "!=": ops.ne, "<": ops.lt, "<=": ops.le, ">": ops.gt, ">=": ops.ge},
}


def evaluate(node: n.Expr, program: Program, declared: n.TypeRef = ANY) -> Value:
    """Return the value of a constant in the form that its declared type stores.

    Raises NotConstant. A value of another type is returned as it is.
    """
    try:
        return _Evaluator(program).typed(node, declared)
    except NotConstant:
        raise
    except Exception as failure:  # of any class, as `check` has not validated the types yet
        raise NotConstant(f'it fails with "{failure}"') from None


def _is_type_free(node: n.Node, program: Program) -> bool:
    """Return whether a node needs no static types, provided that no node inside it does."""
    match node:
        case n.Call(name):
            return isinstance(node, n.MapLit) or name == "decimal" or name in program.variants
        case n.Unary(op) | n.Binary(op):
            return op in ("+", "-", "*")
    return isinstance(node, n.Literal | n.Unit | n.Hole | n.ListLit | n.Name | n.Record)


def _written_nodes(constant: n.Node) -> Iterator[n.Node]:
    """Yield the nodes of a constant, without those that the expansion of a spread has added."""
    pending = [constant]
    while pending:
        node = pending.pop()
        node = binding.value if (binding := spread_binding(node)) else node
        yield node
        pending += reversed(list(children(node)))


class _Evaluator:
    def __init__(self, program: Program) -> None:
        self._program = program
        self._types: ConstantTypes | None = None  # of the current constant, unless it is type-free
        self._expanding: list[n.Param] = []
        self._expansions = 0

    def typed(self, node: n.Expr, declared: n.TypeRef) -> Value:
        """Return the value of a whole constant, which may be the default of a field in another."""
        node = self._with_digits(rewrite(node, self._with_exact_members), declared)
        outer, self._types = self._types, self._types_of(node)
        value = self._converted(self._value(node), declared)
        self._types = outer
        return value

    def _types_of(self, constant: n.Expr) -> ConstantTypes | None:
        program = self._program
        if all(_is_type_free(node, program) for node in walk(constant)):
            return None
        for node in _written_nodes(constant):
            if problem := constant_problem(node, program):
                raise NotConstant(f"it {problem}")
        if program.type_constant is None:
            raise NotConstant("its types are unknown")
        return program.type_constant(constant, program, self._inner_default)

    # --- Decimal literals -------------------------------------------------------------------------

    def _with_exact_members(self, node: n.Node) -> n.Node:
        """Return a copy of a node, in which the Decimals of a record or a variant are exact."""
        variants = self._program.variants
        info = variants.get(node.name) if isinstance(node, n.Call | n.Record) else None
        match node:
            case n.Call(_, args) if info and len(args) == len(info.decl.types):
                return replace(node, args=tuple(map(self._with_digits, args, info.decl.types)))
            case n.Record(name, fields):
                own = field_types(n.TypeRef(name), self._program)
                types = dict(info.decl.fields) if info else own
                exact = ((key, self._with_digits(x, types.get(key, ANY))) for key, x in fields)
                return replace(node, fields=tuple(exact))
        return replace(node)  # the checker tells nodes apart by identity

    def _with_digits(self, node: n.Expr, declared: n.TypeRef) -> n.Expr:
        return with_typed_literals(node, declared, self._program, self._exact)

    def _exact(self, node: n.Expr, declared: n.TypeRef) -> n.Expr:
        """Keep the digits of the `19.90` in a `List<Decimal>`, which a Float would lose."""
        if isinstance(node, n.Float) and declared.name == "Decimal" and has_decimals(self._program):
            return n.Call("decimal", (node,), span=node.span)
        return node

    # --- Expressions ------------------------------------------------------------------------------

    def _member(self, node: n.Expr, declared: n.TypeRef) -> Value:
        """Return the value of a field of a record or a variant."""
        return self._converted(self._value(node), self._inner(declared))

    def _value(self, node: n.Node) -> Value:
        value = self._unconverted(node)
        return self._types.converted(node, value) if self._types else value

    def _unconverted(self, node: n.Node) -> Value:
        match node:
            case (
                n.Int(value) | n.Duration(value) | n.Float(value) | n.Percent(value) | n.Bool(value)
            ):
                return value
            case n.Unit():
                return None
            case n.Str():
                parts = _parts(node)
                return "".join(x if isinstance(x, str) else text(self._hole(x)) for x in parts)
            case n.Match() if binding := spread_binding(node):
                return self._value(binding.value)
            case n.ListLit(items):
                return self._values(items)
            case n.Name() | n.Call() | n.Record() if node.name in self._program.variants:
                return self._variant(node)
            case n.Record(name, fields):
                return self._record(name, fields)
            case n.Call():
                return self._call(node)
            case n.Unary("-" | "!" as op, operand):
                return (ops.neg if op == "-" else ops.not_)(self._value(operand))
            case n.Binary():
                return self._binary(node)
            case n.Field(target) if self._types:
                return self._types.field(node, self._value(target))
            case n.Method(target, n.INDEX, (key,)):
                return ops.index(self._value(target), self._value(key))
            case n.Method(target, name, args):
                return ops.method(self._value(target), name, self._values(args))
        raise NotConstant(f"it {constant_problem(node, self._program) or 'is not a constant'}")

    def _values(self, nodes: Iterable[n.Node]) -> list[Value]:
        return list(map(self._value, nodes))

    def _hole(self, part: n.Hole) -> Value:
        assert part.expr is not None
        return self._value(part.expr)

    def _binary(self, node: n.Binary) -> Value:
        left = self._value(node.left)
        if node.op == "??":
            return self._value(node.right) if left is None else left
        if node.op == "&&":
            return ops.truthy(left) and ops.truthy(self._value(node.right))
        if node.op == "||":
            return ops.truthy(left) or ops.truthy(self._value(node.right))
        typed = self._types.operator(node) if self._types else None
        return (typed or _OPERATORS[node.op])(left, self._value(node.right))

    def _call(self, call: n.Call) -> Value:
        name, args = call.name, call.args
        match name, args:  # `check` should not load the library for a literal
            case _ if isinstance(call, n.MapLit) and all(type(key) is n.Str for key in args[::2]):
                return dict(zip(self._values(args[::2]), self._values(args[1::2]), strict=True))
            case "decimal", (n.Int(number),):
                return Decimal(number)
            case "decimal", (n.Float() | n.Str() as digits,):
                written = digits.digits if isinstance(digits, n.Float) else digits.value
                if (exact := parse_decimal(written or repr(digits.value))) is not None:
                    return exact
            case "markup", (template, *_) if self._types:
                if not isinstance(template, n.Str):
                    raise NotConstant("`markup` needs a string literal")
                return self._types.markup(_parts(template), self._hole)
        builtin, values = self._builtin(call), self._values(args)
        if name == "decimal" and isinstance(args[0], n.Float) and args[0].digits:
            values[0] = args[0].digits
        if name == "range" and ops.gt(ops.sub(*values[1::-1]), limits.CONSTANT_NODES):
            raise NotConstant(f"it has more than {limits.CONSTANT_NODES} parts")
        if self._types:
            return self._types.call(call, std_name(builtin), values)
        return getattr(std, std_name(builtin))(*values)

    def _builtin(self, call: n.Call) -> Builtin:
        if problem := constant_problem(call, self._program):
            raise NotConstant(f"it {problem}")
        builtin, name = builtin_named(call.name), call.name
        assert builtin is not None
        if not builtin.runs_in_compiler:
            raise NotConstant(f"`{name}` runs only in a handler")
        if len(call.args) < max(builtin.min_args, 2 if name == "range" else 0):
            raise NotConstant(f"`{name}` has too few arguments")
        return further_form(name, len(call.args)) or builtin

    def _variant(self, node: n.Name | n.Call | n.Record) -> Value:
        info = self._program.variants[node.name]
        decl, declared = info.decl, dict(info.decl.fields)
        match decl.shape, node:
            case "unit", n.Name():
                return Variant(info.type_name, decl.name, None, None)
            case "tuple", n.Call(_, args, piped=False) if len(args) == len(decl.types):
                return Variant(
                    info.type_name, decl.name, tuple(map(self._member, args, decl.types))
                )
            case "struct", n.Record(_, fields) if dict(fields).keys() == declared.keys():
                values = {name: self._member(value, declared[name]) for name, value in fields}
                return Variant(info.type_name, decl.name, None, values)
        raise NotConstant(f"it does not give '{decl.name}' the fields of that variant")

    def _record(self, name: str, fields: tuple[tuple[str, n.Expr], ...]) -> Value:
        if n.SHARED in dict(fields):
            raise NotConstant("a spread into a named record runs only in a handler")
        types = field_types(n.TypeRef(name), self._program)
        values = {key: self._member(value, types.get(key, ANY)) for key, value in fields}
        return self._converted(values, n.TypeRef(name))

    # --- Stored forms -----------------------------------------------------------------------------

    def _converted(self, value: Value, declared: n.TypeRef) -> Value:
        """Widen Ints, make formatted Strings canonical, and complete records."""
        if type(value) is int and declared.name in ("Float", "Decimal"):
            return ops.as_float(value) if declared.name == "Float" else ops.as_decimal(value)
        if type(value) is str and declared.name in formatted_types(self._program):
            return FORMATS[declared.name].canonical(value) or value
        if type(value) is list:
            return [self._converted(item, self._inner(inner_type(declared))) for item in value]
        return self._completed(value, declared) if type(value) is dict else value

    def _inner(self, declared: n.TypeRef) -> n.TypeRef:
        """Return the type to which a part of a value is converted."""
        if declared.name == "Decimal" and not has_decimals(self._program):
            return ANY
        return declared

    def _completed(self, entries: dict[str, Value], declared: n.TypeRef) -> Value:
        record = self._program.records.get(declared.name)
        types = field_types(declared, self._program)
        values = {
            key: self._converted(value, self._inner(types.get(key, inner_type(declared))))
            for key, value in entries.items()
        }
        is_complete = record and not record.partial
        if record:
            for field in record.fields:
                if field.name in entries:
                    continue
                if (default := self._inner_default(field)) is not None:
                    values[field.name] = default
                elif is_complete and (field.type.optional or field.type == ANY):
                    values[field.name] = None
        return values

    def _inner_default(self, field: n.Param) -> Value:
        if field.default is None or any(field is outer for outer in self._expanding):
            return None
        self._expansions += 1
        if (
            self._expansions > limits.RECORD_EXPANSIONS
            or len(self._expanding) > limits.RECORD_DEPTH
        ):
            raise NotConstant("its records have too many nested defaults")
        self._expanding.append(field)
        value = self.typed(field.default, field.type)
        self._expanding.pop()
        return value


def _parts(node: n.Str) -> list[str | n.Hole]:
    """Return the parts of a string. Braces that contain no expression are text."""
    return [
        f"{{{part.text}}}" if isinstance(part, n.Hole) and part.expr is None else part
        for part in node.parts
    ]
