"""The node's side of `soma import`: stores decoded rows in ordinary transactions.

See design/schemas.md.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Literal

import msgspec
import trio

from ..core.backends.sqlite.postponed_indexes import PostponedIndexes
from ..core.base import limits
from ..core.base.log_escaping import printable
from ..core.context.call_context import BY_HAND, SYSTEM, call_scope
from ..core.errors import TOO_LARGE, SomaError, invalid_value
from ..core.executor.awaited_jobs import missing_job_warnings
from ..core.executor.imported_ids import reserve_ids
from ..core.executor.transaction_loop import memory_only
from ..core.jobs.history_upkeep import HistoryUpkeep
from ..core.model.stored_types import IN_VALUES, StoredTypes
from ..core.protocols.id_ranges import RESTORED_LAST, ids_in
from ..core.protocols.wire.messages import Command, Status
from ..core.schema.model import digest_of, schema_of
from ..core.storage.interface import KeyRange
from ..core.storage.value_codec import decode, encode
from ..core.txn.machines.entity_state_machine import Machine
from ..core.txn.prefetch.read_ahead import KeyCollector, rows_of
from ..core.txn.slots.slot import Slot
from ..core.txn.transaction import CURRENT, Transaction, fetched, prefetch
from ..core.values import Value, equal, text
from ..core.values.file_references import FileReference
from ..core.values.row_digest import row_digest
from ..core.values.string_format import excerpt
from .imported_files import (
    RECEIVING,
    ImportedFiles,
    receive_content,
    references_in,
    release_files,
    with_ids,
)
from .recovered_rows import Checks, Outcome, RecoveredRow, RecoveredRows
from .rehearsal_remains import RehearsalRemains
from .row_deletions import deletions_after
from .staged_changes import OUTAGES, OVERRIDE, STAGED, Deletion, StagedChanges, Write, written_since
lazy from ..core.executor.app import App
lazy from ..core.txn.cell import Cell

_DIGEST_ROWS = 4 * limits.IMPORT_ROWS
_StepName = (
    Literal["begin", "store", "list", "digest", "advance", "end", "index"]
    | Literal["remains", "discard", "keys", "stage", "mirror", "files", "content", "recover"]
    | Literal["deletions", "has"]
)


class Target(msgspec.Struct):
    """A slot, as `Cell.slot`, or a state machine, which has no `type`."""

    name: str
    type: str = ""
    has_id_keys: bool = False
    records_ids: bool = False
    """Whether "advance" works before the program draws ids for it."""
    is_comparable: bool = False
    """Whether "digest" sees every row that was stored."""
    is_spread: bool = False
    """Whether other nodes may have rows that this one does not see."""
    stored_name: str = ""
    """The name of a slot after `was`, or else its own, without a cell."""


class ImportRequest(msgspec.Struct):
    """The payload of the command. Each of `rows` is an encoded List of writes.

    "stage" adds `rows` and `deletions` to the changes of a `token`. "mirror" commits them all,
    if their number is `after`. "keys" is "digest" with the keys of the rows. "remains" lists the
    jobs, runs and states, and "discard" also deletes them. "files" lists the files that
    the next "store" needs, and "content" adds a part to the one whose digest is `token`.
    "index" continues the build of indexes that "end" has announced. "recover" is "mirror" for
    the rows of a backup, under `checks`, and "files" with a `token` is about those. "deletions"
    lists a page of a slot's deleted rows, and "has" counts the stored keys as `unchanged`.
    """

    step: _StepName
    by: str = ""
    rows: list[str] = []
    replace: bool = False
    defer_rules: bool = False
    target: str = ""
    after: int | str | None = None
    token: str = ""
    deletions: list[Deletion] = []
    content: bytes = b""
    checks: Checks = "all"


class ImportResponse(msgspec.Struct):
    """The result of a step. `rejected` has positions, reasons, and whether a retry may help."""

    targets: list[Target] = []
    types: StoredTypes | None = None
    max_body: int | None = None
    unchanged: int = 0
    rejected: list[tuple[int, str, bool]] = []
    records: list[tuple[int | str, str]] = []
    warnings: list[str] = []
    digests: bytes = b""
    last: int | str | None = None
    keys: list[tuple[int | str, str | None]] = []
    """Each key as it is stored and as it is printed. A log record has no printed key."""
    failure: str = ""
    """Why "mirror" or "recover" has changed nothing."""
    is_too_large: bool = False
    remains: list[str] = []
    """A line for each table with jobs, runs or states."""
    lacking: list[str] = []
    """The digests of the files to send."""
    indexed: int | None = None
    """How many index entries the step has computed, if "index" has to follow."""
    schema: str = ""
    """The digest of the program's schema."""
    migrations: dict[str, int] = {}
    """The last migration of each cell, or 0."""
    outcomes: list[Outcome] = []
    """What "recover" has done with each row."""

    @property
    def batch_chars(self) -> int:
        """The size of the rows in one request. They are escaped twice on their way."""
        return min(limits.IMPORT_BATCH_BYTES, (self.max_body or 1 << 30) // 16)


async def import_rows(app: App, command: Command, log: Callable[[str], None]) -> Status:
    """Run one step of an import. Raises SomaError."""
    try:
        request = msgspec.json.decode(command.payload, type=ImportRequest)
        rows = [[(str(a), b, c) for a, b, c in decode("json", row)] for row in request.rows]
    except (msgspec.MsgspecError, ValueError, TypeError, LookupError) as error:
        raise SomaError(f"invalid request: {error}"[: limits.STORED_ERROR]) from None
    request.by = printable(request.by)[:100] or "operator"
    step = _Step(app, request)
    if request.step in ("begin", "end"):
        log(f"audit: import by {request.by} {request.step}s")
        app.node_events.notify(f"import by {request.by} {request.step}s")
        step.describe()
        STAGED.pop(app, None)
        await release_files(app)
        if request.step == "end" and PostponedIndexes(app.engine).resume():
            step.response.indexed = 0
    elif request.step == "index":
        step.response.indexed = await PostponedIndexes(app.engine).build_some()
    elif request.step == "store":
        await step.store_all(rows)
    elif request.step == "files":
        await step.expect_files([*row for row in rows])
    elif request.step == "content":
        await receive_content(app, request.token, request.content)
    elif request.step == "stage":
        step.stage(rows)
    elif request.step in ("mirror", "recover"):
        await step.commit_staged()
    elif request.step == "deletions":
        await step.list_deletions()
    elif request.step == "has":
        await step.count_stored([*row for row in rows])
    elif request.step in ("remains", "discard"):
        remains = RehearsalRemains(app, request.by)
        step.response.remains = await remains.describe()
        if request.step == "discard":
            log(f"audit: import by {request.by} discards all jobs, runs and states")
            await remains.discard()
    else:
        bodies = {"list": step.list_log, "advance": step.advance}
        await step.run(request.target, bodies.get(request.step, step.digest))
    return Status(msgspec.json.encode(step.response).decode())


class _Step:
    def __init__(self, app: App, request: ImportRequest) -> None:
        self._app, self._request = app, request
        self.response = ImportResponse()
        self._targets: dict[str, Slot | Machine] = {}
        self._row_types: dict[str, str] = {}
        self._declared: list[Target] = []
        self._cells, self._logs = {}, set[str]()
        for cell in (app.cells[kind.soma_path] for kind in app.spec.all_cells):
            for decl in cell.soma_slots.values():
                bound = getattr(cell, decl.attribute)
                slot = getattr(bound, "local", bound)
                name = target_name(cell, slot)
                self._targets[name], self._cells[name] = slot, cell
                has_ids = decl.table in app.spec.storage.id_sources
                self._row_types[name] = decl.declared.row.text
                scale, rules = cell.soma_scale, self._targets[name].table.rules
                is_spread = bool(scale and scale.shard and scale.consistency != "strong")
                keeps_all = not (is_spread or rules.ttl or rules.evict)
                target = Target(name, decl.declared.text, has_ids, True, keeps_all, is_spread)
                target.stored_name = decl.table.rpartition(".")[2]
                self._declared.append(target)
                if decl.declared.name in ("List", "Log"):
                    self._logs.add(name)
            for machine in cell.soma_bound:
                name = target_name(cell, machine)
                self._targets[name], self._cells[name] = machine, cell
                self._declared.append(Target(name))

    def describe(self) -> None:
        spec = self._app.spec
        types = spec.types.without_translations()
        self.response = ImportResponse(self._declared, types, spec.manifest.serve.max_body)
        schema = schema_of(spec)
        self.response.schema = digest_of(schema)
        self.response.migrations = {cell: schema.migrations.get(cell, 0) for cell in schema.cells}

    def _target(self, name: str) -> Slot | Machine:
        if name not in self._targets:
            raise SomaError(f"the program has no slot or state machine {excerpt(name)}")
        return self._targets[name]

    def _slot(self, name: str) -> Slot:
        if not isinstance(slot := self._target(name), Slot):
            raise SomaError(f"{name} is a state machine, which cannot be mirrored")
        return slot

    async def run(self, target: str, body: Callable[..., Any], *args: Any) -> Any:
        """Run a transaction in the cell of a target."""
        self._target(target)
        action = "recovery" if self._request.step == "recover" else "import"
        author = f"{action} by {self._request.by}"
        with call_scope(self._cells[target].soma_path, BY_HAND, author, SYSTEM) as call:
            call.moves_rows = True
            return await self._app.run(self._cells[target], True, body, args)

    async def list_log(self) -> None:
        slot, wanted = self._target(self._request.target), KeyRange(limit=limits.IMPORT_ROWS)
        CURRENT.get().row_limit = 0
        if isinstance(slot, Slot):
            wanted = wanted._replace(after=self._request.after)
            page = await fetched(slot.view().scan, slot.log, wanted)
            self.response.records = [(key, encode([entry.value])[1]) for key, entry in page]

    async def list_deletions(self) -> None:
        app, request, response = self._app, self._request, self.response
        view = app.edit_log.views.get(request.target)
        if view is None or (history := view.slot.history) is None:
            raise SomaError(f"the program has no versioned slot {excerpt(request.target)}")

        async def read() -> None:
            CURRENT.get().row_limit = 0
            page = await fetched(deletions_after, app, view, history, request.after)
            response.records, response.last = page

        if request.after is None:
            await HistoryUpkeep(app, view.cell, history).adopt_log()
        await self.run(request.target, read)

    async def count_stored(self, writes: Sequence[Write]) -> None:
        for name, key, _ in writes:
            self.response.unchanged += await self.run(name, fetched, self._slot(name).has, key)

    async def digest(self) -> None:
        """Return the digests of a page of stored rows."""
        name, CURRENT.get().row_limit = self._request.target, 0
        if isinstance(slot := self._target(name), Slot):
            wanted, is_log = KeyRange(self._request.after, limit=_DIGEST_ROWS), name in self._logs
            page = await fetched(slot.view().scan, slot.log if is_log else slot.table, wanted)
            self.response.last = page[-1][0] if page else None
            self.response.digests = b"".join(
                row_digest(None if is_log else slot.visible_key(key), entry.value)
                for key, entry in page
            )
            if self._request.step == "keys":
                self.response.keys = [
                    (key, None if is_log else text(slot.visible_key(key))) for key, _ in page
                ]

    def stage(self, rows: Sequence[list[Write]]) -> None:
        changes = STAGED.get(self._app)
        if changes is None or changes.token != self._request.token:
            changes = STAGED[self._app] = StagedChanges(self._request.token)
        changes.writes += [*row for row in rows]
        changes.deletions += self._request.deletions

    async def commit_staged(self) -> None:
        """Commit all staged changes, or report why none is made."""
        changes = STAGED.pop(self._app, None) or StagedChanges("")
        count = len(changes.writes) + len(changes.deletions)
        if not count or (changes.token, count) != (self._request.token, self._request.after):
            raise SomaError("the node has restarted, or another import has begun")
        apply = self._recover if self._request.step == "recover" else self._apply
        try:
            await self.run((changes.writes or changes.deletions)[0][0], apply, changes)
        except SomaError as error:
            if error.kind in OUTAGES or error.definite is False:
                raise
            self.response.failure = error.bare_message
            self.response.is_too_large = error.kind == TOO_LARGE
        finally:
            await release_files(self._app)

    async def _recover(self, changes: StagedChanges) -> None:
        transaction, request = CURRENT.get(), self._request
        transaction.row_limit, transaction.unchecked = 0, request.checks != "all"
        writes = changes.writes
        ids = files.ids if (files := RECEIVING.get(self._app)) else {}
        if self._app.files is not None:
            writes = [(name, key, with_ids(row, ids)) for name, key, row in writes]
        await fetched(self._raise_floors, _recovered_values(writes))
        rows = RecoveredRows(self._app, self._target, writes, request.replace, request.checks)
        await rows.store()
        self.response.outcomes = rows.outcomes
        self.response.rejected = [(at, reason, True) for at, reason in rows.reasons.items()]
        self.response.warnings = await self._finish(transaction, is_checked=True)

    async def _apply(self, changes: StagedChanges) -> None:
        transaction = CURRENT.get()
        transaction.row_limit, transaction.unchecked = 0, self._request.defer_rules
        await fetched(self._raise_floors, changes.writes)
        failed = await changes.apply(self._slot, self._write)
        self.response.rejected = [(at, error.bare_message, False) for at, error in failed.items()]
        if failed:
            raise SomaError("rows are rejected")
        self.response.warnings = await self._finish(transaction, is_checked=False)

    async def _finish(self, transaction: Transaction, is_checked: bool) -> list[str]:
        """Apply the rules that the commit does not check, and return warnings."""
        if (rules := self._app.rules) is not None and transaction.has_writes:
            if not (is_checked or transaction.unchecked):
                await rules.check_unenforced(transaction, OVERRIDE)
            rules.forget_unenforced(transaction)
        return missing_job_warnings(self._app, transaction)

    async def advance(self) -> None:
        name, last = self._request.target, self._request.after
        if type(last) is not int or not 0 < last < RESTORED_LAST:
            raise SomaError(f"the last id must be between 1 and {RESTORED_LAST}")
        await fetched(self._raise_floors, [(name, last, None)])

    async def expect_files(self, writes: Sequence[Write]) -> None:
        """List the files of the writes that will change a row, and prepare to receive them."""
        await release_files(self._app)
        if self._request.token and (staged := STAGED.get(self._app)):
            writes = _recovered_values(staged.writes)
        writes = [write for write in writes if references_in(write[2])]
        needed: list[FileReference] = []
        for start in range(0, len(writes), limits.IMPORT_ROWS):
            page = writes[start : start + limits.IMPORT_ROWS]
            needed += await self.run(page[0][0], self._needed_files, page)
        if needed:
            RECEIVING[self._app] = files = ImportedFiles(self._app, needed)
            self.response.lacking = list(files.writers)

    async def _needed_files(self, writes: Sequence[Write]) -> list[FileReference]:
        CURRENT.get().row_limit = 0
        needed = []
        for name, key, value in writes:
            if await fetched(self._is_written, name, key, value):
                needed += references_in(value)
        return needed

    def _is_written(self, name: str, key: Value, value: Value) -> bool:
        slot = self._slot(name)
        old = None if key is None else slot.view().get(slot.table, slot.row_key(key))
        return old is None or (self._request.replace and not equal(old.value, value))

    async def store_all(self, rows: Sequence[list[Write]]) -> None:
        """Commit a batch, with the files that were sent for it."""
        if (files := RECEIVING.get(self._app)) is not None:
            rows = [[(name, key, with_ids(x, files.ids)) for name, key, x in row] for row in rows]
        targets = (self._targets.get(name) for row in rows for name, _, _ in row)
        tables = (target.table.name for target in targets if isinstance(target, Slot))
        try:
            PostponedIndexes(self._app.engine).postpone(tables)
            for start in range(0, len(rows), limits.IMPORT_ROWS):
                await self.store(rows[start : start + limits.IMPORT_ROWS], start)
        finally:
            await release_files(self._app)

    async def store(self, rows: Sequence[list[Write]], start: int, each: bool = False) -> None:
        """Commit rows. If that is rejected, check the rules after `each`, and then halve them."""
        await trio.lowlevel.checkpoint()
        try:
            target = rows[0][0][0] if rows[0] else ""
            done = await self.run(target, self._write_all, rows, start, each)
        except SomaError as error:
            if error.kind in OUTAGES or error.definite is False:
                raise
            if not each:
                await self.store(rows, start, each=True)
                return
            if half := len(rows) // 2:
                await self.store(rows[:half], start, each)
                await self.store(rows[half:], start + half, each)
                return
            done = ImportResponse(rejected=[(start, error.bare_message, True)])
        self.response.unchanged += done.unchanged
        self.response.rejected += done.rejected
        self.response.warnings += done.warnings

    @memory_only
    async def _write_all(
        self, rows: Sequence[list[Write]], start: int, each: bool
    ) -> ImportResponse:
        transaction, unchanged, rejected = CURRENT.get(), 0, []
        transaction.row_limit, transaction.unchecked = 0, self._request.defer_rules
        writes, rules = [*row for row in rows], self._app.rules
        if transaction.may_batch:
            await fetched(lambda: prefetch(self._rows_of(writes)))
        # Rejected rows count too, so that their ids are still free once they are corrected.
        await fetched(self._raise_floors, writes)
        for position, row in enumerate(rows, start):
            mark, is_written = transaction.savepoint(), False
            try:
                is_written = any([await fetched(self._write, *write) for write in row])
                unchanged += not is_written
                if each and rules is not None and not transaction.unchecked:
                    await rules.check(transaction, changes := written_since(transaction, mark))
                    await rules.check_unenforced(transaction, OVERRIDE, changes)
            except SomaError as error:
                if error.kind in OUTAGES:
                    raise
                transaction.rollback(mark)
                rejected.append((position, error.bare_message, is_written))
        warnings = await self._finish(transaction, is_checked=each)
        return ImportResponse(unchanged=unchanged, rejected=rejected, warnings=warnings)

    def _rows_of(self, writes: Sequence[Write]) -> Iterator[tuple[Any, str]]:
        for name, key, _ in writes:
            with suppress(SomaError):  # the write reports it
                if isinstance(target := self._target(name), Machine):
                    yield from rows_of(KeyCollector.state, [(target.cell, key, True)])
                elif key is not None:
                    yield target.table, target.row_key(key)

    def _write(self, name: str, key: Value, value: Value) -> bool:
        """Apply a write, and return whether it changes anything. Raises SomaError."""
        target, transaction = self._target(name), CURRENT.get()
        if isinstance(target, Machine):
            old = transaction.get(target.table, target.stored_key(transaction, text(key)))
            stored, put = target.decl.state_of(old), partial(target.place, key)
        else:
            if key is not None:
                value = target.checked(key, value)
            else:
                value = self._app.codecs.checked(value, target.name, self._row_types[name])
            if key is None:
                target.append(value)
                return True
            old = target.view().get(target.table, target.row_key(key))
            stored, put = "" if old is None else old.value, partial(target.set, key)
        if old is not None and (equal(stored, value) or encode(stored) == encode(value)):
            return False
        if old is not None and not self._request.replace:
            raise invalid_value(
                f"{name} has another value for the key {excerpt(key)} (see --existing replace)"
            )
        put(value)
        return True

    def _raise_floors(self, writes: Sequence[Write]) -> None:
        """Advance the counters past the ids in some writes."""
        highest = dict[str, int]()
        for name, key, value in writes:
            is_id = self._target(name).table.name + IN_VALUES in self._app.spec.storage.id_sources
            own = ids_in(value) if is_id else ()
            highest[name] = max(highest.get(name, 0), highest_id(key, value), *own)
        for name, used in highest.items():
            reserve_ids(self._app, self._target(name).table.name, used)


def target_name(cell: Cell, target: Slot | Machine) -> str:
    """Return the name by which an import addresses a slot or a state machine."""
    name = target.name if isinstance(target, Slot) else target.decl.name
    if isinstance(target, Machine) and name in cell.soma_slots:
        name += "#machine"
    return ".".join([*cell.soma_path.split(".")[:-1], cell.soma_name, name])


def _recovered_values(writes: Sequence[Write]) -> list[Write]:
    return [(name, key, RecoveredRow(*row).value) for name, key, row in writes]


def highest_id(key: Value, value: Value) -> int:
    """Return the highest id in a row's key and in its field `id`, or 0."""
    field = value.get("id", key) if type(value) is dict else key
    if type(key) is int and field == key and key < RESTORED_LAST:
        return key
    return max((*ids_in(key), *ids_in(field)), default=0)
