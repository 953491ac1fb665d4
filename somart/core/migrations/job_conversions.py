"""Converts the arguments of jobs for `convert jobs`, on read and in their outbox.

A job has the form of the last finished migration, unless its stamp names a later one. The stamp is
listed among its callbacks, because a node leaves alone a job whose callback it lacks.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial

from ..backends.placement import outboxes_beside
from ..errors import FAILURES, SomaError, as_soma_error
from ..model.job_parameters import bind_arguments
from ..model.migration_spec import ConversionSpec
from ..model.stored_types import parse_type
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..txn.outbox.job_outbox import (
    ATTEMPT,
    Job,
    decode_job,
    job_entry,
    job_id_of,
    job_key,
    ledger_key,
)
from ..txn.outbox.job_ranks import RANK, position_of
from ..txn.outbox.job_status import status_row
from ..txn.transaction import CURRENT
from ..values import Value
from .cell_migrations import CellMigrations, TablePass
from .converter import RowFailure
from .history import last_pruned
from .later_fields import with_later_fields, without_later_fields

STAMP = "#"
"""Begins the stamp of a job, as in `#Shop 3`."""


class JobIsRunning(Exception):
    """A page has an old job that cannot be moved before its attempt has ended."""


def _stamp_of(job: Job) -> tuple[str, int]:
    """Return the cell and the migration in a job's stamp, or `("", 0)` if it has none."""
    for callback in job.callbacks:
        if callback.startswith(STAMP):
            path, number = callback.removeprefix(STAMP).split()
            return path, int(number)
    return "", 0


class JobConversion:
    """The `convert jobs` of one handler in migration `number`."""

    def __init__(self, cell: CellMigrations, number: int, step: ConversionSpec) -> None:
        self.cell, self.number, self._step = cell, number, step
        self._app, self._path = cell.cell.app, cell.cell.soma_path
        self.queue = cell.cell.soma_handlers[step.source].was or f"{self._path}.{step.source}"
        self.is_done = False
        """Whether the migration is known to have finished, after which no old job exists."""

    def outboxes(self) -> list[TableHandle]:
        tables = {outbox.name: outbox for outbox in self._app.outboxes.values()}
        spec = self.cell.converter.types.spec
        return [tables[name] for name in outboxes_beside(spec, type(self.cell.cell))]

    def is_pending(self) -> bool:
        """Return whether the migration has yet to finish. May raise NotFetched."""
        if self.is_done:
            return False
        fence, is_stored = self.cell.fence(CURRENT.get())
        self.is_done = is_stored and fence.done >= self.number
        return fence.done < self.number

    def applies_to(self, job: Job) -> bool:
        """Return whether a job has the old form, given that the migration is pending."""
        path, number = _stamp_of(job)
        return job.queue == self.queue and (path != self._path or number < self.number)

    def takes(self, job: Job) -> bool:
        """Return whether the arguments of a job can be bound to the old parameters."""
        known, _ = self._without_later_arguments(job)
        try:
            bind_arguments(self.cell.cell.soma_handlers[self._step.old], known.params, known.args)
        except SomaError:
            return False
        return self.applies_to(job)

    def _without_later_arguments(self, job: Job) -> tuple[Job, dict[str, Value]]:
        """Take out the arguments for parameters that another branch has added."""
        handlers, own = self.cell.cell.soma_handlers, self._step
        steps = (*migration.rewrites for migration in self.cell.migrations.values())
        forms = [own.source, *(x.old for x in steps if (x.kind, x.source) == ("jobs", own.source))]
        names = {*handlers[form].params for form in forms}
        names -= {*handlers[own.old].params, *handlers[own.new].params}
        known = dict(zip(job.params or (), job.args, strict=False))
        later = {name: known.pop(name) for name in job.params or () if name in names}
        return replace(job, args=[*known.values()], params=(*known,)) if later else job, later

    def stamped(self, job: Job) -> Job:
        callbacks = [callback for callback in job.callbacks if not callback.startswith(STAMP)]
        return replace(job, callbacks=[*callbacks, f"{STAMP}{self._path} {self.number}"])

    def converted(self, job: Job) -> Job:
        """Return a job with the new arguments. Raises SomaError."""
        converter, handlers = self.cell.converter, self.cell.cell.soma_handlers
        types, old, new = converter.types, handlers[self._step.old], handlers[self._step.new]
        old_types, new_types = (
            dict(zip(signature.params, map(parse_type, signature.types), strict=False))
            for signature in (old, new)
        )
        job, later = self._without_later_arguments(job)
        given = dict(zip(old_types, bind_arguments(old, job.params, job.args), strict=False))
        sides = {
            name: (types.spec.types, declared, new_types.get(name, declared))
            for name, declared in old_types.items()
        }
        sources = [
            types.read(without_later_fields(*sides[name], given[name]), name, old_types[name].text)
            for name in given
        ]
        named = converter.call(self._step, sources)
        if type(named) is not dict or not named.keys() <= {*new.params}:
            raise SomaError(f"the result must be a record of {', '.join(new.params)}")
        bound = bind_arguments(new, list(named), list(named.values()))
        args = [  # a job that violates the constraint of a parameter itself could never run
            types.write(value, name, declared, () if parse_type(declared).constraints else sources)
            for value, name, declared in zip(bound, new.params, new.types, strict=False)
        ]
        args = [
            with_later_fields(*sides[name], given[name], value) if name in given else value
            for name, value in zip(new.params, args, strict=False)
        ]
        return replace(
            job, args=[*args, *later.values()], params=(*new.params[: len(args)], *later)
        )

    def upgraded(self, key: Key, job: Job) -> Job:
        """Return a job with the new arguments and the stamp. Raises RowFailure."""
        try:
            return self.stamped(self.converted(job))
        except FAILURES as error:
            raise RowFailure(
                f"migration {self.number} of {self.cell.cell.soma_name} cannot convert job"
                f" {job_id_of(key)} of '{self._step.source}': {as_soma_error(error).message}"
            ) from error

    def passes(self) -> Iterator[TablePass]:
        """Yield the passes that store the converted jobs while the program serves."""
        for outbox in self.outboxes():
            yield TablePass(outbox, partial(self._convert_page, outbox))

    def _convert_page(self, outbox: TableHandle, page: list[Item]) -> None:
        """Convert the old jobs of a page. Raise JobIsRunning afterwards if any is left."""
        old_rows = [row for row in page if self.applies_to(decode_job(row[1].value))]
        if not all(gather(partial(self._move, outbox, *row) for row in old_rows)):
            raise JobIsRunning

    def _move(self, outbox: TableHandle, key: Key, entry: TableEntry) -> bool:
        """Store a job under the key of its new arguments. Return False if it is running."""
        transaction = CURRENT.get()
        attempt = self._app.attempt_tables[outbox], ledger_key(ATTEMPT, outbox, key)
        # Its outcome could not be stored under another key, so it would run a second time.
        if self.cell.is_serving and transaction.get(*attempt) is not None:
            return False
        job = self.upgraded(key, decode_job(entry.value))
        new_key, row = replacing_row(key, entry.value, job)
        self.move_status(outbox, new_key, key, row)
        transaction.write(outbox, key, None)
        transaction.write(outbox, new_key, TableEntry(row))
        return True

    def move_status(self, outbox: TableHandle, key: Key, old_key: Key, row: Value) -> None:
        """Point a job's status row, if it has one, to the job's new key."""
        if (status := status_row(self._app, (outbox, old_key), decode_job(row))) is not None:
            CURRENT.get().write(self._app.status_tables[outbox], status, TableEntry({"job": key}))


def replacing_row(key: Key, row: Value, job: Job) -> tuple[str, Value]:
    """Return the key and the row of a job that keeps the id and the place of a stored one."""
    new_key = job_key(job, key.partition(".")[2])
    return new_key, job_entry(new_key, job, position_of(row.get(RANK, ""))).value


class JobConversions:
    """The conversions that an app applies to jobs on read. Methods may raise NotFetched."""

    def __init__(self, cells: Iterable[CellMigrations] = ()) -> None:
        self._cells = {cell.cell.soma_path: cell for cell in cells}
        self._known: set[tuple[str, str, int]] = set()
        self._on_read: dict[str, list[JobConversion]] = {}
        for path, cell in self._cells.items():
            for number, migration in cell.migrations.items():
                for step in (step for step in migration.rewrites if step.kind == "jobs"):
                    conversion = JobConversion(cell, number, step)
                    self._known.add((conversion.queue, path, number))
                    if not migration.is_offline:
                        self._on_read.setdefault(conversion.queue, []).append(conversion)

    def may_convert(self, job: Job) -> bool:
        """Return whether `current` needs a transaction for a job."""
        return any(not conversion.is_done for conversion in self._on_read.get(job.queue, ()))

    def stamped(self, job: Job) -> Job:
        """Return a new job with the stamp that tells it from old ones, as long as any may exist."""
        if job.queue not in self._on_read or CURRENT.get().trial:
            return job
        last = self._on_read[job.queue][-1]
        return last.stamped(job) if last.is_pending() else job

    def current(self, key: Key, job: Job) -> Job:
        """Return a stored job with the arguments that its handler takes now. Raises SomaError."""
        for conversion in self._on_read.get(job.queue, ()):
            if conversion.applies_to(job) and conversion.is_pending():
                job = conversion.upgraded(key, job)
        return job

    def has_old_parameters(self, job: Job) -> bool:
        """Return whether a conversion takes the arguments of a job, which its handler may not."""
        return any(conversion.takes(job) for conversion in self._on_read.get(job.queue, ()))

    def missing_for(self, job: Job) -> str:
        """Return why this version does not know the form of a job, or "" if it does."""
        path, number = _stamp_of(job)
        if not number or (job.queue, path, number) in self._known:
            return ""
        if path in self._cells and number <= last_pruned(self._cells[path].migrations.values()):
            return ""
        return f"its arguments have the form of migration {number} of {path}"
