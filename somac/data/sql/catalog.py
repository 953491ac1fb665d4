"""The tables of an SQL database, in a form that is the same for SQLite and PostgreSQL."""

from collections.abc import Generator, Iterable, Sequence
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import Any, NamedTuple, Protocol

from ...frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ...frontend.syntax.lexer import HARD_KEYWORDS
from .names import Namespace, snake_case

JSON = "JSON"
"""The `Column.type` of JSON text, whose value a field of type `Any` receives."""
COUNTER_TYPE = "Map<String, Int>"
"""The type of the slot of a `Counter`."""
DJANGO_MARK = "django_migrations"
"""The table by which a database of Django is recognized."""


class Impact(IntEnum):
    """What an omission affects, the most serious first."""

    DATA = auto()
    CONSTRAINT = auto()
    """A write that SQL would reject, complete or follow up is stored as it is."""
    BEHAVIOUR = auto()
    """A lookup or a write has another outcome, but the constraints hold."""
    OBJECT = auto()
    """Something that the application calls is missing, which it cannot overlook."""
    DETAIL = auto()


class Omission(NamedTuple):
    """A line of the list of what is not carried over. An object outside tables has a `schema`."""

    impact: Impact
    text: str
    schema: str = ""


@dataclass
class Column:
    """A column. `type` is the Soma type of its values or items, or "" if Soma has none."""

    name: str
    sql_type: str
    type: str
    nullable: bool = True
    default: str = ""
    is_array: bool = False
    max_length: int = 0
    enum: str = ""
    labels: Sequence[str] = ()
    field: str = ""
    expression: str = ""
    """The SQL that reads its values, if that is not its name."""
    bits: int = 0
    """The size of an integer."""
    digits: tuple[int, int] | None = None
    """The precision and scale of a decimal number."""
    is_padded: bool = False
    """Whether comparisons ignore trailing spaces."""
    ignores_case: bool = False
    has_other_equality: bool = False
    """Whether its collation equates different strings in a way that Soma cannot."""
    is_oid: bool = False
    is_generated: bool = False
    lacks_offset: bool = False
    unix_unit: str = ""
    """The date format of the numbers in a column of times, if their size leaves no doubt."""


class ForeignKey(NamedTuple):
    """A valid foreign key. `on_delete` is in SQL's words, such as `set null`."""

    columns: tuple[str, ...]
    table: str
    referenced: tuple[str, ...]
    on_delete: str


class Unique(NamedTuple):
    """A unique index. Each of its `parts` is an SQL expression."""

    parts: tuple[str, ...]
    condition: str = ""


class Check(NamedTuple):
    """A CHECK constraint. In that of a domain, `VALUE` stands for the `column`."""

    sql: str
    column: str = ""


@dataclass(eq=False)
class Table:
    """A table. `relation` is its SQL in a FROM clause, and `last_id` the state of its sequence.

    `row_number` names the field that holds the position of a row, for lack of a usable key.
    """

    name: str
    relation: str
    columns: dict[str, Column] = field(default_factory=dict)
    key: tuple[str, ...] = ()
    uniques: list[Unique] = field(default_factory=list)
    foreign_keys: list[ForeignKey] = field(default_factory=list)
    checks: list[Check] = field(default_factory=list)
    last_id: int = 0
    slot: str = ""
    row_number: str = ""
    schema: str = "main"
    rowid: str = ""
    """The name under which SQLite's rowid can be read, unless it is the primary key."""
    unreadable: str = ""
    """Why the rows cannot be read."""
    omissions: list[Omission] = field(default_factory=list)

    @property
    def rowid_field(self) -> str:
        """The name of the field that holds the `rowid`."""
        return Namespace(column.field for column in self.columns.values()).add("rowid")

    def omit(self, impact: Impact, column: str, what: str) -> None:
        """List something about a column, or about the table if `column` is ""."""
        subject = f"{self.name}.{column}" if column else self.name
        self.omissions.append(Omission(impact, f"{subject}: {what}"))

    def find_column(self, name: str) -> Column | None:
        """Return the column with a name, or else with that name in another case."""
        similar = (one for one in self.columns.values() if one.name.lower() == name.lower())
        return self.columns.get(name) or next(similar, None)


@dataclass(eq=False)
class Counter(Table):
    """A sequence that feeds no primary key, as a table with the one row (`next`, its next value).

    `call` is the default of a column that draws its values.
    """

    call: str = ""
    start: int = 1
    increment: int = 1


class Database(Protocol):
    """One snapshot of a database. `omissions` are those that belong to no table."""

    tables: dict[str, Table]
    counters: list[Counter]
    omissions: list[Omission]

    def rows(self, table: Table, limit: int | None = None) -> Generator[Sequence[Any]]:
        """Yield the rows of a table, in the same order for as long as it does not change."""

    def holds_large_objects(self, table: Table, column: Column) -> bool:
        """Return whether all values of a column of oids are large objects that can be read."""

    def holds_exactly(self, table: Table, key: ForeignKey) -> bool:
        """Return whether a foreign key holds even if its columns' collations are ignored."""


def quoted(name: str) -> str:
    """Return a name as an SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def selected_columns(table: Table) -> str:
    """Return the SQL that reads all columns of a table."""
    return ", ".join(column.expression or quoted(name) for name, column in table.columns.items())


def linked_columns(table: Table, tables: Iterable[Table]) -> set[str]:
    """Return the columns of a table that are at either end of a foreign key."""
    incoming = (key for other in tables for key in other.foreign_keys if key.table == table.name)
    own = {*key.columns for key in table.foreign_keys}
    return own.union(*(key.referenced for key in incoming))


def assign_names(tables: Sequence[Table]) -> None:
    """Name the slots and fields. An SQL name that is already fit for that has precedence."""
    slots = Namespace({*HARD_KEYWORDS, "invariant", "row"})
    for table in sorted(tables, key=lambda one: snake_case(one.name, "table") != one.name):
        table.slot, fields = slots.add(snake_case(table.name, "table")), Namespace()
        for name in sorted(table.columns, key=lambda one: snake_case(one, "column") != one):
            wanted = snake_case(name, "column")
            if wanted in HIDDEN_FIELDS and name in linked_columns(table, tables):
                wanted += "_"  # a reference could not name the field otherwise
            table.columns[name].field = fields.add(wanted)
        table.row_number = fields.add("row_number")


def name_counters(database: Database) -> None:
    """Name the slots of the counters, once the tables have theirs."""
    slots = Namespace(table.slot for table in database.tables.values())
    for counter in database.counters:
        counter.slot = slots.add(snake_case(counter.name, "sequence"))


class LoadGroup(NamedTuple):
    """One table, or the tables of a cycle of foreign keys."""

    tables: tuple[Table, ...] = ()
    is_cyclic: bool = False


def load_order(tables: dict[str, Table]) -> list[LoadGroup]:
    """Group the tables, and put each group after those that it refers to."""
    reached = {name: _referenced(tables, name) for name in tables}
    groups: dict[frozenset[str], list[Table]] = {}
    for name, table in tables.items():  # the tables of one cycle reach the same tables
        groups.setdefault(frozenset({name, *reached[name]}), []).append(table)
    ordered = (groups[closure] for closure in sorted(groups, key=len))
    return [LoadGroup((*group,), group[0].name in reached[group[0].name]) for group in ordered]


def _referenced(tables: dict[str, Table], start: str) -> set[str]:
    reached, pending = set[str](), [start]
    while pending:
        added = {key.table for key in tables[pending.pop()].foreign_keys} - reached
        reached |= added
        pending += added
    return reached
