"""The body of a streamed response, whose rows are read after its handler has committed."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol

from .file_references import file_source
from .value_types import Lambda, Value

Convert = Callable[[Value], Value]
NextChunk = Callable[[], Awaitable[bytes]]
"""Returns the next part of a body, which is empty at its end. Raises SomaError."""


class BodyReader(Protocol):
    """A `NextChunk` that counts its work, as a `CallContext` does."""

    @property
    def rows_read(self) -> int: ...

    @property
    def round_trips(self) -> int: ...

    @property
    def held_bytes(self) -> int:
        """The memory that it needs until the next part is read, including the current part."""

    async def __call__(self) -> bytes: ...


@dataclass(frozen=True)
class RowSource:
    """Opens a body whose pages pass through `conversions`. Programs see it as a Lambda."""

    open: Callable[[tuple[Convert, ...]], BodyReader]
    conversions: tuple[Convert, ...] = ()

    def __call__(self, _argument: Value) -> None:
        """Do nothing, since only the server can read the rows."""


def row_source(body: Value) -> RowSource | None:
    return body.fn if type(body) is Lambda and isinstance(body.fn, RowSource) else None


def converted_body(body: Value, convert: Convert) -> Value:
    """Convert a body or, if it is streamed, have each List of its rows converted."""
    if (source := row_source(body)) is None:
        return body if file_source(body) else convert(body)
    return Lambda("", RowSource(source.open, (*source.conversions, convert)))
