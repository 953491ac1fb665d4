"""The steps of a program: everything that can change its state, as formulas."""

import math
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial

from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import formatted_types
from ....frontend.program import handlers_of, sections
from ....resolve.annotations.routes import (
    ERROR_HANDLER,
    START_HOOKS,
    is_published,
    is_server_hook,
    served_cell,
)
from ....resolve.annotations.scale_settings import is_shared
from ....resolve.code.bodies import Body, statement_bodies
from ....resolve.code.jobs import JobCall, internal_handlers, is_outside
from ....resolve.code.page_parts import adds_no_check
from ....resolve.stored.backfills import backfills_of
from ..budget import OutOfBudget
from ..limits import STEP_SHARE
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table, states_of
from ..memory_model.values import Value
from ..smt import terms as t
from . import assumptions
from .callers import caller_of, job_caller, request_to
from .declared_types import argument, within_bounds
from .execution import (
    Checkpoint,
    Execution,
    Gap,
    Obligation,
    Progress,
    Unmodelled,
    gap_of,
    parameter_symbol,
)
from .failures import FallibleInterpreter, WorkflowExecution
from .functions import is_time
from .input_checks import passes_checks
from .interpreter import Interpreter
from .memory import status
from .processes import on_other_process
from .request_values import can_be_sent, fits_path
from .step_selection import affordable_bodies
from .times import SCALES

_UNTYPED = frozenset({"request", "ws"})
"""The handlers whose arguments the runtime does not validate."""


@dataclass(eq=False)
class Step:
    """A transaction or an event of the environment. `body` is None for the latter.

    `action` runs it, and returns its arguments. `is_call` tells whether clients can make it.
    It `fills` a table if it inserts a row from outside the program. Other processes have their own
    copies of the `local` tables. One that `is_over_budget` may write anything to its tables.
    """

    name: str
    action: Callable[[Interpreter], list[Value]]
    body: Body | None = None
    is_call: bool = False
    fills: Table | None = None
    local: tuple[str, ...] = ()
    is_over_budget: bool = False
    run: Execution = field(init=False)
    args: list[Value] = field(init=False)

    @property
    def is_transaction(self) -> bool:
        return self.body is not None or self.fills is not None

    def may_write(self, tables: Iterable[str]) -> bool:
        """Return whether the step itself may change one of the tables.

        Between the batches of an `each`, its state also has the changes of all other steps.
        """
        written = self.run.tables_written if self.is_transaction else self.run.now.state.layers
        return any(name in written for name in tables)

    @property
    def result(self) -> Checkpoint:
        """The state after the step, if it commits."""
        return self.run.checkpoint()

    @property
    def obligations(self) -> tuple[Obligation, ...]:
        own = (*self.run.now.obligations, Obligation(self.run.now.assumed, self.result))
        commits = (x for x in own if self.local and x.goal.tables is None)
        return (*own, *(on_other_process(commit, self.local) for commit in commits))

    def translate(self, context: Context, name: str) -> None:
        count = context.evaluations
        self.is_over_budget |= self.body is not None and count.done > count.limit
        gap = None if self.is_over_budget else self._execute(context, name)
        if self.is_over_budget or gap:
            self.run, self.args = Execution(name, context.types), []
            gap = gap or Gap("code beyond the budget of this run", None)
            self.run.write_anything(context.may_write(_bodies(self)), gap)

    def _execute(self, context: Context, name: str) -> Gap | None:
        """Run the action, and return the construct that has prevented that, if any."""
        code = _interpreter(context, self.body, name)
        if self.body is not None:
            code.run.node_budget = context.evaluations.limit * STEP_SHARE
        self.run = code.run
        try:
            self.args = self.action(code)
        except OutOfBudget:
            self.is_over_budget = True
        except (Unmodelled, RecursionError) as error:
            return gap_of(error)
        code.run.node_budget = math.inf
        return None


def _interpreter(context: Context, body: Body | None, name: str) -> Interpreter:
    """A workflow compensates where other code only rolls back, so its failures must be exact."""
    reached = context.graph.reachable([body]) if body and context.program.workflows else []
    nodes = (*context.resolution.nodes(x) for x in reached if context.program.is_generated(x.name))
    if any(isinstance(node, n.Try) for node in nodes):
        return FallibleInterpreter(context, WorkflowExecution(name, context.types))
    return Interpreter(context, Execution(name, context.types))


def _bodies(step: Step) -> list[Body] | None:
    return None if step.body is None else [step.body]


def is_query(context: Context, step: Step) -> bool:
    """Return whether a step is a call that changes nothing, so that no proof depends on it."""
    return step.is_call and not context.may_write(_bodies(step))


def translate_steps(
    context: Context, read: Callable[[], None], skipped: Collection[str] = ()
) -> list[Step]:
    """Return the steps of a program, its first start first, and infer the types of its tables.

    `read` accesses the further fields whose types are needed. Its last call sees the final ones.
    If the budget does not cover all steps, those that only `skipped` rules need are left out.
    """
    steps = [*_environment(context), *transactions_of(context), *job_steps(context)]
    steps = [step for step in steps if not is_query(context, step)]
    if context.evaluations.limit < math.inf:
        _leave_out_costly(context, steps, skipped)
    written = context.written_slots(context.graph.bodies)
    migrated = {
        one.target
        for cell in context.program.all_cells
        for migration in sections(cell, n.Migration)
        for one in migration.steps
        if isinstance(one, n.Conversion) and one.kind == "rows" and one.target != one.source
    }
    for used in backfills_of(context.program).slots.values():
        migrated.update(slot.name for slot in used if slot.is_written)
    stored = list(_stored_slots(context))
    steps += (_filling(x) for slot, x in stored if id(slot) not in written or slot.name in migrated)
    _infer_types(context, steps, set(steps))
    for slot, table in stored:  # Handlers that only update or delete rely on rows from outside.
        if not any(context.types.at(context.tables.of(x, slot), ()) for x in ("slot", "log")):
            steps.append(_filling(table))
            _infer_types(context, steps, {steps[-1]})
    _note_key_fields(context, steps)
    context.types.note_paths_of_steps()
    changed: set[str] = set()
    while True:
        read()
        if wider := context.types.widen():
            changed.update(wider)
        elif changed:
            _infer_types(context, steps, _readers(steps, changed))
            changed = set()
        else:
            break
    context.types.freeze()
    changing = {*step.run.tables_written for step in steps}
    local = tuple(name for name in context.tables.per_process() if name in changing)
    for step in steps[2:]:  # The first start and the restart are those of all processes.
        step.local = local
    return steps


def _leave_out_costly(context: Context, steps: list[Step], skipped: Collection[str]) -> None:
    affordable = affordable_bodies(context, [step.body for step in steps if step.body], skipped)
    for step in steps:
        step.is_over_budget = step.body is not None and id(step.body.root) not in affordable


def translate_some_steps(context: Context, is_wanted: Callable[[Step], bool]) -> list[Step]:
    """Return the first start and some transactions, under the types that the context assumes."""
    steps = [next(_environment(context)), *transactions_of(context), *job_steps(context)]
    named = zip(steps, _symbol_prefixes(steps), strict=True)
    translated: list[Step] = []
    for step, name in named:
        if step is steps[0] or (is_wanted(step) and not is_query(context, step)):
            step.translate(context, name)
            step.local = context.tables.per_process() if translated else ()
            translated.append(step)
    return translated


def _infer_types(context: Context, steps: list[Step], stale: set[Step]) -> None:
    """Translate the stale steps, and then those whose tables get further types."""
    queries = {x for x in steps if x.body and not context.written_slots([x.body])}  # can wait
    while stale:
        waiting = queries if stale - queries else set()
        for step, name in zip(steps, _symbol_prefixes(steps), strict=True):
            if step in stale and step not in waiting:
                step.translate(context, name)
                stale.remove(step)
                stores = [(x.table, x.value) for x in step.run.now.writes if x.value]
                stale |= _readers(steps, context.types.set_writes(step, stores))


def _symbol_prefixes(steps: list[Step]) -> Iterator[str]:
    """Yield a distinct name for each step. It is no position, which any new handler would shift."""
    counts: Counter[str] = Counter()
    for step in steps:
        name = f"{step.body.cell.name}.{step.name}" if step.body else step.name
        counts[name] += 1
        yield f"step {name}#{counts[name]}"


def _note_key_fields(context: Context, steps: list[Step]) -> None:
    """Have types inferred for all fields in a key such as "{w}/{d}", even if none reads them."""
    for write in (*step.run.now.writes for step in steps):
        if write.key and write.value and t.is_concat(write.key):
            parts = set(t.subterms([write.key])) - {t.ZERO, t.EMPTY}
            for name in write.value.names or ():
                if parts & {write.value.field(name).number, write.value.field(name).atom}:
                    context.types.at(write.table, (f".{name}",))


def _readers(steps: list[Step], tables: Collection[str]) -> set[Step]:
    translated = (step for step in steps if hasattr(step, "run"))
    return {step for step in translated if any(name in step.run.tables_read for name in tables)}


def _stored_slots(context: Context) -> Iterator[tuple[n.Slot, Table]]:
    """Yield each persistent slot, with the table that its type puts rows in."""
    for table in context.tables:
        slot = context.tables.owners[table.name]
        if not (isinstance(slot, n.Slot) and table.persistent) or table.cell.kind == "test":
            continue
        if (table.kind == "log") == (slot.type.name in ("List", "Log")):
            yield slot, table


def _filling(table: Table) -> Step:
    def action(code: Interpreter) -> list[Value]:
        code.memory.fill(table)
        return []

    name = f"a migration or an import into `{table.name.removesuffix('.list')}`"
    return Step(name, action, fills=table)


# --- Transactions ---------------------------------------------------------------------------------


def transactions_of(context: Context) -> Iterator[Step]:
    """Yield the external calls and the timers, including those that only read."""
    internal, hook = internal_handlers(context.program), start_hook_of(context)
    # In a cluster, a node runs the hook when it joins, while the others keep their memory.
    if hook and hook.handler and not (context.tables.is_clustered or is_published(hook.handler)):
        internal |= {id(hook.root)}
    for cell in (cell for cell in context.program.all_cells if cell.kind == "cell"):
        for body in statement_bodies(cell):
            handler = body.handler
            if adds_no_check(context.program, body):
                continue
            if body.kind in ("every", "after"):
                yield Step(body.name, partial(_timer, body), body)
            elif handler is not None and is_server_hook(context.program, handler):
                is_typed = ERROR_HANDLER not in handler.annotations
                yield Step(body.name, partial(_call, body, is_typed), body)
            elif handler is not None and id(body.root) not in internal and _is_public(handler):
                is_typed = body.name not in _UNTYPED
                yield Step(body.name, partial(_call, body, is_typed), body, is_call=True)
        for workflow in context.program.workflows_of(cell).values():
            if abort := context.resolution.own_handler(cell, workflow.handlers["abort"]):
                yield Step(abort.name, partial(_call, abort, True), abort)  # by an operator


def _is_public(handler: n.Handler) -> bool:
    return not handler.name.startswith("_") or is_published(handler)


def _call(body: Body, is_typed: bool, code: Interpreter) -> list[Value]:
    assert body.handler is not None
    program, run, args = code.context.program, code.run, []
    for param in body.handler.params:
        name = parameter_symbol(run.name, param.name)
        if param.name in program.requests(body.handler):
            args.append(request_to(run, program, body.handler))
            continue
        value = argument(program, name, param.type if is_typed else None)
        if is_typed:
            run.assume(within_bounds(program, param.type, value))
            run.arguments[name] = param.type
            run.checked.append(passes_checks(program, param.type, value))
            run.paths.append(fits_path(body.handler, param.name, value))
        if scale := SCALES.get(value.declared):
            run.assume(t.implies(value.is_(v.STRING), scale.contains(scale.number(value.atom))))
        elif is_typed and param.type.name == "DateTime" in formatted_types(program):
            run.assume(is_time(value.atom))
        if param.default is not None:
            value = v.choice(run.fresh("Bool"), code.default(param), value)
        run.sendable.append(can_be_sent(program, body.handler, param, value))
        args.append(value)
    run.caller = caller_of(run, program, body)
    code.call(body, args, body.root)
    return args


def wake_up(wake: Body, code: Interpreter) -> list[Value]:
    """The runtime may wake any run, without a job that the program has enqueued."""
    assert wake.handler is not None
    program, run, (run_id,) = code.context.program, code.run, wake.handler.params
    run.is_job, run.caller = True, job_caller(run, program, wake)
    args = [argument(program, parameter_symbol(run.name, run_id.name), run_id.type)]
    code.call(wake, args, wake.root)
    return args


def _timer(body: Body, code: Interpreter) -> list[Value]:
    args = []
    for timer in sections(body.cell, n.After):
        if timer.body is body.root and timer.state:
            args = [argument(code.context.program, f"{code.run.name} _id", n.TypeRef("String"))]
            machines = (m for m in sections(body.cell, n.Machine) if timer.state in states_of(m))
            tables = (code.context.tables.of("machine", machine) for machine in machines)
            states = (status(code.run, table, args[0].atom) for table in tables)
            code.run.assume(t.or_(*(t.eq(state, t.string(timer.state)) for state in states)))
    code.call(body, args, body.root)
    return args


def job_steps(context: Context, with_attempts: bool = False) -> Iterator[Step]:
    """Yield the ways in which a job can end. Until then, its attempts change nothing."""
    for call in {id(call.callee): call for call in context.jobs}.values():
        assert call.callee is not None
        workflows = context.program.workflows_of(call.callee.cell).values()
        if any(workflow.handlers["wake"] == call.callee.name for workflow in workflows):
            yield Step(call.callee.name, partial(wake_up, call.callee), call.callee)
            continue
        is_step = with_attempts or not is_outside(call.callee)
        for body in (call.callee if is_step else None, call.done, call.failed):
            if body is not None:
                yield Step(body.name, partial(_finish, call, body), body)


def _finish(call: JobCall, body: Body, code: Interpreter) -> list[Value]:
    assert call.callee is not None
    code.run.is_job, code.run.caller = True, job_caller(code.run, code.context.program, body)
    # A job with `each` may commit some batches, fail and run again.
    is_atomic = not any(isinstance(node, n.Each) for node in code.context.resolution.nodes(body))
    position = code.run.fresh("String")
    args = code.memory.take_job(call.callee, position, removes=is_atomic)
    if body is not call.callee:
        is_typed = code.context.program.is_generated(body.name)
        declared = body.handler.params[-1].type if body.handler and is_typed else None
        args.append(argument(code.context.program, f"{code.run.name} result", declared))
    if len(args) != len(body.params):
        args = [code.run.unknown() for _ in body.params]
    code.call(body, args, body.root)
    if not is_atomic:
        with code.run.when(code.run.fresh("Bool")):
            code.memory.take_job(call.callee, position, removes=True)
    return args


# --- The environment ------------------------------------------------------------------------------


def start_hook_of(context: Context) -> Body | None:
    """Return the handler that runs when a node starts."""
    cell = served_cell(context.program)
    handlers = {} if cell is None else handlers_of(cell)
    name = next(
        (name for name in START_HOOKS if name in handlers and not handlers[name].params), ""
    )
    return None if cell is None else context.resolution.own_handler(cell, name)


def _environment(context: Context) -> Iterator[Step]:
    hook = start_hook_of(context)
    yield Step("the first start", partial(_start, hook, True))
    yield Step("a restart", partial(_start, hook, False))
    yield Step("the passage of time", _expire)
    program = context.program
    is_sharing = any(is_shared(program, x) for x in program.live)
    if is_sharing and (hook or context.tables.per_process()):
        yield Step("the start of another process", partial(_join, hook))


def _start(hook: Body | None, is_first: bool, code: Interpreter) -> list[Value]:
    run, tables = code.run, code.context.tables
    if is_first:
        run.now = Progress(empty := BEFORE.emptied(tables.by_name), assumed=(), origin=empty)
    else:
        volatile = [table for table in tables if not table.persistent]
        state = BEFORE.emptied(table.name for table in volatile if table.consistency is None)
        # Whether replicated tables survive depends on the backend and on the other nodes.
        for level in ("strong", "causal", "eventual"):
            lost = state.emptied(table.name for table in volatile if table.consistency == level)
            state = lost.unless(run.fresh("Bool"), state)
        run.now.state = state
        _expire(code)
    return _run_hook(hook, code)


def _join(hook: Body | None, code: Interpreter) -> list[Value]:
    now = code.run.now
    now.state = now.origin = BEFORE.emptied(code.context.tables.per_process())
    return _run_hook(hook, code)


def _run_hook(hook: Body | None, code: Interpreter) -> list[Value]:
    run = code.run
    if hook is not None:
        before = run.begin_attempt()
        try:
            code.call(hook, [], hook.root)
        except (Unmodelled, RecursionError) as error:
            run.now = Progress(before.state, assumed=before.assumed, origin=before.origin)
            run.write_anything(code.context.may_write([hook]), gap_of(error))
        run.end_attempt(before)  # If a rule rejects the hook instead, the node does not start.
        run.assumptions[assumptions.START_HOOK.format(hook=hook.name)] = None
    return []


def _expire(code: Interpreter) -> list[Value]:
    for table in code.context.tables:
        if table.annotations.expires:
            code.memory.expire(table)
    code.run.now.origin = code.run.now.state  # No transaction has lost these rows.
    return []
