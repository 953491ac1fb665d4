"""Guesses what is true of a run at each step of a workflow (design/verifier.md).

Like every `Fact`, each guess is stated as its violation, and counts only once it is proved.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import combinations, islice, permutations

from somart.core.model.workflow_spec import POSITION, WorkflowSpec

from ....frontend import nodes as n
from ....frontend.program import sections, slots_of
from ..limits import STEP_FACTS
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..smt import terms as t
from ..smt.terms import Term
from ..symbolic.execution import stored_row
from ..symbolic.steps import Step
from .facts import Location, leaves, locations_of
from .properties import KEY
from .queries import Fact
from .row_facts import at_key, content_of


def workflow_facts(context: Context, steps: Sequence[Step], names: Collection[str]) -> list[Fact]:
    """Return the guesses about the workflows whose machines are among these tables."""
    facts: list[Fact] = []
    for cell in context.program.all_cells:
        workflows = context.program.workflows_of(cell)
        for machine in (x for x in sections(cell, n.Machine) if x.name in workflows):
            if (table := context.tables.of("machine", machine)).name in names:
                workflow = workflows[machine.name]
                others = (x for x in workflows.values() if x is not workflow)
                foreign = {runs_table(context, cell, other).name for other in others}
                rows = _RunRows(context, steps, table, [x for x in names if x not in foreign])
                guesses = dict.fromkeys(rows.guesses(workflow))
                facts += (Fact(x, home=table.name) for x in guesses if x is not t.FALSE)
    return facts


def runs_table(context: Context, cell: n.Cell, workflow: WorkflowSpec) -> Table:
    """Return the table that has a row for each unfinished run."""
    return context.tables.of("slot", slots_of(cell)[workflow.runs])


class _RunRows:
    """The rows under the id of a run that the transactions of its workflow use."""

    def __init__(
        self, context: Context, steps: Sequence[Step], machine: Table, names: Collection[str]
    ) -> None:
        self._context, self._machine, types = context, machine, context.types
        self._runs = [
            x.run.now
            for x in steps
            if any(w.table is machine and w.value for w in x.run.now.writes)
        ]
        used: dict[Table, None] = {}
        for now in self._runs:
            ids = {write.key for write in now.writes if write.table is machine}
            accesses = (*now.reads, *((write.table, write.key) for write in now.writes))
            used |= {table: None for table, key in accesses if key in ids}
        self._tables = [
            x
            for x in used
            if x.kind in ("slot", "machine") and x.name in names and x is not machine
            if types.at(x, ())
        ]
        self._locations = [*locations_of(types, x, types.paths(x), KEY) for x in self._tables]

    def _is_in(self, table: Table, state: str) -> Term:
        row = stored_row(self._context.types, BEFORE, table, KEY)
        status = t.ite(BEFORE.has(table.name, KEY), row.atom, t.string(table.states[0]))
        return t.eq(status, t.string(state))

    def guesses(self, workflow: WorkflowSpec) -> Iterator[Term]:
        """Yield what may be true of no run."""
        conditions = list(islice(dict.fromkeys(self._conditions()), STEP_FACTS))
        runs = runs_table(self._context, self._machine.cell, workflow)
        if workflow.adopts:  # An entity that an earlier program has begun has no row.
            absence = t.not_(BEFORE.has(runs.name, KEY))
            conditions = [condition for condition in conditions if condition != absence]
        states = {state: self._is_in(self._machine, state) for state in self._machine.states}
        yield t.not_(t.or_(*states.values()))
        stored = {step.name: set(step.variables) for step in workflow.steps}
        for condition in conditions:
            read = {
                path[0][1:] for name, path in Fact(condition).fields if path and name == runs.name
            }
            for state in (state for state in states if read <= stored.get(state, set())):
                yield t.and_(states[state], condition)
        for state in self._merging_steps(workflow):
            yield from (t.and_(states[state], gap) for gap in islice(self._gaps(), STEP_FACTS))
        own = (at for at in self._locations if at.table is runs)
        fields = {at.path[0][1:]: at for at in own if len(at.path) == 1}
        for step in workflow.steps:
            if at := fields.get(POSITION):
                is_other = t.not_(t.eq(at.value.atom, t.string(step.position)))
                yield t.and_(states[step.name], at.exists, is_other)
            for at in (fields[name] for name in step.variables if name in fields):
                yield t.and_(states[step.name], at.exists, at.value.is_(v.UNIT))

    def _merging_steps(self, workflow: WorkflowSpec) -> list[str]:
        """Return the steps that runs with different pasts reach."""
        machine = self._context.tables.owners[self._machine.name]
        assert isinstance(machine, n.Machine)
        entries = Counter(edge.target for edge in machine.transitions)
        return [step.name for step in workflow.steps if step.in_undo or entries[step.name] > 1]

    def _gaps(self) -> Iterator[Term]:
        """Yield that the workflow has written one row and not another."""
        written = {write.table for now in self._runs for write in now.writes}
        names = (
            x.name
            for x in self._tables
            if x in written and not self._context.program.is_generated(x.name)
        )
        for first, second in permutations(names, 2):
            yield t.and_(BEFORE.has(first, KEY), t.not_(BEFORE.has(second, KEY)))

    def _conditions(self) -> Iterator[Term]:
        """Yield the conditions that a step may rule out, the most useful first."""
        yield t.TRUE
        rows = [BEFORE.has(table.name, KEY) for table in self._tables]
        yield from (test for has in rows for test in (has, t.not_(has)))
        yield from self._differences()
        for at in self._locations:
            if at.value.may_be(v.BOOL) and not at.value.may_be(v.MAP):
                is_true = t.and_(at.value.is_(v.BOOL), at.value.truth)
                yield from (t.and_(at.exists, test) for test in (is_true, t.not_(is_true)))
        for table in (table for table in self._tables if table.kind == "machine"):
            yield from (t.not_(self._is_in(table, state)) for state in table.states)

    def _differences(self) -> Iterator[Term]:
        """Yield that a column differs from a constant or column that shares its source."""
        columns = {
            column: at
            for at in self._locations
            if (column := content_of(at.value, at)) is not None and at.path != (f".{POSITION}",)
        }
        sources = {column: dict.fromkeys(self._sources(at)) for column, at in columns.items()}
        defined = {x: t.and_(at.exists, t.not_(at.value.is_(v.UNIT))) for x, at in columns.items()}
        origins = {x: {x, *(y for y in own if y.op != "constant")} for x, own in sources.items()}
        for a, b in combinations(columns, 2):
            if a.sort == b.sort and origins[a] & origins[b]:
                yield t.and_(defined[a], defined[b], t.not_(t.eq(a, b)))
        for column, own in sources.items():
            for constant in (x for x in own if x.op == "constant" and x.sort == column.sort):
                yield t.and_(defined[column], t.not_(t.eq(column, constant)))

    def _sources(self, location: Location) -> Iterator[Term]:
        for write in (*now.writes for now in self._runs):
            if write.table is location.table and write.value:
                stored = content_of(v.descend(write.value, location.path, ()), location)
                yield from map(at_key, leaves(stored, through=("ite",)) if stored else ())
