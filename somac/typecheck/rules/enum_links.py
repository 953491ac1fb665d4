"""Finds enums that are written into a URL by their own names instead of their wire names."""

import re

from ...frontend import nodes as n
from ...frontend.program import Program
from ...frontend.text_edits import Edit
from ..context import BodyContext, quoted
from ..findings import ENUM_IN_URL
from ..model import ANY, Type

_IN_URL = re.compile(r"(?:[?&][\w.\[\]-]+=|https?://\S*/)\Z")


def has_wire_names(program: Program, kind: Type) -> bool:
    """Return whether a type is an enum whose variants have other names for clients."""
    variants = program.sums[kind.name].values() if kind.kind == "Variant" else ()
    return any(variant.wire not in (None, variant.name) for variant in variants)


def check_link(context: BodyContext, string: n.Str) -> None:
    """Report such an enum. This service would accept its name, but no other knows it."""
    program, before = context.declarations.program, ""
    if not program.sums:
        return
    for part in string.parts:
        if isinstance(part, str):
            before += part
            continue
        kind = context.type(part.expr) if part.expr else ANY
        if part.expr and has_wire_names(program, kind) and _IN_URL.search(before):
            text, span = quoted(part.expr), part.expr.span
            message = f"this URL has the name of `{text}` in the program, not its wire name"
            edit = Edit(span.start, span.end, f"url_encode({span.text})")
            edits = () if kind.absence else (edit,)
            fix = f"write `{{url_encode({text})}}`"
            context.trap(ENUM_IN_URL, part.expr, kind, message, fix, edits=edits)
