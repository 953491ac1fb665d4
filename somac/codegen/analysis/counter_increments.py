"""Recognizes counter increments on Int slots in eventual and causal memory.

`s.set(k, (s.get(k) ?? 0) + e)` is a read-modify-write, which loses an update if two nodes run it
concurrently. It is lowered to `s.add(k, e, 0)`, which is equivalent on one node and keeps both
increments in a cluster (docs/reference/replication.md). The two-statement form, `let v = s.get(k)
?? 0` followed by `s.set(k, v + e)`, is also recognized if no write can occur in between.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program, per_program
from ...resolve.annotations.scale_settings import consistency_of
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.scopes import Var
from ..naming.routines import Routine, Routines
from .effect_analysis import EffectAnalysis

_AMOUNTS = frozenset({"+", "-", "*"})
_CONVERGING = frozenset({"eventual", "causal"})
NAMES = {"+": "add", "-": "subtract"}


class Increment(NamedTuple):
    """A `set` call rewritten as an increment. `default` is the `??` value for an absent key."""

    method: str
    amount: n.Expr
    default: n.Int | None


class _Lookup(NamedTuple):
    """A read of the form `s.get(key) ?? default`."""

    slot: n.Slot
    key: n.Expr
    default: n.Int | None


def increments_of(
    routines: Routines, effects: EffectAnalysis, routine: Routine
) -> Mapping[int, Increment]:
    """Return the increments in a routine, keyed by the id of their `set` node."""
    if not _has_converging_cell(routines.program):
        return {}
    return _IncrementFinder(routines, effects, routine).find()


@per_program
def _has_converging_cell(program: Program) -> bool:
    return any(map(_converges, program.all_cells))


def _converges(cell: n.Cell) -> bool:
    return consistency_of(cell) in _CONVERGING


class _IncrementFinder:
    """Finds the increments in one routine."""

    def __init__(self, routines: Routines, effects: EffectAnalysis, routine: Routine) -> None:
        self.routines = routines
        self.effects = effects
        self.routine = routine
        self.found: dict[int, Increment] = {}
        self._changing = {
            var
            for node in routine.nodes
            if isinstance(node, n.Assign) and (var := routine.scopes.var(node)) is not None
        }

    def find(self) -> Mapping[int, Increment]:
        for node in self.routine.nodes:
            if isinstance(node, n.Method):
                self._match_inline(node)
            elif isinstance(node, n.Block):
                self._in_block(node.statements)
        if isinstance(self.routine.body, tuple):
            self._in_block(self.routine.body)
        return self.found

    # --- single-expression form -------------------------------------------------------------------

    def _match_inline(self, node: n.Method) -> None:
        target = self._set(node)
        if target is None or not isinstance(node.args[1], n.Binary):
            return
        slot, key = target
        lookup = self._lookup(node.args[1].left)
        if lookup is not None and lookup.slot is slot and self._same(lookup.key, key):
            self._record_increment(node, node.args[1], lookup.default)

    # --- multi-statement form ---------------------------------------------------------------------

    def _in_block(self, statements: Sequence[n.Stmt]) -> None:
        for index, statement in enumerate(statements):
            if isinstance(statement, n.Let):
                lookup = self._lookup(statement.value)
                var = self.routine.scopes.var(statement)
                if lookup is not None and var is not None and self._is_constant(var):
                    self._follow(statements[index + 1 :], lookup, var, {})

    def _follow(
        self,
        statements: Sequence[n.Stmt],
        lookup: _Lookup,
        read: Var,
        sums: Mapping[Var, n.Binary],
    ) -> None:
        """Match `set` calls up to the first statement that may write and so make `read` stale."""
        sums = dict(sums)
        for statement in statements:
            if isinstance(statement, n.Let):
                self._remember(statement, read, sums)
            elif isinstance(statement, n.ExprStmt) and isinstance(statement.value, n.Method):
                self._overwrite(statement.value, lookup, read, sums)
            elif isinstance(statement, n.If):
                for branch in self._branches(statement):
                    self._follow(branch, lookup, read, sums)
            if self.effects.of(self.routine, statement)[1]:
                return

    def _branches(self, statement: n.If) -> Iterator[Sequence[n.Stmt]]:
        if self.effects.of(self.routine, statement.condition)[1]:
            return
        yield statement.then.statements
        if isinstance(statement.otherwise, n.If):
            yield from self._branches(statement.otherwise)
        elif statement.otherwise is not None:
            yield statement.otherwise.statements

    def _remember(self, statement: n.Let, read: Var, sums: dict[Var, n.Binary]) -> None:
        """Record the statement in `sums` if it has the form `let w = read + e`."""
        var, value = self.routine.scopes.var(statement), statement.value
        if var is not None and self._is_constant(var) and self._adds_to(value, read):
            assert isinstance(value, n.Binary)
            sums[var] = value

    def _overwrite(
        self, node: n.Method, lookup: _Lookup, read: Var, sums: Mapping[Var, n.Binary]
    ) -> None:
        target = self._set(node)
        if target is None or target[0] is not lookup.slot or not self._same(lookup.key, target[1]):
            return
        value = node.args[1]
        if isinstance(value, n.Name):
            var = self.routine.scopes.var(value)
            value = sums.get(var, value) if var is not None else value
        if self._adds_to(value, read):
            assert isinstance(value, n.Binary)
            self._record_increment(node, value, lookup.default)

    def _adds_to(self, value: n.Expr, read: Var) -> bool:
        return (
            isinstance(value, n.Binary)
            and isinstance(value.left, n.Name)
            and self.routine.scopes.var(value.left) is read
        )

    # --- helpers ----------------------------------------------------------------------------------

    def _record_increment(self, node: n.Method, value: n.Binary, default: n.Int | None) -> None:
        if value.op in NAMES and self._is_pure_amount(value.right):
            self.found[id(node)] = Increment(NAMES[value.op], value.right, default)

    def _set(self, node: n.Method) -> tuple[n.Slot, n.Expr] | None:
        """Return the slot and key if `node` is `s.set(k, v)` on an eligible slot."""
        if node.name != "set" or len(node.args) != 2:
            return None
        slot = self._slot(node.target)
        return None if slot is None else (slot, node.args[0])

    def _slot(self, target: n.Expr) -> n.Slot | None:
        """Return the slot that `target` names, if its writes may be rewritten as increments."""
        found = self.routines.slot(self.routine, target)
        if found is None or not _converges(found[0]) or not self.routines.shares(*found):
            return None
        slot = found[1]
        kinds = [argument.name for argument in slot.type.args]
        if slot.type.name != "Map" or kinds != ["String", "Int"]:
            return None
        annotations = slot_annotations(self.routines.program, slot)
        if annotations.is_timed or annotations.immutable or annotations.evicts:
            return None  # a write depends on more than the value, such as earlier reads
        return slot

    def _lookup(self, node: n.Expr) -> _Lookup | None:
        read: n.Expr = node
        default: n.Int | None = None
        if isinstance(node, n.Binary) and node.op == "??" and isinstance(node.right, n.Int):
            read, default = node.left, node.right
        if not isinstance(read, n.Method) or read.name != "get":
            return None
        slot = self._slot(read.target)
        if slot is None or len(read.args) != 1 or not self._is_key(read.args[0]):
            return None
        return _Lookup(slot, read.args[0], default)

    def _is_key(self, node: n.Expr) -> bool:
        """Return whether `node` has the same value everywhere in the routine."""
        if isinstance(node, n.Name):
            var = self.routine.scopes.var(node)
            return var is not None and var not in self._changing
        return isinstance(node, n.Str) and not any(isinstance(p, n.Hole) for p in node.parts)

    def _same(self, one: n.Expr, other: n.Expr) -> bool:
        if isinstance(one, n.Name) and isinstance(other, n.Name):
            return self.routine.scopes.var(one) is self.routine.scopes.var(other)
        return isinstance(one, n.Str) and isinstance(other, n.Str) and one.value == other.value

    def _is_pure_amount(self, node: n.Expr) -> bool:
        """Return whether `node` has no side effects and does not depend on the slot's contents."""
        if isinstance(node, n.Binary):
            return (
                node.op in _AMOUNTS
                and self._is_pure_amount(node.left)
                and self._is_pure_amount(node.right)
            )
        if isinstance(node, n.Unary):
            return node.op == "-" and self._is_pure_amount(node.operand)
        if isinstance(node, n.Name):
            var = self.routine.scopes.var(node)
            return var is not None and var not in self._changing
        return isinstance(node, n.Int)

    def _is_constant(self, var: Var) -> bool:
        return var.writes == 1 and var not in self._changing
