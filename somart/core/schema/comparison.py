"""Compares two schemas, for the start of a program and for `soma migrate`. No I/O."""

import re
from collections.abc import Hashable, Iterator
from dataclasses import replace
from functools import partial

from ..base import limits
from ..model.migration_spec import STAMP
from ..model.stored_types import TypeName, parse_type
from ..model.workflow_spec import is_generated
from ..storage.rows import Key
from ..values import Value, Variant
from ..values.json_codec import looks_like_json
from ..values.slot_keys import unescaped
from ..values.tuple_keys import decode_key
from .claim_changes import claim_differences
from .difference import Difference, Impact
from .file_changes import file_differences
from .job_changes import job_differences
from .model import JOBS, MACHINE, SLOT, Schema, Table
from .source_edits import Advice, ConvertKeys, ConvertRows, ConvertState, Drop, Rename
from .type_changes import EVERY_VALUE, TypeChange, TypeChanges, retyped, shape_of, swapped_back
from .workflow_changes import continued_jobs, workflow_differences

_UNITS = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1))


def differences(old: Schema, new: Schema) -> list[Difference]:
    """Return everything that `new` would lose or misread of data that `old` has stored."""
    found: list[Difference] = []
    job_stems = continued_jobs(old, new)
    for name, before in old.tables.items():
        if before.kept:
            found += _of_table(old, new, name, before, job_stems)
            found += file_differences(old, new, name)
    names = (
        {key: f"{key.rpartition('.')[0]}.{t.name}" for key, t in s.tables.items()}
        for s in (old, new)
    )
    for _, name in swapped_back(*names):
        text = f"{old.tables[name]} would get the rows of another"
        fix = Rename("table", "", name.rpartition(".")[2])
        found.append(Difference(name, Impact.ORPHANED_DATA, text, fix))
    return list(dict.fromkeys(found))


def is_validated_later(old: Schema, change: Difference) -> bool:
    """Return whether a difference is left to the validation of constraints, after the start.

    A job runs with the old violations of a record's fields, but not of its own parameters.
    """
    is_tolerated = old.tables[change.table].kind == SLOT or bool(change.subject)
    return change.impact == Impact.NEW_CONSTRAINT and is_tolerated


def _of_table(
    old: Schema, new: Schema, name: str, before: Table, job_stems: dict[str, str]
) -> Iterator[Difference]:
    after = new.tables.get(name)
    if after is None:
        yield _gone(old, new, name, before)
        return
    if not after.kept:
        text = f"{after} would no longer be stored"
        yield Difference(name, Impact.ORPHANED_DATA, text, advice="remove `ephemeral`")
        return
    if before.has_secrets and not (after.has_secrets or after.encrypted):
        text = f"{after} may hold secrets, which this version does not protect"
        yield Difference(name, Impact.COMPATIBLE, text, advice="let those that exist end first")
    if before.workflow and after.workflow:
        yield from workflow_differences(old, new, name)
    elif before.kind == SLOT:
        changes = TypeChanges(old.types, new.types)
        yield from _of_slot(changes, name, before, after)
        yield from _of_lifetime(old, name, after)
        if new.types.strict and not old.types.strict:
            yield from _of_unchecked_rows(changes, old, name, after)
        # Otherwise the fence of the cell keeps the program from abandoning the migration.
        if old.converts(name) and (after.cell != before.cell or after.cell not in new.steps):
            text = f"{after} would have rows of an unfinished migration of '{before.cell_name}'"
            advice = "let `soma serve` finish it with the previous version first"
            yield Difference(name, Impact.UNFINISHED_MIGRATION, text, None, advice, _is_stamped)
    elif before.kind == MACHINE:
        yield from _of_machine(name, before, after, _steps_of(new, after))
    else:
        yield from job_differences(old, new, name, job_stems)
    if before.workflow or before.kind == JOBS:
        yield from claim_differences(old, new, name)
    yield from _of_counters(old, new, name)


def slot_drop(name: str, table: Table) -> Drop:
    """Return the step of a migration that drops the slot with a stored name."""
    return Drop(name.rpartition(".")[2], "encrypted" if table.encrypted else "")


# --- tables that are gone -------------------------------------------------------------------------


def _gone(old: Schema, new: Schema, name: str, before: Table) -> Difference:
    stored = name.rpartition(".")[2]
    home = name.removesuffix(f".{stored}").removesuffix(".#machine")
    added = [table for key, table in new.tables.items() if key not in old.tables]
    heirs = [table for table in added if table.kind == before.kind]
    heir = max(heirs, key=partial(_likeness, before), default=None)
    text = f"{before} was removed"
    advice: Advice
    if before.kind == JOBS:
        text = f"cell '{before.cell_name}' no longer enqueues jobs"
        advice = (
            "keep a `later` in it, even in an unused handler, until `soma calls list` shows none"
        )
    elif is_generated(before.name):
        rename = Rename("table", "", "old_name")
        advice = "let its runs finish first. A renamed workflow needs ", rename
        has_runs = bool(before.workflow)
        return Difference(name, Impact.ORPHANED_DATA, text, advice=advice, stops_runs=has_runs)
    elif before.kind == SLOT:
        advice = "delete its rows by ", slot_drop(name, before)
        if home != before.cell or home not in new.cells:
            advice = advice, f" in cell '{home}', which may be otherwise empty"
    else:
        drop = Drop(stored, "workflow" if _steps_of(old, before) else "machine")
        advice = "delete its states by ", drop
    fix = None
    if heir is not None and _is_renamed(old, new, before.cell, heir.cell):
        text = f"cell '{before.cell_name}' was removed, along with {before}"
        fix = Rename("cell", heir.cell_name, before.cell.rpartition(".")[2])
    elif heir is not None and before.kind != JOBS and any(_likeness(before, heir)[:2]):
        former = stored if home == heir.cell else f"{home}.{stored}"
        fix = Rename("slot" if heir.kind == SLOT else "machine", heir.name, former, heir.type)
    return Difference(name, Impact.ORPHANED_DATA, text, fix, advice)


def _is_renamed(old: Schema, new: Schema, gone: str, added: str) -> bool:
    """Return whether one cell may be the other. `was` cannot move a cell between interiors."""
    is_beside = gone.rpartition(".")[0] == added.rpartition(".")[0]
    return is_beside and gone not in new.cells and added not in old.cells


def _likeness(one: Table, other: Table) -> tuple[bool, bool, bool]:
    return one.name == other.name, one.type == other.type, one.cell == other.cell


# --- slots ----------------------------------------------------------------------------------------


def _of_slot(changes: TypeChanges, name: str, before: Table, after: Table) -> Iterator[Difference]:
    old, new = (parse_type(one.constrained or one.type) for one in (before, after))
    whole = retyped("", old, new)
    copy: Advice = "give the new type to a slot with another name, and copy the rows"
    if "List" not in (old.name, new.name):
        copy = "convert the keys by ", ConvertKeys(after.name, changes.stored_key_type(old.key))
    if _layout(old) != _layout(new) and not changes.checks_keys(old, new):
        fits = partial(_has_other_key, _layout(old), _layout(new))
        yield Difference(name, Impact.MISREAD_DATA, f"{after}: {whole.text}", None, copy, fits)
    for change in changes.of_keys(old.key, new.key, whole):
        text, fits = f"{after}: {change.text}", partial(_has_invalid_key, changes, old.key, new.key)
        yield Difference(name, Impact.MISREAD_DATA, text, None, copy, fits, change.is_legacy)

    by_shape = changes.depend_only_on_shapes(new.row)
    known: dict[Hashable, list[tuple[str, Impact]]] = {}

    def affects(change: TypeChange, _key: Key, value: Value) -> bool:
        if type(value) is str and old.row.name != "String" != new.row.name:
            value = looks_like_json(value)  # as `get` does
        if (shape := shape_of(value)) not in known or not by_shape:
            if len(known) >= limits.SCHEMA_SHAPES:
                known.clear()
            known[shape] = [
                (x.text, x.impact) for x in changes.between(old.row, new.row, whole, value)
            ]
        return (change.text, change.impact) in known[shape]

    conversion = ConvertRows(after.name, changes.stored_row_type(old.row, new.row))
    advice = "convert the rows by ", conversion
    for change in changes.between(old.row, new.row, whole, EVERY_VALUE):
        text = f"{after}: {change.text}"
        test = partial(affects, change)
        difference = Difference(name, change.impact, text, change.fix, advice, test)
        yield replace(difference, is_legacy=change.is_legacy, subject=change.subject)


def _of_lifetime(old: Schema, name: str, after: Table) -> Iterator[Difference]:
    was, now = old.tables[name].ttl, after.ttl
    if now is not None and not after.expires_existing and (was is None or was > now):
        shown = next(f"{now // size}{unit}" for unit, size in _UNITS if now % size == 0)
        text = f"{after}: ttl({shown}) would make stored rows expire earlier"
        advice = f"confirm it by adding `expire_existing({shown})` to the slot's properties"
        is_legacy = old.rules is None
        yield Difference(name, Impact.SHORTER_TTL, text, None, advice, is_legacy=is_legacy, ttl=now)


def _of_unchecked_rows(
    changes: TypeChanges, old: Schema, name: str, after: Table
) -> Iterator[Difference]:
    """Strict code trusts its rows, so look for those that were stored without a check."""
    was, row = (
        parse_type(old.tables[name].type).row,
        parse_type(after.constrained or after.type).row,
    )
    has_sums = any(one.name in old.types.sums for one in old.types.reachable(was))
    if "Any" in (was.name, row.name) or (old.was_enforced and not has_sums):
        return

    def affects(key: Key, value: Value) -> bool:
        seen = looks_like_json(value) if type(value) is str and row.name != "String" else value
        if _is_stamped(key, value) or changes.fits(row, seen):
            return False
        return not changes.between(was, row, TypeChange(""), seen)  # else it is reported already

    advice = "correct them with the previous version, or ", ConvertRows(after.name, "Any")
    text = f"{after}: rows that are not {row} are invalid now"
    yield Difference(name, Impact.MISREAD_DATA, text, None, advice, affects, is_legacy=True)


def _is_stamped(_key: Key, value: Value) -> bool:
    stamp = value.get(STAMP) if type(value) is dict else value
    return type(stamp) is Variant and stamp.type_name == STAMP


def _layout(declared: TypeName) -> str:
    """Return the type of a slot's keys, or "List" for one that is appended to."""
    if declared.name == "List":
        return declared.name
    return str(declared.args[0]) if declared.args[1:] else "String"


def _has_invalid_key(
    changes: TypeChanges, old: TypeName, new: TypeName, key: Key, _value: Value
) -> bool:
    """Return whether a stored key is not the canonical text of a key of the type `new`."""
    parts = decode_key(str(key)) if old.args else [unescaped(str(key))]
    kinds = new.args or (new,)
    if parts is None or len(parts) != len(kinds):
        return True
    is_retyped = any(
        (a.name == "Int") != (b.name == "Int") for a, b in zip(old.args, new.args, strict=False)
    )
    return is_retyped or not all(map(changes.fits_key, kinds, map(str, parts)))


def _has_other_key(old: str, new: str, key: Key, _value: Value) -> bool:
    if "List" in (old, new) or "(" in old + new:
        return True
    return new == "Int" and not re.fullmatch(r"0|-?[1-9][0-9]*", str(key))


# --- state machines and ids -----------------------------------------------------------------------


def _of_machine(name: str, before: Table, after: Table, steps: set[str]) -> Iterator[Difference]:
    added = [state for stored, state in after.states.items() if stored not in before.states]
    advice: Advice
    for stored, state in before.states.items():
        is_there = partial(_is_in, stored)
        if stored in steps and stored not in after.states:
            text = f"{after}: entities in '{state}' may be at that step without a run"
            advice = "mark the workflow `[adopts]` until none is there, or give it another name"
            yield Difference(name, Impact.ORPHANED_DATA, text, None, advice, is_there)
        elif stored not in after.states:
            heir = state if state in added else next(iter(added), None)
            added = [one for one in added if one != heir]
            fix = None if heir is None else Rename("case", heir, stored)
            advice = "move its entities by ", ConvertState(after.name, stored)
            text = f"{after}: state '{state}' was removed"
            yield Difference(
                name, Impact.ORPHANED_DATA, text, fix, advice, is_there, subject=stored
            )
    for state, stored in swapped_back(before.states, after.states):
        text = f"{after}: state '{state}' would get the entities of another"
        fix = Rename("case", state, stored)
        yield Difference(name, Impact.ORPHANED_DATA, text, fix, affects=partial(_is_in, stored))
    old, new = next(iter(before.states)), next(iter(after.states))
    if old != new and (old in after.states or new in before.states):
        was, now = before.states[old], after.states[new]
        text = f"{after}: entities that have made no transition were in '{was}', not in '{now}'"
        advice = f"keep `initial: {was}` until every entity has made a transition"
        yield Difference(name, Impact.NEW_INITIAL_STATE, text, advice=advice)


def _steps_of(schema: Schema, machine: Table) -> set[str]:
    """Return the stored names of the steps of the workflow that a machine belongs to, if any."""
    flows = (x.workflow for x in schema.tables.values() if x.cell == machine.cell and x.workflow)
    return {step.stored for flow in flows if flow.name == machine.name for step in flow.steps}


def _is_in(state: str, _key: Key, value: Value) -> bool:
    return bool(value == state)


def _of_counters(old: Schema, new: Schema, name: str) -> Iterator[Difference]:
    before, after = old.tables[name], new.tables[name]
    for counter, handler in after.counters.items():
        alike = [one for one, by in before.counters.items() if by == handler]
        # Values may well hold the ids of several counters, so only a moved handler counts.
        suspects = alike or (list(before.counters) if before.ids == after.ids == "keys" else [])
        if counter in before.counters or not suspects:
            continue
        former = suspects[0]
        text = (
            f"{after} has {before.ids} from next_id() of '{former}', and '{handler}' would draw"
            f" them again from '{counter}'"
        )
        fix = Rename("handler", handler, f"{former}.{before.counters[former]}")
        if _is_renamed(old, new, former, counter):
            fix = Rename("cell", counter.rpartition(".")[2], former.rpartition(".")[2])
        advice = f"let a handler of '{former}' call next_id()"
        yield Difference(name, Impact.REUSED_IDS, text, fix, advice)
