"""Decides at a commit whether a written `File` is in its row or in chunks (design/files.md)."""

from collections.abc import Container
from hashlib import sha256

from ..base import limits
from ..model.workflow_spec import RUNTIME
from ..storage.interface import QUICK_MODES, RunPlan, TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.loop_extension import Execution, LoopExtension, Stage
from ..txn.outbox.job_outbox import OUTBOX
from ..txn.slots.file_store import FileStore, new_file_id, with_contents_async
from ..txn.transaction import Preempted, Transaction, waiting
from ..values import Value
from ..values.file_references import FileReference, file_values, replace_contents
from .file_transfer import FileHost, joined_content


class FileLayout(LoopExtension):
    """Moves large contents into chunks, and copies chunks into rows that cannot refer to them.

    `file_slots` are the tables of the slots whose type has a `File`.
    """

    stage = Stage.LAYOUT

    def __init__(self, app: FileHost, store: FileStore, file_slots: Container[str]) -> None:
        self._app = app
        self._store = store
        self._file_slots = file_slots
        self._may_wait: set[Transaction] = set()

    def wrap(self, transaction: Transaction, plan: RunPlan, execution: Execution) -> Execution:
        if plan.mode in QUICK_MODES or not self._store.is_replicated:
            return execution
        return self._run_with_waits(transaction, execution)

    async def _run_with_waits(self, transaction: Transaction, execution: Execution) -> Value:
        self._may_wait.add(transaction)
        try:
            return await execution
        finally:
            self._may_wait.remove(transaction)

    async def before_commit(self, transaction: Transaction) -> None:
        if self._store.is_borrowing:
            return
        chunked: dict[bytes, Value] = {}  # so that copies share their chunks
        for table, pending in list(transaction.writes.items()):
            is_of_jobs = table.name.endswith((OUTBOX, RUNTIME))
            if transaction.cause is None and not is_of_jobs:
                continue  # a migration leaves files where the previous version expects them
            rows = [(key, row) for key, row in pending.data.items() if row is not None]
            if self._store.problem_of(table):
                for key, row in rows:
                    _rewrite(transaction, table, key, row, await with_contents_async(row.value))
            elif is_of_jobs or table.name in self._file_slots:
                for key, row in rows:
                    value = await self._with_chunks(transaction, row.value, chunked)
                    _rewrite(transaction, table, key, row, value)

    async def _with_chunks(
        self, transaction: Transaction, value: Value, chunked: dict[bytes, Value]
    ) -> Value:
        large = [file["content"] for file in file_values(value) if _is_large(file["content"])]
        if not large:
            return value
        for content in large:
            if content not in chunked:
                chunked[content] = await self._chunked(transaction, content)
        return replace_contents(value, lambda old: chunked[old] if _is_large(old) else old)

    async def _chunked(self, transaction: Transaction, content: bytes) -> Value:
        if not self._store.is_replicated:  # the commit has room for the chunks, as for the row
            reference = FileReference(new_file_id(), len(content), sha256(content).hexdigest())
            self._store.write_chunks(reference.id, 0, content)
            self._store.suggest(reference.id)  # in case a later stage discards the row
            return reference.as_value()
        if transaction in self._may_wait:
            async with waiting():
                return await joined_content(self._app, [content])
        if transaction.final or (transaction.no_wait and transaction.cause is None):
            return content  # it can neither wait nor start over
        raise Preempted


def _is_large(content: Value) -> bool:
    return type(content) is bytes and len(content) > limits.FILE_INLINE_BYTES


def _rewrite(
    transaction: Transaction, table: TableHandle, key: Key, row: TableEntry, value: Value
) -> None:
    if value is not row.value:
        transaction.write(table, key, TableEntry(value, row.written, row.expires))
