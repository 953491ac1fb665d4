"""Judges half-finished `each` loops, the results of jobs, timers and settings. No I/O."""

from collections.abc import Iterator
from dataclasses import replace

from somart.core.model.program_spec import SettingSpec
from somart.core.model.stored_types import (
    StoredRecord,
    StoredSum,
    StoredTypes,
    TypeName,
    parse_type,
)
from somart.core.schema.difference import Impact
from somart.core.schema.model import Schema
from somart.core.schema.type_changes import TypeChange, TypeChanges
from somart.core.txn.program import ProgramSpec
from somart.core.txn.sessions import calls_builtin
from somart.core.values.each_steps import Loop, loops_of

from .findings import MigrationFinding, Versions, warning

FINISH_FIRST = "let it finish first, or keep its code and give the new code another name"
_SET_FIRST = "a new node does not start without a valid value"


def loop_obstacle(loop: Loop | None, old: Schema, spec: ProgramSpec) -> str:
    """Return why a program cannot continue a loop that `old` has begun, or "".

    `loop` is its own with the same digest. The values of a loop are stored as the code sees them,
    so not even a `was` or a default applies to them.
    """
    if loop is None:
        return "the loop or the code after it has changed"
    for name in loop.holds:
        if _declarations(old.types, name) != _declarations(spec.types, name):
            return f"it stores values of '{name}', which has changed"
    for cell in spec.all_cells:
        for migration in cell.soma_migrations or ():
            if migration.rekeyed and migration.number > old.migrations.get(cell.soma_path, 0):
                return f"it may store keys that migration {migration.number} converts"
    return ""


def _declarations(types: StoredTypes, name: str) -> set[tuple[str, ...]]:
    """Return the variants and fields in a type at any depth, by their names in the source."""
    parts = (*types.parts(inner.name) for inner in types.reachable(TypeName(name)))
    return {(part.name, *sorted(f"{x.name}: {x.type}" for x in part.fields)) for part in parts}


def interrupted_loops(deployed: ProgramSpec, old: Schema, spec: ProgramSpec) -> Iterator[str]:
    """Describe each loop of a deployed program that another program cannot continue."""
    known = {
        (cell.soma_path, x.digest): x for cell in spec.all_cells for x in loops_of(cell).values()
    }
    for cell in deployed.all_cells:
        for loop in loops_of(cell).values():
            if reason := loop_obstacle(known.get((cell.soma_path, loop.digest)), old, spec):
                title = f"a half-finished `each` of '{loop.owner}' in '{cell.soma_name}'"
                yield f"{title} cannot continue: {reason}"


def loop_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the loops of jobs and timers that must not be under way during the deploy."""
    if versions.deployed is not None:
        # A loop may be declared under several digests.
        texts = interrupted_loops(versions.deployed, versions.old, versions.spec)
        for text in dict.fromkeys(texts):
            yield warning(
                text, f"`soma migrate DATA NEW.cell` tells if there is one; {FINISH_FIRST}"
            )


def reads_job_results(spec: ProgramSpec) -> bool:
    """Return whether a program may read the result of a finished job."""
    return calls_builtin(spec, "soma_job_status", "soma_job_status_async")


def job_result_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the jobs whose results `job_status` may return in the form of the other version."""
    deployed, spec = versions.deployed, versions.spec
    if deployed is None or not (reads_job_results(deployed) or reads_job_results(spec)):
        return
    before, after = _job_results(deployed), _job_results(spec)
    old, new = (_as_declared(program.types) for program in (deployed, spec))
    for name in sorted(before.keys() & after.keys()):
        changes = (
            *TypeChanges(old, new).between(before[name], after[name], TypeChange("")),
            *TypeChanges(new, old).between(after[name], before[name], TypeChange("")),
        )
        unreadable = Impact.MISREAD_DATA, Impact.UNSUPPORTED_VALUE, Impact.NEW_CONSTRAINT
        if any(change.impact in unreadable or change.fix for change in changes):
            text = f"`job_status` may return a result of `{name}` that only one version can read"
            yield warning(text, "results are kept for a day: give its jobs other `unique` keys")


def _job_results(spec: ProgramSpec) -> dict[str, TypeName]:
    jobs = {stored for _, stored, _ in spec.storage.enqueued}
    return {
        name: parse_type(info.returns)
        for cell in spec.all_cells
        for info in cell.soma_handlers.values()
        if (name := info.was or f"{cell.soma_path}.{info.name}") in jobs
    }


def _as_declared(types: StoredTypes) -> StoredTypes:
    """Return types without `was`, which does not apply to a result."""

    def part(record: StoredRecord) -> StoredRecord:
        fields = tuple(replace(field, stored=field.name) for field in record.fields)
        return replace(record, stored=record.name, fields=fields)

    sums = {name: StoredSum(name, (*map(part, x.variants),)) for name, x in types.sums.items()}
    return replace(types, records={name: part(x) for name, x in types.records.items()}, sums=sums)


def timer_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the new and the removed timers. The due times of one are stored by its schedule."""
    if versions.deployed is None:
        return
    old, new = _timers(versions.deployed), _timers(versions.spec)
    for key, title in (old | new).items():
        if key not in old:
            yield MigrationFinding("adds", f"{title} is new, and runs only on new nodes")
        elif key not in new:
            yield MigrationFinding("adds", f"{title} is removed, and runs only on old nodes")


def _timers(spec: ProgramSpec) -> dict[tuple[str, str], str]:
    return {
        (cell.soma_path, timer.title): f"`{timer.title}` of '{cell.soma_name}'"
        for cell in spec.all_cells
        for timer in cell.soma_timers
        if not timer.state
    }


def setting_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the settings for which the environment of the old version may not do."""
    if versions.deployed is None:
        return
    old = {setting.name: setting for setting in versions.deployed.settings}
    for setting in versions.spec.settings:
        was = old.get(setting.name)
        if _is_required(setting) and not (was and _is_required(was)):
            yield warning(f"setting {setting.name} is required now", _SET_FIRST)
        elif was and was.type != setting.type:
            yield warning(f"setting {setting.name} is {setting.type} now", _SET_FIRST)


def _is_required(setting: SettingSpec) -> bool:
    return setting.default is None and not parse_type(setting.type).optional
