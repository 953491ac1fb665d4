"""Sign analysis: finds the Ints of a `[native]` handler that are non-negative or positive.

For these, Python's `//`, `%`, shifts and indexing have Soma's semantics and need no helper. The
analysis yields one sign per variable, whatever the order of assignments: each local starts as
positive and is widened by its assignments until a fixpoint is reached.
"""

from collections.abc import Callable, Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.code.scopes import Var
from ..naming.routines import Routine
from . import kinds as k
from .native_types import NativeTypes

ANY, NATURAL, POSITIVE = range(3)  # the sign lattice: unknown, >= 0, > 0

_OWN = frozenset({"let", "assigned", "for"})  # variables that get all their values in the handler


class SignAnalysis:
    """The signs of one native handler's Int variables and expressions."""

    def __init__(self, native: NativeTypes) -> None:
        self.native = native
        self.routine: Routine = native.routine
        self.variables: dict[Var, int] = {
            var: POSITIVE if var.origin in _OWN and kind == k.INT else ANY
            for var, kind in native.variables.items()
        }
        self._guarded: dict[int, int] = {}  # signs implied by conditions, by id of the reading node
        for node in self.routine.nodes:
            if isinstance(node, n.While | n.If):
                block = node.body if isinstance(node, n.While) else node.then
                for var, sign in self._tested(node.condition):
                    self._guard(block.statements, var, sign)
        nodes = [
            node
            for node in self.routine.nodes
            if isinstance(node, n.Let | n.Assign | n.For) and self._var(node) is not None
        ]
        changed = True
        while changed:
            changed = any(self._widen(node) for node in nodes)

    def _var(self, node: n.Node) -> Var | None:
        return self.routine.scopes.var(node)

    def _tested(self, node: n.Expr) -> Iterator[tuple[Var, int]]:
        """Yield the signs that a condition implies, from `v > 0`, `1 <= v` and `&&`."""
        if not isinstance(node, n.Binary):
            return
        if node.op == "&&":
            yield from self._tested(node.left)
            yield from self._tested(node.right)
            return
        great, op, small = node.left, node.op, node.right
        if op in ("<", "<="):
            great, op, small = small, {"<": ">", "<=": ">="}[op], great
        var = self._var(great) if isinstance(great, n.Name) else None
        if var is None or op not in (">", ">=") or self.native.variables.get(var) != k.INT:
            return
        if isinstance(small, n.Int) and (sign := self.of(small)) != ANY:
            yield var, POSITIVE if op == ">" else sign

    def _guard(self, statements: Sequence[n.Stmt], var: Var, sign: int) -> None:
        """Record `sign` for the reads of `var` up to the first statement that may assign it."""
        for statement in statements:
            own = isinstance(statement, n.Let | n.Assign) and self._var(statement) is var
            inside = [node for node in walk(statement) if self._var(node) is var]
            writes = any(not isinstance(node, n.Name) for node in inside)
            if writes and not own:
                return
            for node in inside:
                self._guarded[id(node)] = max(sign, self._guarded.get(id(node), ANY))
            if writes:
                return

    def target(self, node: n.Assign, var: Var) -> int:
        """Return the sign of the variable that `x op= e` reads."""
        return max(self.variables.get(var, ANY), self._guarded.get(id(node), ANY))

    def _widen(self, node: n.Let | n.Assign | n.For) -> bool:
        """Widen the assigned variable's sign to cover the new value. Return whether it changed."""
        var = self._var(node)
        if var is None:
            return False
        before = self.variables.get(var, ANY)
        self.variables[var] = min(before, self._assigned(node, before))
        return self.variables[var] != before

    def _assigned(self, node: n.Let | n.Assign | n.For, before: int) -> int:
        if isinstance(node, n.For):
            source = node.iterable
            if isinstance(source, n.Call) and source.name == "range" and source.args:
                return self.of(source.args[0])
            return ANY
        value = self.of(node.value)
        if isinstance(node, n.Let) or node.op == "=":
            return value
        if self.native.expr(node.value) != k.INT:
            return ANY
        return _combined(node.op[0], max(before, self._guarded.get(id(node), ANY)), value)

    def of(self, node: n.Node) -> int:
        """Return the sign of an expression, or ANY if it is not an Int."""
        if isinstance(node, n.Int | n.Duration):
            value = node.value if isinstance(node, n.Int) else node.milliseconds
            return POSITIVE if value > 0 else NATURAL if value == 0 else ANY
        if isinstance(node, n.Name):
            var = self._var(node)
            known = self.variables.get(var, ANY) if var is not None else ANY
            return max(known, self._guarded.get(id(node), ANY))
        if self.native.expr(node) != k.INT:
            return ANY
        if isinstance(node, n.Binary):
            if self.native.expr(node.left) != k.INT or self.native.expr(node.right) != k.INT:
                return ANY
            return _combined(node.op, self.of(node.left), self.of(node.right))
        if isinstance(node, n.Call):
            return self._call(node)
        return ANY

    def _call(self, node: n.Call) -> int:
        target, name, args = self.native.routines.call(self.routine, node), node.name, node.args
        if not isinstance(target, BuiltinCall):
            return ANY
        known = [self.of(a) for a in args]
        rule = _RULES.get(name)
        if rule is not None and len(known) == 2:
            return rule(known[0], known[1])
        # In their rows, the trait would also change the types in ordinary handlers.
        is_natural = "natural" in target.builtin.traits or name in ("abs", "str_at")
        return NATURAL if is_natural else ANY


def _combined(op: str, left: int, right: int) -> int:
    if op == "+":
        return max(left, right) if min(left, right) >= NATURAL else ANY
    if op == "*":
        return min(left, right)
    if op == "/":
        return NATURAL if min(left, right) >= NATURAL else ANY
    return NATURAL if op == "%" and left >= NATURAL else ANY


_RULES: dict[str, Callable[[int, int], int]] = {
    "band": lambda a, b: NATURAL if max(a, b) >= NATURAL else ANY,
    "bor": lambda a, b: max(a, b) if min(a, b) >= NATURAL else ANY,
    "bxor": lambda a, b: NATURAL if min(a, b) >= NATURAL else ANY,
    "shl": lambda a, b: a if b >= NATURAL else ANY,
    "shr": lambda a, b: min(a, NATURAL),
    "bit_set": lambda a, b: a,
    "bit_clr": lambda a, b: min(a, NATURAL),
    "min": min,
    "max": max,
}
