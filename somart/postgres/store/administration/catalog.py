"""Prepares a database for a program at a node's start. Any number of nodes may do so at once."""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from psycopg import RawCursor
from psycopg.errors import DiskFull, ReadOnlySqlTransaction

from ....core.backends.sqlite.encryption import Cipher, check_key, load_key
from ....core.errors import SomaError
from ....core.node.database_url import FIRST
from ....core.storage.indexes import Index, index_of
from ....core.storage.value_codec import decode
from ..batches.locks import table_lock
from ..connections.connection import NO_TIME_LIMITS, Blocking
from ..layout.commit_schema import REVISION_5
from ..layout.index_schema import REVISION_3, REVISION_6, TRIGGER, VALIDATION
from ..layout.lock_schema import GATE, REVISION_8
from ..layout.meta import read_meta, write_meta
from ..layout.old_data import DROP_LAYOUT_OF_0_2
from ..layout.older_nodes import COMMIT_TRIGGER, HEARTBEAT_TRIGGER, LACKS_RELEASE
from ..layout.schema import (
    ADVANCE_SEQUENCES,
    ADVANCE_TABLE_IDS,
    FORMAT,
    FUNCTIONS,
    PRIMARY_KEYS,
    REVISION,
    REVISION_2,
    TABLES,
)
from ..layout.table import PostgresTable, StoredIndex
from . import leadership
from .index_maintenance import ADD_INDEX, missing_indexes

OLDEST_SERVER = 15

PLACEMENT, PLACEMENT_KEY = "#placement", "__placement"
"""The table and the key of the row that says which databases hold what."""
DECISIONS = "#decisions"
"""The table that records the outcomes of cross-shard transactions."""
RECEIPTS = "#receipts"
"""The table that records the outcomes of forwarded calls."""
IDENTITY = "shard"
"""The name in soma.meta of the identity by which the placement knows a database."""

LAYOUTS = r"""select name, id,
    exists (select from soma.indexes
        where not retired and machine_id is not null and t.id in (table_id, machine_id)),
    (select coalesce(sum(rows), 0)::bigint from soma.counts where table_id = t.id),
    (select jsonb_agg(jsonb_build_array(encode(i.id, 'hex'), definition, next_key is null, (
        select true from soma.entries
        where entry >= i.id and entry < i.id || '\x01'::bytea order by entry limit 1
    ))) from soma.indexes i where table_id = t.id and not retired) from soma.tables t"""
"""Without its upper bound, the search for pending entries would pass over all uncommitted ones."""

STORED_ROWS = """select count(*) from soma.rows where (expires = 0 or expires > soma.now())
    and table_id = (select id from soma.tables where name = $1)"""

ADD_COMMITTER = """insert into soma.committers
select id, 0, 0, now(), $2::bool from unnest(array[$1::bigint, -$1::bigint]) id
on conflict (id) do update set pinned = excluded.pinned"""
"""Adds the rows of a process's two lanes. A commit may have added one, without pinning it."""

_OLDER_NODES = f"""select name from soma.nodes
where expires > soma.now() and report {LACKS_RELEASE} order by name"""

_SCHEMA_LOCK = 0x534E << 48


def _lock_schema(connection: Blocking) -> None:
    """Take the schema's lock for the transaction, however long another session holds it."""
    connection.execute(NO_TIME_LIMITS)
    connection.execute("set local lock_timeout = 0")
    connection.execute("select pg_advisory_xact_lock(%s)", (_SCHEMA_LOCK,))
    connection.execute("set local lock_timeout to default")


def install_schema(connection: Blocking, program: str) -> None:
    """Create or upgrade the schema. Raises SomaError if the program cannot use it."""
    version = connection.info.server_version // 10_000
    if version < OLDEST_SERVER:
        raise SomaError(f"Soma needs PostgreSQL {OLDEST_SERVER} or later, and this is {version}")
    with connection.transaction():
        _lock_schema(connection)
        exists = "select from pg_tables where schemaname = 'soma' and tablename = 'meta'"
        if connection.execute(exists).fetchone() is None:
            # `if not exists` would need the privilege to create a schema even if it exists.
            if not connection.execute("select from pg_namespace where nspname = 'soma'").rowcount:
                connection.execute("create schema soma")
            connection.execute((TABLES + FUNCTIONS + leadership.TABLES).encode())
            insert = "insert into soma.meta values ('format', %s), ('program', %s)"
            connection.execute(insert, (str(FORMAT), program))
        _check_meta(read_meta(connection), program)
        upgrade_schema(connection)


def upgrade_schema(connection: Blocking) -> None:
    """Bring an installed schema to this revision, and repair what a logical copy lacks."""
    if is_read_only(connection):
        return
    with connection.transaction():
        _lock_schema(connection)
        _reject_older_nodes(connection)
        meta = read_meta(connection)
        if (revision := int(meta.get("revision", 1))) < REVISION:
            steps = REVISION_2, REVISION_3, VALIDATION + GATE, REVISION_5, REVISION_6
            connection.execute("".join(steps[revision - 1 :]).encode())
            connection.execute(REVISION_8.encode())  # it replaces all of revision 7
            write_meta(connection, "revision", str(REVISION))
        ((instance,),) = connection.execute("select soma.instance()")
        if meta.get("sequences") != instance:
            connection.execute(ADVANCE_SEQUENCES)
            write_meta(connection, "sequences", instance)
        connection.execute(PRIMARY_KEYS)
        connection.execute(TRIGGER)
        connection.execute(COMMIT_TRIGGER.encode())
        connection.execute(HEARTBEAT_TRIGGER.encode())


def _reject_older_nodes(connection: Blocking) -> None:
    """Raise SomaError if a node is alive that is more than one release behind."""
    if names := [f"'{name}'" for (name,) in connection.execute(_OLDER_NODES)]:
        raise SomaError(
            f"the database is in use by Soma 0.8 or older (on {', '.join(names)}), which cannot "
            "run beside this version: upgrade those nodes to Soma 0.9.0 first, or stop them and "
            "start this one 5 s later"
        )


def is_read_only(connection: Blocking) -> bool:
    return connection.execute("show transaction_read_only").fetchone() == ("on",)


def register_process(connection: Blocking, committer: int, pinned: bool) -> bool:
    """Add a process's committer after its tables. Return False if the database takes no writes."""
    try:
        with connection.transaction():
            RawCursor(connection).execute(ADD_COMMITTER, (committer, pinned))
    except ReadOnlySqlTransaction, DiskFull:
        return False
    return True


def guard_of(instance: str, committer: int) -> str:
    """Return the guard for the pools of a process. `committer` is 0 until it is registered."""
    # The guard reads the row of the slow lane. Nearly each commit rewrites the other, and an open
    # snapshot keeps all those versions.
    return f"soma.require_instance('{instance}', {-committer})"


def instance_of(guard: str) -> str:
    """Return the instance that a result of `guard_of` requires."""
    return guard.split("'")[1]


def _check_meta(meta: Mapping[str, str], program: str) -> None:
    if "format" not in meta:
        raise SomaError(
            "the database has Soma's tables but not their rows: wait until the restore or the "
            "replication has copied them"
        )
    if meta["format"] != str(FORMAT):
        raise SomaError(
            f"the database has format {meta['format']}, and this version of Soma reads {FORMAT}"
        )
    if meta["program"] != program:
        raise SomaError(
            f"the database belongs to the program '{meta['program']}', and this is '{program}': "
            "give each program a database of its own or, if this one was renamed, set "
            f'name = "{meta["program"]}" under [package] in soma.toml'
        )


def is_sharded(connection: Blocking) -> bool:
    """Return whether a database holds only a part of its program's data (design/postgres.md)."""
    placement = read_placement_row(connection)
    if placement is None:
        return False
    is_first = read_meta(connection).get(IDENTITY) == placement["identities"][FIRST]
    return not is_first or placement["current"]["databases"] != [FIRST] or bool(placement["target"])


def read_placement_row(connection: Blocking) -> Any:
    """Return the stored value of the placement, or None."""
    row = connection.execute(
        "select kind, value from soma.rows where key = %s "
        "and table_id = (select id from soma.tables where name = %s)",
        (PLACEMENT_KEY.encode(), PLACEMENT),
    ).fetchone()
    return None if row is None else decode(row[0], row[1].decode())


def has_key(connection: Blocking) -> bool:
    """Return whether any program has used an encryption key on the database."""
    return connection.execute("select from soma.meta where name = 'proof'").fetchone() is not None


def load_cipher(connection: Blocking, key_file: Path | None, table: str) -> Cipher:
    """Return the cipher of the encrypted `table`. Raises SomaError for a missing or wrong key."""
    if key_file is None:
        raise SomaError(
            f"'{table}' is [encrypted], so all nodes need the same key: create it once with "
            "`head -c 32 /dev/urandom > soma.key`, and start with --key-file soma.key"
        )
    cipher = Cipher(load_key(key_file, create=False))
    proof = b64encode(cipher.seal("soma", "proof")).decode()
    with connection.transaction():
        if not has_key(connection):  # else the database need not be writable
            insert = "insert into soma.meta values ('proof', %s) on conflict do nothing"
            connection.execute(insert, (proof,))
        ((stored,),) = connection.execute("select value from soma.meta where name = 'proof'")
    check_key(cipher, b64decode(stored), key_file)
    return cipher


def register_tables(connection: Blocking, tables: Mapping[str, PostgresTable]) -> None:
    """Give the tables their ids and indexes, and add the indexes that they lack."""
    if int(read_meta(connection).get("revision", 1)) < REVISION:
        raise SomaError(
            "the database is read-only and its schema needs an upgrade: make it writable"
        )
    update_layouts(tables, connection.execute(LAYOUTS))
    if missing := sorted(name for name, table in tables.items() if not table.id):
        if is_read_only(connection):
            raise SomaError(
                f"the database is read-only, and this version has to add '{missing[0]}' to it: "
                "make it writable, or start the previous version"
            )
        with connection.transaction():
            _lock_schema(connection)
            connection.execute(ADVANCE_TABLE_IDS)
            connection.execute(
                "insert into soma.tables (name, log) select * from unnest(%s::text[], %s::bool[]) "
                "on conflict (name) do nothing",
                (missing, [tables[name].log for name in missing]),
            )
        update_layouts(tables, connection.execute(LAYOUTS))
    if not is_read_only(connection):
        connection.execute(DROP_LAYOUT_OF_0_2)
        for arguments in missing_indexes(tables):
            with connection.transaction():
                if RawCursor(connection).execute(ADD_INDEX, arguments).fetchone() != (True,):
                    break  # the maintenance tries again
        for table in tables.values():
            if table.rules.evict is not None and not table.log:
                _rank_rows(connection, table)
    update_layouts(tables, connection.execute(LAYOUTS))


def update_layouts(tables: Mapping[str, PostgresTable], rows: Iterable[Sequence[Any]]) -> None:
    """Take over the result of `LAYOUTS`. It can be older than the last one, after a failover."""
    for name, table_id, has_states, size, indexes in rows:
        if (table := tables.get(name)) is not None:
            table.id, table.estimate = table_id, size
            # An entry would reveal the values of an encrypted table.
            table.indexes = {} if table.rules.encrypted else _known(tables, table, indexes or ())
            table.has_foreign_indexes = len(table.indexes) < len(indexes or ())
            table.has_server_entries = has_states or table.has_foreign_indexes


def _known(
    tables: Mapping[str, PostgresTable], table: PostgresTable, indexes: Iterable[Sequence[Any]]
) -> dict[Index, StoredIndex]:
    """Return the indexes that this node can maintain, which may be those of other programs."""
    found = {}
    for stored_id, text, complete, has_pending in indexes:
        with suppress(ValueError, KeyError):  # it has an unknown step or state machine
            index = index_of(text)
            index_id = table.index_id(index)
            machine = tables[index.machine] if index.machine else None
            if index_id.hex() == stored_id:
                found[index] = StoredIndex(index_id, machine, complete, bool(has_pending))
    return found


def _lock(connection: Blocking, table: PostgresTable) -> None:
    connection.execute("select soma.lock(array[%s], array[true])", (table_lock(table),))


def _rank_rows(connection: Blocking, table: PostgresTable) -> None:
    """Put rows that were restored, or written without `evict`, first in the eviction order."""
    unranked = f"table_id = {table.id} and rank is null"
    if connection.execute(f"select from soma.rows where {unranked} limit 1").rowcount:
        with connection.transaction():
            _lock(connection, table)
            connection.execute(
                "update soma.rows r set rank = -w.age, uses = 0 from ("
                "select key, row_number() over (order by ctid desc) as age from soma.rows "
                f"where {unranked}) w where r.table_id = {table.id} and r.key = w.key"
            )
