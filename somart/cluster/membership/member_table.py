"""Member states, which can be merged in any order, and the table that holds them.

States form a lattice, so the order of gossip does not matter. For one member, (incarnation 3,
suspect) overrides (3, alive), and only the member itself can refute that, with (4, alive).

`joined` is the incarnation at which a member last entered the ring, and `expelled` the one at which
it was last removed.
"""

from collections.abc import Iterable, Iterator, Mapping
from hashlib import blake2b
from typing import NamedTuple

from msgspec.structs import replace

from ...core.protocols.hash_ring import HashRing
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.messages import MemberState

ALIVE, SUSPECT, DEAD, LEFT, REMOVED = STATUSES = ("alive", "suspect", "dead", "left", "removed")
JOINING, READY = RINGS = ("joining", "ready")
MAX_INCARNATION = 2**62
"""The bound on incarnation numbers, which must fit in 64 bits on the wire. Each refuted suspicion
adds one.
"""
_RANK = {status: rank for rank, status in enumerate(STATUSES)}
_LIVE = (ALIVE, SUSPECT)


# --- states --------------------------------------------------------------------------------------


def is_valid_state(state: MemberState) -> bool:
    """Return whether a received state has an id, known values and incarnations in range."""
    highest = max(state.incarnation, state.joined, state.expelled)
    known = state.status in _RANK and state.ring in RINGS
    return known and state.id != "" and highest < MAX_INCARNATION


def merge(mine: MemberState, other: MemberState) -> MemberState:
    """Return the least upper bound of two states (commutative, associative, idempotent).

    The later incarnation wins, then the greater boot id. On a tie, the worse status wins (SWIM
    paper §4.2), and ready beats joining. `expelled` only grows.
    """
    expelled = max(mine.expelled, other.expelled)
    my_epoch, other_epoch = _epoch_key(mine), _epoch_key(other)
    if my_epoch != other_epoch:
        later = mine if my_epoch > other_epoch else other
        return later if later.expelled == expelled else replace(later, expelled=expelled)
    return replace(
        mine,
        status=max(mine.status, other.status, key=_RANK.__getitem__),
        ring=max(mine.ring, other.ring),  # "joining" < "ready"
        joined=max(mine.joined, other.joined),
        expelled=expelled,
    )


def _epoch_key(state: MemberState) -> tuple[int, str, str, str]:
    return state.incarnation, state.boot, state.address, state.http


def absence_key(state: MemberState) -> tuple[str, int, str]:
    """Return a key that identifies one absence of a member and changes if it returns."""
    return state.status, state.incarnation, state.boot


def is_live(state: MemberState) -> bool:
    """Return whether a member is alive or suspect."""
    return state.status in _LIVE


def in_ring(state: MemberState) -> bool:
    """Return whether a member owns segments, that is, it joined after its last removal."""
    return state.status != REMOVED and state.joined > state.expelled


def _ring_status(state: MemberState) -> tuple[bool, bool]:
    return in_ring(state), is_live(state)


def state_digest(state: MemberState) -> int:
    """Return a 64-bit digest of a state.

    It is 0 for a removed member, so that evicting that member leaves the table digest unchanged.
    """
    if state.status == REMOVED:
        return 0
    text = "\0".join(str(getattr(state, field)) for field in state.__struct_fields__)
    return int.from_bytes(blake2b(text.encode("utf-8", "replace"), digest_size=8).digest(), "big")


def first_record(id: str, address: str, http: str, founder: bool) -> MemberState:
    """Return the record of a node that has never run.

    A founder is ready, since it has all the data. Other nodes are `joining` until they have fetched
    their segments.
    """
    return MemberState(id, address, http, 0, ALIVE, READY if founder else JOINING)


def with_new_epoch(record: MemberState, boot: str) -> MemberState:
    """Return a node's state at startup, with the next incarnation and a new boot id.

    A node that is not in the ring joins again.
    """
    incarnation = record.incarnation + 1
    me = replace(record, incarnation=incarnation, boot=boot, status=ALIVE)
    if me.joined > me.expelled:
        return me
    # On a first start the record says whether the node founds. A removed node must fetch its data
    # again.
    ring = record.ring if record.incarnation == 0 else JOINING
    return replace(me, joined=incarnation, ring=ring)


# --- changes -------------------------------------------------------------------------------------


class OwnRecordChanged(NamedTuple):
    """This node's own record has changed.

    It must be durable before the accompanying outputs are sent. `Membership` resumes from it after
    a restart.
    """

    me: MemberState


class ClusterNamed(NamedTuple):
    """This node's cluster has a new name, which must be stored like `OwnRecordChanged`."""

    cluster: str


class MemberJoined(NamedTuple):
    """A member was seen for the first time."""

    member: MemberState


class MemberSuspected(NamedTuple):
    """A member failed a probe and has a limited time to refute the suspicion."""

    id: str


class SuspicionRefuted(NamedTuple):
    """A suspected member has proved to be alive."""

    id: str


class MemberDied(NamedTuple):
    """A member was unresponsive for `dead_ms`. It keeps its segments."""

    id: str


class MemberLeft(NamedTuple):
    """A member shut down gracefully. It keeps its segments."""

    id: str


class MemberReturned(NamedTuple):
    """A member is back after dying, leaving or restarting, possibly at a new address."""

    member: MemberState


class MemberRemoved(NamedTuple):
    """A member was removed from the ring until it joins again."""

    id: str


class MemberReady(NamedTuple):
    """A joining member has fetched its data and now serves reads."""

    id: str


class RingChanged(NamedTuple):
    """The set of members that own segments has changed."""

    before: tuple[str, ...]
    ids: tuple[str, ...]


class Superseded(NamedTuple):
    """A newer process has taken over this node's id, so this one must stop."""

    other: MemberState


Change = (
    OwnRecordChanged
    | ClusterNamed
    | MemberJoined
    | MemberSuspected
    | SuspicionRefuted
    | MemberDied
    | MemberLeft
    | MemberReturned
    | MemberRemoved
    | MemberReady
    | RingChanged
    | Superseded
)


def _ring_epoch(state: MemberState) -> tuple[str, int]:
    """Return a key that changes when a member restarts or rejoins and has to catch up."""
    return state.boot, state.joined


def changes_between(old: MemberState | None, new: MemberState) -> Iterator[Change]:
    """Yield the changes between two states of another member.

    There are none for a member that is already down when first seen.
    """
    if old is None:
        if is_live(new):
            yield MemberJoined(new)
    elif is_live(new) and (not is_live(old) or _ring_epoch(new) != _ring_epoch(old)):
        yield MemberReturned(new)
    elif new.status != old.status:
        yield _status_change(old, new)
    if old is not None and new.ring == READY and old.ring == JOINING:
        yield MemberReady(new.id)


def _status_change(old: MemberState, new: MemberState) -> Change:
    match new.status:
        case "alive":
            return SuspicionRefuted(new.id)
        case "suspect":
            return MemberSuspected(new.id)
        case "dead":
            return MemberDied(new.id)
        case "left":
            return MemberLeft(new.id)
        case _:
            return MemberRemoved(new.id)


# --- the table -----------------------------------------------------------------------------------


class MemberInfo:
    """A member's state and this node's local observations, timed in monotonic ms."""

    __slots__ = (
        "_announced",
        "dial_at",
        "joined_at",
        "last_contact",
        "link_lost_at",
        "state",
        "status_since",
    )

    def __init__(self, state: MemberState, now: int) -> None:
        self.state = state
        self.last_contact = now
        """When the member was last heard from, directly or indirectly."""
        self.joined_at = 0
        """When it joined without data, or 0 if it was a member before this process started."""
        self.link_lost_at = 0
        """When its last link closed, or 0 if none has."""
        self.status_since = now
        """When it entered its current status."""
        self.dial_at = now
        """When to start dialling it if it is not connected by then."""
        self._announced: tuple[MemberState, int] | None = None

    def death_deadline(self, config: ClusterConfig, linked: bool, resumed: int) -> int:
        """Return when a suspected member is declared dead.

        That is `dead_ms` after it was last seen or this node `resumed` from a stall, and at least
        `suspicion_ms` after the suspicion began.

        If a link closed recently, the member was last seen then. Otherwise the failed probe counts,
        because in a large cluster a node rarely hears from any given member.
        """
        probed_at = self.status_since - config.heartbeat_ms
        last_seen = probed_at
        if not linked and self.link_lost_at > max(0, probed_at - 2 * config.heartbeat_ms):
            last_seen = self.link_lost_at
        seen = max(self.last_contact, last_seen, resumed)
        return max(seen + config.dead_ms, self.status_since + config.suspicion_ms)

    def should_notify(self, now: int, interval: int) -> bool:
        """Return whether to send the member its own state now, so that it can refute it.

        The same state is resent only after `interval` ms. Otherwise two nodes that suspect each
        other would respond to each other endlessly.
        """
        state, at = self._announced or (None, 0)
        if state == self.state and now - at < interval:
            return False
        self._announced = self.state, now
        return True


class MemberTable(Mapping[str, MemberInfo]):
    """All members by id, including this node. Equal tables have the same `digest`."""

    def __init__(self, capacity: int) -> None:
        self._members: dict[str, MemberInfo] = {}
        self._capacity = capacity
        self._sorted: list[str] | None = None
        self._ring_ids: tuple[str, ...] | None = None
        self._live: tuple[str, ...] | None = None
        self.digest = 0
        self.known = 0
        """The number of members that are not removed."""

    def __getitem__(self, id: str) -> MemberInfo:
        return self._members[id]

    def __iter__(self) -> Iterator[str]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)

    def record_contact(self, id: str, now: int) -> None:
        """Record that a message arrived from a peer. Non-members are ignored."""
        if (member := self._members.get(id)) is not None:
            member.last_contact = now

    def put(self, state: MemberState, now: int) -> MemberInfo | None:
        """Store a member's state. Return None if the table is full and nothing can be evicted."""
        member = self._members.get(state.id)
        if member is None:
            if len(self._members) >= self._capacity and not self._evict_oldest_removed():
                return None
            member = self._members[state.id] = MemberInfo(state, now)
            self._sorted = self._ring_ids = self._live = None
        else:
            if _ring_status(member.state) != _ring_status(state):
                self._ring_ids = self._live = None
            self.digest ^= state_digest(member.state)
            if member.state.status != REMOVED:
                self.known -= 1
            if absence_key(state) != absence_key(member.state):
                member.status_since = now
            member.state = state
        if state.status != REMOVED:
            self.known += 1
        self.digest ^= state_digest(state)
        return member

    def states(self) -> list[MemberState]:
        """Return all states, sorted by id."""
        if self._sorted is None:
            self._sorted = sorted(self._members)
        return [self._members[id].state for id in self._sorted]

    def ring_ids(self) -> tuple[str, ...]:
        """Return the sorted ids of the members that own segments."""
        if self._ring_ids is None:
            self._ring_ids = tuple(state.id for state in self.states() if in_ring(state))
        return self._ring_ids

    def state(self, id: str) -> MemberState | None:
        """Return a member's state, or None if it is unknown."""
        member = self.get(id)
        return None if member is None else member.state

    def is_reachable(self, id: str) -> bool:
        """Return whether a member is alive and not suspected. This node always is."""
        member = self.get(id)
        return member is not None and member.state.status == ALIVE

    def live(self) -> tuple[str, ...]:
        """Return the sorted ids of the ring members that are alive or suspect."""
        if self._live is None:
            ids = self.ring_ids()
            self._live = tuple(id for id in ids if is_live(self._members[id].state))
        return self._live

    def count_reachable(self) -> tuple[int, int]:
        """Return how many ring members have not left, and how many of those are alive."""
        states = [self[id].state for id in self.ring_ids()]
        staying = [state for state in states if state.status != LEFT]
        return len(staying), sum(state.status == ALIVE for state in staying)

    def ring(self, virtual_nodes: int) -> HashRing:
        """Return the hash ring of the members that own segments."""
        return HashRing.of(self.ring_ids(), virtual_nodes)

    def has_live_majority(self) -> bool:
        """Return whether this node sees a majority of the ring as live.

        Exactly half suffices if it includes the lowest id. Members that have left are not counted.
        Without a majority, the others may be partitioned away rather than dead.
        """
        states = [self._members[id].state for id in self.ring_ids()]
        staying = [state for state in states if state.status != LEFT]
        alive = sum(is_live(state) for state in staying)
        if 2 * alive == len(staying):
            return bool(staying) and is_live(staying[0])
        return 2 * alive > len(staying)

    def _evict_oldest_removed(self) -> bool:
        """Evict the member that was removed longest ago. Return False if there is none."""
        removed = [member for member in self._members.values() if member.state.status == REMOVED]
        if not removed:
            return False
        oldest = min(removed, key=lambda member: (member.status_since, member.state.id))
        del self._members[oldest.state.id]
        self._sorted = None
        return True


def predecessors(
    members: MemberTable, residents: Iterable[str], before: int
) -> Iterator[tuple[str, str]]:
    """Yield (replaced, replacement) ids among `residents`, which share one host and port.

    A member is replaced if it is dead or left by the time `before` (a restart is quicker), and has
    not been heard from since the replacement joined. Two members behind one address would both be
    heard from. The replacement must have joined without data and be ready: a member that moved here
    with its disk replaces nobody.

    A node that loses its disk and id returns as a different member. The old member would keep its
    segments and vote as long as any absent member does, although it cannot return to an address
    that is now taken. If it does return elsewhere with its disk, it joins again and none of its
    writes are lost (design/replicas.md).
    """
    members_here = [member for id in residents if (member := members.get(id)) is not None]
    replacements = [
        member
        for member in members_here
        if member.joined_at and is_live(member.state) and member.state.ring == READY
    ]
    for gone in members_here:
        if not _is_gone(gone, members, before):
            continue
        for replacement in replacements:
            if replacement.joined_at > gone.last_contact:
                yield gone.state.id, replacement.state.id
                break


def _is_gone(member: MemberInfo, members: MemberTable, before: int) -> bool:
    """Return whether a member is gone. Deaths seen from a minority partition do not count."""
    if member.state.status == DEAD:
        return members.has_live_majority()
    return member.state.status == LEFT and member.status_since <= before
