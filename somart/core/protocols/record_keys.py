"""The keys of replicated log records, which sort by the time of their write."""

from .conflict_resolution import HlcTimestamp, tick

_LOGICAL_MOST = 0xFFFFFF
_STAMP_CHARS = 18


def record_key(stamp: HlcTimestamp) -> str:
    """Return a log record key that sorts in timestamp order. The counter must fit in 24 bits."""
    assert stamp.logical <= _LOGICAL_MOST
    return f"{stamp.physical:012x}{stamp.logical:06x}{stamp.node}"


def record_timestamp(key: str) -> HlcTimestamp:
    """Return the timestamp in a log record key. Raises ValueError for any other string."""
    return HlcTimestamp(int(key[:12], 16), int(key[12:18], 16), key[18:])


def later_record_key(last: str, now: int) -> str:
    """Return the next log record key on a node that has left its cluster.

    `last` is the previous key, which need not be a record key if the log is empty.
    """
    if len(last) < _STAMP_CHARS:
        return record_key(HlcTimestamp(now, 0, ""))
    return record_key(carry_counter_overflow(tick(record_timestamp(last), now, "")))


def carry_counter_overflow(stamp: HlcTimestamp) -> HlcTimestamp:
    """Return `stamp`, or the next millisecond if its counter does not fit in a record key."""
    if stamp.logical <= _LOGICAL_MOST:
        return stamp
    return HlcTimestamp(stamp.physical + 1, 0, stamp.node)
