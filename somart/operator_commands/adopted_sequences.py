"""Keeps a restore from silently rewinding the slots that stand for SQL sequences.

`next_id()` jumps ahead after a restore. Such a jump would ruin a series of invoice numbers, and
only the operator can find out how many were drawn since the backup (design/bulk.md).
"""

from ..core.backends.backup_file import BackupError, BackupReader
from .parameters import UsageError

_PREFIX, _POSITION = "sequence_", "next"
"""The names that `soma new --from` gives to such a slot and to its only row."""


def reject_sequences(file: str) -> None:
    """Raise UsageError if a backup has such slots."""
    try:
        names = _sequences_in(file)
    except BackupError, OSError:
        return  # the restore fails too, and reports it
    if names:
        raise UsageError(
            f"the sequences in {', '.join(names)} would repeat the numbers that they have given out"
            " since the backup: pass --rewind-sequences, and before clients connect, set the row"
            f' "{_POSITION}" of each beyond those numbers with `soma eval --write`',
            "FILE",
        )


def _sequences_in(file: str) -> list[str]:
    with open(file, "rb") as lines:
        reader = BackupReader(lines, file)
        slots = {
            number: name
            for number, (name, *_) in enumerate(reader.header["tables"])
            if name.rpartition(".")[2].startswith(_PREFIX)
        }
        if not slots:  # the usual case needs no pass over the rows
            return []
        return [slots[table] for table, key, *_ in reader if table in slots and key == _POSITION]
