"""Timeouts and size limits of the consensus service."""

from dataclasses import dataclass

from ...core.base import limits


@dataclass(frozen=True, slots=True)
class ServiceConfig:
    """Service parameters. Times are in milliseconds, sizes in bytes or entries."""

    timeout_ms: int = 4_500
    """The proposal timeout, chosen so that a client gets a response within 5 s."""
    resend_ms: int = 500
    sweep_ms: int = 50
    """The interval between checks for requests to resend or fail."""
    flush_ms: int = 200
    flush_changes: int = 256
    """Changed rows are flushed after this many revisions, or after `flush_ms`. The log records
    every change, so a frequently changed row need not be stored each time.
    """
    entry_bytes: int = 256 * 1024
    log_entries: int = 6_000
    """A longer log is compacted to `retained_entries`, incrementally because compaction blocks the
    event loop.
    """
    log_bytes: int = 64 * 1024 * 1024
    lone_log_bytes: int = 2 * 1024 * 1024
    """Replaces `log_bytes` while no other node could catch up from the log."""
    retained_entries: int = 5_000
    compaction_bytes: int = 1024 * 1024
    """The approximate number of bytes compacted at once, unless more were just written."""
    chunk_bytes: int = 256 * 1024
    in_flight: int = 4_096
    """The maximum number of this node's commands that may be pending."""
    command_bytes: int = limits.STRONG_BYTES
    """The maximum size of one command, without the versions of its rows."""
    command_bytes_with_history: int = limits.STRONG_BYTES_WITH_HISTORY
    resend_step_bytes: int = 32 * 1024
    """A command's resend timeout grows by `resend_ms` for each multiple of this size."""
    max_timeout_factor: int = 4
    """The maximum timeout, in multiples of `timeout_ms`. A command gets one, plus one for each
    `entry_bytes` of its size.
    """
    rows_per_ms: int = 10
    """The rate at which even a busy node applies and stores the rows of a large command."""
