"""Updates the source map of a generated module after formatting.

Formatting moves lines but preserves the AST, so walking both ASTs in parallel maps each old line to
its new position.
"""

import ast
from bisect import bisect_right
from collections.abc import Iterator, Sequence

Extent = tuple[int, int, int, int]
"""The line and column at which some code starts, and those of its end. Columns count bytes."""


def remap_lines[Location](
    before: str, after: str, rows: Sequence[tuple[int, Location]]
) -> list[tuple[int, Location]]:
    """Translate the rows `(line, location)` of the source `before` to the source `after`.

    Each row applies until the next one. Raise `ValueError` if the two ASTs differ in shape.
    """
    starts = [line for line, _ in rows]
    first: dict[int, tuple[int, Location]] = {}  # new line -> (column, location) of leftmost node
    for old, new in _pairs(ast.parse(before), ast.parse(after)):
        index = bisect_right(starts, old.lineno) - 1
        known = first.get(new.lineno)
        if index >= 0 and (known is None or new.col_offset < known[0]):
            first[new.lineno] = (new.col_offset, rows[index][1])
    return deduplicated([(line, first[line][1]) for line in sorted(first)])


def remap_extents(before: str, after: str, extents: Sequence[Extent]) -> list[Extent]:
    """Translate the extents of expressions, each on one line of `before`, to the source `after`."""
    if not extents:
        return []  # without parsing both sources
    by_line: dict[int, list[tuple[Extent, Extent]]] = {}
    for old, new in _pairs(ast.parse(before), ast.parse(after)):
        by_line.setdefault(old.lineno, []).append((_extent(old), _extent(new)))
    moved = []
    for line, start, _, end in extents:
        inside = [new for old, new in by_line[line] if start <= old[1] and old[2:] <= (line, end)]
        moved.append((*min(new[:2] for new in inside), *max(new[2:] for new in inside)))
    return moved


def _extent(node: ast.expr) -> Extent:
    return node.lineno, node.col_offset, node.end_lineno or 0, node.end_col_offset or 0


def _pairs(before: ast.AST, after: ast.AST) -> Iterator[tuple[ast.expr, ast.expr]]:
    """Yield the pairs of corresponding AST nodes that have a position, including statements."""
    todo = [(before, after)]
    while todo:
        old, new = todo.pop()
        if type(old) is not type(new):
            raise ValueError("formatting changed the meaning of the module")
        if hasattr(old, "lineno"):
            yield old, new  # type: ignore[misc]  # both have lineno and col_offset
        olds, updates = list(ast.iter_child_nodes(old)), list(ast.iter_child_nodes(new))
        if len(olds) != len(updates):
            raise ValueError("formatting changed the meaning of the module")
        todo.extend(zip(olds, updates, strict=True))


def deduplicated[Location](rows: Sequence[tuple[int, Location]]) -> list[tuple[int, Location]]:
    """Drop each row that has the same location as the previous one."""
    retained: list[tuple[int, Location]] = []
    for row in rows:
        if not retained or retained[-1][1] != row[1]:
            retained.append(row)
    return retained
