"""The cone of some tables: what their writers read, what the writers of that read, and so on.

In a large program, an audit log or the deletion of a tenant connects each table with all others.
Lemmas therefore come from the near part of a cone. That can cost a proof but never cause one,
because each lemma is still checked against all the steps that write its tables.
"""

from collections.abc import Iterable, Sequence

from ..limits import CONE_TABLES, WIDE_CONE_TABLES
from ..memory_model.context import Context
from ..symbolic.steps import Step


class Cones:
    """Which tables can influence which others through some steps."""

    def __init__(self, context: Context, steps: Sequence[Step]) -> None:
        self._reads = [step.run.tables_read for step in steps]
        self._writers: dict[str, set[int]] = {}
        for index, step in enumerate(steps):
            for name in step.run.tables_written:
                self._writers.setdefault(name, set()).add(index)
        self._stored = [{x.table.name for x in step.run.now.writes if x.value} for step in steps]
        self._deleted = [_deleted_by(step) for step in steps]
        self._bookkeeping = {x.name for x in context.tables if x.kind in ("ids", "jobs", "pending")}
        slots = (table for table in context.tables if table.kind == "slot")
        self._ids = {slot.name: context.tables.of("ids", slot.cell).name for slot in slots}

    def whole(self, tables: Iterable[str]) -> list[str]:
        """Return these tables and all that can influence them, nearest first."""
        cone = dict.fromkeys(tables)
        while len(wider := cone | self._read_by(self._writers_of(cone))) > len(cone):
            cone = wider
        return list(cone)

    def own(self, tables: Iterable[str]) -> list[str]:
        """Return these tables, with the jobs that store rows in them and their cells' ids."""
        cone = dict.fromkeys(tables)
        storing = [x for x in sorted(self._writers_of(cone)) if self._stored[x] & cone.keys()]
        ids = [self._ids[name] for name in cone if self._ids.get(name) in self._writers]
        jobs = [*sorted(self._deleted[x] & self._bookkeeping) for x in storing]
        return list(dict.fromkeys((*cone, *ids, *jobs)))

    def near(
        self, tables: Iterable[str], depth: int = WIDE_CONE_TABLES, limit: int = CONE_TABLES
    ) -> list[str]:
        """Return the part of a cone within `depth` rounds that has about `limit` tables."""
        cone = dict.fromkeys(tables)
        own = sorted(self._writers_of(cone))
        # Most lemmas are about what is stored. A step that only deletes may cascade everywhere.
        storing = [{writer} for writer in own if not self._stored[writer].isdisjoint(cone)]
        writers = self._fitting(storing, cone, WIDE_CONE_TABLES)
        writers |= self._fitting([{x} for x in own], self._extended(cone, writers), limit)
        followed = set(cone)
        for _ in range(depth):
            if not writers:
                break
            cone = self._extended(cone, writers)
            # Drawing an id or enqueuing a job does not depend on the others that do so.
            unread = self._bookkeeping.difference(*(self._deleted[writer] for writer in writers))
            sources = [name for name in cone if name not in unread and name not in followed]
            followed.update(sources)
            groups = [self._writers[name] for name in sources]
            writers = self._fitting(groups, cone, limit)
        return list(cone)

    def _fitting(self, groups: list[set[int]], cone: dict[str, None], limit: int) -> set[int]:
        """Return the writers of those groups whose reads fit into a cone, the narrowest first."""
        # One wide step must not hide the other writers of its table.
        narrow = [{x for x in xs if len(self._extended(cone, {x})) <= limit} for xs in groups]
        writers: set[int] = set()
        for group in sorted(narrow, key=lambda group: len(self._read_by(group))):
            if len(wider := self._extended(cone, group)) <= limit:
                cone = wider
                writers |= group
        return writers

    def _extended(self, cone: dict[str, None], writers: set[int]) -> dict[str, None]:
        """Add the tables that some writers read, except those that always stay empty."""
        return cone | {name: None for name in self._read_by(writers) if name in self._writers}

    def _writers_of(self, tables: Iterable[str]) -> set[int]:
        return {*self._writers.get(name, ()) for name in tables}

    def _read_by(self, writers: set[int]) -> dict[str, None]:
        return {name: None for writer in sorted(writers) for name in self._reads[writer]}


def _deleted_by(step: Step) -> set[str]:
    """Return the tables from which a step deletes a row, as a job deletes its own."""
    return {write.table.name for write in step.run.now.writes if write.key and not write.value}


def merged(cones: Iterable[Iterable[str]]) -> list[frozenset[str]]:
    """Return sets that cover the cones, joining those that fit into `CONE_TABLES` together."""
    groups: list[frozenset[str]] = []
    for cone in map(frozenset, cones):
        for index, group in enumerate(groups):
            if len(group | cone) <= max(CONE_TABLES, len(group), len(cone)):
                groups[index] |= cone
                break
        else:
            groups.append(cone)
    return groups
