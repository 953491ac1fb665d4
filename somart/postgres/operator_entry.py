"""What the operator's commands use of PostgreSQL. Unlike `entry.py`, it imports no server.

Each function first checks for the driver, without which its modules cannot be imported.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from secrets import token_bytes
from typing import Any

from ..core.backends.backup_file import file_chunks
from ..core.errors import SomaError
from ..core.node.database_url import DatabaseUrl
from .database_checks import require_driver
lazy from ..core.operations.dashboard.signed_commands import KEY_BYTES, VALID_MS
lazy from .planned_move import read_stopped_node
lazy from .sharded.backup import database_snapshot, restore_databases
lazy from .store.connections.connection import connect

# A key that has some time left stays, because another command may be using it.
_RENEW_KEY = """
update soma.secrets set value = %s || int8send(soma.now() + %s)
where name = 'commands' and substring(value from 33) < int8send(soma.now() + %s)"""


def write_backup(
    url: DatabaseUrl, key_file: Path | None, operator: str, write: Callable[[bytes], None]
) -> None:
    """Pass the chunks of a backup of all shards to `write`. Raises SomaError."""
    require_driver()
    with database_snapshot(url, key_file) as snapshot:
        snapshot.audit(operator)
        for chunk in file_chunks(snapshot.header, snapshot.lines()):
            write(chunk)


def restore(
    url: DatabaseUrl,
    header: Mapping[str, Any],
    rows: Callable[[], Iterable[list[Any]]],
    key_file: Path | None,
    report: Callable[[str], None],
    moved_from: Path | None = None,
) -> Counter[str]:
    """Load a backup into unused databases, as `restore_databases` does. Raises SomaError."""
    require_driver()
    source = None if moved_from is None else read_stopped_node(moved_from, header)
    return restore_databases(url, header, rows, key_file, report, source)


def signing_key(url: DatabaseUrl) -> tuple[bytes, int]:
    """Return the key that signs commands for nodes, and the database's time. Raises SomaError."""
    require_driver()
    with connect(url) as connection:
        connection.execute(_RENEW_KEY, (token_bytes(KEY_BYTES), 2 * VALID_MS, VALID_MS))
        query = "select value, soma.now() from soma.secrets where name = 'commands'"
        row = connection.execute(query).fetchone()
    if row is None:
        raise SomaError(f"the row 'commands' of soma.secrets is missing in {url}")
    return row[0], row[1]
