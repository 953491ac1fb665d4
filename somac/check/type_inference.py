"""Best-effort inference of expression types within a single body.

Declared types are trusted even though they are not enforced inside a program. The results are
therefore only suitable for advice, and nothing may depend on them for correctness.
"""

from __future__ import annotations

from functools import cached_property
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.slot_operations import OPERATIONS
from ..resolve.bodies import Body
from ..resolve.call_syntax import pipe_parts
from ..resolve.name_resolution import BuiltinCall, HandlerCall
from ..resolve.scopes import Var
from .context import CheckContext

NUMBERS = ("Int", "Float")
_LITERALS: dict[type, str] = {
    n.Int: "Int",
    n.Float: "Float",
    n.Str: "String",
    n.Bool: "Bool",
    n.ListLit: "List",
}
_ROWS = frozenset(["find", "min_by", "max_by"])
_COUNTS = frozenset(["sum_by", "abs"])
_DEEPEST = 20  # recursion limit, as when following one variable to another


class InferredType(NamedTuple):
    """A type name, empty if unknown. `missing` is true if the value may be `()`."""

    name: str = ""
    missing: bool = False
    declared: n.TypeRef | None = None


class LocalTypeInference:
    """Infers the types of the expressions in one body, on demand."""

    def __init__(self, context: CheckContext, body: Body) -> None:
        self.context, self.body = context, body
        self.known: dict[Var, InferredType] = {}
        self.depth = 0

    def of(self, node: n.Node) -> InferredType:
        if type(node) in _LITERALS:
            return InferredType(_LITERALS[type(node)])
        if self.depth > _DEEPEST:
            return InferredType()
        self.depth += 1
        found = self._composed(node)
        self.depth -= 1
        return found

    def _composed(self, node: n.Node) -> InferredType:
        if isinstance(node, n.Name):
            var = self.context.resolution.scopes(self.body).var(node)
            return InferredType() if var is None else self._variable(var)
        if isinstance(node, n.Binary):
            return self._operation(node)
        if isinstance(node, n.Field | n.Method):
            return self._member(node)
        if isinstance(node, n.Call):
            return self._result(node, node.name, node.args)
        parts = pipe_parts(node) if isinstance(node, n.Pipe) else None
        return InferredType() if parts is None else self._result(*parts)

    def _declared(self, type_: n.TypeRef | None) -> InferredType:
        if type_ is None:
            return InferredType()
        record = type_.name in self.context.program.records
        return InferredType("Map" if record else type_.name, type_.optional, type_)

    def _element_type(self, type_: n.TypeRef | None) -> InferredType:
        """Return the item type of a List or the value type of a Map."""
        return self._declared(type_.args[-1] if type_ is not None and type_.args else None)

    @cached_property
    def _writes(self) -> dict[Var | None, list[n.Let | n.Assign | n.For]]:
        found: dict[Var | None, list[n.Let | n.Assign | n.For]] = {}
        scopes = self.context.resolution.scopes(self.body)
        for node in self.context.nodes(self.body.root):
            if isinstance(node, n.Let | n.Assign | n.For):
                found.setdefault(scopes.var(node), []).append(node)
        return found

    def _variable(self, var: Var) -> InferredType:
        """Return the initial type of a variable, provided that every assignment preserves it."""
        if var not in self.known:
            self.known[var] = InferredType()
            writes = [w for w in self._writes.get(var, ()) if getattr(w, "op", "=") == "="]
            params = self.body.handler.params if self.body.handler else ()
            if var.origin == "param":
                first = self._declared(next((p.type for p in params if p.name == var.name), None))
            else:
                first = self._assigned_type(writes.pop(0)) if writes else InferredType()
            self.known[var] = first  # set first, so that `n = n + 1` preserves the type
            if any(self._assigned_type(write)[:2] != first[:2] for write in writes):
                self.known[var] = InferredType()
        return self.known[var]

    def _assigned_type(self, write: n.Let | n.Assign | n.For) -> InferredType:
        if not isinstance(write, n.For):
            return self.of(write.value)
        if isinstance(write.iterable, n.Call) and write.iterable.name == "range":
            return InferredType("Int")
        items = self.of(write.iterable)
        return self._element_type(items.declared) if items.name == "List" else InferredType()

    def _operation(self, node: n.Binary) -> InferredType:
        if node.op in ("-", "*", "/", "%"):
            return InferredType("Int")  # or Float: no advice distinguishes them
        if node.op == "+":
            return InferredType(self.of(node.left).name or self.of(node.right).name)
        if node.op == "??":
            left, right = self.of(node.left), self.of(node.right)
            return right if left.name == right.name else InferredType()
        return InferredType("Bool")

    def _member(self, node: n.Field | n.Method) -> InferredType:
        if found := self.context.resolution.slot(self.body, node.target):
            operation = OPERATIONS.get(node.name)
            if node.name == "get":
                return self._element_type(found[1].type)._replace(missing=True)
            if node.name == "values":
                return InferredType("List", declared=found[1].type)
            result = operation.result if operation is not None else None
            return InferredType("Int" if result == "Nat" else result or "")
        if node.name in ("len", "length"):
            return InferredType("Int")
        declared = self.of(node.target).declared
        record = self.context.program.records.get(declared.name) if declared else None
        fields = record.fields if record is not None else ()
        return self._declared(next((f.type for f in fields if f.name == node.name), None))

    def _result(self, node: n.Node, name: str, args: tuple[n.Expr, ...]) -> InferredType:
        target = self.context.resolution.call(self.body, node, name, args)
        if isinstance(target, HandlerCall) and target.body.handler is not None:
            return self._declared(target.body.handler.returns)
        if not isinstance(target, BuiltinCall):
            return InferredType()
        if name == "map":
            return InferredType("List" if args and isinstance(args[-1], n.Lambda) else "Map")
        if name == "reduce" and len(args) == 3 and isinstance(args[1], n.Int | n.Float):
            return self.of(args[1])
        if name in _ROWS:
            return InferredType(missing=True)
        return InferredType("Int" if name in _COUNTS else target.builtin.result or "")
