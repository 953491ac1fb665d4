"""Finds enums that are written into a URL by their own names instead of their wire names."""

import re

from ...frontend import nodes as n
from ...frontend.text_edits import Edit
from ..context import BodyContext, quoted
from ..findings import ENUM_IN_URL

_IN_URL = re.compile(r"(?:[?&][\w.\[\]-]+=|https?://\S*/)\Z")


def check_link(context: BodyContext, string: n.Str) -> None:
    """Report such an enum. This service would accept its name, but no other knows it."""
    sums, before = context.declarations.program.sums, ""
    if sums:
        for part in string.parts:
            if isinstance(part, str):
                before += part
            elif part.expr is not None and (kind := context.type(part.expr)).kind == "Variant":
                variants, span = sums[kind.name].values(), part.expr.span
                if any(v.wire not in (None, v.name) for v in variants) and _IN_URL.search(before):
                    text = quoted(part.expr)
                    message = f"this URL has the name of `{text}` in the program, not its wire name"
                    edit = Edit(span.start, span.end, f"url_encode({span.text})")
                    edits = () if kind.absence else (edit,)
                    fix = f"write `{{url_encode({text})}}`"
                    context.trap(ENUM_IN_URL, part.expr, kind, message, fix, edits=edits)
