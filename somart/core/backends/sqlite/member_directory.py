"""Keeps standalone processes out of the data directory of a cluster member with strong memory.

A write that bypasses the Raft log would exist on this one replica, and strong reads would differ
between nodes. Eventual and causal memory need no such guard: a member gives versions to what was
written without it (`cluster/eventual/standalone_import.py`).
"""

import json
from pathlib import Path

lazy import apsw
lazy from msgspec.msgpack import decode

from .disk_health import storage_error

MEMBERS = "#cluster.members"
RAFT_META = "#raft.meta"
_RAFT_LOG = "#raft.log"


def catalogue(connection: apsw.Connection) -> dict[str, str]:
    """Return the names of the SQL tables by the names of Soma's tables."""
    if not connection.execute("SELECT 1 FROM sqlite_master WHERE name = 'soma_tables'").fetchall():
        return {}
    rows = connection.execute("SELECT name, tbl FROM soma_tables")
    return {str(name): str(table) for name, table in rows}


def other_members(connection: apsw.Connection, tables: dict[str, str]) -> list[str]:
    """Return the ids of the other members that the directory knows, removed ones included: these
    may return with their logs."""
    if MEMBERS not in tables:
        return []
    rows = connection.execute(f'SELECT key, value FROM "{tables[MEMBERS]}"').fetchall()
    return sorted(str(key) for key, value in rows if key != "#me" and json.loads(str(value)))


def reject_etcd_member(connection: apsw.Connection, folder: Path) -> None:
    """Raise SomaError if the directory's node had its strong memory in etcd.

    Only such a member has intents for strong memory, but neither a Raft log nor the stored schema.
    """
    tables = catalogue(connection).keys()
    if {MEMBERS, "#intent"} <= tables and tables.isdisjoint((RAFT_META, "#schema")):
        raise storage_error(
            f"'{folder}' is the data directory of a node whose strong memory is in etcd, which "
            "this version does not support: run `soma backup-etcd`, and restore that backup"
        )


def reject_strong_member(connection: apsw.Connection, folder: Path) -> None:
    """Raise SomaError if the directory has a Raft log that it shares with other members."""
    tables = catalogue(connection)
    if RAFT_META not in tables or not other_members(connection, tables):
        return
    if connection.execute(f'SELECT 1 FROM "{tables[RAFT_META]}" LIMIT 1').fetchall():
        raise storage_error(
            f"'{folder}' is the data directory of a cluster member with strong memory, and a write "
            "outside the cluster would make its replicas differ: start the node (`soma serve`, "
            "with the program's `scale` section) and call the handler over HTTP, or work on a copy "
            "(`soma backup`, then `soma restore` into a fresh folder)"
        )


def reject_unapplied_log(connection: apsw.Connection, folder: Path) -> None:
    """Raise SomaError if acknowledged writes may be in the Raft log, but not yet in the tables."""
    tables = catalogue(connection)
    if _RAFT_LOG not in tables:
        return
    state = connection.execute(
        f"""SELECT value FROM "{tables[RAFT_META]}" WHERE key = 'applied'"""
    ).get
    unapplied = (
        f"""SELECT 1 FROM "{tables[_RAFT_LOG]}" WHERE key > ? AND type LIKE '%/data' LIMIT 1"""
    )
    if connection.execute(unapplied, [decode(state)[0] if state else 0]).get:
        raise storage_error(
            f"the node of '{folder}' did not stop cleanly, and its last writes are only in its Raft"
            " log: start it with `soma serve`, wait until it is ready, and stop it"
        )
