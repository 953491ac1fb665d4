"""The files that `soma import` sends ahead of one batch of rows, which name them by SHA-256."""

from collections.abc import Iterable
from weakref import WeakKeyDictionary

from ..core.base import limits
from ..core.errors import SomaError
from ..core.executor.file_transfer import FileScope
from ..core.values import Value, Variant
from ..core.values.file_references import FileReference, reference_of, replace_references
lazy from ..core.executor.app import App

EXPORTED_ID = "soma-export-1"
"""The id of every file in an export, with the number of its format. No stored file has it."""


def references_in(value: Value) -> list[FileReference]:
    """Return the streamed files in a value."""
    contents: list[Variant] = []
    replace_references(value, contents.append)
    return list(filter(None, map(reference_of, contents)))


def with_ids(value: Value, ids: dict[str, str]) -> Value:
    """Return a value whose files have the id for their digest, or else `EXPORTED_ID`."""

    def identified(content: Variant) -> Variant:
        file = reference_of(content)
        assert file is not None
        return file._replace(id=ids.get(file.digest, EXPORTED_ID)).as_value()

    return replace_references(value, identified)


class ImportedFiles:
    """A batch's files. `ids` has the complete ones by their digests. Raises SomaError."""

    def __init__(self, app: App, files: Iterable[FileReference]) -> None:
        sizes, store = {file.digest: file.size for file in files}, app.files
        if store is None:
            raise SomaError("the rows have streamed files: give a route with a `File` a `max_body`")
        if store.is_replicated and max(sizes.values()) > limits.FILE_REPLICATED_BYTES:
            most = limits.FILE_REPLICATED_BYTES
            raise SomaError(f"under Raft, a file can have {most} bytes: use PostgreSQL")
        self.scope = FileScope(app, store)
        self.writers = {digest: self.scope.new_writer() for digest in sizes}
        self.ids: dict[str, str] = {}


RECEIVING: WeakKeyDictionary[App, ImportedFiles] = WeakKeyDictionary()
"""The batch that each node is waiting to store."""


async def receive_content(app: App, digest: str, content: bytes) -> None:
    """Store the next part of a file. An empty one ends it. Raises SomaError."""
    files = RECEIVING.get(app)
    if files is None or digest not in files.writers or digest in files.ids:
        raise SomaError("the node has restarted, or another import has begun")
    writer = files.writers[digest]
    try:
        writer.write(content)
        await writer.flush(is_complete=not content)
        if not content and writer.reference.digest != digest:
            raise SomaError(f"the file {digest} is damaged: its content has another SHA-256")
    except SomaError:
        await release_files(app)
        raise
    if not content:
        files.ids[digest] = writer.reference.id


async def release_files(app: App) -> None:
    """Let the collector delete the files of the batch that no row holds."""
    if (files := RECEIVING.pop(app, None)) is not None:
        await files.scope.release()
