"""Translates between a schema and the entries of its file (design/schemas.md). No I/O.

Each slot and job has its own copy of the types that it uses. If one branch adds a slot and another
converts the type of its rows, the merged file thus still says in which form that slot was stored.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import count

from msgspec import Struct

from somart.core.model.stored_types import (
    EDITION,
    NO_OPTIONS,
    StoredField,
    StoredRecord,
    StoredSum,
    StoredTypes,
    TypeName,
    WireOptions,
    parse_type,
    without_constraints,
)
from somart.core.model.workflow_spec import generated_name, is_generated
from somart.core.schema.model import JOBS, MACHINE, SLOT, Schema, Signature, StoredWorkflow, Table
from somart.core.values.scalars import FORMATS

from .missing_migrations import History
from .removals import is_workflow, machine_name


class _Entry(Struct, omit_defaults=True, frozen=True):
    """A part of the file, which leaves out the members that have their defaults."""


class _Field(_Entry, frozen=True):
    type: str
    was: str = ""
    default: tuple[str, str] | None = None
    wire: str | None = None


class _Variant(_Entry, frozen=True):
    was: str = ""
    wire: str | None = None
    fields: dict[str, str | _Field] = {}


class _Type(_Entry, frozen=True):
    was: str = ""
    is_patch: bool = False
    is_file: bool = False
    is_numeric: bool = False
    tag: str = ""
    fields: dict[str, str | _Field] = {}
    variants: dict[str, _Variant] = {}


class _Slot(_Entry, frozen=True):
    type: str
    name: str = ""
    is_encrypted: bool = False
    ttl_ms: int | None = None
    migration: int = 0
    types: dict[str, _Type] = {}


class _Machine(_Entry, frozen=True):
    initial: str
    name: str = ""
    migration: int = 0
    states: dict[str, str] = {}


class _Job(_Entry, frozen=True):
    calls: list[tuple[str, int]]
    """The cells that enqueue it, each with a number of arguments."""
    name: str = ""
    optional: tuple[str, ...] = ()
    migration: int = 0
    parameters: dict[str, str] = {}
    types: dict[str, _Type] = {}


class CellEntry(_Entry, frozen=True):
    """What a cell stores, by stored names. Those of another cell begin with its path.

    `migrations` is the number of its last migration, and an entry's `migration` that of the last
    one which has changed its rows. An entry has a `name` if the source calls it otherwise.
    """

    migrations: int
    slots: dict[str, _Slot] = {}
    dropped: dict[str, int] = {}
    machines: dict[str, _Machine] = {}
    workflows: dict[str, _Machine] = {}
    jobs: dict[str, _Job] = {}

    def migrated(self, path: str) -> list[tuple[str, int]]:
        """Return the stored name of each table and job that a migration has changed, with that."""
        pairs = [(_stored(path, key), slot.migration) for key, slot in self.slots.items()]
        pairs += ((_stored(path, key), job.migration) for key, job in self.jobs.items())
        pairs += ((_stored(path, key), number) for key, number in self.dropped.items())
        for key, machine in (self.machines | self.workflows).items():
            pairs.append((_machine_table(path, key), machine.migration))
        return [(name, number) for name, number in pairs if number]


def _key(path: str, stored: str) -> str:
    home, _, name = stored.rpartition(".")
    return name if home == path else stored


def _stored(path: str, key: str) -> str:
    return key if "." in key else f"{path}.{key}"


def _machine_table(path: str, key: str) -> str:
    home, _, name = _stored(path, key).rpartition(".")
    return f"{home}.#machine.{name}"


def _unless(name: str, usual: str) -> str:
    return "" if name == usual.rpartition(".")[2] else name


# --- from a schema --------------------------------------------------------------------------------


def entries_of(schema: Schema, history: History) -> dict[str, CellEntry]:
    """Return the entries of the cells that store anything, in the order of the source."""
    paths = dict.fromkeys([*schema.cells, *history.numbers])
    cells = {path: _cell_entry(schema, history, path) for path in paths}
    return {path: cell for path, cell in cells.items() if cell != CellEntry(0)}


def _cell_entry(schema: Schema, history: History, path: str) -> CellEntry:
    own = sorted(
        (number, names) for (cell, number), names in history.subjects.items() if cell == path
    )
    last = {name: number for number, names in own for name in names}
    cell = CellEntry(history.numbers.get(path, 0))
    for name, table in schema.tables.items():
        if table.cell != path or not table.kept or is_generated(table.name):
            continue
        renamed, number = _unless(table.name, name), last.get(name, 0)
        if table.kind == SLOT:
            declared = table.constrained or table.type
            types = _type_entries(schema.types, [declared])
            slot = _Slot(declared, renamed, table.encrypted, table.ttl, number, types)
            cell.slots[_key(path, name)] = slot
        elif table.kind == MACHINE:
            machine = _Machine(next(iter(table.states)), renamed, number, dict(table.states))
            machines = cell.workflows if is_workflow(schema, table) else cell.machines
            machines[_key(path, machine_name(name))] = machine
    cell.dropped.update({_key(path, name): last[name] for name in last if name in history.dropped})
    outboxes = [table for table in schema.tables.values() if table.kind == JOBS and table.kept]
    for name, handler in schema.handlers.items():
        if handler.cell != path or is_generated(name):
            continue
        calls = sorted((x.cell, size) for x in outboxes for job, size in x.calls if job == name)
        if calls:
            kinds = handler.constrained or handler.types or ("Any",) * len(handler.params)
            cell.jobs[_key(path, name)] = _Job(
                calls,
                _unless(handler.name, name),
                handler.optional,
                last.get(name, 0),
                dict(zip(handler.params, kinds, strict=True)),
                _type_entries(schema.types, kinds),
            )
    return cell


def _type_entries(types: StoredTypes, declared: Iterable[str]) -> dict[str, _Type]:
    names = {inner.name for text in declared for inner in types.reachable(parse_type(text))}
    return {name: _type_entry(types, name) for name in sorted(names) if types.parts(name)}


def _type_entry(types: StoredTypes, name: str) -> _Type:
    options = types.options(name)
    if record := types.records.get(name):
        fields = _field_entries(record, options)
        return _Type(_unless(record.stored, name), record.partial, options.is_file, fields=fields)
    variants = {
        part.name: _Variant(
            _unless(part.stored, part.name),
            part.wire,
            _field_entries(part, types.options(f"{name}.{part.name}")),
        )
        for part in types.parts(name)
    }
    was = _unless(types.sums[name].stored, name)
    return _Type(was, is_numeric=options.is_numeric, tag=options.tag, variants=variants)


def _field_entries(record: StoredRecord, options: WireOptions) -> dict[str, str | _Field]:
    entries: dict[str, str | _Field] = {}
    for field in record.fields:
        declared, was = field.constrained or field.type, _unless(field.stored, field.name)
        entry = _Field(declared, was, field.default, options.names.get(field.name))
        entries[field.name] = declared if entry == _Field(declared) else entry
    return entries


# --- to a schema ----------------------------------------------------------------------------------


def schema_from(cells: Mapping[str, CellEntry]) -> Schema:
    """Return the schema that some entries describe. Its workflows have no steps."""
    types, tables, handlers = _TypeCollector(), dict[str, Table](), dict[str, Signature]()
    for path, cell in cells.items():
        owner = path, path.rpartition(".")[2]
        for key, slot in cell.slots.items():
            (declared,) = types.add(slot.types, [slot.type])
            plain = without_constraints(declared)
            tables[_stored(path, key)] = replace(
                Table(SLOT, *owner, slot.name or key.rpartition(".")[2], plain),
                constrained="" if plain == declared else declared,
                encrypted=slot.is_encrypted,
                ttl=slot.ttl_ms,
            )
        for key, machine in (cell.machines | cell.workflows).items():
            home, _, stored = _stored(path, key).rpartition(".")
            name, initial = machine.name or stored, machine.initial
            states = {initial: machine.states[initial], **machine.states}
            tables[_machine_table(path, key)] = Table(MACHINE, *owner, name, states=states)
            if key in cell.workflows:
                flow = StoredWorkflow(name, (), (), ())
                runs = Table(SLOT, *owner, generated_name(name, "runs"), workflow=flow)
                tables[f"{home}.{generated_name(stored, 'runs')}"] = runs
        for key, job in cell.jobs.items():
            kinds = types.add(job.types, job.parameters.values())
            handlers[_stored(path, key)] = Signature(
                path,
                job.name or key.rpartition(".")[2],
                tuple(job.parameters),
                tuple(map(without_constraints, kinds)),
                job.optional,
                constrained=kinds,
            )
            for caller, size in job.calls:
                outbox = tables.get(f"{caller}.#outbox", Table(JOBS, caller, caller))
                calls = (*outbox.calls, (_stored(path, key), size))
                tables[f"{caller}.#outbox"] = replace(outbox, calls=calls)
    numbers = {path: cell.migrations for path, cell in cells.items() if cell.migrations}
    return Schema(tables, types.types, handlers, (*cells,), EDITION, migrations=numbers, rules=())


class _TypeCollector:
    """Joins the types of all entries. A copy that differs from the others gets another name."""

    def __init__(self) -> None:
        self._entries: dict[str, _Type] = {}
        self._records: dict[str, StoredRecord] = {}
        self._sums: dict[str, StoredSum] = {}
        self._wire: dict[str, WireOptions] = {}
        self._copies = count(1)

    @property
    def types(self) -> StoredTypes:
        return StoredTypes(self._records, self._sums, True, (*FORMATS,), True, wire=self._wire)

    def add(self, entries: Mapping[str, _Type], declared: Iterable[str]) -> tuple[str, ...]:
        """Add the types of one slot or job, and return those that it has `declared`."""
        alone = _TypeCollector()
        alone._declare(entries, {})
        differing = {name for name, x in entries.items() if self._entries.get(name, x) != x}
        suffix = f"__Copy_{next(self._copies)}"  # which `as_written` removes
        names = {
            name: name + suffix
            for name in entries
            if any(inner.name in differing for inner in alone.types.reachable(TypeName(name)))
        }
        self._declare(entries, names)
        return tuple(_renamed(parse_type(text), names).text for text in declared)

    def _declare(self, entries: Mapping[str, _Type], names: Mapping[str, str]) -> None:
        for written, entry in entries.items():
            name, stored = names.get(written, written), entry.was or written
            self._entries[name] = entry
            options = WireOptions(is_file=entry.is_file, tag=entry.tag, is_numeric=entry.is_numeric)
            fields = self._fields(name, entry.fields, options, names)
            variants = []
            for label, variant in entry.variants.items():
                payload = self._fields(f"{name}.{label}", variant.fields, NO_OPTIONS, names)
                variants.append(
                    StoredRecord(label, variant.was or label, payload, wire=variant.wire)
                )
            if variants:
                self._sums[name] = StoredSum(stored, tuple(variants))
            else:
                self._records[name] = StoredRecord(name, stored, fields, entry.is_patch)

    def _fields(
        self,
        owner: str,
        entries: Mapping[str, str | _Field],
        options: WireOptions,
        names: Mapping[str, str],
    ) -> tuple[StoredField, ...]:
        """Return the fields of a record or variant, and note its wire options."""
        fields, wire_names = [], {}
        for name, written in entries.items():
            entry = _Field(written) if isinstance(written, str) else written
            declared = _renamed(parse_type(entry.type), names)
            constrained = "" if declared.text == str(declared) else declared.text
            fields.append(
                StoredField(name, entry.was or name, str(declared), entry.default, constrained)
            )
            if entry.wire is not None:
                wire_names[name] = entry.wire
        self._wire[owner] = replace(options, names=wire_names)
        return tuple(fields)


def _renamed(declared: TypeName, names: Mapping[str, str]) -> TypeName:
    args = tuple(_renamed(inner, names) for inner in declared.args)
    return declared._replace(name=names.get(declared.name, declared.name), args=args)
