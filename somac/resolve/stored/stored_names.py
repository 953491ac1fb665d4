"""The stored names of declarations: their own, or the one after `was` (design/schemas.md)."""

from collections.abc import Iterator
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.ast_walk import rewrite
from ...frontend.program import Named, Program, per_program, sections, stored_name
from ..code.bodies import Body

__all__ = ["MACHINE", "Named", "StoredNames", "stored_name", "stored_names", "without_former_names"]

MACHINE = "#machine."


class StoredNames:
    """The stored names of one program."""

    def __init__(self, program: Program) -> None:
        self.analyses = program.analyses
        self._paths: dict[int, str] = {}
        self._by_written_path: dict[str, str] = {}
        self.cells: dict[str, n.Cell] = {}
        """The cells by their stored paths."""
        for cell, written, stored in _paths(program.cells, "", ""):
            self._paths[id(cell)] = stored
            self._by_written_path.setdefault(written, stored)
            self.cells.setdefault(stored, cell)

    def path(self, cell: n.Cell) -> str:
        """Return the stored path of a cell, with which the names of its tables begin."""
        return self._paths[id(cell)]

    def home(self, cell: n.Cell, member: n.Slot | n.Machine | n.Handler) -> str:
        """Return the stored path of the cell in which a member of `cell` was first declared."""
        former = "" if member.was is None else member.was.name.rpartition(".")[0]
        if not former or former in self.cells:
            return former or self.path(cell)
        return self._by_written_path.get(former, former)

    def of(self, cell: n.Cell, member: n.Slot | n.Machine | n.Handler) -> str:
        """Return the name of a slot's or machine's table, or the handler name in stored jobs."""
        kind = MACHINE if isinstance(member, n.Machine) else ""
        return f"{self.home(cell, member)}.{kind}{stored_name(member)}"

    def counter(self, body: Body) -> str:
        """Return the stored path of the cell whose counter `next_id()` uses in a body."""
        return self.path(body.cell) if body.handler is None else self.home(body.cell, body.handler)


@per_program
def stored_names(program: Program) -> StoredNames:
    """Return the program's `StoredNames`."""
    return StoredNames(program)


def _paths(
    cells: tuple[n.Cell, ...], written: str, stored: str
) -> Iterator[tuple[n.Cell, str, str]]:
    for cell in cells:
        paths = written + cell.name, stored + stored_name(cell)
        yield cell, *paths
        for interior in sections(cell, n.Interior):
            yield from _paths(interior.cells, f"{paths[0]}.", f"{paths[1]}.")


def without_former_names(program: Program) -> Program:
    """Return a program that stores everything under its current name, for tools that read rows.

    Handlers keep their `was`, because it decides which ids they draw.
    """

    def strip(node: n.Node) -> n.Node:
        if isinstance(node, n.Machine) and node.renamed:
            node = replace(node, renamed=())
        if isinstance(node, n.Cell | n.Slot | n.Machine | n.Param | n.VariantDecl) and node.was:
            return replace(node, was=None)
        return node

    if not any("was" in source.text for source in program.sources):
        return program
    cells = tuple(rewrite(cell, strip) for cell in program.cells)
    unchanged = all(new is old for new, old in zip(cells, program.cells, strict=True))
    return program if unchanged else program.with_cells(cells)
