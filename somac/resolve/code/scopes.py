"""Lexical scoping: the variable that each name in a body refers to.

`let` and pattern bindings are scoped to their block. `x = e` on an unknown name creates a variable
scoped to the whole handler. A lambda assigns to its own copies of outer variables.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Protocol, assert_never

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, cached_by_class, children, walk


@dataclass(eq=False, repr=False)
class Var:
    """A local variable. `loops` are the loops that enclose its declaration."""

    name: str
    origin: str  # "param", "let", "assigned", "for", "pattern", "lambda" or "copy"
    function: FunctionScope
    loops: tuple[int, ...] = ()
    writes: int = 0
    reads: int = 0
    captured: bool = False


@dataclass(eq=False, repr=False)
class FunctionScope:
    """The scope of a handler or lambda, with the variables that it owns."""

    parent: FunctionScope | None = None
    variables: list[Var] = field(default_factory=list)
    captures: list[Var] = field(default_factory=list)  # outer variables that it reads
    copies: dict[Var, Var] = field(default_factory=dict)  # outer variable → own copy


@dataclass(eq=False, repr=False)
class Scopes:
    """The resolved scopes of a body. All keys are node ids.

    `variables` maps a node to the variable that it reads, writes or calls. `uninterpolated` maps
    each interpolation that stays literal text to its first unresolved node.
    """

    function: FunctionScope
    variables: dict[int, Var] = field(default_factory=dict)
    functions: dict[int, FunctionScope] = field(default_factory=dict)  # scopes of lambdas
    loops: dict[int, tuple[int, ...]] = field(default_factory=dict)  # loops around each use
    order: dict[int, int] = field(default_factory=dict)  # source order of reads and writes
    uninterpolated: dict[int, n.Node] = field(default_factory=dict)

    def var(self, node: n.Node) -> Var | None:
        """Return the variable that `node` reads, writes or calls, if any."""
        return self.variables.get(id(node))

    def runs(self, node: n.Node) -> bool:
        """Return whether the node's children can run. Those of a literal interpolation cannot."""
        return id(node) not in self.uninterpolated

    def parts(self, node: n.Str) -> tuple[str | n.Hole, ...]:
        """Return a string's parts, with unevaluated interpolations turned back into text."""
        return tuple(
            (
                f"{{{part.text}}}"
                if isinstance(part, n.Hole) and (part.expr is None or not self.runs(part))
                else part
            )
            for part in node.parts
        )

    @property
    def all_variables(self) -> list[Var]:
        """The variables of the body, then those of its lambdas."""
        functions = (self.function, *self.functions.values())
        return [*function.variables for function in functions]


class NameEnvironment(Protocol):
    """Lookup of the names that are not variables."""

    def resolves_name(self, name: str, before_dot: bool) -> bool:
        """Return whether a name is defined, on its own or before a dot."""

    def resolves_call(self, call: n.Call) -> bool:
        """Return whether a call in an interpolation resolves. `node` is the callee node."""

    def calls_variable(self, call: n.Call) -> bool:
        """Return whether a call refers to the existing variable of that name."""


class ScopeResolver:
    """Resolver of one body, in source order."""

    def __init__(self, around: NameEnvironment) -> None:
        self.around = around
        self.function = FunctionScope()
        self.scopes = Scopes(self.function)
        self.blocks: list[tuple[FunctionScope, dict[str, Var]]] = [(self.function, {})]
        self.loops: list[int] = []
        self.ground = self.blocks[0][1]  # where `x = e` creates handler-wide variables
        self.pending: list[tuple[n.Node, str, FunctionScope, dict[str, Var]]] = []
        self.assigned: set[str] = set()

    def resolve(self, params: Iterable[str], nodes: Sequence[n.Node]) -> Scopes:
        """Return the scopes of a body with these parameters. `nodes` is its tree, root first."""
        body = nodes[0]
        for name in params:
            self._declare(name, "param").writes += 1
        self.assigned = {
            node.name for node in nodes if isinstance(node, n.Assign) and node.op == "="
        }
        if isinstance(body, n.Block):
            for statement in body.statements:
                self._visit(statement)
        else:
            self._visit(body)
        for node, name, function, ground in self.pending:
            var = ground.get(name)
            if var is not None:
                self._read(node, self._capture(var, function), function)
        return self.scopes

    # --- Variables --------------------------------------------------------------------------------

    def _lookup(self, name: str) -> Var | None:
        for _, names in reversed(self.blocks):
            if name in names:
                return self._capture(names[name], self.function)
        return None

    def _capture(self, var: Var, function: FunctionScope) -> Var:
        """Return `var`, or the copy of it that an enclosing lambda uses."""
        inner: FunctionScope | None = function
        while inner is not None and inner is not var.function:
            if var in inner.copies:
                return inner.copies[var]
            inner = inner.parent
        return var

    def _declare(self, name: str, origin: str) -> Var:
        names = self.blocks[-1][1]
        found = names.get(name)
        if found is not None and origin != "param" and found.function is self.function:
            return found
        var = Var(name, origin, self.function, tuple(self.loops))
        self.function.variables.append(var)
        names[name] = var
        return var

    def _record_use(self, node: n.Node, var: Var) -> None:
        self.scopes.variables[id(node)] = var
        self.scopes.loops[id(node)] = tuple(self.loops)
        self.scopes.order[id(node)] = len(self.scopes.order)

    def _read(self, node: n.Node, var: Var, function: FunctionScope | None = None) -> None:
        self._record_use(node, var)
        var.reads += 1
        inner: FunctionScope | None = function or self.function
        while inner is not None and inner is not var.function:
            if var not in inner.captures:
                inner.captures.append(var)
            var.captured = True
            inner = inner.parent

    def _write(self, node: n.Node, var: Var) -> None:
        self._record_use(node, var)
        var.writes += 1

    def _assign(self, node: n.Assign) -> None:
        self._visit(node.value)
        var = self._lookup(node.name)
        if var is None and node.op != "=" and node.name not in self.assigned:
            return  # The name is never bound, so `x += 1` fails as reading `x` does.
        if var is None:
            var = Var(node.name, "assigned", self.function)
            self.function.variables.append(var)
            self._base_names()[node.name] = var
        elif var.function is not self.function:
            var = self._copy(var)
        self._write(node, var)
        if node.op != "=":
            var.reads += 1

    def _copy(self, outer: Var) -> Var:
        copy = Var(outer.name, "copy", self.function, tuple(self.loops), writes=1)
        self.function.copies[outer] = copy
        self.function.variables.append(copy)
        outer.reads += 1
        outer.captured = True
        return copy

    def _base_names(self) -> dict[str, Var]:
        return next(names for function, names in self.blocks if function is self.function)

    # --- Tree traversal ---------------------------------------------------------------------------

    def _visit(self, node: n.Node) -> None:
        visitor = _visitor_for(node)
        if visitor is not None:
            visitor(self, node)
        else:
            for child in children(node):
                self._visit(child)

    def _block(self, block: n.Block) -> None:
        self.blocks.append((self.function, {}))
        for statement in block.statements:
            self._visit(statement)
        self.blocks.pop()

    def _name(self, node: n.Name) -> None:
        self._use(node, node.name)

    def _use(self, node: n.Node, name: str) -> None:
        var = self._lookup(name)
        if var is not None:
            self._read(node, var)
        elif name in self.assigned:
            self.pending.append((node, name, self.function, self.ground))

    def _call(self, node: n.Call) -> None:
        """Resolve a callee to a variable only if no function has its name.

        `let max = …` therefore does not change the meaning of `max(a, b)`.
        """
        for argument in (*node.args, *node.audience):
            self._visit(argument)
        var = self._lookup(node.name)
        if var is not None and self.around.calls_variable(node):
            self._read(node, var)

    def _string(self, node: n.Str) -> None:
        for part in node.parts:
            if isinstance(part, n.Hole) and part.expr is not None:
                stranger = self._first_unresolved(part.expr, _binds(part.expr))
                if stranger is None:
                    self._visit(part.expr)
                else:
                    self.scopes.uninterpolated[id(part)] = stranger

    def _first_unresolved(self, node: n.Node, bound: frozenset[str]) -> n.Node | None:
        """Return the first node in an interpolation whose name is undefined.

        `bound` holds the names that the interpolation itself binds.
        """
        below: Iterable[n.Node] = children(node)
        if isinstance(node, n.Name):
            return None if self._is_known(node.name, bound) else node
        if isinstance(node, n.Call) and not self._is_callable(node, bound):
            return node
        if isinstance(node, n.Field | n.Method) and isinstance(node.target, n.Name):
            if not self._is_known(node.target.name, bound, before_dot=True):
                return node.target
            below = node.args if isinstance(node, n.Method) else ()
        found = (self._first_unresolved(child, bound) for child in below)
        return next((stranger for stranger in found if stranger is not None), None)

    def _is_known(self, name: str, bound: frozenset[str], before_dot: bool = False) -> bool:
        return self._is_local(name, bound) or self.around.resolves_name(name, before_dot)

    def _is_callable(self, call: n.Call, bound: frozenset[str]) -> bool:
        return self._is_local(call.name, bound) or self.around.resolves_call(call)

    def _is_local(self, name: str, bound: frozenset[str]) -> bool:
        return name in bound or name in self.assigned or self._lookup(name) is not None

    def _let(self, node: n.Let) -> None:
        self._visit(node.value)
        self._write(node, self._declare(node.name, "let"))

    def _if(self, node: n.If) -> None:
        self._visit(node.condition)
        self._visit(node.then)
        if node.otherwise is not None:
            self._visit(node.otherwise)

    def _for(self, node: n.For) -> None:
        self._visit(node.iterable)
        self.blocks.append((self.function, {}))
        self.loops.append(id(node))
        self._write(node, self._declare(node.name, "for"))
        self._block(node.body)
        self.loops.pop()
        self.blocks.pop()

    def _while(self, node: n.While) -> None:
        self.loops.append(id(node))
        self._visit(node.condition)
        self._block(node.body)
        self.loops.pop()

    def _each(self, node: n.Each) -> None:
        self._visit(node.iterable)
        self._lambda(node.step)
        if node.rest is not None:
            self._rest(node.rest)

    def _rest(self, node: n.Lambda) -> None:
        """Resolve the continuation of an `each`, a separate function over the handler's variables.

        The variables that it assigns are copied on entry, because a loop may read one before
        writing it.
        """
        outer, ground = self.function, self.ground
        self.function = self.scopes.functions[id(node)] = FunctionScope(parent=outer)
        self.ground = {}
        self.blocks.append((self.function, self.ground))
        self._write(node, self._declare(node.param, "lambda"))
        for inner in walk(node.body, lambda below: not isinstance(below, n.Lambda)):
            known = self._lookup(inner.name) if isinstance(inner, n.Assign) else None
            if known is not None and known.function is not self.function:
                self._copy(known)
        self._visit(node.body)
        self.blocks.pop()
        self.function, self.ground = outer, ground

    def _arm(self, node: n.Arm) -> None:
        self.blocks.append((self.function, {}))
        for pattern in node.patterns:
            self._visit(pattern)
        if node.guard is not None:
            self._visit(node.guard)
        self._visit(node.body)
        self.blocks.pop()

    def _binding(self, node: n.Binding) -> None:
        self._write(node, self._declare(node.name, "pattern"))

    def _prefix(self, node: n.PrefixPattern) -> None:
        self._write(node, self._declare(node.rest, "pattern"))

    def _lambda(self, node: n.Lambda) -> None:
        outer = self.function
        self.function = FunctionScope(parent=outer)
        self.scopes.functions[id(node)] = self.function
        self.blocks.append((self.function, {}))
        self._write(node, self._declare(node.param, "lambda"))
        self._visit(node.body)
        self.blocks.pop()
        self.function = outer


def _binds(node: n.Node) -> frozenset[str]:
    """Return the names that an expression binds internally."""
    inner = (below for below in walk(node) if not isinstance(below, n.Assign))
    return frozenset(*bound_names(below) for below in inner)


@cached_by_class
def _visitor_for(node: n.Node) -> Callable[..., None] | None:
    """Return the visitor of a node, or None if only its children can use or declare variables."""
    if not isinstance(node, n.Code | n.Pattern | n.Arm):
        return None
    match node:
        case n.Block():
            return ScopeResolver._block
        case n.Name():
            return ScopeResolver._name
        case n.Call():
            return ScopeResolver._call
        case n.Str():
            return ScopeResolver._string
        case n.Let():
            return ScopeResolver._let
        case n.Assign():
            return ScopeResolver._assign
        case n.If():
            return ScopeResolver._if
        case n.For():
            return ScopeResolver._for
        case n.While():
            return ScopeResolver._while
        case n.Each():
            return ScopeResolver._each
        case n.Arm():
            return ScopeResolver._arm
        case n.Binding():
            return ScopeResolver._binding
        case n.PrefixPattern():
            return ScopeResolver._prefix
        case n.Lambda():
            return ScopeResolver._lambda
        case n.Int() | n.Float() | n.Duration() | n.Percent() | n.Bool() | n.Unit() | n.ListLit():
            return None
        case n.Field() | n.Method() | n.Record() | n.Binary() | n.Unary() | n.Not() | n.Match():
            return None
        case n.Try() | n.Propagate() | n.PythonCall() | n.ForRows() | n.ExprStmt() | n.Emit():
            return None
        case n.Return() | n.Break() | n.Continue() | n.Ensure() | n.Require() | n.Later():
            return None
        case n.Wildcard() | n.LiteralPattern() | n.RangePattern() | n.Pipe():
            return None
        case n.MapPattern() | n.ListPattern() | n.VariantPattern():
            return None
        case _:
            assert_never(node)
