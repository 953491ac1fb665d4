"""The door to `foreign`: its tables take longer to load than many a program takes to check, so only
texts in which something is wrong open it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .lexer import SyntaxProblem


def foreign_syntax_at(text: str, start: int) -> SyntaxProblem | None:
    """What stands at a place, if it is a habit of another language."""
    from .suggestions import foreign_syntax_at as found

    return found(text, start)


def foreign_function_names() -> Mapping[str, str]:
    """Functions and methods of other languages, with the builtins that do the same here."""
    from .suggestions.keywords import CALLS

    return CALLS
