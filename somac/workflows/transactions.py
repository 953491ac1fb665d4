"""Generates the code that takes a run from one step to the next, or through its `undo` blocks.

    step a: …  total += 1  step b: f(total)

gives the code after `a` a handler of its own:

    on _wf_flow__a__next_body(id: String, total: Int) -> Bool {
        total += 1
        run enter(id, "b")
        later _wf_flow__b__v1(id, total)
        transition(id, "b")
        _wf_flow__runs.set(id, Run { _position: "b …", total })
        return true
    }

`_wf_flow__a__next` calls it in a `try`, and aborts the run if it is rejected. `run enter` is one
of the `RUN_OPERATIONS`, which the runtime performs.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from itertools import dropwhile
from typing import NamedTuple

from somart.core.model import workflow_spec as w

from ..frontend import nodes as n
from ..frontend.ast_walk import rewrite
from ..frontend.program import sections
from ..frontend.source import Span
from . import syntax as s
from .control_flow import Boundary, Code, free_names, has_boundary, up_to_boundaries
from .layout import Layout, StepLayout
from .outline import Point, Variables
from .run_access import may_lose_rows
from .syntax import Lines

ERROR_PART = n.Int(w.ERROR_PART)


class Caller(NamedTuple):
    """A generated handler, or the state in which a job runs, and the variables that it has."""

    name: str
    variables: Collection[str]
    follows: type[Boundary] | None = None  # set if an abort may be pending
    has_failed: bool = False  # it handles the failure of a call
    assigned: Collection[str] = ()  # the variables whose values a rejection has left behind


class Header(NamedTuple):
    """What a generated handler declares beside its parameters."""

    returns: n.TypeRef | None = None
    annotations: tuple[str, ...] = ()
    was: n.Was | None = None
    defaults: Mapping[str, n.Expr] = frozendict()


RETURNS_BOOL = Header(s.BOOL)


class Transactions:
    """Collects generated `handlers`, and the states that each of them can lead to."""

    def __init__(self, layout: Layout, is_cancellable: bool) -> None:
        self.is_cancellable = is_cancellable
        self._layout, self._outline, self._id = layout, layout.outline, layout.id
        self.handlers: dict[str, n.Handler] = {}
        self._checked: set[str] = set()
        self._successors: defaultdict[str, dict[str, None]] = defaultdict(dict)
        program = layout.resolution.program
        self._may_lose_state = layout.rows and may_lose_rows(program, layout.cell, layout.rows)
        rules = (*sections(cell, n.DataRule) for cell in program.all_cells)
        flows = [*sections(cell, n.Workflow) for cell in program.all_cells]
        may_admit_late = bool(layout.as_system and flows[1:])  # the start of a child run
        self._has_commit_checks = may_admit_late or any(rule.enforced for rule in rules)

    def targets(self, state: str) -> list[str]:
        """Return the states that a run can enter from a state."""
        reached = [*self._successors[state]]
        for name in (name for name in reached if name in self.handlers):  # grows meanwhile
            reached += [target for target in self._successors[name] if target not in reached]
        return [name for name in reached if name not in self.handlers]

    def define(self, name: str, params: Variables, head: Header, body: Lines, span: Span) -> None:
        """Add a handler that takes a run's id and `params`."""
        typed = ((self._id, self._layout.id_type), *params.items())
        listed = tuple(n.Param(param, kind, head.defaults.get(param)) for param, kind in typed)
        handler = n.Handler(
            name, listed, head.annotations, s.block(body), head.returns, was=head.was
        )
        self.handlers[name] = self._layout.placer.node(handler, span)

    def _call(self, caller: Caller, name: str, params: Iterable[str]) -> n.Call:
        """Return a call. The variables of an `undo` that the run has not passed are `()`."""
        self._successors[caller.name][name] = None

        def argument(param: str) -> s.Operand:
            if param in caller.assigned:
                return self._layout.operation("assigned", s.text(param), param)
            return param if param in caller.variables else n.Unit()

        return s.call(name, self._id, *map(argument, params))

    def run(self, caller: Caller, name: str, params: Variables, code: Code, span: Span) -> n.Call:
        """Return the call of a handler that runs `code` up to its next step."""
        if name not in self.handlers:
            body = self._lowered(code, Caller(name, params, caller.follows, caller.has_failed))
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
            inner = Caller(name, params, caller.follows, caller.has_failed)
            code, assigned = self._noting_assignments(point, code)
            recovery = self._recovery(inner._replace(assigned=assigned & params.keys()), point)
            if self._has_commit_checks and not point.context.in_undo:
                self._checked.add(f"{name}_body")
            attempt = self.run(inner, f"{name}_body", params, code, point.span)
            if attempt.name in self._checked:
                attempt = self._layout.operation("check", s.text(attempt.name), attempt)
            succeeded = s.is_absent(s.field("_outcome", "error"))
            finish = s.when(succeeded, [s.returning(n.Bool(True))])
            body: Lines = [s.let("_outcome", n.Try(attempt)), finish, *recovery]
            self.define(name, params, RETURNS_BOOL, body, point.span)
        return self._call(caller, name, params)

    def _noting_assignments(self, point: Point, code: Code) -> tuple[Code, set[str]]:
        """Return code that tells the runtime each new value that `undo` needs, and those names."""
        names = () if point.context.in_undo else free_names(undo.node for undo in point.undos)
        needed = (variable for name, variable in point.scope.items() if name in names)
        spans = {*self._layout.stored.assignments(x) for x in needed}
        assigned = set[str]()

        def noting(node: n.Node) -> n.Node:
            if isinstance(node, n.Assign) and node.span in spans:
                assigned.add(node.name)
                note = s.do(self._layout.operation("assign", s.text(node.name), node.name))
                return s.Statements((node, note))
            return s.flattened(node) if isinstance(node, n.Block) else node

        return rewrite(up_to_boundaries(code), noting).statements, assigned

    def _recovery(self, caller: Caller, point: Point) -> Lines:
        """Return what follows the failure in `_outcome`. A fault is passed on, to be retried."""
        is_fault: n.Expr = s.binary(s.field("_outcome", "status"), ">=", n.Int(500))
        rejected: Lines
        if point.context.in_undo:  # with this status, no outer `try` takes it for a rejection
            rejected = [s.reject(500, s.field("_outcome", "error"))]
        else:
            note = s.do(self._layout.operation("rejected", "_outcome"))
            rejected = [note, s.returning(self.abort(caller, point))]
            is_fault = s.both(is_fault, s.negated(self.is_aborting))
            if isinstance(point.node, n.Undo):  # before the first step, the caller is told
                is_fault = s.either(is_fault, self.is_new)
        return [s.when(is_fault, [s.returning(n.Propagate(n.Name("_outcome")))]), *rejected]

    @property
    def is_aborting(self) -> n.Call:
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
            body = [s.do(layout.operation("end")), self._transition(name, state)]
            body.append(s.do(s.method(layout.runs, "delete", self._id)))
            if keep := layout.properties.get("keep"):
                delay = n.Option("in", keep.args[0])
                body.append(s.later(layout.name("forget"), self._id, options=[delay]))
            self.define(name, {}, RETURNS_BOOL, [*body, s.do(n.Bool(True))], layout.span)
        return self._call(caller, name, ())

    def _transition(self, caller: str, state: str) -> n.Stmt:
        layout = self._layout
        self._successors[caller][state] = None
        move: n.Stmt = s.do(s.call("transition", self._id, s.text(state), machine=layout.flow.name))
        if self._may_lose_state:  # a state ends with the row that it follows, but its run goes on
            has_state = s.binary(layout.status, "!=", s.text(w.NEW))
            move = s.when(s.either(has_state, s.negated(layout.has_row)), [move])
        if not layout.kept:
            return move
        name = layout.name(f"to_{state}")  # its user has shown the right to it at the start
        self.define(name, {}, Header(None, layout.as_system), [move, s.returning()], layout.span)
        return s.do(s.call(name, self._id))

    def _lowered(self, code: Code, caller: Caller) -> Lines:
        """Return `code` up to its boundaries, each of which returns."""

        def lower(node: n.Node) -> n.Node:
            if isinstance(node, Boundary):
                point = self._outline.points[node.span]
                here = caller._replace(variables={*caller.variables, *point.context.scope})
                return self._layout.placer.statements(self._boundary(point, here), point.span)
            return s.flattened(node) if isinstance(node, n.Block) else node

        return [*rewrite(up_to_boundaries(code), lower).statements]

    def _boundary(self, point: Point, caller: Caller) -> Lines:
        node, lines = point.node, Lines()
        if isinstance(node, n.Undo):
            return self._pass(point, caller)
        if node == n.End(None):
            return [s.returning(self.abort(caller, point))]
        if self._may_abort(point, caller):
            lines.append(s.when(self.is_aborting, [s.returning(self.abort(caller, point))]))
        if isinstance(node, n.End):
            return [*lines, s.returning(self._end(caller, node.state or w.FAILED))]
        step = self._layout.steps[node.name]
        if point.name in self._layout.skipped:
            lines.append(self._skip(step, caller))
        return [*lines, *self._enter(step, caller), s.returning(n.Bool(True))]

    def _may_abort(self, point: Point, caller: Caller) -> bool:
        """Return whether a pending abort takes effect at a step or an end."""
        node = point.node
        if caller.follows is None or point.context.in_undo:
            return False
        if isinstance(node, n.Step):
            return not self._layout.steps[node.name].is_cleanup
        # If the last call has succeeded and nothing undoes it, an abort comes too late.
        return caller.follows is n.Undo or (caller.has_failed and node == n.End(w.DONE))

    def _pass(self, undo: Point, caller: Caller) -> Lines:
        """Continue after an `undo`. A later rejection must not roll back what it compensates."""
        flag = {undo.flag: undo.flag_variable} if undo.context.is_conditional else {}
        passed = replace(undo, undos=(*undo.undos, undo), carried={**undo.carried, **flag})
        params = self._outline.variables(passed, undo.rest)
        caller = Caller(caller.name, {*caller.variables, *flag}, n.Undo)
        call = self.resume(caller, passed, f"passed_{undo.name}", params, undo.rest)
        lines: Lines = [s.let(name, n.Bool(True)) for name in flag]
        if caller.name in self._checked:
            lines.append(s.do(self._layout.operation("pass_undo", s.text(caller.name))))
        return [*lines, s.returning(call)]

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
        lines = [s.do(layout.operation("enter", s.text(step.spec.stored))), *self._enqueue(step)]
        if node.kind == w.UNTIL:
            wake = s.later(layout.name("wake"), self._id)
            lines.append(s.when(node.value, [wake], [s.do(layout.operation("watch"))]))
        return [*lines, self._transition(caller.name, node.name), layout.write_row(fields)]

    def _enqueue(self, step: StepLayout) -> Lines:
        layout, node, jobs, run = self._layout, step.node, step.spec.handlers, self._id
        options, args = [*step.job_options()], getattr(node.value, "args", ())
        if node.item and node.items:
            part: Lines = [s.later(jobs["call"], run, w.PART_COUNT, *args, options=options)]
            item = w.PART_COUNT if node.item.name == "_" else node.item.name
            part.append(s.do(layout.operation("add_item", item, n.Bool(step.spec.keeps_parts))))
            count = n.Assign(w.PART_COUNT, "+=", n.Int(1))
            return [
                s.let(w.PART_COUNT, n.Int(0)),
                n.For(node.item.name, node.items, s.block([*part, count])),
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
