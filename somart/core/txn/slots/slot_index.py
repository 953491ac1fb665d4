"""An index of a slot, in terms of the rows and states that the program sees."""

from collections.abc import Callable, Sequence

from ...model.index_spec import EXPRESSION, STATE, Column, IndexSpec
from ...model.row_expression import tree_of
from ...storage.index_expressions import revision_of
from ...storage.index_ranges import (
    ColumnTest,
    IndexRange,
    IndexUnusable,
    prefix_selector,
    select,
    tested,
)
from ...storage.indexes import index_of
from ...storage.interface import Store, TableHandle
from ...values import Value
lazy from ..machines.entity_state_machine import Machine
lazy from ..translation import RowTranslation


class SlotIndex:
    """Declares the stored form of `spec`, in which a `|state` step has no arguments."""

    def __init__(
        self,
        spec: IndexSpec,
        store: Store,
        table: TableHandle,
        machine: Machine | None,
        translation: RowTranslation | None,
    ) -> None:
        self.spec, self._table = spec, table
        if translation is not None:
            spec = IndexSpec(*(tuple(map(translation.column, part)) for part in spec))
        spec = with_revisions(spec)
        first, *rest = spec.columns
        self._machine = machine if first.has(STATE) and _can_join(table, machine) else None
        self._omits_state = first.has(STATE) and self._machine is None
        if self._machine is not None:
            decl = self._machine.decl
            step = STATE, self._machine.table.name, decl.stored(decl.initial)
            first = first._replace(steps=(*first.steps[:-1], step))
        spec = spec._replace(columns=(*rest,) if self._omits_state else (first, *rest))
        self.index = index_of(str(spec)) if spec.columns else None
        if self.index is not None:
            store.index(table, [self.index])

    def selector(
        self, equal: Sequence[int], bounds: Sequence[ColumnTest], checked: Sequence[ColumnTest]
    ) -> Callable[[Sequence[Value]], IndexRange]:
        """Return `select` for a list of operands, given their positions in it."""

        def general(operands: Sequence[Value]) -> IndexRange:
            return self.select(
                [operands[at] for at in equal],
                [(op, operands[at]) for op, at in bounds],
                [(op, operands[at]) for op, at in checked],
            )

        if self.index is None or bounds or checked or self.spec.columns[0].has(STATE):
            return general
        return prefix_selector(self.index, equal, general)

    def tested(self, wanted: IndexRange, number: int, op: str, value: Value) -> IndexRange:
        """See `index_ranges.tested`."""
        # The owners of an eventual shard may have different versions of a row, so they send all.
        if self._table.remote and not self._table.strong:
            return wanted._replace(exact=False)
        return tested(wanted, number, op, value)

    def select(
        self,
        equal: Sequence[Value] = (),
        bounds: Sequence[ColumnTest] = (),
        checked: Sequence[ColumnTest] = (),
    ) -> IndexRange:
        """See `index_ranges.select`. A state must be among `equal`. Raises IndexUnusable."""
        index, machine = self.index, self._machine
        if index is None or ((machine or self._omits_state) and type(equal[0]) is not str):
            raise IndexUnusable
        if self._omits_state:
            return select(index, equal[1:], bounds, checked)._replace(exact=False)
        if machine is None:
            return select(index, equal, bounds, checked)
        if (
            machine.policy
            and machine.policy.table is not self._table
            and machine.policy.needs_rows()
        ):
            raise IndexUnusable  # its entries have the states of hidden entities
        state, renamed = equal[0], machine.decl.stored_states
        stored = renamed.get(state, "" if state in renamed.values() else state)
        return select(index, [stored, *equal[1:]], bounds, checked, machine.table)


def with_revisions(spec: IndexSpec) -> IndexSpec:
    """Return an index whose expressions name the revision of the builtins that they call."""
    return IndexSpec(*(tuple(map(_with_revision, part)) for part in spec))


def _with_revision(column: Column) -> Column:
    if not column.has(EXPRESSION):
        return column
    first, *rest = column.steps
    return column._replace(steps=((*first, revision_of(tree_of(first))), *rest))


def _can_join(table: TableHandle, machine: Machine | None) -> bool:
    """Return whether states are stored with the rows. The owners of an eventual shard may lag."""
    is_beside = machine is not None and machine.table.remote == table.remote
    return is_beside and (table.strong or not table.remote)
