"""A row of a table on disk while it is in memory, too.

Hundreds of thousands of them come and go all the time. As ordinary objects they would always be
young to the collector of cyclic garbage, which would stop the node for a quarter of a second to go
through them. Values have no cycles, so it need not know of them.

The module is imported with the first table that lies on disk: most programs have none, and start
sooner without msgspec.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from .table import TableEntry

if TYPE_CHECKING:

    class Kept(TableEntry):
        """To its users it is an entry like others."""

        size: int

        def __init__(self, value: Any, written: int, expires: int, size: int) -> None: ...

else:

    class Kept(msgspec.Struct, gc=False, eq=False):
        """The fields of an `TableEntry`, and what it takes here, in bytes."""

        value: Any
        written: int
        expires: int
        size: int
        revision: int = 1
