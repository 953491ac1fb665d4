"""The sequences of a PostgreSQL database, as the last ids of tables and as counters."""

from collections.abc import Mapping
from typing import NamedTuple

from .catalog import Column, Counter, Impact, Table, quoted
from .postgres_objects import RELATIONS, RunSql

_SEQUENCES = f"""select c.oid, nspname, relname, c.oid::regclass::text, seqstart, seqincrement,
    seqcycle or case when seqincrement > 0 then seqmax else -1 - seqmin end
        not in (32767, 2147483647, 9223372036854775807),
    has_schema_privilege(n.oid, 'usage') and has_sequence_privilege(c.oid, 'select'),
    case when has_sequence_privilege(c.oid, 'select, usage') then pg_sequence_last_value(c.oid) end
    from pg_sequence, {RELATIONS} and c.oid = seqrelid order by 2, 3"""
_USERS = """select refobjid, attname, deptype = 'i' from pg_depend
    join pg_attribute on (attrelid, attnum) = (refobjid, refobjsubid)
    where (classid, objid, refclassid) = ('pg_class'::regclass, %s, 'pg_class'::regclass)
    union select adrelid, attname, false from pg_depend join pg_attrdef d on d.oid = objid
    join pg_attribute on (attrelid, attnum) = (adrelid, adnum)
    where (classid, refobjid) = ('pg_attrdef'::regclass, %s)"""
"""The columns that own a sequence or have it in their default, and whether as their identity."""


class _Sequence(NamedTuple):
    """A row of `_SEQUENCES`. `last` is None if the sequence is unused, restarted or hidden."""

    oid: int
    schema: str
    name: str
    reference: str
    start: int
    increment: int
    is_bounded: bool
    is_readable: bool
    last: int | None


def read_sequences(query: RunSql, tables: Mapping[int, Table]) -> list[Counter]:
    """Set the `last_id` of each table, and return the sequences that `next_id()` cannot replace."""
    counters = []
    for sequence in map(_Sequence._make, query(_SEQUENCES)):
        counter, feeds_key = _counter(sequence), False
        last = sequence.last
        if last is None and sequence.is_readable:
            [(last,)] = query(f"select value - {sequence.increment} from {counter.relation}")
        for oid, name, is_identity in query(_USERS, sequence.oid, sequence.oid):
            if (table := tables.get(oid)) is None:
                continue
            table.last_id, column = max(table.last_id, int(last or 0)), table.columns[name]
            if is_identity:
                column.default = counter.call
            if name in table.key and column.default == counter.call:
                feeds_key = True
                _list_differences(table, name, sequence)
        if not feeds_key:
            counters.append(counter)
    return counters


def _list_differences(table: Table, column: str, sequence: _Sequence) -> None:
    if not sequence.is_readable and sequence.last is None:
        hidden = f"sequence {sequence.reference}, which this role cannot read"
        table.omit(Impact.DATA, column, hidden)
    if sequence.increment != 1 or sequence.is_bounded:
        table.omit(
            Impact.BEHAVIOUR, column, f"the step and bounds of sequence {sequence.reference}"
        )


def _counter(sequence: _Sequence) -> Counter:
    step = sequence.increment
    relation = f"""(select 'next' as name,
        last_value::numeric + case when is_called then {step} else 0 end as value
        from {quoted(sequence.schema)}.{quoted(sequence.name)}) counter"""
    value = Column("value", "bigint", "Int", False)
    name = sequence.name if sequence.schema == "public" else f"{sequence.schema}.{sequence.name}"
    escaped = sequence.reference.replace("'", "''")
    counter = Counter(
        f"sequence {name}",
        relation,
        {"name": Column("name", "text", "String", False), "value": value},
        ("name",),
        schema=sequence.schema,
        unreadable="" if sequence.is_readable else "this role cannot read it",
        call=f"nextval('{escaped}'::regclass)",
        start=sequence.start,
        increment=step,
    )
    if sequence.is_bounded:
        counter.omit(Impact.CONSTRAINT, "", "its bounds")
    return counter
