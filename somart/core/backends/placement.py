"""Which tables of a program are replicated, and to how many nodes."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from ..base.timer_ticks import RUNS, TICKS, due_table, operator_actions_table
from ..model.migration_spec import MIGRATIONS, STAGING
from ..model.policy_spec import IDENTITY
from ..model.program_spec import ScaleSpec
from ..model.slot_properties import CHANGES, LOGS, VERSION_LOG, rules_of
from ..model.workflow_spec import RUNTIME, is_generated
from ..txn.id_floors import ID_FLOOR
from ..txn.machines.entity_state_machine import SINCE, timed_states
from ..txn.outbox.job_outbox import ATTEMPTS, OUTBOX
from ..txn.outbox.job_status import STATUSES
from ..txn.outbox.progress_log import PROGRESS
from ..txn.rate_counters import RATE_COUNTERS, has_rate_limits
from ..txn.sessions import REVOCATIONS, revokes_sessions
from ..txn.slots.file_store import file_tables_of
from .history.history_rows import HISTORY
from .history.write_buffer import BUCKETS, PAGES
lazy from ..txn.cell import Cell
lazy from ..txn.owner import SlotSpec
lazy from ..txn.program import ProgramSpec

STRONG = "strong"
ANSWERS = "#answers"
"""The strong table of responses saved for idempotent retries (`http/access/idempotency.py`)."""
SCHEMA = "#schema"
"""The table of the stored schema (design/schemas.md)."""
ADDED_FIELDS = "#fields"
"""The fields that versions of a program have added (`validation/codecs.py`)."""
COMMITS = "#commits"
"""The strong table with each node's last mixed commit (`strong/local_half.py`)."""
EDITS, LOCAL_EDITS, EPHEMERAL_EDITS = ".#edits", ".#local_edits", ".#ephemeral_edits"
"""The suffixes of a cell's tables that record operators' writes (design/serving.md)."""

PAST_RECORDS = (CHANGES, VERSION_LOG, PAGES, BUCKETS, HISTORY, EDITS, LOCAL_EDITS)
"""The suffixes of the tables that record the past of a slot, a state machine or a cell."""
IN_FIRST, SHARDED, REFERENCE = "first", "sharded", "reference"
"""The kinds of table on several databases: in the first one, spread by key, or whole in each."""


class Placement(NamedTuple):
    """How a table is replicated. If `copies` is None, every member holds every key."""

    cell: str
    consistency: str
    copies: int | None = None
    stamped: bool = False
    """Whether the table is a log keyed by HLC timestamps."""


def placements_of(spec: ProgramSpec) -> dict[str, Placement]:
    """Return the tables replicated under `eventual` or `causal` consistency.

    They include shared slots with their logs and versions, shared state machines, and jobs.
    """
    found: dict[str, Placement] = {}
    for cell in spec.all_cells:
        if cell.soma_scale is not None and cell.soma_scale.consistency != STRONG:
            found.update(_placements_of(cell, cell.soma_scale))
            location = Placement(cell.soma_path, cell.soma_scale.consistency)
            found.update(dict.fromkeys(_id_floors(spec, cell), location))
            found.update(dict.fromkeys(inherited_edit_tables(spec, cell), location))
            if any(timer.kind == "every" for timer in cell.soma_timers):
                found[due_table(cell.soma_path)] = location  # the next leader resumes from it
    # A program that stays available in a partition must still read these there.
    if found:
        for name in _global_tables(spec):
            found[name] = next(iter(found.values()))._replace(copies=None, stamped=False)
    return found


def inherited_edit_tables(spec: ProgramSpec, cell: type[Cell]) -> list[str]:
    """Return the edit logs of the cells that a cell's slots have left, unless those have others."""
    homes = {slot.table.rpartition(".")[0] for slot in cell.soma_slots.values()} - {cell.soma_path}
    for other in spec.all_cells:
        if other.soma_path in homes and any(map(_uses_edit_table, other.soma_slots.values())):
            homes.remove(other.soma_path)
    return sorted(home + EDITS for home in homes)


def _uses_edit_table(slot: SlotSpec) -> bool:
    is_local = any(prop.name == "local" for prop in slot.props)
    return rules_of(slot.props).persistent and not is_local and not is_generated(slot.name)


def _global_tables(spec: ProgramSpec) -> list[str]:
    is_used = {
        REVOCATIONS: revokes_sessions(spec),
        ADDED_FIELDS: checks_records(spec),
        RATE_COUNTERS: has_rate_limits(spec),
    }
    return [name for name in is_used if is_used[name]]


def checks_records(spec: ProgramSpec) -> bool:
    """Return whether a program checks the fields of the records that it writes to slots."""
    return bool(spec.records)


def strong_tables_of(spec: ProgramSpec) -> frozenset[str]:
    """Return the tables replicated by Raft: those of strong cells, and the saved responses."""
    found: dict[str, Placement] = {}
    for cell in spec.all_cells:
        if cell.soma_scale is not None and cell.soma_scale.consistency == STRONG:
            found.update(_placements_of(cell, cell.soma_scale))
            others = _id_floors(spec, cell) + inherited_edit_tables(spec, cell)
            found.update(dict.fromkeys(others, Placement(cell.soma_path, STRONG)))
    if not found:
        return frozenset()
    everywhere = set(_global_tables(spec)) - placements_of(spec).keys()
    return frozenset(
        {*found, ANSWERS, ATTEMPTS, COMMITS, SCHEMA, *everywhere, *file_tables_of(spec.types)}
    )


def shared_tables_of(cell: type[Cell]) -> list[str]:
    """Return the tables of a cell that an embedded cluster replicates."""
    return [] if cell.soma_scale is None else list(_placements_of(cell, cell.soma_scale))


def row_tables_of(cell: type[Cell]) -> list[str]:
    """Return the tables with a cell's rows, states and jobs, without those that describe them."""
    slots = [slot.table + suffix for slot in cell.soma_slots.values() for suffix in ("", "#log")]
    machines = [machine.table for machine in cell.soma_machines.values()]
    return [*slots, *machines, f"{cell.soma_path}.{OUTBOX}"]


def database_scale(cell: type[Cell] | Cell) -> ScaleSpec | None:
    """Return the settings with which PostgreSQL holds a cell, or None if each process has one."""
    return cell.soma_scale or (ScaleSpec() if cell.soma_shareable else None)


def outboxes_beside(spec: ProgramSpec, cell: type[Cell]) -> list[str]:
    """Return the outboxes that are replicated as a cell is, so that it can migrate their jobs."""

    def replication(one: type[Cell]) -> object:
        return one.soma_scale.consistency if one.soma_scale else one.soma_shareable

    alike = (one for one in spec.all_cells if replication(one) == replication(cell))
    return sorted(f"{one.soma_path}.{OUTBOX}" for one in alike if one.soma_stores)


def database_tables_of(spec: ProgramSpec) -> frozenset[str]:
    """Return the tables that PostgreSQL holds: all that any consistency level replicates."""
    found = {ANSWERS, ATTEMPTS, REVOCATIONS, SCHEMA, ADDED_FIELDS, *file_tables_of(spec.types)}
    found.update(_global_tables(spec))
    for cell in spec.all_cells:
        if (scale := database_scale(cell)) is not None:
            found.update(cell_counters(cell), _id_floors(spec, cell))
            found.update(inherited_edit_tables(spec, cell))
            found.update(_placements_of(cell, replace(scale, consistency=STRONG)))
            found.add(due_table(cell.soma_path))
    return frozenset(found)


def distribution_of(spec: ProgramSpec) -> dict[str, str]:
    """Return the kinds of the tables that are not only in the first of several databases."""
    found: dict[str, str] = {}
    for cell in spec.all_cells:
        if (scale := database_scale(cell)) is not None:
            found.update(_distribution_of(cell, scale))
            found.update(dict.fromkeys(_id_floors(spec, cell), REFERENCE))
    if SHARDED not in found.values():
        return {}
    return {**found, ATTEMPTS: SHARDED, REVOCATIONS: REFERENCE, ADDED_FIELDS: REFERENCE}


def _distribution_of(cell: type[Cell], scale: ScaleSpec) -> Iterator[tuple[str, str]]:
    for slot in cell.soma_slots.values():
        props, name = {prop.name for prop in slot.props}, slot.table
        if not slot.shared or "evict" in props:  # an order of eviction is one over all rows
            continue
        if slot.name in scale.shards:
            yield name, SHARDED
            yield from ((table, SHARDED) for table in _companion_tables(cell, slot.name))
            if "versioned" in props:
                yield name + CHANGES, SHARDED
        elif REFERENCE in props and "capacity" not in props and slot.type_text.startswith("Map"):
            yield name, REFERENCE
            yield from ((table, REFERENCE) for table in _companion_tables(cell, slot.name))
    if cell.soma_migrations is not None:  # every transaction reads the fence
        yield f"{cell.soma_path}.{MIGRATIONS}", REFERENCE
    if scale.shards:
        for name in _placements_of(cell, replace(scale, consistency=STRONG)):
            if name.startswith(f"{cell.soma_path}.#machine.") or name.endswith(OUTBOX):
                yield name, SHARDED


def _companion_tables(cell: type[Cell], slot: str) -> list[str]:
    """Return the runtime's tables that are placed like a slot."""
    suffixes = [RUNTIME for flow in cell.soma_workflows if flow.runs == slot]
    if any(policy.jobs and policy.slot == slot for policy in cell.soma_policies):
        suffixes.append(IDENTITY)
    return [cell.soma_table(slot) + suffix for suffix in suffixes]


def _placements_of(cell: type[Cell], scale: ScaleSpec) -> dict[str, Placement]:
    found: dict[str, Placement] = {}
    for slot in cell.soma_slots.values():
        if slot.shared:
            copies = _copies(scale) if slot.name in scale.shards else None
            base = slot.table
            found[base] = Placement(cell.soma_path, scale.consistency, copies)
            found |= dict.fromkeys(_companion_tables(cell, slot.name), found[base])
            if not is_generated(slot.name):
                found[cell.soma_path + EDITS] = Placement(cell.soma_path, scale.consistency)
            log = found[base]._replace(stamped=True)
            found[f"{base}#log"] = log
            if any(prop.name == "versioned" for prop in slot.props):
                found[base + VERSION_LOG] = log
                found[base + CHANGES] = found[base]
    for machine in cell.soma_machines.values():
        if machine.shared:
            name = machine.table
            found[name] = Placement(cell.soma_path, scale.consistency)
            if scale.consistency == STRONG:  # on PostgreSQL, or from a restore
                found[name + HISTORY] = found[name]
            if timed_states(cell, machine):
                found[name + SINCE] = found[name]
    if cell.soma_stores or cell.soma_timers:
        name = operator_actions_table(cell.soma_path)
        found[name] = Placement(cell.soma_path, scale.consistency)
    if cell.soma_timers and scale.consistency == STRONG:  # see `runs_table` for other cells
        for suffix in (RUNS, TICKS):
            found[cell.soma_path + suffix] = Placement(cell.soma_path, STRONG)
    if cell.soma_stores:
        name = f"{cell.soma_path}.{OUTBOX}"
        found[name] = Placement(cell.soma_path, scale.consistency)
        if cell.soma_unique_jobs:
            found[f"{cell.soma_path}.{STATUSES}"] = found[name]
    if cell.soma_migrations is not None:
        found[f"{cell.soma_path}.{MIGRATIONS}"] = location = Placement(cell.soma_path, STRONG)
        if any(one.rewrites for one in cell.soma_migrations):
            found[f"{cell.soma_path}.{STAGING}"] = location
        for drop in (*one.drops for one in cell.soma_migrations):
            for table in drop.tables(cell.soma_path):
                found[table] = location._replace(stamped=table.endswith(LOGS))
    if cell.soma_streams:
        found[cell.soma_path + PROGRESS] = Placement(cell.soma_path, scale.consistency)
    return found


def _copies(scale: ScaleSpec) -> int | None:
    """Return `tolerance + 1`, or None for strong memory, which is not sharded."""
    return None if scale.consistency == "strong" else scale.tolerance + 1


def has_durable_data(cell: type[Cell]) -> bool:
    """Return whether a cell has a state machine, jobs, or a slot that is not `ephemeral`."""
    if cell.soma_machines or cell.soma_stores:
        return True
    return any(rules_of(slot.props).persistent for slot in cell.soma_slots.values())


def has_counters(spec: ProgramSpec) -> bool:
    """Return whether a program stores `next_id` counters. Without any state, each id is 1."""
    return any(cell.soma_slots or cell.soma_machines for cell in spec.all_cells)


def counters_of(spec: ProgramSpec) -> list[str]:
    """Return the tables of the cluster-wide `next_id` counters: those of cells with `scale`."""
    if not has_counters(spec):
        return []
    scaled = [cell for cell in spec.all_cells if cell.soma_scale is not None]
    return list(dict.fromkeys(*cell_counters(cell) for cell in scaled))


def ordered_counters_of(spec: ProgramSpec) -> list[str]:
    """Return the counters whose ids follow time in a cluster: those that only strong cells use."""
    if not strong_tables_of(spec):  # then there is no consensus to reserve them
        return []
    weak = (
        cell for cell in spec.all_cells if cell.soma_scale and cell.soma_scale.consistency != STRONG
    )
    available = {*cell_counters(cell) for cell in weak}
    return [name for name in counters_of(spec) if name not in available]


def cell_counters(cell: type[Cell]) -> list[str]:
    """Return the tables of the `next_id` counters that a cell's handlers use."""
    return [f"{path}.#next_id" for path in (cell.soma_path, *cell.soma_counters)]


def _id_floors(spec: ProgramSpec, cell: type[Cell]) -> list[str]:
    paths = filter(spec.storage.stores_ids_of, (cell.soma_path, *cell.soma_counters))
    return [path + ID_FLOOR for path in paths]
