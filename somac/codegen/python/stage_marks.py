"""Marks the code of each stage of a pipeline, so that the source map can have its columns.

    text |> trim |> len     →       «std.len(«std.trim(text)»)»

The marks are control characters, which no escaped value contains. They stay with their code
wherever it is placed, and are removed from the rendered module.
"""

import re
from collections.abc import Sequence

from ...frontend.source import Source, Span
from .source_map import Extent

StageTable = tuple[tuple[Extent, Span], ...]
"""The code of each stage with its span. A stage precedes those that contain it."""

_END = "\3"
_MARK = re.compile(f"\1(\\d+) (\\d+) (\\d+)\2|{_END}")


def marked(code: str, span: Span, sources: Sequence[Source]) -> str:
    """Return an expression that the source map locates at `span`."""
    if span.source not in sources:  # such as a rule that the prover suggests
        return code
    return f"\1{sources.index(span.source)} {span.start} {span.end}\2{code}{_END}"


def unmarked(code: str) -> str:
    """Return code without its marks."""
    return _MARK.sub("", code)


def stage_table(module: str, sources: Sequence[Source]) -> StageTable:
    """Return the stages of a marked module, at the positions that they have without the marks."""
    stages: dict[Extent, Span] = {}
    for number, line in enumerate(module.split("\n"), 1):
        opened: list[tuple[int, Span]] = []
        column = position = 0
        for mark in _MARK.finditer(line):
            column += len(line[position : mark.start()].encode())
            position = mark.end()
            if mark[0] == _END:
                start, span = opened.pop()
                stages.setdefault((number, start, number, column), span)
            else:
                opened.append((column, Span(sources[int(mark[1])], int(mark[2]), int(mark[3]))))
    return tuple(stages.items())
