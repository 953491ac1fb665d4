"""The edits that keep a program's meaning when it gets an edition (`soma fix`)."""

from __future__ import annotations

import re
from collections.abc import Iterator

from somart.core.base.editions import LATEST

from ..check.context import CheckContext
from ..check.names.ambiguous_names import ambiguous_calls
from ..check.names.interpolations import literal_interpolations
from ..codegen.analysis.effect_analysis import EffectAnalysis
from ..codegen.analysis.type_inference import FLOAT, INT, INTS, TypeInference
from ..codegen.naming.routines import Routine, Routines
from ..frontend import nodes as n
from ..frontend.editions import negates_all
from ..frontend.program import Program
from ..frontend.source import Span
from ..frontend.text_edits import Edit
from ..manifest import Manifest
from .fixes import Fix

_NUMBERS = {n.TypeRef("Int"): INT}  # a Float parameter may also receive an Int
_SIZES = ("len", "size", "count")
_EDITION = re.compile(r"""^[^#\n]*?\bedition["']?\s*=\s*["']+(\d{4})""", re.MULTILINE)
_JOB = re.compile(r"(?:(?:later|cancel)\s+)?")


def upgrade_fixes(program: Program) -> Iterator[tuple[str, Fix]]:
    """Yield the path and the fix for each place whose meaning depends on the edition."""
    context, routines = CheckContext(program, Manifest()), Routines(program)
    types = TypeInference(routines, EffectAnalysis(routines))
    for interpolation in literal_interpolations(context):
        span = interpolation.span
        if _text(span) == f"{{{interpolation.text}}}" or "\\" in _text(
            span
        ):  # not a constant's copy
            triple = _in_triple_quotes(context, interpolation)
            edit = Edit(span.start, span.start + 1, '{"{"}' if triple else '{\\"{\\"}')
            yield _fix(span, f"escaped the brace of '{{{interpolation.text}}}'", edit)
    for routine in routines:
        for name, node, owner in ambiguous_calls(context, routine.source):
            word = _JOB.match(node.span.source.text, node.span.start)
            start = word.end() if word and isinstance(node, n.Later) else node.site.start
            edit = Edit(start, start, f"{owner.name}.")
            yield _fix(node.site, f"qualified call: {owner.name}.{name}", edit)
        if routine.source.kind == "invariant" and not _cannot_fail(routine.body):
            span = _with_parentheses(routine.body.span)
            edits = _around(span, "try { ", " }.value ?? true")
            yield _fix(span, "made explicit that the invariant passes on an error", *edits)
        if routine.native:
            continue
        for node in routine.nodes:
            if isinstance(node, n.Assign):
                yield from _division(node, routine, types)
            elif isinstance(node, n.Not) and negates_all(node):
                operand = Span(node.span.source, node.span.start + 1, node.span.end)
                yield _fix(node.span, "parenthesized the negation", *_around(operand, "(", ")"))


def with_edition(manifest: str, edition: str = LATEST) -> str:
    """Return the text of a manifest with an edition added, or in place of the one it has."""
    if old := _EDITION.search(manifest):
        return f"{manifest[: old.start(1)]}{edition}{manifest[old.end(1) :]}"
    line = f'edition = "{edition}"'
    newline = "\r\n" if "\r\n" in manifest else "\n"
    head = re.search(r"^[ \t]*\[package\][^\r\n]*", manifest, re.MULTILINE)
    if head is None:
        return f"{line}{newline}{manifest}"
    return f"{manifest[: head.end()]}{newline}{line}{manifest[head.end() :]}"


def _division(node: n.Assign, routine: Routine, types: TypeInference) -> Iterator[tuple[str, Fix]]:
    """Use `idiv` where both operands are Ints, testing them at run time unless that is known."""
    divisor, var = node.divisor, routine.scopes.var(node)
    if divisor is None or var is None:
        return
    declared = {p.name: p.type for p in routine.handler.params} if routine.handler else {}
    params = (v for v in routine.scopes.function.variables if v.origin == "param")
    numbers = {v: _NUMBERS[t] for v in params if (t := declared.get(v.name)) and t in _NUMBERS}
    types = types.assuming(routine, numbers)
    kinds = [types.variable(var), types.expr(routine, divisor)]
    if FLOAT in kinds:
        return
    x, text, before = node.name, _text(divisor.span), ""
    value = f"idiv({x}, {text})"
    if not set(kinds) <= INTS:
        if not isinstance(divisor, n.Name | n.Int):
            name = "divisor"
            while re.search(rf"\b{name}\b", node.span.source.text):
                name += "_"
            before, text = f"let {name} = {text}  ", name
        unknown = (one for one, kind in zip((x, text), kinds, strict=True) if kind not in INTS)
        test = " && ".join(f'ends_with(type_of({one}), "Int")' for one in unknown)
        value = f"if {test} {{ idiv({x}, {text}) }} else {{ {x} / {text} }}"
    edit = Edit(node.span.start, node.span.end, f"{before}{x} = {value}")
    yield _fix(node.span, f"made the truncation of '{x}' explicit", edit)


def _cannot_fail(node: n.Node) -> bool:
    """Return whether an invariant only compares sizes and numbers, or handles its own errors."""
    if isinstance(node, n.Binary):
        return node.op not in ("/", "%") and _cannot_fail(node.left) and _cannot_fail(node.right)
    if isinstance(node, n.Field | n.Method):
        sized = isinstance(node.target, n.Name) and node.name in _SIZES
        return sized or isinstance(node.target, n.Try)
    return isinstance(node, n.Int | n.Float | n.Bool) or node == n.Name("_slot_len")


def _in_triple_quotes(context: CheckContext, interpolation: n.Hole) -> bool:
    strings = (node for body in context.bodies for node in context.nodes(body.root))
    return any(
        s.triple and any(p is interpolation for p in s.parts)
        for s in strings
        if isinstance(s, n.Str)
    )


def _with_parentheses(span: Span) -> Span:
    """Extend the span of a whole expression over the parentheses around it."""
    text, start, end = span.source.text, span.start, span.end
    while text[:start].rstrip().endswith("(") and text[end:].lstrip().startswith(")"):
        start, end = text.rindex("(", 0, start), text.index(")", end) + 1
    return Span(span.source, start, end)


def _text(span: Span) -> str:
    return span.source.text[span.start : span.end]


def _around(span: Span, before: str, after: str) -> tuple[Edit, Edit]:
    return Edit(span.start, span.start, before), Edit(span.end, span.end, after)


def _fix(span: Span, message: str, *edits: Edit) -> tuple[str, Fix]:
    return span.source.path, Fix("edition", message, span.line, edits)
