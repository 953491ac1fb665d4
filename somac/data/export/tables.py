"""Turns declared types into the definitions of tables, for all formats.

    orders: Map<Int, Order> [unique(number), references(customer -> customers, cascade)]

becomes `shop_orders` with a primary key, `UNIQUE ("number")` and
`FOREIGN KEY ("customer") REFERENCES "shop_customers" ("id") ON DELETE CASCADE`.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import count
from secrets import token_hex
from typing import Any, NamedTuple

from somart.core.errors import SomaError
from somart.core.values import Value

from ...frontend.declarations.foreign_keys import KEY, VALUE
from ...resolve.annotations.unique_fields import field_path
from ..sql.catalog import quoted
from ..table_cells import text_cell
from .backup_rows import BackupRows, Batch
from .columns import Column
from .declarations import Reference
from .layout import Layout

PRIMARY_KEY, UNIQUE, FOREIGN_KEY = "PRIMARY KEY", "UNIQUE", "FOREIGN KEY"
OWN_PREFIX = "soma_export_"
"""Begins the name of each constraint and index that an export makes."""
LOCK_SECONDS = 60
"""How long a replacement waits for the queries on the earlier copy."""

_NAME_BYTES = 63
_SYSTEM_COLUMNS = ("tableoid", "xmin", "cmin", "xmax", "cmax", "ctid", "")
"""PostgreSQL's limit on names, and the names that it allows no column."""


class Constraint(NamedTuple):
    """A constraint of `table`. `parts` and `target_parts` are SQL expressions."""

    table: str
    kind: str
    parts: tuple[str, ...]
    target: str = ""
    target_parts: tuple[str, ...] = ()
    on_delete: str = ""

    @property
    def stem(self) -> str:
        """The start of its name, which stays the same from one export to the next."""
        return OWN_PREFIX + sha256(f"{self.table} {self.clause}".encode()).hexdigest()[:16]

    def new_name(self) -> str:
        """Return a name that no earlier one has, since a table that is renamed keeps its own."""
        return f"{self.stem}_{token_hex(4)}"

    @property
    def clause(self) -> str:
        """The SQL in the definition of its table."""
        clause = f"{self.kind} ({', '.join(self.parts)})"
        if self.target:
            clause += f" REFERENCES {quoted(self.target)} ({', '.join(self.target_parts)})"
        return f"{clause} ON DELETE {self.on_delete}" if self.on_delete else clause

    def as_index(self) -> str:
        """Return the statement for a UNIQUE as an index, which can have expressions."""
        indexed = f"{quoted(self.table)} ({', '.join(self.parts)})"
        return f"CREATE UNIQUE INDEX {self.new_name()} ON {indexed}"

    @property
    def omission(self) -> str:
        """The warning for a constraint that cannot be created."""
        return f"{self.table} lacks {self.clause}, because its rows do not satisfy it"


@dataclass(eq=False)
class Table:
    """The definition of a table. A foreign key comes after the other `constraints`."""

    name: str
    columns: list[Column]
    layout: Layout
    constraints: list[Constraint] = field(default_factory=list)

    def definitions(self, sql_type: Callable[[Column], str]) -> list[str]:
        """Return the SQL that defines each column."""
        return [
            f"{quoted(column.name)} {sql_type(column)}{' NOT NULL' if column.is_required else ''}"
            for column in self.columns
        ]


class Tables:
    """The tables of a backup, for which it reads the `batches` once.

    `to_cell` writes a cell of an importable export, and is None for a plain one. `omissions`
    describes the declared constraints that no table can have.
    """

    def __init__(
        self,
        backup: BackupRows,
        batches: Callable[[], Iterable[Batch]],
        to_cell: Callable[[Value], Any] | None,
    ) -> None:
        self.is_plain = to_cell is None
        self.record = backup.record
        self.omissions: list[str] = []
        self._batches, self._program = batches, re.sub(r"\W", "_", backup.program)
        layouts = {table.name: Layout(table, backup.codecs, to_cell) for table in backup.tables}
        for batch in batches():
            layouts[batch.table].observe(batch)
        wanted = {name: layout for name, layout in layouts.items() if self._is_wanted(layout)}
        names = self._distinct(map(self._table_name, wanted), ())
        self._tables = dict(zip(wanted, map(self._table, names, wanted.values()), strict=True))
        for table in self:
            table.constraints += dict.fromkeys(self._constraints(table))

    def __iter__(self) -> Iterator[Table]:
        return iter(self._tables.values())

    def rows(self) -> Iterator[tuple[Table, list[list[Value]]]]:
        """Read the rows anew, and yield the values of each column for some rows at a time."""
        for batch in self._batches():
            table = self._tables[batch.table]
            yield table, table.layout.cells(batch)

    @property
    def notes(self) -> Iterator[str]:
        """A line for each table that accepts rows which the program would not, or lacks indexes."""
        for table in self:
            if unexported := table.layout.declared.unexported:
                yield f"{table.name} omits {'; '.join(unexported)}"

    def mark(self, name: str) -> str:
        """Return the comment by which a later export knows its table, unless that is renamed."""
        return f"soma export: {name} of {self._program}"

    def require_free(self, others: Iterable[str]) -> None:
        """Raise SomaError if a table's name is among those of the user's objects."""
        if taken := {*others} & {table.name for table in self}:
            names = ", ".join(sorted(taken))
            raise SomaError(f"no export of '{self._program}' has made these tables: {names}")

    def _is_wanted(self, layout: Layout) -> bool:
        declared = layout.declared
        return bool(layout.rows) or not (
            declared.is_unused if self.is_plain else declared.is_optional
        )

    def _table_name(self, name: str) -> str:
        name = re.sub(r"\W", "_", name).lower()
        is_reserved = name.startswith("sqlite_") or (self.is_plain and name.startswith("pg_"))
        return f"_{name}" if is_reserved else name

    def _table(self, name: str, layout: Layout) -> Table:
        wanted, columns = zip(*layout.finish(), strict=True)
        reserved = _SYSTEM_COLUMNS if self.is_plain else ()
        for column, free in zip(columns, self._distinct(wanted, reserved), strict=True):
            column.name = free
        return Table(name, list(columns), layout)

    def _distinct(self, names: Iterable[str], reserved: Iterable[str]) -> Iterator[str]:
        """Number the names that a database would take for an earlier one."""
        taken = set(reserved)
        for name in ((text_cell(name) or "").replace("\0", "\ufffd") for name in names):
            numbered = (self._fitted(name, f"_{n}" if n > 1 else "") for n in count(1))
            free = next(candidate for candidate in numbered if candidate.lower() not in taken)
            taken.add(free.lower())
            yield free

    def _fitted(self, name: str, suffix: str) -> str:
        if self.is_plain:
            name = name.encode()[: _NAME_BYTES - len(suffix)].decode(errors="ignore")
        return name + suffix

    def _constraints(self, table: Table) -> Iterator[Constraint]:
        declared = table.layout.declared
        if key := _key_of(table):
            yield Constraint(table.name, PRIMARY_KEY, key)
        for paths in declared.uniques:
            if parts := _expressions(table, paths):
                yield Constraint(table.name, UNIQUE, parts)
            else:
                self._omit(table, f"unique({', '.join(paths)})")
        for reference in declared.references:
            if foreign_key := self._foreign_key(table, reference):
                yield foreign_key
            else:
                self._omit(table, f"the foreign key of {', '.join(reference.paths)}")

    def _foreign_key(self, table: Table, reference: Reference) -> Constraint | None:
        if (target := self._tables.get(reference.target)) is None:
            return None
        parts = (
            _key_of(table) if reference.paths == (KEY,) else _expressions(table, reference.paths)
        )
        wanted = _expressions(target, [reference.field]) if reference.field else _key_of(target)
        if not parts or len(parts) != len(wanted):
            return None
        return Constraint(table.name, FOREIGN_KEY, parts, target.name, wanted, reference.on_delete)

    def _omit(self, table: Table, constraint: str) -> None:
        self.omissions.append(f"{table.name} lacks {constraint}, because that has no column")


def _key_of(table: Table) -> tuple[str, ...]:
    return tuple(quoted(column.name) for column in table.layout.primary_key)


def _expressions(table: Table, paths: Sequence[str]) -> tuple[str, ...]:
    """Return the SQL for paths such as `lowercase(email)` and `_key[1]`, if all have a column."""
    layout, parts = table.layout, []
    columns = {f"{KEY}[{at}]": column for at, column in enumerate(layout.primary_key)}
    columns |= layout.fields or {VALUE: layout.value}
    for names, ignores_case in map(field_path, paths):
        if (column := columns.get(".".join(names))) not in table.columns or column is None:
            return ()
        parts.append(f"lower({quoted(column.name)})" if ignores_case else quoted(column.name))
    return tuple(parts)
