"""The base class of cells and the decorators that declare their parts.

A generated cell is a class with one method per handler, and a base class with what the compiler
derived. The class collects the declarations of their decorators, and an app creates one instance of
it. See `program_spec.py` for a complete example.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Container, Sequence
from contextvars import ContextVar
from functools import partial
from inspect import isawaitable, iscoroutinefunction
from typing import Any, ClassVar, Literal, NoReturn, Protocol

from ..base.limits import DELEGATE_PREFIXES
from ..context import trace_context
from ..errors import (
    FAILURES,
    as_soma_error,
    delegation_failed,
    invalid_value,
    several_transactions,
    type_error,
)
from ..model.calendar_schedule import Calendar
from ..model.migration_spec import MigrationSpec
from ..model.policy_spec import PROTECTED, AudienceSpec, PolicySpec
from ..model.program_spec import (
    AccessPolicy,
    HandlerInfo,
    HttpRoute,
    InvariantInfo,
    ScaleSpec,
    TestBlock,
    TestProperty,
    TimerInfo,
)
from ..model.rate_limits import RateLimit
from ..model.retry_policy import DONE, FAILED, RetryPolicy
from ..model.rule_spec import RuleSpec
from ..model.wire_form import received
from ..model.workflow_spec import WorkflowSpec
from ..storage.default_codec import decode_default
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry
from ..storage.value_codec import storable
from ..values import Value, text
from ..values.response_marker import PROGRESS_STREAM, STREAM, response_property
from .event_hub import Channels, Event, channels_of
from .id_floors import IdFloor
from .machines.entity_state_machine import Machine, MachineDecl
from .outbox.job_due_time import due_at
from .outbox.job_outbox import Job, cancel, enqueue_job
from .outbox.job_status import is_key_taken, status_of, take_key, unique_key
from .outbox.run_host import RunHost
from .outcomes.caught_failures import (
    caught,
    caught_in_test,
    error_of,
    failure_property,
    passed_on,
)
from .outcomes.failed_requests import tested
from .outcomes.form_outcomes import noted_binding, valid_value
from .owner import StorageHost
from .policy_host import PolicyHost
from .slots.slot_decl import SlotDecl
from .transaction import CURRENT, Abandoned, Mark, TransactionHost, fetched

BACKFILL: ContextVar[Any] = ContextVar("somart_backfill")
"""The running `migrations.backfill.Backfill`."""

Handler = tuple[HandlerInfo, Callable[..., Any]]

_DECLARATION = "_soma_declaration"
_NOT_UNIQUE: Any = sentinel("_NOT_UNIQUE")
_NO_TENANT = sentinel("_NO_TENANT")
_UNNAMED = AudienceSpec(PROTECTED)
_UNUSED_ID = 2**53 - 1
"""What `next_id` gives a rehearsal. Like a new id, it is unlikely to have rows."""


def _declare[F: Callable[..., Any]](declaration: Any) -> Callable[[F], F]:
    def mark(method: F) -> F:
        setattr(method, _DECLARATION, declaration)
        return method

    return mark


def handler[F: Callable[..., Any]](
    name: str,
    *params: str,
    returns: str = "",
    user: bool = False,
    roles: tuple[str, ...] = (),
    signed: tuple[str, ...] = (),
    also: Sequence[dict[str, Any]] = (),
    outside: bool = False,
    python: str = "",
    http_route: str = "",
    status: int = 200,
    embed: bool = False,
    form: bool = False,
    tag: str = "",
    max_body: int = 0,
    page: str = "",
    error_handler: bool = False,
    was: str = "",
    rate_limits: Sequence[tuple[Any, ...]] = (),
    **fields: Any,
) -> Callable[[F], F]:
    """Declare `on name(params) -> returns`. The method is not wrapped, so calls have no overhead.

    Each parameter is a bare name or is written as in the source, `amount: Int = 20`, with the
    default as JSON. See `AccessPolicy` for `user`, `roles`, `signed` and `also`,
    `HttpRoute` for `http_route` (`GET /items/{id}`), `status`, `embed`, `form`, `tag`,
    `max_body` and `page`, and `HandlerInfo` for the rest.
    """
    names, types, defaults = _parse_params(params)
    method, _, path = http_route.partition(" ")
    route = HttpRoute(method, path, status, embed, form, tag, max_body, page)
    access = AccessPolicy(user, roles, signed, tuple(AccessPolicy(**one) for one in also))
    info = HandlerInfo(
        name,
        tuple(names),
        "",
        types=tuple(types) if any(types) else (),
        defaults=defaults,
        returns=returns,
        access=access if user or roles or signed else None,
        outside=outside,
        python=python,
        route=route if http_route else None,
        error_handler=error_handler,
        was=was,
        rate_limits=tuple(RateLimit(*limit) for limit in rate_limits),
        **fields,
    )
    return _declare(info)


def _parse_params(params: Sequence[str]) -> tuple[list[str], list[str], dict[str, Value]]:
    """Return the names, the types and the defaults of a handler's parameters."""
    names, types, defaults = [], [], {}
    for param in params:
        name, _, rest = param.partition(":")
        declared, _, default = rest.partition("=")  # the compiler escapes it in patterns
        names.append(name)
        types.append(declared.strip())
        if default:
            defaults[name] = (
                decode_default("json", default) if "{" in default else json.loads(default)
            )
    return names, types, defaults


def every[F: Callable[..., Any]](rhythm: int | Calendar) -> Callable[[F], F]:
    """Declare an `every` block with an interval in milliseconds or a calendar schedule."""
    if isinstance(rhythm, Calendar):
        return _declare(TimerInfo("every", 0, "", rhythm))
    return _declare(TimerInfo("every", rhythm, ""))


def after[F: Callable[..., Any]](
    milliseconds: int,
    state: str = "",
    digest: str = "",
    *,
    changes_state: bool = False,
) -> Callable[[F], F]:
    """Declare an `after` block, or a state timeout if `state` is given."""
    return _declare(
        TimerInfo(
            "stay" if state else "after", milliseconds, "", None, state, digest, changes_state
        )
    )


def invariant[F: Callable[..., Any]](*slots: str, source: str) -> Callable[[F], F]:
    """Declare an invariant of the memory block that contains `slots`."""
    return _declare(InvariantInfo(slots, source, ""))


def test_block[F: Callable[..., Any]](name: str) -> Callable[[F], F]:
    """Declare a `test "name" { … }` block."""
    return _declare(TestBlock(name, ""))


def test_property[F: Callable[..., Any]](
    name: str,
    variable: str,
    low: int,
    high: int,
    count: int = 50,  # noqa: PT028
    type_name: str = "Int",  # noqa: PT028
) -> Callable[[F], F]:
    """Declare a `property … forall` of a test cell. The method takes the variable."""
    return _declare(TestProperty(name, variable, low, high, count, "", type_name))


test_block.__test__ = False  # type: ignore[attr-defined]  # not tests of this project
test_property.__test__ = False  # type: ignore[attr-defined]


class JobForms(Protocol):
    """See `migrations/job_conversions.py`."""

    def stamped(self, job: Job) -> Job: ...

    def current(self, key: Key, job: Job) -> Job: ...


class CellHost(StorageHost, TransactionHost, Protocol):
    """What a cell needs of its app. See `App` for the meaning of the members."""

    top_level: tuple[Cell, ...]
    cells: dict[str, Cell]
    only_machine: list[Machine]
    outboxes: dict[Cell, TableHandle]
    counters: dict[str, TableHandle]
    id_floors: dict[str, IdFloor]
    calls_running: Container[tuple[TableHandle, Key]]
    new_key: Callable[[], str]
    changed_calls: set[str]
    run_readers: dict[str, Callable[[Value], Value]]

    @property
    def policies(self) -> PolicyHost | None: ...

    @property
    def workflows(self) -> RunHost | None: ...

    @property
    def job_conversions(self) -> JobForms: ...

    def lookup(self, cell: str, handler: str, near: Cell | None = None) -> Handler: ...

    def stored_call(
        self, cell: str, handler: str, args: list[Value]
    ) -> tuple[str, str, list[Value]]: ...

    def sought_calls(
        self, cell: str, handler: str, args: list[Value]
    ) -> list[tuple[str, str, list[Value]]]: ...

    async def publish_progress(
        self, cell: Cell, stream: Value, value: Value, rows: str
    ) -> None: ...


class Cell:
    """A unit of computation and state. Members named `soma_…` describe the class."""

    soma_name: ClassVar[str] = ""
    soma_path: ClassVar[str] = ""
    """The path under which the cell is stored, which a rename with `[was]` does not change."""
    soma_kind: ClassVar[str] = "cell"
    soma_scale: ClassVar[ScaleSpec | None] = None
    soma_shareable: ClassVar[bool] = False
    """Whether the nodes on PostgreSQL share the cell although it has no `scale`."""
    soma_local: ClassVar[bool] = False
    """Whether the cell is declared to stay on its node."""
    soma_stores: ClassVar[bool] = False
    soma_counters: ClassVar[tuple[str, ...]] = ()
    """The paths of removed cells whose ids its handlers continue."""
    soma_streams: ClassVar[bool] = False
    soma_loops: ClassVar[tuple[str, ...]] = ()
    """The methods of the handlers and timers that may reach a poll (see `preempt.py`)."""
    soma_unique_jobs: ClassVar[bool] = False
    soma_rejected_to: ClassVar[dict[str, str]] = {}
    """The handler that shows a browser the rejections of a route, by the route's name."""
    soma_login_page: ClassVar[str] = ""
    """The path of the program's `[login_page]`, if that is in this cell."""
    soma_secret_jobs: ClassVar[Literal["", "hidden", "encrypted"]] = ""
    """How to protect its jobs, if they may pass a secret to or from a workflow run."""
    soma_migrations: ClassVar[tuple[MigrationSpec, ...] | None] = None
    """The cell's migrations, or None if it cannot have any and so has no fence."""
    soma_children: ClassVar[tuple[type[Cell], ...]] = ()
    soma_handlers: ClassVar[dict[str, HandlerInfo]] = {}
    soma_timers: ClassVar[tuple[TimerInfo, ...]] = ()
    soma_invariants: ClassVar[dict[str, InvariantInfo]] = {}
    soma_rules: ClassVar[tuple[RuleSpec, ...]] = ()
    soma_policies: ClassVar[tuple[PolicySpec, ...]] = ()
    soma_workflows: ClassVar[tuple[WorkflowSpec, ...]] = ()
    soma_checks: ClassVar[tuple[TestBlock | TestProperty, ...]] = ()
    soma_slots: ClassVar[dict[str, SlotDecl[Any]]] = {}
    soma_machines: ClassVar[dict[str, MachineDecl]] = {}
    soma_handler_facts: ClassVar[dict[str, dict[str, Any]]] = {}
    """The fields of each `HandlerInfo` that the compiler derived, by method, in source order."""

    app: CellHost
    soma_interior: tuple[Cell, ...] = ()
    soma_bound: Sequence[Machine] = ()
    _soma_parent: Cell | None = None
    _soma_receivers: dict[str, list[Handler]]

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if "soma_name" in cls.__dict__ and "soma_path" not in cls.__dict__:
            cls.soma_path = cls.soma_name
        members, facts = cls.soma_members(), cls.soma_handler_facts
        declared = [
            _with_method(declaration, name, members[name], facts.get(name, {}))
            for name in {**facts, **members}
            if (declaration := getattr(members.get(name), _DECLARATION, None)) is not None
        ]
        for declaration in declared:  # so that it is complete for those who hold only the method
            setattr(members[declaration.method], _DECLARATION, declaration)
        cls.soma_handlers = {d.name: d for d in declared if isinstance(d, HandlerInfo)}
        cls.soma_timers = tuple(d for d in declared if isinstance(d, TimerInfo))
        cls.soma_invariants = {d.method: d for d in declared if isinstance(d, InvariantInfo)}
        cls.soma_checks = tuple(d for d in declared if isinstance(d, TestBlock | TestProperty))
        cls.soma_slots = {m.name: m for m in members.values() if isinstance(m, SlotDecl)}
        cls.soma_machines = {m.name: m for m in members.values() if isinstance(m, MachineDecl)}
        for slot in cls.soma_slots.values():
            slot.table = slot.table or f"{cls.soma_path}.{slot.name}"
        for machine in cls.soma_machines.values():
            machine.table = machine.table or f"{cls.soma_path}.#machine.{machine.name}"

    @classmethod
    def soma_members(cls) -> dict[str, Any]:
        """Return the generated attributes: those of a cell's class and of its private base."""
        generated = reversed(cls.__mro__[: cls.__mro__.index(Cell)])
        return {**vars(base) for base in generated}

    def __init__(self, app: CellHost, parent: Cell | None = None) -> None:
        self.app = app
        self._soma_parent = parent
        self._soma_receivers = {}
        self.soma_interior = tuple(child(app, self) for child in self.soma_children)

    def soma_bind(self) -> None:
        """Create all slots and state machines, so that their tables are known before first use."""
        for slot in self.soma_slots.values():
            getattr(self, slot.attribute)
        self.soma_bound = [getattr(self, m.attribute) for m in self.soma_machines.values()]
        for slot in self.soma_slots.values():
            getattr(self, slot.attribute).index(next(iter(self.soma_bound), None))
        for child in self.soma_interior:
            child.soma_bind()

    @classmethod
    def soma_table(cls, slot: str) -> str:
        """Return the stored name of a slot, which may be one that a migration drops."""
        return cls.soma_slots[slot].table if slot in cls.soma_slots else f"{cls.soma_path}.{slot}"

    @classmethod
    def soma_steps(cls, machine: str) -> set[str]:
        """Return the states of a machine whose changes are judged by the runs of its workflow."""
        flows = (flow for flow in cls.soma_workflows if flow.name == machine and not flow.adopts)
        return {step.name for flow in flows for step in flow.steps}

    def soma_find(self, name: str) -> Handler | None:
        """Return the declaration and bound method of the handler `name`, or None."""
        info = self.soma_handlers.get(name)
        return None if info is None else (info, getattr(self, info.method))

    # --- transactions ----------------------------------------------------------------------------

    def soma_backfill(self, slot: str, operation: str, *operands: Value) -> Value:
        """Return the result of an operation on a slot of the running backfill."""
        return getattr(self.soma_running_backfill().slots[slot], operation)(*operands)

    def soma_running_backfill(self) -> Any:
        """Return the backfill whose code is running. Raises SomaError outside a migration."""
        if (backfill := BACKFILL.get(None)) is None:
            raise type_error("only its migration can run a backfill")
        return backfill

    def savepoint(self) -> Mark:
        """Return a savepoint for the start of a `try`."""
        return CURRENT.get().savepoint()

    def rollback(self, mark: Mark) -> None:
        """Undo writes, transitions, ids and emits since the savepoint. Printed output is not
        undone.
        """
        CURRENT.get().rollback(mark)

    soma_caught = staticmethod(caught)
    soma_caught_in_test = staticmethod(caught_in_test)
    soma_passed_on = staticmethod(passed_on)
    soma_error_of = staticmethod(error_of)
    soma_failure = staticmethod(failure_property)
    soma_response = staticmethod(response_property)
    soma_tested = staticmethod(tested)
    soma_valid = staticmethod(valid_value)
    soma_binding = staticmethod(noted_binding)

    # --- signals ---------------------------------------------------------------------------------

    def emit(self, name: str, *args: Value, to: str = "", channels: Channels = None) -> None:
        """Call the handler `name` in every other cell that has it, in source order."""
        for info, method in self._soma_announce(name, args, to, channels):
            _check_call(info, args)
            method(*received(args))

    async def emit_async(
        self, name: str, *args: Value, to: str = "", channels: Channels = None
    ) -> None:
        """Emit a signal like `emit`, awaiting the receivers that are coroutines."""
        for info, method in self._soma_announce(name, args, to, channels):
            _check_call(info, args)
            result = method(*received(args))
            if info.is_async:
                await result

    def _soma_announce(
        self, name: str, args: tuple[Value, ...], to: str, channels: Channels
    ) -> list[Handler]:
        sent = tuple(map(self.app.spec.to_wire, args))
        CURRENT.get().events.append(Event(name, sent, rows=to, to=channels))
        receivers = self._soma_receivers.get(name)
        if receivers is None:
            others = (cell for cell in self.soma_peers() if cell is not self)
            receivers = [receiver for cell in others if (receiver := cell.soma_find(name))]
            self._soma_receivers[name] = receivers
        return receivers

    def soma_peers(self) -> tuple[Cell, ...]:
        """Return the cells in this cell's signal scope, including itself."""
        return self.app.top_level if self._soma_parent is None else self._soma_parent.soma_interior

    soma_channels = staticmethod(channels_of)

    def soma_listeners(self, *audiences: AudienceSpec) -> str:
        """Return the `to` of an event for the clients that are in all of these audiences."""
        return "" if self.app.policies is None else self.app.policies.listeners(*audiences)

    async def soma_listeners_async(self, *audiences: AudienceSpec) -> str:
        return await fetched(self.soma_listeners, *audiences)

    def soma_count_step(self) -> None:
        """Count an iteration of a loop that a policy's condition may run."""
        if self.app.policies is not None:
            self.app.policies.count_step()

    def publish(self, stream: Value, data: Value, to: str = "", channels: Channels = None) -> Value:
        """Publish an event under a computed name to the event feeds, without calling handlers."""
        sent = self.app.spec.to_wire(data)
        event = Event(text(stream), (sent,), published=True, rows=to, to=channels)
        CURRENT.get().events.append(event)
        return None

    def delegate(self, cell: Value, handler: Value, *args: Value) -> Value:
        """Call the named handler of the named cell. Any failure raises `delegate error: …`."""
        try:
            info, method = self.app.lookup(text(cell), text(handler), near=self)
            _check_call(info, args)
            return method(*args)
        except FAILURES as error:
            _delegate_failed(error)

    async def delegate_async(self, cell: Value, handler: Value, *args: Value) -> Value:
        """Call a handler like `delegate`, awaiting it if it is a coroutine."""
        try:
            info, method = self.app.lookup(text(cell), text(handler), near=self)
            _check_call(info, args)
            result = method(*args)
            return await result if isawaitable(result) else result
        except FAILURES as error:
            _delegate_failed(error)

    def soma_later(
        self,
        cell: str,
        handler: str,
        *args: Value,
        after: Value = None,
        at: Value = None,
        by: Value = None,
        fair: Value = None,
        unique: Value = _NOT_UNIQUE,
        tenant: Value = _NO_TENANT,
        to: AudienceSpec = _UNNAMED,
        **policy: int,
    ) -> None:
        """Enqueue a job that calls a handler after the commit (design/jobs.md).

        `policy` holds the `RetryPolicy` fields that differ from the defaults.
        """
        now, how, outbox = self.app.engine.clock(), RetryPolicy(**policy), self.app.outboxes[self]
        handlers = self.app.cells[cell].soma_handlers
        stored = self.app.stored_call(cell, handler, [storable(arg) for arg in args])
        cause = CURRENT.get().cause
        call = Job(
            *stored,
            made=now,
            due=due_at(now, after, at),
            policy=how,
            by=".".join(stored[:2]) if by is None else text(by),
            node="" if how.counted or outbox.remote else self.app.node,
            trace=trace_context.stored_trace(),
            unique="" if unique is _NOT_UNIQUE else unique_key(unique, "later: `unique`"),
            fair="" if fair is None else text(fair),
            params=handlers[handler].params[: len(args)],
            callbacks=[suffix for suffix in (DONE, FAILED) if handler + suffix in handlers],
            has_secrets=cause is not None and cause.has_secrets,
        )
        call = self.app.job_conversions.stamped(call)
        if self.app.policies is not None:
            if (owned := self.app.policies.owned(call, to, _tenant_key(tenant))) is None:
                return
            call = owned
        elif call.unique and is_key_taken(self.app, call):
            return
        if CURRENT.get().is_rehearsal:  # what follows draws an id
            return
        workflows = self.app.workflows
        if workflows is not None and workflows.enqueue(self, handler, call):
            return
        job_id = self.app.new_key() if workflows is None else workflows.job_id(call)
        key = enqueue_job(CURRENT.get(), outbox, job_id, call)
        if call.unique:
            take_key(self.app, call, outbox, key)

    async def soma_later_async(self, *args: Value, **options: Value) -> None:
        await fetched(partial(self.soma_later, **options), *args)

    def soma_job_status(self, key: Value) -> Value:
        """Return the status of the latest job with this `unique` key, or None."""
        if not self.app.status_tables:
            return None
        policies, key = self.app.policies, unique_key(key, "job_status()")
        return status_of(self.app, key) if policies is None else policies.job_status(key)

    async def soma_job_status_async(self, key: Value) -> Value:
        return await fetched(self.soma_job_status, key)

    def soma_cancel(
        self, cell: str, handler: str, *args: Value, to: AudienceSpec = _UNNAMED
    ) -> None:
        """Cancel the jobs with this handler and these arguments, whichever cell enqueued them."""

        def is_allowed(job: Job) -> bool:
            return self.app.policies is None or self.app.policies.may_cancel(to, job)

        calls = self.app.sought_calls(cell, handler, [storable(arg) for arg in args])
        gather(  # one round trip for all outboxes
            partial(cancel, CURRENT.get(), table, call, self.app.calls_running, is_allowed)
            for table in self.app.outboxes.values()
            for call in calls
        )

    async def soma_cancel_async(self, *args: Value, to: AudienceSpec = _UNNAMED) -> None:
        await fetched(partial(self.soma_cancel, to=to), *args)  # cancelling twice is harmless

    def soma_run(self, workflow: str, operation: str, *args: Value) -> Value:
        """Perform an operation on a run of one of this cell's workflows."""
        assert self.app.workflows is not None
        if CURRENT.get().is_rehearsal:  # it may draw the ids of jobs
            raise Abandoned
        return self.app.workflows.perform(self, workflow, operation, *args)

    async def soma_run_async(self, *args: Value) -> Value:
        return await fetched(self.soma_run, *args)

    # --- progress streams -------------------------------------------------------------------------

    async def soma_progress(self, stream: Value, value: Value, to: str = PROTECTED) -> Value:
        """Append a value to one of this cell's progress streams (design/jobs.md)."""
        rows = "" if self.app.policies is None else self.app.policies.followers(to)
        await self.app.publish_progress(self, stream, self.app.spec.to_wire(value), rows)
        return None

    def soma_sse_progress(self, stream: Value) -> dict[str, Value]:
        """Build a response that follows one of this cell's progress streams."""
        return {STREAM: True, PROGRESS_STREAM: [self.soma_path, text(stream)]}

    # --- state machines ---------------------------------------------------------------------------

    def transition(self, instance: Value, to: Value, machine: str = "") -> Value:
        """Transition an entity and return `{"id", "from", "to"}`. Raises SomaError if rejected."""
        return self._soma_machine_with(to, machine).transition(instance, to)

    async def transition_async(self, instance: Value, to: Value, machine: str = "") -> Value:
        return await self._soma_machine_with(to, machine).transition_async(instance, to)

    def get_status(self, instance: Value, machine: str = "") -> str:
        """Return the current state of an entity, in the named machine or else the first."""
        return self.soma_machine(machine).status(instance)

    async def get_status_async(self, instance: Value, machine: str = "") -> str:
        return await fetched(self.get_status, instance, machine)

    def valid_transitions(self, instance: Value, machine: str = "") -> list[Value]:
        """Return the targets of the entity's current state; empty if there is no state machine."""
        machines = self.soma_bound or self.app.only_machine
        return self.soma_machine(machine).targets(instance) if machines else []

    async def valid_transitions_async(self, instance: Value, machine: str = "") -> list[Value]:
        return await fetched(self.valid_transitions, instance, machine)

    def soma_forget(self, instance: Value, machine: str = "") -> bool:
        """Delete an entity from the named machine or all of them. Return whether it had a state."""
        return sum(one.forget(instance) for one in self._soma_machines(machine)) > 0

    async def soma_forget_async(self, instance: Value, machine: str = "") -> bool:
        return any([await fetched(one.forget, instance) for one in self._soma_machines(machine)])

    def _soma_machines(self, name: str) -> Sequence[Machine]:
        return self.soma_bound if self.soma_bound and not name else [self.soma_machine(name)]

    def soma_machine(self, name: str = "") -> Machine:
        """Return the named state machine, or else the first. Raises SomaError if there is none."""
        machines = self.soma_bound or self.app.only_machine
        if not machines:
            raise type_error("no state machine found")
        return next(one for one in machines if one.decl.name == name) if name else machines[0]

    def _soma_machine_with(self, to: Value, name: str) -> Machine:
        if name or len(self.soma_bound) < 2:
            return self.soma_machine(name)
        target = text(to)
        own = self.soma_bound[: len(self.soma_bound) - len(self.soma_workflows)]
        with_target = (m for m in own if target in m.decl.states)
        return next(with_target, self.soma_bound[0])

    # --- id allocation ----------------------------------------------------------------------------

    def next_id(self, home: str = "") -> int:
        """Return the cell's next id, from 1; always 1 if the program has no slot or machine.

        `home` is the path of the cell whose counter a moved handler keeps.
        """
        table = self.app.counters.get(home or self.soma_path)
        if table is None:
            return 1
        transaction = CURRENT.get()
        if transaction.is_rehearsal:
            return _UNUSED_ID
        if floor := self.app.id_floors.get(home or self.soma_path):
            transaction.assume_absent(*floor.row)
            floor.apply(transaction.base)
        entry = transaction.get(table, "next_id")
        number = self.app.engine.id_after(table, 0 if entry is None else int(entry.value))
        transaction.write(table, "next_id", TableEntry(number))
        return number

    async def next_id_async(self, home: str = "") -> int:
        return await fetched(self.next_id, home)


def handler_info(body: Callable[..., Any]) -> HandlerInfo | None:
    """Return the declaration of the handler that `body` implements, or None."""
    info = getattr(body, _DECLARATION, None)
    return info if type(info) is HandlerInfo else None


CELL_ATTRIBUTES = frozenset({*dir(Cell), *Cell.__annotations__})
"""Names that the members of a generated cell must not use."""


def _tenant_key(tenant: Value) -> str | None:
    """Return the key in a job's option `tenant`. A missing one must not mean the whole system."""
    if tenant is None:
        raise invalid_value("later: `tenant` needs the key of a tenant, got ()")
    return None if tenant is _NO_TENANT else text(tenant)


def _check_call(info: HandlerInfo, args: tuple[Value, ...]) -> None:
    """Raise SomaError unless the handler can run with `args` inside its caller's transaction."""
    info.check_count(len(args))
    if info.steps:
        raise several_transactions(info.name)


def _delegate_failed(error: Exception) -> NoReturn:
    failure = as_soma_error(error)
    if failure.delegations >= DELEGATE_PREFIXES:
        raise failure
    raise delegation_failed(failure) from error


def _with_method(declaration: Any, method: str, function: Any, facts: dict[str, Any]) -> Any:
    values = {name: getattr(declaration, name) for name in declaration.__match_args__} | facts
    values["method"] = method
    if isinstance(declaration, HandlerInfo):
        values["is_async"] = iscoroutinefunction(function)
    return type(declaration)(**values)
