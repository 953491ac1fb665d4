"""Lazy access to the `foreign_syntax` package.

Its tables take longer to load than many programs take to check, so it is imported only when a
program has an error.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .lexer import SyntaxProblem


def foreign_syntax_at(text: str, start: int) -> SyntaxProblem | None:
    """Return the error for foreign syntax at offset `start`, or None."""
    from .foreign_syntax import foreign_syntax_at as found

    return found(text, start)


def foreign_function_names() -> Mapping[str, str]:
    """Return a map from other languages' function and method names to equivalent builtins."""
    from .foreign_syntax.keywords import CALLS

    return CALLS
