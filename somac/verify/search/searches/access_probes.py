"""Chooses the calls with which the search for faults of policies begins.

A *probe* tries one handler right after a test has stored the first row of a slot that the handler
exposes. Random walks would rarely bring the two together in a large program.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from ....resolve.access.policy_gaps import PolicyGaps
from ....resolve.code.name_resolution import FoundSlot
from ..model.access_model import AccessModel, AccessStep
from ..model.actions import EntryPoint
from ..model.slicing import Slicer

Probe = tuple[EntryPoint, list[AccessStep]]


class AccessProbes:
    """The trace to the first row of each table, and the `entries` to try after it."""

    def __init__(
        self, model: AccessModel, gaps: PolicyGaps, slicer: Slicer, entries: Sequence[EntryPoint]
    ) -> None:
        self._model = model
        self._facts = model.world.facts
        self._gaps = gaps
        self._slicer = slicer
        self._entries = {entry.name: entry for entry in entries}
        self._first_rows: dict[object, list[AccessStep]] = {}

    def note(self, trace: list[AccessStep]) -> bool:
        """Remember a trace if it ends with the first row of a table, and return whether it does."""
        last = trace[-1]
        tables = {self._facts[row].table for row in last.after - last.before}
        new_tables = [table for table in tables if table not in self._first_rows]
        self._first_rows |= dict.fromkeys(new_tables, trace)
        return bool(new_tables)

    def _first_row(self, slot: FoundSlot) -> list[AccessStep]:
        """Return the first trace that has stored a row of a slot, or [] if none has."""
        traces = (self._first_rows.get(table, []) for table in self._model.tables(slot))
        return max(traces, key=len)

    def unreached(self) -> list[FoundSlot]:
        """Return the slots that a gap may expose, but of which no trace has stored a row."""
        gaps = self._gaps
        slots = [*(exposure.slot for exposure in gaps.exposures), *gaps.copied]
        granted = [(grant.policy.body.cell, grant.policy.slot) for grant in gaps.grants]
        if not any(map(self._first_row, granted)):  # Any one of them would show the grant.
            slots += granted
        distinct = {id(slot[1]): slot for slot in slots}
        return [slot for slot in distinct.values() if not self._first_row(slot)]

    def probes(self, tests: Sequence[list[AccessStep]]) -> Iterator[Probe]:
        """Yield the probes after the traces of `tests`, first those that fill an exposed slot."""
        if not tests:
            return
        for slot in self.unreached():
            for name in self._slicer.writers_of(slot[1].name):
                if name in self._entries and not self._first_row(slot):
                    yield self._entries[name], self._best_prepared(tests, name)
        yield from self.on_stored_rows()

    def on_stored_rows(self) -> Iterator[Probe]:
        """Yield a probe for each handler and each slot that it exposes, if that has a row."""
        probed = set()
        for name, slot in self._exposed():
            trace = self._first_row(slot)
            if name in self._entries and trace and (name, id(trace)) not in probed:
                probed.add((name, id(trace)))
                yield self._entries[name], trace

    def _exposed(self) -> Iterator[tuple[tuple[str, str], FoundSlot]]:
        """Yield each handler with a slot that it exposes, the most suspicious first."""
        # A helper that many routes share, such as one for an audit log, is rarely the mistake.
        routes = {(id(x.bypass.root), id(x.entry.root)) for x in self._gaps.exposures}
        sharing = Counter(bypass for bypass, _ in routes)
        ranked = [
            (
                1 if x.bypass.root is x.entry.root else sharing[id(x.bypass.root)],
                (x.entry.cell.name, x.entry.name),
                x.slot,
            )
            for x in self._gaps.exposures
        ]
        for slot in self._gaps.copies:
            readers = [name for name in self._entries if slot[1].name in self._slicer.read_by(name)]
            ranked += ((len(readers), name, slot) for name in readers)
        # Walks find the rows that take few steps by themselves.
        ranked.sort(key=lambda candidate: (candidate[0], -len(self._first_row(candidate[2]))))
        for _, name, slot in ranked:
            yield name, slot

    def _best_prepared(
        self, traces: Sequence[list[AccessStep]], handler: tuple[str, str]
    ) -> list[AccessStep]:
        """Return the shortest of the traces that fill most of the slots that a handler reads."""
        slots = self._slicer.read_by(handler)

        def filled(trace: list[AccessStep]) -> int:
            tables = (self._facts[row].table for row in trace[-1].after)
            return len(slots & {table.name.rpartition(".")[2] for table in tables})

        return max(traces, key=lambda trace: (filled(trace), -len(trace)))
