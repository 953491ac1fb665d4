"""Where the values of a body go, and whether memory can change before they get there."""

from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import Effect
from ..frontend.program import tracked
from ..resolve.access.tenant_scopes import scope_calls
from ..resolve.code.bodies import Body
from ..resolve.code.scopes import Var
from .code import Code

Write = n.Let | n.Assign


@tracked
def data_flow(code: Code, body: Body) -> DataFlow:
    return DataFlow(code, body)


@tracked
def _changes(code: Code, body: Body) -> list[int]:
    """Return the positions among a body's `nodes` at which the result of a query may change."""
    harmless = Effect.REPEATABLE | Effect.RANDOM | Effect.NEXT_ID | Effect.PRINT
    scopes = set(map(id, scope_calls(code.program, body)))
    return [
        at
        for at, node in enumerate(data_flow(code, body).nodes)
        if id(node) in scopes or code.effects_at(body, node) not in harmless
    ]


class DataFlow:
    """The structure of one body. `nodes` are in the order in which their evaluation ends."""

    def __init__(self, code: Code, body: Body) -> None:
        self._code, self._body = code, body
        self.scopes = code.resolution.scopes(body)
        self._parents: dict[int, n.Node] = {}
        self.nodes: list[n.Node] = []
        pending = [body.root]
        while pending:
            self.nodes.append(node := pending.pop())
            if self.scopes.runs(node):
                for child in children(node):
                    self._parents[id(child)] = node
                    pending.append(child)
        self.nodes.reverse()
        self._position = {id(node): at for at, node in enumerate(self.nodes)}
        self.uses: defaultdict[Var, list[n.Node]] = defaultdict(list)
        self.writes: defaultdict[Var, list[Write]] = defaultdict(list)
        for node in self.nodes:
            if (var := self.scopes.var(node)) is None:
                continue
            if isinstance(node, n.Let | n.Assign):
                self.writes[var].append(node)
            else:
                self.uses[var].append(node)

    def parent(self, node: n.Node) -> n.Node | None:
        return self._parents.get(id(node))

    def ancestors(self, node: n.Node) -> Iterator[n.Node]:
        while id(node) in self._parents:
            yield (node := self._parents[id(node)])

    def owner(self, node: n.Node) -> n.Node | None:
        """Return the `if`, `match`, lambda, loop or body whose value `node` may become."""
        parent = self.parent(node)
        match parent:
            case n.Return():
                lambdas = (one for one in self.ancestors(node) if isinstance(one, n.Lambda))
                return next(lambdas, self._body.root)
            case n.Block(statements) if statements[-1] is node:
                return parent if parent is self._body.root else self.owner(parent)
            case n.If(test, is_operand=False) | n.Arm(guard=test) if test is not node:
                is_pattern = isinstance(node, n.Pattern)
                return None if is_pattern else self.owner(parent)
            case n.ExprStmt():
                return self.owner(parent)
            case n.If(test) | n.Match(test) | n.For(iterable=test) if test is not node:
                return parent
        return parent if isinstance(parent, n.Lambda) else None

    @cached_property
    def results(self) -> defaultdict[int, list[n.Node]]:
        """The expressions by the id of their `owner`."""
        found: defaultdict[int, list[n.Node]] = defaultdict(list)
        for node in self.nodes:
            if isinstance(node, n.Expr) and (not isinstance(node, n.If) or node.is_operand):
                found[id(self.owner(node))].append(node)
        return found

    # --- variables --------------------------------------------------------------------------------

    def enclosing(self, var: Var, use: n.Node) -> list[n.Node]:
        """Return the loops, lambdas, branches and `try` around a use but not the declaration."""
        start = self._body.root if var.origin == "param" else self.writes[var][0]
        outside = {id(start), *map(id, self.ancestors(start))}
        found, inner = list[n.Node](), use
        for node in self.ancestors(use):
            if id(node) in outside:
                break
            if isinstance(node, n.Lambda | n.While | n.Try) or (
                isinstance(node, n.For | n.If | n.Match) and inner is not children(node)[0]
            ):
                found.append(node)
            inner = node
        return found

    def repeaters(self, var: Var, use: n.Node) -> list[n.Node]:
        """Return the loops and lambdas that evaluate a use several times for one declaration."""
        return [x for x in self.enclosing(var, use) if isinstance(x, n.For | n.While | n.Lambda)]

    def is_undisturbed(self, var: Var, use: n.Node) -> bool:
        """Return whether a query gives the same result or error at a use as at the declaration."""
        start = -1 if var.origin == "param" else self._position[id(self.writes[var][0])]
        end = self._position[id([use, *self.repeaters(var, use)][-1])]
        is_caught = any(isinstance(one, n.Try) for one in self.enclosing(var, use))
        changes = _changes(self._code, self._body)
        return not is_caught and not any(start < at < end for at in changes)

    def reaching(self, var: Var, use: n.Node) -> list[Write | None]:
        """Return the writes whose value a use may see. None is the argument of a parameter."""
        found: list[Write | None] = []
        for block in self.ancestors(use):
            if not isinstance(block, n.Block):
                continue
            for statement in reversed(block.statements):
                is_earlier = self._position[id(statement)] < self._position[id(use)]
                if is_earlier and self._assigns(var, statement, found):
                    return found
        return [*found, None]

    def _assigns(self, var: Var, node: n.Node | None, found: list[Write | None]) -> bool:
        """Add the writes that may be the last in `node`, and return whether one is certain."""
        if isinstance(node, n.Let | n.Assign) and self.scopes.var(node) is var:
            found.append(node)
            return True
        if isinstance(node, n.Block):
            return any(self._assigns(var, one, found) for one in reversed(node.statements))
        if isinstance(node, n.If):
            return self._assigns(var, node.then, found) & self._assigns(var, node.otherwise, found)
        inside = set(map(id, walk(node))) if node is not None and var.writes > 1 else set()
        found += (one for one in self.writes[var] if id(one) in inside)
        return False
