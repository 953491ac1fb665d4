"""Evaluates a call with its helpers and jobs, and records where each operation happens.

    on close(id: Int) { require is_open(id) else 409 "no"  if id > 0 { rooms.delete(id) } }

has the operation `rooms.delete`, at a position where `is_open(id)` and `0 < id` are known. Unlike
the terms of `term_graph.py`, these values include the conditions that have decided them.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from ..frontend import nodes as n
from ..frontend.declarations.settings import setting_read
from ..frontend.program import Program
from ..resolve.code.bodies import Body
from ..resolve.code.effects import Operation, effects_of
from ..resolve.code.jobs import jobs_in
from ..resolve.code.page_parts import only_draws
from ..resolve.code.string_tables import table_entries
from . import values as v
from .evaluator import Evaluator
from .limits import INLINED_CALLS
from .trace import Condition, Path, Trace, all_hold
from .values import NEVER, UNIT, Value

FALSE = v.negation(v.TRUE)
SCOPE = "inside"
"""The operator of the condition that a loop, a job or a `try` is running."""
SETTING = "setting"
"""The operator of a setting, whose operand is its name."""


class Loop(NamedTuple):
    """A `for`, or a lambda that a builtin applies to some `items`."""

    node: n.Node
    items: Value


class Position(NamedTuple):
    """Where some code runs: on a `path`, and after the first `passed` requirements of its call."""

    path: Path = ()
    passed: int = 0
    loops: tuple[Loop, ...] = ()
    running: tuple[Body, ...] = ()
    is_in_job: bool = False


@dataclass(eq=False, slots=True, kw_only=True)
class Outcome(Value):
    """The result of a builtin or of an `operation`, for its `operands`.

    Those that were lambdas stand for their results, which are also the `tests`.
    """

    node: Final[n.Node]
    position: Final[Position]
    operation: Final[Operation | None]
    tests: Final[tuple[Value, ...]]

    @property
    def slot(self) -> n.Slot | None:
        return self.operation.slot[1] if self.operation and self.operation.slot else None


@dataclass(eq=False, slots=True, kw_only=True)
class _Lambda(Value):
    node: Final[n.Lambda]


def parts(*values: Value, enters: Callable[[Value], bool] = lambda _: True) -> Iterator[Value]:
    """Yield some values and, as far as the search `enters` them, all that they are made from."""
    pending, seen = list(values), set()
    while pending:
        value = pending.pop()
        if value.digest not in seen:
            seen.add(value.digest)
            yield value
            if enters(value):
                pending += value.operands


def field_of(value: Value, name: str) -> Value:
    """Return a field, also of `{ ...row, a: 1 }` if the fields of `row` are unknown."""
    while value.fields is None and value.operator == "with":
        value, *entries = value.operands
        for entry in entries:
            if entry.operator == f"{name}:":
                return entry.operands[0]
    return v.field(value, name)


class CallEvaluator(Evaluator):
    """The `outcomes` of all builtins and operations of one call, in their order.

    `influences` has each assignment, `return` and failing `require` in a loop, since the current
    item matters to the call there. `makers` has the first expression of each value, by its digest.
    """

    def __init__(self, program: Program) -> None:
        super().__init__(program, Trace(), lambda _: _Operations(self, program))
        self.outcomes: list[Outcome] = []
        self.influences: list[tuple[n.Node, Position]] = []
        self.makers: dict[str, n.Node] = {}
        self._failures: list[Path] = []
        self._loops: tuple[Loop, ...] = ()
        self._is_in_job = False
        self._calls = 0

    @property
    def position(self) -> Position:
        running = tuple(self._stack)
        return Position(
            self._trace.path, len(self._failures), self._loops, running, self._is_in_job
        )

    def known(self, position: Position) -> list[Value]:
        """Return the conditions that hold at a position, through its branches and requirements."""
        taken = {condition.value.digest for condition in position.path}
        facts = [condition.value for condition in position.path if not _is_scope(condition)]
        for failure in self._failures[: position.passed]:
            others = tuple(test for test in failure if test.value.digest not in taken)
            # A loop may have had no item, and the failure of a `try` or a job has ended nothing.
            if others and not any(map(_is_scope, others)):
                facts.append(v.negation(all_hold(others)))
        return facts

    def call(self, body: Body, args: Sequence[Value], written: Sequence[n.Node] = ()) -> Value:
        self._calls += 1
        if self._calls > INLINED_CALLS or only_draws(self._program, body):
            return self._operations.unfollowed([body], args, body.root)
        return super().call(body, args)

    def run_job(self, job: Body, args: Sequence[Value]) -> Value:
        was_in_job, self._is_in_job = self._is_in_job, True
        with self._trace.inside(self._trace.drawn("job")):
            result = self.call(job, args)
        self._is_in_job = was_in_job
        return result

    def applied(self, function: Value, items: Value) -> Value:
        """Return the result of a lambda for any item."""
        assert isinstance(function, _Lambda)
        assert function.call is not None
        with self._looping(function.node, items), self._trace.inside(self._trace.drawn("items")):
            return function.call(v.item_of(items, self._trace.scope))

    # --- What differs from the evaluation for the access table ------------------------------------

    def text(self, node: n.Node) -> str:
        return ""

    def _converted(self, node: n.Node, value: Value) -> Value:
        self.makers.setdefault(value.digest, node)
        return value

    def _lambda(self, node: n.Lambda) -> Value:
        """Return a lambda whose body runs only where it is applied, and never within itself."""
        function, whole, is_running = self.function(node), self._trace.drawn("lambda"), False

        def call(argument: Value) -> Value:
            nonlocal is_running
            if is_running:
                return v.apply("unfollowed", argument)
            is_running = True
            result = function(argument)
            is_running = False
            return result

        return _Lambda(*_identity(whole), call=call, node=node)

    def _require(self, node: n.Require | n.Ensure) -> Value:
        holds = self.value(node.constraint if isinstance(node, n.Require) else node.condition)
        failure = (*self._trace.path, Condition(v.negation(holds)))
        if self._loops:
            self.influences.append((node, self.position._replace(path=failure)))
        self._failures.append(failure)
        return NEVER if holds.digest == FALSE.digest else UNIT

    def _assign(self, node: n.Assign) -> None:
        if self._loops:
            self.influences.append((node, self.position))
        super()._assign(node)

    def _control(self, node: n.Node) -> Value:
        if isinstance(node, n.Return) and self._loops:
            own_conditions = self._trace.path[self._frame.depth :]
            if any(map(_is_scope, own_conditions)):  # it ends a loop, and not just a helper in one
                self.influences.append((node, self.position))
        return super()._control(node)

    def _loop(self, node: n.For | n.While, items: Value, text: str) -> None:
        """Evaluate one iteration. After it, a variable has its old value or that iteration's."""
        trace, returns = self._trace, len(self._frame.returns)
        with self._looping(node, items):
            self._iterate(node, items, trace.drawn("loop"), text)
        if self._frame.returns[returns:]:
            trace.path += (Condition(v.outcome(SCOPE, trace.drawn("end"))),)

    @contextmanager
    def _looping(self, node: n.Node, items: Value) -> Iterator[None]:
        outer = self._loops
        self._loops = (*outer, Loop(node, items))
        yield
        self._loops = outer


def _is_scope(condition: Condition) -> bool:
    return condition.value.operator == SCOPE


def _identity(value: Value) -> tuple[str, tuple[Value, ...], str, str, v.Origins, v.Origins]:
    return value.operator, value.operands, value.digest, value.outline, value.uses, value.shows


class _Operations:
    """Makes an `Outcome` of each builtin and operation, and runs what it calls or enqueues."""

    def __init__(self, code: CallEvaluator, program: Program) -> None:
        self._code = code
        self._program = program
        self._effects = effects_of(program)

    def _values(self, nodes: Iterable[n.Node]) -> list[Value]:
        return [self._code.value(node) for node in nodes]

    def _outcome(
        self, node: n.Node, name: str, args: Sequence[Value], tests: Sequence[Value] = ()
    ) -> Outcome:
        code = self._code
        operation = self._effects.at(code.body, node)
        whole = v.apply(name, *args)
        if operation:  # it may have another result each time
            whole = replace(whole, digest=f"{name} {len(code.outcomes)}")
        outcome = Outcome(
            *_identity(whole),
            node=node,
            position=code.position,
            operation=operation,
            tests=tuple(tests),
        )
        code.outcomes.append(outcome)
        for edge in self._effects.graph.edges_at(code.body, node):
            if edge.kind == "transition":
                code.call(edge.callee, [UNIT, args[1], args[0]])
            elif edge.kind != "invariant":
                code.call(edge.callee, args[len(args) - len(edge.args) :])
        return outcome

    def name(self, node: n.Name) -> Value:
        if use := self._effects.at(self._code.body, node):
            return self._outcome(node, use.name, [])
        return v.string(node.name) if node.name in self._program.variants else v.apply(node.name)

    def member(self, node: n.Field | n.Method) -> Value:
        if use := self._effects.at(self._code.body, node):
            return self._outcome(node, use.name, self._values(use.args))
        target = self._code.value(node.target)
        match node:
            case n.Field(_, name) | n.Method(_, n.INDEX, (n.Str(name),)):
                return field_of(target, name)
            case n.Method(_, n.INDEX | n.ARGUMENT as name, (n.Int(at) as position, *_)):
                if target.operator in ("list", "arguments") and 0 <= at < len(target.operands):
                    return target.operands[at]
                if name == n.INDEX:
                    return v.item_of(target, self._code.value(position))
        assert isinstance(node, n.Method)
        return v.apply(node.name, target, *self._values(node.args))

    def builtin(self, node: n.Call) -> Value:
        if setting := setting_read(node):
            return v.apply(SETTING, v.string(setting))
        if table_entries(node):
            return v.apply("a table")
        args, tests = self._values(node.args), []
        if isinstance(node, n.Merge):
            return v.merged(*args)
        if isinstance(node, n.RecordBuilder):
            return _record(args[1:], args[0]) if node.base else _record(args, None)
        for at, argument in enumerate(args[1:], 1):
            if isinstance(argument, _Lambda):
                args[at] = self._code.applied(argument, args[0])
                tests.append(args[at])
        return self._outcome(node, node.name, args, tests)

    def python(self, node: n.PythonCall) -> Value:
        return self._outcome(node, node.target, self._values(node.args))

    def unfollowed(self, bodies: list[Body], args: Sequence[Value], node: n.Node) -> Value:
        return v.apply("unfollowed", *args)

    def emit(self, node: n.Emit) -> None:
        self._outcome(node, "emit", self._values(node.args))

    def later(self, node: n.Later) -> None:
        args = self._values(node.args)
        self._outcome(node, "later", args)
        for job in jobs_in(self._program, self._code.body):
            if job.node is node and job.callee and not job.cancels:
                result = self._code.run_job(job.callee, args)
                for callback in filter(None, (job.done, job.failed)):
                    self._code.run_job(callback, [*args, v.apply("outcome", result)])


def _record(pairs: Sequence[Value], base: Value | None) -> Value:
    keys = [key.literal for key in pairs[::2] if key.literal is not None]
    if 2 * len(keys) < len(pairs):
        return v.apply("computed keys", *filter(None, [base]), *pairs)
    return v.record(dict(zip(keys, pairs[1::2], strict=True)), base)
