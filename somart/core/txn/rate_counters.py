"""The stored counters of declared rate limits (design/serving.md). No I/O.

A limit has a fixed number of rows, and a row has a fixed number of windows. No window is evicted
before its end. The keys that find their row full share one window.
"""

import hashlib
from typing import NamedTuple

from ..base import limits
from ..model.rate_limits import RESET_BUILTIN, RateLimit
from ..model.slot_properties import SlotRules
from ..storage.interface import Store, TableHandle
from ..storage.rows import TableEntry
from .sessions import calls_builtin
lazy from .program import ProgramSpec
lazy from .transaction import Transaction

RATE_COUNTERS = "#rate_counters"
_SHARED = 0
"""The fingerprint of the window that is shared."""


class CounterId(NamedTuple):
    """Where the requests of one key are counted. Keys are not stored, since they identify users."""

    row: str
    fingerprint: int


class Reservation(NamedTuple):
    """The requests that a node may admit until `ends`, and how many the window has `used`."""

    ends: int
    used: int
    granted: int


NO_RESERVATION = Reservation(0, 0, 0)


_Windows = dict[int, tuple[int, int]]
"""The end and the count of each window of a row, by its fingerprint."""


def declared_limits(spec: ProgramSpec) -> list[RateLimit]:
    handlers = (*cell.soma_handlers.values() for cell in spec.live)
    return [*info.rate_limits for info in handlers]


def resets_rate_limits(spec: ProgramSpec) -> bool:
    """Return whether a handler may lower a count, which a node then cannot remember."""
    return has_rate_limits(spec) and calls_builtin(spec, RESET_BUILTIN)


def has_rate_limits(spec: ProgramSpec) -> bool:
    """Return whether any handler of a program declares a rate limit."""
    return bool(declared_limits(spec))


def declare_rate_counters(spec: ProgramSpec, engine: Store) -> TableHandle | None:
    """Return the table of the counters, if the program needs it."""
    rules = SlotRules(ttl=limits.RATE_LIMIT_LONGEST_MS)
    return engine.table(RATE_COUNTERS, rules) if has_rate_limits(spec) else None


def counter_id(limit: RateLimit, key: str) -> CounterId:
    """Return the counter of a key. It does not depend on the count, which a deploy may change."""
    name = f"{limit.scope} {limit.by} {limit.period}"
    if limit.only_failures:
        name += " failures"
    digest = hashlib.sha256(f"{name} {key}".encode("utf-8", "surrogatepass")).digest()
    row = int.from_bytes(digest[:4]) % limits.RATE_LIMIT_ROWS
    return CounterId(f"{name} {row}", int.from_bytes(digest[4:10]) + 1)


def reserve(
    transaction: Transaction,
    table: TableHandle,
    counter: CounterId,
    rate: tuple[int, int],
    now: int,
    previous: Reservation,
    is_batched: bool = True,
) -> Reservation:
    """Take the next requests of a window, under a `rate` of so many requests in so many ms.

    The node's `previous` reservation counts even if an `eventual` write has replaced its row.
    """
    count, period = rate
    windows = _read(transaction, table, counter, now)
    key = counter.fingerprint
    # A key that may have used the shared window stays in it, or it would start again from 0.
    if key not in windows and (_SHARED in windows or len(windows) >= limits.RATE_LIMIT_ROW_KEYS):
        key = _SHARED
    ends, used = windows.get(key, (now + period, 0))
    if previous.ends > now and previous.used > used:
        ends, used = previous.ends, previous.used
    batch = max(1, min(used, count // limits.RATE_LIMIT_BATCHES)) if is_batched else 1
    if (granted := min(batch, count - used)) <= 0:
        return Reservation(ends, used, 0)
    windows[key] = ends, used + granted
    _write(transaction, table, counter, now, windows)
    return Reservation(ends, used + granted, granted)


def refund(
    transaction: Transaction, table: TableHandle, counter: CounterId, now: int, ends: int
) -> None:
    """Return one request to the window that `ends` then, unless that has ended or was reset."""
    windows = _read(transaction, table, counter, now)
    key = counter.fingerprint if counter.fingerprint in windows else _SHARED
    if key not in windows or windows[key][0] != ends:
        return
    _, used = windows.pop(key)
    if used > 1:
        windows[key] = ends, used - 1
    _write(transaction, table, counter, now, windows)


def reset(transaction: Transaction, table: TableHandle, counter: CounterId, now: int) -> None:
    """End the window of a key. The shared one stays, since it also counts other keys."""
    windows = _read(transaction, table, counter, now)
    if windows.pop(counter.fingerprint, None):
        _write(transaction, table, counter, now, windows)


def _read(transaction: Transaction, table: TableHandle, counter: CounterId, now: int) -> _Windows:
    entry = transaction.get(table, counter.row)
    stored = entry.value if entry else ()
    return {key: (ends, used) for key, ends, used in stored if ends > now}


def _write(
    transaction: Transaction, table: TableHandle, counter: CounterId, now: int, windows: _Windows
) -> None:
    row = [[key, *window] for key, window in windows.items()]
    entry = TableEntry(row, now, max(ends for _, ends, _ in row)) if row else None
    transaction.write(table, counter.row, entry)
