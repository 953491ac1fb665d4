"""What a body does with a result that may be an error: it examines, returns or loses it.

Only the uses that are listed here keep an error. Any other use counts as losing it.
"""

from collections.abc import Iterator
from enum import Enum, auto

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import Effect
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...resolve.code.effects import combined
from ...resolve.code.name_resolution import LocalCall
from ...resolve.code.scopes import Var
from ..context import CheckContext

_ERROR_FIELDS = ("error", "status", "reason", "message", "field")


class _Carrier(Enum):
    """An expression is a result, a List of results, or a lambda that returns one."""

    VALUE = auto()
    LIST = auto()
    LAMBDA = auto()


def called_handler(context: CheckContext, body: Body, node: n.Node) -> Body | None:
    """Return the handler whose result `node` is, by a call or a `delegate` with literal names."""
    callee = context.resolution.callee(body, node)
    match node:
        case n.Call("delegate", args) if not callee and all(map(literal_string, args[:2])):
            return next(iter(context.resolution.delegates(body.cell, args)), None)
    return callee


class ResultUses:
    """Follows the values of one body to their uses."""

    def __init__(self, context: CheckContext, body: Body) -> None:
        self._context, self._body = context, body
        self._nodes = context.resolution.nodes(body)
        self._scopes = context.resolution.scopes(body)
        self._parents = context.parents(body)

    def enclosing_lambda(self, node: n.Node) -> n.Lambda | None:
        """Return the lambda that a `return` at `node` leaves, or None if it leaves the body."""
        while parent := self._parents.get(id(node)):
            if isinstance(node, n.Lambda) and not isinstance(parent, n.Each):
                return node
            node = parent
        return None

    def _use(self, value: n.Node) -> tuple[n.Node, n.Node | None]:
        """Return the outermost node that evaluates to `value`, and its parent.

        The result of the body has no parent, and that of a lambda has the lambda.
        """
        while True:
            parent = self._parents.get(id(value))
            match parent:
                case n.Return():
                    return value, self.enclosing_lambda(parent)
                case n.Propagate() if not self._context.types.raises(parent):
                    return value, self.enclosing_lambda(parent) or parent
                case n.Try() if isinstance(outer := self._parents.get(id(parent)), n.Propagate):
                    value = outer
                case n.Node() if self._evaluates_to(parent, value):
                    value = parent
                case _:
                    return value, parent

    def _evaluates_to(self, parent: n.Node, child: n.Node) -> bool:
        match parent:
            case n.Block((*_, last)) | n.ExprStmt(last) | n.Arm(body=last) | n.Each(rest=last):
                return child is last
            case n.If(tested) | n.Match(tested):
                return child is not tested
            case n.Lambda():
                return isinstance(self._parents.get(id(parent)), n.Each)
        return isinstance(parent, n.Binary) and parent.op == "??"

    # --- Returned ---------------------------------------------------------------------------------

    def is_returned(self, value: n.Node) -> bool:
        """Return whether `value` always becomes the body's result, with no change in between.

        After a change, the runtime takes the failure for handled (see `unless_failed`).
        """
        _, user = self._use(value)
        if not isinstance(user, n.Let | n.Assign):
            return user is None
        var = self._scopes.var(user)
        for statement in self._following(user):
            read = statement.value if isinstance(statement, n.ExprStmt | n.Return | n.Let) else None
            if isinstance(read, n.Name) and self._scopes.var(read) is var:
                return self.is_returned(read)
            if self._may_lose(statement, var):
                break
        return False

    def _following(self, node: n.Node) -> Iterator[n.Node]:
        """Yield the statements that run after `node`, up to the end of its loop or lambda."""
        while isinstance(parent := self._parents.get(id(node)), n.Block | n.If | n.ExprStmt):
            if isinstance(parent, n.Block):
                position = list(map(id, parent.statements)).index(id(node))
                yield from parent.statements[position + 1 :]
            node = parent

    def _may_lose(self, statement: n.Node, var: Var | None) -> bool:
        """Return whether a statement may change data, assign to `var` or return something else."""
        nodes = list(walk(statement))
        for node in nodes:
            is_assigned = isinstance(node, n.Assign) and self._scopes.var(node) is var
            if is_assigned or isinstance(node, n.Return | n.Break | n.Continue):
                return True
        return bool(combined(self._context.effects.within(self._body, nodes)) & Effect.CHANGES)

    # --- Examined ---------------------------------------------------------------------------------

    def is_examined(self, value: n.Node) -> bool:
        """Return whether some code tests `value` for an error, or discards it on purpose."""
        for uses, node, carrier in self._flows(value):
            node, user = uses._use(node)
            if isinstance(user, n.Let) and user.name.startswith("_"):
                return True
            if carrier is _Carrier.VALUE and _tests_for_error(user, node):
                return True
        return False

    def is_handled(self, mark: n.Propagate) -> bool:
        """Return whether the error with which a `?` leaves a lambda is examined or returned."""
        var = self._scopes.var(mark.value) if isinstance(mark.value, n.Name) else None
        if any(self.is_examined(read) for read in (mark.value, *self._names(var))):
            return True
        return any(
            carrier is _Carrier.VALUE and uses is self and self.is_returned(node)
            for uses, node, carrier in self._flows(mark.value)
        )

    def _flows(self, value: n.Node) -> Iterator[_Flow]:
        """Yield `value`, and each expression that it is handed on to."""
        pending, seen = [(self, value, _Carrier.VALUE)], set()
        while pending:
            uses, node, carrier = pending.pop()
            if (id(node), carrier) not in seen:
                seen.add((id(node), carrier))
                yield uses, node, carrier
                node, user = uses._use(node)
                pending += uses._copies(user, node, carrier)

    def _copies(self, user: n.Node | None, value: n.Node, carrier: _Carrier) -> Iterator[_Flow]:
        """Yield the expressions that `user` hands `value` on to."""
        resolution, is_list = self._context.resolution, carrier is _Carrier.LIST
        match user:
            case n.Let() | n.Assign():
                yield from self._reads(self._scopes.var(user), carrier)
            case n.Call(args=args) if callee := called_handler(self._context, self._body, user):
                args = args if resolution.callee(self._body, user) else args[2:]
                uses = ResultUses(self._context, callee)
                names = [
                    name for name, arg in zip(callee.params, args, strict=False) if arg is value
                ]
                for var in uses._scopes.function.variables:
                    if var.origin == "param" and var.name in names:
                        yield from uses._reads(var, carrier)
            case n.For(iterable=items) if is_list and items is value:
                yield from self._reads(self._scopes.var(user), _Carrier.VALUE)
            case n.Method(items, n.INDEX) if is_list and items is value:
                yield self, user, _Carrier.VALUE
            case n.Call(name, (items, *others)) if is_list and items is value:
                for function in (other for other in others if isinstance(other, n.Lambda)):
                    for var in self._scopes.functions[id(function)].variables[:1]:
                        yield from self._reads(var, _Carrier.VALUE)
                types = self._context.types
                if name != "map" and types.of(user).kind == "List":
                    yield self, user, _Carrier.LIST
                elif name != "map" and types.may_be_error(user):
                    yield self, user, _Carrier.VALUE
            case n.ListLit() | n.Call("push") if carrier is _Carrier.VALUE:
                yield self, user, _Carrier.LIST
            case n.Lambda() if carrier is _Carrier.VALUE:
                yield self, user, _Carrier.LAMBDA
            case n.Call("map") if carrier is _Carrier.LAMBDA:
                yield self, user, _Carrier.LIST

    def _names(self, var: Var | None) -> list[n.Node]:
        names = (node for node in self._nodes if isinstance(node, n.Name))
        return [name for name in names if var and self._scopes.var(name) is var]

    def _reads(self, var: Var | None, carrier: _Carrier) -> Iterator[_Flow]:
        yield from ((self, name, carrier) for name in self._names(var))
        if carrier is not _Carrier.LAMBDA:
            return
        for call in calls(self._nodes):
            target = self._context.resolution.call(self._body, call)
            if isinstance(target, LocalCall) and target.var is var:
                yield self, call, _Carrier.VALUE


_Flow = tuple[ResultUses, n.Node, _Carrier]
"""An expression of a body, and how it carries the result."""


def _tests_for_error(user: n.Node | None, value: n.Node) -> bool:
    match user:
        case n.Field(_, name):
            return name in _ERROR_FIELDS
        case n.Method(target, _, (key, *_)) | n.Call(_, (target, key)):
            return target is value and literal_string(key) == "error"
        case n.Match(_, arms):
            patterns = (*arm.patterns for arm in arms)
            return not user.sugar or any(isinstance(pattern, n.MapPattern) for pattern in patterns)
    return isinstance(user, n.Propagate)
