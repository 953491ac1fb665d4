"""Offline migration steps: the conversion of List records, keys, states and jobs.

They run while the cell serves no request. A row that gets another key waits in the staging table
until all rows have left, because a new key may be another row's old one, as when 1 becomes 2 and 2
becomes 3. Stores number the records of a List at their commit, so those move in the same way.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from functools import cached_property, partial
from hashlib import blake2b

from ..context.call_context import CallContext
from ..errors import FAILURES, as_soma_error
from ..model.migration_spec import ConversionSpec, stranding, unmarked
from ..model.stored_types import parse_type
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..txn.machines.arrivals import arrival_key
from ..txn.machines.entity_state_machine import Machine, timed_states
from ..txn.outbox.job_outbox import decode_job, job_id_of
from ..txn.transaction import CURRENT, prefetch
from ..values import Value
from ..values.file_references import described_text
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from ..values.tuple_keys import decode_key
from .cell_migrations import CellMigrations, TablePass, storage_problem
from .converter import RowFailure
from .job_conversions import JobConversion, replacing_row
from .later_fields import with_later_fields, without_later_fields
from .row_dependents import RowDependents
from .workflow_runs import WorkflowRewrite


def rewrite_passes(cell: CellMigrations, number: int, checks: bool) -> Iterator[TablePass]:
    """Yield the passes that perform a migration's rewrites or, with `checks`, only check them."""
    app = cell.cell.app
    for step in cell.migrations[number].rewrites:
        rewrites: list[_StagedRewrite] = []
        if step.kind == "records":
            rewrites = [_Records(cell, number, step, cell.slots[step.source].log)]
        elif step.kind == "keys":
            rewrites = [_Keys(cell, number, step, cell.slots[step.source].table)]
        elif step.kind == "jobs":
            outboxes = JobConversion(cell, number, step).outboxes()
            rewrites = [_Jobs(cell, number, step, outbox) for outbox in outboxes]
        elif step.kind == "runs":
            yield from WorkflowRewrite(cell, number, step, partial(_set_state, number)).passes(
                checks
            )
        else:
            machine = next(
                machine for machine in cell.cell.soma_bound if machine.decl.name == step.source
            )
            if not checks:
                yield TablePass(machine.table, partial(_convert_states, machine, number, step))
            elif step.awaited:
                # The jobs come first, because the check of the states looks them up.
                for outbox in app.outboxes.values():
                    yield TablePass(outbox, partial(_note_jobs, cell))
                yield TablePass(machine.table, partial(_check_states, cell, machine, number, step))
        for rewrite in rewrites:
            if checks:
                yield TablePass(rewrite.table, rewrite.check)
            else:
                yield TablePass(rewrite.table, rewrite.move_to_staging)
                yield TablePass(cell.staging, rewrite.move_from_staging)
    # These come last, because the progress that Soma 0.5 has stored counts only the others.
    for slot in cell.migrations[number].rekeyed:
        yield from RowDependents(cell, number, slot).passes(checks)


def _note_jobs(cell: CellMigrations, page: list[Item]) -> None:
    """Add the scalars in the arguments of a page of jobs to `cell.job_arguments`."""
    pending: list[Value] = [[*decode_job(entry.value).args] for _, entry in page]
    for value in pending:  # grows during iteration
        if type(value) in (list, dict):
            pending += value.values() if type(value) is dict else value
        else:
            cell.job_arguments.add(hash(described_text(value)))


def _targets(machine: Machine, step: ConversionSpec) -> dict[str, str]:
    """Return the new state for the stored name of each state that a step converts."""
    return {unmarked(machine.decl.stored(old)): new for old, new in step.moves}


def _check_states(
    cell: CellMigrations, machine: Machine, number: int, step: ConversionSpec, page: list[Item]
) -> None:
    """Raise RowFailure for an entity that would wait for a job, although no job names it."""
    targets = _targets(machine, step)
    jobs = dict(step.awaited)
    for key, entry in page:
        state = targets.get(entry.value, "")
        entity = unescaped(key)
        if state in jobs and hash(entity) not in cell.job_arguments:
            title = f"migration {number} of {cell.cell.soma_name}"
            raise RowFailure(
                f"{title} would strand {excerpt(entity)}: {stranding(state, jobs[state])}"
            )


def _convert_states(machine: Machine, number: int, step: ConversionSpec, page: list[Item]) -> None:
    """Move the entities of a page that are in a converted state to their new state."""
    targets = _targets(machine, step)
    transitions = ((key, targets[entry.value]) for key, entry in page if entry.value in targets)
    gather(partial(_set_state, number, machine, *transition) for transition in transitions)


def _set_state(number: int, machine: Machine, key: Key, state: str) -> None:
    """Add a transition to the history and restart the timeouts, but run no guard or effect."""
    transaction = CURRENT.get()
    app = machine.cell.app
    decl = machine.decl
    cause = CallContext(machine.cell.soma_path, f"migrate {number}")
    transition = key, unmarked(decl.stored(state)), app.engine.clock(), cause, app.node
    transaction.write(machine.table, key, machine.entities.entry(transaction, transition))
    if state in timed_states(type(machine.cell), decl):
        machine.arrived(unescaped(key), state)
    elif machine.since is not None:
        transaction.write(machine.since, arrival_key(unescaped(key)), None)


class _StagedRewrite(ABC):
    """A rewrite of one table through the staging table. Its passes raise RowFailure.

    A staged row has its new key, and the value `[old key, new value, written, expires]`, to
    which a conversion of keys appends what belongs to the row.
    """

    def __init__(
        self, cell: CellMigrations, number: int, step: ConversionSpec, table: TableHandle
    ) -> None:
        self._cell = cell
        self._converter = cell.converter
        self._number = number
        self._step = step
        self.table = table

    @abstractmethod
    def _convert(self, key: Key, value: Value) -> tuple[str, Value] | None:
        """Return the new key and value of a row, or None if it stays."""

    def _name(self, key: Key) -> str:
        """Return how error messages refer to the row with `key`."""
        return f"row {excerpt(decode_key(key) or unescaped(key))} of slot '{self._step.source}'"

    def _failure(self, key: Key, reason: str) -> RowFailure:
        title = f"migration {self._number} of {self._cell.cell.soma_name}"
        return RowFailure(f"{title} cannot convert {self._name(key)}: {reason}")

    def _converted(self, page: list[Item]) -> list[tuple[Key, TableEntry, str, Value]]:
        """Return the old key, old entry, new key and new value of each row of a page that moves."""
        converted = []
        for key, entry in page:
            try:
                if (new := self._convert(key, entry.value)) is not None:
                    converted.append((key, entry, *new))
            except FAILURES as error:
                raise self._failure(key, as_soma_error(error).message) from error
        return converted

    def check(self, page: list[Item]) -> None:
        """Convert a page without writing it, and raise RowFailure if a row could not be stored."""
        for key, _, _, value in self._converted(page):
            if problem := storage_problem(self.table, value):
                raise self._failure(key, problem)

    def _take_dependents(self, _key: Key) -> list[Value]:
        """Delete what has to move with a row, and return that for its staged row."""
        return []

    def move_to_staging(self, page: list[Item]) -> None:
        """Convert the rows of a page, and move them to the staging table under their new keys."""
        transaction = CURRENT.get()
        staging = self._cell.staging
        rows = self._converted(page)
        prefetch((staging, new_key) for _, _, new_key, _ in rows)
        keys = [key for key, *_ in rows]
        taken = gather(partial(self._take_dependents, key) for key in keys)
        dependents = dict(zip(keys, taken, strict=True))
        for key, entry, new_key, value in rows:
            if (other := transaction.get(staging, new_key)) is not None:
                other_key, *_ = other.value
                raise self._failure(key, f"{self._name(other_key)} gets the same key")
            staged = [key, value, entry.written, entry.expires, *dependents[key]]
            transaction.write(staging, new_key, TableEntry(staged))
            transaction.write(self.table, key, None)

    def move_from_staging(self, page: list[Item]) -> None:
        """Move a page of the staging table back into the rewritten table."""
        transaction = CURRENT.get()
        table = self.table
        store = self._cell.cell.app.engine
        for key, entry in page:
            final = store.record_key(table) if table.log else key
            transaction.write(table, final, TableEntry(*entry.value[1:4]))
            transaction.write(self._cell.staging, key, None)


class _Records(_StagedRewrite):
    """The conversion of a List's records."""

    def _name(self, key: Key) -> str:
        return f"record {key} of slot '{self._step.source}'"

    def _convert(self, key: Key, value: Value) -> tuple[str, Value]:
        step = self._step
        types = self._converter.types
        sides = types.spec.types, parse_type(step.old), parse_type(step.new)
        known = without_later_fields(*sides, value) if step.later else value
        args = [types.read_row(known, step.source, step.old, step.new)]
        new = types.write(self._converter.call(step, args), step.source, step.new, args)
        if step.later:
            new = with_later_fields(*sides, value, new)
        # Zero padding makes the staged keys sort in the order of the records.
        return f"{key:0>20}", new


class _Keys(_StagedRewrite):
    """The conversion of a slot's keys."""

    def _convert(self, key: Key, value: Value) -> tuple[str, Value]:
        return self._converter.new_key(self._step, key, value), value

    @cached_property
    def _dependents(self) -> RowDependents:
        return RowDependents(self._cell, self._number, self._step.source)

    def _take_dependents(self, key: Key) -> list[Value]:
        return [self._dependents.take(key)] if self._dependents.machines else []

    def move_from_staging(self, page: list[Item]) -> None:
        super().move_from_staging(page)
        taken = ((key, dependents) for key, entry in page for dependents in entry.value[4:])
        gather(partial(self._dependents.put, *row) for row in taken)

    def check(self, page: list[Item]) -> None:
        """Raise RowFailure if a key cannot be converted, or two rows would get the same key."""
        slot = self._step.source
        number = self._number
        upgrade = self._converter.upgrade
        # A key is computed from the converted row, and the check runs before any row is converted.
        rows = [
            (key, TableEntry(upgrade(key, {slot: entry.value}, number - 1, number)[slot]))
            for key, entry in page
        ]
        for key, _, new_key, _ in self._converted(rows):
            digest = blake2b(ascii((number, slot, new_key)).encode(), digest_size=12).digest()
            if (other := self._cell.new_keys.setdefault(digest, key)) != key:
                raise self._failure(key, f"{self._name(other)} gets the same key")


class _Jobs(_StagedRewrite):
    """The conversion of the arguments of one handler's pending jobs."""

    @cached_property
    def _conversion(self) -> JobConversion:
        return JobConversion(self._cell, self._number, self._step)

    def _name(self, key: Key) -> str:
        return f"job {job_id_of(key)} of '{self._step.source}'"

    def _convert(self, key: Key, value: Value) -> tuple[str, Value] | None:
        job = decode_job(value)
        if not self._conversion.applies_to(job):
            return None
        return replacing_row(key, value, self._conversion.converted(job))

    def move_from_staging(self, page: list[Item]) -> None:
        move_status = partial(self._conversion.move_status, self.table)
        gather(partial(move_status, key, *entry.value[:2]) for key, entry in page)
        super().move_from_staging(page)
