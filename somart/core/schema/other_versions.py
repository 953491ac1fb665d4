"""Keeps a node from writing what another version would misread (design/schemas.md)."""

from collections.abc import Iterator, Sequence
from functools import partial

from ..errors import UNAVAILABLE, SomaError
from ..executor.schema_tables import is_shared
from ..migrations.reader import OUTDATED_POLICIES, MigratingReader
from ..storage.interface import Reader, TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.transaction import CURRENT, Transaction, fetched
from ..values import Value
from .deploy_record import DeployTable
from .difference import Difference, Impact
from .model import SLOT, Schema, SchemaRecord, decode_record, to_json
from .unknown_fields import UnknownFields
lazy from ..executor.app import App
lazy from .coexistence import (
    between_versions,
    delayed_writes,
    misread_rows,
    outdated_access,
    unreadable_old_forms,
)

_ANNOUNCEMENT = "announcement"
"""The key of the last completed version's schema in the table of the stored schema."""
_ANNOUNCED = "#announced"
"""The key, among the added fields, that tells cells without a fence of an announcement."""
_FENCED = "another version of the program has been deployed, and forbids this write"
_NOT_YET = (
    "the previous version could not read this write, and the deploy is not complete."
    " On the way back to that version"
)
"""Precedes a difference from the new schema to the old one, in which an addition is a removal."""


class _OldForms(LoopExtension):
    """Rejects the `forbidden` rows of slots that are stored in the old form of a migration."""

    stage = Stage.ENCODE  # attached after `Migrations`, which puts the rows into that form

    def __init__(self) -> None:
        self.forbidden: list[Difference] = []

    async def before_commit(self, transaction: Transaction) -> None:
        if self.forbidden and not transaction.unchecked:
            for table in transaction.writes:
                if problem := first_violation(self.forbidden, transaction, table):
                    raise SomaError(f"{_NOT_YET}: {problem}", UNAVAILABLE)


class OtherVersions(LoopExtension):
    """Rejects the writes that the other version forbids, and keeps the fields that only it knows.

    During a deploy, the new version holds back for the `protected` ones. Its completion announces
    its schema, which binds the others.
    Each transaction reads its cell's fence anyway, and learns of an announcement from that.
    """

    stage = Stage.CHECK

    def __init__(self, app: App, schema: Schema) -> None:
        self._app = app
        self._schema = schema
        self.fields = UnknownFields(app, schema)
        self._guarded = app.migrations.guarded if app.migrations else {}
        self._cells = (
            [one for one in app.migrations.cells if one.is_shared] if app.migrations else []
        )
        self._forbidden: list[Difference] = []
        self._closed: dict[str, str] = {}
        """Why this version cannot write some tables at all."""
        self._hidden: set[str] = set()
        """The tables in which the deployed version may hide rows that this one would show."""
        self._rejects_calls = False
        """Whether one of those has no fence, so that nothing would notice a read of it."""
        self._old_forms = _OldForms()
        if any(cell.version for cell in self._cells):
            app.loop.attach(self._old_forms)
        self.protected: Sequence[str] = ()
        self._deploys = DeployTable(app.schema_tables[0])
        self._announced = self._serial = 0
        self._is_newest = self._is_admitted = True
        for cell in self._cells:
            cell.on_announcement = self.load

    def announce(self, schema: Schema, is_rollback: bool) -> None:
        """Make all nodes obey a schema once the current transaction has committed."""
        app, transaction, table = self._app, CURRENT.get(), self._app.schema_tables[0]
        before, record = transaction.get(table, _ANNOUNCEMENT), to_json(SchemaRecord((schema,)))
        fences = app.migrations.read_fences() if app.migrations else {}
        number = max(app.engine.clock(), 1 + (before.written if before else 0))
        for cell in self._cells:
            cell.store(transaction, fences[cell][0]._replace(announced=number))
        if app.added_fields is not None:
            transaction.write(app.added_fields, _ANNOUNCED, TableEntry(number))
        transaction.write(table, _ANNOUNCEMENT, TableEntry([record, is_rollback], number))

    def repeat_announcement(self, default: Schema) -> None:
        """Have all nodes learn of this version before their next write, without restricting any.

        They must keep the fields that it adds.
        """
        entry = CURRENT.get().get(self._app.schema_tables[0], _ANNOUNCEMENT)
        self.announce(decode_record(entry.value[0]).schemas[0] if entry else default, True)

    def load(self, reader: Reader) -> None:
        """Learn of the other versions, unless the reader is older than what is known."""
        version, table = self._app.deploy.version, self._app.schema_tables[0]
        entry, deploy = reader.get(table, _ANNOUNCEMENT), self._deploys.record(reader)
        others = self._deploys.schemas(
            reader, [name for name in deploy.versions if name != version]
        )
        announced = entry.written if entry else 0
        if announced < self._announced or deploy.serial < self._serial:
            return
        self._is_admitted = deploy.admits(version) or not is_shared(table)
        is_behind = others or (entry and entry.value[1]) or self.fields.may_exist(reader)
        self._is_newest = self._is_admitted and not is_behind
        if self._is_admitted or entry is None:
            self._hold_back([others[name] for name in self.protected if name in others])
        else:
            record, is_rollback = entry.value
            others[""] = decode_record(record).schemas[0]
            self._obey(others[""], is_rollback)
        self._rejects_calls = not self._hidden <= {table.name for table in self._guarded}
        obstacle = "another version forbids its writes" if self._closed else ""
        self._app.loops.obstacles[self] = obstacle
        misread = [*misread_rows(other, self._schema) for other in others.values()]
        self._announced, self._serial = announced, deploy.serial  # last, so a failure is retried
        self._mark_unreadable(misread)

    def _hold_back(self, readers: Sequence[Schema]) -> None:
        """Write nothing that the earlier versions of an open deploy could not read."""
        own, spec = self._schema, self._app.spec
        self._forbidden = [*delayed_writes(own, old) for old in readers]
        old_forms = (unreadable_old_forms(spec, own, old) for old in readers)
        self._old_forms.forbidden = [*writes for writes in old_forms]
        self._closed, self._hidden = {}, set()

    def _obey(self, other: Schema, is_rollback: bool) -> None:
        """Do nothing that the version which has completed its deploy forbids."""
        own = self._schema
        self._forbidden = [x for x in between_versions(own, other) if not x.table_suffix]
        if is_rollback:
            self._forbidden = [x for x in self._forbidden if x.impact != Impact.ORPHANED_DATA]
        outdated = dict(outdated_access(own, other))
        self._closed = {name: f"{own.tables[name]} has another policy" for name in outdated}
        self._closed.update(self._gains(other))
        self._hidden = {name for name, shows_more in outdated.items() if shows_more}

    def _mark_unreadable(self, misread: list[Difference]) -> None:
        for cell in self._cells:
            cell.announced, cell.unreadable, cell.hidden = self._announced, {}, self._hidden
            for name, slot in cell.slots.items():
                if tests := [one for one in misread if one.table == slot.table.name]:
                    cell.unreadable[name] = partial(_unreadable, name, tests)

    def _gains(self, other: Schema) -> Iterator[tuple[str, str]]:
        """Yield the tables with a constraint that only the other version's code can enforce."""
        for name in self._schema.tables.keys() & other.tables.keys():
            own, new = self._schema.tables[name], other.tables[name]
            for title in new.gained(own):
                yield name, f"{new} has {title}"
            if own.ttl != new.ttl:
                yield name, f"{new} has another ttl"

    def begin(self, transaction: Transaction) -> None:
        if self._rejects_calls and transaction.cause is not None:
            raise SomaError(OUTDATED_POLICIES, UNAVAILABLE)

    async def before_commit(self, transaction: Transaction) -> None:
        if transaction.writes and not transaction.unchecked:
            await fetched(self._examine, transaction)

    def _examine(self, transaction: Transaction) -> None:
        for table, writes in transaction.writes.items():
            if writes.data and self._refresh(transaction.base, table, next(iter(writes.data))):
                if self._is_newest:
                    continue
                closed = self._closed.get(table.name.removesuffix("#log"), "")
                if problem := first_violation(self._forbidden, transaction, table) or closed:
                    reason = _NOT_YET if self._is_admitted else _FENCED
                    raise SomaError(f"{reason}: {problem}", UNAVAILABLE)
            self.fields.keep(transaction, table)

    def _refresh(self, reader: Reader, table: TableHandle, key: Key) -> bool:
        """Load the latest announcement, and return whether it applies to a table."""
        if table in self._guarded and isinstance(reader, MigratingReader):
            cell = self._guarded[table][0]
            reader.fence(cell, table, key)
            return cell.is_shared
        fields, known = self._app.added_fields, self._schema.tables.get(table.name)
        if fields is None or not (known and known.kind == SLOT and table.remote and fields.remote):
            # A new version learns from its own polls when it no longer has to hold back.
            return self._is_admitted and bool(self._forbidden) and _is_replicated(table)
        if (entry := reader.get(fields, _ANNOUNCED)) and entry.value > self._announced:
            self.load(reader)
        return True


def first_violation(
    forbidden: Sequence[Difference], transaction: Transaction, table: TableHandle
) -> str:
    """Return the text of a difference that affects a row which is written to a table, or ""."""
    name, rows = table.name.removesuffix("#log"), transaction.writes[table].data.items()
    for change in (change for change in forbidden if change.table + change.table_suffix == name):
        if any(
            entry and _introduces(change, transaction.base, table, key, entry)
            for key, entry in rows
        ):
            return change.text
    return ""


def _introduces(
    change: Difference, stored: Reader, table: TableHandle, key: Key, entry: TableEntry
) -> bool:
    """Return whether a write is affected. A row may keep a violation that predates the deploy."""
    if change.affects is None or not change.affects(key, entry.value):
        return change.affects is None
    is_constraint = change.impact == Impact.NEW_CONSTRAINT
    before = stored.get(table, key) if is_constraint and not table.log else None
    return before is None or not change.affects(key, before.value)


def _is_replicated(table: TableHandle) -> bool:
    return table.strong or table.remote or table.merges_increments


def _unreadable(slot: str, tests: list[Difference], key: Key, value: Value) -> str:
    is_misread = any(one.affects and one.affects(key, value) for one in tests)
    if not is_misread:
        return ""
    return f"another version of the program has given a row of '{slot}' another type"
