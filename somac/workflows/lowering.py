"""Generates the state machine, the slots and the entry points of one workflow.

    workflow flow(id: String, n: Int) { step a: sleep 1d }

becomes

    memory { _wf_flow__runs: Map<String, Run_Shop_flow> [persistent] }
    state flow { initial: new  new -> a -> done  a -> failed }
    on flow(id: String, n: Int) { require <no run has this id> …  _wf_flow__start(id, n) }
    cell type Run_Shop_flow { _position: String, …, n: Int? }

with the jobs of its steps, and handlers that wake, abort and cancel a run.
"""

from somart.core.model import workflow_spec as w

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.program import LoweredWorkflow
from ..resolve.annotations.slot_annotations import written_annotations
from . import syntax as s
from .control_flow import handles_failure, steps_in
from .encryption import can_encrypt
from .layout import Layout
from .step_jobs import StepJobs
from .syntax import Lines
from .transactions import RETURNS_BOOL, Caller, Header, Transactions

_MACHINE_PROPERTIES = ("rows", "public")


class WorkflowLowering:
    """Lowers a workflow to `sections` of its cell, and the `record` type of its runs."""

    def __init__(
        self, layout: Layout, may_precede_row: bool, is_cancellable: bool, secret: str
    ) -> None:
        self._layout, self._id, self._secret = layout, layout.id, secret
        self._is_encrypted = written_annotations(layout.flow).encrypted
        is_exposed = bool(secret) and not self._is_encrypted
        self._encrypts = is_exposed and can_encrypt(layout.resolution.program, layout.cell)
        self._code = Transactions(layout, is_cancellable)
        self._steps = [StepJobs(layout, self._code, step) for step in layout.steps.values()]
        self._roles: dict[str, str] = {}
        start, timers = self._start(may_precede_row), list[n.After]()
        for jobs in self._steps:
            jobs.define()
            if layout.adopts:
                timers += jobs.adopt()
        self._wake()
        self._aborts()
        self._operations()
        for conversion in layout.conversions:
            self._conversion(conversion)
        self._machine, self._memory = self._state_machine(), self._slots()
        handlers = self._code.handlers.values()
        self.sections: list[n.Section] = [self._memory, self._machine, start, *handlers, *timers]
        self.record = self._record()

    def summary(self) -> LoweredWorkflow:
        layout, flow = self._layout, self._layout.flow
        targets = dict.fromkeys(edge.target for edge in self._machine.transitions)
        keep = layout.properties.get("keep")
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
            retried=tuple(x.name for x in steps_in(flow) if "tries" in (o.word for o in x.options)),
            cleanups=tuple(name for name, step in layout.steps.items() if step.is_cleanup),
            handled=tuple(x.name for x in steps_in(flow) if handles_failure(x)),
            bypasses=bool(layout.rights),
            keep=getattr(keep.args[0], "milliseconds", 0) if keep else 0,
            secret=self._secret,
            encrypts=self._encrypts,
            accepts_edit=layout.accepts_edit,
            equivalents=layout.equivalents,
        )
        names = (*self._code.handlers, *(slot.name for slot in self._memory.slots))
        return LoweredWorkflow(
            layout.cell.name,
            flow,
            spec,
            spans=frozenset(layout.placer.spans),
            names=frozenset(filter(w.is_generated, names)),  # adopted callbacks keep their names
            start=layout.name("start"),
            parts=layout.parts,
            record=layout.record,
            kept=layout.kept,
            is_cancellable=self._code.is_cancellable,
            calls_outside=any(step.is_outside for step in layout.steps.values()),
        )

    def _record(self) -> n.Cell:
        layout = self._layout
        types = {w.POSITION: s.STRING, **layout.fields}
        fields = n.RecordFields(tuple(n.Param(name, kind) for name, kind in types.items()))
        record = n.Cell("type", layout.record, (fields,), name_span=layout.span)
        return layout.placer.node(record, layout.span)

    def _slots(self) -> n.Memory:
        layout, key = self._layout, self._layout.id_type
        types = {"runs": (key, n.TypeRef(layout.record))}
        if any(step.node.kind == w.ALL for step in layout.steps.values()):
            types |= {"pending": (key, s.INT), "parts": (n.TypeRef(n.TUPLE, (key, s.INT)), s.ANY)}
        words = ["persistent"]
        if self._encrypts or self._is_encrypted:
            words.append("encrypted")
        if layout.as_system:
            words.append("public")
        properties = tuple(map(n.Property, words))
        slots = tuple(
            n.Slot(layout.name(role), n.TypeRef(s.MAP.name, args), properties, layout.was(role))
            for role, args in types.items()
        )
        return layout.placer.node(n.Memory(slots), layout.span)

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

    def _start(self, may_precede_row: bool) -> n.Handler:
        layout, flow = self._layout, self._layout.flow
        params = {param.name: s.plain(param.type) for param in flow.params[1:]}
        call = self._code.run(
            Caller(w.NEW, params), layout.name("start"), params, layout.outline.code, layout.span
        )
        used = s.text(f"workflow '{flow.name}' already has a run with this id")
        lines: Lines = [s.do(layout.operation("start", n.Bool(may_precede_row)))]
        lines += [s.require(self._code.is_new, 409, used), s.do(call), s.returning()]
        body = layout.placer.node(s.block(lines), layout.span)
        words = (*flow.annotations, *layout.rights)
        return n.Handler(flow.name, flow.params, words, body, named=flow.named, span=flow.span)

    # --- handlers of the whole workflow ---

    def _handler(self, role: str, head: Header, body: Lines) -> None:
        self._code.define(self._layout.name(role), {}, head, body, self._layout.span)

    def _entry(self, role: str, body: Lines, *annotations: str) -> None:
        self._roles[role] = self._layout.name(role)
        self._handler(role, Header(None, annotations, self._layout.was(role)), body)

    def _unless_foreign(self) -> Lines:
        """Return code that fails for a run in `_run` that only another version can continue."""
        known = (s.is_absent("_run"), *(step.is_position for step in self._layout.steps.values()))
        foreign = s.reject(503, s.text("the run belongs to another version of the workflow"))
        return [*(s.when(is_there, [s.returning()]) for is_there in known), foreign]

    def _wake(self) -> None:
        """These exist without waits too, for the jobs that another version has enqueued."""
        layout = self._layout
        wake: Lines = [s.do(layout.operation("resume")), layout.read_row]
        holds: Lines = [layout.read_row]
        for jobs in (jobs for jobs in self._steps if not jobs.step.callee):
            wake += jobs.if_aborting()
            if jobs.step.node.kind == w.UNTIL:
                condition, watch = jobs.step.node.value, s.do(layout.operation("watch"))
                wake.append(jobs.if_there([s.when(condition, jobs.succeed(), [watch])]))
                yes, no = (s.returning(n.Bool(value)) for value in (True, False))
                holds.append(jobs.if_there([s.when(condition, [yes]), no]))
        self._entry("wake", [*wake, *self._unless_foreign()], *layout.rights)
        self._handler("holds", Header(s.ANY), [*holds, s.returning()])
        notify = s.do(s.call("run notify", "_watches", "_after", machine=layout.flow.name))
        name = layout.name("notify")
        params = (
            n.Param("_watches", s.LIST),
            n.Param("_after", s.STRING),
        )
        handler = n.Handler(name, params, (), s.block([notify]), was=layout.was("notify"))
        self._code.handlers[name] = layout.placer.node(handler, layout.span)

    def _aborts(self) -> None:
        layout = self._layout
        steps = [x for x in self._steps if not (x.step.spec.in_undo or x.step.is_cleanup)]
        marks = [jobs.if_there(jobs.request_abort(), {}) for jobs in steps]
        unabortable = s.reject(409, s.text("the run has ended, or is compensating"))
        self._entry("abort", [layout.read_row, *marks, unabortable], *layout.as_system)
        if self._code.is_cancellable:
            body: Lines = [s.do(layout.operation("check_cancel")), layout.read_row]
            self._handler("cancel", Header(), [*body, *marks, *self._unless_foreign()])

    def _operations(self) -> None:
        layout = self._layout
        if layout.kept:
            status = s.do(layout.visible_status)
            self._handler("status", Header(s.STRING, layout.as_system), [status])
        is_marked = s.equal(s.field("_run", w.ABORTING), n.Bool(True))
        is_aborting = s.do(s.both(s.is_present("_run"), is_marked))
        self._handler("is_aborting", RETURNS_BOOL, [layout.read_row, is_aborting])
        if layout.skipped:
            without_run = s.when(s.is_absent("_run"), [s.returning(s.map_of({}))])
            skipped = s.do(s.binary(s.field("_run", w.SKIPPED), "??", s.map_of({})))
            self._handler("skipped", Header(s.MAP), [layout.read_row, without_run, skipped])
        if "keep" in layout.properties:
            forget = s.do(s.call("forget", self._id, machine=layout.flow.name))
            self._entry("forget", [s.when(s.negated(layout.has_row), [forget])], *layout.as_system)

    def _conversion(self, conversion: n.RunConversion) -> None:
        """Add the function that gives a migrated run its new variables and its skipped steps."""
        layout, body = self._layout, Lines()
        for move in conversion.moves:
            entries: dict[str, s.Operand] = {w.skip_mark(x): n.Bool(True) for x in move.skipped}
            lets = Lines()
            for name, value in move.values:  # one that a later version has dropped is ignored
                lets.append(n.Let(name, value, layout.fields.get(name), span=value.span))
                entries[name] = name
            known = layout.steps.get(move.source)
            is_moved = s.equal("_step", s.text(known.spec.stored if known else move.source))
            body.append(s.when(is_moved, [*lets, s.returning(s.map_of(entries))]))
        body.append(s.do(s.map_of({})))
        params = {"_step": s.STRING, "old": s.MAP}
        self._code.define(conversion.handler, params, Header(s.MAP), body, conversion.span)
