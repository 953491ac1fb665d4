"""The rows of a backup that have another form in PostgreSQL: timers' times and encrypted records.

An embedded node outside strong memory stores a schedule's next due time in `#due`. On PostgreSQL,
as in strong memory, `#ticks` holds the last due time that was served.
"""

import re
from base64 import b64decode
from pathlib import Path
from typing import NamedTuple

from ....core.backends.placement import ANSWERS
from ....core.backends.sqlite.encryption import Cipher, check_key, load_key
from ....core.errors import SomaError
from ....core.model.calendar_schedule import Calendar
from ....core.storage.rows import Key

COUNTER = ".#next_id"
LOCAL_RESPONSES = f"{ANSWERS}.near"
"""The saved responses of an embedded node that are not strong. PostgreSQL has only `ANSWERS`."""
SERVED = "served "
"""The prefix of a schedule's key in `#ticks`."""

_SCHEDULE = re.compile(r"[^:]+: every (?:(?P<interval>\d+)ms|(?P<calendar>.+)) #\d+")


class StoredRow(NamedTuple):
    """A row in its stored encoding. `value` is UTF-8, or a ciphertext."""

    key: Key
    kind: str
    value: bytes
    written: int = 0
    expires: int = 0


def served_row(due: StoredRow, now: int) -> StoredRow | None:
    """Return the `#ticks` row for a `#due` row, or None if that is not the row of a schedule."""
    if (schedule := _SCHEDULE.fullmatch(due.key)) is None:
        return None
    served = min(int(due.value) - int(schedule["interval"] or 1), now)
    return StoredRow(SERVED + due.key, "json", b"[%d]" % served)


def due_row(served: StoredRow) -> StoredRow | None:
    """Return the `#due` row for a `#ticks` row, or None if that is not the row of a schedule."""
    key = served.key.removeprefix(SERVED)
    if (schedule := _SCHEDULE.fullmatch(key)) is None:
        return None
    last = int(served.value.strip(b"[]").split(b",")[0])
    if schedule["calendar"]:
        due = Calendar.parse(schedule["calendar"]).after(last)
    else:
        due = last + int(schedule["interval"])
    return StoredRow(key, "int", b"%d" % due)


class RecordCipher:
    """Encrypts a log's records again, because only an embedded node binds them to their keys.

    `proof` is the backup's key check. Raises SomaError if `key_file` does not hold that key.
    """

    def __init__(self, key_file: Path | None, proof: str | None) -> None:
        self._cipher = None
        if key_file is not None and proof is not None:
            self._cipher = Cipher(load_key(key_file, create=False))
            check_key(self._cipher, b64decode(proof), key_file)

    def rebind(self, table: str, row: StoredRow, old: Key, new: Key) -> StoredRow:
        """Return a record that is bound to the key `new` instead of `old`. Raises SomaError."""
        if self._cipher is None:
            raise SomaError(
                f"the records of the encrypted slot '{table.partition('#')[0]}' must be encrypted "
                "again: name the key with --key-file (on an embedded node it is soma.key)"
            )
        plain = self._cipher.open(row.value, f"{table}\0{old}")
        return row._replace(value=self._cipher.seal(plain, f"{table}\0{new}"))
