"""Finds the slot of each table of a database, by the project's record or else by its name."""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager

from somart.core.errors import SomaError
from somart.core.model.stored_types import parse_type
from somart.core.validation.codecs import Codecs
from somart.data_commands.row_import import Target

from .field_changes import current_field
from .import_mapping import find_target, is_export_name
from .import_options import ImportOptions
from .source_record import RECORD_FILE, SourceRecord
from .sql.catalog import Database, Table, name_counters
from .sql.names import ascii_snake_case, snake_case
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
            name_counters(database)
            self._check_names(database.tables.values(), options)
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

    def _check_names(self, tables: Collection[Table], options: ImportOptions) -> None:
        if not options.into:
            slots = [target.name.rpartition(".")[2] for target in self._targets]
            _reject_dropped_letters("table", {table.name: table.slot for table in tables}, slots)
        given = {column: field for field, _, column in (x.partition("=") for x in options.fields)}
        for table in tables:
            into = options.into
            target = find_target(self._targets, into) if into else self.target_of(table)
            if target and target.type:
                row = self._codecs.of(parse_type(target.type).row.text).base
                wanted = {name: given.get(name, x.field) for name, x in table.columns.items()}
                _reject_dropped_letters("column", wanted, getattr(row, "fields", ()))


def _reject_dropped_letters(
    kind: str, wanted: Mapping[str, str], declared: Collection[str]
) -> None:
    """Raise SomaError if a program says `column_2` where the column `Город` wants `gorod`.

    `soma new --from` of Soma 0.4 wrote such names. The import would leave their data out.
    """
    for name, identifier in wanted.items():
        stem = ascii_snake_case(name, kind)
        if identifier in declared or stem == snake_case(name, kind):
            continue
        numbered = {x for x in declared if re.fullmatch(rf"{stem}_?\d*", x)}
        if candidates := sorted(numbered - {*wanted.values()}):
            raise SomaError(
                f"the {kind} '{name}' is imported into '{identifier}', but the program has"
                f" {', '.join(candidates)}: rename the one that holds it to `{identifier}`, and"
                f" annotate it with `[was {candidates[0] if len(candidates) == 1 else 'NAME'}]`"
            )
