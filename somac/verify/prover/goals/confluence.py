"""The obligations under `eventual` and `causal` consistency (invariant confluence).

A transaction runs on one replica, and its writes are later merged into another, which may have
seen any other transactions. Each write wins or loses by its timestamp, but increments and appended
records always count. A property survives if every such merge preserves it.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from ....codegen.analysis.counter_increments import Increment, increments_of
from ....codegen.analysis.effect_analysis import EffectAnalysis
from ....codegen.naming.routines import Routines
from ....frontend import nodes as n
from ....frontend.program import Program
from ..invariants.induction import Duty
from ..memory_model.context import Context
from ..memory_model.state import BEFORE, HAS, Layer, columns, either
from ..memory_model.tables import Table
from ..memory_model.values import INT
from ..smt import terms as t
from ..smt.terms import TRUE, Path, Sort, Symbol, Term
from ..symbolic.execution import Checkpoint, Obligation, Write
from ..symbolic.steps import Step

_REPLICA = "replica"


class Merges:
    """How the replicated tables of a program would merge under a weak consistency level."""

    def __init__(self, context: Context, steps: Sequence[Step]) -> None:
        self._steps = steps
        self.counters: set[str] = set()
        self.tables: dict[str, Table] = {}
        """The tables whose merge is modelled."""
        increments = _increments(context.program)
        writes = [*step.run.now.writes for step in steps if step.is_transaction]
        for table in (table for table in context.tables if table.consistency is not None):
            own = [write for write in writes if write.table is table and write.node is not None]
            added = [increments.get(id(write.node)) for write in own]
            is_unknown = any(w.table is table and w.value and w.node is None for w in writes)
            from_zero = all(one and one.default in (None, n.Int(0)) for one in added)
            is_counter = from_zero and not is_unknown and context.types.at(table, ()) == (INT,)
            if table.kind == "taken" or (table.kind == "slot" and is_counter):
                self.counters.add(table.name)
            elif table.kind not in ("slot", "log", "machine") or any(added):
                continue  # Whether an increment survives a plain write depends on their history.
            elif is_unknown and table.kind == "slot":
                continue
            self.tables[table.name] = table

    def duties(self) -> Iterator[Duty]:
        """Yield the obligations of each step, on its own replica and on another one."""
        for step in self._steps:
            yield from ((step, obligation) for obligation in step.obligations)
            if step.is_transaction:
                for obligation in step.obligations:
                    if obligation.goal.tables is None:
                        yield step, self._merged(step, obligation)

    def _merged(self, step: Step, obligation: Obligation) -> Obligation:
        replica = BEFORE.arbitrary(self.tables, _REPLICA)
        merged, origin = replica, obligation.goal.state
        is_batched = any(point.tables is None for point in obligation.assumed[1:])
        for name, table in self.tables.items():
            writes = [write for write in step.run.now.writes if write.table is table]
            if writes and (is_batched or (table.kind == "log" and not all(w.key for w in writes))):
                merged = merged.arbitrary([name], "merged")
            elif writes and name in self.counters:
                merged = merged.with_layer(name, _added(name, origin.layer(name), writes))
            elif writes:
                wins = _wins(table, writes)
                merged = merged.with_layer(
                    name, either(wins, origin.layer(name), replica.layer(name))
                )
        assumed = (*obligation.assumed, Checkpoint(TRUE, replica))
        return Obligation(assumed, replace(obligation.goal, state=merged))


def _is_written(writes: list[Write], key: Term) -> Term:
    return t.or_(*(t.and_(w.guard, TRUE if w.key is None else t.eq(key, w.key)) for w in writes))


def _wins(table: Table, writes: list[Write]) -> Callable[[Term], Term]:
    """Return the condition that a row is taken from the origin."""
    is_later = Symbol("unknown", f"{table.name} wins")
    if table.kind == "log":
        return lambda key: _is_written(writes, key)
    return lambda key: t.and_(_is_written(writes, key), t.apply(is_later, "Bool", key))


def _added(name: str, after: Layer, writes: list[Write]) -> Layer:
    """Return the replica's counters, increased by as much as the step has increased its own."""
    before, replica = columns(name), columns(name, _REPLICA)

    def amount(layer: Layer, at: tuple[Term, ...]) -> Term:
        return t.ite(layer((), HAS, "Bool", at), layer((), "int", "Int", at), t.ZERO)

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        is_written, old = _is_written(writes, at[0]), replica(path, part, sort, at)
        change = t.sub(amount(after, at), amount(before, at))
        if part == HAS:  # A write that changes nothing may have been rolled back.
            adds_zero = t.apply(Symbol("unknown", f"{name} adds zero"), "Bool", *at)
            return t.or_(old, t.and_(is_written, t.or_(t.not_(t.eq(change, t.ZERO)), adds_zero)))
        increased = t.add(amount(replica, at), change)
        return t.ite(is_written, increased, old)

    return read


def _increments(program: Program) -> dict[int, Increment]:
    """Return the increments by the id of their `set`, as if each replicated cell were `causal`."""
    level = n.Scale((n.ScaleEntry("consistency", "causal"),))

    def weakened(cell: n.Cell) -> n.Cell:
        sections = [
            (
                replace(one, cells=tuple(map(weakened, one.cells)))
                if isinstance(one, n.Interior)
                else one
            )
            for one in cell.sections
        ]
        is_replicated = any(isinstance(one, n.Scale) for one in sections)
        return replace(cell, sections=(*sections, level) if is_replicated else tuple(sections))

    weak = program.with_cells(tuple(map(weakened, program.cells)))
    routines = Routines(weak)
    effects = EffectAnalysis(routines)
    return {**increments_of(routines, effects, routine) for routine in routines}
