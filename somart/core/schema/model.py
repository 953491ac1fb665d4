"""A program's schema: what it stores, under which names, and in which shape. No I/O."""

import json
from collections.abc import Collection, Iterator, Mapping
from dataclasses import field, fields, replace
from hashlib import sha256
from typing import NamedTuple

lazy import msgspec

from ..backends.placement import outboxes_beside
from ..base import limits
from ..base.lazy_dataclass import Frozen
from ..errors import SomaError
from ..executor.schema_tables import DIGEST as DIGEST
from ..executor.schema_tables import JOBS as JOBS
from ..executor.schema_tables import KEY as KEY
from ..executor.schema_tables import MACHINE as MACHINE
from ..executor.schema_tables import SLOT as SLOT
from ..model.migration_spec import ConversionSpec
from ..model.slot_properties import lifetime_of, rules_of
from ..model.stored_types import EDITION, IN_VALUES, StoredTypes, without_constraints
from ..model.workflow_spec import WorkflowSpec, in_steps, is_generated, step_at
from ..txn.machines.entity_state_machine import timed_states, timeouts_of
from .access import Access, access_of
lazy from ..txn.cell import Cell
lazy from ..txn.program import ProgramSpec

_OMITTED = {"constrained", "partial", "wire", "formats", "strict", "unchecked_sums"}
_OMITTED |= {"ttl", "expires_existing", "constraints", "rules", "declarations", "workflow"}
_OMITTED |= {"conditions", "has_secrets", "access", "is_streamed", "is_form", "not_secret"}
_OMITTED |= {"accepts_edit", "equivalents"}
"""Members that are written only if they are set, which a program's stored digest relies on."""
_NOT_STORED = {
    "converted_records",
    "rekeyed_runs",
    "labels",
    "helps",
    "groups",
    "multiline",
    "currencies",
    "currency_fields",
    "catalogues",
}
"""Members that matter only in the schema of the program that reads the data."""


class Signature(Frozen):
    """A handler as a job needs it. `optional` are the parameters that may be omitted."""

    cell: str
    name: str
    params: tuple[str, ...] = ()
    types: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()
    outside: bool = False
    constrained: tuple[str, ...] = ()
    """The `types` with their constraints, if they have any."""


class StoredStep(Frozen):
    """The members of a `StepSpec` that decide where its runs can continue."""

    name: str
    position: str
    before: tuple[str, ...]
    undos: tuple[str, ...]
    variables: Mapping[str, str]
    inputs: tuple[str, ...]
    callee: str
    in_undo: bool
    branch: str
    arguments: str = ""
    behind: tuple[str, ...] = ()
    ahead: tuple[str, ...] = ()
    trailing: tuple[str, ...] = ()
    undo_contents: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    undo_code: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    carried: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    origins: Mapping[str, str] = field(default_factory=dict)
    shapes: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    keeps_parts: bool = False
    result: str = ""
    conditions: tuple[str, ...] = ()

    @property
    def is_described(self) -> bool:
        """Whether it has the members from `arguments` on, which run format 1 lacks."""
        return bool(self.arguments)

    @property
    def stored(self) -> str:
        return step_at(self.position)

    @property
    def is_call(self) -> bool:
        return bool(self.callee)


class StoredWorkflow(Frozen):
    """The steps of a workflow. A migration takes care of the runs at the `moved` ones."""

    name: str
    steps: tuple[StoredStep, ...]
    ends: tuple[str, ...]
    skippable: tuple[str, ...]
    moved: tuple[str, ...] = ()
    conditions: str = ""  # so that a change of them is a deploy, after which waits are evaluated
    accepts_edit: bool = False
    equivalents: tuple[tuple[str, str], ...] = ()

    @staticmethod
    def of(flow: WorkflowSpec) -> StoredWorkflow:
        names = [member.name for member in fields(StoredStep)]
        steps = (StoredStep(*(getattr(step, name) for name in names)) for step in flow.steps)
        return StoredWorkflow(
            flow.name,
            tuple(steps),
            flow.ends,
            flow.skippable,
            conditions=flow.conditions,
            accepts_edit=flow.accepts_edit,
            equivalents=flow.equivalents,
        )


class Table(Frozen):
    """A slot, a state machine or the jobs of a cell.

    * `cell`: the stored path of its cell, and `cell_name` that cell's current name.
    * `kept`: whether its rows outlive the process.
    * `states`: a machine's current state names by their stored ones, the initial state first.
    * `counters`: the cells whose `next_id` gives its keys, each with a handler that draws them.
      If `ids` is "values", they are those of the ids in its values.
    * `calls`: the jobs that may wait, as the stored name of a handler and an argument count.
    * `constrained`: a slot's `type` with its constraints, if it has any.
    * `ttl`: a slot's lifetime in milliseconds. If it `expires_existing`, stored rows get it too.
    * `constraints`: the title and digest of each checked rule, invariant and `unique` on it.
    * `workflow`: the workflow whose runs a slot holds.
    * `has_secrets`: the compiler protects its runs or jobs, because they may hold a secret.
    """

    kind: str
    cell: str
    cell_name: str
    name: str = ""
    type: str = ""
    kept: bool = True
    states: Mapping[str, str] = field(default_factory=dict)
    counters: Mapping[str, str] = field(default_factory=dict)
    calls: tuple[tuple[str, int], ...] = ()
    ids: str = "keys"
    encrypted: bool = False
    constrained: str = ""
    ttl: int | None = None
    expires_existing: bool = False
    constraints: tuple[tuple[str, str], ...] = ()
    workflow: StoredWorkflow | None = None
    has_secrets: bool = False

    @property
    def spellings(self) -> tuple[str, str]:
        """The names by which a command refers to it: `slot` and `Cell.slot`."""
        return self.name, f"{self.cell_name}.{self.name}"

    def gained(self, old: Table) -> list[str]:
        """Return the titles of the constraints that an earlier version lacks."""
        known = {digest for _, digest in old.constraints}
        return [title for title, digest in self.constraints if digest not in known]

    def __str__(self) -> str:
        what = "the jobs" if self.kind == JOBS else f"{self.kind} '{self.name}'"
        if is_generated(self.name):
            what = in_steps(what)
            if self.workflow is None:
                what = f"the fan-out of {what}"
        return f"{what} of '{self.cell_name}'"


class Scale(Frozen):
    """The `scale` section of a cell. `shards` are the stored names of its sharded slots."""

    consistency: str
    shards: tuple[str, ...]
    replicas: int
    tolerance: int


class Declaration(Frozen):
    """What decides how a table can be deployed, but not whether its rows fit.

    `transitions` have the stored names of their states, and so have the `Blocks` in `timeouts`.
    Soma 0.8 and older have stored `is_persistent` only for a slot that said `persistent`.
    """

    properties: tuple[str, ...] = ()
    indexes: tuple[str, ...] = ()
    transitions: tuple[tuple[str, str], ...] = ()
    is_persistent: bool = False
    timeouts: Mapping[str, Mapping[str, str]] = field(default_factory=dict)


class SlotMigration(NamedTuple):
    """A slot of a cell, and the `number` of the last migration that converts it in some way."""

    cell: str
    slot: str
    number: int

    def is_after(self, old: Schema) -> bool:
        return self.number > old.migrations.get(self.cell, 0)


class Schema(Frozen):
    """The tables and handlers of a program by their stored names, and the types that they use.

    `handlers` is empty in a program without jobs. `migrations` has the number of the last
    migration of each cell that has any, and `steps` the steps of each of its migrations.
    `rules` are the keys of its validations. None means version 0.2.0, which recorded no `ttl`.
    Versions before 0.4.0 recorded no `declarations`, and those before 0.5.0 no `access`.

    Runs read their copies of the `converted_records` through the migrations of a slot. The tables
    of `rekeyed_runs` follow a slot whose keys are converted.
    """

    tables: Mapping[str, Table] = field(default_factory=dict)
    types: StoredTypes = field(default_factory=StoredTypes)
    handlers: Mapping[str, Signature] = field(default_factory=dict)
    cells: tuple[str, ...] = ()
    edition: str | None = None
    scales: Mapping[str, Scale] = field(default_factory=dict)
    migrations: Mapping[str, int] = field(default_factory=dict)
    steps: Mapping[str, Mapping[int, tuple[str, ...]]] = field(default_factory=dict)
    rules: tuple[str, ...] | None = None
    declarations: Mapping[str, Declaration] | None = None
    access: Access | None = None
    converted_records: Mapping[str, SlotMigration] = field(default_factory=dict, compare=False)
    rekeyed_runs: Mapping[str, SlotMigration] = field(default_factory=dict, compare=False)

    @property
    def is_of_older_edition(self) -> bool:
        """Whether its program predates the one meaning of the language."""
        return self.edition != EDITION

    @property
    def was_enforced(self) -> bool:
        """Whether its program checked the rows that it wrote, and obeyed schemas and fences.

        A program without an edition did neither.
        """
        return self.edition is not None

    def converts(self, name: str) -> bool:
        """Return whether a migration of a slot's cell converts its rows."""
        own = self.steps.get(self.tables[name].cell, {}).values()
        return any(step.startswith(f"convert {name} ") for steps in own for step in steps)

    def migrated(
        self, after: Mapping[str, int], until: Mapping[str, int] | None = None
    ) -> set[str]:
        """Return the tables that each cell's migrations in a range of numbers convert or drop."""
        found = set()
        for path, own in self.steps.items():
            last = (self.migrations if until is None else until).get(path, 0)
            steps = (*own[at] for at in own if after.get(path, 0) < at <= last)
            for verb, source, *rest in map(str.split, steps):
                if not rest or rest[-1] == source:
                    found.add(f"{path}.{source}" if verb == "drop" else source)
        return found

    def converted_since(self, old: Schema) -> dict[str, int]:
        """Return the last migration of each of the `converted_records`, if `old` lacks that."""
        return {name: x.number for name, x in self.converted_records.items() if x.is_after(old)}

    def stored_fields(self) -> set[str]:
        """Return the stored names of all fields, as `Record.field`."""
        records = self.types.records.values()
        return {f"{one.stored}.{field.stored}" for one in records for field in one.fields}


def schema_of(spec: ProgramSpec) -> Schema:
    """Return the schema of a compiled program."""
    cells = [cell for cell in spec.all_cells if cell.soma_kind not in ("test", "type")]
    tables = dict(*_tables(spec, cell) for cell in cells)
    for name, constraint in dict.fromkeys(*_constraints(spec, cell) for cell in cells):
        if name in tables:
            tables[name] = replace(
                tables[name], constraints=(*tables[name].constraints, constraint)
            )
    has_jobs = any(cell.soma_stores for cell in cells)
    handlers = dict(*_signatures(cell) for cell in cells if has_jobs)
    paths = tuple(cell.soma_path for cell in cells)
    steps = {cell.soma_path: _steps(spec, cell) for cell in cells if cell.soma_migrations}
    last, scales = {path: max(own) for path, own in steps.items()}, dict(_scales(cells))
    return Schema(
        tables,
        spec.types,
        handlers,
        paths,
        EDITION,
        scales,
        last,
        steps,
        (),
        dict(*_declarations(cell) for cell in cells),
        access_of(spec, cells),
        dict(_converted_records(spec, cells)),
        dict(*_rekeyed_runs(cell) for cell in cells),
    )


def _converted_records(
    spec: ProgramSpec, cells: list[type[Cell]]
) -> Iterator[tuple[str, SlotMigration]]:
    """A copy does not say where it is from, so only one converted slot may have its type."""
    sources: dict[str, dict[str, SlotMigration]] = {}
    for cell in cells:
        for migration in cell.soma_migrations or ():
            for step in migration.conversions:
                slot = cell.soma_slots.get(step.source)
                if slot and step.source == step.target and not step.keyed:
                    source = SlotMigration(cell.soma_path, slot.name, migration.number)
                    sources.setdefault(slot.declared.row.name, {})[slot.table] = source
    for record, slots in sources.items():
        if record in spec.types.records and len(slots) == 1:
            yield record, next(iter(slots.values()))


def _rekeyed_runs(cell: type[Cell]) -> Iterator[tuple[str, SlotMigration]]:
    for flow in cell.soma_workflows:
        slot = cell.soma_machines[flow.name].followed_slot
        for migration in cell.soma_migrations or ():
            if slot in migration.rekeyed:
                source = SlotMigration(cell.soma_path, slot, migration.number)
                yield cell.soma_table(flow.runs), source


def _declarations(cell: type[Cell]) -> Iterator[tuple[str, Declaration]]:
    for slot in cell.soma_slots.values():
        properties = [
            f"{prop.name}({', '.join(map(str, prop.args))})" if prop.args else prop.name
            for prop in slot.props
        ]
        is_persistent = rules_of(slot.props).persistent
        if is_persistent and "persistent" not in properties:  # the word makes no new version
            properties.append("persistent")
        indexes = sorted(map(str, slot.indexes))
        yield slot.table, Declaration((*sorted(properties),), (*indexes,), (), is_persistent)
    for machine in cell.soma_machines.values():
        edges = () if cell.soma_steps(machine.name) else machine.arrows
        ends = ((machine.stored(edge.source), machine.stored(edge.target)) for edge in edges)
        timeouts = {
            machine.stored(state): {
                key: info.digest for key, info in timeouts_of(cell, machine, state).items()
            }
            for state in sorted(timed_states(cell, machine))
        }
        yield machine.table, Declaration(transitions=(*dict.fromkeys(ends),), timeouts=timeouts)


def _constraints(spec: ProgramSpec, cell: type[Cell]) -> Iterator[tuple[str, tuple[str, str]]]:
    for rule in (one for one in cell.soma_rules if one.checked):
        read = (one.table for part in rule.parts for one in part.reads)
        yield from ((name, (rule.title, rule.digest)) for name in rule.slots or read)
    for slot in cell.soma_slots.values():
        former, row = spec.storage.former_names, slot.declared.row.name
        for names in slot.unique:
            stored = sorted(former.get(f"{row}.{name}", name) for name in names)
            yield slot.table, (f"unique({', '.join(names)})", " ".join(stored))


def _steps(spec: ProgramSpec, cell: type[Cell]) -> dict[int, tuple[str, ...]]:
    found = {}
    for one in cell.soma_migrations or ():
        tables = (*converted_tables(spec, cell, step) for step in one.rewrites)
        found[one.number] = (*one.steps(cell.soma_table), *(f"rewrite {name}" for name in tables))
    return found


def converted_tables(spec: ProgramSpec, cell: type[Cell], step: ConversionSpec) -> list[str]:
    """Return the stored names of the slot, state machine or outboxes that a step reads."""
    if step.kind == "state":
        return [cell.soma_machines[step.source].table]
    return outboxes_beside(spec, cell) if step.kind == "jobs" else [cell.soma_table(step.source)]


def _scales(cells: list[type[Cell]]) -> Iterator[tuple[str, Scale]]:
    for cell in cells:
        if (scale := cell.soma_scale) is not None:
            stored = {name: slot.table.rpartition(".")[2] for name, slot in cell.soma_slots.items()}
            shards = tuple(sorted(stored.get(name, name) for name in scale.shards))
            yield cell.soma_path, Scale(scale.consistency, shards, scale.replicas, scale.tolerance)


def _tables(spec: ProgramSpec, cell: type[Cell]) -> Iterator[tuple[str, Table]]:
    path, sources = cell.soma_path, spec.storage.id_sources
    owner = path, cell.soma_name
    for slot in cell.soma_slots.values():
        rules = rules_of(slot.props)
        table = Table(SLOT, *owner, slot.name, slot.type_text, rules.persistent)
        ttl, is_confirmed = lifetime_of(slot.props)
        table = replace(table, constrained=slot.constrained, ttl=ttl, expires_existing=is_confirmed)
        for flow in (flow for flow in cell.soma_workflows if flow.runs == slot.name):
            table = replace(table, workflow=StoredWorkflow.of(flow), has_secrets=bool(flow.secret))
        ids = "values" if slot.table + IN_VALUES in sources else "keys"
        counters = sources.get(slot.table) or sources.get(slot.table + IN_VALUES, {})
        yield slot.table, replace(table, counters=counters, ids=ids, encrypted=rules.encrypted)
    for machine in cell.soma_machines.values():
        steps = cell.soma_steps(machine.name)
        states = {machine.stored(state): state for state in machine.states if state not in steps}
        counters = sources.get(machine.table, {})
        yield machine.table, Table(MACHINE, *owner, machine.name, states=states, counters=counters)
    if cell.soma_stores:
        calls = tuple((name, count) for by, name, count in spec.storage.enqueued if by == path)
        jobs = Table(JOBS, *owner, calls=calls)
        yield f"{path}.#outbox", replace(jobs, has_secrets=bool(cell.soma_secret_jobs))


def _signatures(cell: type[Cell]) -> Iterator[tuple[str, Signature]]:
    for info in cell.soma_handlers.values():
        optional = tuple(filter(info.is_optional, info.params))
        plain = tuple(map(without_constraints, info.types))
        found = Signature(cell.soma_path, info.name, info.params, plain, optional, info.outside)
        if plain != info.types:
            found = replace(found, constrained=info.types)
        yield info.was or f"{cell.soma_path}.{info.name}", found


def to_json(value: object) -> str:
    """Return a schema, or a dataclass that contains schemas, as JSON."""
    return json.dumps(value, default=_members, separators=(",", ":"))


def _members(value: object) -> dict[str, object]:
    return {
        name: member
        for name, member in vars(value).items()
        if name not in _NOT_STORED
        if name not in _OMITTED or member != getattr(type(value), name)
    }


def digest_of(schema: Schema) -> str:
    """Return a short digest of a schema."""
    stored = replace(schema, rules=None, declarations=None, access=None)
    return sha256(to_json(stored).encode()).hexdigest()[:16]


class SchemaRecord(Frozen):
    """What is known about the shape of the stored data.

    * `schemas`: that of the last program, then earlier ones with only those tables that may still
      hold rows which the last program does not fit, or runs at positions of their own.
    * `accepted`: the digests of the programs that have started, the last one last.
    * `warnings`: those of the last start.
    """

    schemas: tuple[Schema, ...] = ()
    accepted: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    def followed_by(
        self, schema: Schema, digest: str, unsettled: list[Collection[str]], warnings: list[str]
    ) -> SchemaRecord:
        """Return the record after a start. `unsettled` has the tables to keep of each schema."""
        earlier = [
            replace(
                old,
                tables={name: old.tables[name] for name in sorted(names)},
                steps={},
                declarations=None,
            )
            for old, names in zip(self.schemas, unsettled, strict=True)
            if names
        ]
        accepted = (*(other for other in self.accepted if other != digest), digest)
        current = _inheriting(schema, self.schemas[0]) if self.schemas else schema
        distinct = [old for at, old in enumerate(earlier) if old not in earlier[:at]]
        surplus = distinct[: -limits.SCHEMA_HISTORY]
        # No version could continue a run whose position is forgotten.
        with_runs = (old for old in surplus if any(x.workflow for x in old.tables.values()))
        schemas = (current, *with_runs, *distinct[-limits.SCHEMA_HISTORY :])
        return SchemaRecord(schemas, accepted[-limits.SCHEMA_HISTORY :], tuple(warnings))


def _inheriting(new: Schema, old: Schema) -> Schema:
    """Return a schema that remembers the ids and jobs which its program no longer produces."""
    tables = dict(new.tables)
    for name in tables.keys() & old.tables.keys():
        now, before = tables[name], old.tables[name]
        calls = [call for call in before.calls if call[0] in new.handlers]
        waiting = (call for call in calls if call[1] <= len(new.handlers[call[0]].params))
        if not now.counters:
            now = replace(now, counters=before.counters, ids=before.ids)
        elif now.ids == before.ids and now.counters.keys() < before.counters.keys():
            # A rollback to the version that drew from the others too reuses no id.
            now = replace(now, counters={**before.counters, **now.counters})
        tables[name] = replace(now, calls=tuple(sorted({*now.calls, *waiting})))
    return replace(new, tables=tables)


def decode_record(stored: str) -> SchemaRecord:
    """Decode a record, ignoring what a later version has added. Raises SomaError."""
    try:
        return msgspec.json.decode(stored, type=SchemaRecord)
    except msgspec.DecodeError as error:
        raise SomaError(f"the stored schema cannot be read: {error}") from None
