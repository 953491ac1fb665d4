"""The plugin with which coverage.py measures and reports `.cell` files.

The statements of a file come from its syntax tree, so a report does not compile the program.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any

from coverage import CoveragePlugin, FileReporter, FileTracer
from coverage.exceptions import CoverageException, NoSource

from .frontend import nodes as n
from .frontend.ast_walk import walk
from .frontend.parser import parse
from .frontend.source import Source

PLUGIN = f"{__name__}.CellPlugin"
"""The name under which coverage.py records the plugin in its data file."""

_OWNERS = (n.Module, n.Interior, n.Handler, n.Every, n.After, n.Machine, n.Transition)
_NO_COVER = re.compile(r"//\s*pragma:\s*no cover")


class CellFile(FileReporter, FileTracer):
    """A `.cell` file. As in Python, a statement of several lines counts as its first."""

    def source_filename(self) -> str:
        return self.filename

    def source(self) -> str:
        try:
            return Path(self.filename).read_text("utf-8-sig")
        except OSError as error:
            raise NoSource(f"cannot read '{self.filename}': {error.strerror}") from None

    def lines(self) -> set[int]:
        starts = {statement.span.line for block in self._blocks for statement in block}
        return starts - self.excluded_lines()

    def excluded_lines(self) -> set[int]:
        excluded: set[int] = set()
        for block in self._blocks:
            for statement in block:
                span = statement.span
                if not _NO_COVER.search(span.source.line(span.line)):
                    continue
                # As in Python, the comment on an `if` does not exclude its `else`.
                last = statement.then if isinstance(statement, n.If) else statement
                excluded.update(range(span.line, _lines_of(last).stop))
        return excluded

    def translate_lines(self, lines: Iterable[int]) -> set[int]:
        traced = set(lines)
        executed = set()
        for block in self._blocks:
            # A statement without an effect has no code. It has run if a later one has.
            has_run = False
            for statement in reversed(block):
                has_run = has_run or not traced.isdisjoint(_lines_of(statement))
                if has_run:
                    executed.add(statement.span.line)
        return executed

    @cached_property
    def _blocks(self) -> list[Sequence[n.Node]]:
        parsed = parse(Source(self.filename, self.source()))
        if parsed.module is None:
            reason = parsed.diagnostics[0].message
            raise CoverageException(f"cannot parse '{self.filename}': {reason}")
        return list(_blocks_in(parsed.module))


def _blocks_in(module: n.Module) -> Iterator[Sequence[n.Node]]:
    """Yield each sequence of statements that run one after another."""
    lambda_values = set()
    for node in walk(module, _is_measured):
        match node:
            case n.Lambda(written=n.Block(statements=[_, _, *_])):
                pass
            case n.Lambda():  # an index may decide it, so that it never runs
                lambda_values.add(id(node.body))
            case n.Block() if id(node) not in lambda_values:
                yield [statement for statement in node.statements if _is_written(statement)]
            case n.If(otherwise=n.If() as otherwise):
                yield [otherwise]
            case n.Arm() if not isinstance(node.body, n.Block):
                yield [node.body]


def _is_measured(node: n.Node) -> bool:
    """Return False for tests, and for the declarations that `verify` and `migrate` check."""
    if isinstance(node, n.Cell):
        return node.kind != "test"
    is_code = isinstance(node, n.Code | n.Arm | n.Step | n.Undo | n.NamedArgument)
    return is_code or isinstance(node, _OWNERS)


def _is_written(statement: n.Node) -> bool:
    return statement.span.end > statement.span.start


def _lines_of(node: n.Node) -> range:
    last, _ = node.span.source.position(node.span.end - 1)
    return range(node.span.line, last + 1)


class CellPlugin(CoveragePlugin):
    """Claims the files that end in `.cell`."""

    def file_tracer(self, filename: str) -> CellFile | None:
        return CellFile(filename) if filename.endswith(".cell") else None

    def file_reporter(self, filename: str) -> CellFile:
        return CellFile(filename)


def coverage_init(registry: Any, _options: object) -> None:
    """Register the plugin. coverage.py calls this for `plugins = somac.coverage_plugin`."""
    registry.add_file_tracer(CellPlugin())
