"""What a body does with a result that may be an error: it examines, returns or loses it.

Only the uses that are listed here keep an error. Any other use counts as losing it.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.builtins import Effect
from ...resolve.bodies import Body
from ...resolve.call_syntax import literal_string
from ...resolve.effects import combined
from ...resolve.scopes import Var
from ..context import CheckContext

_ERROR_FIELDS = ("error", "status", "reason")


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
        self._parents = {id(child): node for node in self._nodes for child in children(node)}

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
        pending, seen = [(self, value, False)], set()
        while pending:
            uses, node, is_list = pending.pop()
            if (id(node), is_list) in seen:
                continue
            seen.add((id(node), is_list))
            node, user = uses._use(node)
            if isinstance(user, n.Let) and user.name.startswith("_"):
                return True
            if not is_list and _tests_for_error(user, node):
                return True
            pending += uses._copies(user, node, is_list)
        return False

    def _copies(self, user: n.Node | None, value: n.Node, is_list: bool) -> Iterator[_Flow]:
        """Yield the expressions that `user` hands `value` on to."""
        resolution = self._context.resolution
        match user:
            case n.Let() | n.Assign():
                yield from self._reads(self._scopes.var(user), is_list)
            case n.Call(args=args) if callee := called_handler(self._context, self._body, user):
                args = args if resolution.callee(self._body, user) else args[2:]
                uses = ResultUses(self._context, callee)
                names = [
                    name for name, arg in zip(callee.params, args, strict=False) if arg is value
                ]
                for var in uses._scopes.function.variables:
                    if var.origin == "param" and var.name in names:
                        yield from uses._reads(var, is_list)
            case n.For(iterable=items) if is_list and items is value:
                yield from self._reads(self._scopes.var(user), False)
            case n.Method(items, n.INDEX) if is_list and items is value:
                yield self, user, False
            case n.Call(name, (items, *others)) if is_list and items is value:
                for function in (other for other in others if isinstance(other, n.Lambda)):
                    for var in self._scopes.functions[id(function)].variables[:1]:
                        yield from self._reads(var, False)
                if name != "map":
                    yield self, user, self._context.types.of(user).kind == "List"
            case n.ListLit() | n.Call("push") if not is_list:
                yield self, user, True
            case n.Lambda() if isinstance(call := self._parents.get(id(user)), n.Call):
                if call.name == "map" and not is_list:
                    yield self, call, True

    def _reads(self, var: Var | None, is_list: bool) -> Iterator[_Flow]:
        names = (node for node in self._nodes if isinstance(node, n.Name))
        return ((self, name, is_list) for name in names if var and self._scopes.var(name) is var)


_Flow = tuple[ResultUses, n.Node, bool]
"""An expression of a body, and whether it is a List of the results instead of one of them."""


def _tests_for_error(user: n.Node | None, value: n.Node) -> bool:
    match user:
        case n.Field(_, name):
            return name in _ERROR_FIELDS
        case n.Method(target, _, (key, *_)) | n.Call(_, (target, key)):
            return target is value and literal_string(key) == "error"
        case n.Match(_, arms):
            patterns = (pattern for arm in arms for pattern in arm.patterns)
            return not user.sugar or any(isinstance(pattern, n.MapPattern) for pattern in patterns)
    return isinstance(user, n.Propagate)
