"""Judges the changes of cells, `scale`, slot properties and state machines. No I/O."""

import re
from collections.abc import Iterator
from pathlib import PurePath

from somart.core.base.units import format_duration
from somart.core.model.slot_properties import INDEXING, JUDGED_BY_SCHEMA, MILLISECONDS
from somart.core.model.timeout_identity import delay_of, predecessors
from somart.core.schema.model import JOBS, Declaration, Schema, Table
from somart.core.schema.scale_changes import SEVERAL, STOP, scale_changes
from somart.core.txn.program import ProgramSpec

from .findings import REVIEW, MigrationFinding, Versions, Weight

_VERSIONED = re.compile(rf"versioned(?:\((\d+), {MILLISECONDS}\))?")


def added_table_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the new and the renamed cells, slots and state machines."""
    old, new = versions.old, versions.new
    for name, table in new.tables.items():
        was = old.tables.get(name)
        if table.kind == JOBS:
            continue
        if was is None and table.cell not in old.cells:
            yield MigrationFinding("adds", f"cell '{table.cell_name}' is new")
        elif was is None and table.kept:
            yield MigrationFinding("adds", f"{table} is new")
        elif was is not None and str(was) != str(table):
            yield MigrationFinding("adds", f"{was} is renamed to {table}")


def package_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield a change of the package's name, which names its database, cookie and tokens."""
    if versions.deployed is None or all(map(_has_file_name, (versions.deployed, versions.spec))):
        return  # a copy of the old source has another name anyway
    if (old := versions.deployed.manifest.name) != versions.spec.manifest.name:
        text = "the package has another name, so it cannot use its PostgreSQL database or sessions"
        yield MigrationFinding("breaks", text, f'keep `name = "{old}"` in soma.toml')


def _has_file_name(spec: ProgramSpec) -> bool:
    return any(PurePath(file).stem == spec.manifest.name for file in spec.source_map.sources)


def declared_scale_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the changes of `scale` between two sources, for an embedded cluster."""
    if versions.deployed is not None:
        yield from scale_findings(versions.old, versions.new, SEVERAL)


def scale_findings(old: Schema, new: Schema, members: int) -> Iterator[MigrationFinding]:
    """Yield the changes of `scale`, for the data of an embedded cluster with so many members."""
    for change in scale_changes(old, new):
        weight: Weight = "breaks" if change.breaks(members) else "stop"
        yield MigrationFinding(weight, change.text, change.remedy)


def _declarations(versions: Versions) -> Iterator[tuple[Table, Table, Declaration, Declaration]]:
    """Yield the old and new form of each table that both versions keep."""
    old, new = versions.old, versions.new
    for name, was in (old.declarations or {}).items():
        now = (new.declarations or {}).get(name)
        if now is not None and old.tables[name].kept and new.tables[name].kept:
            yield old.tables[name], new.tables[name], was, now


def property_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the changed properties of slots. One that is not known to be safe needs downtime."""
    for _, table, old, new in _declarations(versions):
        changed = {*old.properties} ^ {*new.properties}
        changed.discard("persistent")  # Soma 0.8 has recorded it only where it was written
        before, after = _retention(old), _retention(new)
        if before is not None and after is not None:
            changed = {prop for prop in changed if not _VERSIONED.fullmatch(prop)}
            if after < before:
                text = f"{table}: history older than {format_duration(int(after))} will be deleted"
                yield MigrationFinding("adds", text, REVIEW, caveat="review")
        for prop in sorted(changed):
            if prop.partition("(")[0] not in (*INDEXING, *JUDGED_BY_SCHEMA):
                verb = "removed" if prop in old.properties else "new"
                yield MigrationFinding("stop", f"{table}: [{prop}] is {verb}", STOP)


def _retention(declared: Declaration) -> float | None:
    """Return for how many milliseconds a slot keeps its history, or None if it has none."""
    for prop in declared.properties:
        if match := _VERSIONED.fullmatch(prop):
            return float(match[1] or "inf")
    return None


def machine_findings(versions: Versions) -> Iterator[MigrationFinding]:
    """Yield the changes of states, transitions and state timeouts."""
    for before, after, old, new in _declarations(versions):
        yield from _changed_machine(before, after, old, new, versions.is_rollback)
        yield from _changed_timeouts(after, old, new)


def _changed_machine(
    before: Table, after: Table, old: Declaration, new: Declaration, is_rollback: bool
) -> Iterator[MigrationFinding]:
    def shown(table: Table, ends: tuple[str, str]) -> str:
        return " -> ".join(table.states.get(state, state) for state in ends)

    for stored, state in after.states.items():
        if stored not in before.states:
            yield MigrationFinding("adds", f"{after}: state '{state}' is new")
    for ends in old.transitions:
        if ends in new.transitions or not {*ends} <= {*after.states, "*"}:
            continue
        text = f"{after}: {shown(before, ends)} is removed"
        if is_rollback:  # these versions have run side by side before
            yield MigrationFinding("adds", text)
        else:
            can_leave = ends[0] == "*" or any(
                source in (ends[0], "*") for source, _ in new.transitions
            )
            hint = STOP if can_leave else f"instances in '{ends[0]}' could never leave that state"
            yield MigrationFinding("stop", text, hint)
    for ends in new.transitions:
        if ends not in old.transitions:
            yield MigrationFinding("adds", f"{after}: {shown(after, ends)} is new")


def _changed_timeouts(
    table: Table, old: Declaration, new: Declaration
) -> Iterator[MigrationFinding]:
    for state, blocks in new.timeouts.items():
        pairs = predecessors(old.timeouts.get(state, {}), blocks)
        for key in blocks:
            title = f"{table}: `after {delay_of(key)}ms in {table.states[state]}`"
            if key not in pairs:
                yield MigrationFinding("adds", f"{title} is new, and applies to waiting entities")
            elif pairs[key] != key:
                hint = "it does not run for the entities that have had the old one"
                yield MigrationFinding("adds", f"{title} was {delay_of(pairs[key])}ms", hint)
    for state, blocks in old.timeouts.items():
        kept = predecessors(blocks, new.timeouts.get(state, {})).values()
        for key in (key for key in blocks if key not in kept and state in table.states):
            title = f"{table}: `after {delay_of(key)}ms in {table.states[state]}`"
            yield MigrationFinding("adds", f"{title} is removed, also for waiting entities")
