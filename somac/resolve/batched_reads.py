"""Decides which reads share a round trip (design/execution.md).

* A lambda without effects is *batched*: it runs for many items at once.
* A *key slice* is the part of a handler, lambda or loop body that computes keys from what is known
  at its start. The runtime fetches those rows ahead of time.
* A loop or lambda with effects is *rehearsed* if it reads more than its slice names: its later
  items run early in transactions that are thrown away.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import HIGHER_ORDER, Effect
from ..frontend.program import Program, per_program, sections
from .access.policies import policies_at
from .annotations.scale_settings import is_shared, is_shared_slot
from .annotations.slot_annotations import slot_annotations
from .annotations.unique_fields import unique_fields
from .code.bodies import Body
from .code.call_syntax import calls
from .code.effects import Operation, combined, effects_of
from .code.jobs import is_unique
from .code.name_resolution import BuiltinCall, FoundSlot, HandlerCall
from .code.scopes import Var

Names = frozenset[str]
OperationTest = Callable[[Operation], bool]

_BATCHABLE = Effect.REPEATABLE | Effect.READ_JOBS
_REHEARSABLE = (
    _BATCHABLE | Effect.TRANSACTIONAL | Effect.DELEGATE | Effect.RANDOM | Effect.PRINT
) & ~(Effect.SESSION | Effect.RESET_LIMIT)
"""The effects that a rehearsal discards or leaves out (`somart/core/txn/prefetch/rehearsal.py`)."""
_LONG_WAITS = Effect.SLEEP | Effect.NETWORK | Effect.PYTHON
"""Rows that were fetched before such a wait would be more likely to conflict."""
_KEY_NODES = (
    *(n.Int, n.Float, n.Bool, n.Unit, n.Duration, n.Str, n.Hole, n.ListLit, n.Field, n.Method),
    *(n.Binary, n.Unary, n.If, n.Block, n.ExprStmt),
)


class KeyStep(NamedTuple):
    """A statement of a key slice.

    * A lookup has the `operation`, and its key in `values`.
    * A call has the `callee`, and in `values` what its slice needs, or None where that is unknown.
    * Otherwise `node` is a `let`, `if` or `for`, with its expression and the steps of its `blocks`.

    `needs` has, for each key of a lookup or call, the names of the inputs that it depends on.
    """

    node: n.Node
    values: tuple[n.Expr | None, ...]
    operation: Operation | None = None
    callee: Body | None = None
    blocks: tuple[Sequence[KeyStep], ...] = ()
    needs: frozenset[Names] = frozenset()


class KeySlice(NamedTuple):
    """The `steps` that compute keys, and the variables that they need from outside."""

    steps: Sequence[KeyStep] = ()
    inputs: Sequence[Var] = ()


@per_program
def batched_reads(program: Program) -> BatchedReads:
    """Return the program's analysis."""
    return BatchedReads(program)


class BatchedReads:
    """The batched lambdas and the key slices of a program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.effects = effects_of(program)
        self.graph, self.resolution = self.effects.graph, self.effects.resolution
        self._slices: dict[int, KeySlice] = {}
        self._is_shared = any(is_shared(program, cell) for cell in program.all_cells)

    def is_batched(self, body: Body, node: n.Lambda) -> bool:
        """Return whether a lambda may run for several items at once, and for unneeded ones."""
        return self._may_run_early(body, node, self._only_reads)

    def _only_reads(self, operation: Operation) -> bool:
        if operation.slot and slot_annotations(self.program, operation.slot[1]).evicts:
            return False  # a read changes the eviction order
        return operation.effects in _BATCHABLE

    def is_rehearsed(self, body: Body, part: n.For | n.Lambda) -> bool:
        """Return whether later items may be rehearsed, and would read rows that no key names."""
        if not self._is_shared or body.kind == "test":
            return False
        named = {id(step.node) for step in flattened(self.key_slice(body, part).steps)}
        operations = self.effects.within(body, walk(part.body))
        has_reads = any(self._reads_more(each, id(each.node) in named) for each in operations)
        return has_reads and self._may_run_early(body, part.body, _leaves_no_trace)

    def _reads_more(self, operation: Operation, is_named: bool) -> bool:
        """Return whether an operation may read more than the row of its key, if that `is_named`."""
        if policies_at(self.program, operation):
            return True
        if operation.slot is None:
            if is_unique(operation.node) or calls_stored_lambda(operation):
                return True
            may_read = Effect.STATE | Effect.READ_JOBS | Effect.CANCEL
            return bool(operation.effects & may_read) and not is_named
        if operation.name not in ("set", "append"):
            return not (is_named and operation.args)  # a cascade has no key
        slot = operation.slot
        return _reads_before_writing(self.program, slot) or bool(
            unique_fields(self.program, slot[1])
        )

    def _may_run_early(self, body: Body, root: n.Node, is_harmless: OperationTest) -> bool:
        """Return whether code ends, and has only operations that pass a test."""
        operations = self._operations(body, root)
        if operations is not None and any(map(calls_stored_lambda, operations)):
            stored = self._stored_operations
            operations = None if stored is None else [*operations, *stored]
        return operations is not None and all(
            each.effects is Effect.INDIRECT_CALL or is_harmless(each) for each in operations
        )

    def _operations(self, body: Body, root: n.Node) -> list[Operation] | None:
        """Return the operations of some code, or None if it might not end for an unneeded item."""
        nodes = list(walk(root))
        callees = (edge.callee for node in nodes for edge in self.graph.edges_at(body, node))
        reached = [nodes, *map(self.resolution.nodes, self.graph.reachable(callees))]
        if any(isinstance(node, n.While) for some in reached for node in some):
            return None
        return self.effects.within(body, nodes)

    @cached_property
    def stored_lambdas(self) -> list[tuple[Body, n.Lambda]]:
        """The lambdas that a variable could hold."""
        stored: list[tuple[Body, n.Lambda]] = []
        for body in self.graph.bodies:
            nodes = self.resolution.nodes(body)
            direct = {
                id(arg) for call in calls(nodes) if call.name in HIGHER_ORDER for arg in call.args
            }
            direct.update(id(c) for x in nodes if isinstance(x, n.Each) for c in children(x))
            stored += ((body, x) for x in nodes if isinstance(x, n.Lambda) and id(x) not in direct)
        return stored

    @cached_property
    def _stored_operations(self) -> list[Operation] | None:
        """The `_operations` of all `stored_lambdas`."""
        operations: list[Operation] = []
        for body, function in self.stored_lambdas:
            if (own := self._operations(body, function)) is None:
                return None
            operations += own
        return operations

    def key_slice(self, body: Body, part: n.For | n.Lambda | None = None) -> KeySlice:
        """Return the slice of a handler or, with `part`, of one of its loops or lambdas."""
        root = body.root if part is None else part.body
        if id(root) not in self._slices:
            self._slices[id(root)] = KeySlice()
            if self._is_shared and body.kind != "test":
                effects = combined(self.effects.within(body, walk(root)))
                if effects and not effects & _LONG_WAITS:
                    self._slices[id(root)] = _Slicer(self, body, root).slice()
        return self._slices[id(root)]

    def is_prefetched(self, body: Body, read: n.Node) -> bool:
        """Return whether a lookup gets its rows for many iterations of its `for` loop at once."""
        loops = (one for one in self.resolution.nodes(body) if isinstance(one, n.For))
        steps = (*flattened(self.key_slice(body, loop).steps) for loop in loops)
        return any(step.node is read and step.operation for step in steps)


def calls_stored_lambda(operation: Operation) -> bool:
    return operation.effects is Effect.INDIRECT_CALL


def _leaves_no_trace(operation: Operation) -> bool:
    return operation.effects in _REHEARSABLE


def flattened(steps: Iterable[KeyStep]) -> Iterator[KeyStep]:
    """Yield steps together with those in their blocks."""
    for step in steps:
        yield step
        for block in step.blocks:
            yield from flattened(block)


def may_stop(loop: n.For) -> bool:
    """Return whether a loop may end before its last item without failing."""
    nodes = walk(loop.body, lambda one: not isinstance(one, n.Lambda))
    return any(isinstance(one, n.Break | n.Return) for one in nodes)


class _Slicer:
    """Builds the slice of `root`. `_learned` has the inputs of each variable that it computes."""

    def __init__(self, reads: BatchedReads, body: Body, root: n.Node) -> None:
        self._reads, self._body, self._root = reads, body, root
        self._scopes = reads.resolution.scopes(body)
        binders = (n.Let, n.Assign, n.For, n.Binding, n.PrefixPattern)
        self._bound = {self._scopes.var(one) for one in walk(root) if isinstance(one, binders)}
        self._learned: dict[Var, Names] = {}

    def slice(self) -> KeySlice:
        needed: dict[Var, None] = {}
        steps = self._pruned(list(self._steps(self._root)), needed)
        return KeySlice(steps, [var for var in needed if var not in self._bound])

    def _steps(self, node: n.Node | None) -> Iterator[KeyStep]:
        if node is None or isinstance(node, n.Lambda) or not self._scopes.runs(node):
            return
        if isinstance(node, n.Let) and self._is_known(node.value) and self._learn(node):
            yield KeyStep(node, (node.value,))
        elif isinstance(node, n.If) and self._is_known(node.condition):
            blocks = list(self._steps(node.then)), list(self._steps(node.otherwise))
            yield KeyStep(node, (node.condition,), blocks=blocks)
        elif isinstance(node, n.For) and (source := self._source(node)) and self._learn(node):
            yield KeyStep(node, source, blocks=(list(self._steps(node.body)),))
        else:
            for child in children(node):
                yield from self._steps(child)
            if step := self._lookup(node) or self._call(node):
                yield step

    def _learn(self, binder: n.Let | n.For) -> bool:
        var = self._scopes.var(binder)
        if var is None or var.writes > 1:
            return False
        value = binder.value if isinstance(binder, n.Let) else binder.iterable
        self._learned[var] = self._inputs([value])
        return True

    def _inputs(self, values: Iterable[n.Node]) -> Names:
        found = (var for value in values for one in walk(value) if (var := self._scopes.var(one)))
        return frozenset(*self._learned.get(var, (var.name,)) for var in found)

    def _source(self, loop: n.For) -> tuple[n.Expr, ...]:
        """Return a loop's known items, or the two bounds of its `range`."""
        target, args = self._target(loop.iterable)
        is_range = isinstance(target, BuiltinCall) and target.builtin.name == "range"
        source = args if is_range and len(args) == 2 else (loop.iterable,)
        return source if all(map(self._is_known, source)) and not may_stop(loop) else ()

    def _lookup(self, node: n.Node) -> KeyStep | None:
        program, found = self._reads.program, self._reads.effects.at(self._body, node)
        if found is None or not found.args or not self._is_known(found.args[0]):
            return None
        if found.slot is not None:
            reads = is_shared_slot(program, *found.slot) and (
                found.name in ("get", "has", "delete")
                or (found.name == "set" and _reads_before_writing(program, found.slot))
            )
        else:
            owner = self._reads.resolution.machine_cell(self._body.cell)
            reads = bool(found.effects & Effect.STATE and owner and is_shared(program, owner))
        needs = frozenset([self._inputs(found.args[:1])])
        return KeyStep(node, found.args[:1], found, needs=needs) if reads else None

    def _call(self, node: n.Node) -> KeyStep | None:
        target, args = self._target(node)
        if not isinstance(target, HandlerCall) or self._is_recursive(target.body):
            return None
        callee = target.body
        steps, inputs = self._reads.key_slice(callee)
        needed, given = {var.name for var in inputs}, dict(zip(callee.params, args, strict=False))
        known = {name for name in needed & given.keys() if self._is_known(given[name])}
        values = tuple(given[name] if name in known else None for name in callee.params)
        met = (names for step in flattened(steps) for names in step.needs if names <= known)
        needs = frozenset(self._inputs(given[name] for name in names) for names in met)
        return KeyStep(node, values, callee=callee, needs=needs) if needs else None

    def _is_recursive(self, callee: Body) -> bool:
        return self._reads.graph.returns(callee, callee.root)

    def _target(self, node: n.Node) -> tuple[object, tuple[n.Expr, ...]]:
        """Return what a node calls, or None, and the arguments."""
        if not isinstance(node, n.Call):
            return None, ()
        return self._reads.resolution.call(self._body, node), node.args

    def _is_known(self, node: n.Node) -> bool:
        """Return whether an expression can be evaluated early: cheaply, and without reads."""
        if isinstance(node, n.Name):
            if (var := self._scopes.var(node)) is None:
                return node.name in self._reads.program.variants
            is_input = var not in self._bound and var.origin != "assigned"  # that may be unbound
            return is_input or var in self._learned
        target, args = self._target(node)
        if isinstance(target, BuiltinCall):
            is_early = target.builtin.runs_early and not target.builtin.effects
            return is_early and all(map(self._is_known, args))
        if isinstance(target, HandlerCall):
            callee = target.body
            if not all(map(self._is_known, args)) or self._is_recursive(callee):
                return False
            return _Slicer(self._reads, callee, callee.root).is_formula()
        if not isinstance(node, _KEY_NODES) or self._reads.effects.at(self._body, node):
            return False
        return not self._scopes.runs(node) or all(map(self._is_known, children(node)))

    def is_formula(self) -> bool:
        """Return whether a helper only computes its result from its arguments."""
        return all(
            isinstance(one, n.Let | n.Return | n.ExprStmt)
            and self._is_known(one.value)
            and (not isinstance(one, n.Let) or self._learn(one))
            for one in self._body.block.statements
        )

    def _pruned(self, steps: Sequence[KeyStep], needed: dict[Var, None]) -> list[KeyStep]:
        """Return the steps that lead to a key, and add the variables that they read to `needed`."""
        kept = []
        for step in reversed(steps):
            blocks = tuple(self._pruned(block, needed) for block in step.blocks)
            is_used = isinstance(step.node, n.Let) and self._scopes.var(step.node) in needed
            if step.operation or step.callee or is_used or any(blocks):
                kept.append(step._replace(blocks=blocks))
                nodes = (*walk(value) for value in step.values if value)
                needed.update((var, None) for one in nodes if (var := self._scopes.var(one)))
        return kept[::-1]


def _reads_before_writing(program: Program, found: FoundSlot) -> bool:
    """Return whether `set` needs the old row, to enforce a property or an invariant."""
    cell, slot = found
    has_arguments = any(prop.args for prop in slot.properties)
    if has_arguments or slot_annotations(program, slot).write_reads_old_row:
        return True
    return any(memory.invariants and slot in memory.slots for memory in sections(cell, n.Memory))
