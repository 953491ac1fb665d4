"""Moves the runs of a workflow, with their jobs, to the steps of its next version.

For `convert workflow`, each run at a converted step gets a row with the variables of its target
step. If the target makes the same call, the run keeps its pending jobs under new handler names.
Otherwise they are deleted, and a job that enters the target is enqueued.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from ..errors import FAILURES, SomaError, as_soma_error
from ..model import workflow_spec as w
from ..model.migration_spec import ConversionSpec
from ..model.retry_policy import DONE, FAILED
from ..storage.fetching import gather
from ..storage.rows import Item, Key, TableEntry
from ..txn.machines.entity_state_machine import Machine
from ..txn.outbox.job_outbox import WITHDRAWN, Job, decode_job, enqueue_job, job_entry, job_key
from ..txn.outbox.job_ranks import RANK, position_of
from ..txn.transaction import CURRENT, prefetch
from ..values import Value
from ..values.string_format import excerpt
from .cell_migrations import CellMigrations, TablePass, storage_problem
from .converter import RowFailure

_MOVED_BY = "moved by"
"""Marks a run that already fits this version, so that its other migrations leave it alone."""


class WorkflowRewrite:
    """The passes of one `convert workflow`. `set_state` moves an entity to a state."""

    def __init__(
        self,
        migrations: CellMigrations,
        number: int,
        step: ConversionSpec,
        set_state: Callable[[Machine, Key, str], None],
    ) -> None:
        self._migrations = migrations
        self._number = number
        self._conversion = step
        self._set_state = set_state
        self._cell = cell = migrations.cell
        self._flow = next(flow for flow in cell.soma_workflows if flow.runs == step.source)
        self._machine = next(
            machine for machine in cell.soma_bound if machine.decl.name == self._flow.name
        )
        self._runs = migrations.slots[step.source]
        self._outbox = cell.app.outboxes[cell]
        self._targets = dict(step.moves)
        self._steps = {target.name: target for target in self._flow.steps}

    def passes(self, checks: bool) -> Iterator[TablePass]:
        """Yield the passes. The jobs come first, because their fate depends on the old rows."""
        if not checks:
            yield TablePass(self._outbox, self._move_jobs)
        yield TablePass(self._runs.table, self._check if checks else self._move_runs)

    def _target(self, run: Value) -> str:
        """Return the state in which a run continues, or "" if it is not to be moved."""
        if (run.get(w.SKIPPED) or {}).get(_MOVED_BY) == self._migrations.last_rewrite:
            return ""
        return self._targets.get(w.step_at(run[w.POSITION]), "")

    def _keeps_jobs(self, position: str, step: w.StepSpec) -> bool:
        """Return whether the runs at a position keep their jobs when they move to a step."""
        changed = self._cell.app.changed_calls
        is_same_call = w.queue_at(self._runs.table.name, position) not in changed
        return is_same_call and w.has_same_jobs(position, step.position)

    def _check(self, page: list[Item]) -> None:
        """Raise RowFailure for a run of the page that cannot be moved to its target step."""
        for key, entry in page:
            if step := self._steps.get(self._target(entry.value)):
                self._converted(key, entry.value, step)

    def _converted(self, key: Key, run: Value, step: w.StepSpec) -> Value:
        """Return the row of a run at its new `step`. Raises RowFailure."""
        run_id = self._runs.visible_key(key)
        try:
            row = self._row_at(step, run_id, run)
            if problem := storage_problem(self._runs.table, row):
                raise SomaError(problem)
            return row
        except FAILURES as error:
            raise RowFailure(
                f"migration {self._number} of {self._cell.soma_name} cannot move run"
                f" {excerpt(run_id)} to step '{step.name}': {as_soma_error(error).message}"
            ) from error

    def _row_at(self, step: w.StepSpec, run_id: Value, run: Value) -> Value:
        """Return the row of a run at `step`, from its old variables and those that the move gives.

        Raises SomaError if a variable is missing or has another type.
        """
        converter = self._migrations.converter
        source = w.step_at(run[w.POSITION])
        record = self._cell.soma_slots[self._flow.runs].declared.row.name
        types = {
            field.name: field.type for field in converter.types.spec.types.records[record].fields
        }
        old = {name: value for name, value in run.items() if name != w.SKIPPED}
        given = converter.call(self._conversion, [run_id, source, old])
        for flag in (name for name in old if name.startswith(w.UNDO_FLAG) and old[name]):
            # The run has completed this step, so it must not be marked as skipped.
            given.pop(w.skip_mark(flag.removeprefix(w.UNDO_FLAG)), None)
        row = {name: old.get(name) for name in (w.ABORTING, w.PART_COUNT)}
        # A run that enters the step anew needs only its inputs.
        needed = step.variables if self._keeps_jobs(run[w.POSITION], step) else step.inputs
        for name in needed:
            declared = step.variables.get(name, types[name])
            if name in given:
                row[name] = converter.types.write(given[name], name, declared, [old])
            elif old.get(name) is None and name in step.required:
                raise SomaError(f"it has not stored '{name}'; add `{{ {name}: … }}` to the move")
            else:
                converter.types.read(row.setdefault(name, self._kept(run, name)), name, declared)
        # A skipped step gets its result from the variables that the run had.
        skipped = old | given if any(map(w.is_skip_mark, given)) else {}
        row[w.SKIPPED] = (
            (run.get(w.SKIPPED) or {}) | skipped | {_MOVED_BY: self._migrations.last_rewrite}
        )
        return {w.POSITION: step.position, **row}

    def _kept(self, run: Value, name: str) -> Value:
        """Return a variable in the present form, since the run loses the position that tells it."""
        reader = self._cell.app.run_readers.get(self._runs.table.name)
        if reader is None:
            return run.get(name)
        return reader({w.POSITION: run[w.POSITION], name: run.get(name)})[name]

    def _move_jobs(self, page: list[Item]) -> None:
        """Delete the jobs of moved runs, or rename them if the run keeps them.

        A renamed job keeps its due time and its place in the queue.
        """
        transaction = CURRENT.get()
        prefix = self._runs.table.name.rpartition(".")[2].removesuffix("runs")
        step_jobs = [
            (key, entry, self._runs.row_key(entry.value["args"][0]))
            for key, entry in page
            if entry.value["handler"].startswith(prefix)
            if w.is_of_step(entry.value["handler"])
        ]
        prefetch((self._runs.table, run_key) for *_, run_key in step_jobs)
        for key, entry, run_key in step_jobs:
            job = decode_job(entry.value)
            run = transaction.get(self._runs.table, run_key)
            is_obsolete = job.is_cancelled and job.cancelled != WITHDRAWN
            if is_obsolete:  # a timeout, whose handler this version may lack
                transaction.write(self._outbox, key, None)
            if is_obsolete or run is None or not (target := self._target(run.value)):
                continue
            position = run.value[w.POSITION]
            step = self._steps.get(target)
            if not job.handler.startswith(old_stem := prefix + w.job_stem(position)):
                continue
            transaction.write(self._outbox, key, None)
            if step is not None and self._keeps_jobs(position, step):
                suffix = job.handler.removeprefix(old_stem)
                callbacks = [
                    callback
                    for callback in (DONE, FAILED)
                    if callback[1:] in step.handlers and not suffix
                ]
                name = prefix + w.job_stem(step.position) + suffix
                mark = key.partition(".")[2]
                has_prefix_of_run = key != job_key(job, mark)
                job = replace(job, handler=name, callbacks=callbacks)
                new_key = key if has_prefix_of_run else job_key(job, mark)
                rank = position_of(entry.value.get(RANK, ""))
                transaction.write(self._outbox, new_key, job_entry(new_key, job, rank))

    def _move_runs(self, page: list[Item]) -> None:
        """Move the runs of a page to their targets. A target that is not a step ends the run."""
        transaction = CURRENT.get()
        runs = [
            (key, entry.value, target)
            for key, entry in page
            if (target := self._target(entry.value))
        ]
        gather(partial(self._leave, *run) for run in runs)
        gather(partial(self._move_state, key, target) for key, _, target in runs)
        for key, run, target in runs:
            step = self._steps.get(target)
            row = None if step is None else TableEntry(self._converted(key, run, step))
            transaction.write(self._runs.table, key, row)
            if step and not self._keeps_jobs(run[w.POSITION], step):
                self._enqueue(step.handlers["enter"], key)
            elif step and step.kind == w.UNTIL:  # its new condition may hold already
                self._enqueue(self._flow.handlers["wake"], key)

    def _leave(self, key: Key, run: Value, target: str) -> None:
        """Delete the watches and the waiting parts of a run that loses its step."""
        step = self._steps.get(target)
        run_id = self._runs.visible_key(key)
        if not (step and self._keeps_jobs(run[w.POSITION], step)):
            self._cell.soma_run(self._flow.name, "leave" if step else "end", run_id)

    def _move_state(self, key: Key, state: str) -> None:
        """Put the entity of a run into `state`, unless it is there already or has been deleted."""
        entity = self._machine.stored_key(CURRENT.get(), str(self._runs.visible_key(key)))
        current = self._machine.decl.state_of(CURRENT.get().get(self._machine.table, entity))
        if current not in (state, w.NEW):  # a state may have ended with the row that it follows
            self._set_state(self._machine, entity, state)

    def _enqueue(self, handler: str, key: Key) -> None:
        """Enqueue a job that calls `handler` at once, for the run with `key`."""
        app = self._cell.app
        params = self._cell.soma_handlers[handler].params
        call = app.stored_call(self._cell.soma_path, handler, [self._runs.visible_key(key)])
        now = app.engine.clock()
        job = Job(*call, made=now, due=now, by=".".join(call[:2]), params=params)
        enqueue_job(CURRENT.get(), self._outbox, app.new_key(), job)
