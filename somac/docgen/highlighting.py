"""Syntax highlighting of code blocks, with Pygments."""

from typing import Any, ClassVar

from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexer import RegexLexer, words
from pygments.lexers import get_lexer_by_name
from pygments.token import Comment, Keyword, Name, Number, String, Text
from pygments.util import ClassNotFound

from ..frontend.syntax.lexer import AMOUNT, CONTEXTUAL_KEYWORDS, RESERVED, SECTION_WORDS

_SOFT_KEYWORDS = (
    *(*SECTION_WORDS, *CONTEXTUAL_KEYWORDS, "const", "each", "later", "cancel", "invariant"),
    *("rule", "policy", "migrate", "convert", "into", "drop", "forall", "ensures", "setting"),
    *("revert", "backfill", "workflow", "step", "until", "undo", "abort", "tenant"),
    *("page", "lookup", "title", "heading", "show", "table", "button", "form"),
    *("history", "figure", "chart"),
)


class SomaLexer(RegexLexer):  # type: ignore[misc]  # Pygments has no type hints
    """A lexer that, unlike the compiler's, keeps comments and accepts fragments."""

    name = "Soma"
    aliases = ("soma", "cell")
    tokens: ClassVar[dict[str, Any]] = {
        "root": [
            (r"//.*|/\*[\s\S]*?\*/", Comment),
            (r'"""[\s\S]*?"""|"(?>\\.|\{\w[^{}\n]*\}|[^"\\])*+"', String),
            (words(RESERVED, r"(?<!\.)", r"\b"), Keyword),
            (words(_SOFT_KEYWORDS, r"(?<!\.)", r'(?= +[\w"{!(\[])'), Keyword),
            (rf"{AMOUNT}\w*", Number),
            (r"[A-Z]\w*", Name.Class),
            (r"\w+(?=\()", Name.Function),
            (r"\w+|\s+|.", Text),
        ]
    }


def highlighted(code: str, language: str, _attributes: str) -> str:
    """Return a code block as HTML, or "" for an unknown language, as markdown-it expects."""
    try:
        lexer = SomaLexer() if language in SomaLexer.aliases else get_lexer_by_name(language)
    except ClassNotFound:
        return ""
    return str(highlight(code, lexer, HtmlFormatter(nowrap=True)))
