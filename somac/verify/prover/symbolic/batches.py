"""The transactions of an `each`. The invariant must hold before it, and after each item.

A batch reads and filters its rows again. They are current as long as each item writes only its own
row of that slot, which is guessed and proved like a loop invariant.
"""

from dataclasses import replace

from ....frontend import nodes as n
from ....resolve.data_flow.each_sources import EachSources, RowSource
from ..memory_model import values as v
from ..memory_model.state import State, either
from ..memory_model.tables import Table
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import Term
from .evaluator import Evaluator
from .execution import Checkpoint, Unmodelled
from .keys import visible_key
from .loop_heads import LoopHead
from .policy_memory import PolicyMemory


def run_each(code: Evaluator, memory: PolicyMemory, node: n.Each, items: Value) -> Value:
    """Run an `each`, and the rest of its handler."""
    run, step = code.run, code.value(node.step).call
    rest = code.value(node.rest).call if node.rest is not None else None
    if run.bound or step is None:
        raise Unmodelled("`each` inside a loop", node)
    memory.commit()
    run.require_invariant()
    batch = _Batch(code, memory, node)
    item = batch.begin_item(items)
    with run.when(batch.head.again):
        step(v.of_elements([item]))
        batch.end_item()
        if memory.commit():  # The item may be the last of its batch.
            run.require_invariant()
        run.assume(t.FALSE)
    return code.leave(run.unknown() if rest is None else rest(v.NULL))


class _Batch:
    """Any item of any batch."""

    def __init__(self, code: Evaluator, memory: PolicyMemory, node: n.Each) -> None:
        self._code, self._run, self._memory = code, code.run, memory
        self._source = EachSources(code.context.graph, code.frame.body).source(node)
        self._table: Table | None = None
        self._is_stale = code.run.fresh("Bool") if node.size > 1 else t.FALSE
        self._earlier_writes = 0
        self.head = LoopHead(code.run, (), None, node.span)

    def begin_item(self, items: Value) -> Value:
        """Skip to the state before an item, and return that item."""
        run, head, source = self._run, self.head, self._source
        if source is not None:
            self._skip_transactions()
            items = self._read_again(source, items)
            table = self._code.context.tables.of("slot", source.slot[1])
            self._table = None if table.annotations.expires else table
        item = v.item_of(items, head.position)
        with run.when(head.again):
            run.assume(items.member(head.position))
            if source:
                for stage in source.filters:
                    if stage.name == "filter" and (test := self._code.value(stage.args[-1]).call):
                        run.assume(self._code.ops.truthy(test(item)))
        self._skip_transactions()
        run.now.assumed += (self._checkpoint(self._is_stale),)
        self._earlier_writes = len(run.now.writes)
        return item

    def _read_again(self, source: RowSource, items: Value) -> Value:
        run, context, slot = self._run, self._code.context, source.slot[1]
        table = context.tables.of("slot", slot)
        if source.keys:
            return v.of_list(
                items.size,
                lambda at: t.and_(items.member(at), run.has(table, at)),
                lambda at: visible_key(context.program, slot, table, at),
            )
        has_records = context.types.at(context.tables.of("log", slot), ())
        is_record = run.fresh("Bool") if has_records else t.FALSE
        return v.choice(is_record, items, self._memory.values(slot))

    def _skip_transactions(self) -> None:
        """Continue in any state that satisfies the invariant, with the item's row as it is."""
        run, tables, before = self._run, self._code.context.tables, self._run.now.state

        def with_own_row(state: State) -> State:
            if self._table is None:
                return state
            name = self._table.name
            rows = either(self._is_current, before.layer(name), state.layer(name))
            return state.with_layer(name, rows)

        state = with_own_row(run.skip_ahead(tables, run.new_name()))
        # The transaction may have begun here, or at an earlier item of its batch.
        begun = with_own_row(run.now.origin.arbitrary(tables.by_name, run.new_name()))
        run.now.state = state.unless(t.not_(run.now.path), before)
        run.now.origin = begun.unless(t.not_(run.now.path), run.now.origin)
        run.now.assumed += (replace(run.checkpoint(), state=state),)

    def _is_current(self, key: Term) -> Term:
        return t.and_(t.not_(self._is_stale), t.eq(key, self.head.position))

    def end_item(self) -> None:
        """Require the invariant, and guess that the item has left the other rows as they were."""
        run, head = self._run, self.head
        writes = (x for x in run.now.writes[self._earlier_writes :] if x.table is self._table)
        others = (
            t.and_(write.guard, t.not_(t.eq(write.key, head.position)) if write.key else t.TRUE)
            for write in writes
        )
        if self._table is not None:
            run.require_invariant(self._checkpoint(t.or_(*others)))
            head.guesses.append(self._is_stale)
            run.now.loops += (head,)
        run.require_invariant()

    def _checkpoint(self, is_stale: Term) -> Checkpoint:
        point = self._run.checkpoint()
        return replace(point, tables=(), loop=self.head.name, rebase=lambda _: is_stale)
