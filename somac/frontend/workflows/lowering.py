"""Generates the state machine, the slots and the jobs of one workflow."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from somart.core.model import workflow_spec as w

from .. import nodes as n
from ..ast_walk import walk
from ..program import LoweredWorkflow, handlers_of, sections
from .layout import Layout, StepLayout
from .outline import MISPLACED, InvalidWorkflow, Variables, leaves, steps_in
from .template import Statements
from .transactions import Caller, Transactions
from .variable_types import ANY, INT, MAP, item_of, plain

_MACHINE_PROPERTIES = ("rows", "public")
_BYPASS = "bypass_policies"


class WorkflowLowering:
    """Lowers a workflow to `sections` of its cell, and the `record` type of its runs."""

    def __init__(self, layout: Layout) -> None:
        self._layout, self._id, self._quote = layout, layout.id, layout.template.quote
        self._code = Transactions(layout)
        cells = layout.declarations.program.all_cells
        # Jobs inherit their caller, so a run that starts and wakes as the system stays so.
        self._as_system = [_BYPASS] * any(sections(cell, n.Policy) for cell in cells)
        self._timers: list[n.After] = []
        self._roles: dict[str, str] = {}
        start = self._start()
        for step in layout.steps.values():
            self._step(step)
        self._wake()
        self._operations()
        for conversion in layout.conversions:
            self._conversion(conversion)
        self._machine = self._state_machine()
        handlers = self._code.handlers.values()
        self.sections: list[n.Section] = [self._memory(), self._machine, start, *handlers]
        self.sections += self._timers
        fields = "".join(f", {name}: {self._quote(kind)}" for name, kind in layout.fields.items())
        text = f"cell type {layout.record} {{ {w.POSITION}: String{fields} }}"
        self.record: n.Cell = replace(self._parse("record_type", text), name_span=layout.span)

    def summary(self) -> LoweredWorkflow:
        layout, flow = self._layout, self._layout.flow
        targets = dict.fromkeys(edge.target for edge in self._machine.transitions)
        spec = w.WorkflowSpec(
            flow.name,
            flow.span.line,
            layout.runs,
            tuple(step.spec for step in layout.steps.values()),
            tuple(state for state in targets if state not in layout.steps),
            self._roles,
            any(isinstance(node, n.While) and steps_in(node) for node in walk(flow)),
            tuple(sorted(layout.skipped)),
            layout.adopts,
        )
        spans = frozenset(layout.template.spans)
        return LoweredWorkflow(layout.declarations.cell.name, flow, spec, spans)

    def _parse(self, rule: str, text: str) -> Any:
        return self._layout.template.parse(rule, text, self._layout.span)

    def _memory(self) -> n.Memory:
        layout = self._layout
        types = {"runs": f"{layout.id_type}, {layout.record}"}
        if any(step.node.kind == w.ALL for step in layout.steps.values()):
            types |= {"pending": f"{layout.id_type}, Int", "parts": f"({layout.id_type}, Int), Any"}
        words = ["persistent", *({"encrypted"} & layout.properties.keys())]
        words += ["public"] * bool(self._as_system)
        slots = (
            f"{layout.name(role)}: Map<{args}> {_brackets(*words, *layout.was(role))}\n"
            for role, args in types.items()
        )
        memory: n.Memory = self._parse("memory", f"memory {{ {''.join(slots)} }}")
        return memory

    def _state_machine(self) -> n.Machine:
        layout, flow = self._layout, self._layout.flow
        spans = {w.NEW: layout.span} | {x: step.point.span for x, step in layout.steps.items()}
        edges = tuple(
            n.Transition(state, target, span=spans.get(target, span))
            for state, span in spans.items()
            for target in self._code.targets(state)
        )
        renamed = tuple(n.RenamedState(x.name, x.was, span=x.span) for x in steps_in(flow) if x.was)
        props = tuple(prop for prop in flow.properties if prop.name in _MACHINE_PROPERTIES)
        return n.Machine(
            flow.name, None, props, w.NEW, edges, True, flow.was, renamed, span=layout.span
        )

    def _start(self) -> n.Handler:
        layout, flow = self._layout, self._layout.flow
        params = {name: kind for name, kind in layout.outline.params.items() if name != self._id}
        call = self._code.run(
            Caller(w.NEW, params), layout.name("start"), params, layout.outline.code, layout.span
        )
        used = f"workflow '{flow.name}' already has a run with this id"
        body = self._parse(
            "block", f'{{ require {self._code.is_new} else 409 "{used}" {call} return }}'
        )
        words = (*flow.annotations, *self._as_system)
        return n.Handler(flow.name, flow.params, words, body, named=flow.named, span=flow.span)

    # --- the jobs of steps ---

    def _job(self, step: StepLayout, role: str, params: Variables, body: str, *words: str) -> None:
        is_callback = role in ("done", "failed") and step.is_outside
        was = [] if is_callback else self._layout.was(step.roles[role], step.node)
        head = _brackets(*words, *was)
        self._code.define(step.spec.handlers[role], params, head, body, step.point.span)

    def _if_at(self, step: StepLayout, body: str, variables: Variables | None = None) -> str:
        """Return code that loads the variables of a run and runs `body`, if it is at the step."""
        if self._layout.adopts:
            return f'if {self._layout.status} == "{step.node.name}" {{ {body}\nreturn }}\n'
        loads = "".join(
            f"let {name} = _run.{name}\n"
            + f"ensure {name} != ()\n" * (not kind.optional and kind != ANY)
            for name, kind in (step.variables if variables is None else variables).items()
        )
        is_there = f'_run != () && _run.{w.POSITION} == "{step.spec.position}"'
        return f"if {is_there} {{ {loads} {body}\nreturn }}\n"

    @property
    def _load(self) -> str:
        return f"let _run = {self._layout.row}\n"

    def _caller(self, step: StepLayout, variables: Variables) -> Caller:
        return Caller(step.node.name, variables, n.Step if step.callee else None)

    def _succeed(self, step: StepLayout) -> str:
        """Return code that continues after a step, with the variable `_result` if it has one."""
        outline, node, point = self._layout.outline, step.node, step.point
        params = step.variables | outline.bound_by(node)
        call = self._code.resume(self._caller(step, params), point, "next", params, point.rest)
        return f"let {node.result.name} = _result\n{call}" if node.result else call

    def _fail(self, step: StepLayout) -> str:
        """Return code that handles a step's timeout, or its failure in the variable `_error`."""
        node, point = step.node, step.point
        params = step.variables | ({node.error.name: MAP} if node.error else {})
        caller = self._caller(step, params)
        if node.otherwise is None:
            return self._code.abort(caller, point) if step.callee else self._succeed(step)
        if not leaves(node.otherwise):  # the caller lacks the result, and so passes `()`
            params = params | self._layout.outline.bound_by(node)
        call = self._code.resume(caller, point, "else", params, point.otherwise)
        return f"let {node.error.name} = _error\n{call}" if node.error else call

    def _step(self, step: StepLayout) -> None:
        layout, node = self._layout, step.node
        if step.callee:
            self._call(step, step.callee[1])
        elif "timeout" in step.roles:
            body = self._fail(step)
            if node.otherwise:  # a signal counts although its wake-up has not run yet
                body = f"if {self._quote(node.value)} {{ {self._succeed(step)} }} else {{ {body} }}"
            self._job(step, "timeout", {}, self._load + self._if_at(step, body))
        if "enter" in step.roles:
            code = (node, *step.point.rest)
            params = layout.outline.variables(step.point, code)
            layout.store(params, node)
            call = self._code.resume(self._caller(step, params), step.point, "begin", params, code)
            self._job(step, "enter", {}, self._load + self._if_at(step, call, params))
        if layout.adopts:
            self._adopt(step)

    def _call(self, step: StepLayout, callee: n.Handler) -> None:
        node, jobs = step.node, step.spec.handlers
        assert isinstance(node.value, n.Call)
        args = {f"_{x.name}_": plain(x.type) for x in callee.params[: len(node.value.args)]}
        params = ({"_index": INT} if node.kind == w.ALL else {}) | args
        names = tuple(n.Name(name, span=step.point.span) for name in args)
        call, own = self._quote(replace(node.value, args=names)), ", ".join((self._id, *params))
        if step.is_outside:
            self._job(step, "call", params, call, "outside")
        else:
            # The next code is another job, so that its errors do not count against this call.
            body = f"later {jobs['done']}({own}, {call})"
            if step.may_fail and not any(option.word == "tries" for option in node.options):
                error = "{ error: _outcome.error, status: _outcome.status, outcome_unknown: false }"
                body = f"""let _outcome = try {{ {call} }}
                    if _outcome.error != () && _outcome.status < 500 {{
                        later {jobs["failed"]}({own}, {error})
                    }} else {{ later {jobs["done"]}({own}, _outcome?) }}"""
            self._job(step, "call", params, body)
        result = self._layout.outline.result_type(node) if node.result else ANY
        if node.kind == w.ALL:
            return self._fan_in(step, params, result)
        body = self._load + self._if_at(step, self._succeed(step))
        self._job(step, "done", params | {"_result": result}, body)
        if step.may_fail:
            body = self._load + self._if_at(step, self._fail(step))
            self._job(step, "failed", params | {"_error": MAP}, body)
        return None

    def _fan_in(self, step: StepLayout, params: Variables, result: n.TypeRef) -> None:
        """Count the parts without touching the run's row. The part -1 holds an error."""
        run, pending, parts = self._id, self._layout.pending, self._layout.parts
        count = f"""
            let _pending = ({pending}.get({run}) ?? 0) - 1
            {pending}.set({run}, _pending)
            if _pending == 0 {{ later {step.spec.handlers["join"]}({run}) }}"""
        keep = f"{parts}.set(({run}, _index), _result)" if step.node.result else ""
        self._job(step, "done", params | {"_result": item_of(result) or ANY}, keep + count)
        join = f"{pending}.delete({run})\n"
        if keep:
            join += f"""let _indexes = range(0, _run.{w.PART_COUNT} ?? 0)
                let _result = _indexes |> map(_index => {parts}.get(({run}, _index)))
                for _index in _indexes {{ {parts}.delete(({run}, _index)) }}\n"""
        if step.may_fail:
            body = f"""if !{parts}.has(({run}, -1)) || _error.outcome_unknown == true {{
                {parts}.set(({run}, -1), _error) }}"""
            self._job(step, "failed", params | {"_error": MAP}, body + count)
            join += f"""let _error = {parts}.get(({run}, -1))
                if _error != () {{ {parts}.delete(({run}, -1))  {self._fail(step)}\nreturn }}\n"""
        self._job(step, "join", {}, self._load + self._if_at(step, join + self._succeed(step)))

    def _adopt(self, step: StepLayout) -> None:
        """Continue the entities of a handwritten machine, whose jobs and timeouts are its own."""
        layout, jobs, code = self._layout, step.spec.handlers, self._code
        if step.variables or step.node.kind == w.ALL:
            message = f"adopted runs have no variables or parts, but '{step.node.name}' needs some"
            raise InvalidWorkflow(MISPLACED, message, step.node, "read the values from a slot")
        is_adopted = f"!{layout.runs}.has({self._id})"
        for option in () if step.callee else step.job_options():
            if not isinstance(option.value, n.Duration) or layout.id_type != "String":
                message = "the timeout of an adopted run needs a constant duration and a String id"
                raise InvalidWorkflow(MISPLACED, message, step.node, "remove `adopts`")
            body = f"let {self._id} = _id  if {is_adopted} {{ {jobs['timeout']}({self._id}) }}"
            text = f"after {option.value.milliseconds}ms in {step.node.name} {{ {body} }}"
            self._timers.append(layout.template.parse("after", text, step.point.span))
        for role in ("done", "failed") if step.callee and step.is_outside else ():
            name = f"{getattr(step.node.value, 'name', '')}_{role}"
            if role not in jobs:
                continue
            takes_id = getattr(step.node.value, "args", ())[:1] == (n.Name(self._id),)
            is_taken = name in code.handlers or name in handlers_of(layout.declarations.cell)
            if is_taken or "." in name or not takes_id:
                fix = (
                    "give it a handler of its own in this cell, with the id first and no callbacks"
                )
                message = f"step '{step.node.name}' cannot adopt the jobs of its handler"
                raise InvalidWorkflow(MISPLACED, message, step.node, fix)
            params = {param.name: param.type for param in code.handlers[jobs[role]].params[2:]}
            body = f"if {is_adopted} {{ {jobs[role]}({', '.join((self._id, self._id, *params))}) }}"
            code.define(name, params, _brackets(*self._as_system), body, step.point.span)

    # --- handlers of the whole workflow ---

    def _handler(self, role: str, head: str, body: str) -> None:
        self._code.define(self._layout.name(role), {}, head, body, self._layout.span)

    def _entry(self, role: str, body: str, *words: str) -> None:
        self._roles[role] = self._layout.name(role)
        self._handler(role, _brackets(*words, *self._layout.was(role)), body)

    def _cancel(self, step: StepLayout) -> str:
        timeout = step.spec.handlers.get("timeout")
        return f"cancel {timeout}({self._id})\n" if timeout else ""

    def _wake(self) -> None:
        layout, steps = self._layout, self._layout.steps.values()
        waits = "".join(
            self._if_at(
                x, f"if {self._quote(x.node.value)} {{ {self._cancel(x)} {self._succeed(x)} }}"
            )
            for x in steps
            if x.node.kind == w.UNTIL
        )
        known = "".join(
            f'if _run.{w.POSITION} == "{x.spec.position}" {{ return }}\n' for x in steps
        )
        foreign = 'require false else 503 "the run belongs to another version of the workflow"'
        # It exists without waits too, for the wake-ups that an earlier version has enqueued.
        self._entry("wake", f"{self._load} {waits} if _run == () {{ return }} {known} {foreign}")
        is_running = (
            f'{layout.status} != "{w.NEW}"' if layout.adopts else f"{layout.runs}.has({self._id})"
        )
        if waits:
            body = f"if {is_running} {{ later {layout.name('wake')}({self._id}) }}"
            self._handler("signal", _brackets(*self._as_system), body)

    def _operations(self) -> None:
        layout, run = self._layout, self._id
        unabortable = 'require false else 409 "the run has ended, or is compensating"'
        self._entry("abort", self._load + "".join(self._aborts()) + unabortable, *self._as_system)
        self._handler(
            "is_aborting", "-> Bool", f"{self._load} _run != () && _run.{w.ABORTING} == true"
        )
        if layout.skipped:
            body = f"{self._load} if _run == () {{ return map() }}  _run.{w.SKIPPED} ?? map()"
            self._handler("skipped", "-> Map", body)
        if "keep" in layout.properties:
            self._entry("forget", f"if !{layout.runs}.has({run}) {{ forget({run}) }}")

    def _aborts(self) -> Iterator[str]:
        layout = self._layout
        for step in (step for step in layout.steps.values() if not step.spec.in_undo):
            if step.callee:  # its outcome decides what there is to undo
                kept = () if layout.adopts else (x for x in layout.fields if x != w.ABORTING)
                fields = "".join(f", {name}: _run.{name}" for name in kept)
                row = f'{w.POSITION}: "{step.spec.position}", {w.ABORTING}: true{fields}'
                body = f"{layout.runs}.set({self._id}, {layout.record} {{ {row} }})"
                yield self._if_at(step, body, {})
            else:
                call = self._code.abort(self._caller(step, step.variables), step.point)
                yield self._if_at(step, self._cancel(step) + call)

    def _conversion(self, conversion: n.RunConversion) -> None:
        """Add the function that gives a migrated run its new variables and its skipped steps."""
        layout, body = self._layout, ""
        for move in conversion.moves:
            fields = [f'"{w.skip_mark(name)}": true' for name in move.skipped]
            known = layout.steps.get(move.source)
            body += f'if _step == "{known.spec.stored if known else move.source}" {{'
            for name, value in move.values:  # one that a later version has dropped is ignored
                let = n.Let(name, value, layout.fields.get(name), span=value.span)
                body += f"{self._quote(Statements((let,)))}\n"
                fields.append(f"{name}: {name}")
            body += f"return {{ {', '.join(fields)} }} }}\n"
        params = {"_step": n.TypeRef("String"), "old": MAP}
        self._code.define(conversion.handler, params, "-> Map", f"{body} map()", conversion.span)


def _brackets(*words: str) -> str:
    return f"[{', '.join(words)}]" if words else ""
