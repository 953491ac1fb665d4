"""Reduces a database to the tables that `soma new` is asked for and can read."""

from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from glob import has_magic

from somart.core.errors import SomaError

from .catalog import Counter, Database, Impact, Omission, Table, assign_names, name_counters
from .snapshot import qualified_name


@dataclass(frozen=True)
class Selection:
    """The options that choose tables. `tables` and `excluded` are patterns such as `audit.*`."""

    schemas: Sequence[str] = ()
    tables: Sequence[str] = ()
    excluded: Sequence[str] = ()

    def apply(self, database: Database) -> list[str]:
        """Remove and list what is unwanted or unreadable. Raises SomaError.

        Return the patterns by which an import leaves out the same tables and sequences.
        """
        everything = list(database.tables.values())
        relations = [*everything, *database.counters]
        self._require_matches(relations)
        wanted = list(filter(self._includes, everything))
        kept = {table.name: table for table in wanted if not table.unreadable}
        if not kept:
            reasons = "".join(f"; {table.name}: {table.unreadable}" for table in wanted[:1])
            subject = (
                "no table is selected and readable" if everything else "the database has no tables"
            )
            raise SomaError(subject + reasons)
        database.tables = kept
        assign_names(list(kept.values()))
        name_counters(database)
        counters = [x for x in database.counters if self._needs(x, everything, wanted)]
        database.counters = [counter for counter in counters if not counter.unreadable]
        database.omissions = [x for x in database.omissions if self._has_schema(x.schema)]
        for kind, own in (("table", wanted), ("sequence", counters)):
            lines = (f"{kind} {qualified_name(x)}: {x.unreadable}" for x in own if x.unreadable)
            database.omissions += [Omission(Impact.DATA, line) for line in lines]
        if unwanted := len(everything) - len(wanted):
            line = f"{unwanted} of {len(everything)} tables, which the options leave out"
            database.omissions.append(Omission(Impact.DETAIL, line))
        _drop_foreign_keys(database)
        adopted = {*kept.values(), *database.counters}
        return self._left_out([x for x in relations if x not in adopted], database)

    def _require_matches(self, relations: Sequence[Table]) -> None:
        schemas = sorted({relation.schema for relation in relations})
        for schema in self.schemas:
            if schema not in schemas:
                raise SomaError(f"no table is in the schema '{schema}'; found {', '.join(schemas)}")
        for pattern in (*self.tables, *self.excluded):
            if not any(_matches(relation, [pattern]) for relation in relations):
                raise SomaError(f"no table matches '{pattern}'")

    def _has_schema(self, schema: str) -> bool:
        return not (schema and self.schemas) or schema in self.schemas

    def _includes(self, table: Table) -> bool:
        is_named = not self.tables or _matches(table, self.tables)
        return self._has_schema(table.schema) and is_named and not _matches(table, self.excluded)

    def _needs(self, counter: Counter, tables: Sequence[Table], wanted: Sequence[Table]) -> bool:
        """Return whether a sequence is adopted. One that is in defaults follows their tables."""
        users = {
            x for x in tables for column in x.columns.values() if counter.call in column.default
        }
        if users and not _matches(counter, [*self.tables, *self.excluded]):
            return not users.isdisjoint(wanted)
        return self._includes(counter)

    def _left_out(self, tables: Sequence[Table], database: Database) -> list[str]:
        """Return patterns that also cover the later tables which these options would leave out."""
        if self.tables and not any(map(has_magic, self.tables)):
            return ["*"]
        patterns = list(self.excluded)
        used = {table.schema for table in database.tables.values()}
        for table in tables:
            name = qualified_name(table)
            if table.schema not in used:
                patterns.append(f"{table.schema}.*")
            elif not any(fnmatchcase(name, pattern) for pattern in patterns):
                in_schema = (f"{table.schema}.{pattern}" for pattern in self.excluded)
                patterns.append(next((x for x in in_schema if fnmatchcase(name, x)), name))
        return list(dict.fromkeys(patterns))


def _matches(table: Table, patterns: Sequence[str]) -> bool:
    qualified = qualified_name(table)
    names = qualified, qualified.removeprefix(f"{table.schema}.")
    return any(name == x or fnmatchcase(name, x) for name in names for x in patterns)


def _drop_foreign_keys(database: Database) -> None:
    for table in database.tables.values():
        for key in [key for key in table.foreign_keys if key.table not in database.tables]:
            table.foreign_keys.remove(key)
            lost = f"the foreign key to {key.table}, which is left out"
            table.omit(Impact.CONSTRAINT, ", ".join(key.columns), lost)
