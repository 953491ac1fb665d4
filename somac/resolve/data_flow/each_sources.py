"""Finds the slot from which an `each` takes its items, so that each step can read them again.

Other transactions run between the steps. A step that wrote back a row as it was when the loop began
would undo their changes (design/execution.md).
"""

from collections.abc import Container, Iterable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import HIGHER_ORDER, Effect, Items
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...frontend.syntax.printer import type_text
from ..code.bodies import Body
from ..code.callgraph import CallGraph
from ..code.effects import combined, effects_of
from ..code.name_resolution import FoundSlot
from ..code.scopes import Var

_ROWS = frozenset({"values", "list"})


class RowSource(NamedTuple):
    """The items of an `each` are rows of `slot`, or its keys if `keys` is set.

    `bindings` are the `let`s that the rows pass through on their way to `each`, and `filters` are
    those that a step can apply again. Both are in order.
    """

    slot: FoundSlot
    keys: bool
    each: n.Each
    bindings: tuple[n.Let, ...]
    filters: tuple[n.Call, ...]

    def reader(self, deferred: Container[int]) -> n.Each | n.Let:
        """Return the statement that reads the rows, given the ids of the deferred queries."""
        return next((let for let in self.bindings if id(let.value) not in deferred), self.each)


class _SlotUse(NamedTuple):
    slot: n.Slot
    operation: str
    node: n.Node
    writes: bool


class EachSources:
    """The sources of the `each` loops in one body."""

    def __init__(self, graph: CallGraph, body: Body) -> None:
        self.program = graph.program
        self._effects = effects_of(graph.program)
        self._body = body
        self._resolution = graph.resolution
        self._scopes = self._resolution.scopes(body)
        self._nodes = self._resolution.nodes(body)
        self._order = {id(node): at for at, node in enumerate(self._nodes)}

    def source(self, each: n.Each) -> RowSource | None:
        """Return the rows that the steps of `each` read again, or None if they cannot."""
        bindings: list[n.Let] = []
        items: n.Expr = each.iterable
        filters: list[n.Call] = []
        while True:
            if (stage := self._selection(items)) is not None:
                filters[:0] = [stage] if stage.name == "filter" else []
                items = stage.args[0]
            elif (binding := self._binding(items, each)) is not None:
                bindings.insert(0, binding)
                items = binding.value
            else:
                break
        if not isinstance(items, n.Field | n.Method) or items.name not in OPERATIONS:
            return None
        slot, operation = self._resolution.slot(self._body, items.target), OPERATIONS[items.name]
        if slot is None or operation.name not in (*_ROWS, "keys"):
            return None
        if operation.name == "list" and not type_text(slot[1].type).startswith("Map"):
            return None  # the records of a log never change
        statement = bindings[0] if bindings else each
        between = self._nodes[self._order[id(statement)] : self._order[id(each)]]
        if any(use.writes and use.slot is slot[1] for use in self._slot_uses(between)):
            return None  # the program asks for the rows as they were before its own writes
        repeated = (stage for stage in filters if self._is_repeatable(stage, each, between))
        return RowSource(slot, operation.name == "keys", each, tuple(bindings), tuple(repeated))

    def repeated_nodes(self) -> set[int]:
        """Return the ids of the nodes that steps evaluate again when they filter their rows."""
        sources = (self.source(node) for node in self._nodes if isinstance(node, n.Each))
        filters = (*source.filters for source in sources if source)
        return {id(node) for stage in filters for arg in stage.args[1:] for node in self._walk(arg)}

    def stale_slot(self, each: n.Each) -> n.Slot | None:
        """Return a slot that the loop changes although its items come from an earlier read of
        it."""
        if self.source(each) is not None:
            return None
        reads = self._slot_uses(self._origins(each.iterable))
        read = {id(use.slot) for use in reads if use.operation in _ROWS}
        uses = self._slot_uses(self._walk(each.loop.body))
        changed = (use.slot for use in uses if use.writes and use.operation != "append")
        return next((slot for slot in changed if id(slot) in read), None)

    def definition(self, var: Var | None) -> n.Let | None:
        """Return the `let` of a variable that is never assigned again."""
        if var is None or var.origin != "let" or var.writes != 1:
            return None
        lets = (node for node in self._nodes if isinstance(node, n.Let))
        return next((let for let in lets if self._scopes.var(let) is var), None)

    # --- Pipelines --------------------------------------------------------------------------------

    def _selection(self, node: n.Expr) -> n.Call | None:
        builtin = self._resolution.builtin(self._body, node)
        # A step takes the values of `distinct(rows, field)` as they are, since they have no keys.
        selects = builtin and builtin.items in (Items.SOME, Items.SOME_IF_ALONE)
        return node if selects and isinstance(node, n.Call) and node.args else None

    def _binding(self, node: n.Expr, each: n.Each) -> n.Let | None:
        """Return the `let` that `node` names, if it runs in the transaction that reaches `each`."""
        var = self._scopes.var(node) if isinstance(node, n.Name) else None
        if var is None or var.function is not self._scopes.functions[id(each.step)].parent:
            return None
        return self.definition(var)

    def _origins(self, node: n.Node) -> list[n.Node]:
        """Return the nodes of an expression and of everything assigned to its variables."""
        found, seen = list(self._walk(node)), set()
        for inner in found:  # The list grows during iteration.
            var = self._scopes.var(inner) if isinstance(inner, n.Name) else None
            if var is not None and var not in seen:
                seen.add(var)
                for write in self._nodes:
                    if (
                        isinstance(write, n.Let | n.Assign | n.For)
                        and self._scopes.var(write) is var
                    ):
                        found += self._walk(
                            write.iterable if isinstance(write, n.For) else write.value
                        )
        return found

    # --- Filters ----------------------------------------------------------------------------------

    def _is_repeatable(self, stage: n.Call, each: n.Each, between: Iterable[n.Node]) -> bool:
        """Return whether a filter's result can change only through the row or other transactions.

        A filter that draws random numbers, or compares rows to a cursor that the loop advances,
        would drop rows that the program has selected.
        """
        nodes = [*self._walk(self._inlined(arg)) for arg in stage.args[1:]]
        # A lambda that is passed to a higher-order builtin is judged where it is written.
        found = (
            op for op in self._effects.within(self._body, nodes) if op.name not in HIGHER_ORDER
        )
        if combined(found) not in Effect.REPEATABLE:
            return False
        if self._order[id(stage)] < self._order[id(each)] and self._may_differ(nodes, between):
            return False
        written = {
            id(use.slot) for use in self._slot_uses(self._walk(each.loop.body)) if use.writes
        }
        own = {id(node) for node in nodes}
        return all(
            id(use.slot) not in written or (id(use.node) in own and self._is_row_lookup(use.node))
            for use in self._slot_uses(nodes)
        )

    def _inlined(self, arg: n.Expr) -> n.Expr:
        """Return the lambda that `arg` names, or else `arg`."""
        binding = self.definition(self._scopes.var(arg)) if isinstance(arg, n.Name) else None
        return binding.value if binding is not None and isinstance(binding.value, n.Lambda) else arg

    def _may_differ(self, nodes: list[n.Node], between: Iterable[n.Node]) -> bool:
        """Return whether the statements `between` a filter and its loop may change its inputs."""
        between = list(between)
        assigned = {self._scopes.var(one) for one in between if isinstance(one, n.Let | n.Assign)}
        used = (self._scopes.var(node) for node in nodes if isinstance(node, n.Name))
        if any(var is not None and var.writes > 1 and var in assigned for var in used):
            return True
        written = {id(use.slot) for use in self._slot_uses(between) if use.writes}
        if any(id(use.slot) in written for use in self._slot_uses(nodes)):
            return True
        changes, reads = (combined(self._effects.within(self._body, p)) for p in (between, nodes))
        return bool(changes & Effect.WRITE_STATE and reads & Effect.READ_STATE)

    def _is_row_lookup(self, node: n.Node) -> bool:
        """Return whether a slot is read by a key that depends on the filter's row."""
        args = node.args if isinstance(node, n.Method) else ()
        used = (self._scopes.var(inner) for arg in args for inner in self._walk(arg))
        return any(var is not None and var.origin == "lambda" for var in used)

    # --- Effects ----------------------------------------------------------------------------------

    def _walk(self, node: n.Node) -> Iterator[n.Node]:
        return iter(walk(node, self._scopes.runs))

    def _slot_uses(self, nodes: Iterable[n.Node]) -> Iterator[_SlotUse]:
        for one in self._effects.within(self._body, nodes):
            if one.slot is not None:
                yield _SlotUse(one.slot[1], one.name, one.node, one.effects is Effect.WRITE_SLOT)
