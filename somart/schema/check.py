"""Compares the stored schema with a program at its start, and records the program's schema."""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from hashlib import sha256
from typing import TYPE_CHECKING, TypeVar

from ..backends.sqlite.database import DATABASE
from ..base import limits
from ..errors import SomaError
from ..executor.schema_tables import is_shared
from ..jobs.transactions import transact
from ..model.migration_spec import WrongVersion
from ..storage.hints import checkpoint
from ..storage.interface import NotFetched, TableHandle
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT, fetched
from .lifetimes import PENDING, Lifetimes
from .migrated import PendingMigrations
from .model import DIGEST, KEY, Schema, SchemaRecord, decode_record, digest_of, schema_of, to_json

if TYPE_CHECKING:
    import trio

    from ..executor.app import App
    from .judge import Verdict
    from .other_versions import OtherVersions
    from .survey import Finding

Log = Callable[[str], None]
T = TypeVar("T")

_UNSETTLED = "?"
"""Ends the stored digest as long as the record has earlier schemas, which each start examines."""
_ANNOUNCING = "announcing"
"""Replaces the stored digest while a program has announced a schema that is not recorded."""


class SchemaMismatch(SomaError):
    """The program would lose or misread stored data, and must not start."""

    def __init__(self, findings: list[Finding]) -> None:
        lines = "".join(f"\n  {finding}" for finding in findings)
        afresh = "nothing was changed; in development, --fresh archives the stored data"
        super().__init__(f"the stored data is incompatible with this program:{lines}\n{afresh}")


class SchemaCheck:
    """The check of one app. `log` receives its warnings."""

    def __init__(self, app: App, log: Log) -> None:
        self._app = app
        self._log = log
        rules = sorted(one.digest for one in app.rules.constraints) if app.rules else ()
        self._schema = replace(schema_of(app.spec), rules=(*rules,))
        self._digest = digest_of(self._schema)
        self._mark = f"{self._digest}+{sha256(''.join(rules).encode()).hexdigest()[:16]}"
        """The stored digest, which also covers the validations."""
        self._tables = [table for table in app.schema_tables if table.durable or table.strong]
        self._warned: set[str] = set()

    @cached_property
    def _versions(self) -> OtherVersions | None:
        """The part of a program with an edition that deals with its other versions."""
        if self._app.migrations is None and self._app.added_fields is None:
            return None
        from .other_versions import OtherVersions

        return self._app.loop.attached(OtherVersions) or OtherVersions(self._app, self._schema)

    def watch_other_versions(self) -> None:
        """Make transactions respect the other versions, if any has written or may write."""
        app, versions = self._app, self._versions
        if versions is not None and self._tables and not app.loop.attached(type(versions)):
            is_replicated = app.engine.has_remote_tables or self._schema.scales
            if is_replicated or versions.fields.may_exist(app.engine.hints()):
                app.loop.attach(versions)

    @property
    def must_migrate(self) -> bool:
        """Whether a migration may have to finish before the program serves."""
        return self._app.migrations is not None and self._app.migrations.delays_start

    async def pending(self) -> PendingMigrations | None:
        """Return the unfinished migrations. Raises SomaError if the program is too old."""
        app = self._app
        if app.migrations is None:
            return None
        found = (await self._transact(app.migrations.read_fences)).items()
        fences = {one.cell.soma_path: fence for one, (fence, _) in found}
        unrecorded = [one.cell.soma_path for one, (_, lacks_digests) in found if lacks_digests]
        return PendingMigrations(app.spec, self._schema, fences, unrecorded)

    def _hinted(self, key: str) -> list[str | None]:
        """Return this node's latest value of a key in each table, or None if it knows none."""
        try:
            entries = [self._app.engine.hints().get(table, key) for table in self._tables]
        except (NotFetched, SomaError):
            return [None]
        return [None if entry is None else entry.value for entry in entries]

    @property
    def is_settled(self) -> bool:
        """Whether the data is known to fit, so that there is nothing to check."""
        is_own = not (any(map(is_shared, self._tables)) or self.must_migrate)
        is_own = is_own and not any(self._hinted(PENDING))
        return is_own and all(found == self._mark for found in self._hinted(DIGEST))

    @property
    def ran_last(self) -> bool:
        """Whether this node knows the program as the last one that has started."""
        if self.must_migrate or any(self._hinted(PENDING)):
            return False
        return all((found or "").startswith(self._digest) for found in self._hinted(DIGEST))

    @property
    def has_warnings(self) -> bool:
        """Whether the last start has left differences unsettled."""
        return any((found or "").endswith(_UNSETTLED) for found in self._hinted(DIGEST))

    def adopt(self) -> bool:
        """Record the schema without an event loop if there is none yet, and return whether so."""
        if any(self._hinted(KEY)) or self.must_migrate:
            return False
        record = SchemaRecord().followed_by(self._schema, self._digest, [], [])
        with self._app.transaction():
            for table in self._tables:
                self._write(table, record)
        return True

    def report_abandoned_data(self) -> None:
        """Report what the cells have stored in a directory that the program no longer opens.

        The directory is not kept open, because other programs may use it. Raises SchemaMismatch.
        """
        folder = getattr(self._app.engine, "data_dir", None)
        if self._tables or folder is None or not (folder / DATABASE).exists():
            return
        from .survey import abandoned_rows

        found = abandoned_rows(folder, self._schema)
        if found and self._app.spec.has.enforced_schema:
            raise SchemaMismatch(found)
        self._warn(list(map(str, found)))

    def repeat_warnings(self) -> None:
        """Log the warnings of the last start, for a caller that does not wait for `run`."""
        for stored in filter(None, self._hinted(KEY)):
            self._warn(decode_record(stored).warnings)

    async def run(self) -> None:
        """Check and record the schema. Raises SchemaMismatch, or SomaError if the store fails."""
        while self._tables and not await self._attempt():
            pass  # another node has recorded its schema meanwhile
        self.watch_other_versions()
        if self.must_migrate:
            from ..migrations.runner import run_offline

            await run_offline(self._app, self._log)
        for table in self._tables:
            while await self._transact(Lifetimes(self._app, table).step):
                await checkpoint()

    async def _attempt(self) -> bool:
        if set(await self._transact(partial(self._read, DIGEST))) <= {self._mark}:
            return True
        stored = await self._transact(partial(self._read, KEY))
        verdicts = await self._accepted(stored)
        if any(verdict.contested for _, verdict in verdicts) and self._versions is not None:
            verdicts = await self._accepted_once_announced(stored, verdicts[0][0])
        records = []
        for record, verdict in verdicts:
            warnings = list(dict.fromkeys(map(str, verdict.tolerated)))
            self._warn(warnings)
            retained = verdict.unsettled
            records.append(record.followed_by(self._schema, self._digest, retained, warnings))

        def store() -> bool:
            if self._read(KEY) != stored:
                return False
            self._read(PENDING)  # before any write, since a missing row repeats this function
            self._tell_other_versions(verdicts[0][0])
            is_marked = _ANNOUNCING in self._read(DIGEST)
            for table, before, record in zip(self._tables, stored, records, strict=True):
                if last := before or stored[0]:  # restored data may have only the shared record
                    self._follow_constraints(table, decode_record(last).schemas[0])
                if to_json(record) != before or is_marked:
                    self._write(table, record)
            for pair in (pair for _, verdict in verdicts for pair in verdict.overtaken):
                self._advance(*pair)
            return True

        return bool(await self._transact(store))

    async def _accepted(self, stored: list[str | None]) -> list[tuple[SchemaRecord, Verdict]]:
        verdicts = await self._verdicts(stored)
        if fatal := [finding for _, verdict in verdicts for finding in verdict.fatal]:
            raise SchemaMismatch(fatal)
        return verdicts

    async def _accepted_once_announced(
        self, stored: list[str | None], before: SchemaRecord
    ) -> list[tuple[SchemaRecord, Verdict]]:
        """Examine the rows again, once no other node can add one that does not fit."""

        def announce(schema: Schema, is_rollback: bool) -> None:
            if self._versions is not None and self._read(KEY) == stored:
                self._versions.announce(schema, is_rollback)
                CURRENT.get().write(self._tables[0], DIGEST, TableEntry(_ANNOUNCING))

        await self._transact(partial(announce, self._schema, self._digest in before.accepted))
        try:
            return await self._accepted(stored)
        except SchemaMismatch:
            await self._transact(partial(announce, before.schemas[0], True))
            raise

    def _warn(self, warnings: Collection[str]) -> None:
        for text in warnings:
            if text not in self._warned:
                self._warned.add(text)
                self._log(f"warning: the stored data is incompatible with this program: {text}")

    async def _transact(self, body: Callable[[], T]) -> T:
        found: T = await transact(self._app, self._app.top_level[0], partial(fetched, body))
        return found

    def _read(self, key: str) -> list[str | None]:
        entries = [CURRENT.get().get(table, key) for table in self._tables]
        return [None if entry is None else entry.value for entry in entries]

    def _write(self, table: TableHandle, record: SchemaRecord) -> None:
        digest = self._mark + _UNSETTLED * bool(record.schemas[1:])
        CURRENT.get().write(table, KEY, TableEntry(to_json(record)))
        CURRENT.get().write(table, DIGEST, TableEntry(digest))

    def _follow_constraints(self, table: TableHandle, old: Schema) -> None:
        """Keep only the validations that both versions have, and note the changes of `ttl`."""
        for key in sorted({*(old.rules or ())} ^ {*(self._schema.rules or ())}):
            CURRENT.get().write(table, key, None)
        Lifetimes(self._app, table).plan(old, self._schema)

    def _tell_other_versions(self, before: SchemaRecord) -> None:
        if self._versions is not None and before.accepted:
            has_run = self._digest in before.accepted
            self._versions.announce(self._schema, has_run, before.accepted[-1] != self._digest)
            self._versions.fields.record(CURRENT.get(), before, has_run)

    def _advance(self, behind: str, ahead: str) -> None:
        transaction, tables = CURRENT.get(), self._app.counters
        entries = [transaction.get(tables[path], "next_id") for path in (behind, ahead)]
        highest = max((entry.value for entry in entries if entry is not None), default=0)
        transaction.write(tables[behind], "next_id", TableEntry(highest))

    async def _verdicts(self, stored: list[str | None]) -> list[tuple[SchemaRecord, Verdict]]:
        from .judge import Judge

        judge = Judge(self._app, self._schema, await self.pending())
        found = []
        for table, text in zip(self._tables, stored, strict=True):
            text = text or stored[0]  # a node without a record of its own has new or restored data
            record = (
                SchemaRecord() if text is None else decode_record(text).recognizing(self._schema)
            )
            scope = is_shared(table) if self._tables[1:] else None
            found.append((record, await judge.verdict(record, self._digest, scope)))
        return found


async def check_schema(app: App, log: Log, nursery: trio.Nursery) -> None:
    """Start the check in `nursery`, and return when the program may serve.

    A failed check is repeated, as a cluster may have no quorum yet. Only a changed program with an
    edition waits for that. A mismatch is raised as SchemaMismatch in the nursery.
    """
    import trio

    check = SchemaCheck(app, log)
    check.report_abandoned_data()
    check.watch_other_versions()
    if check.is_settled:
        return
    tried, done, is_known = trio.Event(), trio.Event(), check.ran_last

    async def keep_trying() -> None:
        while not done.is_set():
            try:
                await check.run()
                done.set()
            except (SchemaMismatch, WrongVersion):
                raise
            except SomaError as error:
                if app.spec.has.enforced_schema and not (tried.is_set() or is_known):
                    log(f"waiting to compare the program with the stored schema: {error}")
                tried.set()
                await trio.sleep(limits.SCHEMA_RETRY_SECONDS)
        tried.set()

    nursery.start_soon(keep_trying)
    if not is_known:
        await (done if app.spec.has.enforced_schema else tried).wait()
    elif check.has_warnings:
        with trio.move_on_after(limits.SCHEMA_RECHECK_SECONDS):
            await tried.wait()
        if not done.is_set():
            check.repeat_warnings()


def check_schema_blocking(app: App, log: Log) -> None:
    """Check the schema of a standalone app without a running event loop. Raises SomaError."""
    _compare_blocking(app, log)
    if app.rules is not None:
        from .validation import Validation

        Validation(app, log).run_briefly()


def _compare_blocking(app: App, log: Log) -> None:
    check = SchemaCheck(app, log)
    check.report_abandoned_data()
    check.watch_other_versions()
    if check.is_settled:
        return
    with suppress(SomaError):  # reading needs no room on the disk
        if check.adopt():
            return
    import trio

    trio.run(_run_once, check, app)


async def check_schema_once(app: App, log: Log) -> None:
    """Check the schema of an app that needs no quorum. Raises SomaError."""
    check = SchemaCheck(app, log)
    check.report_abandoned_data()
    check.watch_other_versions()
    if not check.is_settled:
        await _run_once(check, app)


async def _run_once(check: SchemaCheck, app: App) -> None:
    import trio

    try:
        with trio.move_on_after(limits.SCHEMA_RECHECK_SECONDS if check.ran_last else float("inf")):
            return await check.run()
        check.repeat_warnings()
    except SomaError as error:
        if isinstance(error, SchemaMismatch) or app.spec.has.enforced_schema:
            raise
