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

from __future__ import annotations

from dataclasses import replace

from somart.core.model import workflow_spec as w

from ..frontend import nodes as n
from ..frontend.program import handlers_of
from . import syntax as s
from .control_flow import leaves
from .errors import MISPLACED, InvalidWorkflow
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
            self._job("timeout", {}, self._on_run(body))
        if "enter" in step.roles:
            code = (node, *self._point.rest)
            params = self._layout.outline.variables(self._point, code)
            self._layout.store(params, node)
            call = self._code.resume(self._caller(params), self._point, "begin", params, code)
            self._job("enter", {}, [self._layout.read_row, self.if_there([s.do(call)], params)])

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

    def cancel_timeout(self) -> Lines:
        timeout = self._jobs.get("timeout")
        return [n.Cancel(timeout, (n.Name(self._id),))] if timeout else []

    def _fail(self) -> Lines:
        """Return code that handles a timeout, or the failure in the variable `_error`."""
        node, point = self._node, self._point
        if node.otherwise is None:
            return [self.abort()] if self.step.callee else self.succeed()
        params = self.step.variables | ({node.error.name: s.MAP} if node.error else {})
        caller = self._caller(params)
        if not leaves(node.otherwise):  # the caller lacks the result, and so passes `()`
            params = params | self._result_variable
        call = s.do(self._code.resume(caller, point, "else", params, point.otherwise))
        return [s.let(node.error.name, "_error"), call] if node.error else [call]

    @property
    def _result_variable(self) -> Variables:
        bound = self._layout.outline.bound_by(self._node)
        return {name: self._layout.stored.type_at(variable) for name, variable in bound.items()}

    def _caller(self, variables: Variables) -> Caller:
        return Caller(self._node.name, variables, n.Step if self.step.callee else None)

    def _on_run(self, body: Lines) -> Lines:
        return [self._layout.read_row, self.if_there(body)]

    def _job(self, role: str, params: Variables, body: Lines, *annotations: str) -> None:
        is_callback = role in ("done", "failed") and self.step.is_outside
        was = None if is_callback else self._layout.was(self.step.roles[role], self._node)
        head = Header(None, annotations, was)
        self._code.define(self._jobs[role], params, head, body, self._point.span)

    # --- calls ---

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
            self._job("failed", params | {"_error": s.MAP}, self._on_run(self._fail()))

    def _call_inside(self, call: n.Call, params: Variables) -> Lines:
        """The next code is another job, so that its errors do not count against this call."""

        def report(role: str, outcome: n.Expr) -> Lines:
            return [s.later(self._jobs[role], self._id, *params, outcome)]

        if not self.step.may_fail or any(option.word == "tries" for option in self._node.options):
            return report("done", call)
        error, status = s.field("_outcome", "error"), s.field("_outcome", "status")
        is_rejected = s.both(s.is_present(error), s.binary(status, "<", n.Int(500)))
        failure = s.map_of({"error": error, "status": status, "outcome_unknown": n.Bool(False)})
        result = n.Propagate(n.Name("_outcome"))
        return [
            s.let("_outcome", n.Try(call)),
            s.when(is_rejected, report("failed", failure), report("done", result)),
        ]

    def _part(self, operation: str, index: s.Operand, *args: s.Operand) -> n.Method:
        return s.method(self._layout.parts, operation, s.pair(self._id, index), *args)

    def _fan_in(self, params: Variables, result: n.TypeRef) -> None:
        """Count the parts without touching the run's row."""
        run, pending = self._id, self._layout.pending
        left = s.binary(s.method(pending, "get", run), "??", n.Int(0))
        count: Lines = [
            s.let("_pending", s.binary(left, "-", n.Int(1))),
            s.do(s.method(pending, "set", run, "_pending")),
            s.when(s.equal("_pending", n.Int(0)), [s.later(self._jobs["join"], run)]),
        ]
        keep = [s.do(self._part("set", "_index", "_result"))] if self._node.result else []
        self._job("done", params | {"_result": result}, [*keep, *count])
        join: Lines = [s.do(s.method(pending, "delete", run))]
        if self._node.result:
            join += self._collect_results()
        if self.step.may_fail:
            is_unknown = s.equal(s.field("_error", "outcome_unknown"), n.Bool(True))
            is_kept = s.either(s.negated(self._part("has", ERROR_PART)), is_unknown)
            note = s.when(is_kept, [s.do(self._part("set", ERROR_PART, "_error"))])
            self._job("failed", params | {"_error": s.MAP}, [note, *count])
            failure = [s.do(self._part("delete", ERROR_PART)), *self._fail(), s.returning()]
            join.append(s.let("_error", self._part("get", ERROR_PART)))
            join.append(s.when(s.is_present("_error"), failure))
        self._job("join", {}, self._on_run([*join, *self.succeed()]))

    def _collect_results(self) -> Lines:
        count = s.binary(s.field("_run", w.PART_COUNT), "??", n.Int(0))
        read = n.Lambda("_index", self._part("get", "_index"))
        return [
            s.let("_indexes", s.call("range", n.Int(0), count)),
            s.let("_result", s.call("map", "_indexes", read)),
            n.For("_index", n.Name("_indexes"), s.block([s.do(self._part("delete", "_index"))])),
        ]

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
        return s.when(s.negated(self._layout.has_row), [s.do(call)])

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
