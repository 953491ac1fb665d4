"""Compares the stored schema with a program at its start, and records the program's schema."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import cached_property, partial
from hashlib import sha256
from typing import Any, NamedTuple

from ..base import limits
from ..errors import SomaError
from ..executor.imported_ids import apply_reserved_ids
from ..executor.old_data import UnconfirmedData
from ..executor.schema_tables import is_shared
from ..jobs.transactions import transact
from ..model.workflow_spec import queue_at
from ..storage.hints import checkpoint
from ..storage.interface import NotFetched, Reader, TableHandle
from ..storage.rows import TableEntry
from ..txn.machines.arrivals import backfill_key
from ..txn.program import ProgramSpec, per_spec
from ..txn.transaction import CURRENT, fetched
from .access import Access
from .before_init import BeforeInit
from .deploy_record import DEPLOY, DeployRecord, DeployTable, version_id
from .lifetimes import PENDING, Lifetimes
from .model import DIGEST, KEY, Schema, SchemaRecord, decode_record, digest_of, schema_of, to_json
lazy from ..backends.sqlite.database import DATABASE
lazy from ..executor.app import App
lazy from ..migrations.runner import run_offline
lazy from .judge import Judge, Verdict
lazy from .migrated import PendingMigrations
lazy from .new_defaults import check_new_defaults
lazy from .old_data import UncheckedData
lazy from .other_versions import OtherVersions
lazy from .rehearsal import rehearse
lazy from .row_copies import RowCopies
lazy from .run_reader import RunReader
lazy from .start_hook import StartHook
lazy from .step_change import step_changes
lazy from .survey import Finding, abandoned_rows

Log = Callable[[str], None]

_UNSETTLED = "?"
"""Ends the stored digest as long as the record has earlier schemas, which each start examines."""

Verdicts = list[tuple[SchemaRecord, "Verdict"]]


class _Stored(NamedTuple):
    """The record and the digest in each table, and the open versions with their schemas."""

    records: list[str | None]
    digests: list[str | None]
    deploy: DeployRecord
    schemas: dict[str, Schema]

    @property
    def completed(self) -> Schema | None:
        """The version from which an open deploy has started."""
        return self.schemas.get(self.deploy.versions[0]) if self.deploy.is_open else None


class SchemaMismatch(SomaError):
    """The program would lose or misread stored data, and must not start."""

    def __init__(self, findings: list[Finding], has_schema: bool = True) -> None:
        lines = "".join(f"\n  {finding}" for finding in findings)
        afresh = "nothing was changed; in development, --fresh archives the stored data"
        if has_schema and any(finding.difference.has_generated_migration for finding in findings):
            lines += (
                "\n`soma migrate --write` writes the missing migrations; if it finds none, as after"
                " `git revert`, pass it the data directory or the database's URL, as in"
                " `soma migrate --write .soma_data`"
            )
        lines += "\nif another branch has stored these rows, merge that branch instead"
        lines += "\nif this is a rollback, first change or delete them on the newer version"
        super().__init__(f"the stored data is incompatible with this program:{lines}\n{afresh}")
        self.findings = findings


def identify(app: App) -> tuple[Schema, str, str, str]:
    """Name an app's version for its peers. Return its schema, digest, mark and that name.

    The mark is the stored digest, which also covers the validations, declarations and policies.
    """
    rules = sorted(one.digest for one in app.rules.constraints) if app.rules else []
    schema, digest, mark, app.deploy.version = _identity(app.spec, tuple(rules))
    return schema, digest, mark, app.deploy.version


@per_spec
def _identity(spec: ProgramSpec, constraints: tuple[str, ...]) -> tuple[Schema, str, str, str]:
    rules = list(constraints)
    schema = schema_of(spec)
    # Like a validation, a backfill lasts until a version without the timeout has run.
    for table, declared in (schema.declarations or {}).items():
        rules += [backfill_key(table, state) for state in declared.timeouts]
    schema = replace(schema, rules=(*rules,))
    digest = digest_of(schema)
    # A program without policies and claims keeps the mark that version 0.4.0 has given it.
    marked: list[object] = [rules, schema.declarations]
    if schema.access != Access():
        marked.append(schema.access)
    mark = f"{digest}+{sha256(to_json(marked).encode()).hexdigest()[:16]}"
    held = (
        f"{cell.soma_path}.{migration.number}"
        for cell in spec.all_cells
        for migration in cell.soma_migrations or ()
        if migration.hold
    )
    return schema, digest, mark, version_id(mark, sorted(held))


class SchemaCheck:
    """The check of one app. `log` receives its warnings."""

    def __init__(self, app: App, log: Log) -> None:
        self._app = app
        self._log = log
        self.schema, self._digest, self._mark, self.version = identify(app)
        self._tables = [table for table in app.schema_tables if table.durable or table.strong]
        self._workflows = [name for name, table in self.schema.tables.items() if table.workflow]
        self._warned: set[str] = set()
        self.is_shared = any(map(is_shared, self._tables))
        self.deploys = DeployTable(app.schema_tables[0])

    @cached_property
    def versions(self) -> OtherVersions:
        """The part of the app that deals with the program's other versions."""
        return self._app.loop.attached(OtherVersions) or OtherVersions(self._app, self.schema)

    def watch_other_versions(self) -> None:
        """Make transactions respect the other versions, if any has written or may write."""
        app, versions = self._app, self.versions
        if self._tables and not app.loop.attached(type(versions)):
            is_replicated = app.engine.has_remote_tables or self.schema.scales
            if is_replicated or versions.fields.may_exist(app.engine.hints()):
                app.loop.attach(versions)

    def admit_known_runs(self) -> None:
        """Continue the runs of other versions that fit, without waiting for other nodes."""
        self._admit_runs(self._hinted(KEY), ())

    async def admit_runs(self) -> None:
        """Continue the runs that fit, of all versions that have started so far."""
        if self._workflows:
            stored = await self.transact(self._stored)
            self._admit_runs(stored.records, stored.schemas.values())

    def _admit_runs(self, records: list[str | None], running: Collection[Schema]) -> None:
        if not self._workflows:
            return
        runs = self._app.continued_runs
        schemas = [*running, *(*decode_record(text).schemas for text in records if text)]
        if retyped := [old for old in schemas if to_json(old.types) != to_json(self.schema.types)]:
            for reader in self._run_readers:
                reader.learn(retyped)
        for table in self._workflows:
            changes = [*step_changes(old, self.schema, table) for old in schemas]
            targets = [(change.was.position, change.continues_at) for change in changes]
            # Versions that differ only below a step share its position, and all must fit.
            unfit = {position for position, target in targets if not target}
            flags = {x.was.position: x.renamed_flags(x.now) for x in changes if x.now}
            runs.admit(table, {old: new for old, new in targets if old not in unfit}, flags)
            self._app.changed_calls.update(
                queue_at(table, change.was.position)
                for change in changes
                if change.invalidates_jobs
            )

    @cached_property
    def _run_readers(self) -> list[RunReader]:
        """Have the app read runs and their jobs through readers, which cost time at each step."""
        app, readers = self._app, []
        copies = RowCopies(app, self.schema)
        app.job_arguments.convert_copies = copies.current
        for table in self._workflows:
            readers.append(reader := RunReader(app.codecs, copies, self.schema, table))
            app.continued_runs.read_through(table, reader.read)
        return readers

    @property
    def must_migrate(self) -> bool:
        """Whether a migration may have to finish before the program serves."""
        return self._app.migrations is not None and self._app.migrations.delays_start

    async def pending(self) -> PendingMigrations | None:
        """Return the unfinished migrations. Raises SomaError if the program is too old."""
        app = self._app
        if app.migrations is None:
            return None
        found = (await self.transact(app.migrations.read_fences)).items()
        fences = {one.cell.soma_path: fence for one, (fence, _) in found}
        unrecorded = [one.cell.soma_path for one, (_, lacks_digests) in found if lacks_digests]
        return PendingMigrations(app.spec, self.schema, fences, unrecorded)

    def _hinted(self, key: str) -> list[str | None]:
        """Return this node's latest value of a key in each table, or None if it knows none."""
        try:
            entries = [self._app.engine.hints().get(table, key) for table in self._tables]
        except NotFetched, SomaError:
            return [None]
        return [None if entry is None else entry.value for entry in entries]

    @property
    def is_settled(self) -> bool:
        """Whether the data is known to fit, so that there is nothing to check."""
        is_own = not (self.is_shared or self.must_migrate)
        is_own = is_own and not any(self._hinted(PENDING))
        return is_own and all(found == self._mark for found in self._hinted(DIGEST))

    @property
    def ran_last(self) -> bool:
        """Whether this node knows the program as the last one that has started."""
        if self.must_migrate or any(self._hinted(PENDING)):
            return False
        deploy: Any = self._hinted(DEPLOY)[0] if self.is_shared else None
        if deploy and deploy["versions"] != [self.version]:
            return False
        return all((found or "").startswith(self._mark) for found in self._hinted(DIGEST))

    @property
    def has_warnings(self) -> bool:
        """Whether the last start has left differences unsettled."""
        return any((found or "").endswith(_UNSETTLED) for found in self._hinted(DIGEST))

    def adopt(self) -> bool:
        """Record the schema without an event loop if there is none yet, and return whether so."""
        if any(self._hinted(KEY)) or self.must_migrate or self._app.unchecked_tables:
            return False
        record = SchemaRecord().followed_by(self.schema, self._digest, [], [])
        with self._app.transaction():
            for table in self._tables:
                self._write(table, record)
        return True

    def report_abandoned_data(self) -> None:
        """Report what the cells have stored in a directory that the program no longer opens.

        The directory is not kept open, because other programs may use it. Raises SchemaMismatch.
        """
        folder = getattr(self._app.engine, "data_dir", None)
        if self._tables or folder is None:
            return
        if not (folder / DATABASE).exists():
            return
        if findings := abandoned_rows(folder, self.schema):
            raise SchemaMismatch(findings)

    def repeat_warnings(self) -> None:
        """Log the warnings of the last start, for a caller that does not wait for `run`."""
        for stored in filter(None, self._hinted(KEY)):
            self._warn(decode_record(stored).warnings)

    async def join(self) -> None:
        """Check and record the schema, without any effect on what other nodes may do.

        Raises SchemaMismatch, or SomaError if the store fails.
        """
        while self._tables and not await self._attempt():
            pass  # another node has recorded its schema meanwhile
        self.watch_other_versions()

    async def rewrite_rows(self, hook: StartHook | None = None) -> None:
        """Run the offline migrations, and apply the changes of `ttl`. Raises SomaError.

        Before it changes the first row, it has the `hook` succeed.
        """
        app = self._app
        if self.must_migrate:
            with app.startup.busy("a migration is in progress", limits.START_HOLD_SECONDS):
                await rehearse(app, self._log)
                await run_offline(app, self._log, gate=hook.before_migration if hook else None)
        for lifetimes in (Lifetimes(app, table) for table in self._tables):
            has_work = partial(self.transact, partial(lifetimes.next_table, self.schema))
            if hook and hook.is_awaited and await has_work():
                await hook.settle()
            while await self.transact(partial(lifetimes.step, self.schema)):
                await checkpoint()

    def deploy_record(self, reader: Reader) -> DeployRecord:
        """Return the stored record, with any version that an earlier Soma has started."""
        deploy, entry = self.deploys.record(reader), reader.get(self._tables[0], DIGEST)
        if entry is None or (mark := entry.value.removesuffix(_UNSETTLED)) == deploy.mark:
            return deploy
        return deploy.joined_by(version_id(mark))

    def _is_recorded(self) -> bool:
        is_sole = not self.is_shared or self.deploys.record(CURRENT.get()).versions == [
            self.version
        ]
        return set(self._read(DIGEST)) <= {self._mark} and is_sole

    def _stored(self) -> _Stored:
        transaction = CURRENT.get()
        deploy = self.deploy_record(transaction) if self.is_shared else DeployRecord()
        schemas = self.deploys.schemas(transaction, deploy.versions)
        return _Stored(self._read(KEY), self._read(DIGEST), deploy, schemas)

    async def _attempt(self) -> bool:
        if await self.transact(self._is_recorded):
            return True
        stored = await self.transact(self._stored)
        self._admit_runs(stored.records, stored.schemas.values())
        deploy = stored.deploy.joined_by(self.version)
        try:
            verdicts = await self._accepted(stored, has_other_writers=deploy.is_open)
        except UnconfirmedData:
            if await self.transact(self._stored) == stored:
                raise
            return False  # the rows may be those of a node that has started meanwhile
        before = verdicts[0][0]
        if before.schemas and self._digest not in before.accepted:  # a rollback must not fail
            await check_new_defaults(self._app, before.schemas[0])
        if not stored.deploy.is_open:
            deploy = deploy._replace(accepted=before.accepted)

        def store() -> None:
            if before.accepted:
                has_run, completed = self._digest in before.accepted, stored.completed
                self.versions.fields.record(
                    CURRENT.get(), before, has_run, completed or before.schemas[0]
                )
            if deploy.is_open:
                self.versions.repeat_announcement(stored.schemas[deploy.versions[0]])
            self._store(stored, verdicts)
            if self.is_shared:
                self.deploys.store(CURRENT.get(), deploy._replace(mark=self._mark))
                for version, schema in {**stored.schemas, self.version: self.schema}.items():
                    self.deploys.store_schema(CURRENT.get(), version, schema)

        return await self._change(stored, store)

    def _store(self, stored: _Stored, verdicts: Verdicts) -> None:
        for table, before, digest, (record, verdict) in zip(
            self._tables, stored.records, stored.digests, verdicts, strict=True
        ):
            warnings = list(dict.fromkeys(map(str, verdict.tolerated)))
            self._warn(warnings)
            after = record.followed_by(self.schema, self._digest, verdict.unsettled, warnings)
            for last in record.schemas[:1]:
                self._forget_validations(table, last)
                # A shorter `ttl` waits for the completion, but under a longer one, rows would be
                # lost meanwhile.
                lifetimes = Lifetimes(self._app, table)
                lifetimes.plan(last, self.schema, only_extensions=is_shared(table))
                if not self.is_shared:
                    BeforeInit(self._app).record(last)
            if to_json(after) != before or not (digest or "").startswith(self._mark):
                self._write(table, after)
            for pair in verdict.overtaken:
                self._advance(*pair)
        apply_reserved_ids(self._app)

    async def complete(self, seen: DeployRecord) -> bool:
        """Fence the other versions. Return False if a node has started since `seen` was read.

        Raises SchemaMismatch if they have written rows that do not fit, and then fences nobody.
        """
        stored = await self.transact(self._stored)
        if stored.deploy != seen:
            return False
        verdicts = await self._accepted(stored, accepted=seen.accepted)
        if any(verdict.contested for _, verdict in verdicts):
            # Examine the rows again, once no other node can add one that does not fit.
            if not await self._change(stored, partial(self._fence, stored, self.version)):
                return False
            stored = await self.transact(self._stored)
            if stored.deploy.completing != self.version:
                return False
            try:
                verdicts = await self._accepted(stored, accepted=seen.accepted)
            except SchemaMismatch:
                await self._change(stored, partial(self._fence, stored, ""))
                raise
        return await self._change(stored, partial(self._conclude, stored, verdicts))

    async def _change(self, stored: _Stored, write: Callable[[], None]) -> bool:
        """Call `write` in a transaction if the records are still `stored`, and return whether."""

        def body() -> bool:
            if self._stored() != stored:
                return False
            transaction = CURRENT.get()
            mark = transaction.savepoint()
            try:
                write()
            except NotFetched:  # the repetition must not see these writes
                transaction.rollback(mark)
                raise
            return True

        return await self.transact(body)

    def _fence(self, stored: _Stored, completing: str) -> None:
        """Hold all nodes to the schema of the `completing` version, or else of the first."""
        deploy = stored.deploy
        is_rollback = not completing or self._digest in deploy.accepted
        self.versions.announce(stored.schemas[completing or deploy.versions[0]], is_rollback)
        mark = (stored.digests[0] or "").removesuffix(_UNSETTLED)
        self.deploys.store(CURRENT.get(), deploy._replace(completing=completing, mark=mark))

    def _conclude(self, stored: _Stored, verdicts: Verdicts) -> None:
        transaction, table = CURRENT.get(), self._tables[0]
        self._fence(stored, self.version)
        self._store(stored, verdicts)
        for version, schema in stored.schemas.items():
            if version != self.version:
                self._forget_validations(table, schema)
                Lifetimes(self._app, table).plan(schema, self.schema)
                self.deploys.store_schema(transaction, version, None)
        accepted = [*verdicts[0][0].accepted, self._digest]
        self.deploys.store(
            transaction, DeployRecord([self.version], stored.deploy.serial, self._mark, accepted)
        )

    def _warn(self, warnings: Collection[str]) -> None:
        for text in warnings:
            if text not in self._warned:
                self._warned.add(text)
                self._log(f"warning: the stored data is incompatible with this program: {text}")

    async def transact[T](self, body: Callable[[], T]) -> T:
        found: T = await transact(self._app, self._app.top_level[0], partial(fetched, body))
        return found

    def _read(self, key: str) -> list[str | None]:
        entries = [CURRENT.get().get(table, key) for table in self._tables]
        return [None if entry is None else entry.value for entry in entries]

    def _write(self, table: TableHandle, record: SchemaRecord) -> None:
        digest = self._mark + _UNSETTLED if len(record.schemas) > 1 else self._mark
        CURRENT.get().write(table, KEY, TableEntry(to_json(record)))
        CURRENT.get().write(table, DIGEST, TableEntry(digest))

    def _forget_validations(self, table: TableHandle, other: Schema) -> None:
        """Keep only the validations that both versions have."""
        for key in sorted({*(other.rules or ())} ^ {*(self.schema.rules or ())}):
            CURRENT.get().write(table, key, None)

    def _advance(self, behind: str, ahead: str) -> None:
        transaction, tables = CURRENT.get(), self._app.counters
        entries = [transaction.get(tables[path], "next_id") for path in (behind, ahead)]
        highest = max((entry.value for entry in entries if entry is not None), default=0)
        transaction.write(tables[behind], "next_id", TableEntry(highest))

    async def _accepted(
        self,
        stored: _Stored,
        has_other_writers: bool = False,
        accepted: Sequence[str] = (),
    ) -> Verdicts:
        """Judge each record, the shared one as if only the `accepted` programs had started."""
        data = UncheckedData(self._app, self.schema)
        judge = Judge(self._app, self.schema, await self.pending(), has_other_writers)
        verdicts = []
        for table, text in zip(self._tables, stored.records, strict=True):
            # Without a record of its own, a node's data is new or restored.
            record = await data.record(table, text, fallback=stored.records[0])
            scope = is_shared(table) if self._tables[1:] else None
            judged = (
                replace(record, accepted=(*accepted,)) if accepted and is_shared(table) else record
            )
            completed = stored.completed if is_shared(table) else None
            verdicts.append((record, await judge.verdict(judged, self._digest, scope, completed)))
        if fatal := [*verdict.fatal for _, verdict in verdicts]:
            raise SchemaMismatch(fatal, has_schema=any(stored.records))
        return verdicts
