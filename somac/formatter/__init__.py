"""The formatter for Soma programs (`soma fmt`, decision 033).

The source is parsed, and its tokens and comments are laid out again. `tokens` splits the source,
`token_roles` annotates the tokens from the syntax tree, `spacing` decides the spacing within a
line, and `line_breaking` breaks lines that are too long or hold several statements.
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

_ROUNDS = 5  # Comments in unusual positions stabilize in the second round.


class FormatResult(Frozen):
    """The formatted source. `text` is None exactly if there is an error; see `diagnostics`."""

    text: str | None
    diagnostics: tuple[Diagnostic, ...] = ()


def format_text(text: str, path: str = "program.cell") -> FormatResult:
    """Format a program, preserving its meaning and its comments. Formatting is idempotent.

    `path` is used only in diagnostics. A program with a block that the parser discards, such as the
    first of two `effect` blocks, is returned unchanged.
    """
    return format_source(Source(path, text))


def format_source(source: Source) -> FormatResult:
    """Format a `Source`; see `format_text`."""
    with gc_paused():
        return _format(source)


def _format(source: Source) -> FormatResult:
    text = source.text
    for _ in range(_ROUNDS):
        scanned = scan(text) if len(text) <= limits.FILE_CHARACTERS else None
        parsed = parse(source, scanned)
        if parsed.module is None or scanned is None:
            return FormatResult(None, parsed.diagnostics)
        tokens = split_tokens(parsed.module, scanned)
        try:
            text, settled = lay_out(tokens, assign_roles(parsed.module, tokens))
        except UncoveredToken:
            return FormatResult(source.text)
        if settled or text == source.text:
            break
        source = Source(source.path, text)
    return FormatResult(text)
