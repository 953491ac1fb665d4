"""The typing rules for the steps and `undo` blocks of a workflow that is read sequentially.

A variable keeps its type across a step. What is known about slots does not survive it, because
other transactions run meanwhile. An `undo` runs later, with the values that variables have then.
"""

from collections.abc import Hashable
from typing import cast

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import builtin_named
from ...resolve.code.jobs import is_outside
from ...resolve.code.scopes import Var
from .. import model as t
from ..context import BodyContext
from ..flow import Changes
from ..model import Type
from ..narrowing import always_fails


class Suspension(n.Node):
    """A step, which evaluates `work` and then stores the run. Its value is the step's result.

    `work` ends with the step's call, which for an `all` is inside a `for`.
    """

    work: n.Block
    may_lack_result: bool = False

    def as_expression(self) -> n.Expr:
        """Only the sequential reading has this node, so it is no member of `Expr`."""
        return cast(n.Expr, self)

    @property
    def is_fan_out(self) -> bool:
        return any(isinstance(statement, n.For) for statement in self.work.statements)

    @property
    def call(self) -> n.Call | None:
        match self.work.statements[-1:]:
            case [n.ExprStmt(n.Call() as call)]:
                return call
            case [n.For(body=n.Block((*_, n.ExprStmt(n.Call() as call))))]:
                return call
        return None


class Suspensions:
    """The steps and `undo` blocks of one body."""

    def __init__(self, context: BodyContext) -> None:
        self._context, self._flow = context, context.flow
        self._undos: list[tuple[n.Undo, Changes]] = []

    def step(self, node: Suspension) -> Type:
        """Type a step, and return the type of its result."""
        self._context.infer(node.work)
        self._flow.reachable = True  # a call that always fails leads to the `else` or an `undo`
        self._suspend(node)
        self.note_abort()
        result = self._result(node.call) if node.call else t.ANY
        if not result.is_outcome:  # a failure would have failed the step
            result = self._as_stored(result)
        result = t.list_of(result) if node.is_fan_out else result
        return result.optional() if node.may_lack_result and not result.dynamic else result

    def _result(self, call: n.Call) -> Type:
        context = self._context
        callee, result = context.resolution.callee(context.body, call), context.type(call)
        if callee is None or callee.handler is None:
            return t.ANY
        if callee.handler.returns and not callee.handler.type_params:
            return context.declarations.result(callee)
        if is_outside(callee):
            result = result.only(lambda option: not always_fails(option))
        return t.ANY if result.dynamic else result

    def defer(self, node: n.Undo) -> Type:
        """Remember an `undo`, which is typed once all that may precede an abort is known."""
        self.note_abort()
        self._undos.append((node, self._flow.snapshot()))
        return t.UNIT

    def note_abort(self) -> None:
        """Let the `undo` blocks above run with the current types of the variables."""
        if not self._flow.reachable:
            return
        for _, known in self._undos:
            for var, kind in known.items():
                if isinstance(var, Var) and var.writes > 1 and kind is not None:
                    known[var] = t.join(kind, self._flow.get(var) or kind)

    def check_undos(self) -> None:
        """Type the `undo` blocks newest first, as each may assign what an older one reads."""
        while self._undos:
            self.note_abort()
            node, known = self._undos.pop()
            self._flow.restore(known)
            self._suspend(node)
            self._context.infer(node.body)

    def _suspend(self, node: n.Node) -> None:
        variables = self._context.facts.variables[id(node)] = {}
        for key, known in self._flow.snapshot().items():
            if known is None:
                continue
            if isinstance(key, Var):
                variables[key] = self._as_stored(known)
                self._flow.set(key, variables[key])
            elif self._may_change(key):
                self._flow.set(key, None)

    def loop_item(self, loop: n.For, item: Type) -> Type:
        """Return the type of a loop's variable, which may come from storage after a step."""
        has_step = any(isinstance(node, Suspension) for node in walk(loop.body))
        return self._as_stored(item) if has_step else item

    def _may_change(self, path: Hashable) -> bool:
        """Return whether the `Narrowing.path` of a fact depends on more than variables."""
        match path:
            case (str(), int()):  # a name that is no variable
                return True
            case (n.Call, (str(name),), *_) if not self._is_pure_builtin(name):
                return True
            case (type(), _, *parts) | (str(), *parts):
                return any(map(self._may_change, parts))
        return False

    def _is_pure_builtin(self, name: str) -> bool:
        is_handler = name in self._context.resolution.program.handlers
        builtin = builtin_named(name)
        return builtin is not None and not builtin.effects and not is_handler

    def _as_stored(self, kind: Type) -> Type:
        """Return the type of a loaded value, which is no longer known to be a key of a slot."""
        inner = self._as_stored
        return kind._replace(
            item=kind.item and inner(kind.item),
            fields=kind.fields and {name: inner(field) for name, field in kind.fields.items()},
            members=tuple(map(inner, kind.members)),
            parts=tuple(map(inner, kind.parts)),
            key_of=None if self._may_change(kind.key_of) else kind.key_of,
            stored=kind.caught or kind.kind == "Lambda",
        )


def has_lambda(kind: Type) -> bool:
    """Return whether a value of this type may be or contain a lambda."""
    parts = filter(None, (kind.item, *kind.members, *kind.parts, *(kind.fields or {}).values()))
    return kind.kind == "Lambda" or any(map(has_lambda, parts))
