"""Types and parameters as source text: what a program, a report and generated code show of them."""

from __future__ import annotations

from collections.abc import Iterable

from .. import nodes as n
from .expressions import ExpressionPrinter


def type_text(ref: n.TypeRef) -> str:
    """A type as it is written: `Map<String, Int?>`."""
    args = f"<{', '.join(map(type_text, ref.args))}>" if ref.args else ""
    return f"{ref.name}{args}{'?' if ref.optional else ''}"


def param_text(param: n.Param) -> str:
    """A parameter or a field as it is written: `limit: Int = 20`."""
    default = "" if param.default is None else f" = {ExpressionPrinter(None).expr(param.default)}"
    return f"{param.name}: {type_text(param.type)}{default}"


def params_text(params: Iterable[n.Param]) -> str:
    """What stands between the parentheses of a handler or a signature."""
    return ", ".join(map(param_text, params))
