"""Every interval and bound of the cluster, in one place."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace

_PROPORTIONAL = {
    "heartbeat_ms": ("probe_timeout_ms", "gossip_ms", "compare_ms"),
    "dead_ms": ("suspicion_ms",),
}


@dataclass(frozen=True, slots=True)
class ClusterConfig:
    """Intervals in milliseconds (their names end in `_ms`), counts and bytes otherwise."""

    heartbeat_ms: int = 3_000
    """The interval between two probes, each of one member (the paper's heartbeat)."""
    probe_timeout_ms: int = 1_000
    """When a member has not answered a probe for so long, others are asked to probe it."""
    indirect_probes: int = 3
    dead_ms: int = 15_000
    """The time from the last sign of life of a member until it is declared dead."""
    suspicion_ms: int = 6_000
    """The least time that a suspected member has to refute the suspicion."""
    gossip_ms: int = 500
    """The interval between two rounds of gossip, while there is news."""
    gossip_fanout: int = 3
    """The number of members that each round goes to."""
    gossip_entries: int = 8
    """The most changes that one message carries."""
    members_page: int = 64
    """The most members that one page of the full table carries."""
    members_most: int = 2_000
    """The most members that are remembered, those removed included."""
    compare_ms: int = 30_000
    """The interval between two comparisons of the table of members, each with one random member."""
    forget_ms: int = 600_000
    """A member dead or gone for so long leaves the ring."""
    election_ms: int = 700
    """Strong cells: an election begins after one to two times so long without the leader."""
    read_timeout_ms: int = 2_000
    """How long a read waits for owners (paper 4.4)."""
    sync_interval_ms: int = 10_000
    """The interval between two rounds of anti-entropy, each with one peer."""
    tombstone_ms: int = 60_000
    """Deletions younger than that are never forgotten, whoever knows of them."""
    resend_ms: int = 1_000
    """Batches not acknowledged for so long are sent again."""
    window: int = 128
    """The most batches that are on their way to one peer and not acknowledged yet."""
    journal_batches: int = 10_000
    """The most own batches that are kept for members that have not acknowledged them. Members that
    lag further behind get the entries by anti-entropy."""
    page_bytes: int = 256 * 1024
    """The most that one message of a stream of entries carries."""
    frame_bytes: int = 64 * 1024 * 1024
    """The largest frame accepted from those who have proved themselves: a commit travels in one."""
    queue_frames: int = 65_536
    """Frames waiting for one link: room for the emits of one handler. A reader that falls further
    behind loses the link."""
    queue_bytes: int = 32 * 1024 * 1024
    """Bytes waiting for one link, likewise."""
    send_ms: int = 15_000
    """How long one write to a link may take before it counts as dead."""
    handshake_ms: int = 5_000
    """How long a connection may take to prove itself, and to be made."""
    pending_links: int = 64
    """The most connections that have not proved themselves yet; one more, and the oldest is
    closed."""
    links: int = 1_024
    """The most connections that have proved themselves."""
    watch_frames: int = 1_024
    """The most messages that wait for one `bus tail`; further ones are counted instead of shown."""
    signals: int = 256
    """The most signals of one link whose handlers have run while their commits are on their way to
    disk."""
    hops: int = 32
    """How many links a chain of signals that cause each other may cross: so an endless ping-pong
    ends."""
    dial_first_ms: int = 100
    dial_most_ms: int = 1_000
    """The first and the longest pause between two attempts to dial. A founder may be a member that
    has lost its disk: it waits a little longer than this for members of its earlier cluster."""
    virtual_nodes: int = 128
    id_block: int = 64
    """How many ids the keeper hands out at a time."""

    def adjusted(self, intervals: Mapping[str, int]) -> ClusterConfig:
        """A configuration with intervals that a user has set. Intervals that depend on them change
        in proportion, so that a quicker heartbeat is not held up by a suspicion as slow as before.

        Raises ValueError where the intervals don't make sense together.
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
        """A configuration with all intervals times `factor`, at least 1 ms: for quick clusters in
        tests."""
        times = {
            item.name: max(1, int(getattr(self, item.name) * factor))
            for item in fields(self)
            if item.name.endswith("_ms")
        }
        return replace(self, **times)
