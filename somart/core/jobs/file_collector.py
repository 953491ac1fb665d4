"""Deletes the files that no row holds, and renews the leases of uploads (design/files.md)."""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from itertools import islice

import trio

from ..base import limits
from ..errors import SomaError
from ..storage.fetching import gather
from ..storage.hints import hinted
from ..storage.interface import KeyRange
from ..storage.rows import Key
from ..txn.slots.file_store import FileState, FileStore, chunk_key, files_in
from ..txn.transaction import CURRENT
from .transactions import transact
lazy from ..executor.app import App


class FileCollector:
    """Removes garbage in small transactions. Any number of nodes may do so at the same time."""

    def __init__(self, app: App, store: FileStore) -> None:
        self._app = app
        self._store = store
        self._transact = partial(transact, app, app.top_level[0])

    async def run(self) -> None:
        """Work until cancelled. After a failure of the store, a later pass finds the garbage."""
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._renew_leases)
            tasks.start_soon(self._follow_candidates)
            after = None
            while True:
                with suppress(SomaError):
                    after = await self._collect_page(after)
                is_done = after is None
                await trio.sleep(limits.SWEEP_SECONDS if is_done else limits.FILE_POLL_SECONDS)

    async def collect_all(self) -> None:
        """Delete all garbage now. Raises SomaError."""
        after = await self._collect_page(None)
        while after is not None:
            after = await self._collect_page(after)

    async def _follow_candidates(self) -> None:
        candidates = self._store.candidates
        while True:
            # Each has had a full interval for its commit, which may wait for other nodes.
            waiting = iter(list(candidates))
            await trio.sleep(limits.FILE_POLL_SECONDS)
            while keys := list(islice(waiting, limits.FILE_PAGE_ROWS)):
                for key in keys:
                    del candidates[key]
                with suppress(SomaError):
                    await self._collect(keys)

    async def _renew_leases(self) -> None:
        def renew(file: str) -> None:
            state = self._store.state(file)
            if state is not None and state.leased_until and file in self._store.uploading:
                until = self._app.engine.clock() + limits.FILE_LEASE_MS
                self._store.set_state(file, state._replace(leased_until=until))

        while self._store.files.strong:
            await trio.sleep(limits.FILE_LEASE_MS / 3_000)
            for file in list(self._store.uploading):
                with suppress(SomaError):
                    await self._transact(partial(renew, file))

    async def _collect_page(self, after: Key | None) -> Key | None:
        """Examine the keys that follow one. Return the last, or None at the end of the table."""
        page = KeyRange(after, limit=limits.FILE_PAGE_ROWS)
        keys = await hinted(self._app.engine, lambda reader: reader.keys(self._store.files, page))
        if keys:
            await self._collect(keys)
        return keys[-1] if len(keys) == limits.FILE_PAGE_ROWS else None

    async def _collect(self, keys: Sequence[str]) -> None:
        dropped = await self._dropped_tables(keys)
        for file in await self._transact(partial(self._release, keys, dropped)):
            while await self._transact(partial(self._delete_some, file)):
                await trio.lowlevel.checkpoint()

    async def _dropped_tables(self, keys: Sequence[str]) -> set[str]:
        """Return the tables of holders that this program lacks, and that have no rows any more."""
        engine, files = self._app.engine, self._store.files
        links = [key for key in keys if "/" in key]
        rows = await hinted(
            engine, lambda hints: gather(partial(hints.get, files, k) for k in links)
        )
        names = {row.value[0] for row in rows if row is not None}
        unknown = [name for name in names if engine.known(name) is None]
        return {name for name in unknown if not await engine.stored_rows(name)}

    def _release(self, keys: Sequence[str], dropped: set[str]) -> list[str]:
        """Forget the holders that no longer have their files. Return the unused files."""
        transaction, store = CURRENT.get(), self._store
        # A row that a migration has yet to convert keeps its file for a rollback.
        if self._app.migrations and (rejection := self._app.migrations.unwrap(transaction)):
            raise rejection
        links = [key for key in keys if "/" in key]
        files = list(dict.fromkeys(key.partition("/")[0] for key in keys))
        gather(partial(transaction.get, store.files, key) for key in (*files, *links))
        stale = gather(partial(self._is_stale, link, dropped) for link in links)
        for link in (link for link, is_stale in zip(links, stale, strict=True) if is_stale):
            transaction.write(store.files, link, None)
            if (state := store.state(file := link.partition("/")[0])) is not None:
                store.set_state(file, state._replace(holders=state.holders - 1))
        return [file for file in files if self._unused_state(file) is not None]

    def _is_stale(self, link: str, dropped: set[str]) -> bool:
        transaction = CURRENT.get()
        if (entry := transaction.get(self._store.files, link)) is None:
            return False
        name, key = entry.value
        if (table := self._app.engine.known(name)) is None:
            return name in dropped
        if table.strong != self._store.files.strong:  # since a lone node has formed a cluster
            return False
        return link.partition("/")[0] not in files_in(table, transaction.get(table, key))

    def _unused_state(self, file: str) -> FileState | None:
        state = self._store.state(file)
        if state is None or state.holders or file in self._store.uploading:
            return None
        # A table of one node has no other uploader, so a lease there is that of a killed process.
        is_leased = self._store.files.strong and state.leased_until > self._app.engine.clock()
        return None if is_leased else state

    def _delete_some(self, file: str) -> bool:
        """Delete the last chunks of an unused file, and return whether any remain."""
        if (state := self._unused_state(file)) is None:
            return False
        transaction, store = CURRENT.get(), self._store
        left = max(0, state.chunks - limits.FILE_DELETED_CHUNKS)
        for number in range(left, state.chunks):
            transaction.write(store.chunks, chunk_key(file, number), None)
        if left:
            store.set_state(file, FileState(left, is_deleted=True))
        else:
            transaction.write(store.files, file, None)
        return left > 0
