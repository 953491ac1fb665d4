"""What kind of value an expression has, where its body alone tells.

Declared types count, although nothing enforces them inside of a program. So this is good for
advice, and for nothing that a program relies on.
"""

from __future__ import annotations

from functools import cached_property
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.slots import OPERATIONS
from ..resolve.bodies import Body
from ..resolve.calls import pipe_parts
from ..resolve.meanings import BuiltinCall, HandlerCall
from ..resolve.scopes import Var
from .context import Context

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
_DEEPEST = 20  # variables that are followed to others


class Kind(NamedTuple):
    """The name of a type, empty when it is not known. `missing` says that it may be `()`."""

    name: str = ""
    missing: bool = False
    declared: n.TypeRef | None = None


class Kinds:
    """The kinds of the expressions of one body. Nothing is worked out before it is asked for."""

    def __init__(self, context: Context, body: Body) -> None:
        self.context, self.body = context, body
        self.known: dict[Var, Kind] = {}
        self.depth = 0

    def of(self, node: n.Node) -> Kind:
        if type(node) in _LITERALS:
            return Kind(_LITERALS[type(node)])
        if self.depth > _DEEPEST:
            return Kind()
        self.depth += 1
        found = self._composed(node)
        self.depth -= 1
        return found

    def _composed(self, node: n.Node) -> Kind:
        if isinstance(node, n.Name):
            var = self.context.resolution.scopes(self.body).var(node)
            return Kind() if var is None else self._variable(var)
        if isinstance(node, n.Binary):
            return self._operation(node)
        if isinstance(node, n.Field | n.Method):
            return self._member(node)
        if isinstance(node, n.Call):
            return self._result(node, node.name, node.args)
        parts = pipe_parts(node) if isinstance(node, n.Pipe) else None
        return Kind() if parts is None else self._result(*parts)

    def _declared(self, type_: n.TypeRef | None) -> Kind:
        if type_ is None:
            return Kind()
        record = type_.name in self.context.program.records
        return Kind("Map" if record else type_.name, type_.optional, type_)

    def _held(self, type_: n.TypeRef | None) -> Kind:
        """That of the items of a List, or of the values of a Map."""
        return self._declared(type_.args[-1] if type_ is not None and type_.args else None)

    @cached_property
    def _writes(self) -> dict[Var | None, list[n.Let | n.Assign | n.For]]:
        found: dict[Var | None, list[n.Let | n.Assign | n.For]] = {}
        scopes = self.context.resolution.scopes(self.body)
        for node in self.context.nodes(self.body.root):
            if isinstance(node, n.Let | n.Assign | n.For):
                found.setdefault(scopes.var(node), []).append(node)
        return found

    def _variable(self, var: Var) -> Kind:
        """The kind that a variable begins with, if all that is assigned to it has that, too."""
        if var not in self.known:
            self.known[var] = Kind()
            writes = [w for w in self._writes.get(var, ()) if getattr(w, "op", "=") == "="]
            params = self.body.handler.params if self.body.handler else ()
            if var.origin == "param":
                first = self._declared(next((p.type for p in params if p.name == var.name), None))
            else:
                first = self._written(writes.pop(0)) if writes else Kind()
            self.known[var] = first  # `n = n + 1` keeps it
            if any(self._written(write)[:2] != first[:2] for write in writes):
                self.known[var] = Kind()
        return self.known[var]

    def _written(self, write: n.Let | n.Assign | n.For) -> Kind:
        if not isinstance(write, n.For):
            return self.of(write.value)
        if isinstance(write.iterable, n.Call) and write.iterable.name == "range":
            return Kind("Int")
        items = self.of(write.iterable)
        return self._held(items.declared) if items.name == "List" else Kind()

    def _operation(self, node: n.Binary) -> Kind:
        if node.op in ("-", "*", "/", "%"):
            return Kind("Int")  # or a Float: no advice tells them apart
        if node.op == "+":
            return Kind(self.of(node.left).name or self.of(node.right).name)
        if node.op == "??":
            left, right = self.of(node.left), self.of(node.right)
            return right if left.name == right.name else Kind()
        return Kind("Bool")

    def _member(self, node: n.Field | n.Method) -> Kind:
        if found := self.context.resolution.slot(self.body, node.target):
            operation = OPERATIONS.get(node.name)
            if node.name == "get":
                return self._held(found[1].type)._replace(missing=True)
            if node.name == "values":
                return Kind("List", declared=found[1].type)
            result = operation.result if operation is not None else None
            return Kind("Int" if result == "Nat" else result or "")
        if node.name in ("len", "length"):
            return Kind("Int")
        declared = self.of(node.target).declared
        record = self.context.program.records.get(declared.name) if declared else None
        fields = record.fields if record is not None else ()
        return self._declared(next((f.type for f in fields if f.name == node.name), None))

    def _result(self, node: n.Node, name: str, args: tuple[n.Expr, ...]) -> Kind:
        target = self.context.resolution.call(self.body, node, name, args)
        if isinstance(target, HandlerCall) and target.body.handler is not None:
            return self._declared(target.body.handler.returns)
        if not isinstance(target, BuiltinCall):
            return Kind()
        if name == "map":
            return Kind("List" if args and isinstance(args[-1], n.Lambda) else "Map")
        if name == "reduce" and len(args) == 3 and isinstance(args[1], n.Int | n.Float):
            return self.of(args[1])
        if name in _ROWS:
            return Kind(missing=True)
        return Kind("Int" if name in _COUNTS else target.builtin.result or "")
