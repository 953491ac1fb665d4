"""Finds what precedes and follows each step of a workflow, and which variables it must store."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple
from zlib import crc32

from somart.core.model.workflow_spec import ALL, DONE, UNDO_FLAG

from .. import nodes as n
from ..ast_walk import bound_names, children, rewrite, walk
from ..source import Span
from .template import Statements, Template, flattened
from .variable_types import (
    ANY,
    BOOL,
    MAP,
    Declarations,
    Scope,
    item_of,
    list_of,
    optional,
    plain,
    present_names,
)

Boundary = n.Step | n.Undo | n.End
Code = tuple[Any, ...]
"""Statements, among which may be boundaries."""
Variables = dict[str, n.TypeRef]

MISPLACED, UNSTORABLE, UNWATCHED = "E265", "E266", "E267"


class InvalidWorkflow(Exception):
    """The arguments are a diagnostic's code, its message, the node that it is about, and a fix."""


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


Branches = Sequence[tuple[n.Node | None, Context, Scope]]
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
    def span(self) -> Span:
        return head_of(self.node)


def head_of(node: n.Node) -> Span:
    """Return the position of a construct's keyword and name, where its generated code is."""
    words = re.match(r"\w*(?:[ \t]+\w+)?", node.span.text)
    assert words is not None
    return Span(node.span.source, node.span.start, node.span.start + max(words.end(), 1))


def stored_name(node: n.Step | n.Handler | n.Cell) -> str:
    return node.was.name.rpartition(".")[2] if node.was else node.name


def steps_in(node: n.Node) -> list[n.Step]:
    return [inner for inner in walk(node) if isinstance(inner, n.Step)]


def has_boundary(node: n.Node) -> bool:
    return any(isinstance(inner, Boundary) for inner in walk(node))


def leaves(node: n.Node | None, at_steps: bool = False) -> bool:
    """Return whether the statement after this one is never reached, in the run or `at_steps`."""
    match node:
        case n.Block(statements):
            return any(leaves(statement, at_steps) for statement in statements)
        case n.If(_, then, otherwise):
            return leaves(then, at_steps) and leaves(otherwise, at_steps)
        case n.Step() | n.Undo():
            return at_steps
        case n.Require(n.Bool(False)):
            return True
    return isinstance(node, n.End | n.Break | n.Continue)


def free_names(code: Iterable[n.Node]) -> set[str]:
    """Return the names that statements use before they declare them."""
    names, declared = set[str](), set[str]()
    for statement in code:
        names |= _names_in(statement) - declared
        match statement:
            case n.Let(name) | n.Step(result=n.Binding(name)):
                declared.add(name)
        if leaves(statement):
            break
    return names


def _names_in(node: n.Node) -> set[str]:
    match node:
        case n.Block(statements):
            return free_names(statements)
        case n.For(name, iterable, body):
            return _names_in(iterable) | (_names_in(body) - {name})
        case n.Lambda(name, result):
            return _names_in(result) - {name}
    names = {name for child in children(node) for name in _names_in(child)}
    if isinstance(node, n.Arm):
        parts = (part for pattern in node.patterns for part in walk(pattern))
        return names - {name for part in parts for name in bound_names(part)}
    return names | ({node.name} if isinstance(node, n.Name | n.Assign | n.Call) else set())


def _ending(block: n.Block, state: str | None) -> Code:
    brace = Span(block.span.source, block.span.end - 1, block.span.end)
    return (*block.statements, n.End(state, span=brace))


class Outline:
    """The `points` of a workflow, by their positions in the source. Raises InvalidWorkflow."""

    def __init__(self, declarations: Declarations, flow: n.Workflow, template: Template) -> None:
        self._declarations = declarations
        self._template = template
        self._flow = flow
        self._assigned = {node.name for node in walk(flow) if isinstance(node, n.Assign)}
        self._declared_at: dict[str, n.Node] = {}
        self._carried: dict[str, n.TypeRef | None] = {}
        self._last_step = "start"
        own = walk(flow.body, lambda node: not isinstance(node, n.Lambda))
        self._returns = {node.span for node in own if isinstance(node, n.Return)}
        self.points: dict[Span, Point] = {}
        self.undos: list[Point] = []
        self.code = _ending(rewrite(flow.body, self._normalized), DONE)
        self.params = {param.name: plain(param.type) for param in flow.params}
        self._block(self.code, Context(self.params), _Rest(), frozenset())

    def variables(self, point: Point, code: Iterable[n.Node] = ()) -> Variables:
        """Return the variables that `code` at a point needs, or that an abort there would.

        Parameters are always included, so that a later version can begin to use one.
        """
        names = free_names(code) | self.params.keys()
        for undo in self.undos:
            if undo in point.undos or undo.context.is_conditional:
                names |= free_names([undo.node]) | {undo.flag}
        names.remove(self._flow.params[0].name)
        scope = {**point.carried, **point.context.scope}
        return {name: self._typed(name, scope[name], point) for name in scope if name in names}

    def result_type(self, step: n.Step) -> n.TypeRef:
        """Return the type of the value that a successful step gives."""
        return plain(step.type) if step.type else self._inferred_result(step)

    def _inferred_result(self, step: n.Step) -> n.TypeRef:
        result = self._declarations.type_of(step.value, {}) or ANY
        return list_of(result) if step.kind == ALL else result

    def bound_by(self, step: n.Step) -> Variables:
        """Return a step's result variable, which is `()` after an `else` that goes on."""
        if step.result is None:
            return {}
        result = self.result_type(step)
        may_lack = step.otherwise is not None and not leaves(step.otherwise)
        return {step.result.name: (optional(result) if may_lack else None) or result}

    def _typed(self, name: str, declared: n.TypeRef | None, point: Point) -> n.TypeRef:
        if declared is not None:
            return declared
        node, where = self._declared_at[name], f"`{point.span.text}` in line {point.span.line}"
        subject = "the list of this loop" if node.span.text.startswith("for") else f"'{name}'"
        fix = "give the value to a variable with a declared type: `let name: Type = …`"
        raise InvalidWorkflow(
            UNSTORABLE, f"{subject} outlives {where}, so it needs a type", node, fix
        )

    def _normalized(self, node: n.Node) -> n.Node:
        """Turn other ways to end into `End`, and let a `for` keep its remaining items."""
        match node:
            case n.Return(value) if node.span in self._returns:
                if value != n.Unit():
                    fix = "store the value in a slot, or name the outcome with `end name`"
                    raise InvalidWorkflow(MISPLACED, "a workflow has no result", node, fix)
                return n.End(DONE, span=node.span)
            case n.Arm(body=n.Name("abort") as word):
                abort: Code = (n.End(None, span=word.span),)
                return replace(node, body=n.Block(abort, span=word.span))
            case n.Undo(body):
                return replace(node, body=replace(body, statements=_ending(body, None)))
            case n.For(name, iterable, body) if steps_in(body):
                left, quote = f"_remaining_{name.replace(' ', '_')}", self._template.quote
                text = f"""let {left} = {quote(iterable)}
                    for _ in {left} {{
                        {left} = match {left} {{ [_, ..._others] -> _others, _ -> {left} }}
                        {quote(Statements(body.statements))}
                    }}"""
                items, loop = self._template.statements(text, head_of(node)).items
                assert isinstance(loop, n.For)
                return Statements((items, replace(loop, name=name)))
            case n.Block():
                return flattened(node)
        return node

    def _block(self, code: Code, context: Context, rest: _Rest, outer: frozenset[str]) -> Context:
        for at, statement in enumerate(code):
            following = rest._replace(code=(*code[at + 1 :], *rest.code))
            if has_boundary(statement):
                context = self._statement(statement, context, following)
            match statement:
                case n.Let(name, value, declared):
                    kind = declared or self._declarations.type_of(value, context.scope)
                    context = self._declare({name: kind and plain(kind)}, statement, context, outer)
                case n.Step():
                    context = self._declare(self.bound_by(statement), statement, context, outer)
                case n.Require(condition) | n.Ensure(condition):
                    context = self._narrowed(context, condition, True)
                case n.If(test, then, otherwise) if leaves(then) or leaves(otherwise):
                    context = self._narrowed(context, test, not leaves(then))
        return context

    def _declare(self, new: Scope, node: n.Node, context: Context, outer: Iterable[str]) -> Context:
        taken = {*outer, *context.captured, *self.params}
        for name in (name for name in new if name in taken and name != "_" and " " not in name):
            message = f"'{name}' hides a variable that the workflow may still need"
            raise InvalidWorkflow(UNSTORABLE, message, node, "choose another name")
        self._declared_at.update(dict.fromkeys(new, node))
        return context._replace(scope={**context.scope, **new})

    def _narrowed(self, context: Context, condition: n.Node, holds: bool) -> Context:
        names = ({*present_names(condition, holds)} & context.scope.keys()) - self._assigned
        present = {name: optional(context.scope[name], False) for name in names}
        return context._replace(scope={**context.scope, **present})

    def _statement(self, node: n.Node, context: Context, rest: _Rest) -> Context:
        types = self._declarations
        branches: Branches = []
        match node:
            case n.End():
                self._point(node, "", context, _Rest())
            case n.Undo():
                return self._undo(node, context, rest)
            case n.Step():
                self._last_step = self._point(node, stored_name(node), context, rest).name
                context = context._replace(passed=context.passed | {self._last_step})
                new = {} if leaves(node.otherwise) else self.bound_by(node)
                new |= {node.error.name: MAP} if node.error else {}
                branches = [(node.otherwise, context, new)]
            case n.If(condition, then, otherwise):
                sides = (then, True), (otherwise, False)
                branches = [
                    (x, self._narrowed(context, condition, is_so), {}) for x, is_so in sides
                ]
            case n.While(_, body):
                branches, rest = [(body, context, {})], _Rest((), node, rest)
            case n.For(name, iterable, body):
                items = types.type_of(iterable, context.scope)
                if items and items.name not in ("List", "Any") and steps_in(body):
                    message = f"a loop with steps takes a List, got {items.name}"
                    raise InvalidWorkflow(
                        MISPLACED, message, node, "loop over `.keys` or `range(…)`"
                    )
                branches, rest = [(body, context, {name: item_of(items)})], _Rest((), node, rest)
            case n.ExprStmt(n.Match(subject, arms)):
                kind = types.type_of(subject, context.scope)
                branches = [(x.body, context, types.bindings(x.patterns[0], kind)) for x in arms]
        return self._joined(node, branches, context, rest)

    def _joined(self, node: n.Node, branches: Branches, context: Context, rest: _Rest) -> Context:
        """Visit the branches of a statement, and return what holds after it."""
        for number, (branch, inner, new) in enumerate(branches):
            if branch is not None and has_boundary(branch):
                code = branch.statements if isinstance(branch, n.Block) else (branch,)
                header = "".join(node.span.text.partition("{")[0].split())
                path = f"{inner.branch}{crc32(header.encode(), number):x}/"
                inner = self._declare(new, node, inner._replace(branch=path), inner.scope)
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
            self._carried |= {name: optional(context.scope[name]) for name in used}
            self._carried[point.flag] = optional(BOOL)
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
        quote, span = self._template.quote, head_of(rest.loop)
        goes_on, body = f"_goes_on_{span.line}_{span.column}", n.Block(rest.code)
        own = walk(body, lambda node: not isinstance(node, n.For | n.While))
        jumps = {node.span for node in own if isinstance(node, n.Break | n.Continue)}

        def noting(node: n.Node) -> n.Node:
            if isinstance(node, n.Break) and node.span in jumps:
                return self._template.statements(f"{goes_on} = false  break", span)
            return flattened(node) if isinstance(node, n.Block) else node

        code: Code = (*rest.code, rest.loop)
        if jumps:
            text = f"""let {goes_on} = true
                for _ in [0] {{ {quote(Statements(rewrite(body, noting).statements))} }}
                if {goes_on} {{ {quote(Statements((rest.loop,)))} }}"""
            code = self._template.statements(text, span).items
        return self._continued(rest.outer._replace(code=(*code, *rest.outer.code)))
