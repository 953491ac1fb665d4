"""Converts the records of Lists, keys, states and jobs, while the cell serves no request.

A row that gets another key waits in the staging table until all have left, because a new key may
be another row's old one. Stores number records at their commit, so those move in the same way.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from hashlib import blake2b

from ..backends.placement import outboxes_beside
from ..context.call_context import CallContext
from ..errors import FAILURES, SomaError, as_soma_error
from ..model.job_parameters import bind_arguments
from ..model.migration_spec import ConversionSpec, stranding, unmarked
from ..model.stored_types import parse_type
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..txn.arrivals import arrival_key
from ..txn.entity_state_machine import Machine, timed_states
from ..txn.job_outbox import decode_job, job_entry, job_id_of, job_key
from ..txn.job_ranks import RANK, position_of
from ..txn.job_status import status_row
from ..txn.transaction import CURRENT, prefetch
from ..values import Value
from ..values.file_references import described_text
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from ..values.tuple_keys import decode_key
from .cell_migrations import CellMigrations, Pass, storage_problem
from .converter import RowFailure
from .workflow_runs import RunMoves


def rewrite_passes(cell: CellMigrations, number: int, checks: bool) -> Iterator[Pass]:
    """Yield the passes that perform a migration's rewrites, or that only check them."""
    app = cell.cell.app
    for step in cell.migrations[number].rewrites:
        moves: list[_Move] = []
        if step.kind == "records":
            moves = [_Records(cell, number, step, cell.slots[step.source].log)]
        elif step.kind == "keys":
            moves = [_Keys(cell, number, step, cell.slots[step.source].table)]
        elif step.kind == "jobs":
            tables = {one.name: one for one in app.outboxes.values()}
            names = outboxes_beside(cell.converter.types.spec, type(cell.cell))
            moves = [_Jobs(cell, number, step, tables[name]) for name in names]
        elif step.kind == "runs":
            yield from RunMoves(cell, number, step, partial(_set_state, number)).passes(checks)
        else:
            machine = next(one for one in cell.cell.soma_bound if one.decl.name == step.source)
            if not checks:
                yield machine.table, partial(_convert_states, machine, number, step)
            elif step.awaited:
                yield from ((outbox, partial(_note_jobs, cell)) for outbox in app.outboxes.values())
                yield machine.table, partial(_check_states, cell, machine, number, step)
        for move in moves:
            yield move.table, move.check if checks else move.take_out
            if not checks:
                yield cell.staging, move.put_back


def _note_jobs(cell: CellMigrations, page: list[Item]) -> None:
    pending: list[Value] = [[*decode_job(entry.value).args] for _, entry in page]
    for value in pending:  # grows during iteration
        if type(value) in (list, dict):
            pending += value.values() if type(value) is dict else value
        else:
            cell.job_arguments.add(hash(described_text(value)))


def _targets(machine: Machine, step: ConversionSpec) -> dict[str, str]:
    return {unmarked(machine.decl.stored(old)): new for old, new in step.moves}


def _check_states(
    cell: CellMigrations, machine: Machine, number: int, step: ConversionSpec, page: list[Item]
) -> None:
    """Raise RowFailure for an entity that would wait for a job, although no job names it."""
    targets, jobs = _targets(machine, step), dict(step.awaited)
    for key, entry in page:
        state, entity = targets.get(entry.value, ""), unescaped(key)
        if state in jobs and hash(entity) not in cell.job_arguments:
            title = f"migration {number} of {cell.cell.soma_name}"
            raise RowFailure(
                f"{title} would strand {excerpt(entity)}: {stranding(state, jobs[state])}"
            )


def _convert_states(machine: Machine, number: int, step: ConversionSpec, page: list[Item]) -> None:
    targets = _targets(machine, step)
    moves = ((key, targets[entry.value]) for key, entry in page if entry.value in targets)
    gather(partial(_set_state, number, machine, *move) for move in moves)


def _set_state(number: int, machine: Machine, key: Key, state: str) -> None:
    """Add a transition to the history and restart the timeouts, but run no guard or effect."""
    transaction, app, decl = CURRENT.get(), machine.cell.app, machine.decl
    cause = CallContext(machine.cell.soma_path, f"migrate {number}")
    move = key, unmarked(decl.stored(state)), app.engine.clock(), cause, app.node
    transaction.write(machine.table, key, machine.entities.entry(transaction, move))
    if state in timed_states(type(machine.cell), decl):
        machine.arrived(unescaped(key), state)
    elif machine.since is not None:
        transaction.write(machine.since, arrival_key(unescaped(key)), None)


class _Move(ABC):
    """The passes of one rewrite over one table. They raise RowFailure."""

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
        return f"row {excerpt(decode_key(key) or unescaped(key))} of slot '{self._step.source}'"

    def _failure(self, key: Key, reason: str) -> RowFailure:
        title = f"migration {self._number} of {self._cell.cell.soma_name}"
        return RowFailure(f"{title} cannot convert {self._name(key)}: {reason}")

    def _converted(self, page: list[Item]) -> list[tuple[Key, TableEntry, str, Value]]:
        found = []
        for key, entry in page:
            try:
                if (new := self._convert(key, entry.value)) is not None:
                    found.append((key, entry, *new))
            except FAILURES as error:
                raise self._failure(key, as_soma_error(error).message) from error
        return found

    def check(self, page: list[Item]) -> None:
        for key, _, _, value in self._converted(page):
            if problem := storage_problem(self.table, value):
                raise self._failure(key, problem)

    def take_out(self, page: list[Item]) -> None:
        transaction, staging, rows = CURRENT.get(), self._cell.staging, self._converted(page)
        prefetch((staging, new) for _, _, new, _ in rows)
        for key, entry, new, value in rows:
            if (other := transaction.get(staging, new)) is not None:
                raise self._failure(key, f"{self._name(other.value[0])} gets the same key")
            transaction.write(staging, new, TableEntry([key, value, entry.written, entry.expires]))
            transaction.write(self.table, key, None)

    def put_back(self, page: list[Item]) -> None:
        transaction, table, store = CURRENT.get(), self.table, self._cell.cell.app.engine
        for key, entry in page:
            final = store.record_key(table) if table.log else key
            transaction.write(table, final, TableEntry(*entry.value[1:]))
            transaction.write(self._cell.staging, key, None)


class _Records(_Move):
    def _name(self, key: Key) -> str:
        return f"record {key} of slot '{self._step.source}'"

    def _convert(self, key: Key, value: Value) -> tuple[str, Value]:
        step, types = self._step, self._converter.types
        args = [types.read_row(value, step.source, step.old, step.new)]
        new = self._converter.call(step, args)
        return f"{key:0>20}", types.write(new, step.source, step.new, args)


class _Keys(_Move):
    def _convert(self, key: Key, value: Value) -> tuple[str, Value]:
        return self._converter.new_key(self._step, key, value), value

    def check(self, page: list[Item]) -> None:
        slot, number, upgrade = self._step.source, self._number, self._converter.upgrade
        rows = [
            (k, TableEntry(upgrade(k, {slot: e.value}, number - 1, number)[slot])) for k, e in page
        ]
        for key, _, new, _ in self._converted(rows):
            digest = blake2b(ascii((number, slot, new)).encode(), digest_size=12).digest()
            if (other := self._cell.new_keys.setdefault(digest, key)) != key:
                raise self._failure(key, f"{self._name(other)} gets the same key")


class _Jobs(_Move):
    def _name(self, key: Key) -> str:
        return f"job {job_id_of(key)} of '{self._step.source}'"

    def _convert(self, key: Key, value: Value) -> tuple[str, Value] | None:
        cell, step, job = self._cell.cell, self._step, decode_job(value)
        own, old, new = (cell.soma_handlers[name] for name in (step.source, step.old, step.new))
        if job.queue != (own.was or f"{cell.soma_path}.{own.name}"):
            return None
        types = self._converter.types
        given = zip(bind_arguments(old, job.params, job.args), old.params, old.types, strict=False)
        sources = [types.read(*argument) for argument in given]
        named = self._converter.call(step, sources)
        if type(named) is not dict or not named.keys() <= {*new.params}:
            raise SomaError(f"the result must be a record of {', '.join(new.params)}")
        bound = bind_arguments(new, list(named), list(named.values()))
        args = [  # a job that violates the constraint of a parameter itself could never run
            types.write(value, name, kind, () if parse_type(kind).constraints else sources)
            for value, name, kind in zip(bound, new.params, new.types, strict=False)
        ]
        job = replace(job, args=args, params=new.params[: len(args)])
        moved = job_key(job, key.partition(".")[2])
        return moved, job_entry(moved, job, position_of(value.get(RANK, ""))).value

    def put_back(self, page: list[Item]) -> None:
        gather(partial(self._move_status, key, *entry.value[:2]) for key, entry in page)
        super().put_back(page)

    def _move_status(self, key: Key, former: Key, value: Value) -> None:
        app = self._cell.cell.app
        if (row := status_row(app, (self.table, former), decode_job(value))) is not None:
            CURRENT.get().write(app.status_tables[self.table], row, TableEntry({"job": key}))
