"""Finds the slot of each table of a database, by the project's record or else by its name."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager

from somart.core.errors import SomaError
from somart.core.model.stored_types import parse_type
from somart.core.validation.codecs import Codecs
from somart.data_commands.row_import import Target

from ..frontend.syntax.lexer import HARD_KEYWORDS
from .field_changes import current_field
from .import_mapping import find_target, is_export_name
from .import_options import ImportOptions
from .source_record import RECORD_FILE, SourceRecord
from .sql.catalog import Database, Table, name_counters
from .sql.names import Namespace, ascii_snake_case, snake_case
from .sql.snapshot import open_snapshot, qualified_name

DERIVED_TABLE = re.compile(r"(.+)[._](log|history)")
"""The name of an exported table that has the log or the history of a slot."""


class TableTargets:
    """Matches the tables of one snapshot to the `targets` of a node. Raises SomaError."""

    def __init__(
        self, targets: Sequence[Target], codecs: Codecs, warn: Callable[[str], None]
    ) -> None:
        self._targets, self._codecs, self._warn = targets, codecs, warn
        self._is_recorded = False

    @contextmanager
    def open(self, options: ImportOptions) -> Iterator[Database]:
        """Open the source, with the names of the program's slots and fields in its tables."""
        record = SourceRecord.read(options.record) if options.record and not options.into else None
        if record:
            self._follow_renames(record)
        # A node that is named by its address may run another program than this directory's.
        if record and any(self._slots_named(table.slot) for table in record.tables.values()):
            with open_snapshot(options.source, record.is_read) as database:
                if any(qualified_name(x) in record.tables for x in database.tables.values()):
                    if changes := "; ".join(record.changes(database)):
                        remedy = f"update the program and {options.record}"
                        raise SomaError(f"the source has changed: {changes}: {remedy}")
                    record.apply_names(database)
                    self._is_recorded = True
                    for counter in database.counters:
                        if not self.target_of(counter):
                            self._warn(f"the {counter.name} is left out, because it has no slot")
                    yield database
                    return
            self._warn(f"the source has no table of {RECORD_FILE}, so names select the slots")
        with open_snapshot(options.source) as database:
            self._restore_slots(database.tables.values())
            name_counters(database)
            for table in database.tables.values():
                self._restore_fields(table, options.into)
            yield database

    def _follow_renames(self, record: SourceRecord) -> None:
        """Replace each recorded name that the program has only after `was`."""
        record.sequences = {name: self._current_slot(x) for name, x in record.sequences.items()}
        for table in record.tables.values():
            table.slot = self._current_slot(table.slot)
            target = find_target(self._slots_named(table.slot), table.slot)
            if target and target.type:
                row = parse_type(target.type).row
                for column in table.columns.values():
                    column.field = current_field(self._codecs.types, row, column.field)

    def _current_slot(self, slot: str) -> str:
        renamed = [target.name for target in self._targets if target.stored_name == slot]
        if self._slots_named(slot) or len(renamed) != 1:
            return slot
        return renamed[0].rpartition(".")[2]

    def target_of(self, table: Table) -> Target | None:
        generated = self._slots_named(table.slot)
        if self._is_recorded:  # a similar name may be that of another table's slot
            return find_target(generated, table.slot)
        target = generated[0] if len(generated) == 1 else find_target(self._targets, table.name)
        if target is None and (derived := DERIVED_TABLE.fullmatch(table.name)):
            return next((x for x in self._targets if is_export_name(derived[1], x)), None)
        return target

    def _slots_named(self, slot: str) -> list[Target]:
        return [target for target in self._targets if f".{target.name}".endswith(f".{slot}")]

    def _restore_slots(self, tables: Collection[Table]) -> None:
        """Use the names of Soma 0.4, such as `table_2`, if the program has those."""
        respelled = [table for table in tables if _is_respelled(table.name)]
        if not respelled or any(self._slots_named(table.slot) for table in respelled):
            return
        slots = [target.name.rpartition(".")[2] for target in self._targets]
        reserved = Namespace({*HARD_KEYWORDS, "invariant", "row"})
        names = _released_names([table.name for table in tables], "table", reserved, slots)
        for table in tables:
            table.slot = names[table.name]

    def _restore_fields(self, table: Table, into: str) -> None:
        """Use the names of Soma 0.4, such as `column_2`, if the slot's rows have those."""
        if not (respelled := [x for name, x in table.columns.items() if _is_respelled(name)]):
            return
        target = find_target(self._targets, into) if into else self.target_of(table)
        if target is None or not target.type:
            return
        fields = getattr(self._codecs.of(parse_type(target.type).row.text).base, "fields", ())
        if not any(column.field in fields for column in respelled):
            names = _released_names(table.columns, "column", Namespace(), fields)
            for name, column in table.columns.items():
                column.field = names[name] if names[name] in fields else column.field


def _is_respelled(name: str) -> bool:
    return snake_case(name, "_") != ascii_snake_case(name, "_")


def _released_names(
    names: Collection[str], kind: str, namespace: Namespace, declared: Collection[str]
) -> dict[str, str]:
    """Return the identifiers that Soma 0.4 gave to tables or columns.

    Raises SomaError if the program has `declared` other numbers, which may then have shifted.
    """
    stems = {name: ascii_snake_case(name, kind) for name in names}
    ordered = sorted(names, key=lambda name: stems[name] != name)
    assigned = {name: namespace.add(stems[name]) for name in ordered}
    for stem in {stems[name] for name in names if _is_respelled(name)}:
        alike = {assigned[name]: name for name in names if stems[name] == stem}
        numbered = {x for x in declared if x in alike or re.fullmatch(rf"{stem}(_\d+)?", x)}
        numbered -= {*assigned.values()} - {*alike}
        if numbered and numbered != {*alike}:
            raise SomaError(
                f"cannot tell which {kind} of {', '.join(alike.values())} each of"
                f" {', '.join(sorted(numbered))} was made from: create another project with"
                f" `soma new --from`, copy its {RECORD_FILE}, and enter these names there"
            )
    return assigned
