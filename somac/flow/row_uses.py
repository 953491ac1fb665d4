"""Evaluates a call for the rows that it reads and stores, and for what is known at each write.

on rename(id: Int, name: String) { require users.has(id)  users.set(id, { name }) }

key: the argument `id`      row: record(name)      facts: users[id] != ()
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect, has_trait
from ..frontend.program import Program
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, effects_of
from ..resolve.code.jobs import job_calls
from . import values as v
from .evaluator import Evaluator
from .trace import Trace
from .typed_values import any_request
from .values import UNIT, Value

ARGUMENT = "argument "
"""Begins the operator of an argument of the entry point, which ends in the parameter's name."""
NEW = "new"
"""The operator of a value that no earlier call has had, such as the result of `next_id`."""
ROW, ROWS = "row of", "rows of"
"""The operators of a lookup and of any other read. The operands are the slot, and any key."""


class RowWrite(NamedTuple):
    """One `set`. The `facts` are the conditions that hold when it is reached."""

    operation: Operation
    slot: n.Slot
    key: Value
    row: Value
    facts: tuple[Value, ...]


class Record(NamedTuple):
    """The expression that has made a record, and the names of its fields."""

    node: n.Node
    fields: Collection[str]


def slot_value(slot: n.Slot) -> Value:
    return v.apply(f"slot {id(slot)}")


def facts_of(condition: Value) -> Iterator[Value]:
    """Yield the simplest conditions that follow from one."""
    opposite = v.negation(condition)
    if condition.operator == "&&":
        yield from (*facts_of(part) for part in condition.operands)
    elif opposite.operator == "||":
        yield from (*facts_of(v.negation(part)) for part in opposite.operands)
    else:
        yield condition


class RowEvaluator(Evaluator):
    """Evaluates one entry point with its helpers and jobs.

    `records` has the records by their digests, and `keys` the keys of each lookup by its node's id.
    `equalities` has the comparisons with `==`, and those with `!=` that are in no lambda.
    """

    def __init__(self, program: Program) -> None:
        super().__init__(program, Trace(), lambda _: _Operations(program, self))
        self.writes: list[RowWrite] = []
        self.records: dict[str, Record] = {}
        self.keys: defaultdict[int, list[Value]] = defaultdict(list)
        self.equalities: list[Value] = []
        self._lambda_depth = 0

    def evaluate(self, entry: Body) -> None:
        requests = self._program.requests(entry.handler) if entry.handler else ()
        args = [any_request() if x in requests else v.apply(ARGUMENT + x) for x in entry.params]
        self.call(entry, args)

    def text(self, node: n.Node) -> str:
        return ""

    def value(self, node: n.Node) -> Value:
        """Note the fields that a record has before any conversion fills in the others."""
        self._nodes += 1
        value = self._unconverted(node)
        if isinstance(node, n.Binary) and node.op == "==":
            self.equalities.append(value)
        elif isinstance(node, n.Binary) and node.op == "!=" and not self._lambda_depth:
            self.equalities.append(v.negation(value))
        elif value is not UNIT and (fields := self._fields(node)) is not None:
            self.records.setdefault(value.digest, Record(node, fields))
        return value

    def _fields(self, node: n.Node) -> Collection[str] | None:
        given = self._types.of(node)
        if isinstance(node, n.Record):
            return [name for name, _ in node.fields]
        if given.kind == "Record":
            return [field.name for field in self._program.records[given.name].fields]
        return given.fields if given.kind == "Shape" else None

    def _lambda(self, node: n.Lambda) -> Value:
        self._lambda_depth += 1
        function = super()._lambda(node)
        self._lambda_depth -= 1
        return function

    def _converted(self, node: n.Node, value: Value) -> Value:
        return value

    def drawn(self, name: str) -> Value:
        return v.apply(NEW, self._trace.drawn(name))

    def note_write(self, operation: Operation, slot: n.Slot, key: Value, row: Value) -> None:
        self.writes.append(RowWrite(operation, slot, key, row, tuple(self._facts())))

    def _facts(self) -> Iterable[Value]:
        """Return the conditions of the branches, and the requirements that were met on the way."""
        facts = {x.digest: x for step in self._trace.path for x in facts_of(step.value)}
        for failure in self._trace.requirements:
            unknown = [x for x in facts_of(failure) if x.digest not in facts]
            if len(unknown) == 1:
                facts.update((x.digest, x) for x in facts_of(v.negation(unknown[0])))
        return facts.values()


class _Operations:
    """No builtin is interpreted, and a read does not see the call's own writes."""

    def __init__(self, program: Program, code: RowEvaluator) -> None:
        self._program = program
        self._effects = effects_of(program)
        self._code = code

    def _values(self, nodes: Iterable[n.Node]) -> list[Value]:
        return [self._code.value(node) for node in nodes]

    def name(self, node: n.Name) -> Value:
        return v.apply(f"name {node.name}")

    def member(self, node: n.Field | n.Method) -> Value:
        use = self._effects.at(self._code.body, node)
        if use is None or use.slot is None:
            target = self._code.value(node.target)
            if isinstance(node, n.Field):
                return v.field(target, node.name)
            return v.apply(f".{node.name}()", target, *self._values(node.args))
        slot, args = use.slot[1], self._values(use.args)
        match use.name, args:
            case "set", [key, row]:
                self._code.note_write(use, slot, key, row)
            case "get", [key]:
                self._code.keys[id(node)].append(key)
                return v.apply(ROW, slot_value(slot), key)
            case "has", [key]:
                return v.negation(v.equality(v.apply(ROW, slot_value(slot), key), UNIT))
            case _ if use.effects & Effect.READ_SLOT:
                return v.apply(use.name, v.apply(ROWS, slot_value(slot)), *args)
        return UNIT

    def builtin(self, node: n.Call) -> Value:
        args, use = self._values(node.args), self._effects.at(self._code.body, node)
        if isinstance(node, n.RecordBuilder):
            base, pairs = (args[0], args[1:]) if node.base else (None, args)
            names = [key.literal for key in pairs[::2] if key.literal is not None]
            if 2 * len(names) == len(pairs):
                return v.record(dict(zip(names, pairs[1::2], strict=True)), base)
        if isinstance(node, n.Merge):
            return v.merged(*args)
        is_instant = use and use.effects & Effect.CLOCK and node.name != "today"
        if is_instant or (use and (use.effects & Effect.RANDOM or has_trait(use.name, "unique"))):
            return self._code.drawn(node.name)
        if use and use.effects & (Effect.DELEGATE | Effect.TRANSITION):
            for edge in self._effects.graph.edges_at(use.body, node):
                is_effect = edge.kind == "transition"
                self._code.call(edge.callee, [UNIT, args[1], args[0]] if is_effect else args[2:])
        return v.apply(node.name, *args)

    def python(self, node: n.PythonCall) -> Value:
        return v.apply(f"python {node.target}", *self._values(node.args))

    def unfollowed(self, bodies: list[Body], args: Sequence[Value], node: n.Node) -> Value:
        return v.apply(f"call {id(node)}", *args)

    def emit(self, node: n.Emit) -> None:
        args = self._values(node.args)
        for receiver in self._effects.resolution.receivers(self._code.body.cell, node.name):
            self._code.call(receiver, args)

    def later(self, node: n.Later) -> None:
        """A key that is new when a job is enqueued counts as new in the job too."""
        args = self._values(node.args)
        for job in job_calls(self._program):
            if job.node is node and job.callee and not job.cancels:
                result = self._code.call(job.callee, args)
                for callback in filter(None, (job.done, job.failed)):
                    self._code.call(callback, [*args, result])
