"""The intervals, timeouts and limits of a cluster."""

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace

_PROPORTIONAL = {
    "heartbeat_ms": ("probe_timeout_ms", "gossip_ms", "compare_ms"),
    "dead_ms": ("suspicion_ms",),
}


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """Cluster parameters. Names ending in `_ms` are milliseconds; the rest are counts or bytes."""

    heartbeat_ms: int = 3_000
    """The interval between probes, each sent to one member (the Soma paper's heartbeat)."""
    probe_timeout_ms: int = 1_000
    """How long to wait for a probe reply before asking other members to probe indirectly."""
    indirect_probes: int = 3
    dead_ms: int = 15_000
    """How long after it was last heard from a member is declared dead."""
    suspicion_ms: int = 6_000
    """The minimum time that a suspected member has to refute the suspicion."""
    gossip_ms: int = 500
    """The interval between gossip rounds while there are changes to spread."""
    gossip_fanout: int = 3
    """The number of members contacted in each gossip round."""
    gossip_entries: int = 8
    """The maximum number of changes in one message."""
    members_page: int = 64
    """The maximum number of members in one page of the member table."""
    members_most: int = 2_000
    """The maximum size of the member table, including removed members."""
    compare_ms: int = 30_000
    """The interval between member table comparisons, each with one random member."""
    forget_ms: int = 600_000
    """How long a member may be dead or gone before it is removed from the ring."""
    election_ms: int = 700
    """The Raft election timeout for strong cells, randomized to between one and two times this."""
    read_timeout_ms: int = 2_000
    """How long a read waits for the owners of a key."""
    sync_interval_ms: int = 10_000
    """The interval between anti-entropy rounds, each with one peer."""
    tombstone_ms: int = 60_000
    """The minimum age of a tombstone before it is collected, even if all members have it."""
    resend_ms: int = 1_000
    """How long to wait for an acknowledgement before resending a batch."""
    window: int = 128
    """The maximum number of unacknowledged batches in flight to one peer."""
    journal_batches: int = 10_000
    """The maximum number of local batches retained for members that have not acknowledged them.
    Members that lag further catch up through anti-entropy.
    """
    page_bytes: int = 256 * 1024
    """The maximum size of one page in a stream of entries."""
    frame_bytes: int = 64 * 1024 * 1024
    """The largest frame accepted from an authenticated peer. A commit must fit in one."""
    queue_frames: int = 65_536
    """The maximum number of frames queued for one link, sized for the emits of one handler. A
    reader that falls further behind is disconnected.
    """
    queue_bytes: int = 32 * 1024 * 1024
    """The maximum number of bytes queued for one link before the reader is disconnected."""
    send_ms: int = 15_000
    """How long a write to a link may take before the link is considered dead."""
    handshake_ms: int = 5_000
    """The timeout for establishing and for authenticating a connection."""
    pending_links: int = 64
    """The maximum number of unauthenticated connections. Beyond it, the oldest is closed."""
    links: int = 1_024
    """The maximum number of authenticated connections."""
    watch_frames: int = 1_024
    """The maximum number of messages queued for one `bus tail`. The excess is only counted."""
    signals: int = 256
    """The maximum number of signals per link that have been handled but are not yet durable."""
    hops: int = 32
    """The maximum number of links that a chain of signals may cross, which ends infinite loops."""
    dial_first_ms: int = 100
    dial_most_ms: int = 1_000
    """The initial and maximum backoff between connection attempts. A founder may be a member that
    has lost its disk, so it waits slightly longer than the maximum for members of its former
    cluster.
    """
    virtual_nodes: int = 128
    id_block: int = 64
    """The base number of ids in a block from the id allocator."""

    def adjusted(self, intervals: Mapping[str, int]) -> ClusterConfig:
        """Return a copy with the user's `intervals` applied.

        Dependent intervals are scaled in proportion, so that a faster heartbeat is not held back by
        the original suspicion timeout. Raises ValueError if the intervals are inconsistent.
        """
        given = dict(intervals)
        for source, names in _PROPORTIONAL.items():
            if source in given:
                for name in names:
                    part = given[source] * getattr(self, name) // getattr(self, source)
                    given.setdefault(name, max(1, part))
        config = replace(self, **given)
        if config.dead_ms < 2 * config.heartbeat_ms:
            raise ValueError(
                f"dead_ms ({config.dead_ms}) must be at least twice heartbeat_ms "
                f"({config.heartbeat_ms})"
            )
        return config

    def scaled(self, factor: float) -> ClusterConfig:
        """Return a copy with all intervals multiplied by `factor` (minimum 1 ms), for tests."""
        times = {
            item.name: max(1, int(getattr(self, item.name) * factor))
            for item in fields(self)
            if item.name.endswith("_ms")
        }
        return replace(self, **times)
