"""The one style of Soma programs (`soma fmt`, decision 033).

The parser says what a text means; its tokens and comments are laid out anew. `pieces` cuts the
text, `marks` notes what the syntax tree knows about the pieces, `spacing` says how they stand in a
line, and `layout` breaks lines that are too long or hold more than one thing.
"""

from __future__ import annotations

from ..frontend import limits
from ..frontend.diagnostics import Diagnostic
from ..frontend.gc_pause import gc_paused
from ..frontend.lazy_dataclass import Frozen
from ..frontend.lexer import scan
from ..frontend.parser import parse
from ..frontend.source import Source
from .line_breaking import lay_out
from .token_roles import UncoveredToken, assign_roles
from .tokens import split_tokens

__all__ = ["FormatResult", "format_source", "format_text"]

_ROUNDS = 5  # comments in odd places settle in the second round


class FormatResult(Frozen):
    """`text` is None exactly when the program has an error; then `diagnostics` tell which."""

    text: str | None
    diagnostics: tuple[Diagnostic, ...] = ()


def format_text(text: str, path: str = "program.cell") -> FormatResult:
    """The program in the one style: the same program, with the same comments.

    `path` is only named in diagnostics. Formatting again changes nothing. A program with
    a block that never counts, as the first of two `effect` blocks, stays as it is.
    """
    return format_source(Source(path, text))


def format_source(source: Source) -> FormatResult:
    """As `format_text`, for a source that is read already."""
    with gc_paused():
        return _format(source)


def _format(source: Source) -> FormatResult:
    text = source.text
    for _ in range(_ROUNDS):
        scanned = scan(text) if len(text) <= limits.FILE_CHARACTERS else None
        parsed = parse(source, scanned)
        if parsed.module is None or scanned is None:
            return FormatResult(None, parsed.diagnostics)
        pieces = split_tokens(parsed.module, scanned)
        try:
            text, settled = lay_out(pieces, assign_roles(parsed.module, pieces))
        except UncoveredToken:
            return FormatResult(source.text)
        if settled or text == source.text:
            break
        source = Source(source.path, text)
    return FormatResult(text)
