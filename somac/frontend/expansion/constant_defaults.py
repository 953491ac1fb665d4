"""The syntax of defaults: their normal form, and their copies in record literals and calls.

    cell type Task { title: String, size: Int = PAGE * 2 }
    Task { title }      →       Task { title, size: 40 }

`somac/resolve/stored/constant_values.py` has their values.
"""

import json
from contextlib import suppress
from dataclasses import replace
from functools import partial

from somart.core.values.scalars import FORMATS

from .. import nodes as n
from ..ast_walk import rewrite, walk
from ..catalogue.builtins import BUILTINS
from ..program import Program
from ..source import Span
from ..syntax.shorthands import type_value
from .builtin_types import formatted_types
from .typed_literals import ANY, with_typed_literals
lazy from .constant_evaluator import NotConstant, evaluate


def has_named_default(param: n.Param) -> bool:
    """Return whether the source gives the default as a name, such as `MAX` or `Shop.MAX`."""
    written = param.default.span.text if param.default else ""
    return all(part.strip().isidentifier() for part in written.split("."))


def is_literal(default: n.Node, program: Program) -> bool:
    """Return whether a default consists of scalars, variants without fields, Lists and Maps."""

    def is_plain(node: n.Node) -> bool:
        match node:
            case n.MapLit(entries=entries):
                return all(isinstance(key, n.Str) for key, _ in entries)
            case n.Call("decimal", (n.Int() | n.Float() | n.Str(),)):
                return True
            case n.Name(name):
                return name in program.variants
            case n.Record(name):
                return name in program.records
        return isinstance(node, n.Literal | n.Unit | n.ListLit)

    return all(map(is_plain, walk(default)))


def scalar_literal(value: object, span: Span) -> n.Expr | None:
    """Return the literal of a Bool, an Int, a Float or a String, or None for another value."""
    if type(value) is str:
        return n.Str(value, (value,), span=span)
    if type(value) is bool:
        return n.Bool(value, span=span)
    if type(value) is int:
        return n.Int(value, span=span)
    return n.Float(value, span=span) if type(value) is float else None


def _evaluated(node: n.Expr, program: Program, declared: n.TypeRef = ANY) -> n.Expr:
    """Return the literal of a scalar constant, or else `node`. `check` reports a failure."""
    with suppress(NotConstant):
        return scalar_literal(evaluate(node, program, declared), node.span) or node
    return node


# --- Normal form ----------------------------------------------------------------------------------


def with_folded_default(param: n.Param, program: Program) -> n.Param:
    """Return a parameter or field whose named default has its simplest operations done.

    Stored digests of rules and migrations cover the result, so no more may be folded here.
    """
    if param.default is None or not has_named_default(param) or _has_markup(param.default):
        return param
    default = rewrite(param.default, partial(_folded, program))
    match default:
        case n.Call(name, (n.Str() as text,)) if _makes(name, param.type):
            # `date(…)` accepts more texts than the type, which reports one that neither accepts.
            is_valid = FORMATS[param.type.name].canonical(text.value) is not None
            literal = default if is_valid else _evaluated(default, program)
            default = text if literal is default else literal
    return param if default is param.default else replace(param, default=default)


def digested_default(param: n.Param, program: Program) -> n.Expr | None:
    """Return a default in the form that stored digests cover, in which markup is folded too."""
    if param.default and has_named_default(param) and _has_markup(param.default):
        return rewrite(param.default, partial(_folded, program))
    return param.default


def _has_markup(default: n.Expr) -> bool:
    """Return whether a default calls `markup`, which could not escape a folded interpolation."""
    return any(isinstance(x, n.Call | n.Name) and x.name == "markup" for x in walk(default))


def _makes(name: str, declared: n.TypeRef) -> bool:
    """Return whether `name` is the builtin that converts a String to a formatted type."""
    returns = BUILTINS[name].returns.removesuffix("?") if name in BUILTINS else ""
    return returns == declared.name and returns in FORMATS


def _folded(program: Program, node: n.Node) -> n.Node:
    match node:
        case n.Binary("+" | "-" | "*", n.Int() | n.Duration(), n.Int() | n.Duration()):
            return _evaluated(node, program)
        case n.Unary("-", n.Int() | n.Duration()):
            return _evaluated(node, program)
        case n.Binary("+", n.ListLit(front), n.ListLit(back)):
            return n.ListLit((*front, *back), span=node.span)
        case n.Binary("+", n.Str(), n.Str()) | n.Str() if _is_simple_text(node):
            return _evaluated(node, program)
    return node


def _is_simple_text(node: n.Node) -> bool:
    """Return whether a node joins or interpolates only literal Strings and Ints."""
    inner = list(walk(node))[1:]
    return bool(inner) and all(
        isinstance(part, n.Str | n.Int | n.Duration)
        or (isinstance(part, n.Hole) and part.expr is not None)
        for part in inner
    )


# --- Copies in code -------------------------------------------------------------------------------


def as_argument(default: n.Expr, declared: n.TypeRef, program: Program) -> n.Expr:
    """Return a default as code of its type. Only in a default may a String stand for a Date."""

    def typed(node: n.Expr, wanted: n.TypeRef) -> n.Expr:
        if wanted.name not in formatted_types(program):
            return node
        if not isinstance(literal := _evaluated(node, program), n.Str):
            return node
        # Unlike `date`, `from_json` cannot be hidden by a handler, and it makes every such type.
        text = json.dumps(literal.value)
        args = n.Str(text, (text,)), type_value(n.TypeRef(wanted.name))
        return rewrite(n.Call("from_json", args), lambda part: replace(part, span=node.span))

    return with_typed_literals(default, declared, program, typed)


def with_defaults(program: Program) -> Program:
    """Return the program with the omitted fields that have a default added to record literals."""
    fields = {
        name: defaulted
        for name, record in program.records.items()
        if (defaulted := [(field, field.default) for field in record.fields if field.default])
    }
    if not fields:
        return program
    params = (node for cell in program.cells for node in walk(cell) if isinstance(node, n.Param))
    # The literals in a default are data and not code. Each has its own span or that of a constant.
    in_defaults = {node.span for param in params if param.default for node in walk(param.default)}

    def copy(field: n.Param, default: n.Expr, is_code: bool) -> n.Expr:
        if is_code and not is_literal(
            default, program
        ):  # the type of `first(SIZES)` would include `()`
            default = _evaluated(default, program)
        default = as_argument(default, field.type, program) if is_code else default
        return rewrite(default, replace)  # later phases tell nodes apart by identity

    def complete(node: n.Node) -> n.Node:
        if not isinstance(node, n.Record) or node.name in program.variants:
            return node
        given = dict(node.fields)
        added = [
            (field.name, copy(field, default, node.span not in in_defaults))
            for field, default in fields.get(node.name, ())
            if field.name not in given
        ]
        return replace(node, fields=(*node.fields, *added)) if added else node

    return program.with_cells(tuple(rewrite(cell, complete) for cell in program.cells))
