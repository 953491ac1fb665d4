"""Generates the code that takes a run from one step to the next, or through its `undo` blocks.

    step a: …  total += 1  step b: f(total)

gives the code after `a` a handler of its own:

    on _wf_flow__a__next_body(id: String, total: Int) -> Bool {
        total += 1
        later _wf_flow__b__v1(id, total)
        transition(id, "b")
        _wf_flow__runs.set(id, Run { _position: "b …", total })
        return true
    }

`_wf_flow__a__next` calls it in a `try`, and aborts the run if it is rejected.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import replace
from itertools import dropwhile
from typing import NamedTuple

from somart.core.model import workflow_spec as w

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite
from ..frontend.source import Span
from . import syntax as s
from .control_flow import Boundary, Code, free_names, has_boundary, leaves
from .layout import Layout, StepLayout
from .outline import Point, Variables
from .signals import may_lose_rows
from .syntax import Lines

ERROR_PART = n.Int(-1)
"""The index under which a fan-out keeps the error of a failed part."""


class Caller(NamedTuple):
    """A generated handler, or the state in which a job runs, and the variables that it has."""

    name: str
    variables: Collection[str]
    follows: type[Boundary] | None = None  # set if an operator's abort may be pending


class Header(NamedTuple):
    """What a generated handler declares beside its parameters."""

    returns: n.TypeRef | None = None
    annotations: tuple[str, ...] = ()
    was: n.Was | None = None


RETURNS_BOOL = Header(s.BOOL)


class Transactions:
    """Collects generated `handlers`, and the states that each of them can lead to.

    `attempts` are the handlers whose rejection aborts the run.
    """

    def __init__(self, layout: Layout) -> None:
        self._layout, self._outline, self._id = layout, layout.outline, layout.id
        self.handlers: dict[str, n.Handler] = {}
        self.attempts: set[str] = set()
        self._successors: defaultdict[str, dict[str, None]] = defaultdict(dict)
        followed = layout.properties.get("rows")
        self._may_lose_state = followed is not None and any(
            may_lose_rows(layout.resolution.program, layout.cell, str(getattr(slot, "value", "")))
            for slot in followed.args
        )

    def targets(self, state: str) -> list[str]:
        """Return the states that a run can enter from a state."""
        reached = [*self._successors[state]]
        for name in (name for name in reached if name in self.handlers):  # grows meanwhile
            reached += [target for target in self._successors[name] if target not in reached]
        return [name for name in reached if name not in self.handlers]

    def define(self, name: str, params: Variables, head: Header, body: Lines, span: Span) -> None:
        """Add a handler that takes a run's id and `params`."""
        typed = ((self._id, self._layout.id_type), *params.items())
        listed = tuple(n.Param(param, kind) for param, kind in typed)
        handler = n.Handler(
            name, listed, head.annotations, s.block(body), head.returns, was=head.was
        )
        self.handlers[name] = self._layout.placer.node(handler, span)

    def _call(self, caller: Caller, name: str, params: Iterable[str]) -> n.Call:
        """Return a call. The variables of an `undo` that the run has not passed are `()`."""
        self._successors[caller.name][name] = None
        return s.call(name, self._id, *(x if x in caller.variables else n.Unit() for x in params))

    def run(self, caller: Caller, name: str, params: Variables, code: Code, span: Span) -> n.Call:
        """Return the call of a handler that runs `code` up to its next step."""
        if name not in self.handlers:
            body = self._lowered(code, Caller(name, params, caller.follows))
            self.define(name, params, RETURNS_BOOL, body, span)
        return self._call(caller, name, params)

    def resume(
        self, caller: Caller, point: Point, role: str, params: Variables, code: Code
    ) -> n.Call:
        """Return a call that runs `code` after a point, and aborts the run if that is rejected."""
        name = self._layout.name(role, getattr(point.node, "name", ""))
        if isinstance(code[0], n.End | n.Undo):
            return self.run(caller, name, params, code, point.span)
        if name not in self.handlers:
            inner = Caller(name, params, caller.follows)
            recovery = self._recovery(inner, point)
            attempt = self.run(inner, f"{name}_body", params, code, point.span)
            self.attempts.add(attempt.name)
            succeeded = s.is_absent(s.field("_outcome", "error"))
            finish = s.when(succeeded, [s.returning(n.Bool(True))])
            body: Lines = [s.let("_outcome", n.Try(attempt)), finish, *recovery]
            self.define(name, params, RETURNS_BOOL, body, point.span)
        return self._call(caller, name, params)

    def _recovery(self, caller: Caller, point: Point) -> Lines:
        """Return what follows the failure in `_outcome`. A fault is passed on, to be retried."""
        is_fault: n.Expr = s.binary(s.field("_outcome", "status"), ">=", n.Int(500))
        rejected: n.Stmt
        if point.context.in_undo:  # with this status, no outer `try` takes it for a rejection
            rejected = s.reject(500, s.field("_outcome", "error"))
        else:
            rejected = s.returning(self.abort(caller, point))
            is_fault = s.both(is_fault, s.negated(self._is_aborting))
            if isinstance(point.node, n.Undo):  # before the first step, the caller is told
                is_fault = s.either(is_fault, self.is_new)
        return [s.when(is_fault, [s.returning(n.Propagate(n.Name("_outcome")))]), rejected]

    @property
    def _is_aborting(self) -> n.Call:
        return s.call(self._layout.name("is_aborting"), self._id)

    @property
    def is_new(self) -> n.Expr:
        """The condition that no run has had this id."""
        layout = self._layout
        return s.both(s.equal(layout.status, s.text(w.NEW)), s.negated(layout.has_row))

    def abort(self, caller: Caller, point: Point) -> n.Call:
        """Return a call that runs the newest `undo` above a point, which goes on to the others."""
        if not point.undos:
            return self._end(caller, w.FAILED)
        undo = point.undos[-1]
        assert isinstance(undo.node, n.Undo)
        name = self._layout.name(f"undo_{undo.name}")
        params = needed = self._outline.variables(undo, (undo.node,))
        if undo.context.is_conditional:
            params = {x: s.optional(kind) for x, kind in (needed | {undo.flag: s.BOOL}).items()}
        if name not in self.handlers:
            inner = Caller(name, params)
            bypass = self._bypass(inner, undo, params)
            inside = replace(undo, context=undo.context._replace(in_undo=True))
            role, code = f"undo_{undo.name}_block", undo.node.body.statements
            call = self.resume(inner, inside, role, needed, code)
            body = [*bypass, *_ensured(needed, params), s.do(call)]
            self.define(name, params, RETURNS_BOOL, body, undo.span)
        return self._call(caller, name, params)

    def _bypass(self, caller: Caller, undo: Point, params: Variables) -> Lines:
        """Go on to the earlier blocks if a run has not passed an `undo`, or is to skip it."""
        absences: list[n.Expr] = []
        if undo.context.is_conditional:
            absences.append(s.binary(undo.flag, "!=", n.Bool(True)))
        if undo.name in self._layout.skipped:
            absences.append(self._is_skipped(undo.name))
        if not absences:
            return []
        earlier = self._required(undo.undos[-1]) if undo.undos else {}
        body = [*_ensured(earlier, params), s.returning(self.abort(caller, undo))]
        return [s.when(s.either(*absences), body)]

    def _required(self, undo: Point) -> Variables:
        return {} if undo.context.is_conditional else self._outline.variables(undo, (undo.node,))

    def _end(self, caller: Caller, state: str) -> n.Call:
        layout = self._layout
        name = layout.name(f"end_{state}")
        if name not in self.handlers:
            body = [self._transition(name, state), s.do(s.method(layout.runs, "delete", self._id))]
            if keep := layout.properties.get("keep"):
                delay = n.Option("in", keep.args[0])
                body.append(s.later(layout.name("forget"), self._id, options=[delay]))
            self.define(name, {}, RETURNS_BOOL, [*body, s.do(n.Bool(True))], layout.span)
        return self._call(caller, name, ())

    def _transition(self, caller: str, state: str) -> n.Stmt:
        layout = self._layout
        self._successors[caller][state] = None
        move = s.do(s.call("transition", self._id, s.text(state), machine=layout.flow.name))
        if self._may_lose_state:  # a state ends with the row that it follows, but its run goes on
            has_state = s.binary(layout.status, "!=", s.text(w.NEW))
            return s.when(s.either(has_state, s.negated(layout.has_row)), [move])
        return move

    def _lowered(self, code: Code, caller: Caller) -> Lines:
        """Return `code` up to its boundaries, each of which returns."""

        def reachable(node: n.Node) -> n.Node:
            if isinstance(node, n.Block):
                ends = (at for at, x in enumerate(node.statements, 1) if leaves(x, at_steps=True))
                return replace(node, statements=node.statements[: next(ends, None)])
            return n.End(None, span=node.span) if isinstance(node, Boundary) else node

        def lower(node: n.Node) -> n.Node:
            if isinstance(node, Boundary):
                point = self._outline.points[node.span]
                here = caller._replace(variables={*caller.variables, *point.context.scope})
                return self._layout.placer.statements(self._boundary(point, here), point.span)
            return s.flattened(node) if isinstance(node, n.Block) else node

        return [*rewrite(rewrite(n.Block(code), reachable), lower).statements]

    def _boundary(self, point: Point, caller: Caller) -> Lines:
        node, lines = point.node, Lines()
        if isinstance(node, n.Undo):
            return self._pass(point, caller)
        if node == n.End(None):
            return [s.returning(self.abort(caller, point))]
        # If the last call has succeeded and nothing undoes it, an abort comes too late.
        may_abort = caller.follows is n.Undo or (caller.follows and isinstance(node, n.Step))
        if may_abort and not point.context.in_undo:
            lines.append(s.when(self._is_aborting, [s.returning(self.abort(caller, point))]))
        if isinstance(node, n.End):
            return [*lines, s.returning(self._end(caller, node.state or w.FAILED))]
        step = self._layout.steps[node.name]
        if point.name in self._layout.skipped:
            lines.append(self._skip(step, caller))
        return [*lines, *self._enter(step, caller), s.returning(n.Bool(True))]

    def _pass(self, undo: Point, caller: Caller) -> Lines:
        """Continue after an `undo`. A later rejection must not roll back what it compensates."""
        flag = {undo.flag: undo.flag_variable} if undo.context.is_conditional else {}
        passed = replace(undo, undos=(*undo.undos, undo), carried={**undo.carried, **flag})
        params = self._outline.variables(passed, undo.rest)
        caller = Caller(caller.name, {*caller.variables, *flag}, n.Undo)
        call = self.resume(caller, passed, f"passed_{undo.name}", params, undo.rest)
        return [*(s.let(name, n.Bool(True)) for name in flag), s.returning(call)]

    @property
    def _skipped(self) -> n.Call:
        return s.call(self._layout.name("skipped"), self._id)

    def _is_skipped(self, name: str) -> n.Expr:
        return s.method(self._skipped, "has", s.text(w.skip_mark(name)))

    def _skip(self, step: StepLayout, caller: Caller) -> n.If:
        """Bypass a step and the code after it, with the variables from before the migration."""
        point, stored = step.point, self._layout.stored
        rest = tuple(dropwhile(lambda statement: not has_boundary(statement), point.rest))
        dropped = point.rest[: len(point.rest) - len(rest)]
        variables = {**self._outline.bound_by(step.node)}
        for let in (statement for statement in dropped if isinstance(statement, n.Let)):
            variables |= self._outline.declared_by(let)
        restored = (
            s.let(name, s.method(self._skipped, "get", s.text(name)), stored.type_at(variable))
            for name, variable in variables.items()
            if name in free_names(rest)
        )
        return s.when(self._is_skipped(point.name), [*restored, *self._lowered(rest, caller)])

    def _enter(self, step: StepLayout, caller: Caller) -> Lines:
        """Store the run, and enqueue its job with arguments that all attempts share."""
        layout, node = self._layout, step.node
        fields: dict[str, s.Operand] = {w.POSITION: s.text(step.spec.position)}
        fields |= {name: name for name in step.variables if name in caller.variables}
        if layout.skipped:
            fields[w.SKIPPED] = self._skipped
        if node.kind == w.ALL:
            fields[w.PART_COUNT] = w.PART_COUNT
        lines = self._enqueue(step)
        if node.kind == w.UNTIL:
            lines.append(s.when(node.value, [s.later(layout.name("wake"), self._id)]))
        return [*lines, self._transition(caller.name, node.name), layout.write_row(fields)]

    def _enqueue(self, step: StepLayout) -> Lines:
        layout, node, jobs, run = self._layout, step.node, step.spec.handlers, self._id
        options, args = [*step.job_options()], getattr(node.value, "args", ())
        if node.item and node.items:
            part = s.later(jobs["call"], run, w.PART_COUNT, *args, options=options)
            count = n.Assign(w.PART_COUNT, "+=", n.Int(1))
            return [
                s.let(w.PART_COUNT, n.Int(0)),
                n.For(node.item.name, node.items, s.block([part, count])),
                s.do(s.method(layout.pending, "set", run, w.PART_COUNT)),
                s.do(s.method(layout.parts, "delete", s.pair(run, ERROR_PART))),
                s.when(s.equal(w.PART_COUNT, n.Int(0)), [s.later(jobs["join"], run)]),
            ]
        if step.callee:
            return [s.later(jobs["call"], run, *args, options=options)]
        return [s.later(jobs["timeout"], run, options=options)] if options else []


def _ensured(needed: Variables, given: Variables) -> Lines:
    narrower = (name for name, kind in needed.items() if name in given and not kind.optional)
    return [n.Ensure(s.is_present(name)) for name in narrower if given[name].optional]
