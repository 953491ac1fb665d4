"""Describes the faults of a data directory for clients, health probes and the log."""

from __future__ import annotations

from dataclasses import dataclass, field
from errno import EDQUOT, ENOSPC
from pathlib import Path

from ...errors import STORAGE, SomaError

REBUILD = "start this node with an empty folder and --join"
WAY_OUT = f"restore a backup into a fresh folder (`soma restore`), or, in a cluster, {REBUILD}"


@dataclass(slots=True)
class StorageHealth:
    """The health of an open database. It is healthy if no field is set."""

    damaged: dict[str, str] = field(default_factory=dict)
    """By table name, why its rows cannot be read or written any more."""
    doubt: str = ""
    """What the disk said when it failed to store a write of which it may have kept something; no
    more is written until that has been ruled out."""
    full: str = ""
    """What the disk said when it had no room for the last write."""

    @property
    def unready(self) -> str:
        """Why no requests should come here; empty if they may. A full disk is no reason: reads are
        answered."""
        if self.doubt:
            return "the disk has failed to store a write"
        return self.damage

    @property
    def damage(self) -> str:
        """Which slots are damaged, as a phrase; empty if none is."""
        return f"damaged data: {', '.join(self._damaged_slots())}" if self.damaged else ""

    def report(self, file: Path) -> list[str]:
        """Lines for whoever looks after the node, each with the way out."""
        lines = [
            f"storage: '{slot}' in '{file}' is damaged ({why}): {WAY_OUT}"
            for slot, why in self._damaged_slots().items()
        ]
        if self.doubt:
            lines.append(
                f"storage: no more writes, as the disk has failed to store one ({self.doubt}): "
                f"it is tried again now and then; replace the disk if it stays, and {WAY_OUT}"
            )
        if self.full:
            lines.append(
                f"storage: no room for '{file}' ({self.full}): writes are refused until there is"
            )
        return lines

    def _damaged_slots(self) -> dict[str, str]:
        return {slot_of(name): why for name, why in sorted(self.damaged.items())}


def slot_of(table: str) -> str:
    """The slot that a table is a part of (`Cell.slot`, `Cell.slot#log`), as users know it."""
    return table.partition("#")[0].rstrip(".") or table


def storage_error(message: str, kind: str = STORAGE) -> SomaError:
    """Something is wrong with the data directory, not with the program."""
    return SomaError(f"storage error: {message}", kind)


def damaged_error(table: str) -> SomaError:
    """For whoever needs a table that cannot be read; operators find more in the log."""
    return storage_error(f"the stored data of '{slot_of(table)}' are damaged")


def is_disk_full(error: BaseException | None) -> bool:
    """Whether a full disk is at the bottom of an error."""
    while error is not None:
        full = type(error).__name__ == "FullError"  # apsw's, which not every program loads
        if full or (isinstance(error, OSError) and error.errno in (ENOSPC, EDQUOT)):
            return True
        error = error.__cause__
    return False
