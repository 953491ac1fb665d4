"""Runs one transaction symbolically, and records the rows that it uses without a policy."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import bound_names, walk
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.policies import READ
from ...frontend.program import LoweredWorkflow, slots_of
from ...resolve.access.policies import slots_at
from ...resolve.access.public_copies import slots_in_value
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation, effects_of
from ..memory_model import values as v
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from ..symbolic.declared_types import argument
from ..symbolic.execution import Execution
from .outcome_log import LoggingInterpreter, OutcomeLog
from .rows import Access, AccessContext
from .scans import PICKS, TESTS, guarded_code, scans_of
from .traced_memory import Job, Run, TracedMemory

SENT_FIELDS = ("headers", "cookies")


class Untraced(NamedTuple):
    """Code that is not modelled, and may therefore do all that it mentions."""

    bodies: tuple[Body, ...]
    is_system: bool


class _OpenScan:
    """The rows of a scan that no code has used yet. `position` is that of the latest item."""

    def __init__(self, reads: list[Access], rows: Value) -> None:
        self.reads = reads
        self.position: Term | None = None
        self._item = rows.item
        self.rows = replace(rows, item=self._noted_item)

    def _noted_item(self, position: Term) -> Value:
        self.position = position
        return self._item(position)


class Tracer(LoggingInterpreter):
    """The interpreter of one transaction. `passwords` are the results of `check_password`."""

    context: AccessContext
    memory: TracedMemory

    def __init__(
        self, context: AccessContext, run: Execution, entry: Body, log: OutcomeLog
    ) -> None:
        super().__init__(context, run, log)
        self.memory.entry, self.memory.node = entry, entry.root
        self.passwords: list[Term] = []
        self._effects = effects_of(context.program)
        self._scans = scans_of(context.program)
        self._reads: dict[int, list[Access]] = {}  # of the latest value of each node, by its id
        self._open: dict[int, _OpenScan] = {}  # by the id of the node that passes it on
        self._loop_rows: dict[int, list[Access]] = {}  # by the id of the code that uses them

    def _new_memory(self) -> TracedMemory:
        return TracedMemory(self)

    def value(self, node: n.Node) -> Value:
        for read in self._loop_rows.pop(id(node), ()):
            self.memory.record(read)
        outer, self.memory.node = self.memory.node, node
        value = super().value(node)
        if isinstance(node, n.Name | n.Field | n.Method | n.Call):
            if use := self._effects.at(self.frame.body, node):
                self._note_operation(use, value)
            value = self._after_scan(node, value)
        self.memory.node = outer
        return value

    def _field(self, target: Value, node: n.Field) -> Value:
        """Give the headers and cookies of a request their type, since they may be credentials."""
        if node.name not in SENT_FIELDS or not self._is_request(target):
            return super()._field(target, node)
        strings = n.TypeRef("Map", (n.TypeRef("String"), n.TypeRef("String")))
        return argument(self.context.program, f"{self.run.name} .{node.name}", strings)

    def _is_request(self, value: Value) -> bool:
        handler, size = self.memory.entry.handler, value.size
        params = self.context.program.requests(handler) if handler else ()
        names = [f"{self.run.name} {param}" for param in params]
        is_whole = t.has_role(size, "input") and not size.data.path
        return is_whole and size.data.name in names

    def _note_operation(self, use: Operation, result: Value) -> None:
        """Record the reads that the memory does not see row by row."""
        if use.name == "check_password":
            self.passwords.append(result.truth)
        is_read = use.effects & (Effect.READ_SLOT | Effect.READ_STATE)
        if not is_read or use.name in ("get", "has", "get_status", "backend"):
            return
        slots = slots_at(self.context.program, use)
        reads = [read for slot in slots for read in self.memory.scan_of(slot)]
        if self._scans.source(use.body, use.node):
            self._reads[id(use.node)] = reads
        else:
            for read in reads:
                self.memory.record(read)

    # --- Scans ------------------------------------------------------------------------------------

    def _after_scan(self, node: n.Node, value: Value) -> Value:
        """Record the rows of a scan that a node uses, or else leave that to its user."""
        if isinstance(node, n.Call) and node.args and node.name in (PICKS | TESTS):
            self._use_matches(node)
        if (source := self._scans.source(self.frame.body, node)) is None:
            return value
        # A variable keeps its own scan, even if the same code has run again with other rights.
        reads = [read for read in self._reads.get(id(source), ()) if not read.is_checked]
        self._reads[id(node)] = reads
        self._open.pop(id(node), None)
        if not (reads and value.cases):
            return value
        if self._scans.is_passed_on(self.frame.body, node):
            scan = self._open[id(node)] = _OpenScan(reads, value)
            return scan.rows
        for read in reads:
            self.memory.record(read, value.member(read.key))
        return value

    def _use_matches(self, call: n.Call) -> None:
        if (scan := self._open.pop(id(call.args[0]), None)) is None:
            return
        picked = scan.position if call.name in PICKS else None
        for read in scan.reads:
            key = picked or read.key
            passes = self._may_pass(call.args[1], scan.rows.item(key)) if call.args[1:] else TRUE
            self.memory.record(self._at(read, key), t.and_(scan.rows.member(key), passes))

    def _may_pass(self, test: n.Node, item: Value) -> Term:
        run, before = self.run, self.run.now
        run.now = replace(before, path=TRUE, failed=FALSE)
        function = self.value(test).call
        passes = self.ops.truthy(function(item)) if function else TRUE
        failed, run.now = run.now.failed, before
        return t.or_(passes, failed)

    def bind(self, node: n.Node, value: Value) -> None:
        super().bind(node, value)
        if isinstance(node, n.For) and (scan := self._open.get(id(node.iterable))):
            rows = [self._at(read, scan.position or read.key) for read in scan.reads]
            self._loop_rows[id(guarded_code(node))] = rows

    def _at(self, read: Access, key: Term) -> Access:
        return read._replace(key=key, old=self.context.row(read.state, read.table, key))

    # --- Failures ---------------------------------------------------------------------------------

    def _require(self, node: n.Require) -> None:
        """Keep the reads whose values the message of a rejection may show."""
        run, fails = self.run, t.not_(self._constraint(node.constraint))
        if node.refusal and any(isinstance(x, n.Name | n.Call) for x in walk(node.refusal)):
            with run.when(fails):
                self.value(node.refusal.value)
                reads = [(x, x.subject) for x in run.now.observations if _is_read(x.subject)]
                run.finalize(seen for seen, read in reads if self._may_show(node.refusal, read))
        run.fail(fails)

    def _may_show(self, refusal: n.Refusal, read: object) -> bool:
        assert isinstance(read, Access)
        shown = slots_in_value(self.context.program, self.memory.entry, refusal.value)
        return id(self.context.slot_of(read.table)) in shown

    def _try(self, node: n.Try) -> Value:
        """Undo the writes and jobs of an attempt that fails. Variables may keep what it read."""
        earlier, outcome = self.run.now.observations, super()._try(node)
        succeeds = outcome.field("error").is_(v.UNIT)
        own = self.run.now.observations[len(earlier) :]
        kept = (x if x.is_final or _is_read(x.subject) else x.under(succeeds) for x in own)
        self.run.now.observations = (*earlier, *kept)
        return outcome

    # --- Calls ------------------------------------------------------------------------------------

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value:
        run, earlier = self.run, self.run.now.observations
        result = super().call(body, args, node)
        if body.kind == "invariant":  # Like a rule, it sees all rows, and can only reject.
            run.now.observations = earlier
        for flow in self.context.program.workflows:
            if (flow.cell, flow.spec.name) == (body.cell.name, body.name):
                self._start_run(flow, body.cell, len(earlier))
        return result

    def unknown_call(self, what: str, node: n.Node, bodies: Sequence[Body] | None = None) -> Value:
        # A lambda is created by code that this transaction reaches.
        self.run.observe(Untraced(tuple(bodies or [self.memory.entry]), self.run.caller is None))
        return super().unknown_call(what, node, bodies)

    def _start_run(self, flow: LoweredWorkflow, cell: n.Cell, first: int) -> None:
        """Tie the jobs since `first` to their new run, and add the runtime's wake-ups."""
        now, table = self.run.now, self.context.table_of(slots_of(cell)[flow.spec.runs])
        own = list(now.observations[first:])
        rows = [(x, x.subject) for x in own if isinstance(x.subject, Access)]
        rows = [(seen, access) for seen, access in rows if access.table is table and access.new]
        if not rows:
            return
        key = rows[0][1].key
        run = Run(table, key, _constants(flow, [access.new or v.NOTHING for _, access in rows]))
        for at, seen in enumerate(own):
            if isinstance(job := seen.subject, Job) and job.callee.name in flow.names:
                own[at] = replace(seen, subject=job._replace(run=job.run or run))
        wake = self._resolution.own_handler(cell, flow.spec.handlers["wake"])
        assert wake is not None
        run_id = self.context.value_at(table, key, v.NULL, "_key")
        wake_up = Job(wake, (run_id,), self.run.caller is None, run)
        own += (replace(seen, subject=wake_up) for seen, _ in rows)
        now.observations = (*now.observations[:first], *own)


def _is_read(subject: object) -> bool:
    return isinstance(subject, Access) and subject.operation == READ


def _constants(flow: LoweredWorkflow, rows: Sequence[Value]) -> dict[str, Value]:
    """Return the variables of a new run that nothing assigns again."""
    names = [param.name for param in flow.node.params]
    bound = Counter([*names, *(x for node in walk(flow.node.body) for x in bound_names(node))])
    names += (node.name for node in flow.node.body.statements if isinstance(node, n.Let))
    constants = {}
    for name in (name for name in names if bound[name] == 1):
        first, *others = (row.field(name) for row in rows)
        is_same = all(fingerprint(other) == fingerprint(first) for other in others)
        if is_same and first.may_be(*v.PRESENT):
            constants[name] = first
    return constants


def fingerprint(value: Value) -> object:
    """Return something that is equal for two values only if they are equal."""
    if value.may_be(v.OTHER, v.FLOAT, *v.COMPOSITES):
        return (*value.cases.items(), value.identity) if value.identified is TRUE else value
    return tuple(value.cases.items()), value.number, value.truth, value.atom
