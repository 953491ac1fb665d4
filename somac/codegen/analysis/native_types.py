"""Static types for `[native]` handlers, taken from declarations and first assignments."""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import BUILTINS, NATIVE
from ...frontend.catalogue.operators import BOOLEAN_OPERATORS
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ...resolve.code.scopes import Var
from ..naming.routines import Routine, Routines
from . import kinds as k

_DECLARED = {"BigInt": k.INT, **{x: x for x in (k.INT, k.FLOAT, k.STRING, k.BOOL, k.LIST, k.MAP)}}
_RESULTS = {
    **{name: builtin.result for name, builtin in BUILTINS.items() if builtin.native},
    **{name: builtin.result for name, builtin in NATIVE.items()},
    # These have a single result type only under native semantics.
    **dict.fromkeys(("to_int", "nth", "reduce", "fold"), k.INT),
    **dict.fromkeys(("random", "to_float"), k.FLOAT),
    "read_file": k.STRING,
    "map": k.LIST,
}
SCALARS = frozenset({k.INT, k.FLOAT, k.BOOL, k.STRING})


class NativeTypes:
    """The types of one native handler's variables, expressions and result."""

    def __init__(self, routines: Routines, routine: Routine) -> None:
        routines.natives[routine] = self  # register first: handlers may be mutually recursive
        self.routines = routines
        self.routine = routine
        self.result = ""
        self._guessing = False
        self.variables: dict[Var, str] = {}
        self.float_lists: set[Var] = set()
        self._parameters()
        for node in routine.nodes:
            self._assigned(node)
        self.result = self._result()

    def _parameters(self) -> None:
        handler = self.routine.handler
        variables = [v for v in self.routine.scopes.function.variables if v.origin == "param"]
        for var, param in zip(variables, handler.params if handler else (), strict=False):
            declared = _DECLARED.get(param.type.name, k.ANY)
            self.variables[var] = k.ANY if declared == k.MAP else declared
            if param.type.args and param.type.args[0].name == "Float":
                self.float_lists.add(var)

    def _assigned(self, node: n.Node) -> None:
        var = self.routine.scopes.var(node)
        if var is None or var in self.variables:
            return
        if isinstance(node, n.Let | n.Assign):
            self.variables[var] = self.expr(node.value)
        elif isinstance(node, n.For):
            self.variables[var] = k.INT
        elif isinstance(node, n.Lambda):
            self.variables[var] = k.ANY

    def _result(self) -> str:
        for node in self.routine.nodes:
            if isinstance(node, n.Return):
                return self.expr(node.value)
        body = self.routine.body
        last = body.statements[-1] if isinstance(body, n.Block) and body.statements else None
        return self._statement(last)

    def _statement(self, node: n.Node | None) -> str:
        if isinstance(node, n.ExprStmt):
            return self.expr(node.value)
        return self.expr(node) if isinstance(node, n.If) else k.UNIT

    # --- expressions ---

    def expr(self, node: n.Node) -> str:
        """Return the type of an expression."""
        if type(node) in n.SCALAR_LITERAL_TYPES:
            return n.SCALAR_LITERAL_TYPES[type(node)]
        if isinstance(node, n.Unit):
            return k.UNIT
        if isinstance(node, n.Name):
            var = self.routine.scopes.var(node)
            return self.variables.get(var, k.INT) if var is not None else k.INT
        if isinstance(node, n.Binary):
            return self._binary(node)
        if isinstance(node, n.Unary):
            return k.BOOL if node.op == "!" else self.expr(node.operand)
        if isinstance(node, n.If):
            return self._statement(node.then.statements[-1] if node.then.statements else None)
        if isinstance(node, n.Call):
            return self.called(node)
        return k.INT if isinstance(node, n.Field) else k.ANY

    def _binary(self, node: n.Binary) -> str:
        if node.op in BOOLEAN_OPERATORS:
            return k.BOOL
        return binary_result_type(node.op, self.expr(node.left), self.expr(node.right))

    def called(self, node: n.Call) -> str:
        """Return the result type of a call."""
        target = self.routines.call(self.routine, node)
        if isinstance(target, HandlerCall):
            return self._called(self.routines.of(target.body.root))
        return self.builtin(node.name, node.args) if isinstance(target, BuiltinCall) else k.ANY

    def builtin(self, name: str, args: tuple[n.Expr, ...]) -> str:
        """Return the result type of a builtin."""
        if name == "nth" and args and isinstance(args[0], n.Name):
            floats = self.routine.scopes.var(args[0]) in self.float_lists
            return k.FLOAT if floats else k.INT
        if name in ("min", "max", "abs"):
            return k.FLOAT if k.FLOAT in [self.expr(a) for a in args] else k.INT
        return _RESULTS.get(name) or k.ANY

    def _called(self, routine: Routine) -> str:
        if not routine.native:
            return k.ANY
        callee = infer_native_types(self.routines, routine)
        return callee.result or callee.guess()

    def guess(self) -> str:
        """Return a provisional result type: that of the first `return` that does not recurse."""
        if self._guessing:
            return k.INT
        self._guessing = True
        found = k.INT
        for node in self.routine.nodes:
            if isinstance(node, n.Return) and not _calls(node.value, self.routine.name):
                found = self.expr(node.value)
                break
        self._guessing = False
        return found


def infer_native_types(routines: Routines, routine: Routine) -> NativeTypes:
    """Return the types of a native handler, inferring them on first use."""
    known = routines.natives.get(routine)
    return known if isinstance(known, NativeTypes) else NativeTypes(routines, routine)


def _calls(node: n.Node, name: str) -> bool:
    return any(isinstance(inner, n.Call) and inner.name == name for inner in walk(node))


def binary_result_type(op: str, left: str, right: str) -> str:
    """Return the result type of an arithmetic operator. String wins over Float, Float over Int."""
    if op == "+" and k.STRING in (left, right):
        return k.STRING
    if k.FLOAT in (left, right):
        return k.FLOAT
    return k.ANY if k.LIST in (left, right) else k.INT
