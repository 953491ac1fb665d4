"""Backups of all databases of a service, be it one or several, and restores into new ones."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import trio

from ...core.backends.backup_file import Report
from ...core.base import limits
from ...core.errors import UNAVAILABLE, SomaError
from ...core.node.database_url import FIRST, DatabaseUrl
from ...core.storage.rows import Key
from ..store.administration.backup import DatabaseSnapshot, begin_snapshot
from ..store.administration.catalog import PLACEMENT
from ..store.administration.restore import MoveSource, load_backup, restoring
from ..store.administration.restored_indexes import build_indexes
from ..store.batches.locks import table_lock
from ..store.connections.connection import Blocking, Pool, connect
from .identity import (
    check_identity,
    first_placement,
    match_urls,
    new_identity,
    read_placement,
    require_distinct,
    require_prepared_transactions,
    write_identity,
)
from .layout import Layout, Placement
from .participants import DatabaseSite
from .positions import require_current
from .two_phase import recover

_PAUSE = "select soma.lock(array[%s | id], array[true]) from soma.tables where name = %s"


@contextmanager
def database_snapshot(url: DatabaseUrl, key_file: Path | None) -> Iterator[DatabaseSnapshot]:
    """Open a snapshot of all shards. Errors in the block become SomaError."""
    with connect(url) as first:
        with first.transaction():
            begin_snapshot(first)
            placement = read_placement(first, url)
            if placement is None or placement.members == (FIRST,):
                yield DatabaseSnapshot(first, key_file, lambda _table: [first])
                return
        urls = match_urls(url.all, placement, lambda _line: None)
        with _common_snapshot(urls, placement) as connections:

            def holders(table: str) -> list[Blocking]:
                names = (
                    (FIRST,) if placement.is_reference(table) else placement.sources(table, None)
                )
                return [connections[name] for name in names]

            yield DatabaseSnapshot(connections[FIRST], key_file, holders)


@contextmanager
def _common_snapshot(
    urls: Mapping[str, DatabaseUrl], placement: Placement
) -> Iterator[dict[str, Blocking]]:
    """Begin a snapshot in each database while the commits of all pause."""
    with ExitStack() as snapshots:
        readers = {name: snapshots.enter_context(connect(url)) for name, url in urls.items()}
        require_current(readers, urls)  # a restore of the backup would hide the loss
        trio.run(_finish_prepared, urls)
        with ExitStack() as pause:
            pausers = [pause.enter_context(connect(url)) for url in urls.values()]
            for connection in pausers:
                pause.enter_context(connection.transaction())
                connection.execute(_PAUSE, (table_lock(None), PLACEMENT))
            for connection in readers.values():
                snapshots.enter_context(connection.transaction())
                begin_snapshot(connection)
        for name, connection in readers.items():
            check_identity(connection, urls[name], placement, name)
        if read_placement(readers[FIRST], urls[FIRST]) != placement:
            raise SomaError("resharding has just begun or ended: try again")
        yield readers


async def _finish_prepared(urls: Mapping[str, DatabaseUrl]) -> None:
    """Finish the commits that a killed node has left, whose locks would block the pause.

    Running nodes would do so too, but there may be none.
    """

    def site(name: str) -> DatabaseSite:
        if name not in pools:
            raise SomaError(f"shard {name} is not a member", UNAVAILABLE)
        return DatabaseSite(name, pools[name])

    with ExitStack() as stack:
        pools = {name: stack.enter_context(closing(Pool(url, 1))) for name, url in urls.items()}
        for name, url in urls.items():
            left = set(await site(name).prepared())
            longest = max((transaction.timeout for transaction in left), default=0)
            deadline = trio.current_time() + longest + limits.POSTGRES_SECONDS
            while left.intersection(await site(name).prepared()):
                if trio.current_time() > deadline:
                    raise SomaError(f"{url} has a transaction in doubt: start a node to finish it")
                await trio.sleep(limits.SHARD_RECOVERY_SECONDS)
                await recover(urls, site)


def restore_databases(
    url: DatabaseUrl,
    header: Mapping[str, Any],
    lines: Callable[[], Iterable[list[Any]]],
    key_file: Path | None,
    report: Report,
    source: MoveSource | None = None,
) -> Counter[str]:
    """Load a backup, and return the number of omitted rows of each [local] slot.

    `lines` is called once for each database. Raises SomaError, and then leaves them as they were.
    """
    if not url.further:
        with restoring(url, header) as connection:
            omitted = load_backup(
                connection, header, lines(), key_file, lambda _table, _key: True, source
            )
            if source is not None:
                source.store_secrets(connection)
            build_indexes(connection, header, report)
        return omitted
    if "distribution" not in header:
        raise SomaError(
            "the backup does not record which slots are sharded: restore it into one database, "
            "start a program with `shard` on that, and add the others with `soma reshard`"
        )
    require_distinct(url.all)
    placement = first_placement(new_identity(), url.all, header["distribution"])
    with ExitStack() as stack:  # the first database commits last
        connections = [stack.enter_context(restoring(one, header)) for one in url.all]
        for one, connection in zip(url.all, connections, strict=True):
            require_prepared_transactions(connection, one)
        for name, connection in zip(placement.members, connections, strict=True):
            is_held = partial(_is_held, placement.current, name)
            omitted = load_backup(connection, header, lines(), key_file, is_held, source)
            build_indexes(connection, header, report)
            write_identity(connection, placement, name)
        if source is not None:
            source.store_secrets(connections[0])
    return omitted


def _is_held(layout: Layout, name: str, table: str, key: Key) -> bool:
    return name in layout.holders(table, key)
