"""What all parts of the tree builder share: dispatch by rule name, and spans."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from .. import limits
from ..lexer import SyntaxProblem
from ..source import Source, Span
from .parse_tree import ParseTree


class InvalidSyntax(Exception):
    """What the grammar allows and the language does not; carries the problem to report."""

    def __init__(self, problem: SyntaxProblem) -> None:
        super().__init__(problem.message)
        self.problem = problem


def word(tree: ParseTree) -> str:
    """The text of a token."""
    return tree.source[tree.start : tree.end]


class BaseBuilder:
    """Turns parse trees of one text into nodes.

    `text` is the text that was parsed. `offsets` maps its positions to those of the source when
    they differ (holes of strings); its last entry is the position behind the text.
    """

    def __init__(self, source: Source, text: str, offsets: Sequence[int] | None = None) -> None:
        self.source = source
        self.text = text
        self.offsets = offsets
        self.depth = 0
        self._visitors: dict[str, Callable[[ParseTree], Any]] = {}

    def build(self, tree: ParseTree) -> Any:
        """The node of a parse tree, by the visitor of its rule."""
        visitor = self._visitors.get(tree.name)
        if visitor is None:
            visitor = self._visitors[tree.name] = getattr(self, f"visit_{tree.name}")
        return visitor(tree)

    def span(self, tree: ParseTree) -> Span:
        if self.offsets is None:
            return Span(self.source, tree.start, tree.end)
        return Span(self.source, self.offsets[tree.start], self.offsets[tree.end])

    def place(self, start: int, end: int) -> Span:
        if self.offsets is None:
            return Span(self.source, start, end)
        return Span(self.source, self.offsets[start], self.offsets[end])

    def reject(
        self, code: str, message: str, tree: ParseTree, hint: str | None = None
    ) -> InvalidSyntax:
        span = self.span(tree)
        return InvalidSyntax(SyntaxProblem(code, message, span.start, span.end, hint))

    def enter(self, tree: ParseTree) -> None:
        """Count one more level of nesting; the caller takes it off when it is done."""
        self.depth += 1
        if self.depth > limits.NESTING:
            message = f"nested too deeply: more than {limits.NESTING} levels"
            raise self.reject("E020", message, tree)

    def only(self, tree: ParseTree) -> Any:
        """The node of a rule that is a choice: that of its only child."""
        return self.build(tree.kids[0])

    def all(self, trees: Sequence[ParseTree]) -> tuple[Any, ...]:
        return tuple(self.build(t) for t in trees)
