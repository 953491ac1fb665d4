"""Lowers string literals and `markup` templates.

"{count} of {name}"     →       f"{count} of {ops.text(name)}"
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from ...frontend import nodes as n
from ...resolve.html_contexts import UNWRITTEN, read_template
from .. import type_inference as k
from ..literals import format_text, string
from ..py_expr import (
    Form,
    PyExpr,
)
from ..type_inference import INTS
from .state import Lowering


def text(lowering: Lowering, node: n.Str) -> PyExpr:
    """Lower a string literal. Interpolations that do not resolve remain literal text."""
    if lowering.routine.native:
        return PyExpr(string(node.value), k.STRING, constant=True, pure=True)
    parts = lowering.routine.scopes.parts(node)
    return _interpolate(lowering, parts, [partial(_interpolation_text, lowering)] * len(parts))


def markup(lowering: Lowering, node: n.Expr) -> PyExpr:
    """Lower `markup("…")`, escaping each interpolated value for its HTML context."""
    if not isinstance(node, n.Str):
        return lowering.after(lowering.operands((node,)), lowering.type_error(UNWRITTEN))
    parts = lowering.routine.scopes.parts(node)
    template = read_template(parts)
    if template.problems:
        return lowering.type_error(template.problems[0].message)
    locations = [
        partial(partial(_escape_for_context, lowering), location) for location in template.contexts
    ]
    return PyExpr(f"{lowering.use('std')}.markup({_interpolate(lowering, parts, locations).text})")


def _escape_for_context(lowering: Lowering, context: str, ex: PyExpr) -> PyExpr:
    return ex if ex.kind in INTS else PyExpr(f"{lowering.use('std')}.{context}({ex.text})")


def _interpolate(
    lowering: Lowering, parts: Sequence[str | n.Hole], texts: Sequence[Callable[[PyExpr], PyExpr]]
) -> PyExpr:
    """Build a string from `parts`, converting each interpolation with its entry in `texts`."""
    interpolations = [
        part.expr for part in parts if not isinstance(part, str) and part.expr is not None
    ]
    if not interpolations:
        whole = "".join(part for part in parts if isinstance(part, str))
        return PyExpr(string(whole), k.STRING, constant=True, pure=True)
    values = iter(zip(lowering.operands(interpolations), texts, strict=False))
    segments: list[str | PyExpr] = []
    for part in parts:
        if isinstance(part, str):
            segments.append(part)
        else:
            value, text_of = next(values)
            segments.append(text_of(value))
    return _formatted(segments)


def _interpolation_text(lowering: Lowering, ex: PyExpr) -> PyExpr:
    return ex if ex.kind in INTS else lowering.string_of(ex)


def _formatted(segments: Sequence[str | PyExpr]) -> PyExpr:
    """Return an f-string if possible, otherwise a call to `"".join`.

    Python 3.11 allows neither the enclosing quote nor a backslash in a replacement field.
    """
    fields = " ".join(part.text for part in segments if isinstance(part, PyExpr))
    is_readable = '"' not in fields or not ("[" in fields or "lambda" in fields)
    if is_readable and not set(fields) & set("'\\#{}!:\n"):
        body = "".join(
            format_text(part) if isinstance(part, str) else "{" + part.text.replace('"', "'") + "}"
            for part in segments
        )
        return PyExpr(f'f"{body}"', k.STRING)
    items = ", ".join(_joined_item(part) for part in segments if part)
    return PyExpr(f'"".join([{items}])', k.STRING)


def _joined_item(part: str | PyExpr) -> str:
    if isinstance(part, str):
        return string(part)
    return part.text if part.form is Form.TO_STRING else f"str({part.text})"
