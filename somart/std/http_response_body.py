"""The body of an answer while it comes: in memory, or in a file, which has its name once it is
whole."""

from __future__ import annotations

from pathlib import Path
from types import TracebackType
from typing import BinaryIO


class BodyTooLarge(Exception):
    """The body is larger than it may be."""


class BodySink:
    """Takes pieces inside an `async with`. `path` is None when they stay in `data`."""

    def __init__(self, most: int, path: str | None) -> None:
        self.path = path
        self.data = bytearray()
        self.size = 0
        self._most = most
        self._trouble: Exception | None = None
        self._file: BinaryIO | None = None

    async def __aenter__(self) -> BodySink:
        if self.path is not None:
            import trio

            self._file = await trio.to_thread.run_sync(self._open)
        return self

    async def take(self, piece: bytes) -> bool:
        """Whether it has found room; else `check` says why."""
        self.size += len(piece)
        if self.size > self._most:
            self._trouble = BodyTooLarge(f"the body has more than {self._most} bytes (`max_bytes`)")
        elif self._file is None:
            self.data += piece
        else:
            import trio

            try:
                await trio.to_thread.run_sync(self._file.write, piece)
            except OSError as error:
                self._trouble = error
        return self._trouble is None

    def check(self) -> None:
        """Raises NoRoom, or the OSError of the disk, when not all has been taken."""
        if self._trouble is not None:
            raise self._trouble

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
