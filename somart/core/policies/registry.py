"""All policies of an app, and their part in its transactions."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from types import MethodType

from ..base import limits
from ..context.call_context import (
    SYSTEM,
    TENANT,
    CallerIdentity,
    Identity,
    JobAudience,
    job_identity,
    stored_fields,
    tenant_of,
)
from ..model.page_handlers import SETS_TENANT
from ..model.policy_spec import CALLER, PUBLIC, AudienceSpec
from ..model.program_spec import STRAIGHT_METHOD, HandlerInfo, in_place_method
from ..model.rule_spec import FOREIGN_KEY
from ..ops import rejected
from ..storage.fetching import gather
from ..txn.cell import Cell, CellHost
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.outbox.job_outbox import Job
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, Transaction, fetched, notes_of
from ..values import Value
from .claim_digests import ClaimDigests
from .cycles import EVALUATION, count_step, without_cycles
from .denials import DenialLog
from .event_audiences import EventAudiences
from .hidden_targets import HiddenTargets
from .job_owners import JobOwners
from .owned_keys import OwnedKeys
from .rights import CHECKER, call_as, current_caller, is_restricted, running_as, running_with
from .slot_policy import TRACKED, Denial, SlotPolicy
from .tenant_scopes import scope_changes


class Policies(LoopExtension):
    """The policies of `cells`. Create it before their slots are bound, and then call `bind`."""

    stage = Stage.CHECK

    def __init__(self, app: CellHost, cells: Iterable[Cell]) -> None:
        self.observer: Callable[[Denial], None] | None = None
        """Is told of each hidden row and each rejected write."""
        self._cells, self._to_wire = list(cells), app.spec.to_wire
        self._callers = app.spec.callers
        self.slots: dict[str, SlotPolicy] = {}
        self._all_slots: dict[str, Slot] = {}
        self.log = DenialLog()
        self.read_only_handlers = {
            (cell.soma_path, info.name)
            for cell in app.top_level
            for info in cell.soma_handlers.values()
            if not info.changes
        }
        specs = [*cell.soma_policies for cell in self._cells]
        self.claims = ClaimDigests(self._callers, specs)
        self.owners = JobOwners(self.slots, self.claims, self.log)
        self._keys = OwnedKeys(app, self.owners)
        self._events = EventAudiences(self.slots, self._all_slots, self.owners, self.log)
        self.may_cancel, self.count_step = self.owners.may_cancel, count_step
        self.listeners, self.followers = self._events.listeners, self._events.followers
        recursive = {*spec.recursive for spec in specs}
        self._bypassing: set[tuple[str, str]] = set()
        for cell in self._cells:
            handlers = [one for one in cell.soma_handlers.values() if one.runs_as == "system"]
            self._bypassing.update((cell.soma_path, one.name) for one in handlers)
            _grant(cell, SYSTEM, (*_methods_of(cell, one) for one in handlers))
            parts = [*rule.parts for rule in cell.soma_rules]
            _grant(cell, CHECKER, (*part.methods for part in parts))
            _grant(cell, CHECKER, cell.soma_invariants)
            for name in (name for path, name in recursive if path == cell.soma_path):
                setattr(cell, name, MethodType(without_cycles(getattr(cell, name).__func__), cell))
        declared = (*cell.soma_handlers.values() for cell in self._cells)
        if any(info.tenant_scope == SETS_TENANT for info in declared):
            for cell in self._cells:
                _separate_scopes(cell)

    def bind(self) -> None:
        """Put the slots and state machines under their policies."""
        for cell in self._cells:
            for name, decl in cell.soma_slots.items():
                bound = getattr(cell, decl.attribute)
                slot = self._all_slots[decl.table] = getattr(bound, "local", bound)
                slot.is_read_by_policy = lambda: EVALUATION.get() is not None
                if specs := [one for one in cell.soma_policies if one.slot == name]:
                    self.slots[decl.table] = SlotPolicy(cell, slot, specs, self)
            for machine in cell.soma_bound:
                followed = machine.decl.followed_slot
                if followed and (policy := self.slots.get(cell.soma_table(followed))):
                    machine.policy = policy
        for spec in (*policy.read_specs for policy in self.slots.values()):
            for table in self._all_slots.keys() & spec.tables:
                self._all_slots[table].has_deleted_rows_read = True
        rules = (*cell.soma_rules for cell in self._cells)
        for rule in (rule for rule in rules if rule.kind == FOREIGN_KEY):
            reads = rule.parts[0].reads
            slot, parent = self._all_slots[reads[0].table], self.slots.get(reads[-1].table)
            if parent is not None and parent.read_specs:
                slot.guard_reference(rule.name, HiddenTargets(rule, slot, parent))

    @property
    def hides_rows(self) -> bool:
        """Whether any policy restricts reading."""
        return any(policy.read_specs for policy in self.slots.values())

    def owned(self, job: Job, audience: AudienceSpec, tenant: str | None = None) -> Job | None:
        """See `PolicyHost`."""
        caller = current_caller()
        if (policy := self.slots.get(audience.table)) and (key := policy.key_of(audience.value)):
            policy.check_job_about(key)
        if audience.kind in (CALLER, PUBLIC):  # It does not belong to the row that it is about.
            audience = AudienceSpec(audience.kind)
        if tenant is not None and tenant != tenant_of(caller):
            if is_restricted(caller):
                raise rejected(403, "forbidden: only the system can enqueue a job within a tenant")
            caller = job_identity({TENANT: tenant}, JobAudience())
        owned: Job | None = call_as(caller, CURRENT.get().cause, self._owned, caller, job, audience)
        return owned

    def _owned(self, caller: CallerIdentity, job: Job, audience: AudienceSpec) -> Job | None:
        owner = self.owners.audience(audience, bool(job.unique))
        stored = self._callers.stored(stored_fields(caller) if is_restricted(caller) else None)
        job = replace(job, caller=stored, audience=list(owner))
        return self._keys.claim(job, owner) if job.unique else job

    def job_status(self, key: str) -> Value:
        """See `PolicyHost`."""
        status, owner = self._keys.status(key, self.hides_rows)
        if owner is not None:
            self._events.note_result(owner)
        return status

    @staticmethod
    def caller_in(info: HandlerInfo, args: Sequence[Value]) -> Identity | None:
        """Return the caller that a handler's request names. No client can supply a request."""
        for name, value in zip(info.params, args, strict=False):
            if name in info.requests and type(value) is dict:
                return Identity.of(value)
        return None

    def begin(self, transaction: Transaction) -> None:
        cause = transaction.cause
        if cause is not None and (cause.cell, cause.handler) in self._bypassing:
            cause.caller = SYSTEM  # also for the steps of an `each`, which run after the handler

    async def before_commit(self, transaction: Transaction) -> None:
        if transaction.writes:
            for policy in self.slots.values():
                await fetched(policy.lifetime.before_commit)
        self._events.before_commit(transaction, self._to_wire)

    async def may_receive(self, caller: CallerIdentity, rows: str) -> bool:
        """Return whether a caller may read the `Event.rows`, in a transaction of its own."""
        return await fetched(self._events.may_receive, caller, rows)

    async def is_outdated(self, caller: CallerIdentity, rows: str, is_progress: bool) -> bool:
        """See `EventAudiences.is_outdated`."""
        return await fetched(self._events.is_outdated, caller, rows, is_progress)

    def track_rows(self) -> None:
        """Have the current transaction remember the protected rows that it uses."""
        notes_of(CURRENT.get(), TRACKED)

    def tracked_rows(self) -> list[list[str]]:
        """Return the table and key of each such row that is not hidden. Raises `NotFetched`."""
        used = (
            (one, key) for one in self.slots.values() for key, _ in one.used_rows(CURRENT.get())
        )
        rows = [[one.table.name, key] for one, key in dict.fromkeys(used) if type(key) is str]
        del rows[limits.REPLAY_CHECKED_ROWS :]
        return [row for row, hidden in zip(rows, self.hidden(rows), strict=True) if not hidden]

    def hidden(self, rows: Sequence[Sequence[str]]) -> list[bool]:
        """Return which `tracked_rows` exist but are hidden now. Raises `NotFetched`."""

        def is_hidden(table: str, key: str) -> bool:
            if (policy := self.slots.get(table)) is None or not policy.hides_rows():
                return False
            row = policy.stored(policy.table, key)
            return row is not None and not policy.readable(current_caller(), [(key, row)])

        return gather(partial(is_hidden, *row) for row in rows)


def _methods_of(cell: Cell, info: HandlerInfo) -> list[str]:
    """Return the method of a handler, and those of its copies that the compiler has generated."""
    copies = (in_place_method(info.method, position) for position in range(len(info.params)))
    return [info.method, *(name for name in copies if hasattr(cell, name))]


def _separate_scopes(cell: Cell) -> None:
    """Have the handlers that enter or leave the tenant of a page do so only while they run."""
    for info, rights in scope_changes(cell.soma_handlers.values()):
        for name in (*_methods_of(cell, info), STRAIGHT_METHOD + info.method):
            if method := getattr(cell, name, None):
                setattr(cell, name, MethodType(running_with(rights, method.__func__), cell))


def _grant(cell: Cell, identity: Identity, methods: Iterable[str]) -> None:
    for name in methods:
        setattr(cell, name, MethodType(running_as(identity, getattr(type(cell), name)), cell))
