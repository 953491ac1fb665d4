"""The syntax tree as Soma source in one canonical layout: parsing it again gives an equal tree.

Line ends mean nothing in Soma, so the places that need care are those where a following token would
continue an expression: a `-`, a `(` behind a name, a `{` behind a capitalised name. Parentheses,
which leave no trace in the tree, end it there.
"""

from __future__ import annotations

from . import nodes as n
from .pretty.declarations import calendar_text, cell_text, module_text
from .pretty.expressions import ExpressionPrinter
from .pretty.signatures import param_text, params_text, type_text

__all__ = [
    "calendar_text",
    "cell_text",
    "expr_text",
    "param_text",
    "params_text",
    "print_module",
    "type_text",
]


def print_module(module: n.Module) -> str:
    """The whole source text of a module, with a line end."""
    return module_text(module)


def expr_text(expr: n.Expr) -> str:
    """An expression on one line."""
    return ExpressionPrinter(None).expr(expr)
