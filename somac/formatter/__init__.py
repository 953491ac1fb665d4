"""The formatter for Soma programs (`soma fmt`, design/tooling.md).

The source is parsed, and its tokens and comments are laid out again. `tokens` splits the source,
`token_roles` annotates the tokens from the syntax tree, `spacing` decides the spacing within a
line, and `line_breaking` breaks lines that are too long or hold several statements.
"""

from somart.core.base.lazy_dataclass import Frozen

from ..frontend import nodes as n
from ..frontend.base import limits
from ..frontend.base.gc_pause import gc_paused
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.parser import parse, raised_recursion_limit
from ..frontend.source import Source
from ..frontend.syntax.lexer import scan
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
    text, original = source.text, None
    for _ in range(_ROUNDS):
        scanned = scan(text) if len(text) <= limits.FILE_CHARACTERS else None
        parsed = parse(source, scanned)
        if parsed.module is None or scanned is None:
            return FormatResult(None, parsed.diagnostics) if original is None else _failed(source)
        original = original or parsed.module
        tokens = split_tokens(parsed.module, scanned)
        try:
            text, settled = lay_out(tokens, assign_roles(parsed.module, tokens))
        except UncoveredToken:
            return FormatResult(source.text)
        if settled or text == source.text:
            break
        source = Source(source.path, text)
    is_unchanged = original is not None and text == original.span.source.text
    if is_unchanged or _is_same(parse(Source(source.path, text), scan(text)).module, original):
        return FormatResult(text)
    return _failed(source)


def _is_same(a: n.Module | None, b: n.Module | None) -> bool:
    with raised_recursion_limit():
        return a == b


def _failed(source: Source) -> FormatResult:
    message = f"cannot format '{source.path}' without changing its meaning; please report this bug"
    return FormatResult(None, (Diagnostic("E029", Severity.ERROR, message),))
