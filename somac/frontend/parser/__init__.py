"""The parser: turns source text into an AST, or into as many independent diagnostics as it can.

Items (cells and protocols) are parsed one at a time. This bounds the packrat cache by the size of
the largest cell, and keeps an error in one cell from affecting the others.

Read `grammar` first, then `packrat` and `ast_builder`.
"""

import sys
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager

from somart.core.base.lazy_dataclass import Frozen

from .. import nodes as n
from ..base import limits
from ..base.gc_pause import gc_paused
from ..diagnostics import Diagnostic, Severity
from ..source import Source, Span
from ..syntax.foreign_syntax import explain_syntax_errors
from ..syntax.lexer import ScanResult, SyntaxProblem, describe_token, scan
from .ast_builder import AstBuilder, InvalidSyntax
from .error_hints import hint_for, meant_keyword
from .error_recovery import Brackets
from .expected_tokens import expectation
from .parse_tree import RuleMismatch
lazy from . import packrat

_TOP_LEVEL = {
    "use": "use",
    **dict.fromkeys(("cell", "protocol", "const", "setting", "test", "type", "scale"), "item"),
}


class ParseResult(Frozen):
    """The result of parsing. `module` is None if and only if a diagnostic is an error."""

    module: n.Module | None
    diagnostics: tuple[Diagnostic, ...]


def parse(source: Source, scanned: ScanResult | None = None) -> ParseResult:
    """Parse a source, reusing the lexer output `scanned` if it is given.

    Invalid input never raises. The first diagnostic is the one that a parser without error recovery
    would report.
    """
    if len(source.text) > limits.FILE_CHARACTERS:
        message = f"source file is longer than {limits.FILE_CHARACTERS} characters"
        problem = SyntaxProblem("E021", message, 0, 0)
        return ParseResult(None, (diagnostic(source, problem),))
    with raised_recursion_limit():
        parser = _Parser(source, scanned)
        parser.run()
        if parser.problems:
            errors = explain_syntax_errors([diagnostic(source, p) for p in parser.problems])
            return ParseResult(None, tuple(errors[: limits.DIAGNOSTICS]))
        uses, items = parser.uses, parser.items
        del parser  # free the tokens before garbage collection resumes
    module = n.Module(
        tuple(uses),
        tuple(i for i in items if isinstance(i, n.Cell)),
        tuple(i for i in items if isinstance(i, n.Const)),
        tuple(i for i in items if isinstance(i, n.Test)),
        tuple(i for i in items if isinstance(i, n.Setting)),
        tuple(i for i in items if isinstance(i, n.Alias)),
        tuple(i for i in items if isinstance(i, n.Scale)),
        tuple(i for i in items if isinstance(i, n.Migration)),
        span=Span(source, 0, len(source.text)),
    )
    return ParseResult(module, ())


def diagnostic(source: Source, problem: SyntaxProblem) -> Diagnostic:
    """Convert a syntax problem to an error diagnostic with a span in `source`."""
    span = Span(source, problem.start, problem.end)
    return Diagnostic(
        problem.code,
        Severity.ERROR,
        problem.message,
        span,
        hint=problem.hint,
        fix=problem.fix,
        unknown_name=span.text if problem.suggestion else "",
        suggestion=problem.suggestion,
    )


@contextmanager
def raised_recursion_limit() -> Iterator[None]:
    """Raise the recursion limit to fit the deepest permitted nesting, and pause the collector.

    This is safe because calls between Python functions do not use the C stack.
    """
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(max(before, limits.RECURSION))
    try:
        with gc_paused():
            yield
    finally:
        sys.setrecursionlimit(before)


class _Parser:
    def __init__(self, source: Source, scanned: ScanResult | None) -> None:
        self.source = source
        self.uses: list[n.Use] = []
        self.items: list[n.Node] = []
        self.scan: ScanResult = scanned or scan(source.text)
        self.problems: list[SyntaxProblem] = list(self.scan.problems)
        self.clean = self.scan.clean
        self.builder = AstBuilder(source, self.clean)
        self.failures = 0  # failures, including those whose diagnostic was suppressed
        self._brackets: Brackets | None = None

    @property
    def brackets(self) -> Brackets:
        if self._brackets is None:
            self._brackets = Brackets(self.scan)
        return self._brackets

    def run(self) -> None:
        """Parse all items."""
        if self.scan.fatal:
            return
        index, tokens = 0, self.scan.tokens
        while index < len(tokens) and self.failures < limits.DIAGNOSTICS:
            rule = _TOP_LEVEL.get(self.scan.word(index))
            if (self.scan.word(index), self.scan.word(index + 2)) == ("migrate", "of"):
                rule = "migration_file"
            if rule == "use" and self.items:
                rule = None
            if rule is None:
                self.unexpected(index)
                index = self.next_item(index + 1)
                continue
            end = self.parse_item(rule, index)
            if end is None:
                stop = self.item_end(index)
                self.recover(rule, index, stop)
                index = stop
            else:
                index = self.scan.token_at(end)

    def parse_item(self, rule: str, index: int) -> int | None:
        """Parse a `use`, cell or protocol at a token. Return its end offset, or None on error."""
        try:
            tree = packrat.match(rule, self.clean, self.scan.tokens[index].start)
            node = self.builder.build(tree)
        except RuleMismatch as mismatch:
            self.report(self.mismatch(mismatch))
            return None
        except InvalidSyntax as rejected:
            self.builder.depth = 0
            self.report(rejected.problem)
            return None
        except RecursionError:
            self.builder.depth = 0
            start = self.scan.tokens[index].start
            self.report(SyntaxProblem("E020", "nested too deeply: out of stack", start, start + 1))
            return None
        if isinstance(node, n.Use):
            self.uses.append(node)
        else:
            self.items.append(node)
        return tree.end

    def report(self, problem: SyntaxProblem) -> None:
        """Record a problem, unless one was already reported on the same line."""
        self.failures += 1
        position = self.source.position
        line = position(problem.start)[0]
        if all(position(p.start)[0] != line for p in self.problems):
            self.problems.append(problem)

    def unexpected(self, index: int) -> None:
        token = self.scan.tokens[index]
        message = f"expected 'cell', found {describe_token(self.scan, index)}"
        hint = hint_for("item", self.scan, index)
        meant = meant_keyword("item", self.scan, index)
        self.report(SyntaxProblem("E010", message, token.start, token.end, hint, suggestion=meant))

    def mismatch(self, mismatch: RuleMismatch) -> SyntaxProblem:
        index = self.scan.token_at(mismatch.position)
        at_end = index >= len(self.scan.tokens)
        code, what = expectation(mismatch.rule, at_end)
        message = f"expected {what}, found {describe_token(self.scan, index)}"
        if at_end:
            end = len(self.source.text)
            return SyntaxProblem(code, message, end, end, hint_for(mismatch.rule, self.scan, index))
        token = self.scan.tokens[index]
        hint = hint_for(mismatch.rule, self.scan, index)
        meant = meant_keyword(mismatch.rule, self.scan, index)
        return SyntaxProblem(code, message, token.start, token.end, hint, suggestion=meant)

    def next_item(self, index: int) -> int:
        """Return the index of the first token at or after `index` that starts an item."""
        starts = self.brackets.item_starts
        found = bisect_left(starts, index)
        return starts[found] if found < len(starts) else len(self.scan.tokens)

    def item_end(self, index: int) -> int:
        """Return the token index after a broken item: after its braces, if they are balanced."""
        stop = self.next_item(index + 1)
        for i in range(index, stop):
            if self.scan.word(i) == "{":
                return min(self.brackets.partner.get(i, stop) + 1, stop)
        return stop

    # --- error recovery ---------------------------------------------------------------------------

    def recover(self, rule: str, first: int, stop: int) -> None:
        """Report further errors in the item at tokens [first, stop), after its first one."""
        tokens, brackets = self.scan.tokens, self.brackets
        start = tokens[first].start
        limit = tokens[stop].start if stop < len(tokens) else len(self.clean)
        text = self.clean[:limit]
        last, level = self.problems[-1], 0
        for _ in range(3 * limits.DIAGNOSTICS):
            index = self.scan.token_at(last.start)
            if index >= stop or len(self.problems) >= limits.DIAGNOSTICS:
                return
            region = (
                brackets.statement(index, first + 1, stop)
                if level == 0
                else brackets.enclosing(index, level, first, stop)
            )
            if region is None:
                return
            text = self._blanked(text, *region)
            found = self._retry(rule, text, start)
            if found is None:
                return
            level = 0 if found.start > last.start else level + 1
            if level == 0:
                self.report(found)
                last = found

    def _blanked(self, text: str, first: int, stop: int) -> str:
        if first >= stop:
            return text
        a, b = self.scan.tokens[first].start, self.scan.tokens[stop - 1].end
        blank = "".join("\n" if c == "\n" else " " for c in text[a:b])
        return text[:a] + blank + text[b:]

    def _retry(self, rule: str, text: str, start: int) -> SyntaxProblem | None:
        """Reparse a partly blanked text. Return the next error, unless it may be a follow-on."""
        try:
            tree = packrat.match(rule, text, start)
            AstBuilder(self.source, text).build(tree)
        except RuleMismatch as mismatch:
            if mismatch.position >= len(text.rstrip()):
                return None
            return self.mismatch(mismatch)
        except InvalidSyntax as rejected:
            return rejected.problem
        except RecursionError:
            return None
        return None
