"""Evaluates the defaults of record fields, which are literals."""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal

from somart.core.values import Value, Variant
from somart.core.values.decimals import parse_decimal
from somart.core.values.scalars import FORMATS

from ..frontend import nodes as n
from ..frontend.builtin_types import formatted_types
from ..frontend.decimals import has_decimals
from ..frontend.limits import RECORD_DEPTH, RECORD_EXPANSIONS
from ..frontend.program import Program
from .call_syntax import literal_string

_ANY = n.TypeRef("Any")


class NotConstant(ValueError):
    """An expression is not a literal."""


def canonical(value: Value, declared: n.TypeRef, program: Program) -> Value:
    """Return a default in the canonical form of its type, if that is `UUID` or a time."""
    if type(value) is str and declared.name in formatted_types(program):
        return FORMATS[declared.name].canonical(value) or value
    return value


def default_of(field: n.Param, program: Program) -> Value:
    """Return the default of a field that has one, as its type has it. Raises NotConstant."""
    assert field.default is not None
    return _Evaluator(program).value(field.default, field.type)


class _Evaluator:
    """Evaluates literals as their codecs would convert them. `check` reports any mismatch."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._expanding: list[n.Param] = []
        self._expansions = 0

    def value(self, node: n.Node, declared: n.TypeRef) -> Value:
        program = self._program
        match node:
            case n.Int(number) | n.Duration(number):
                return {"Float": float, "Decimal": Decimal}.get(declared.name, int)(number)
            case n.Float() if declared.name == "Decimal" and has_decimals(program):
                return Decimal(node.digits or repr(node.value))
            case n.Float() | n.Bool() | n.Percent():
                return node.value
            case n.Str() if literal_string(node) is not None:
                return canonical(node.value, declared, program)
            case n.ListLit():
                return [self._part(item, (_ANY, *declared.args)[-1]) for item in node.items]
            case n.Call("map", args) if len(args) % 2 == 0:
                keys = [self.value(key, _ANY) for key in args[::2]]
                if all(type(key) is str for key in keys):
                    return self._map(dict(zip(keys, args[1::2], strict=True)), declared)
            case n.Record(name, fields) if name in program.records and program.has.plain_records:
                return self._map(dict(fields), n.TypeRef(name))
            case n.Call("decimal", (n.Int(number),)):
                return Decimal(number)
            case n.Call("decimal", (n.Str() | n.Float() as digits,)):
                exact = parse_decimal(digits.value if isinstance(digits, n.Str) else digits.digits)
                if exact is not None:
                    return exact
            case n.Name(name) if name in program.variants:
                info = program.variants[name]
                if info.decl.shape == "unit":
                    return Variant(info.type_name, info.decl.name, None, None)
        raise NotConstant

    def _part(self, node: n.Node, declared: n.TypeRef) -> Value:
        if isinstance(node, n.Unit):
            return None
        widens = {"Float": self._program.has.enforced_types, "Decimal": has_decimals(self._program)}
        return self.value(node, declared if widens.get(declared.name, True) else _ANY)

    def _map(self, entries: Mapping[str, n.Node], declared: n.TypeRef) -> dict[str, Value]:
        record = self._program.records.get(declared.name)
        fields = {field.name: field for field in record.fields} if record else {}
        values = {
            key: self._part(node, fields[key].type if key in fields else (_ANY, *declared.args)[-1])
            for key, node in entries.items()
        }
        is_complete = record and not record.partial and self._program.has.plain_records
        for field in (field for name, field in fields.items() if name not in entries):
            if field.default is not None and not any(field is outer for outer in self._expanding):
                values[field.name] = self._inner_default(field, field.default)
            elif is_complete and (field.type.optional or field.type == _ANY):
                values[field.name] = None
        return values

    def _inner_default(self, field: n.Param, default: n.Node) -> Value:
        self._expansions += 1
        if self._expansions > RECORD_EXPANSIONS or len(self._expanding) > RECORD_DEPTH:
            raise NotConstant
        self._expanding.append(field)
        value = self.value(default, field.type)
        self._expanding.pop()
        return value
