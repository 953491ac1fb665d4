"""The types by which lowering selects Python's operators, and annotates variables.

Where the checker's type of an expression is certain (see `checked_types.py`), it decides. The rules
here run where it is not, and for what the checker does not record:

* that an Int is not negative (`NAT`), and the items of a List that is built in the program;
* that a value is a plain `dict` with certain keys, a variant, a lambda or `()`;
* one type for all values of a variable or a result, which is a fixpoint over the whole program.

These types are visible outside the generated code. The digest under which an interrupted `each` is
stored includes those of its variables (`continuations.py`), and a handler's undeclared result is
documented by them (`response_types.py`). A changed rule can therefore orphan a stored run.
"""

from collections.abc import Callable, Iterable, Mapping
from copy import copy
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import (
    BUILTINS,
    HIGHER_ORDER,
    MAP_LITERAL,
    Items,
    has_trait,
    items_of,
)
from ...frontend.catalogue.operators import BOOLEAN_OPERATORS
from ...frontend.catalogue.slot_operations import OPERATIONS
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall, VariantCall
from ...resolve.code.scopes import Var
from ...typecheck.conversions import Action
from ..naming.routines import Routine, Routines
from .checked_types import WITHOUT_DETAIL, CheckedTypes, refined
from .collection_types import (
    ANY,
    BOOL,
    FLOAT,
    INT,
    INTS,
    LAMBDA,
    LIST,
    MAP,
    NAT,
    NONE,
    STRING,
    UNIT,
    VARIANT,
    fields_of,
    item_of,
    join,
    list_of,
    list_shape,
    map_call_type,
    map_shape,
    map_with,
    same,
    with_shape,
)
from .effect_analysis import EffectAnalysis
from .native_types import infer_native_types

PYTHON_TYPES: Mapping[str, str] = {
    INT: "int",
    NAT: "int",
    FLOAT: "float",
    STRING: "str",
    BOOL: "bool",
    LIST: "list[Value]",
    MAP: "dict[str, Value]",
}

# Builtins that preserve the item type of a List argument, with their result type otherwise.
_SHAPED = frozenset({"map", "with", "range", "list", "push", "reduce"})
_MEMBERS = {"length": NAT, "len": NAT, "size": NAT, "keys": LIST, "values": LIST}


class LambdaApplication(NamedTuple):
    """The list that a lambda is applied to and, for `reduce`, the initial value."""

    items: n.Expr
    start: n.Expr | None


_BINDING = (n.Let, n.Assign, n.For, n.Binding, n.Lambda, n.PrefixPattern)


class TypeInference:
    """The inferred types of variables and results. `expr` returns the type of an expression."""

    def __init__(self, routines: Routines, effects: EffectAnalysis, validated: bool = True) -> None:
        """`validated` says that the arguments of requests are checked against their types."""
        self.routines = routines
        self.checked = CheckedTypes(routines, validated)
        self.types = self.checked.types
        self.effects = effects
        self.variables: dict[Var, str] = {}
        self.assumed = dict(self.checked.parameters())
        self._known: dict[int, str] = {}
        self._applied: dict[int, LambdaApplication] = {}
        self._changed = False
        self._solve(routines, self._visit)

    def assuming(self, routine: Routine, parameters: dict[Var, str]) -> TypeInference:
        """Return the types within one routine if its parameters have the given types."""
        local = copy(self)
        local.assumed = parameters
        local.variables = {}
        local._known = {}
        local._solve([routine], local._visit_variables)
        return local

    def _solve(self, routines: Iterable[Routine], visit: Callable[[Routine], None]) -> None:
        """Visit the routines until no type changes."""
        unstable = set(routines)
        while unstable:
            self._known.clear()
            for routine in filter(unstable.__contains__, routines):
                self._changed, before = False, routine.result
                visit(routine)
                if not self._changed:
                    unstable.remove(routine)
                if not same(routine.result, before):
                    edges = self.routines.graph.callers(routine.source)
                    unstable.update(self.routines.of(edge.caller.root) for edge in edges)
        self._known.clear()

    # --- variables and results ---

    def _visit(self, routine: Routine) -> None:
        """Run one iteration, joining assigned types into variables and returned ones into the
        result.
        """
        if routine.native:
            routine.result = infer_native_types(self.routines, routine).result
            return
        self._visit_variables(routine)
        if not isinstance(routine.body, n.Block):
            self._result(routine, self.expr(routine, routine.body))
            return
        self._result(routine, self.block(routine, routine.body))
        for node in _own_returns(routine):
            self._result(routine, self.expr(routine, node.value))
        if n.Propagate in map(type, routine.nodes):
            self._result(routine, MAP)

    def _visit_variables(self, routine: Routine) -> None:
        for node in routine.nodes:
            if isinstance(node, n.Call):  # calls come before the lambdas inside them
                self._record_lambda(routine, node)
            elif isinstance(node, _BINDING):
                self._writes(routine, node)

    def _result(self, routine: Routine, kind: str) -> None:
        joined = join(routine.result, kind)
        if not same(joined, routine.result):
            routine.result = joined
            self._changed = True

    def write(self, var: Var | None, kind: str) -> None:
        """Join `kind` into the type of a variable."""
        if var is None:
            return
        joined = join(self.variables.get(var, NONE), kind)
        if not same(joined, self.variables.get(var, NONE)):
            self.variables[var] = joined
            self._changed = True

    def _writes(self, routine: Routine, node: n.Node) -> None:
        var = routine.scopes.var(node)
        if isinstance(node, n.Let):
            self.write(var, self.expr(routine, node.value))
        elif isinstance(node, n.Assign):
            self.write(var, self.assigned(routine, node))
        elif isinstance(node, n.For):
            self.write(var, self._item(routine, node.iterable))
        elif isinstance(node, n.Binding | n.Lambda):
            self.write(var, self._argument(routine, node))
            self._copies(routine, node)
        elif isinstance(node, n.PrefixPattern):
            self.write(var, STRING)

    def _copies(self, routine: Routine, node: n.Node) -> None:
        function = routine.scopes.functions.get(id(node))
        if function is None:
            return
        for outer, inner in function.copies.items():
            self.write(inner, self.variable(outer))

    def _item(self, routine: Routine, iterable: n.Expr) -> str:
        if isinstance(iterable, n.Call) and len(iterable.args) >= 2:
            target = self.routines.call(routine, iterable)
            if isinstance(target, BuiltinCall) and iterable.name == "range":
                low = self.expr(routine, iterable.args[0])
                return NAT if low == NAT else INT
        kind = self.expr(routine, iterable)
        return item_of(kind) if kind == LIST else NONE if kind == NONE else ANY

    # --- lambdas ---

    def _argument(self, routine: Routine, node: n.Node) -> str:
        """Return the type of a lambda's parameter, known only if a builtin gets it inline."""
        applied = self._applied.get(id(node))
        if applied is None or not isinstance(node, n.Lambda):
            return ANY
        kind = self.expr(routine, applied.items)
        if kind != LIST:
            return NONE if kind == NONE else ANY
        if applied.start is None:
            return item_of(kind)
        retained = join(self.expr(routine, applied.start), self.lambda_result(routine, node))
        return map_with([("acc", retained), ("val", item_of(kind))])

    def lambda_result(self, routine: Routine, node: n.Lambda) -> str:
        """Return the result type of a lambda, or ANY unless its body is one expression."""
        if isinstance(node.body, n.Block) or any(
            isinstance(inner, n.Propagate) for inner in walk(node.body)
        ):
            return ANY
        return self.expr(routine, node.body)

    def _record_lambda(self, routine: Routine, node: n.Node) -> None:
        """Record which list a lambda is applied to, if `node` passes it directly to a builtin."""
        if not isinstance(node, n.Call):
            return
        name, args = node.name, node.args
        if name not in HIGHER_ORDER or len(args) != (3 if name == "reduce" else 2):
            return
        target = self.routines.call(routine, node)
        if isinstance(args[-1], n.Lambda) and isinstance(target, BuiltinCall):
            start = args[1] if name == "reduce" else None
            self._applied[id(args[-1])] = LambdaApplication(args[0], start)

    def assigned(self, routine: Routine, node: n.Assign) -> str:
        """Return the type of `x` after `x = e` or `x += e`."""
        if self.types.conversion(node) or self.types.time_function(node):
            return ANY
        if node.op == "=":
            value = node.value
            form = self.routines.resolution.update(routine.source, node)
            if form is not None and form[0] == "append" and isinstance(value, n.Call):
                kinds = [self.expr(routine, argument) for argument in value.args]
                return list_shape("push", value.args, kinds)
            return self.expr(routine, value)
        var = routine.scopes.var(node)
        left = self.variable(var) if var is not None else ANY
        right = self.expr(routine, node.value)
        op = node.op[0]
        return self._truncated(left, right) if op == "/" else arithmetic(op, left, right)

    def _truncated(self, left: str, right: str) -> str:
        if left in INTS and right in INTS:
            return join(left, right)
        return arithmetic("/", left, right)

    def variable(self, var: Var) -> str:
        """Return the type that covers all values of a variable."""
        kind = self.variables.get(var, NONE)
        return join(self.assumed.get(var, ANY), kind) if var.origin == "param" else kind

    # --- blocks ---

    def block(self, routine: Routine, block: n.Block) -> str:
        """Return the type of a block's value, or NONE if the block diverges."""
        if not block.statements:
            return UNIT
        return self.statement(routine, block.statements[-1])

    def statement(self, routine: Routine, node: n.Stmt) -> str:
        if isinstance(node, n.ExprStmt):
            return self.expr(routine, node.value)
        if isinstance(node, n.If):
            return self._if(routine, node)
        if isinstance(node, n.For):
            return join(UNIT, self.block(routine, node.body))
        if isinstance(node, n.Each):
            return ANY  # a plan of steps, or the value of the remaining statements
        return NONE if isinstance(node, n.Return | n.Break | n.Continue) else UNIT

    # --- expressions ---

    def expr(self, routine: Routine, node: n.Node) -> str:
        """Return the type of an expression after its conversion."""
        kind = self._known.get(id(node))
        if kind is None:
            kind = self._known[id(node)] = self._decide(routine, node)
        return kind

    def _decide(self, routine: Routine, node: n.Node) -> str:
        if (conversion := self.types.conversion(node)) is not None:
            return BOOL if conversion.action is Action.CONDITION else ANY
        checked = self.checked.of(routine, node)
        if checked in WITHOUT_DETAIL:
            return checked
        return refined(checked, self.by_rule(routine, node))

    def by_rule(self, routine: Routine, node: n.Node) -> str:
        """Return the type that follows from an expression's operands, without any declaration."""
        rule = _RULES.get(type(node))
        return rule(self, routine, node) if rule else ANY

    def _number(self, routine: Routine, node: n.Int | n.Duration) -> str:
        value = node.value if isinstance(node, n.Int) else node.milliseconds
        return NAT if value >= 0 else INT

    def _list(self, routine: Routine, node: n.ListLit) -> str:
        kind = NONE
        for item in node.items:
            kind = join(kind, self.expr(routine, item))
        return list_of(kind)

    def _name(self, routine: Routine, node: n.Name) -> str:
        var = routine.scopes.var(node)
        if var is not None:
            return self.variable(var)
        if self.routines.resolution.bare_slot(routine.source, node.name) is not None:
            return MAP
        return VARIANT if node.name in self.routines.program.variants else NONE

    def _binary(self, routine: Routine, node: n.Binary) -> str:
        if node.op in BOOLEAN_OPERATORS:
            return BOOL
        left, right = self.expr(routine, node.left), self.expr(routine, node.right)
        if node.op == "??":
            if left == UNIT:
                return right
            if self.checked.trusts(routine):
                return join(left, right)
            return left if left not in (ANY, NONE, VARIANT) else join(left, right)
        return arithmetic(node.op, left, right)

    def _unary(self, routine: Routine, node: n.Unary) -> str:
        if node.op == "!":
            return BOOL
        return arithmetic("-", NAT, self.expr(routine, node.operand))

    def _if(self, routine: Routine, node: n.If) -> str:
        other = node.otherwise or n.Block(())
        kind = self._if(routine, other) if isinstance(other, n.If) else self.block(routine, other)
        return join(self.block(routine, node.then), kind)

    def _match(self, routine: Routine, node: n.Match) -> str:
        kind = NONE
        for arm in node.arms:
            body = arm.body
            one = self.block(routine, body) if isinstance(body, n.Block) else None
            kind = join(kind, self.expr(routine, body) if one is None else one)
            if arm.guard is None and any(_catches_all(p) for p in arm.patterns):
                return kind
        return join(kind, UNIT)

    def _call(self, routine: Routine, node: n.Call) -> str:
        """Return the result type of a call."""
        target, name, args = self.routines.call(routine, node), node.name, node.args
        if isinstance(target, HandlerCall):
            callee = self.routines.of(target.body.root)
            return self.call_result(callee) if callee.source.takes(len(args)) else ANY
        if isinstance(target, VariantCall):
            return VARIANT
        if isinstance(target, BuiltinCall):
            return ANY if routine.native else self.builtin(routine, target, name, args)
        return ANY

    def call_result(self, callee: Routine) -> str:
        """Return the type of a call, unless that says more than the method's annotation."""
        declared = self.types.declarations.result(callee.source)
        if declared.dynamic or callee.native or callee.result == NONE:
            return callee.result
        if declared.absence or declared.kind != (INT if callee.result in INTS else callee.result):
            return ANY
        return {LIST: LIST, MAP: ANY}.get(callee.result, callee.result)

    def builtin(
        self, routine: Routine, target: BuiltinCall, name: str, args: tuple[n.Expr, ...]
    ) -> str:
        """Return the result type of a builtin, refined by its argument types where possible."""
        kinds = [self.expr(routine, a) for a in args]
        if target.builtin is MAP_LITERAL:
            return map_shape(args, kinds)
        if has_trait(name, "natural"):
            return NAT
        if name in _SHAPED or items_of(name, len(args)) is Items.SOME:
            return self._collection_type(routine, name, args, kinds)
        if name in ("min", "max") and len(kinds) >= 2 and kinds[0] in INTS and kinds[1] in INTS:
            return join(kinds[0], kinds[1])
        if name == "abs" and kinds and kinds[0] in INTS:
            return NAT
        if name == "concat" and len(kinds) >= 2:
            return STRING
        return target.builtin.result or ANY

    def _collection_type(
        self, routine: Routine, name: str, args: tuple[n.Expr, ...], kinds: list[str]
    ) -> str:
        """Return the result type of a builtin that creates or transforms a List or Map."""
        first = kinds[0] if kinds else NONE
        if first == NONE and args and name not in ("map", "list", "push", "range", "reduce"):
            return NONE
        if name == "map":
            kind = map_call_type(args, kinds)
            if kind == LIST and isinstance(args[1], n.Lambda):
                return list_of(self.lambda_result(routine, args[1]))
            return map_shape(args, kinds) if kind == MAP else kind
        if name == "with":
            return with_shape(args, kinds) if first in (MAP, NONE) else MAP
        if name == "reduce":
            if len(args) != 3 or not isinstance(args[2], n.Lambda):
                return ANY
            return join(kinds[1], self.lambda_result(routine, args[2]))
        if name == "range":
            return list_of(NAT if first == NAT else INT)
        if name in ("list", "push"):
            return list_shape(name, args, kinds)
        return first if first == LIST else BUILTINS[name].result or ANY

    def _member(self, routine: Routine, node: n.Field | n.Method) -> str:
        if self.routines.slot(routine, node.target) is not None:
            operation = OPERATIONS.get(node.name)
            return ANY if operation is None else operation.result or ANY
        kind = self.expr(routine, node.target)
        if kind == NONE:
            return NONE
        if isinstance(node, n.Field) and kind == MAP:
            if node.name in _MEMBERS and self.types.field_access(node) != "property":
                return ANY
            fields = fields_of(kind)
            return fields[node.name] if node.name in fields else _MEMBERS.get(node.name, ANY)
        if isinstance(node, n.Field) and kind in (LIST, STRING) and node.name in ("len", "length"):
            return NAT
        return ANY


def arithmetic(op: str, left: str, right: str) -> str:
    """Return the result type of `+`, `-`, `*`, `/` or `%`."""
    if NONE in (left, right):
        return NONE
    if left in INTS and right in INTS:
        natural = left == NAT and (op == "%" or right == NAT)
        if op == "/":
            return ANY
        return NAT if natural and op != "-" else INT
    if FLOAT in (left, right) and (left in (*INTS, FLOAT)) and (right in (*INTS, FLOAT)):
        return FLOAT
    return join(left, right) if op == "+" and left == right and left in (STRING, LIST) else ANY


def _catches_all(pattern: n.Pattern) -> bool:
    return isinstance(pattern, n.Wildcard | n.Binding)


def _own_returns(routine: Routine) -> list[n.Return]:
    """Return the `return` statements of a routine, excluding those inside lambdas."""
    nodes: Iterable[n.Node] = routine.nodes
    if {n.Lambda, n.Return} <= set(map(type, nodes)):
        nodes = walk(routine.body, lambda node: not isinstance(node, n.Lambda))
    return [node for node in nodes if isinstance(node, n.Return)]


def _always(kind: str) -> Callable[[TypeInference, Routine, n.Node], str]:
    return lambda kinds, routine, node: kind


_RULES: dict[type[n.Node], Callable[..., str]] = {
    **{node: _always(kind) for node, kind in n.SCALAR_LITERAL_TYPES.items()},
    n.Int: TypeInference._number,
    n.Duration: TypeInference._number,
    n.Unit: _always(UNIT),
    n.Lambda: _always(LAMBDA),
    n.ListLit: TypeInference._list,
    n.Record: _always(ANY),
    n.Try: _always(MAP),
    n.Name: TypeInference._name,
    n.Binary: TypeInference._binary,
    n.Unary: TypeInference._unary,
    n.If: TypeInference._if,
    n.Match: TypeInference._match,
    **dict.fromkeys((n.Call, n.MapLit, n.Update, n.Merge), TypeInference._call),
    n.Field: TypeInference._member,
    n.Method: TypeInference._member,
}

__all__ = [
    "ANY",
    "BOOL",
    "FLOAT",
    "INT",
    "INTS",
    "LAMBDA",
    "LIST",
    "MAP",
    "NAT",
    "NONE",
    "PYTHON_TYPES",
    "STRING",
    "UNIT",
    "VARIANT",
    "TypeInference",
    "arithmetic",
    "join",
]
