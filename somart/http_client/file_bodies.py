"""Sends and receives a `File` without holding it in memory (design/files.md)."""

from collections.abc import Mapping
from urllib.parse import unquote, urlsplit

from ..core.executor.file_transfer import ContentBuilder
from ..core.txn.slots.file_store import loaded
from ..core.txn.transaction import CURRENT
from ..core.values import Value
from ..core.values.byte_strings import TYPE as BINARY
from ..core.values.file_names import base_name, file_name
from ..core.values.file_references import FileReference, reference_of
from .response_body import BodySink


class StoredContent(bytes):
    """Stands for a streamed file while httpx encodes a body and computes its length.

    httpx can read the files of a form only synchronously, so `RequestBody` inserts the chunks.
    """

    reference: FileReference

    def __len__(self) -> int:
        return self.reference.size


def outgoing_content(content: Value) -> Value:
    """Return what httpx gets for the `content` of a file, and any other value unchanged."""
    reference, transaction = reference_of(content), CURRENT.get(None)
    if reference is None or transaction is None or getattr(transaction.app, "doubles", None):
        return loaded(content)  # a test records the whole request
    stored = StoredContent()
    stored.reference = reference
    return stored


class FileSink(BodySink):
    """Collects a response body as the content of a `File`."""

    def __init__(self, most: int) -> None:
        super().__init__(most, None)
        self._builder = ContentBuilder()
        self._content: Value = None

    async def store(self, chunk: bytes) -> None:
        await self._builder.add(chunk)

    async def finish(self) -> None:
        self._content = await self._builder.finish()

    def file(self, url: str, headers: Mapping[str, str]) -> dict[str, Value]:
        """Return the complete file, named by its response or else by its URL."""
        path = file_name(headers.get("content-disposition", "")) or unquote(urlsplit(url).path)
        return {
            "name": base_name(path),
            "content_type": headers.get("content-type") or BINARY,
            "content": self._content,
        }
