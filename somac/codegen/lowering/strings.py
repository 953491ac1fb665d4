"""Lowers string literals and `markup` templates.

"{count} of {name}"     →       f"{count} of {ops.text(name)}"
"""

from collections.abc import Iterator, Sequence

from ...analyses.encoded_urls import encoded_urls
from ...frontend import nodes as n
from ...resolve.web.html_contexts import UNWRITTEN, Interpolation, Link, read_template
from ..analysis import kinds as k
from ..analysis.kinds import INTS
from ..python.literals import format_text, string
from ..python.py_expr import (
    Form,
    PyExpr,
)
from .state import Lowering


def text(lowering: Lowering, node: n.Str) -> PyExpr:
    """Lower a string literal. Interpolations that do not resolve remain literal text."""
    parts = lowering.routine.scopes.parts(node)
    values = iter(_values(lowering, [part for part in parts if not isinstance(part, str)]))
    return _formatted(
        [part if isinstance(part, str) else _as_text(lowering, next(values)) for part in parts]
    )


def markup(lowering: Lowering, node: n.Expr) -> PyExpr:
    """Lower `markup("…")`, escaping each interpolated value for its HTML context."""
    if not isinstance(node, n.Str):
        return lowering.after(lowering.operands((node,)), lowering.type_error(UNWRITTEN))
    template = read_template(lowering.routine.scopes.parts(node))
    if template.problems:
        return lowering.type_error(template.problems[0].message)
    values = iter(_values(lowering, [part.hole for part in template.interpolations]))
    segments: list[str | PyExpr] = []
    for part in template.parts:
        if isinstance(part, Link):
            segments.append(_link(lowering, part, values))
        else:
            segments += [part] if isinstance(part, str) else _escaped(lowering, part, next(values))
    return PyExpr(f"{lowering.use('std')}.markup({_formatted(segments).text})")


def _link(lowering: Lowering, link: Link, values: Iterator[PyExpr]) -> PyExpr:
    pieces = (
        string(piece) if isinstance(piece, str) else _value(lowering, piece, next(values)).text
        for piece in link.pieces
    )
    return PyExpr(f"{lowering.use('std')}.joined_url({', '.join(pieces)})", form=Form.TO_STRING)


def _escaped(lowering: Lowering, part: Interpolation, ex: PyExpr) -> list[str | PyExpr]:
    std, opening = lowering.use("std"), part.opening
    if opening and part.is_boolean:
        custom = ", is_custom=True" if part.is_custom else ""
        call = f"{std}.boolean_attribute({string(opening)}, {ex.text}{custom})"
        return [PyExpr(call, form=Form.TO_STRING)]
    if opening and ex.kind not in (*INTS, k.STRING):
        call = f"{std}.optional_attribute({string(opening)}, {std}.{part.context}, {ex.text})"
        return [PyExpr(call, form=Form.TO_STRING)]
    return [opening, _value(lowering, part, ex), opening[-1:]]


def _value(lowering: Lowering, part: Interpolation, ex: PyExpr) -> PyExpr:
    if ex.kind in INTS:
        return ex
    escape = part.escaping(id(part.hole.expr) in encoded_urls(lowering.routines.program).encoded)
    return PyExpr(f"{lowering.use('std')}.{escape}({ex.text})", form=Form.TO_STRING)


def _values(lowering: Lowering, holes: Sequence[n.Hole]) -> Sequence[PyExpr]:
    return lowering.operands([hole.expr for hole in holes if hole.expr is not None])


def _as_text(lowering: Lowering, ex: PyExpr) -> PyExpr:
    return ex if ex.kind in INTS else lowering.string_of(ex)


def _formatted(segments: Sequence[str | PyExpr]) -> PyExpr:
    """Return an f-string if its fields are simple, otherwise a call to `"".join`.

    A replacement field with quotes, braces or a backslash would be hard to read.
    """
    if all(isinstance(part, str) for part in segments):
        return PyExpr(string("".join(map(str, segments))), k.STRING, constant=True, pure=True)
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
