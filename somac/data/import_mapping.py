"""Matches the tables and columns of an import to slots and fields, and decodes its rows."""

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from decimal import Decimal
from functools import cache
from typing import Any

from somart.core.errors import SomaError
from somart.core.model.stored_types import parse_type
from somart.core.protocols.id_ranges import ids_in
from somart.core.std.csv.csv_sheet import folded_name, renamed_columns
from somart.core.std.csv.workbook_cells import NumberCell, StoredCell
from somart.core.storage.value_codec import decode
from somart.core.validation.codecs import Codecs
from somart.core.validation.declared_types import ANYTHING, MapType, RecordType, Type, is_string
from somart.core.validation.mismatch import Problem, TypeMismatch, mismatch
from somart.core.values import Value
from somart.core.values.file_references import described
from somart.core.values.json_codec import keeping_digits, to_json
from somart.core.values.string_format import excerpt
from somart.data_commands.row_import import Target
from somart.data_commands.staged_changes import Write

from ..frontend.catalogue.slot_operations import LIST_SLOT, slot_kind
from .column_readers import ColumnReaders
from .import_options import ImportOptions
from .import_sources import SourceTable
from .sql.catalog import Table
from .table_cells import EXACT, Padded, load_json, sql_cell, text_cell

Cells = dict[str, Any]

EXPORT_KEYS = ("key", "key_1", "position")
"""The columns with which a table of an export can begin."""


class MissingColumn(ValueError):
    """The columns of a row do not fit its target."""


def find_target(targets: Sequence[Target], name: str) -> Target | None:
    """Return the target that a name such as `users`, `Shop.users` or `shop_users` means."""
    wanted = folded_name(name.replace(".", ""))
    found = (
        [one for one in targets if one.name == name]
        or [one for one in targets if folded_name(one.name.replace(".", "")) == wanted]
        or [one for one in targets if folded_name(one.name.rpartition(".")[2]) == wanted]
    )
    if found[1:]:
        raise SomaError(f"'{name}' may be {' or '.join(one.name for one in found)}: pass --into")
    return found[0] if found else None


def is_export_name(table: str, target: Target) -> bool:
    """Return whether `soma export` gives this name to the table of a target."""
    return folded_name(table.replace(".", "")) == folded_name(target.name.replace(".", ""))


def column_names(target: Target, options: ImportOptions, codecs: Codecs) -> set[str]:
    """Return the folded names of the columns that fill the fields of a slot's records."""
    row = codecs.of(parse_type(target.type).row.text).base if target.type else None
    if not isinstance(row, RecordType):
        return set()
    renamed = (given.partition("=")[2] for given in options.fields)
    return {*map(folded_name, (*row.fields, *row.by_wire_name, *renamed, "id", "key"))}


class RowMapping:
    """How rows with some columns become writes. Raises MissingColumn.

    `machine` receives the column of `--state`. `unused` are the columns that nothing reads.
    """

    def __init__(
        self,
        target: Target,
        machine: Target | None,
        columns: Collection[str],
        options: ImportOptions,
        codecs: Codecs,
        table: SourceTable,
        readers: ColumnReaders,
    ) -> None:
        self.target, self._machine, self._codecs = target, machine, codecs
        self._columns, self.unused = columns, set(columns)
        declared, first = parse_type(target.type or "Map<String, String>"), next(iter(columns), "")
        self._kind = codecs.of(declared.row.text)
        self._renamed = dict(one.partition("=")[::2] for one in options.fields)
        self._is_tuple = not declared.key.name
        own = [one for one in columns if one != EXACT]
        self.is_export = is_export = self._has_export_form(table, own)
        self._catalog = None if is_export else table.catalog
        table = table._replace(catalog=self._catalog)
        changes: dict[str, Any] = {"is_export": is_export}
        if (is_export or not target.type) and is_export_name(table.name, target):
            changes = {"is_export": True, "warn": lambda _remark: None}  # nothing is ambiguous
        self._reader = cache(lambda name: replace(readers.of(table, name), **changes))
        self._convert = cache(lambda kind, name: self._reader(name).converter(kind))
        self.row_number = self._use_catalog(self._catalog) if self._catalog else ""
        """The cell in which the caller puts the position of a row, if the row has no key."""
        self.appends = first == "position" if is_export else slot_kind(declared.name) is LIST_SLOT
        self._key_kinds = [codecs.of(one.text) for one in declared.key.args or [declared.key]]
        self._keys = [] if self.appends else self._key_columns(options.key)
        self._state = self._require(options.state.rpartition("=")[2]) if machine else ""
        self._whole = own[-1] if is_export else self._value_column()
        self._fields = self._field_columns()
        if is_export or not target.type:
            self.unused = set()
        self._reject_renamed(table, options.accepted_losses)
        self._steps = [(name, x, self._convert(kind, x)) for name, x, kind in self._fields]
        self._is_complete = all(column for _, column, _ in self._fields)

    def _reject_renamed(self, table: SourceTable, accepted: Sequence[str]) -> None:
        """Raise SomaError if a column of CSV that nothing reads may be meant for a field."""
        missing = [name for name, column, _ in self._fields if not column]
        unknown = [
            name
            for name in table.titles
            if name in self.unused and {name, f"{table.name}.{name}", "*"}.isdisjoint(accepted)
        ]
        if unknown and missing:
            raise SomaError(
                f"{table.name}: {renamed_columns(unknown, missing)}: pass"
                f" --field 'FIELD={unknown[0]}', or drop it with --accept-loss '{unknown[0]}'"
            )

    def _has_export_form(self, table: SourceTable, columns: list[str]) -> bool:
        if not columns or columns[0] not in EXPORT_KEYS:
            return False
        if columns[-1] not in ("json", "value"):
            return False
        is_field = columns[-1] in getattr(self._kind.base, "fields", ())
        is_doubtful = is_field and (columns[-1] == "value" or table.catalog is not None)
        return not is_doubtful or is_export_name(table.name, self.target)

    def _use_catalog(self, table: Table) -> str:
        """Match the fields that `soma new` has named. Return that of the row's number, or ""."""
        fields = getattr(self._kind.base, "fields", ())
        derived = {one.field: name for name, one in table.columns.items() if one.field in fields}
        self._renamed = derived | self._renamed
        names = {*map(folded_name, table.columns), *self._renamed}
        is_keyless = not table.key and names.isdisjoint(("id", "key", "key1"))
        if table.row_number in fields or (is_keyless and fields and not self._is_tuple):
            self._columns = [*self._columns, table.row_number]
            return table.row_number
        return ""

    def _find(self, name: str) -> str:
        """Return the column with a name, or else with it apart from case, spaces, `_` and `-`."""
        found = [one for one in self._columns if one == name]
        found = found or [one for one in self._columns if folded_name(one) == folded_name(name)]
        if found[1:]:
            raise MissingColumn(f"the columns {excerpt(found)} all match {excerpt(name)}")
        self.unused -= set(found)
        return "".join(found)

    def _require(self, name: str, option: str = "") -> str:
        if not (found := self._find(name)):
            problem = f"no column has the name {excerpt(name)}{option and f' (or pass {option})'}"
            raise MissingColumn(f"{problem}; found {excerpt(list(self._columns))}")
        return found

    def _key_columns(self, given: str) -> list[str]:
        count = len(self._key_kinds)
        primary = self._catalog.key if self._catalog else ()
        if not given and self.row_number:
            return [self.row_number]
        if not given and len(primary) == count:
            return list(map(self._require, primary))
        # Where both are fields of the row, `key` is data, such as the short name of a project.
        fields = () if self.is_export else getattr(self._kind.base, "fields", ())
        prefers_id = {"id", "key"} <= {*fields} and self._find(self._renamed.get("id", "id"))
        if not (given or prefers_id) and (whole := self._find("key")):
            return [whole]
        usual = [f"key_{n + 1}" for n in range(count)] if self._is_tuple else ["id"]
        names = given.split(",") if given else [self._renamed.get(one, one) for one in usual]
        if len(names) != count:
            raise SomaError(f"--key names {len(names)} columns, and the key has {count}")
        return [self._require(name.strip(), "" if given else "--key") for name in names]

    def _value_column(self) -> str:
        """Return the column that holds the whole value, or "" if each holds a field."""
        base, name = self._kind.base, "value" if self.target.type else "state"
        if isinstance(base, RecordType):
            return ""
        if name not in self._renamed and not self._find(name):
            if isinstance(base, MapType) or type(base) is Type:
                return ""
            if len(self.unused) == 1:
                return self.unused.pop()
        return self._require(self._renamed.get(name, name), f"--field {name}=COLUMN")

    def _field_columns(self) -> list[tuple[str, str, Type]]:
        """Return the name, the column and the codec of each field."""
        base = self._kind.base
        kinds, item = getattr(base, "fields", {}), getattr(base, "item", ANYTHING)
        if self._whole:
            plain = set(self._columns) - {*self._keys, "json", "position", EXACT}
            return [(one, one, kinds.get(one, item)) for one in plain if self._whole == "json"]
        if not isinstance(base, RecordType):
            kept = [one for one in self._columns if item is ANYTHING or one in self.unused]
            self.unused = set()
            return [(one, one, item) for one in kept]
        for name in self._renamed.keys() - base.fields.keys():
            raise SomaError(f"--field: {base.name} has no '{name}' ({', '.join(base.fields)})")
        found = []
        for name, kind in base.fields.items():
            wire = base.wire_name(name)
            column = self._renamed.get(name, wire if wire in self._columns else name)
            if name in self._renamed or base.needs(name):
                self._require(column, f"--field {name}=COLUMN")
            found.append((name, self._find(column), kind))
        return found

    def writes(self, cells: Cells) -> list[Write]:
        """Return the writes of a row. Raises TypeMismatch."""
        key = None if self.appends else self._key(cells)
        value = self._whole_value(cells) if self._whole else self._record(cells)
        found = [(self.target.name, key, value)]
        if self._machine is not None:
            entity = value.get("id") if key is None and type(value) is dict else key
            if entity is None:
                raise mismatch("a key or an `id` for the state", value)
            state = self._read(self._codecs.of("String"), cells, self._state)
            found.append((self._machine.name, entity, state))
        return found

    def highest_id(self, cells: Cells) -> int:
        """Return the id in the key of a row that may be invalid, or 0."""
        with suppress(TypeMismatch):
            if not self.appends:
                return max(ids_in(self._key(cells)), default=0)
        return 0

    def _read(self, kind: Type, cells: Cells, column: str) -> Value:
        try:
            return self._convert(kind, column)(cells[column])
        except TypeMismatch as error:
            raise TypeMismatch(*error.inside(column)) from None

    def _key(self, cells: Cells) -> Value:
        names, kinds = self._keys, self._key_kinds
        if not self._is_tuple and cells[names[0]] is not None:
            return self._read(kinds[0], cells, names[0])
        if len(names) < len(kinds):
            if type(parts := cells[names[0]]) is not list or len(parts) != len(kinds):
                raise mismatch(f"a key with {len(kinds)} components", parts)
            return list(map(self._reader(names[0]).read, kinds, parts))
        for name in names:
            if cells[name] is None:
                raise TypeMismatch(*mismatch("a key", None).inside(name))
        return [self._read(kind, cells, name) for name, kind in zip(names, kinds, strict=True)]

    def _record(self, cells: Cells) -> Value:
        defaults = getattr(self._kind.base, "defaults", {})
        if self._is_complete and not (defaults and None in cells.values()):
            try:
                return {name: convert(cells[column]) for name, column, convert in self._steps}
            except TypeMismatch:
                pass  # the loop below finds all problems, with their columns
        found, problems = {}, list[Problem]()
        for name, column, kind in self._fields:
            cell = cells.get(column)
            is_blank = type(cell) is Padded and cell.isspace() and not is_string(kind)
            is_null = (cell is None or is_blank) and not kind.optional
            if not column or (is_null and name in defaults):
                found[name] = defaults.get(name)
                if column:
                    self._reader(column).warn(f"NULL becomes the default, {excerpt(found[name])}")
                continue
            try:
                found[name] = self._read(kind, cells, column)
            except TypeMismatch as error:
                problems += error.problems
        if problems:
            raise TypeMismatch(*problems)
        return found

    def _whole_value(self, cells: Cells) -> Value:
        """Read a value that an export has in several forms. One that was edited wins."""
        cell = cells[self._whole]
        exact = _decoded(cells[EXACT]) if cells.get(EXACT) else []
        if exact and self._shows(cell, exact[0]):
            value = exact[0]
        elif self._whole == "json" and isinstance(cell, str):
            with keeping_digits():
                value = self._read(self._kind, {self._whole: load_json(cell)}, self._whole)
        else:
            value = self._read(self._kind, cells, self._whole)
        if type(value) is dict:
            for name, column, kind in self._fields:
                is_field = name in value or name in getattr(self._kind.base, "fields", ())
                if is_field and not self._shows(cells[column], value.get(name)):
                    value[name] = self._read(kind, cells, column)
        return value

    def _shows(self, cell: Any, value: Value) -> bool:
        """Return whether a cell is what an export writes for a value."""
        shown, cell = self._codecs.to_wire(described(value)), self._reader(self._whole).plain(cell)
        if isinstance(cell, NumberCell) and type(shown) in (int, float, Decimal):
            return Decimal(cell) == Decimal(str(shown))
        cell = str(cell) if isinstance(cell, StoredCell) else cell
        return cell in (text_cell(shown), sql_cell(shown)) or to_json(cell) == to_json(shown)


def _decoded(cell: Any) -> list[Value]:
    try:
        (value,) = decode("json", str(cell) if isinstance(cell, StoredCell) else cell)
    except ValueError, TypeError, LookupError, ArithmeticError:
        raise mismatch(f"the column {EXACT} as `soma export` wrote it", cell) from None
    return [value]
