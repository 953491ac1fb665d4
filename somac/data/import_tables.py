"""Decides into which slot `soma import` loads each table of an SQL database.

`soma new --from` writes the slot of each table and the field of each column into the project's
`source-tables.toml`, a `SourceRecord`. With that file, the import follows its mapping:

    [tables."public.Orders"]
    slot = "purchases"

Without it, a table goes to the slot with a similar name. A `Target` is a slot or a state machine
of the node that receives the rows.
"""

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

LOG_OR_HISTORY_TABLE = re.compile(r"(.+)[._](log|history)")
"""Matches the table in which `soma export` writes a slot's log or history, such as `orders_log`."""


class TableMatcher:
    """Matches the tables of a source database to the `targets` of a node. Raises SomaError."""

    def __init__(
        self, targets: Sequence[Target], codecs: Codecs, warn: Callable[[str], None]
    ) -> None:
        self._targets = targets
        self._codecs = codecs
        self._warn = warn
        self._uses_mapping_file = False

    @contextmanager
    def open(self, options: ImportOptions) -> Iterator[Database]:
        """Open a snapshot of the source, whose tables and columns name their slots and fields."""
        mapping = SourceRecord.read(options.record) if options.record and not options.into else None
        if mapping:
            self._follow_renames(mapping)
        # A node that is named by its address may run another program than this directory's.
        if mapping and any(self._slots_named(table.slot) for table in mapping.tables.values()):
            with open_snapshot(options.source, mapping.is_read) as database:
                if any(qualified_name(x) in mapping.tables for x in database.tables.values()):
                    self._apply_mapping(mapping, database, options)
                    yield database
                    return
            self._warn(f"the source has no table of {RECORD_FILE}, so names select the slots")
        with open_snapshot(options.source) as database:
            name_counters(database)
            self._check_non_ascii_names(database.tables.values(), options)
            yield database

    def _apply_mapping(
        self, mapping: SourceRecord, database: Database, options: ImportOptions
    ) -> None:
        """Assign the slots and fields of the file, unless the database's schema has changed."""
        if changes := "; ".join(mapping.changes(database)):
            remedy = f"update the program and {options.record}"
            raise SomaError(f"the source has changed: {changes}: {remedy}")
        mapping.apply_names(database)
        self._uses_mapping_file = True
        for sequence in database.counters:
            if not self.target_of(sequence):
                self._warn(f"the {sequence.name} is left out, because it has no slot")

    def _follow_renames(self, mapping: SourceRecord) -> None:
        """Update the slots and fields in a mapping that the program has renamed with `was`."""
        mapping.sequences = {name: self._current_name(x) for name, x in mapping.sequences.items()}
        for table in mapping.tables.values():
            table.slot = self._current_name(table.slot)
            target = find_target(self._slots_named(table.slot), table.slot)
            if target and target.type:
                row_type = parse_type(target.type).row
                for column in table.columns.values():
                    column.field = current_field(self._codecs.types, row_type, column.field)

    def _current_name(self, slot: str) -> str:
        """Return the name under which the program declares a slot of the mapping file."""
        renamed = [target.name for target in self._targets if target.stored_name == slot]
        if self._slots_named(slot) or len(renamed) != 1:
            return slot
        return renamed[0].rpartition(".")[2]

    def target_of(self, table: Table) -> Target | None:
        """Return where the rows of a table of the open snapshot go, or None if nothing matches."""
        exact_matches = self._slots_named(table.slot)
        if self._uses_mapping_file:  # a similar name may be that of another table's slot
            return find_target(exact_matches, table.slot)
        if len(exact_matches) == 1:
            return exact_matches[0]
        target = find_target(self._targets, table.name)
        if target is None and (exported := LOG_OR_HISTORY_TABLE.fullmatch(table.name)):
            return next((x for x in self._targets if is_export_name(exported[1], x)), None)
        return target

    def _slots_named(self, slot: str) -> list[Target]:
        """Return the targets of any cell that a name such as `orders` or `Shop.orders` means."""
        return [target for target in self._targets if f".{target.name}".endswith(f".{slot}")]

    def _check_non_ascii_names(self, tables: Collection[Table], options: ImportOptions) -> None:
        """Apply `_reject_numbered_names` to the tables, and to the columns of each."""
        into = options.into
        if not into:
            slots = [target.name.rpartition(".")[2] for target in self._targets]
            _reject_numbered_names("table", {table.name: table.slot for table in tables}, slots)
        overrides = {column: name for name, _, column in (x.partition("=") for x in options.fields)}
        for table in tables:
            target = find_target(self._targets, into) if into else self.target_of(table)
            if target and target.type:
                row_type = self._codecs.of(parse_type(target.type).row.text).base
                fields = {name: overrides.get(name, x.field) for name, x in table.columns.items()}
                _reject_numbered_names("column", fields, getattr(row_type, "fields", ()))


def _reject_numbered_names(
    kind: str, identifiers: Mapping[str, str], declared: Collection[str]
) -> None:
    """Raise SomaError if a program declares `column_2` for the column `Город`, instead of `gorod`.

    `soma new --from` of Soma 0.4 dropped the letters outside ASCII, and numbered what remained.
    The import would skip the data of such a table or column. `identifiers` has the slot or field
    that it expects for each SQL name.
    """
    for name, identifier in identifiers.items():
        ascii_name = ascii_snake_case(name, kind)
        if identifier in declared or ascii_name == snake_case(name, kind):
            continue
        numbered = {x for x in declared if re.fullmatch(rf"{ascii_name}_?\d*", x)}
        if candidates := sorted(numbered - {*identifiers.values()}):
            raise SomaError(
                f"the {kind} '{name}' is imported into '{identifier}', but the program has"
                f" {', '.join(candidates)}: rename the one that holds it to `{identifier}`, and"
                f" annotate it with `[was {candidates[0] if len(candidates) == 1 else 'NAME'}]`"
            )
