"""Describes the faults of a data directory for clients, health probes and the log."""

from dataclasses import dataclass, field
from errno import EDQUOT, ENOSPC
from pathlib import Path

from ...errors import STORAGE, SomaError
from ...storage.rows import slot_of

REBUILD = "start this node with an empty data directory and --join"
REMEDY = f"restore a backup into an empty directory (`soma restore`), or, in a cluster, {REBUILD}"


@dataclass(slots=True)
class StorageHealth:
    """The health of an open database. It is healthy if no field is set."""

    damaged: dict[str, str] = field(default_factory=dict)
    """The reason why each corrupt table can no longer be used, by table name."""
    doubt: str = ""
    """The error of a failed write that may be partly stored. Writes stop until that is ruled out.
    """
    full: str = ""
    """The error of the last write, if it failed because the disk was full."""

    @property
    def unready(self) -> str:
        """The reason why the node is not ready, or "". A full disk is none, since reads still
        work."""
        if self.doubt:
            return "a disk write has failed"
        return self.damage

    @property
    def damage(self) -> str:
        """A phrase that lists the corrupt slots, or "" if there are none."""
        return f"damaged data: {', '.join(self._damaged_slots())}" if self.damaged else ""

    def report(self, file: Path) -> list[str]:
        """Return log lines for the operator, each with a remedy."""
        lines = [
            f"error: storage: '{slot}' in '{file}' is damaged ({why}): {REMEDY}"
            for slot, why in self._damaged_slots().items()
        ]
        if self.doubt:
            lines.append(
                f"error: storage: writes are suspended after a disk error ({self.doubt}), and the "
                "disk is retried periodically; if the error persists, replace the disk and "
                f"{REMEDY}"
            )
        if self.full:
            lines.append(
                f"error: storage: no space left for '{file}' ({self.full}): writes are rejected "
                "until space is freed"
            )
        return lines

    def _damaged_slots(self) -> dict[str, str]:
        return {slot_of(name): why for name, why in sorted(self.damaged.items())}


def storage_error(message: str, kind: str = STORAGE) -> SomaError:
    """Return an error that is caused by the data directory rather than by the program."""
    return SomaError(f"storage error: {message}", kind)


def damaged_error(table: str) -> SomaError:
    """Return the error for a request that needs a corrupt table. The log has the details."""
    return storage_error(f"the stored data of '{slot_of(table)}' are damaged")


def is_disk_full(error: BaseException | None) -> bool:
    """Return whether an error or one of its causes is a full disk."""
    while error is not None:
        full = type(error).__name__ == "FullError"  # apsw's, which not every program loads
        if full or (isinstance(error, OSError) and error.errno in (ENOSPC, EDQUOT)):
            return True
        error = error.__cause__
    return False
