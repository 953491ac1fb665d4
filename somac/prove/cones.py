"""The cone of some tables: what their writers read, what the writers of that read, and so on.

In a large program, an audit log or the deletion of a tenant connects each table with all others.
Lemmas therefore come from the near part of a cone. That can cost a proof but never cause one,
because each lemma is still checked against all the steps that write its tables.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from .context import Context
from .limits import CONE_TABLES
from .steps import Step


class Cones:
    """Which tables can influence which others through some steps."""

    def __init__(self, context: Context, steps: Sequence[Step]) -> None:
        self._reads = [step.run.tables_read for step in steps]
        self._writers: dict[str, set[int]] = {}
        for index, step in enumerate(steps):
            for name in step.run.tables_written:
                self._writers.setdefault(name, set()).add(index)
        self._ids = {table.name for table in context.tables if table.kind == "ids"}

    def whole(self, tables: Iterable[str]) -> list[str]:
        """Return these tables and all that can influence them, nearest first."""
        cone = dict.fromkeys(tables)
        while len(wider := cone | self._read_by(self._writers_of(cone))) > len(cone):
            cone = wider
        return list(cone)

    def near(self, tables: Iterable[str], depth: int = CONE_TABLES) -> list[str]:
        """Return the part of a cone within `depth` rounds that fits into `CONE_TABLES`."""
        cone = dict.fromkeys(tables)
        # Each writer of the first tables counts alone, so that one wide step hides no other.
        groups = [{writer} for writer in sorted(self._writers_of(cone))]
        for _ in range(depth):
            reads = self._read_by(self._fitting(groups, cone))
            added = [name for name in reads if name not in cone and name in self._writers]
            if not added:
                break
            cone |= dict.fromkeys(added)
            # Whatever a step reads, it only ever adds to the ids.
            groups = [self._writers[name] for name in added if name not in self._ids]
        return list(cone)

    def _fitting(self, groups: list[set[int]], cone: Iterable[str]) -> set[int]:
        """Return the writers of those groups whose reads fit into a cone, the narrowest first."""
        names = set(cone)
        writers: set[int] = set()
        for group in sorted(groups, key=lambda group: len(self._read_by(group))):
            wider = names | (self._read_by(group).keys() & self._writers.keys())
            if len(wider) <= CONE_TABLES:
                names = wider
                writers |= group
        return writers

    def _writers_of(self, tables: Iterable[str]) -> set[int]:
        return {writer for name in tables for writer in self._writers.get(name, ())}

    def _read_by(self, writers: set[int]) -> dict[str, None]:
        return {name: None for writer in sorted(writers) for name in self._reads[writer]}


def merged(cones: Iterable[Iterable[str]]) -> list[frozenset[str]]:
    """Return sets that cover the cones, joining those that fit into `CONE_TABLES` together."""
    groups: list[frozenset[str]] = []
    for cone in map(frozenset, cones):
        for index, group in enumerate(groups):
            if len(group | cone) <= CONE_TABLES:
                groups[index] |= cone
                break
        else:
            groups.append(cone)
    return groups
