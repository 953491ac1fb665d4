"""A cached row of a disk-backed table.

Hundreds of thousands of these are created and freed continuously. As ordinary objects they would
always be in the cyclic garbage collector's young generation, and traversing them would pause the
node for a quarter of a second. Values have no cycles, so the collector need not track them.

This module is imported only with the first disk-backed table. Most programs have none, and start
faster without msgspec.
"""

from typing import TYPE_CHECKING, Any  # noqa: TID251 (mypy gets another class, not an import)

import msgspec

from ...storage.rows import TableEntry

if TYPE_CHECKING:

    class CachedRow(TableEntry):
        """For type checking, a cached row is an ordinary `TableEntry`."""

        size: int

        def __init__(self, value: Any, written: int, expires: int, size: int) -> None: ...

else:

    class CachedRow(msgspec.Struct, gc=False, eq=False):
        """The fields of a `TableEntry`, plus its size in memory in bytes."""

        value: Any
        written: int
        expires: int
        size: int
        revision: int = 1
