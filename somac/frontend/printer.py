"""The pretty-printer: renders an AST as canonical source text that parses to an equal AST.

Newlines are not significant in Soma, so the next token can continue an expression: a `-`, a `(`
after a name, or a `{` after a capitalized name. The printer prevents this with parentheses, which
do not appear in the AST.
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
    """Return the source text of a module, with a trailing newline."""
    return module_text(module)


def expr_text(expr: n.Expr) -> str:
    """Return the source text of an expression, on one line."""
    return ExpressionPrinter(None).expr(expr)
