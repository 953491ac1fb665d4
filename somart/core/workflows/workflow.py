"""The runs of one workflow. The `RUN_OPERATIONS` of generated code are methods here."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol, cast

from ..base import limits
from ..context.call_context import BY_HAND, SYSTEM, Identity, JobAudience, fields_of, stored_fields
from ..context.external_effects import OUTCOME_UNKNOWN
from ..errors import REQUIRE_FAILED, SomaError, error_status
from ..model import workflow_spec as w
from ..model.error_location import trace_lines
from ..model.policy_spec import IDENTITY
from ..model.slot_properties import SlotRules
from ..ops import rejected
from ..policies.rights import call_as, current_caller, is_restricted
from ..policies.run_owners import RunOwner, RunOwners
from ..policies.slot_policy import Forbidden
from ..storage.fetching import gather
from ..storage.interface import TRANSIENT, TableHandle
from ..storage.rows import Item, Key
from ..storage.value_codec import storable
from ..txn.cell import Cell
from ..txn.host import Host
from ..txn.machines.row_states import is_written
from ..txn.outbox.job_failures import CANCELLED_ERROR, AccessLost, check_step_result
from ..txn.outbox.job_outbox import Job, public_error
from ..txn.outcomes.caught_failures import error_of
from ..txn.outcomes.failure_reports import report_failure
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, drive, notes_of
from ..values import Value, text
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .condition_reads import ConditionReads
from .fan_out import FanOut, NewParts
from .run_jobs import RunJobs
from .run_rows import RunRows
from .run_table import RunRecord, RunTable, key_beside, uncounted
from .run_transfer import RunTransfer
from .watches import Watches
lazy from ..policies.registry import Policies
lazy from ..rules.registry import Rules


class WorkflowHost(Host, Protocol):
    """An app with its policies and rules."""

    policies: Policies | None
    rules: Rules | None

    def has_other_versions(self) -> bool: ...


class Registry(Protocol):
    """What concerns all workflows of an app. See `Workflows`."""

    def new_generation(self, name: str) -> str: ...

    def admit_late_starts(self) -> None: ...


@dataclass
class RunNotes:
    """What a transaction remembers about a run. Unlike its writes, this survives a rollback.

    * `needs_admission`: the record of a run that has started before its row was stored.
    * `assigned`: the latest values of the variables that `undo` blocks read.
    * `blameless`: the handlers whose own writes have passed the rules.
    """

    needs_admission: RunRecord | None = None
    needs_watches: bool = False
    has_lost_row: bool = False
    parts: NewParts | None = None
    assigned: dict[str, Value] = field(default_factory=dict)
    blameless: set[str] = field(default_factory=set)
    warnings: list[str] = field(default_factory=list)


class Workflow:
    """The runs of a workflow. Methods may raise `NotFetched`, and need a rollback then."""

    def __init__(self, cell: Cell, spec: w.WorkflowSpec, registry: Registry) -> None:
        self.cell, self.spec, self._registry = cell, spec, registry
        self._app = app = cast("WorkflowHost", cell.app)
        self.machine = next(x for x in cell.soma_bound if x.decl.name == spec.name)
        self.machine.workflow = self
        self.runs = self._slot("runs")
        name, is_encrypted = self.runs.table.name, app.outboxes[cell].rules.encrypted
        rules = SlotRules(persistent=True, encrypted=is_encrypted, has_run_secrets=is_encrypted)
        self.records = app.engine.table(name + w.RUNTIME, rules)
        self.table = RunTable(self.records, app.spec.callers)
        self.jobs = RunJobs(cell, spec)
        self.watches = Watches(spec, self.table, self.jobs)
        transfer = RunTransfer(self.runs, self.table, self.jobs, self.watches)
        self.take, self.put = transfer.take, transfer.put
        self._owners = RunOwners(app.policies.owners, self.machine) if app.policies else None
        self._steps = {step.stored: step for step in spec.steps}
        rows = self.machine.rows
        self._rows = rows.table if rows else None
        self.fleeting_rows: RunRows | None = None
        """Is set if its rows can expire or be evicted."""
        if rows and (rows.expires or rows.table.rules.evict):
            self.fleeting_rows = RunRows(rows, self.table, self.jobs, spec.handlers["wake"])

    def _slot(self, role: str) -> Slot:
        return self._bound(w.generated_name(self.spec.name, role))

    def _bound(self, slot: str) -> Slot:
        bound = getattr(self.cell, self.cell.soma_slots[slot].attribute)
        return cast("Slot", getattr(bound, "local", bound))

    @property
    def notes(self) -> dict[Value, RunNotes]:
        return notes_of(CURRENT.get(), self)

    def _notes(self, run: Value) -> RunNotes:
        return self.notes.setdefault(run, RunNotes())

    def _record(self, run: Value) -> RunRecord:
        return self.table.record(run) or RunRecord(self._generation(run))

    def _generation(self, run: Value) -> str:
        return self._registry.new_generation(f"{self.runs.table.name} {run}")

    def _position(self, run: Value) -> str:
        row = uncounted().get(self.runs.table, self.runs.stored_key(text(run)))
        return "" if row is None else str(row.value[w.POSITION])

    def _state(self, run: Value) -> str:
        """Return the stored state of a run, or "" if it has none."""
        entry = uncounted().get(self.machine.table, self.machine.stored_key(uncounted(), text(run)))
        return "" if entry is None else str(entry.value)

    def _prefetch(self, run: Value) -> None:
        if self.table.handle.remote:
            key = self.runs.stored_key(text(run))
            rows = (
                (self.table.handle, key_beside(run)),
                (self.runs.table, key),
                (self.machine.table, key),
            )
            gather(partial(uncounted().get, *row) for row in rows)

    def step_of(self, run: Value) -> w.StepSpec | None:
        """Return the step that a run is at, if it has not ended and this version has that step."""
        name = self._state(run) if self.spec.adopts else w.step_at(self._position(run))
        return self._steps.get(name)

    # --- the owner --------------------------------------------------------------------------------

    def start(self, run: Value, may_precede_row: bool) -> None:
        """Give a new run its generation and its owner. Raises SomaError with status 403."""
        self.machine.discard_expired(text(run))
        if "forget" in self.spec.handlers:  # `keep` was meant for an earlier run
            reads = partial(self.jobs.of, run), partial(self.jobs.with_role, run, "forget")
            self.jobs.delete(*rows for rows in gather(reads))
        record, notes = RunRecord(self._generation(run)), self._notes(run)
        if self._owners:
            caller = current_caller()
            record = record._replace(
                caller=stored_fields(caller) if is_restricted(caller) else None,
                claims=self._owners.starter_claims(),
            )
            if may_precede_row and self._owners.lacks_row(run):
                notes.needs_admission = record
            else:
                record = record._replace(audience=[*self._owners.admit(run)])
        elif (caller := current_caller()).user:  # for the policies of a later version
            audience = JobAudience(caller.user, kept=[])
            record = record._replace(caller=fields_of(caller), audience=[*audience])
        self.table.save(run, record)

    def admit_late(self, run: Value) -> None:
        """Check the right to a row that was missing at the start. Raises SomaError."""
        if (started := self.notes[run].needs_admission) is None:
            return
        state = self.machine.stored_key(uncounted(), text(run))
        if not (self._owners and is_written(self.machine.table, state)):
            return  # the start was rolled back
        audience = [*call_as(started.identity, CURRENT.get().cause, self._owners.admit, run)]
        if self.step_of(run):
            self.table.save(run, self._record(run)._replace(audience=audience))
            self.jobs.update(self.jobs.of(run), audience=audience)

    def resume(self, run: Value) -> None:
        """Give the rights of a run to a job that something else has enqueued for it."""
        self._prefetch(run)
        if self.fleeting_rows:
            self._notes(run)  # so that `settle` replaces the wake-up that this may be
        record, cause = self._record(run), CURRENT.get().cause
        if self._owners and cause is not None:
            cause.caller = SYSTEM if self.spec.bypasses else record.identity
            cause.audience = None if record.owner.user is None else record.owner

    def check_cancel(self, run: Value) -> None:
        """Raise SomaError with status 403 unless the caller may cancel a run."""
        if self._owners is None:
            return
        record, step = self.table.record(run) or RunRecord(""), self.step_of(run)
        owner = self._owner(run, record)
        self._owners.check_cancel(run, owner if step else None)
        acts_as_user = step and self.has_users and record.caller is not None
        # The caller may delete the row next, and nothing would then show that access was lost.
        if acts_as_user and self._owners.has_lost_access(run, record.identity, owner):
            self.table.save(run, record._replace(audience=[*self._owners.as_excluded(owner)]))

    def deleted_rows(self) -> list[str]:
        """Return the ids of the rows of `rows(slot)` that the transaction deletes."""
        pending = CURRENT.get().writes.get(self._rows) if self._rows else None
        return [unescaped(key) for key, row in pending.data.items() if not row] if pending else []

    def check_deletion(self, run: str) -> None:
        """Raise SomaError with status 409 if a run would go on without its row."""
        assert self.machine.rows is not None
        if not self._goes_forward(run) or self.machine.rows.removal(run) == "evicted":
            return
        if uncounted().base.get(self.runs.table, self.runs.stored_key(run)) is None:
            return  # the run's first code deletes it
        problem = f"this row has an unfinished run of '{self.spec.name}'"
        raise rejected(409, f"{problem}: cancel that before deleting the row")

    def _goes_forward(self, run: Value) -> bool:
        """Return whether a run has neither ended nor begun to compensate."""
        row = uncounted().get(self.runs.table, self.runs.stored_key(text(run)))
        if row is None or row.value.get(w.ABORTING):
            return False
        step = self._steps.get(w.step_at(str(row.value[w.POSITION])))
        return not (step and (step.in_undo or step.name in self.spec.cleanups))

    def _owner(self, run: Value, record: RunRecord) -> RunOwner:
        return RunOwner(record.owner, record.user_claims, bool(self._state(run)))

    @property
    def has_users(self) -> bool:
        """Whether policies may apply to its runs."""
        return self._owners is not None and not self.spec.bypasses

    def admit_job(self, job: Job, is_wake: bool) -> Job:
        """Return a job with the present user of its run. Raises AccessLost."""
        assert self._owners is not None
        self._prefetch(run := job.args[0])
        record, step = self.table.record(run), self.step_of(run)
        if record is None or record.caller is None or step is None:
            return job
        if is_wake and step.callee:  # it is late, and will do nothing
            return job
        if self._owners.has_lost_access(run, record.identity, self._owner(run, record)):
            raise AccessLost
        if job.identity(self._app.spec.callers) == record.identity:
            return job
        caller = self._app.spec.callers.stored(record.caller)
        return replace(job, caller=caller, audience=record.audience)

    def hand_over(self, run: Value, user: Identity) -> bool:
        """Let a run act as another user, if it acts as one. Raises SomaError with status 403."""
        if self._owners is None or self.spec.bypasses:
            return False
        if is_restricted(current_caller()):  # or a user could lend a run the rights of any other
            raise rejected(403, "forbidden: `hand_over` needs a handler with [bypass_policies]")
        self._prefetch(run)
        record, step = self.table.record(run), self.step_of(run)
        if record is None or record.caller is None or step is None:
            return False
        owners, owner = self._owners, self._owner(run, record)
        if owners.has_lost_row(owner) and not owners.has_lost_access(run, record.identity, owner):
            raise rejected(403, "forbidden: the run's row was deleted, so the run keeps its user")
        # After this write, policies no longer reuse their verdicts on the transaction's own caller.
        self.table.save(run, record := record._replace(caller=fields_of(user)))
        cause = CURRENT.get().cause
        assert cause is not None
        try:
            audience = call_as(user, cause, owners.admit_heir, run, owner)
        except Forbidden:
            problem = "with these roles and claims, the new user may not update the run's row"
            raise rejected(403, f"forbidden: {problem}") from None
        self.table.save(run, record._replace(audience=[*audience]))
        by = cause.by if cause.handler == BY_HAND else cause.handler
        self._note_failure(run, f"handed over to {user.user} by {by}")
        self.jobs.unpark(self.jobs.of(run))
        if step.kind == w.UNTIL:  # the new user may see other rows
            self.jobs.schedule(self.spec.handlers["wake"], run)
        return True

    # --- rows that expire or are evicted ----------------------------------------------------------

    def _id_of(self, entity: str) -> Value:
        return self.runs.visible_key(self.runs.stored_key(entity))

    def needs_state(self, entity: str) -> bool:
        """Return whether a run has yet to get a row, or has its step only in its state."""
        if self.step_of(entity) is None:
            return False
        return self.spec.adopts or not self._record(entity).row

    def note_new_row(self, entity: str) -> None:
        """Note a row under the id of a run. If that has had one, the new row is not its own."""
        if self.fleeting_rows and self.machine.rows and self.is_running(entity):
            if self._record(entity).row and self.machine.rows.removal(entity) != "deleted":
                self.table.save(entity, self._record(entity)._replace(row="lost"))
            self.watch_row(entity)

    def note_removal(self, entity: str, is_evicted: bool) -> None:
        """Have the run of an evicted row cancelled. One that has deleted its row goes on."""
        if self.fleeting_rows and self.is_running(entity):
            if is_evicted:
                self.table.save(entity, self._record(entity)._replace(row="lost"))
            self.watch_row(entity)

    def watch_row(self, entity: str) -> None:
        """Have the commit schedule the wake-up at which a run's row expires."""
        if self.is_running(entity):
            self._notes(self._id_of(entity))

    def cancel_without_row(self, run: Value) -> bool:
        """Cancel a run if its row has expired or was evicted, and return whether it has."""
        if not (self.fleeting_rows and self._goes_forward(run) and self.step_of(run)):
            return False
        if not self.fleeting_rows.is_lost(run, self._record(run)):
            return False
        self._notes(run).has_lost_row = True
        abort = self.cell.soma_find(self.spec.handlers["abort"])
        assert abort is not None
        drive(abort[1](run), "a cancellation")
        return True

    # --- steps and their jobs ---------------------------------------------------------------------

    def enter(self, run: Value, step: str) -> None:
        """Begin the next round of a step, given its stored name."""
        record = self._leave(run)
        number = record.rounds.get(step, 0) + 1
        rounds = {} if CURRENT.get().trial else {**record.rounds, step: number}
        has_parts = self._steps[step].kind == w.ALL
        self.table.save(run, record._replace(step=step, rounds=rounds, has_parts=has_parts))
        self._notes(run).parts = None

    def leave(self, run: Value) -> None:
        """Delete what a run has at the step from which a migration moves it."""
        self.table.save(run, self._leave(run))

    def end(self, run: Value) -> None:
        """Delete what a run has left. Its failures stay for as long as its state."""
        record = self._leave(run)
        if self.fleeting_rows:
            self.fleeting_rows.stop_watching(record)
        if record.failures and self._state(run):
            kept = RunRecord(record.generation, rounds=record.rounds, failures=record.failures)
            self.table.save(run, kept)
        else:
            self.table.delete(key_beside(run))

    def _leave(self, run: Value) -> RunRecord:
        self._prefetch(run)
        record, step = self._record(run), self.step_of(run)
        if step and not step.callee:  # the jobs of a call have all ended
            self.jobs.delete(self.jobs.of(run))
            if not record.step and (position := self._position(run)):
                self.jobs.delete(self.jobs.with_role(run, f"{w.job_stem(position)}_timeout"))
        self.watches.remove(run, record.watches)
        if record.has_parts:
            self._fan_out(run).delete()
        return record._replace(has_parts=False, watches=(), timer="")

    def enqueue(self, job: Job, role: str) -> None:
        """Enqueue a job of a run, or of the step that it is at."""
        if role in self.spec.handlers:
            self.jobs.add(job)
            return
        run = job.args[0]
        record = self._record(run)
        if role == "call" and record.has_parts:
            notes = self._notes(run)
            notes.parts = notes.parts or NewParts(self._fan_out(run), record.derived_key(), job)
            notes.parts.add(job)
        elif role == "done" and (step := self.step_of(run)) and step.kind == w.ALL:
            self.jobs.enqueue(job, record, role, job.args[1])
        else:
            self.jobs.enqueue(job, record, role)

    def _jobs_at(self, run: Value, step: w.StepSpec) -> list[Item]:
        return self.jobs.of(run) if self._record(run).step else self.jobs.searched(run, step)

    def abort(self, run: Value) -> int:
        """Stop the attempts of a run's step. Return the number of parts that will never report."""
        step, cause = self.step_of(run), CURRENT.get().cause
        assert step is not None
        if not self._record(run).step and self._app.has_other_versions():
            # The run is adopted. A node of the program's last version would ignore the mark, or
            # delete the withdrawn job.
            raise rejected(503, "an old node may continue this run: retry once they have stopped")
        by_operator = cause is not None and cause.handler == BY_HAND
        if cause is not None and by_operator:
            self._note_failure(run, f"aborted by {cause.by}")
        elif self._notes(run).has_lost_row:
            self._note_failure(run, "cancelled because its row has expired or was evicted")
        else:
            self._note_failure(run, f"cancelled by {cause.handler if cause else 'the program'}")
        if not step.callee:
            return 0
        if parts := self._notes(run).parts:  # this transaction has also begun the step
            self._begin_parts(run, parts)
        self.jobs.withdraw(jobs := self._jobs_at(run, step), by_operator)
        self.jobs.revive(jobs)
        return self._fan_out(run).withdraw(self._stored_call(step)) if step.kind == w.ALL else 0

    def terminate(self, run: Value, state: str, by: str) -> None:
        """End a run for an operator, without running any of its code. Raises SomaError."""
        if (step := self.step_of(run)) is None:
            raise SomaError("the run has ended, or belongs to another version", REQUIRE_FAILED)
        self._note_failure(run, f"ended by {by}, without compensation")
        self.jobs.delete(self._jobs_at(run, step))
        self.end(run)
        if step.kind == w.ALL:
            self._slot("pending").delete(run)
            self._slot("parts").delete([run, w.ERROR_PART])
        self.runs.delete(run)
        if self._state(run):
            self.machine.place(run, state)
        if forget := self.spec.handlers.get("forget"):
            self.jobs.schedule(forget, run, due=self._app.engine.clock() + self.spec.keep)

    def is_running(self, entity: str) -> bool:
        return bool(self._position(entity))

    def forget(self, entity: str) -> None:
        """Delete the failures of an ended run, whose state is being deleted."""
        if not self.is_running(entity):
            self.table.delete(key_beside(entity))

    # --- outcomes ---------------------------------------------------------------------------------

    def accept(self, run: Value, result: Value) -> None:
        """Raise SomaError if the result of a step's handler is a failure."""
        check_step_result(result)
        self._prefetch(run)  # for the job that reports it

    def assign(self, run: Value, name: str, value: Value) -> None:
        self._notes(run).assigned[name] = value

    def assigned(self, run: Value, name: str, before: Value) -> Value:
        """Return the value that a variable had when its code was rejected."""
        return self._notes(run).assigned.get(name, before)

    def check(self, run: Value, handler: str, result: bool = True) -> bool:
        """Return a handler's result, or raise what the commit would while the run can compensate.

        The caller who starts a run gets such a violation instead, and may yet resolve it.
        """
        if handler not in self._notes(run).blameless and not self._is_starting(run):
            self._registry.admit_late_starts()
            # Any other violation is a bug, which the commit reports. The step is then retried.
            if self._app.rules is not None and not CURRENT.get().unchecked:
                drive(self._app.rules.check(CURRENT.get()), "a rule")
        return result

    def _is_starting(self, run: Value) -> bool:
        stored = CURRENT.get().base
        state = stored.get(self.machine.table, self.machine.stored_key(stored, text(run)))
        has_row = stored.get(self.runs.table, self.runs.stored_key(text(run))) is not None
        return not (has_row or (state and state.value in self._steps))

    def pass_undo(self, run: Value, handler: str) -> None:
        """Note whether a later violation may be blamed on the code above an `undo`."""
        try:
            self.check(run, handler)
        except SomaError as error:
            if error.kind in TRANSIENT:
                raise
        else:
            self._notes(run).blameless.add(handler)

    def rejected(self, run: Value, outcome: Value) -> None:
        """Record the failed `try` for which a run aborts."""
        error = error_of(outcome)
        reason = self._reason({"error": str(error), "status": error_status(error)})
        self._note_failure(run, f"the code after it was rejected: {reason}")
        self._warn(run, "aborts after", reason, *trace_lines(error, self._app.spec.source_map))
        if error_status(error) >= 500 and not CURRENT.get().trial:
            if self.spec.secret or self.table.handle.rules.encrypted:
                error.conceal()
            name = f"{self.cell.soma_path}.{self.spec.name}"
            run_id = None if self.spec.secret else str(run)
            report_failure(error, self._app.spec.source_map, f"a run of {name}", run=run_id)

    def failed(self, run: Value, error: Value) -> None:
        """Record why the call of a step has failed."""
        reason = self._reason(error)
        if error.get(OUTCOME_UNKNOWN):
            reason += " (it may have taken effect)"
        elif error.get("cancelled"):
            return
        self._note_failure(run, reason)
        self._warn(run, "has failed at", reason)

    def retried(self, run: Value, attempts: int, last_error: str) -> None:
        """Record the failed attempts of a step. An operator's retry resets their number to 0."""
        count = f"{attempts} attempts failed, the last" if attempts > 1 else "an attempt failed"
        self._note_failure(run, f"{count}: {self._reason({'error': last_error})}")

    def _reason(self, error: Value) -> str:
        if self.spec.secret or self.table.handle.rules.encrypted:  # a message may quote a variable
            return f"status {error.get('status', 'unknown')}; its message may hold encrypted data"
        return public_error(error)

    def _warn(self, run: Value, event: str, reason: str, *trace: str) -> None:
        if step := self.step_of(run):
            head = f"run {excerpt(run)} {event} step '{step.name}' of '{self.spec.name}'"
            self._notes(run).warnings += (f"[later] warning: {head}: {reason}", *trace)

    def _note_failure(self, run: Value, reason: str) -> None:
        record, step = self._record(run), self.step_of(run)
        if step and not CURRENT.get().trial:
            failure = [step.stored, record.rounds.get(step.stored, 0), reason]
            if failure not in record.failures:
                failures = [*record.failures, failure][-limits.RUN_FAILURES :]
                self.table.save(run, record._replace(failures=failures))

    # --- fan-outs ---------------------------------------------------------------------------------

    def _fan_out(self, run: Value) -> FanOut:
        return FanOut(self.table, self.jobs, run, self._record(run))

    def _stored_call(self, step: w.StepSpec) -> str:
        return self._app.stored_call(self.cell.soma_path, step.handlers["call"], [])[1]

    def _begin_parts(self, run: Value, parts: NewParts) -> None:
        record, fan_out = self._record(run), self._fan_out(run)
        if record.has_parts and record.derived_key() == parts.round_key and not fan_out.has_begun:
            fan_out.begin(parts)  # otherwise a rollback has taken the run out of that step

    def add_item(self, run: Value, item: Value, is_kept: bool) -> None:
        """Name the part that was just enqueued after its item, which `is_kept` for an `else`."""
        parts = self._notes(run).parts
        assert parts is not None
        parts.name_last(item)
        if is_kept:
            parts.items.add(storable(item))

    def report(self, run: Value, index: int, result: Value, error: Value, pending: int) -> None:
        """Store the outcome of a part, of which `pending` others are still to come."""
        self._prefetch(run)
        if self._record(run).has_parts and (step := self.step_of(run)):
            self._fan_out(run).report(index, [result, error], pending, self._stored_call(step))
        elif result is not None:  # a step that version 0.4 has entered
            self._slot("parts").set([run, index], result)

    def results(self, run: Value, count: int) -> list[Value]:
        """Return the results of a run's parts, in the order of their items."""
        if self._record(run).has_parts:
            results: list[Value] = [None] * count
            for index, (result, _) in self._fan_out(run).outcomes():
                results[index] = result
            return results
        slot = self._slot("parts")
        results = gather(partial(slot.get, [run, index]) for index in range(count))
        for index in range(count):
            slot.delete([run, index])
        return results

    def with_parts(self, run: Value, error: Value, results: list[Value]) -> Value:
        """Return the error of an `all` with the item, the result and the error of each part."""
        fan_out = self._fan_out(run)
        outcomes, items = dict(fan_out.outcomes()), dict(enumerate(fan_out.items()))
        if self._record(run).has_parts:
            unreported = {**CANCELLED_ERROR, OUTCOME_UNKNOWN: False}
        else:  # version 0.4 has kept only the results and one error
            unreported = {**error, OUTCOME_UNKNOWN: True}
        parts = []
        for index, result in enumerate(results):
            _, failure = outcomes.get(index, [None, unreported if result is None else None])
            parts.append({"item": items.get(index), "value": result, "error": failure})
        return {**error, "parts": parts}

    # --- waits ------------------------------------------------------------------------------------

    def watch(self, run: Value) -> None:
        """Have a run whose condition is false woken when that may have changed."""
        self._notes(run).needs_watches = True

    def notify(self, watches: list[str], after: str) -> None:
        self.watches.notify(watches, after)

    def evaluate_wait(self, run: Value) -> None:
        """Wake a run if its condition holds, and otherwise watch what that has read."""
        record, reads = self._record(run), ConditionReads()
        handler = self.cell.soma_find(w.generated_name(self.spec.name, "holds"))
        assert handler is not None
        caller = SYSTEM if self.spec.bypasses else record.identity
        holds = reads.evaluate(partial(handler[1], run), caller)
        if holds:
            self.jobs.schedule(self.spec.handlers["wake"], run)
        elif holds is not None:  # else it is at another step, or belongs to another version
            reads.rows = {row: None for row in reads.rows if self._is_data(run, *row)}
            updated = self.watches.register(run, record, reads, self._app.engine.clock())
            if updated != record:
                self.table.save(run, updated)

    def _is_data(self, run: Value, table: TableHandle, key: Key | None) -> bool:
        """Return whether a row was read by a condition, and not just to find the run's step."""
        if table is self.runs.table or table.name.startswith("#") or table.name.endswith(IDENTITY):
            return False
        if table is self._rows and (self.machine.policy or self.fleeting_rows):  # read with a state
            return self.watches.is_awaited(table)
        return table is not self.machine.table or key != self.machine.stored_key(
            uncounted(), text(run)
        )

    def settle(self, run: Value) -> None:
        """Do what has to wait until the transaction's code has ended."""
        notes = self.notes[run]
        self.admit_late(run)
        if notes.parts:
            self._begin_parts(run, notes.parts)
        if notes.needs_watches:
            self.evaluate_wait(run)
        if self.fleeting_rows and self._goes_forward(run):
            self.fleeting_rows.watch(run, self._record(run), self._app.engine.clock())
