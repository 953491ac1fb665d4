"""Collect a response body in memory, or in a file that gets its name once it is complete."""

from collections.abc import Iterable
from pathlib import Path
from types import TracebackType
from typing import BinaryIO

lazy import trio


class BodyTooLarge(Exception):
    """The body exceeds its size limit."""


class BodySink:
    """An async context manager that collects a body in the file `path`, or else in `data`."""

    def __init__(self, most: int, path: str | None) -> None:
        self.path = path
        self.data = bytearray()
        self.size = 0
        self._most = most
        self._error: BaseException | None = None
        self._file: BinaryIO | None = None

    async def __aenter__(self) -> BodySink:
        if self.path is not None:
            self._file = await trio.to_thread.run_sync(self._open)
        return self

    async def take_all(self, chunks: Iterable[bytes]) -> bool:
        """Store the chunks, and return whether more are wanted.

        An error or a cancellation is left for `check` to raise, so that the caller can first end
        its loop over the response.
        """
        if self._error is not None:
            return False
        try:
            for chunk in chunks:
                await self._take(chunk)
                await trio.lowlevel.checkpoint()
        except BaseException as error:
            self._error = error
        return self._error is None

    async def _take(self, chunk: bytes) -> None:
        if len(chunk) > self._most - self.size:
            raise BodyTooLarge(f"the body has more than {self._most} bytes (`max_bytes`)")
        self.size += len(chunk)
        await self.store(chunk)

    async def store(self, chunk: bytes) -> None:
        """Store a chunk that is within the size limit."""
        if self._file is None:
            self.data += chunk
        elif chunk:
            await trio.to_thread.run_sync(self._file.write, chunk)

    async def finish(self) -> None:
        """Note that the whole body has arrived."""

    def check(self) -> None:
        """Raise the error that stopped `take_all`, if there was one."""
        if self._error is not None:
            raise self._error

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._file is None or self.path is None:
            return
        self._file.close()
        if kind is None:
            self._temp_path.replace(self.path)
        else:
            self._temp_path.unlink(missing_ok=True)

    def _open(self) -> BinaryIO:
        return open(self._temp_path, "wb")

    @property
    def _temp_path(self) -> Path:
        assert self.path is not None
        path = Path(self.path)
        return path.with_name(f".{path.name}.new")
