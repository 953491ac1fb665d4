"""Generates the jobs that perform a step and continue after it.

    step a: let n = f(x)

becomes, for an `[outside]` handler `f` with the parameter `x`:

    on _wf_flow__a__v1(id: String, _x_: Int) [outside] { f(_x_) }
    on _wf_flow__a__v1_done(id: String, _x_: Int, _result: Int) {
        let _run = _wf_flow__runs.get(id)
        if _run != () && _run._position == "a …" {
            let n = _result
            _wf_flow__a__next(id, n)
            return
        }
    }

and a `_failed` callback, which aborts the run.
"""

from dataclasses import replace

from somart.core.model import workflow_spec as w

from ..frontend import nodes as n
from ..frontend.program import handlers_of
from . import syntax as s
from .control_flow import leaves
from .errors import MISPLACED, InvalidWorkflow
from .fingerprints import without_defaults
from .layout import Layout, StepLayout
from .outline import Variables
from .syntax import Lines
from .transactions import ERROR_PART, Caller, Header, Transactions


class StepJobs:
    """Adds the jobs of one step to the `code` of its workflow."""

    def __init__(self, layout: Layout, code: Transactions, step: StepLayout) -> None:
        self._layout, self._code, self._id = layout, code, layout.id
        self.step, self._node, self._point = step, step.node, step.point
        self._jobs = step.spec.handlers

    def define(self) -> None:
        step, node = self.step, self._node
        if step.callee:
            self._call(step.callee[1])
        elif "timeout" in step.roles:
            body = self._fail()
            if node.otherwise:  # a signal counts although its wake-up has not run yet
                body = [s.when(node.value, self.succeed(), body)]
            resume: Lines = [s.do(self._layout.operation("resume")), self._layout.read_row]
            self._job("timeout", {}, [*resume, *self.if_aborting(), self.if_there(body)])
        if "enter" in step.roles:
            code = (node, *self._point.rest)
            params = self._layout.outline.variables(self._point, code)
            self._layout.store(params, node)
            call = self._code.resume(self._caller(params), self._point, "begin", params, code)
            begin = [self._layout.read_row, self.if_there([s.do(call)], params)]
            self._job("enter", {}, [s.do(self._layout.operation("resume")), *begin])

    def if_there(self, body: Lines, variables: Variables | None = None) -> n.If:
        """Return code that loads the variables of `_run` and runs `body`, if it is at the step."""
        layout, loads = self._layout, Lines()
        if layout.adopts:
            return s.when(s.equal(layout.status, s.text(self._node.name)), [*body, s.returning()])
        for name, kind in (self.step.variables if variables is None else variables).items():
            checked = layout.stored.checked_type(self._point.scope[name], self._node)
            loads.append(s.let(name, s.field("_run", name), checked))
            if not kind.optional and kind != s.ANY:
                loads.append(n.Ensure(s.is_present(name)))
        is_there = s.both(s.is_present("_run"), self.step.is_position)
        return s.when(is_there, [*loads, *body, s.returning()])

    def succeed(self) -> Lines:
        """Return code that continues after the step, with the variable `_result` if it has one."""
        point, result = self._point, self._node.result
        params = self.step.variables | self._result_variable
        call = s.do(self._code.resume(self._caller(params), point, "next", params, point.rest))
        return [s.let(result.name, "_result"), call] if result else [call]

    def abort(self) -> n.Stmt:
        return s.do(self._code.abort(self._caller(self.step.variables), self._point))

    def if_aborting(self) -> Lines:
        """Return code that compensates a run whose wait has been aborted."""
        if self.step.spec.in_undo:
            return []
        # A variable that fails to load must not keep an operator from aborting.
        needed = self._layout.outline.variables(self._point)
        return [s.when(self._code.is_aborting, [self.if_there([self.abort()], needed)])]

    def request_abort(self) -> Lines:
        """Return code that marks the run in `_run`, whose own jobs then compensate as its user."""
        layout, run = self._layout, self._id
        kept = () if layout.adopts else (x for x in layout.fields if x != w.ABORTING)
        row: dict[str, s.Operand] = {w.POSITION: s.text(self.step.spec.position)}
        row |= {w.ABORTING: n.Bool(True), **{x: s.field("_run", x) for x in kept}}
        stop: n.Expr = layout.operation("abort")
        if self._node.kind == w.ALL:
            stop = s.method(layout.pending, "set", run, s.binary(self._pending, "-", stop))
        lines = [layout.write_row(row), s.do(stop)]
        return lines if self.step.callee else [*lines, s.later(layout.name("wake"), run)]

    def _fail_call(self) -> Lines:
        return [s.do(self._layout.operation("failed", "_error")), *self._fail()]

    def _fail(self) -> Lines:
        """Return code that handles a timeout, or the failure in the variable `_error`."""
        node, point = self._node, self._point
        if node.otherwise is None:
            return [self.abort()] if self.step.callee else self.succeed()
        params = self.step.variables | ({node.error.name: s.MAP} if node.error else {})
        caller = self._caller(params)._replace(has_failed=bool(self.step.callee))
        if not leaves(node.otherwise):  # the caller lacks the result, and so passes `()`
            params = params | self._result_variable
        call = s.do(self._code.resume(caller, point, "else", params, point.otherwise))
        return [s.let(node.error.name, "_error"), call] if node.error else [call]

    @property
    def _result_variable(self) -> Variables:
        bound = self._layout.outline.bound_by(self._node)
        return {name: self._layout.stored.type_at(variable) for name, variable in bound.items()}

    def _caller(self, variables: Variables) -> Caller:
        may_be_aborted = self.step.callee or self._code.is_cancellable  # even by its own code
        return Caller(self._node.name, variables, n.Step if may_be_aborted else None)

    def _on_run(self, body: Lines) -> Lines:
        return [self._layout.read_row, self.if_there(body)]

    def _job(self, role: str, params: Variables, body: Lines, *annotations: str) -> None:
        is_callback = role in ("done", "failed") and self.step.is_outside
        was = None if is_callback else self._layout.was(self.step.roles[role], self._node)
        head = Header(None, (*annotations, *self._layout.rights), was, self._defaults())
        self._code.define(self._jobs[role], params, head, body, self._point.span)

    # --- calls ---

    def _defaults(self) -> dict[str, n.Expr]:
        """Return the defaults for the arguments that the jobs of an earlier version may lack."""
        call = self._node.value
        if self.step.callee is None or not isinstance(call, n.Call):
            return {}
        params = self.step.callee[1].params
        first = 0 if self._layout.accepts_edit else len(without_defaults(call, params).args)
        return {f"_{x.name}_": x.default for x in params[first : len(call.args)] if x.default}

    def _call(self, callee: n.Handler) -> None:
        node = self._node
        assert isinstance(node.value, n.Call)
        args = {f"_{x.name}_": s.plain(x.type) for x in callee.params[: len(node.value.args)]}
        params = ({"_index": s.INT} if node.kind == w.ALL else {}) | args
        call = replace(node.value, args=tuple(map(n.Name, args)))
        if self.step.is_outside:
            self._job("call", params, [s.do(call)], "outside")
        else:
            self._job("call", params, self._call_inside(call, params))
        result = self._layout.stored.result_type(node) if node.result else s.ANY
        if node.kind == w.ALL:
            self._fan_in(params, s.item_of(result))
            return
        self._job("done", params | {"_result": result}, self._on_run(self.succeed()))
        if self.step.may_fail:
            self._job("failed", params | {"_error": s.MAP}, self._on_run(self._fail_call()))

    def _call_inside(self, call: n.Call, params: Variables) -> Lines:
        """The next code is another job, so that its errors do not count against this call."""
        accept = s.do(self._layout.operation("accept", "_result"))
        report = s.later(self._jobs["done"], self._id, *params, "_result")
        return [s.let("_result", call), accept, report]

    def _error_row(self, operation: str, *args: s.Operand) -> n.Method:
        return s.method(self._layout.parts, operation, s.pair(self._id, ERROR_PART), *args)

    @property
    def _pending(self) -> n.Expr:
        return s.binary(s.method(self._layout.pending, "get", self._id), "??", n.Int(0))

    def _count_part(self, result: s.Operand, error: s.Operand) -> Lines:
        """Count a part without rewriting the run's row."""
        layout, run = self._layout, self._id
        return [
            s.let("_pending", s.binary(self._pending, "-", n.Int(1))),
            s.do(s.method(layout.pending, "set", run, "_pending")),
            s.do(layout.operation("report", "_index", result, error, "_pending")),
            s.when(s.equal("_pending", n.Int(0)), [s.later(self._jobs["join"], run)]),
        ]

    def _fan_in(self, params: Variables, result: n.TypeRef) -> None:
        layout, node = self._layout, self._node
        join: Lines = [s.do(s.method(layout.pending, "delete", self._id))]
        kept: s.Operand = n.Unit()
        if node.result or node.error:
            kept, count = "_result", s.binary(s.field("_run", w.PART_COUNT), "??", n.Int(0))
            join.append(s.let("_result", layout.operation("results", count)))
        self._job("done", params | {"_result": result}, self._count_part(kept, n.Unit()))
        if self.step.may_fail:
            is_unknown = s.equal(s.field("_error", "outcome_unknown"), n.Bool(True))
            is_kept = s.either(s.negated(self._error_row("has")), is_unknown)
            note = s.when(is_kept, [s.do(self._error_row("set", "_error"))])
            counted = self._count_part(n.Unit(), "_error")
            self._job("failed", params | {"_error": s.MAP}, [note, *counted])
            failure: Lines = [s.do(self._error_row("delete"))]
            if node.error:
                failure.append(s.let("_error", layout.operation("with_parts", "_error", "_result")))
            join.append(s.let("_error", self._error_row("get")))
            join.append(
                s.when(s.is_present("_error"), [*failure, *self._fail_call(), s.returning()])
            )
        self._job("join", {}, self._on_run([*join, *self.succeed()]))

    # --- the entities of a handwritten machine, whose jobs and timeouts are its own ---

    def adopt(self) -> list[n.After]:
        """Add the callbacks that continue such entities, and return their timeouts."""
        step, node = self.step, self._node
        if step.variables or node.kind == w.ALL:
            message = f"adopted runs have no variables or parts, but '{node.name}' needs some"
            raise InvalidWorkflow(MISPLACED, message, node, "read the values from a slot")
        for role in ("done", "failed"):
            if step.is_outside and role in self._jobs:
                self._adopt_callback(role)
        return [] if step.callee else [*map(self._adopted_timeout, step.job_options())]

    def _if_adopted(self, call: n.Call) -> n.If:
        """An adopted entity has no row, unless an abort has marked it."""
        is_adopted = s.either(s.negated(self._layout.has_row), self._code.is_aborting)
        return s.when(is_adopted, [s.do(call)])

    def _adopted_timeout(self, option: n.Option) -> n.After:
        if not isinstance(option.value, n.Duration) or self._layout.id_type != s.STRING:
            message = "the timeout of an adopted run needs a constant duration and a String id"
            raise InvalidWorkflow(MISPLACED, message, self._node, "remove `adopts`")
        expire = self._if_adopted(s.call(self._jobs["timeout"], self._id))
        body: Lines = [s.let(self._id, "_id"), expire]
        timeout = n.After(option.value.milliseconds, s.block(body), self._node.name)
        return self._layout.placer.node(timeout, self._point.span)

    def _adopt_callback(self, role: str) -> None:
        call, code = self._node.value, self._code
        assert isinstance(call, n.Call)
        name = f"{call.name}_{role}"
        is_taken = name in code.handlers or name in handlers_of(self._layout.cell)
        if is_taken or "." in name or call.args[:1] != (n.Name(self._id),):
            fix = "give it a handler of its own in this cell, with the id first and no callbacks"
            message = f"step '{self._node.name}' cannot adopt the jobs of its handler"
            raise InvalidWorkflow(MISPLACED, message, self._node, fix)
        job = code.handlers[self._jobs[role]]
        params = {param.name: param.type for param in job.params[2:]}
        body: Lines = [self._if_adopted(s.call(job.name, self._id, self._id, *params))]
        code.define(name, params, Header(None, self._layout.as_system), body, self._point.span)
