"""The times and sizes by which a member of the group goes."""

from __future__ import annotations

from dataclasses import dataclass

from ...base import limits


@dataclass(frozen=True, slots=True)
class ServiceConfig:
    """Times in milliseconds, sizes in bytes or entries."""

    give_up_ms: int = 4_500
    """After so long a proposal fails, so that a client has its answer within 5 s."""
    resend_ms: int = 500
    sweep_ms: int = 50
    flush_ms: int = 200
    flush_changes: int = 256
    """Changed rows are stored after so many revisions, or after `flush_ms`. The log has every
    change, so a row that changes often need not be stored each time."""
    entry_bytes: int = 256 * 1024
    log_entries: int = 6_000
    """A longer log is cut to `kept_entries`, a little at a time, as that holds up the loop."""
    log_bytes: int = 64 * 1024 * 1024
    kept_entries: int = 5_000
    cut_bytes: int = 1024 * 1024
    """Entries of about so many bytes are forgotten at once, unless more were just written."""
    chunk_bytes: int = 256 * 1024
    in_flight: int = 4_096
    command_bytes: int = limits.STRONG_BYTES
    """The most bytes that one command may have."""
    light_bytes: int = 32 * 1024
    """For each so many bytes of a command its answer may take another `resend_ms`."""
    patience: int = 4
    """Clients wait `give_up_ms` once, and once more for each `entry_bytes`: at most so often."""
