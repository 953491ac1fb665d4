"""One attempt of a claimed job, from its handler to the commit of its outcome (design/jobs.md).

An `[outside]` handler runs outside any transaction, and its result is delivered in a transaction
that also removes the job. Any other handler removes the job in its own transaction. Each of these
checks that the attempt is still this runner's.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial, wraps
lazy from random import Random

from ..base.log_escaping import printable
from ..base.secret_text import mask_text
from ..base.url_credentials import without_url_paths
from ..context import trace_context
from ..context.call_context import LATER, SYSTEM, JobAudience, call_scope
from ..context.job_context import ERROR_OBSERVER, Attempt
from ..errors import SomaError
from ..executor.concealment import shown_error, without_values
from ..executor.file_transfer import FileScope
from ..executor.job_binding import arguments_for, cell_of, find_handler, named_arguments
from ..executor.workflow_jobs import (
    admission_of,
    expiry_check,
    failure_of,
    note_failed_attempts,
    resume_run,
    run_of,
)
from ..migrations.converter import RowFailure
from ..model.error_location import trace_lines
from ..model.retry_policy import DEFAULT, FAILED
from ..model.step_labels import handler_label
from ..model.workflow_spec import is_generated
from ..txn.outbox.job_failures import (
    CANCELLED_ERROR,
    IN_FLIGHT,
    LOST_ACCESS,
    AccessLost,
    RequestFailed,
    check_result,
    declined_status,
    error_of,
    is_settled,
    outside_result,
)
from ..txn.outbox.job_outbox import (
    CALL,
    CANCELLED_LATE,
    FAILURE,
    WITHDRAWN,
    Job,
    job_id_of,
    public_error,
)
from ..txn.outbox.job_runs import JobRun
from ..txn.outbox.job_status import record_end, status_row
from ..txn.outcomes.call_metrics import is_rejection
from ..txn.outcomes.failure_reports import report_failure
from ..txn.transaction import CURRENT, fetched, prefetch, repeatable
from ..values import Value
from ..values.masking import secrets_in
from ..values.string_format import excerpt
from .job_batches import JobBatches
from .job_outcomes import record_outcome
from .transactions import commit, resolved
lazy from ..executor.app import App
lazy from ..executor.transaction_loop import Body
lazy from ..model.program_spec import HandlerInfo
lazy from ..storage.hints import Pacer
lazy from ..txn.cell import Cell, Handler
lazy from ..txn.outbox.ledger_records import AttemptRecord
lazy from .job_claims import Claim
lazy from .job_selection import OutboxSelection
lazy from .outbox_feed import JobRef


class RunningJob:
    """Runs a claimed job. `on_idle` is told when it waits for a connection, and when it goes on."""

    def __init__(
        self,
        app: App,
        outbox: OutboxSelection,
        claim: Claim,
        rng: Random,
        on_idle: Callable[[bool], None],
        pacer: Pacer,
    ) -> None:
        self._pacer = pacer
        self._app = app
        self._rng = rng
        self.outbox = outbox
        self.ref, self._entry, self.job, self.record = claim
        new_attempt = partial(Attempt, job_id_of(self.ref.key), self.job.tried + 1)
        self._call = new_attempt(self.job.policy.timeout / 1000)
        self._call.on_idle = on_idle
        self._transaction = new_attempt()
        for attempt in (self._call, self._transaction):
            attempt.effects.is_repeat = self.job.stage == CALL and self.job.has_unknown_outcome
        if self.job.policy.timeout != DEFAULT.timeout and not self.record.outside:
            self._transaction.compute_seconds = self.job.policy.timeout / 1000
        self._callers = app.spec.callers
        self._batch_rows = JobRun(app.status_tables.get(self.ref[0]), self.ref.key)
        self._is_interrupted = False
        self._is_released = False
        self._error: SomaError | None = None
        """Why the attempt has failed, once that is counted."""

    def cancel(self) -> None:
        """Stop the work, because the program or an operator has cancelled the job."""
        (self._call if self.record.outside else self._transaction).request_stop()

    def interrupt(self) -> None:
        """Stop the work at once, and leave the job to a later attempt. This one does not count."""
        self._is_interrupted = True
        self._call.request_stop()
        self._call.scope.cancel()

    @property
    def _is_held(self) -> bool:
        return self._call.is_held or self._transaction.is_held

    async def run(self) -> None:
        """Make the attempt and commit its outcome. Raises SomaError if that cannot be stored."""
        job = self.job
        name = f"later {job.cell}.{handler_label(job.runs)}"
        parent = trace_context.parse_stored(job.trace)
        with trace_context.start_span(name, trace_context.CONSUMER, parent) as attributes:
            attributes["soma.tries"] = job.tried
            if self._app.files is None:
                await self._advance(job)
                return
            async with FileScope(self._app, self._app.files):  # a result may hold new files
                await self._advance(job)

    async def release(self) -> None:
        """Delete the attempt once its threads have ended, unless that was done with its outcome."""
        await self._call.wait_until_released()
        await self._transaction.wait_until_released()
        if not self._is_released:
            ledger = self.outbox.rows.ledger
            await commit(self._app, ledger.owner, partial(ledger.release, self.ref, self.record))

    async def _advance(self, job: Job) -> None:
        found = find_handler(self._app, job, job.runs)
        if job.is_cancelled and job.cancelled == WITHDRAWN:
            job = job.withdrawn(CANCELLED_ERROR, self._app.engine.clock())
        elif job.is_cancelled:
            if not (self.record.outside and job.has_begun and _has_failure_handler(self._app, job)):
                return await self._remove(job)
            job = self._after_failure(job, {"error": job.error} if job.error else CANCELLED_ERROR)
        elif problem := await self._conversion_problem(job):
            # Failed attempts would end in its `_failed` handler, although it has never run.
            _report(self._app, self.outbox, job, parked := job.parked(problem))
            return await self._store(parked)
        elif job.stage == CALL and job.callbacks and await self._cancel_expired_run(job):
            return None  # the job is withdrawn now, and is claimed again as such
        elif self.record.outside and found is not None:
            try:
                if admit := admission_of(self._app, job):
                    job = await commit(self._app, self.outbox.owner, partial(fetched, admit))
            except AccessLost:
                return await self._park(job)
            job = await self._call_outside(job, found)
            if job.stage == CALL:
                return await (self._remove if job.stopped and not job.is_dead else self._store)(job)
        try:
            await self._run_stage_handler(job)
        except AccessLost:
            return await self._park(job)
        except RequestFailed as error:
            why, retry_after = error.why, self._transaction.retry_after
        except SomaError as error:
            why, retry_after = self._failure(job, error), 0
        else:
            return None
        is_atomic = not (found and found[0].steps)
        is_rejected = is_atomic and self._transaction.effects.is_rejected(why)
        job = job.attempted(is_rejected, True, self._transaction.endpoint_failed)
        await self._store(
            self._after_failure(job, why, retry_after, self._transaction.was_redirected)
        )

    async def _cancel_expired_run(self, job: Job) -> bool:
        """Cancel the run of a step if its row has expired, and return whether it has."""
        if (cancel := expiry_check(self._app, job)) is None:
            return False
        with call_scope(self.outbox.owner.soma_path, "expiry", LATER, SYSTEM):
            return bool(await commit(self._app, self.outbox.owner, partial(fetched, cancel)))

    async def _conversion_problem(self, job: Job) -> str:
        """Return why a migration cannot convert the arguments of a job, or ""."""
        conversions = self._app.job_conversions
        if not conversions.may_convert(job):
            return ""
        read = partial(fetched, conversions.current, self.ref.key, job)
        try:
            await commit(self._app, self.outbox.owner, read)
        except RowFailure as failure:
            return public_error(self._failure(job, failure))
        return ""

    async def _park(self, job: Job) -> None:
        """Park the job of a run whose user has lost access, unless that has changed meanwhile."""
        admit, parked = admission_of(self._app, job), job.parked(LOST_ACCESS)
        assert admit is not None

        def park() -> bool:
            try:
                admit()
            except AccessLost:
                return self._settle(parked)
            self._settle(job)  # a hand-over has found no parked job to retry
            return False

        try:
            if not await commit(self._app, self.outbox.owner, partial(fetched, repeatable, park)):
                return
        except SomaError:
            return await self._store(parked)  # which reports an outcome that cannot be stored
        owner = run_of(self._app, job)
        assert owner is not None
        # It is no fault of the program, so it is a warning, after which a test can go on.
        name = f"run {excerpt(owner.run)} of '{owner.workflow.name}'"
        self.outbox.log_warning(printable(f"[later] warning: {name} is parked: {LOST_ACCESS}"))
        self._tell_trackers(job, parked, AccessLost())

    async def _call_outside(self, job: Job, found: Handler) -> Job:
        """Run an `[outside]` handler, and return the job's state after it."""
        (info, method), attempt = found, self._call
        owner, why = cell_of(method), None
        with (
            attempt.scope,
            attempt.running(),
            call_scope(owner.soma_path, info.name, LATER, job.identity(self._callers)) as cause,
        ):
            cause.audience = job.owner or JobAudience()
            cause.has_secrets = job.has_secrets
            try:
                args = await self._arguments(job, found)
                outcome = await self._app.run(owner, True, _outside_body(method, attempt), args)
            except SomaError as error:
                outcome = self._failure(job, error)
            why = error_of(outcome, attempt.is_error)
            if why is None:
                return job.with_result(outcome)
            if self._error is None:
                self._error = self._error_for(job, why)
                self._app.call_metrics.recount(cause, self._error)
        if self._is_interrupted:
            await self._pacer.wait()  # all jobs of a node are interrupted at the same moment
            return job.interrupted()
        is_rejected = why is not None and attempt.effects.is_rejected(why)
        settled = is_settled(job, attempt.effects, why or {})
        job = job.attempted(is_rejected, settled, attempt.endpoint_failed)
        if attempt.stop_requested:
            job = replace(job, cancelled=CANCELLED_LATE)
        if why is None:
            late = {"error": f"no answer within {job.policy.timeout / 1000:g} s"}
            why = CANCELLED_ERROR if attempt.stop_requested else late
            if not attempt.stop_requested:
                self._error = self._error_for(job, late)
                with attempt.running():  # which knows what it was waiting for
                    self._app.call_metrics.count(cause, self._error)
        return self._after_failure(job, why, attempt.retry_after, attempt.was_redirected)

    async def _arguments(self, job: Job, handler: Handler) -> list[Value]:
        """Return the arguments of a job before any transaction of its own. Raises SomaError."""
        read = partial(self._read_arguments, job, handler[0])
        # Only a transaction can look up migrations, and the fields that other versions added.
        if not self._app.job_conversions.may_convert(job):
            with suppress(SomaError):
                return read()
        return list(await commit(self._app, cell_of(handler[1]), partial(fetched, read)))

    def _read_arguments(self, job: Job, info: HandlerInfo) -> list[Value]:
        return arguments_for(self._app, self._app.job_conversions.current(self.ref.key, job), info)

    def _failure(self, job: Job, error: SomaError) -> dict[str, Value]:
        """Return the outcome for an error, and log what job listings cannot or must not show."""
        if self._app.outboxes[self.outbox.owner].rules.encrypted:
            error.conceal()  # the arguments may come from an encrypted slot
        if (observe := ERROR_OBSERVER.get()) is not None:
            observe(self.ref, f"{job.cell}.{job.runs}", error)
        is_new_fault = not (job.error or is_rejection(error))  # retries would flood the log
        trace = trace_lines(error, self._app.spec.source_map) if is_new_fault else []
        if is_new_fault or error.is_concealed:
            message = str(error) if error.is_concealed else without_url_paths(str(error))
            message = _logged(self.outbox, job, message)
            for line in (f"[later] warning: {job.cell}.{job.runs} failed: {message}", *trace):
                self.outbox.log(printable(line))
        self._error = error
        why = failure_of(self._app, job, error)
        return {**why, "concealed": True} if error.is_concealed else why

    def _error_for(self, job: Job, why: Mapping[str, Value]) -> SomaError:
        """Return the error for a failure that the handler has returned, such as a response."""
        rules, message = self.outbox.table.rules, public_error(why)
        may_quote_secrets = rules.encrypted or rules.has_run_secrets
        error = SomaError(without_values(message) if may_quote_secrets else message)
        error.status = declined_status(why)
        error.secrets = secrets_in(named_arguments(self._app, job), job.has_secrets)
        error.mask()
        return error

    def _after_failure(
        self, job: Job, why: Mapping[str, Value], retry_after: int = 0, was_redirected: bool = False
    ) -> Job:
        now, draw = self._app.engine.clock(), self._rng.random()
        must_park = not (job.settled or job.rejected) and _parks_in_flight(self._app, job)
        has_callback = _has_failure_handler(self._app, job) and not must_park
        after = job.failed(why, now, draw, has_callback, retry_after, was_redirected)
        error, self._error = self._error or self._error_for(job, why), None
        after = _explained(replace(after, error=mask_text(after.error, error.secrets)), must_park)
        _report(self._app, self.outbox, job, after)
        is_last = after.is_dead or after.stage != job.stage
        is_expected = after.cancelled or after.endpoint_failed or is_rejection(error)
        if after.is_dead or (not is_expected and (is_last or not job.error)):
            self._tell_trackers(job, after, error)
        # A run logs the failure of its step itself.
        if is_last and not (after.is_dead or is_expected or is_generated(job.runs)):
            reason = _logged(self.outbox, job, error.public_message)
            line = f"[later] warning: {job.cell}.{job.runs} has given up: {reason}"
            self.outbox.log_warning(printable(line))
        return after

    def _tell_trackers(self, before: Job, after: Job, error: SomaError) -> None:
        """Report a job's first failure or its last."""
        if self.outbox.table.rules.has_run_secrets and error.__traceback__ is not None:
            error.is_concealed = True
        is_last = after.stage != before.stage
        name, owner = f"{before.cell}.{handler_label(before.runs)}", run_of(self._app, before)
        audience = before.owner
        report_failure(
            error,
            self._app.spec.source_map,
            f"job {name}",
            job=name,
            job_id=job_id_of(self.ref.key),
            attempt=before.tried + 1,
            outcome="dead letter" if after.is_dead else "given up" if is_last else "retried",
            run=None if owner is None or owner.workflow.secret else owner.run,
            user=(audience.user or None) if audience and isinstance(audience.user, str) else None,
        )

    async def _run_stage_handler(self, job: Job) -> None:
        """Remove the job and run the handler of its stage, in one transaction.

        Raises SomaError if the handler fails, in which case the job remains.
        """
        found = find_handler(self._app, job, job.runs)
        if found is None:  # no handler wants the outcome
            return await self._remove(job)
        info, method = found

        def remove() -> bool:
            self._prefetch()
            if not self.record.outside and self._is_withdrawn(job):
                self._is_released = False
                return False
            return self._end(job)

        warnings: list[str] = []

        async def run() -> Value:
            warnings.clear()  # a conflict repeats the transaction
            args = await fetched(self._read_arguments, job, info)
            if not await fetched(remove):
                return None
            await fetched(resume_run, self._app, job)
            if self.job.error and job.stage != FAILURE:  # a step records its last failure itself
                await fetched(note_failed_attempts, self._app, self.job)
            result = await resolved(method(*args))
            warnings.extend(self._app.workflows.warnings() if self._app.workflows else ())
            return await self._accept(job, result)

        owner = cell_of(method)
        with (
            self._transaction.running(),
            call_scope(owner.soma_path, info.name, LATER, job.identity(self._callers)) as cause,
        ):
            cause.audience = job.owner or JobAudience()
            cause.has_secrets = job.has_secrets
            if info.steps and job.stage == CALL:
                await self._batches(job, owner).run(method, await self._arguments(job, found))
            else:
                await commit(self._app, owner, run, method)
        for line in warnings:
            self.outbox.log_warning(printable(line))

    async def _accept(self, job: Job, result: Value) -> Value:
        """Record the result of a removed job. Raises SomaError if it is a failure."""
        check_result(job, result, self._transaction.is_error)
        if job.unique and job.stage == CALL:
            await fetched(record_end, self._app, self.ref, job, result)
        return result

    def _batches(self, job: Job, owner: Cell) -> JobBatches:
        """Return the runner of a job with `each`, which only its last transaction removes."""

        def may_continue() -> bool:
            self._prefetch()
            self._is_released = False
            resume_run(self._app, job)
            is_own = self.outbox.rows.ledger.attempt(self.ref) == self.record
            exists = CURRENT.get().get(*self.ref) is not None
            return is_own and exists and not (self._is_interrupted or self._is_withdrawn(job))

        async def finish(result: Value) -> None:
            if not await fetched(self._end, job):
                raise SomaError("the job was changed while it was running")
            await self._accept(job, result)

        return JobBatches(self._app, owner, self._batch_rows, may_continue, finish)

    def _is_withdrawn(self, job: Job) -> bool:
        """Return whether a transactional job was paused or cancelled after its claim."""
        entry = CURRENT.get().get(*self.ref)
        cancelled = 0 if entry is None else entry.value.get("cancelled", 0)
        is_cancelled = bool(cancelled) and replace(job, cancelled=cancelled).is_cancelled
        return is_cancelled or self.outbox.is_paused(job, CURRENT.get())

    def _prefetch(self) -> None:
        prefetch(self.outbox.rows.ledger.rows_of_claim(self.ref))

    def _settle(self, job: Job | None) -> bool:
        """Store the job's next state if the attempt is still this runner's, and end the attempt.

        While a thread of it runs, the attempt keeps its slot and the job cannot be claimed.
        """
        self._prefetch()
        rows = self.outbox.rows
        if rows.ledger.attempt(self.ref) != self.record:
            return False
        self._is_released = not self._is_held
        if self._is_released:
            rows.ledger.release(self.ref, self.record)
        return rows.replace(self.ref, self._entry, job)

    def _end(self, job: Job) -> bool:
        """Remove the job like `_settle`, and store its outcome for `job_status`."""
        has_status = status_row(self._app, self.ref, job)  # a read, so before any write
        handler = find_handler(self._app, job, job.handler)
        position = (
            self._batch_rows.position(CURRENT.get()) if handler and handler[0].steps else None
        )
        if is_removed := self._settle(None):
            self._batch_rows.delete(position)
            record_outcome(self._app, self.ref, job)
        if is_removed and has_status:
            record_end(self._app, self.ref, job)
        return is_removed

    async def _remove(self, job: Job) -> None:
        await commit(self._app, self.outbox.owner, partial(self._end, job))

    async def _store(self, job: Job) -> None:
        """Commit the job's next state."""
        try:
            await commit(self._app, self.outbox.owner, partial(self._settle, job))
        except SomaError as error:  # for example, the result cannot be stored
            stuck = job.stuck(str(error))
            _report(self._app, self.outbox, job, stuck)
            await commit(self._app, self.outbox.owner, partial(self._settle, stuck))


async def recover_job(
    app: App, outbox: OutboxSelection, rng: Random, ref: JobRef, record: AttemptRecord
) -> None:
    """End an attempt whose outcome is lost, and let its job go on. Raises SomaError."""
    rows, draw = outbox.rows, rng.random()

    def recover() -> tuple[Job, Job] | None:
        prefetch(rows.ledger.rows_of_claim(ref))
        if not rows.ledger.release(ref, record) or (found := rows.read(ref)) is None:
            return None
        entry, job = found
        if job.stopped or (job.stage, job.tried) != (record.stage, record.tried):
            return None  # its outcome was stored, and only a thread was left
        may_have_called = record.outside and not record.is_cleanup
        if record.runner:  # It is alive, so the attempt does not count as a crash.
            if record.outside:
                rows.replace(ref, entry, replace(job.interrupted(), settled=not may_have_called))
            return None
        must_park = may_have_called and _parks_in_flight(app, job)
        has_callback = _has_failure_handler(app, job) and not must_park
        now = app.engine.clock()
        after = job.crashed(record.blamed, now, draw, has_callback, settled=not may_have_called)
        after = _explained(after, must_park)
        rows.replace(ref, entry, after)
        return job, after

    if change := await commit(app, rows.ledger.owner, recover):
        _report(app, outbox, *change)


def _outside_body(method: Body, attempt: Attempt) -> Body:
    """Wrap an `[outside]` handler so that it returns a failed request that it has not tested."""

    @wraps(method)
    async def run(*args: Value) -> Value:
        return outside_result(await resolved(method(*args)), attempt.is_error)

    return run


def _has_failure_handler(app: App, job: Job) -> bool:
    """Return whether a handler wants to be told that a job has failed."""
    return FAILED in job.callbacks or find_handler(app, job, job.handler + FAILED) is not None


def _parks_in_flight(app: App, job: Job) -> bool:
    """Return whether a job is a step whose failure aborts its run.

    While its call may still take effect, the run waits for an operator instead. A refund that
    overtakes its charge finds nothing to refund.
    """
    owner = run_of(app, job) if job.stage == CALL else None
    return bool(owner and owner.step and owner.step.name not in owner.workflow.handled)


def _explained(job: Job, must_park: bool) -> Job:
    return replace(job, error=f"{job.error}; {IN_FLIGHT}") if must_park and job.is_dead else job


def _logged(outbox: OutboxSelection, job: Job, message: str) -> str:
    """Return an error for the log, which must not get the secrets of a run."""
    may_quote = is_generated(job.runs) or outbox.owner.soma_secret_jobs
    return shown_error(outbox.table, message) if may_quote else message


def _report(app: App, outbox: OutboxSelection, before: Job, after: Job) -> None:
    if after.is_dead:
        error = _logged(outbox, before, after.error)
        outbox.log(f"[later] {before.cell}.{before.runs} has failed permanently: {error}")
