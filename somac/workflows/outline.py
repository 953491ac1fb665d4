"""Finds what precedes and follows each step of a workflow, and which variables it must store.

    for x in xs { step a: f(x)  g(x) }  h()

becomes a loop that keeps its remaining items,

    let _remaining_x = xs
    for x in _remaining_x { _remaining_x = <all but the first>  step a: f(x)  g(x) }  h()

and the `rest` of step `a` is `g(x)`, that loop again, and `h()`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple
from zlib import crc32

from somart.core.model.workflow_spec import DONE, UNDO_FLAG

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, rewrite, walk
from ..frontend.source import Span
from ..typecheck import model as t
from . import syntax as s
from .control_flow import (
    Boundary,
    Code,
    free_names,
    has_boundary,
    head_of,
    leaves,
    steps_in,
    stored_name,
    with_explicit_ends,
)
from .errors import MISPLACED, UNSTORABLE, InvalidWorkflow
from .stored_variables import StoredVariables, Variable

Scope = Mapping[str, Variable]
Variables = dict[str, n.TypeRef]


class Context(NamedTuple):
    """What holds at a statement. `passed` are the steps that may precede it."""

    scope: Scope
    passed: frozenset[str] = frozenset()
    captured: frozenset[str] = frozenset()  # the variables of the `undo` blocks passed
    in_undo: bool = False
    branch: str = ""  # see `StepSpec`

    @property
    def is_conditional(self) -> bool:
        return bool(self.branch)


Branches = Sequence[tuple[n.Node | None, Scope]]
"""The blocks of a statement, each with the variables that it adds."""


class _Rest(NamedTuple):
    """The statements that follow, up to the end of the body of `loop` if there is one."""

    code: Code = ()
    loop: n.For | n.While | None = None
    outer: _Rest | None = None


@dataclass(eq=False)
class Point:
    """A boundary. `rest` is all that follows it, and `undos` are the blocks above it.

    `name` is the stored name of a step. An `undo` is named after its first step.
    """

    node: Boundary
    name: str
    context: Context
    rest: Code
    undos: tuple[Point, ...]
    carried: Scope  # the variables of those `undos` that are in branches
    otherwise: Code = ()  # the `else` of a step, and all that follows it

    @property
    def flag(self) -> str:
        """The variable that is true once a run has passed this `undo` in a branch."""
        return UNDO_FLAG + self.name

    @property
    def flag_variable(self) -> Variable:
        return Variable(self.flag, self.node, s.BOOL, t.BOOL)

    @property
    def scope(self) -> Scope:
        return {**self.carried, **self.context.scope}

    @property
    def span(self) -> Span:
        return head_of(self.node)


def _ending(block: n.Block, state: str | None) -> Code:
    brace = Span(block.span.source, block.span.end - 1, block.span.end)
    return (*block.statements, n.End(state, span=brace))


class Outline:
    """The `points` of a workflow, by their positions in the source. Raises InvalidWorkflow."""

    def __init__(self, flow: n.Workflow, stored: StoredVariables, placer: s.Placer) -> None:
        self._flow, self._stored, self._placer = flow, stored, placer
        self._added: dict[tuple[Span, str], Variable] = {}
        self._carried: dict[str, Variable] = {}
        self._last_step = "start"
        self.points: dict[Span, Point] = {}
        self.undos: list[Point] = []
        self.code = _ending(rewrite(with_explicit_ends(flow), self._normalized), DONE)
        self.params = {param.name: stored.declared_by(param, param.name) for param in flow.params}
        self._block(self.code, Context(self.params), _Rest(), frozenset())

    def _needed(self, point: Point, code: Code) -> Scope:
        """Return the variables that `code` at a point needs, or that an abort there would.

        Parameters are always included, so that a later version can begin to use one.
        """
        names = free_names(code) | self.params.keys()
        for undo in self.undos:
            if undo in point.undos or undo.context.is_conditional:
                names |= free_names([undo.node]) | {undo.flag}
        names.remove(self._flow.params[0].name)
        return {name: variable for name, variable in point.scope.items() if name in names}

    def variables(self, point: Point, code: Code = ()) -> Variables:
        """Return the stored types of the variables that `code` at a point, or an abort, needs."""
        needed = self._needed(point, code)
        later = (n.Block(code), *(undo.node for undo in point.undos))
        for variable in needed.values():
            self._stored.check_storable(variable, point.node, later)
        return {name: self._stored.type_at(x, point.node) for name, x in needed.items()}

    def bound_by(self, step: n.Step) -> Scope:
        """Return the variable for a step's result, if it has one."""
        return self._bound([step.result] if step.result else [])

    def _bound(self, patterns: Iterable[n.Node]) -> Scope:
        nodes = (*walk(pattern) for pattern in patterns)
        return {name: self._stored.declared_by(x, name) for x in nodes for name in bound_names(x)}

    def declared_by(self, node: n.Let | n.For) -> Scope:
        """Return the variable of a `let` or a `for` in the normalized code."""
        variable = self._added.get((node.span, node.name))
        return {node.name: variable or self._stored.declared_by(node, node.name)}

    def _normalized(self, node: n.Node) -> n.Node:
        """End each `undo` with an abort, and let a `for` keep its remaining items."""
        match node:
            case n.Undo(body):
                return replace(node, body=replace(body, statements=_ending(body, None)))
            case n.For() if steps_in(node.body):
                return self._resumable(node)
            case n.Block():
                return s.flattened(node)
        return node

    def _resumable(self, loop: n.For) -> s.Statements:
        left, span = f"_remaining_{loop.name.replace(' ', '_')}", head_of(loop)
        self._added[span, left] = self._stored.items_of(loop, left)
        self._added[span, loop.name] = self._stored.declared_by(loop, loop.name)
        others = n.ListPattern((n.Wildcard(),), n.Binding("_others"))
        arms = n.Arm((others,), None, n.Name("_others")), n.Arm((n.Wildcard(),), None, n.Name(left))
        advance = n.Assign(left, "=", n.Match(n.Name(left), arms))
        resumable = n.For(loop.name, n.Name(left), s.block([advance, *loop.body.statements]))
        return self._placer.statements([s.let(left, loop.iterable), resumable], span)

    def _block(self, code: Code, context: Context, rest: _Rest, outer: frozenset[str]) -> Context:
        for at, statement in enumerate(code):
            following = rest._replace(code=(*code[at + 1 :], *rest.code))
            if has_boundary(statement):
                context = self._statement(statement, context, following)
            match statement:
                case n.Let():
                    context = self._declare(self.declared_by(statement), statement, context, outer)
                case n.Step():
                    context = self._declare(self.bound_by(statement), statement, context, outer)
        return context

    def _declare(self, new: Scope, node: n.Node, context: Context, outer: Iterable[str]) -> Context:
        taken = {*outer, *context.captured, self._flow.params[0].name}
        for name in (name for name in new if name in taken and name != "_" and " " not in name):
            message = f"'{name}' hides a variable that the workflow may still need"
            raise InvalidWorkflow(UNSTORABLE, message, node, "choose another name")
        return context._replace(scope={**context.scope, **new})

    def _statement(self, node: n.Node, context: Context, rest: _Rest) -> Context:
        branches: Branches = []
        match node:
            case n.End():
                self._point(node, "", context, _Rest())
            case n.Undo():
                return self._undo(node, context, rest)
            case n.Step():
                self._last_step = self._point(node, stored_name(node), context, rest).name
                context = context._replace(passed=context.passed | {self._last_step})
                result = {} if leaves(node.otherwise) else self.bound_by(node)
                error = self._bound([node.error] if node.error else [])
                branches = [(node.otherwise, {**result, **error})]
            case n.If(_, then, otherwise):
                branches = [(then, {}), (otherwise, {})]
            case n.While(_, body):
                branches, rest = [(body, {})], _Rest((), node, rest)
            case n.For(_, _, body):
                branches, rest = [(body, self.declared_by(node))], _Rest((), node, rest)
            case n.ExprStmt(n.Match(_, arms)):
                branches = [(arm.body, self._bound(arm.patterns[:1])) for arm in arms]
        return self._joined(node, branches, context, rest)

    def _joined(self, node: n.Node, branches: Branches, context: Context, rest: _Rest) -> Context:
        """Visit the branches of a statement, and return what holds after it."""
        before = context
        for number, (branch, new) in enumerate(branches):
            if branch is not None and has_boundary(branch):
                code = branch.statements if isinstance(branch, n.Block) else (branch,)
                header = "".join(node.span.text.partition("{")[0].split())
                path = f"{before.branch}{crc32(header.encode(), number):x}/"
                inner = self._declare(new, node, before._replace(branch=path), before.scope)
                end = self._block(code, inner, rest, frozenset(context.scope))
                if not isinstance(code[-1], n.End):
                    context = context._replace(
                        passed=context.passed | end.passed, captured=context.captured | end.captured
                    )
        return context

    def _undo(self, node: n.Undo, context: Context, rest: _Rest) -> Context:
        if rest.loop or context.in_undo:
            message = f"`undo` cannot be in {'a loop' if rest.loop else 'another `undo`'}"
            fix = "put it above, and collect what it must undo in a variable"
            raise InvalidWorkflow(MISPLACED, message, node, fix)
        last = self._last_step
        name = next(map(stored_name, steps_in(node)), f"after_{last}")
        while any(undo.name == name for undo in self.undos):
            name += "_next"
        point = self._point(node, name, context, rest)
        inner = Context(context.scope, captured=context.captured, in_undo=True)
        self._block(node.body.statements, inner, _Rest(), frozenset(context.scope))
        self._last_step = last
        self.undos.append(point)
        used = sorted(free_names([node]) & context.scope.keys())
        if context.is_conditional:
            for variable in (*(context.scope[name] for name in used), point.flag_variable):
                self._carried[variable.name] = variable._replace(may_lack=True)
        return context._replace(captured=context.captured.union(used))

    def _point(self, node: Boundary, name: str, context: Context, rest: _Rest) -> Point:
        point = Point(node, name, context, self._continued(rest), (*self.undos,), {**self._carried})
        if isinstance(node, n.Step) and node.otherwise:
            code = (*node.otherwise.statements, *rest.code)
            point.otherwise = self._continued(rest._replace(code=code))
        self.points[node.span] = point
        return point

    def _continued(self, rest: _Rest) -> Code:
        """Return the code that finishes the current iterations, their loops and the workflow."""
        if rest.loop is None or rest.outer is None:
            return rest.code
        span = head_of(rest.loop)
        goes_on, body = f"_goes_on_{span.line}_{span.column}", n.Block(rest.code)
        own = walk(body, lambda node: not isinstance(node, n.For | n.While))
        jumps = {node.span for node in own if isinstance(node, n.Break | n.Continue)}

        def noting(node: n.Node) -> n.Node:
            if isinstance(node, n.Break) and node.span in jumps:
                return self._placer.statements(
                    [n.Assign(goes_on, "=", n.Bool(False)), n.Break()], span
                )
            return s.flattened(node) if isinstance(node, n.Block) else node

        code: Code = (*rest.code, rest.loop)
        if jumps:
            once = n.For("_", n.ListLit((n.Int(0),)), s.block(rewrite(body, noting).statements))
            self._added[span, goes_on] = Variable(goes_on, rest.loop, s.BOOL, t.BOOL)
            lines: s.Lines = [s.let(goes_on, n.Bool(True)), once, s.when(goes_on, [rest.loop])]
            code = self._placer.statements(lines, span).items
        return self._continued(rest.outer._replace(code=(*code, *rest.outer.code)))
