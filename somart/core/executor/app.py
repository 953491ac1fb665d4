"""The app: a program's cell instances on an engine, and the entry point for external calls.

Each external call is one transaction, which is durable before the response is sent. Handlers that
do not wait run to completion without interleaving. Those that wait are validated at commit, and are
retried if what they read has changed (`transaction_loop.py`). So are those that compute for long
(`time_slicer.py`).
"""

import secrets
import sys
from collections.abc import Awaitable, Callable, Container, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import replace
from functools import cached_property, partial
from inspect import iscoroutinefunction
from typing import Any, NamedTuple, cast

lazy import trio

from ..backends.placement import has_counters, has_durable_data, placements_of
from ..backends.sqlite.engine import StandaloneEngine
from ..base import debugging, limits
from ..base.loop_health import LoopHealth
from ..base.startup_status import StartupStatus
from ..context.call_context import CAUSE, PYTHON, CallContext, CallerIdentity, call_scope
from ..errors import SomaError, no_handler
from ..migrations.coordinator import Migrations
from ..migrations.job_conversions import JobConversions
from ..model.program_spec import KEY_METHOD, HandlerInfo
from ..model.slot_properties import SlotRules
from ..storage.interface import (
    DURABLE,
    AnyStore,
    Conflict,
    Mode,
    RowKey,
    RunPlan,
    Store,
    TableHandle,
    TransactionReader,
)
from ..storage.rows import Key
from ..txn.cell import Cell, Handler
from ..txn.event_hub import EventHub
from ..txn.id_floors import IdFloor
from ..txn.machines.entity_state_machine import Machine
from ..txn.outbox.job_order import JobSequencer
from ..txn.outbox.job_outbox import ATTEMPTS, OUTBOX, OWN_ATTEMPTS, outbox_indexes
from ..txn.outbox.job_status import STATUSES
from ..txn.outcomes.call_metrics import CallMetrics
from ..txn.outcomes.error_responses import with_error_rollback
from ..txn.prefetch.read_ahead import rows_of
from ..txn.program import ProgramSpec, per_spec
from ..txn.rate_counters import declare_rate_counters, resets_rate_limits
from ..txn.sessions import SessionRegistry
from ..txn.slots.file_store import FileStore, with_contents_async
from ..txn.transaction import CURRENT, Transaction
from ..validation.env_file import read_env_file
from ..values import Value
from ..values.each_steps import Steps
from ..values.file_references import referenced_files
from .audit.edit_log import EditLog
from .concealment import outbox_rules
from .continued_runs import ContinuedRuns
from .deploy_link import DeployLink
from .each_runner import run_batches
from .file_layout import FileLayout
from .file_transfer import FileScope
from .imported_ids import reserve_keys
from .job_switch import JobSwitch
from .node_events import NodeEvents
from .old_data import check_store
from .operator_actions import OperatorActions
from .progress_streams import ProgressStreams
from .reentrant_calls import ReentrantCalls
from .schema_tables import declare_added_fields, declare_schema_tables
from .straight_line import preferring_straight_line
from .timer_tables import create_timer_tables
from .transaction_loop import Body, Ended, RunControl, TransactionLoop
lazy from ..base.worker_threads import Work, in_thread
lazy from ..policies.registry import Policies
lazy from ..rules.registry import Rules
lazy from ..txn.machines.row_states import RowEnds, tie_states
lazy from ..validation.codecs import Codecs
lazy from ..validation.settings import Settings, load_settings
lazy from ..workflows.registry import Workflows
lazy from .job_arguments import JobArguments
lazy from .time_slicer import TimeSlicer


def current_app() -> App:
    """Return the app whose handler is running. Raises LookupError outside a handler."""
    return cast("App", CURRENT.get().app)


def configured(
    spec: ProgramSpec, given: Mapping[str, object] | None = None, testing: bool = False
) -> ProgramSpec:
    """Return the program with `.env` and its settings, unless it has them. Raises SomaError."""
    if spec.setting_values is not None:
        return spec
    if variables := read_env_file(spec, testing).variables:
        spec = replace(spec, env_file=variables)
    if not (spec.settings or given):
        return spec
    return replace(spec, setting_values=load_settings(spec, given or {}, testing))


@per_spec
def _spare_codecs(_spec: ProgramSpec) -> list[Codecs]:
    return []


class BoundHandler(NamedTuple):
    """A handler with its cell, metadata and method.

    `at_once` means that it can run without an event loop, and `plan` describes such a run.
    """

    owner: Cell
    info: HandlerInfo
    method: Body
    at_once: bool
    plan: RunPlan


class App:
    """A running program. Each cell is an attribute, named after its Python class.

    Raises SomaError if the data directory cannot be used.
    """

    serves_backups = False
    """Whether `soma backup` reads from this node, and not from a database."""
    output_log: Any = None
    """The `ServerLog` that formats what `print` writes, if standard output is a host's."""
    row_ends: RowEnds | None = None
    """Is set if a machine has `rows(slot)`."""
    _may_slice = False
    """Whether time slicing is enabled, even if no handler has needed the `slicer` yet."""
    http_port: int | None = None
    """The port on which a node serves this app."""
    doubles: Any = None
    """The `Doubles` of an app under test."""
    bulk_import: Any = None
    """The `BulkImport`, once `soma import` has needed it."""
    links: Any = None
    """The `Links` to other programs, once there are any."""

    def __init__(self, spec: ProgramSpec, engine: AnyStore | None = None) -> None:
        self.spec = spec
        backend: AnyStore = StandaloneEngine() if engine is None else engine
        self.engine: Store = backend
        self.events = EventHub()
        self.loops = LoopHealth()
        self.log_failure: Callable[[str], None] = _print_error
        """Takes the lines about a failure of the program. A node sets it to its log."""
        self.start_failure = ""
        self.startup = StartupStatus()
        self.call_metrics = CallMetrics(self.engine.clock, spec.source_map)
        self.operator_actions = OperatorActions(self)
        self.sessions = SessionRegistry(spec, self.engine)
        self.rate_counters = declare_rate_counters(spec, self.engine)
        self.resets_rate_limits = resets_rate_limits(spec)
        self.calls = ReentrantCalls()
        self.loop = TransactionLoop(self, self.engine, self.call_metrics, self.calls)
        self.slicer: TimeSlicer | None = None
        self.each_progress: tuple[int, int] | None = None  # stored and all items of an `each`
        self.persistent: bool = any(map(has_durable_data, spec.all_cells))
        """Whether the program stores anything. If not, it needs no data directory."""
        self.has_timers = any(cell.soma_timers for cell in spec.all_cells)
        self.top_level: tuple[Cell, ...] = tuple(cell(self) for cell in spec.cells)
        self.tests: tuple[Cell, ...] = tuple(test(self) for test in spec.loaded_tests)
        self.only_machine: list[Machine] = []
        self.cells: dict[str, Cell] = {}
        """Every cell by its path."""
        self.outboxes: dict[Cell, TableHandle] = {}
        """The job table of each cell that enqueues jobs."""
        self.attempt_tables: dict[TableHandle, TableHandle] = {}
        """The table that records the running attempts of each outbox."""
        self.status_tables: dict[TableHandle, TableHandle] = {}
        """The status table of each outbox whose cell enqueues unique jobs."""
        self.calls_running: Container[tuple[TableHandle, Key]] = ()
        """The jobs that are running on this node, by table and key."""
        self.runs_jobs = True
        """Whether this node may start jobs. `operator_actions.on_change` announces a change."""
        self.job_switch = JobSwitch()
        self.progress: ProgressStreams | None = None
        self.deploy = DeployLink()
        self.migrations: Migrations | None = None
        self.job_conversions = JobConversions()
        self.rules: Rules | None = None
        self.policies: Policies | None = None
        self.workflows: Workflows | None = None
        self.files: FileStore | None = None
        self.at_close: list[Callable[[], None]] = []
        """Callbacks to run when the app closes."""
        self.node = ""
        """The node's id, in a cluster."""
        self.new_key: Callable[[], str] = lambda: secrets.token_hex(16)
        self.counters: dict[str, TableHandle] = {}
        """The tables of `next_id` by cell path; none in a program without slots and machines."""
        self.id_floors: dict[str, IdFloor] = {}
        self.former_handlers: dict[str, tuple[Cell, str]] = {}
        """The cell and name of each renamed handler, by its former name `Cell.handler`."""
        self.continued_runs = ContinuedRuns(self, self.loop)
        self.run_readers: dict[str, Callable[[Value], Value]] = {}
        """By the table of their runs (`schema/run_reader.py`)."""
        self.changed_calls: set[str] = set()
        """The job stems of other versions' workflow steps that make another call in this one."""
        self._resolved: dict[tuple[str, str], BoundHandler] = {}
        self.node_events = NodeEvents(self)
        self._start()

    @cached_property
    def codecs(self) -> Codecs:
        """The codecs of the program's types."""
        spare = _spare_codecs(self.spec)
        codecs = spare.pop() if spare else Codecs(self.spec.types)
        codecs.attach(self.added_fields)
        return codecs

    def release_codecs(self) -> None:
        """Leave the codecs of a closed app to the program's next app."""
        _spare_codecs(self.spec).append(self.codecs)
        del self.codecs

    @cached_property
    def settings(self) -> Settings:
        return Settings(configured(self.spec))

    @cached_property
    def job_arguments(self) -> JobArguments:
        """The conversion of the arguments of jobs."""
        return JobArguments(self.codecs, self.spec.callers)

    def _start(self) -> None:
        cells = (*self.top_level, *self.tests)
        self._bind(cells)
        for cell in self._every_cell(cells):
            setattr(self, type(cell).__name__, cell)
            self.cells.setdefault(cell.soma_path, cell)
            renamed = (info for info in cell.soma_handlers.values() if info.was)
            self.former_handlers.update((info.was, (cell, info.name)) for info in renamed)
            self._declare_counters(cell)
            if cell.soma_stores or cell.soma_timers:
                self.operator_actions.add(cell)
            if cell.soma_stores:
                rules = outbox_rules(cell)
                outbox = self.engine.table(f"{cell.soma_path}.{OUTBOX}", rules)
                self.outboxes[cell] = outbox
                self.engine.index(outbox, outbox_indexes())
                if cell.soma_unique_jobs:
                    name, ttl = f"{cell.soma_path}.{STATUSES}", limits.JOB_STATUS_MS
                    self.status_tables[outbox] = self.engine.table(name, replace(rules, ttl=ttl))
        self._declare_attempt_tables()
        if self.outboxes:
            self.loop.attach(JobSequencer(self))
        if any(cell.soma_workflows for cell in self.top_level):
            self.workflows = self.loop.attach(Workflows(self))
        machines = [*cell.soma_bound for cell in self.top_level]
        if len(machines) == 1:
            self.only_machine = machines
        for cell in self.top_level:
            if cell.soma_timers:
                create_timer_tables(self, cell)
        self.schema_tables = declare_schema_tables(self)
        self.added_fields = declare_added_fields(self)
        if streaming := [cell for cell in self._every_cell(cells) if cell.soma_streams]:
            self.progress = ProgressStreams(self, self.loop, streaming)
        if fenced := [c for c in self._every_cell(cells) if c.soma_migrations is not None]:
            self.migrations = Migrations(
                self, fenced, lambda: self.deploy.is_open, partial(reserve_keys, self)
            )
            self.job_conversions = JobConversions(self.migrations.cells)
            if self.migrations.guarded or self.migrations.rewriting:
                self.loop.attach(self.migrations)
        if self.spec.state_rules or any(map(self._has_constraints, self.cells.values())):
            self.rules = Rules(self)
            if self.rules.at_commit:
                self.loop.attach(self.rules)
        if self.spec.types.streams_files:
            slots = [*cell.soma_slots.values() for cell in self.spec.all_cells]
            self.files = FileStore(self.spec.types, slots, self.engine, placements_of(self.spec))
            self.loop.attach(self.files)
            tables = {slot.table for slot in slots if self.spec.types.has_file(slot.declared.row)}
            self.loop.attach(FileLayout(self, self.files, tables))
        self.edit_log = EditLog(self, self.cells)
        self._bind_key_methods()
        self.unchecked_tables = check_store(self.spec, self.engine)
        """The tables of the data directory whose rows were stored without a schema."""
        self.engine.open()
        if self.migrations is not None:
            try:
                self.migrations.check_version()
            except SomaError:
                self.close()
                raise
            if self.migrations.guarded and not self.loop.attached(Migrations):  # after a rollback
                self.loop.attach(self.migrations)

    def _bind(self, cells: Sequence[Cell]) -> None:
        if any(cell.soma_policies for cell in self.spec.all_cells):
            self.policies = self.loop.attach(Policies(self, self._every_cell(cells)))
        for cell in cells:
            cell.soma_bind()
        if self.policies is not None:
            self.policies.bind()
        machines = (*cell.soma_machines.values() for cell in self.spec.all_cells)
        if any(machine.followed_slot for machine in machines):
            slots = [*tie_states(cell) for cell in self._every_cell(cells)]
            self.row_ends = self.loop.attach(RowEnds(slots))

    def _has_constraints(self, cell: Cell) -> bool:
        return bool(cell.soma_rules) or any(
            slot.unique or self.spec.types.constraints_in(slot.declared.row)
            for slot in cell.soma_slots.values()
        )

    def _bind_key_methods(self) -> None:
        for path, cell in self.cells.items():
            for info in cell.soma_handlers.values():
                if method := getattr(cell, KEY_METHOD + info.method, None):
                    self.loop.keys[path, info.name] = partial(self._rows_named, method)

    def _rows_named(self, method: Body, args: Sequence[Value]) -> list[RowKey]:
        rows = rows_of(method, (args,))
        return rows if self.migrations is None else rows + self.migrations.fences_of(rows)

    @property
    def is_capable(self) -> bool:
        """Whether nothing speaks against taking timers and jobs that other nodes could run."""
        return not (self.start_failure or any(self.loops.obstacles.values()))

    def hints(self) -> TransactionReader:
        """Return `Store.hints` with rows in the form that the program declares."""
        hints, migrations = self.engine.hints(), self.migrations
        return migrations.reader(hints) if migrations and migrations.guarded else hints

    def _declare_attempt_tables(self) -> None:
        """An attempt commits together with its job, so it is stored where that is."""
        sealed = any(outbox.rules.encrypted for outbox in self.outboxes.values())
        # Only rate limits and sequence counters expire, each row at its own time.
        rules = SlotRules(
            persistent=True, encrypted=sealed, ttl=limits.RATE_RETENTION_MS, transient=True
        )
        for outbox in self.outboxes.values():
            name = ATTEMPTS if outbox.strong or outbox.remote else OWN_ATTEMPTS
            self.attempt_tables[outbox] = self.engine.table(name, rules)

    def _every_cell(self, cells: Sequence[Cell]) -> Iterator[Cell]:
        for cell in cells:
            yield cell
            yield from self._every_cell(cell.soma_interior)

    def __enter__(self) -> App:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Make all commits durable and release the storage."""
        self.events.close()
        for end in self.at_close:
            end()
        self.engine.close()

    # --- looking things up -----------------------------------------------------------------------

    def lookup(self, cell: str, handler: str, near: Cell | None = None) -> Handler:
        """Return a handler by its cell's name and its own.

        The interior of `near` and its siblings come before top-level cells. Raises SomaError
        `no handler found …`.
        """
        groups = [self.top_level]
        if near is not None:
            groups = [near.soma_interior, near.soma_peers(), self.top_level]
        for group in groups:
            for candidate in group:
                if candidate.soma_name == cell:
                    found = candidate.soma_find(handler)
                    if found is not None:
                        return found
        raise no_handler(handler, cell)

    def has_other_versions(self) -> bool:
        """Return whether nodes of another version of the program are running."""
        return len(self.deploy.running_versions) > 1

    def own_queue(self, queue: str) -> str:
        """Return the `Cell.handler` under which this version would have stored a job."""
        return self.continued_runs.own_queue(queue)

    def stored_call(
        self, cell: str, handler: str, args: list[Value]
    ) -> tuple[str, str, list[Value]]:
        """Return the cell, handler and arguments of a job as they are stored."""
        info = self.cells[cell].soma_handlers[handler]
        if info.was:
            cell, _, handler = info.was.rpartition(".")
        return cell, handler, self.job_arguments.stored(info, args)

    def sought_calls(
        self, cell: str, handler: str, args: list[Value]
    ) -> list[tuple[str, str, list[Value]]]:
        """Return each form in which a job may be stored, by this version or an earlier one."""
        info = self.cells[cell].soma_handlers[handler]
        cell, handler, _ = self.stored_call(cell, handler, [])
        return [(cell, handler, form) for form in self.job_arguments.sought(info, args)]

    def _declare_counters(self, cell: Cell) -> None:
        if has_counters(self.spec):
            own = {cell.soma_path: self.is_persistent(cell)}
            for path, persistent in (
                own | dict.fromkeys(cell.soma_counters, self.persistent)
            ).items():
                self.counters[path] = self.engine.table(f"{path}.#next_id", SlotRules(persistent))
                if self.spec.storage.stores_ids_of(path):
                    self.id_floors[path] = IdFloor(self.engine, path, self.counters[path])

    def is_persistent(self, cell: Cell) -> bool:
        """Return whether a cell stores anything. One without slots follows its program."""
        return has_durable_data(type(cell)) if cell.soma_slots else self.persistent

    def ready(self, cell: str, handler: str) -> BoundHandler:
        """Return a handler that is ready to be called. Raises SomaError like `lookup`."""
        found = self._resolved.get((cell, handler))
        if found is None:
            info, method = self.lookup(cell, handler)
            owner: Cell = method.__self__  # type: ignore[attr-defined]
            if info.straight_line and self.loop.planner is not None:
                method = preferring_straight_line(owner, info)
            method = with_error_rollback(info, method)
            inline = (info.memory_only or not info.is_async) and not (info.steps or info.outside)
            at_once = inline and not (info.is_async and self.engine.has_remote_tables)
            if inline and not at_once:
                self.loop.local_runs[method] = 0
            plan = RunPlan((owner.soma_path, info.name), Mode.ATOMIC, read_only=not info.changes)
            plan.keys = self.loop.keys.get(plan.name)
            found = self._resolved[cell, handler] = BoundHandler(owner, info, method, at_once, plan)
        return found

    def with_method(self, ready: BoundHandler, method: Body) -> BoundHandler:
        """Return a handler that runs a wrapper of its method, which waits for nothing else."""
        if ready.method in self.loop.local_runs:
            self.loop.local_runs.setdefault(method, 0)
        return ready._replace(method=method)

    def _resolve(self, cell: str, handler: str, args: Sequence[Value]) -> BoundHandler:
        found = self._resolved.get((cell, handler)) or self.ready(cell, handler)
        if len(args) != len(found.info.params):
            found.info.check_count(len(args))
        return found

    # --- calls -----------------------------------------------------------------------------------

    def call(
        self,
        cell: str,
        handler: str,
        args: Sequence[Value] = (),
        caller: CallerIdentity | None = None,
    ) -> Value:
        """Run a handler as one transaction, without an event loop unless the handler may wait.

        The commit is durable on return. Any failure raises SomaError, and changes nothing.
        Policies apply to `caller`, by default the user in the handler's `Request` argument.
        """
        owner, info, method, _, plan = self._resolve(cell, handler, args)
        if caller is None and self.policies is not None:
            caller = self.policies.caller_in(info, args)
        if not (info.is_async or info.steps or info.outside):
            cause = CallContext(owner.soma_path, info.name, PYTHON, caller)
            if (ended := self.loop.inline(plan, method, args, cause)) is not None:
                return self._end_durably(ended)
        with call_scope(owner.soma_path, info.name, PYTHON, caller):
            return self.run_sync(method, args)

    def _end_durably(self, ended: Ended) -> Value:
        if ended[2] != DURABLE:
            self.engine.flush(ended[2])
        return self.end(ended)

    def run_sync(self, body: Body, args: Sequence[Value] = ()) -> Value:
        """Run any method of a cell as one transaction, with an event loop only if it needs one."""
        is_async, plan = iscoroutinefunction(body), RunPlan("", Mode.ATOMIC)
        ended = None if is_async else self.loop.inline(plan, body, args, None)
        if ended is not None and type(ended[1]) is not Steps:
            return self._end_durably(ended)
        owner: Cell = body.__self__  # type: ignore[attr-defined]
        clock = debugging.event_loop_clock()
        if ended is None:
            return trio.run(self.run, owner, is_async, body, args, clock=clock)
        self.engine.flush(ended[2])
        return trio.run(self.finish, owner, ended, clock=clock)

    @contextmanager
    def transaction(self) -> Iterator[Transaction]:
        """Run a block that uses cells from Python as one transaction, durable when it ends.

        Any failure in the block raises SomaError.
        """
        ended: list[Ended] = []
        with self.loop.block(ended) as transaction:
            yield transaction
        self._end_durably(ended.pop())

    async def invoke(
        self,
        cell: str,
        handler: str,
        args: Sequence[Value] = (),
        by: str = PYTHON,
        caller: CallerIdentity | None = None,
    ) -> Value:
        """Run a handler like `call`, under trio, where commits share syncs. `by` is the caller."""
        ready = self._resolve(cell, handler, args)
        if caller is None and self.policies is not None:
            caller = self.policies.caller_in(ready.info, args)
        return await self.invoke_ready(ready, args, by, caller)

    async def invoke_ready(
        self,
        ready: BoundHandler,
        args: Sequence[Value],
        by: str,
        caller: CallerIdentity | None = None,
    ) -> Value:
        """Do what `invoke` does for a resolved handler."""
        ended = None if ready.info.is_async else self.start(ready, args, by, caller)
        if ended is not None:  # the usual case, without the layers that waiting needs
            try:
                if ended[2] != DURABLE:
                    await self.engine.wait_durable(ended[2])
            except Conflict as conflict:
                self.count_conflict(ended, conflict)
            except SomaError as error:
                self.call_metrics.count(ended[0].cause, error)
                raise
            else:
                return self.end(ended)
            finally:
                del ended  # an error in it would keep this frame, and the frame the error
        owner, info, method, _, _ = ready
        with call_scope(owner.soma_path, info.name, by, caller):
            return await self.run(owner, info.is_async, method, args)

    async def run(
        self, owner: Cell, is_async: bool, body: Body, args: Sequence[Value] = ()
    ) -> Value:
        """Run any body as one transaction of a cell, and then each of the steps that it leaves."""
        if self.files is not None and FileScope.current(self) is None:
            async with FileScope(self, self.files):
                return await self.run(owner, is_async, body, args)
        return await self.finish(owner, await self.settled(owner, is_async, body, args))

    async def with_loaded_files(self, call: Callable[[], Awaitable[Value]]) -> Value:
        """Return the result of a call with the Bytes of its streamed files. Raises SomaError."""
        if self.files is None:
            return await call()
        async with FileScope(self, self.files):
            result = await call()
            if not any(referenced_files(result)):
                return result
            return await self.run(self.top_level[0], True, with_contents_async, [result])

    async def settled(
        self,
        owner: Cell,
        is_async: bool,
        body: Body,
        args: Sequence[Value] = (),
        control: RunControl | None = None,
    ) -> Ended:
        """Run a body until its commit is durable, for `finish`. Raises SomaError if that fails."""
        try:
            return await self.loop.run(owner, is_async, body, args, control)
        except SomaError as error:
            self.call_metrics.count(CAUSE.get(), error)
            raise

    async def finish(self, owner: Cell, ended: Ended) -> Value:
        """Return the result of a durable run after running its steps. Raises SomaError."""
        transaction = ended[0]
        try:
            result = self.end(ended)
        finally:
            del ended  # an error in it would keep this frame, and the frame the error
        if type(result) is not Steps:
            return result
        cause = transaction.cause
        if cause is None or cause.in_batches:
            return await run_batches(self, owner, result, transaction.has_effects)
        with self.call_metrics.steps(cause):
            return await run_batches(self, owner, result, transaction.has_effects)

    def begin(
        self, cell: str, handler: str, args: Sequence[Value] = (), by: str = PYTHON
    ) -> Ended | None:
        """Run a handler up to its commit if that takes no waiting. If it returns None, `invoke`.

        Call `end` once the ticket is durable. Raises SomaError for a wrong handler or arguments.
        """
        return self.start(self._resolve(cell, handler, args), args, by)

    def prefetch(
        self,
        ready: BoundHandler,
        args: Sequence[Value],
        then: Callable[[], None],
        caller: CallerIdentity | None = None,
    ) -> bool:
        """Return whether `start` should wait for `then`, because its data is being fetched."""
        store, runs = self.loop.prefetcher, self.loop.local_runs.get(ready.method, 0)
        if store is None or runs < limits.NEAR_RUNS:
            return False
        planner = self.loop.planner if ready.info.read_plan else None
        is_sent = planner is not None and planner.send_statement(ready.plan, args, caller, then)
        return is_sent or store.prefetch(ready.plan, args, then)

    def may_start(self, ready: BoundHandler) -> bool:
        """Return whether a handler is expected to run without waiting."""
        return ready.at_once or self.loop.local_runs.get(ready.method, 0) >= limits.NEAR_RUNS

    def start(
        self,
        ready: BoundHandler,
        args: Sequence[Value],
        by: str,
        caller: CallerIdentity | None = None,
    ) -> Ended | None:
        """Do what `begin` does for a resolved handler, with an argument for each parameter."""
        owner, info, method, at_once, plan = ready
        loop = self.loop
        if not (at_once or self.may_start(ready)):
            return None
        if not loop.locks.free(owner) or self.calls.caller():
            return None
        if loop.admission is not None and not loop.admission.admits(plan):
            return None
        return loop.inline(plan, method, args, CallContext(owner.soma_path, info.name, by, caller))

    def end(self, ended: Ended) -> Value:
        """Return the result of a run whose commit is durable, or raise the error that ended it."""
        transaction, result, _, failure = ended
        if type(result) is not Steps:
            self.call_metrics.count(transaction.cause, failure)
        if failure is not None:
            try:
                raise failure
            finally:
                del ended, failure
        if transaction.events:
            self.events.deliver(transaction.events, agreed=transaction.events_replicated)
        return result

    def count_conflict(self, ended: Ended, conflict: Conflict) -> None:
        """Count a run from `start` whose ticket has ended in a conflict."""
        self.call_metrics.count_rerun(ended[0].cause, conflict.table)

    async def publish_progress(self, cell: Cell, stream: Value, value: Value, rows: str) -> None:
        """Append a value to a stream of a cell, unless no handler could follow that."""
        if self.progress is not None and cell.soma_streams:
            await self.progress.publish(cell, stream, value, rows)

    # --- waiting ---------------------------------------------------------------------------------

    async def run_in_thread[T](self, work: Callable[..., T], *args: object) -> T:
        """Hash or check a password in a thread, while other handlers run."""
        async with self.unlocked():
            return await in_thread(Work.PASSWORDS, work, *args)

    def unlocked(self) -> AbstractAsyncContextManager[None]:
        """Return a context in which other handlers of the cell run. Reads are still validated."""
        return self.loop.locks.temporarily_released()

    def waiting(self) -> AbstractAsyncContextManager[None]:
        """Return a context for an external wait: `unlocked`, if the transaction `may_retry`."""
        run = None if self.slicer is None else self.slicer.runs.get(CURRENT.get())
        return self.loop.waiting() if run is None else run.waiting()

    def enable_time_slicing(self, always: bool = False) -> None:
        """Keep the event loop running during long computations. This is not deterministic."""
        if (debugging.has_debugger or debugging.has_profiler) and not always:
            return  # the tool's own CPU time would restart handlers and pause them
        self._may_slice = True
        if self.slicer is None and (always or any(c.soma_loops for c in self.cells.values())):
            self.slicer = self.loop.attach(TimeSlicer(self.cells.values(), self.loop.waiting))

    def expect_long_input(self, cell: Cell, handler: str) -> None:
        """Let a handler pause although it has no loop, since its arguments may be large."""
        if self._may_slice:
            self.enable_time_slicing(always=True)
        if self.slicer is not None:
            self.slicer.expect_polls((cell.soma_path, handler))


def _print_error(text: str) -> None:
    sys.stderr.write(f"{text}\n")
