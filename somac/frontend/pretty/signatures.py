"""Pretty-prints types and parameters, for source text, reports and generated code."""

from __future__ import annotations

from collections.abc import Iterable

from .. import nodes as n
from .expressions import ExpressionPrinter


def type_text(ref: n.TypeRef) -> str:
    """Return a type in source form, such as `Map<String, Int?>`."""
    if ref.name == n.TUPLE:
        return f"({', '.join(map(type_text, ref.args))})"
    args = f"<{', '.join(map(type_text, ref.args))}>" if ref.args else ""
    return f"{ref.name}{args}{'?' if ref.optional else ''}"


def param_text(param: n.Param) -> str:
    """Return a parameter or field in source form, such as `limit: Int = 20`."""
    default = "" if param.default is None else f" = {ExpressionPrinter(None).expr(param.default)}"
    return f"{param.name}: {type_text(param.type)}{default}"


def params_text(params: Iterable[n.Param]) -> str:
    """Return a parameter list in source form, without its parentheses."""
    return ", ".join(map(param_text, params))
