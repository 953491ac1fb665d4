"""A program that a watcher or an editor keeps between edits, with its analyses.

Each version is loaded as usual. If it differs from the kept one only inside bodies, these get their
new code in place, and all other nodes only their new positions. See design/compiler.md.
"""

from collections.abc import Iterable
from itertools import chain, product

from .frontend import nodes as n
from .frontend.ast_walk import walk
from .frontend.program import Program
from .kept_code import KeptCode
from .pages.kept_pages import KeptPages
from .resolve.code.bodies import Body
from .typecheck.program_types import forget_types, update_types


class KeptProgram:
    """The latest version of a program that has loaded. It serves one thread at a time.

    Loading a version with `pages` lowers only the pages that the edit has affected.
    """

    def __init__(self) -> None:
        self._code: KeptCode | None = None
        self.pages = KeptPages()
        self.is_edited = False
        """Whether the latest program has analyses from an earlier version."""

    def updated(self, new: Program) -> Program:
        """Return an equivalent of a newly loaded program. Earlier versions become unusable."""
        code, self._code = self._code, None  # in case the edit is interrupted
        readings = (new,) if new.sequential is None else (new, new.sequential)
        self.is_edited = code is not None and _edit(code, readings)
        self._code = code if code and self.is_edited else KeptCode(readings)
        return self._code.readings[0]


def _edit(code: KeptCode, readings: tuple[Program, ...]) -> bool:
    """Make `code` a new version. Return False, and change nothing, unless only bodies differ."""
    if (comparison := code.compare(readings)) is None:
        return False
    owners = _SharedNodes(code.bodies, comparison.roots)
    replaced = owners.with_sharers(comparison.edited)
    code.take(comparison)
    while True:
        for reading, root in product(code.readings, replaced):
            forget_types(reading, code.bodies[root])
        code.replace_bodies({root: comparison.roots[root] for root in replaced})
        outdated = {*update_types(reading) for reading in code.readings}
        if not outdated:
            return True
        # Analyses rely on the type of a node never changing, so these need new nodes too.
        assert not outdated <= replaced
        replaced |= owners.with_sharers(outdated)


class _SharedNodes:
    """Finds the bodies that share a node, before or after an edit. It has one type in all."""

    def __init__(self, bodies: dict[int, Body], new_roots: dict[int, n.Node]) -> None:
        self._nodes = {
            root: {*map(id, chain(_parameters(body), walk(body.root), walk(new_roots[root])))}
            for root, body in bodies.items()
        }

    def with_sharers(self, roots: Iterable[int]) -> set[int]:
        found, added = set[int](), set(roots)
        while added:
            found |= added
            nodes = {*self._nodes[root] for root in added}
            added = {root for root, own in self._nodes.items() if not own.isdisjoint(nodes)} - found
        return found


def _parameters(body: Body) -> tuple[n.Param, ...]:
    return body.handler.params if body.handler else ()
