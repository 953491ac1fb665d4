"""The values of the defaults of fields, parameters and settings, as the runtime has them."""

from dataclasses import replace

from somart.core.values import Value
lazy from somart.core.validation.declared_types import WITHIN

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.expansion.constant_defaults import has_named_default, is_literal, scalar_literal
from ...frontend.expansion.constant_evaluator import NotConstant, evaluate
from ...frontend.program import Program, per_program
from .runtime_types import runtime_type
from .type_facts import codecs_for

__all__ = [
    "NotConstant",
    "default_literal",
    "default_of",
    "default_problem",
    "param_default",
    "type_problem",
]


def default_of(field: n.Param, program: Program) -> Value:
    """Return the default of a field that has one, in its stored form. Raises NotConstant.

    A computed default must have the field's type. For a literal, `check` has its own messages.
    """
    assert field.default is not None
    value = evaluate(field.default, program, field.type)
    if not is_literal(field.default, program):
        _validate(value, field.type, program)
    return value


def default_problem(field: n.Param, program: Program) -> str:
    """Return why a default has no value, or "" if it has one."""
    try:
        default_of(field, program)
    except NotConstant as reason:
        return str(reason)
    return ""


def type_problem(field: n.Param, program: Program) -> str:
    """Return why the value of a default, even a literal one, lacks its type, or else ""."""
    try:
        value = default_of(field, program)
    except NotConstant:  # `default_problem` has the reason
        return ""
    try:
        _validate(value, field.type, program)
    except NotConstant as reason:
        return str(reason)
    return ""


def param_default(param: n.Param, program: Program) -> Value:
    """Return the value of a parameter that a call omits."""
    default = param.default
    if default is None:
        return None
    if isinstance(default, n.Str) and not has_named_default(param):  # it is not interpolated
        param = replace(param, default=replace(default, parts=(default.value,)))
    try:
        return default_of(param, program)
    except NotConstant:  # `check` reports such a default
        return default.value if isinstance(default, n.Str) else None


def default_literal(param: n.Param, program: Program) -> n.Expr | None:
    """Return a literal for the value of an omitted argument, or None if it has none."""
    literals = _literals(program)
    if id(param) not in literals:
        literals[id(param)] = param, _literal(param, program)
    return literals[id(param)][1]


@per_program
def _literals(program: Program) -> dict[int, tuple[n.Param, n.Expr | None]]:
    """Keeps the nodes alive, since analyses know them by their ids."""
    return {}


def _literal(param: n.Param, program: Program) -> n.Expr | None:
    default = param.default or n.Unit()
    value = param_default(param, program)
    if isinstance(default, n.Str) and value == default.value:
        return replace(default, parts=(value,))
    if is_literal(default, program):
        has_text = any(isinstance(node, n.Str) for node in walk(default))
        if not has_text or evaluate(default, program) == value:
            return default
    return n.Unit() if value is None else scalar_literal(value, default.span)


def _validate(value: Value, declared: n.TypeRef, program: Program) -> None:
    text = runtime_type(declared)
    try:
        codecs_for([text], program).of(text).convert(value, WITHIN)
    except Exception as mismatch:  # or an invalid declaration, which `check` reports too
        raise NotConstant(str(mismatch)) from None
