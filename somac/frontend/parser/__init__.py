"""From a source text to a syntax tree, or to as many diagnostics as can be told apart.

Items (cells and protocols) are parsed one at a time, which bounds the memory of the packrat cache
by the largest cell and lets an error in one cell leave the others alone.
"""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from .. import limits
from .. import nodes as n
from ..diagnostics import Diagnostic, Severity
from ..gc_pause import gc_paused
from ..lazy_dataclass import Frozen
from ..lexer import ScanResult, SyntaxProblem, describe_token, scan
from ..source import Source, Span
from .ast_builder import AstBuilder, InvalidSyntax
from .error_hints import hint_for
from .error_recovery import Brackets
from .expected_tokens import expectation
from .fast_matcher import match, token_stream
from .parse_tree import RuleMismatch

if TYPE_CHECKING:
    from ..suggestions import RepairedSource


class ParseResult(Frozen):
    """`module` is None exactly when a diagnostic is an error."""

    module: n.Module | None
    diagnostics: tuple[Diagnostic, ...]


def parse(source: Source, scanned: ScanResult | None = None) -> ParseResult:
    """Parse one source text, which may have been scanned. Never raises for any text; the first
    diagnostic is the one that a compiler reporting a single error would report (core 1.1, 4.2)."""
    if len(source.text) > limits.FILE_CHARACTERS:
        message = f"source file is longer than {limits.FILE_CHARACTERS} characters"
        problem = SyntaxProblem("E021", message, 0, 0)
        return ParseResult(None, (diagnostic(source, problem),))
    with _raised_recursion_limit():
        parser = _Parser(source, scanned)
        parser.run()
        if parser.problems:
            found = _with_suggestions(source, parser.problems)[: limits.DIAGNOSTICS]
            return ParseResult(None, tuple(diagnostic(source, p) for p in found))
        uses, items = parser.uses, parser.items
        del parser  # with all tokens, before garbage is searched again
    module = n.Module(
        tuple(uses),
        tuple(i for i in items if isinstance(i, n.Cell)),
        tuple(i for i in items if isinstance(i, n.Protocol)),
        span=Span(source, 0, len(source.text)),
    )
    return ParseResult(module, ())


def repair_syntax(text: str) -> RepairedSource:
    """The text without the habits of other languages that keep it from being a program."""

    def first_problems(changed: str) -> list[SyntaxProblem]:
        parser = _Parser(Source("", changed))
        parser.run(thorough=False)
        return parser.problems

    from ..suggestions import repair_source  # see `suggestions`

    with _raised_recursion_limit():
        return repair_source(text, first_problems)


def _with_suggestions(source: Source, problems: list[SyntaxProblem]) -> list[SyntaxProblem]:
    """What is wrong with a text: first what is a habit, then what is wrong without these."""
    result = repair_syntax(source.text)
    if not result.suggestions:
        return problems
    parser = _Parser(Source(source.path, result.text))
    parser.run()
    found = list(result.suggestions)
    lines = {source.position(p.start)[0] for p in found}
    for problem in parser.problems:
        start, end = result.origin[problem.start], result.origin[problem.end]
        if source.position(start)[0] not in lines:
            found.append(SyntaxProblem(problem.code, problem.message, start, end, problem.hint))
    return sorted(found, key=lambda p: p.start)


def diagnostic(source: Source, problem: SyntaxProblem) -> Diagnostic:
    """A problem of a text as a diagnostic of its source."""
    span = Span(source, problem.start, problem.end)
    return Diagnostic(
        problem.code,
        Severity.ERROR,
        problem.message,
        span,
        hint=problem.hint,
        fix=problem.fix,
        edits=problem.edits,
    )


@contextmanager
def _raised_recursion_limit() -> Iterator[None]:
    """Frames for the deepest text that the limits allow; Python calls take no stack of C."""
    before = sys.getrecursionlimit()
    sys.setrecursionlimit(max(before, limits.RECURSION))
    try:
        with gc_paused():
            yield
    finally:
        sys.setrecursionlimit(before)


class _Parser:
    def __init__(self, source: Source, scanned: ScanResult | None = None) -> None:
        self.source = source
        self.uses: list[n.Use] = []
        self.items: list[n.Cell | n.Protocol] = []
        self.scan: ScanResult = scanned or scan(source.text)
        self.problems: list[SyntaxProblem] = list(self.scan.problems)
        self.clean = self.scan.clean
        self.tokens = token_stream(self.scan)
        self.builder = AstBuilder(source, self.clean)
        self.failures = 0  # items given up, also those without a diagnostic of their own
        self._brackets: Brackets | None = None

    @property
    def brackets(self) -> Brackets:
        if self._brackets is None:
            self._brackets = Brackets(self.scan)
        return self._brackets

    def run(self, *, thorough: bool = True) -> None:
        """Parses all items; those behind the first error only when it has to be thorough."""
        if self.scan.fatal:
            return
        index, tokens = 0, self.scan.tokens
        most = limits.DIAGNOSTICS if thorough else 1
        while index < len(tokens) and self.failures < most:
            rule = {"use": "use", "cell": "item", "protocol": "item"}.get(self.scan.word(index))
            if rule == "use" and self.items:
                rule = None
            if rule is None:
                self.unexpected(index)
                index = self.next_item(index + 1)
                continue
            end = self.one(rule, index)
            if end is None:
                if not thorough:
                    return
                stop = self.item_end(index)
                self.recover(rule, index, stop)
                index = stop
            else:
                index = self.scan.token_at(end)

    def one(self, rule: str, index: int) -> int | None:
        """Parse one use, cell or protocol at a token; its end, or None after a problem."""
        try:
            tree = match(rule, self.tokens, index)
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
        """Add a problem, unless its line has one already."""
        self.failures += 1
        position = self.source.position
        line = position(problem.start)[0]
        if all(position(p.start)[0] != line for p in self.problems):
            self.problems.append(problem)

    def unexpected(self, index: int) -> None:
        token = self.scan.tokens[index]
        message = f"expected 'cell', found {describe_token(self.scan, index)}"
        hint = hint_for("item", self.scan, index)
        self.report(SyntaxProblem("E010", message, token.start, token.end, hint))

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
        return SyntaxProblem(code, message, token.start, token.end, hint)

    def next_item(self, index: int) -> int:
        """The index of the first token of the next cell or protocol, at or after a token."""
        starts = self.brackets.item_starts
        found = bisect_left(starts, index)
        return starts[found] if found < len(starts) else len(self.scan.tokens)

    def item_end(self, index: int) -> int:
        """The index of the first token behind a broken item: behind its braces if they match."""
        stop = self.next_item(index + 1)
        for i in range(index, stop):
            if self.scan.word(i) == "{":
                return min(self.brackets.partner.get(i, stop) + 1, stop)
        return stop

    # --- recovery ----------------------------------------------------------------------------

    def recover(self, rule: str, first: int, stop: int) -> None:
        """Find further errors of the item [first, stop), whose first has been reported."""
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
        """The next problem of a partly blanked text, if it can be told apart from an echo."""
        from . import packrat  # right programs do without it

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
