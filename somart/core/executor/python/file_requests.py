"""The node's side of the files that a Python function gets and returns (design/files.md)."""

from functools import partial
from typing import cast

from ...base import limits
from ...txn.slots.file_store import with_contents_async
from ...txn.transaction import CURRENT
from ...values import Value, Variant
from ...values.file_references import FileReference, reference_of, replace_contents
from ..file_transfer import ContentBuilder, FileHost, FileReader
from .file_streams import STREAM, ReadFile, WriteFile


async def with_file_arguments(args: list[Value], file_streams: bool) -> Value:
    """Give each `File` its Bytes, or a stream if it is too large or the handler wants streams."""
    return await with_contents_async(replace_contents(args, partial(_argument, file_streams)))


def _argument(file_streams: bool, content: Value) -> Value:
    reference = reference_of(content)
    if file_streams or (reference and reference.size > limits.FILE_LOADED_BYTES):
        return Variant(STREAM, "file", (list(reference) if reference else content,))
    return content


class FileRequests:
    """Serves one call, which writes one file at a time."""

    def __init__(self) -> None:
        self._builder = ContentBuilder()

    async def reply(self, request: ReadFile | WriteFile) -> Value:
        """Raises SomaError, which ends the call, so that no function mistakes it for an end."""
        if isinstance(request, ReadFile):
            app = cast(FileHost, CURRENT.get().app)
            return await FileReader(app, FileReference(*request.file), request.start, request.end)()
        if request.data:
            await self._builder.add(request.data)
            return None
        complete, self._builder = self._builder, ContentBuilder()
        return await complete.finish()
