"""The log compaction policy.

Compacted entries are deleted in the transaction that stores the next entries, and deleting a large
row reads all of its pages. The log is therefore compacted incrementally, so that a small write does
not wait for the deletion of many large entries.
"""

from __future__ import annotations

from .log import RaftLog
from .settings import ServiceConfig


def compaction_index(log: RaftLog, applied: int, written: int, config: ServiceConfig) -> int:
    """Return the index up to which to compact now, or `log.snapshot_index` to compact nothing.

    `written` is the number of bytes applied since the last compaction. More than that may be
    discarded, so that the log stays bounded.
    """
    large = log.size > config.log_bytes
    if not large and len(log.entries) <= config.log_entries:
        return log.snapshot_index
    kept = _entries_to_retain(log, applied, config) if large else config.kept_entries
    index, room = log.snapshot_index, max(config.cut_bytes, 2 * written)
    last = min(applied - kept, index + config.log_entries)
    while index < last and room > 0:
        room -= len(log.entries[index - log.snapshot_index].data)
        index += 1
    return index


def _entries_to_retain(log: RaftLog, applied: int, config: ServiceConfig) -> int:
    """Return how many entries an oversized log retains: a few, within half of `log_bytes`."""
    size = kept = 0
    for entry in reversed(log.entries[: applied - log.snapshot_index]):
        size += len(entry.data)
        if kept >= config.kept_entries // 100 or 2 * size > config.log_bytes:
            break
        kept += 1
    return kept
