"""The jobs, workflows and state machines that a version no longer has. No I/O.

No migration deletes a job or an unfinished run, and only stored data can tell whether any is left.
The schema file therefore acknowledges a removal for the comparison of sources. A start still counts
the rows.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import NamedTuple

from somart.core.model.workflow_spec import generated_name, is_generated
from somart.core.schema.model import JOBS, MACHINE, Schema, Table

from .findings import DEPENDS_ON_DATA, MigrationFinding

JOB, WORKFLOW, STATE_MACHINE = "job", "workflow", "state machine"


class Removal(NamedTuple):
    """`name` is the stored one, as in `Shop.review`. `heir` may be the same under a new name."""

    kind: str
    name: str
    heir: str = ""

    def __str__(self) -> str:
        cell, _, name = self.name.rpartition(".")
        return f"{self.kind} '{name}' of '{cell}'"

    @property
    def table(self) -> str:
        """The table with the states of a workflow or state machine."""
        cell, _, name = self.name.rpartition(".")
        return f"{cell}.#machine.{name}"

    @property
    def finding(self) -> MigrationFinding:
        """What a comparison of sources says about it, once it is acknowledged."""
        hint = f"{DEPENDS_ON_DATA} whether it has left rows, which prevent the start"
        return MigrationFinding(
            "adds",
            f"{self} is removed, as the schema file acknowledges",
            hint,
            caveat="depends on data",
        )


def machine_name(table: str) -> str:
    """Return `Shop.review` for the table `Shop.#machine.review`."""
    return table.replace(".#machine.", ".")


def is_workflow(schema: Schema, machine: Table) -> bool:
    """Return whether a state machine is that of a workflow."""
    flows = (table.workflow for table in schema.tables.values() if table.cell == machine.cell)
    return any(flow is not None and flow.name == machine.name for flow in flows)


def _jobs(schema: Schema) -> Iterator[tuple[str, str]]:
    """Yield the stored name of each declared handler that has jobs, after that of their outbox."""
    for name, table in schema.tables.items():
        if table.kept:
            yield from ((name, job) for job in dict(table.calls) if not is_generated(job))


def _machines(schema: Schema) -> dict[str, Table]:
    return {name: x for name, x in schema.tables.items() if x.kind == MACHINE and x.kept}


def removable_names(schema: Schema) -> set[str]:
    """Return the names of a version's jobs, workflows and state machines."""
    return {*(job for _, job in _jobs(schema)), *map(machine_name, _machines(schema))}


def removals_between(old: Schema, new: Schema) -> list[Removal]:
    """Return what `old` may have stored, and `new` lacks."""
    removals, known = [], removable_names(old)
    added = [table.name for name, table in _machines(new).items() if name not in old.tables]
    for name, table in _machines(old).items():
        if name not in new.tables:
            kind = WORKFLOW if is_workflow(old, table) else STATE_MACHINE
            removals.append(Removal(kind, machine_name(name), next(iter(added), "")))
    new_jobs = [new.handlers[job] for _, job in _jobs(new) if job not in known]
    for outbox, job in _jobs(old):
        if job not in new.handlers or outbox not in new.tables:
            alike = (x.name for x in new_jobs if x.params == old.handlers[job].params)
            removals.append(Removal(JOB, job, next(alike, "")))
    return list(dict.fromkeys(removals))


def without_removals(old: Schema, new: Schema, removals: Collection[Removal]) -> Schema:
    """Return `old` as if it had never stored what some of its removals concern."""
    jobs = {removal.name for removal in removals if removal.kind == JOB}
    names = {removal.name for removal in removals if removal.kind != JOB}
    machines = {name: x for name, x in _machines(old).items() if machine_name(name) in names}

    def is_of_removed_workflow(cell: str, name: str) -> bool:
        owners = (machine.name for machine in machines.values() if machine.cell == cell)
        return any(name.startswith(f"{generated_name(owner, '')}__") for owner in owners)

    jobs.update(job for job, x in old.handlers.items() if is_of_removed_workflow(x.cell, x.name))
    tables = {}
    for name, table in old.tables.items():
        calls = tuple(call for call in table.calls if call[0] not in jobs)
        is_emptied = table.kind == JOBS and bool(removals) and not calls and name not in new.tables
        if not (name in machines or is_emptied or is_of_removed_workflow(table.cell, table.name)):
            tables[name] = replace(table, calls=calls)
    return replace(old, tables=tables)
