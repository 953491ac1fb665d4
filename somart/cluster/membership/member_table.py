"""The states of the members of a cluster, which can be merged in any order, and the table of
them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from hashlib import blake2b
from typing import NamedTuple

from msgspec.structs import replace

from ...protocols.replica.hash_ring import HashRing
from ...protocols.wire.cluster_config import ClusterConfig
from ...protocols.wire.messages import MemberState

ALIVE, SUSPECT, DEAD, LEFT, REMOVED = STATUSES = ("alive", "suspect", "dead", "left", "removed")
JOINING, READY = RINGS = ("joining", "ready")
MOST_INCARNATIONS = 2**62
"""A bound on incarnations, so that they fit into 64 bits on the wire: each member that refutes a
suspicion adds one."""
_RANK = {status: rank for rank, status in enumerate(STATUSES)}
_LIVE = (ALIVE, SUSPECT)


# --- states --------------------------------------------------------------------------------------


def is_valid_state(state: MemberState) -> bool:
    """Whether a state that has arrived uses known words, has an id, and leaves room for later
    incarnations."""
    highest = max(state.incarnation, state.joined, state.expelled)
    known = state.status in _RANK and state.ring in RINGS
    return known and state.id != "" and highest < MOST_INCARNATIONS


def merge(mine: MemberState, other: MemberState) -> MemberState:
    """The least state that covers both: commutative, associative, idempotent.

    Only the later life of a member (incarnation, then boot) counts; within one life the worse
    status wins (Das and others 2002, §4.2), and ready over joining. `expelled` only grows.
    """
    expelled = max(mine.expelled, other.expelled)
    one, two = _epoch_key(mine), _epoch_key(other)
    if one != two:
        later = mine if one > two else other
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
    """Identifies one absence of a member: if it comes back in between, the next absence differs
    from this."""
    return state.status, state.incarnation, state.boot


def is_live(state: MemberState) -> bool:
    """Whether a member is alive, or only suspected not to be."""
    return state.status in _LIVE


def in_ring(state: MemberState) -> bool:
    """Whether the member holds segments: it came in after it was last taken out."""
    return state.status != REMOVED and state.joined > state.expelled


def _ring_status(state: MemberState) -> tuple[bool, bool]:
    return in_ring(state), is_live(state)


def state_digest(state: MemberState) -> int:
    """A digest (64 bits) of a state. It is 0 for a removed member, so that a node which has
    forgotten that one has the same digest of its table."""
    if state.status == REMOVED:
        return 0
    text = "\0".join(str(getattr(state, field)) for field in state.__struct_fields__)
    return int.from_bytes(blake2b(text.encode("utf-8", "replace"), digest_size=8).digest(), "big")


def first_record(id: str, address: str, http: str, founder: bool) -> MemberState:
    """The record of a node that has never run. A founder has all data of its cluster; any other
    node is `joining` until it has fetched its part."""
    return MemberState(id, address, http, 0, ALIVE, READY if founder else JOINING)


def with_new_epoch(record: MemberState, boot: str) -> MemberState:
    """The state of a node at its start: a new life. If it is not in the ring, or was taken out, it
    joins anew."""
    incarnation = record.incarnation + 1
    me = replace(record, incarnation=incarnation, boot=boot, status=ALIVE)
    if me.joined > me.expelled:
        return me
    ring = record.ring if record.incarnation == 0 else JOINING
    return replace(me, joined=incarnation, ring=ring)


# --- changes -------------------------------------------------------------------------------------


class OwnRecordChanged(NamedTuple):
    """This node's own record has changed. It must be durable before the outputs that were taken
    with it are sent, and the next life's `Membership` starts from it."""

    me: MemberState


class ClusterNamed(NamedTuple):
    """This node belongs to the cluster of that name from now on. It must be stored like an
    `OwnRecordChanged`."""

    cluster: str


class MemberJoined(NamedTuple):
    """A member was heard of for the first time."""

    member: MemberState


class MemberSuspected(NamedTuple):
    """A member did not answer, and has some time to refute the suspicion."""

    id: str


class SuspicionRefuted(NamedTuple):
    """A suspected member has shown that it is alive."""

    id: str


class MemberDied(NamedTuple):
    """A member gave no sign of life for `dead_ms`. It keeps its segments."""

    id: str


class MemberLeft(NamedTuple):
    """A member has said goodbye. It keeps its segments."""

    id: str


class MemberReturned(NamedTuple):
    """A member is back that was dead, had left or has been restarted, perhaps at another
    address."""

    member: MemberState


class MemberRemoved(NamedTuple):
    """A member was taken out of the ring until it joins anew."""

    id: str


class MemberReady(NamedTuple):
    """A joining member has its data, and serves reads from now on."""

    id: str


class RingChanged(NamedTuple):
    """The set of members that hold segments has changed."""

    before: tuple[str, ...]
    ids: tuple[str, ...]


class Superseded(NamedTuple):
    """Another, later process has this node's id: this one has to stop."""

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
    """Differs when a member is another process or has joined anew, and so has to fetch its data."""
    return state.boot, state.joined


def changes_between(old: MemberState | None, new: MemberState) -> Iterator[Change]:
    """The changes between two states of another member. A member that is first heard of when it is
    already gone makes none."""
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
    """A member's state, and what only this node knows of it. Times are ms of its own monotonic
    clock."""

    __slots__ = ("_told", "came", "dial_from", "heard", "lost", "since", "state")

    def __init__(self, state: MemberState, now: int) -> None:
        self.state = state
        self.heard = now
        """The last sign of life, directly or through another member."""
        self.came = 0
        """When it joined as a newcomer, without data; 0: it was a member before this process
        began."""
        self.lost = 0
        """When the last link with it ended; 0: there was none."""
        self.since = now
        """When its present status began."""
        self.dial_from = now
        """When this node begins to dial it, if there is no link by then."""
        self._told: tuple[MemberState, int] | None = None

    def death_deadline(self, config: ClusterConfig, linked: bool, resumed: int) -> int:
        """When a suspected member counts as dead: `dead_ms` after its last sign of life, but not
        before it has been suspected for a while, nor before this node has been back for so long
        itself (`resumed`).

        The time of that last sign is known if a link ended lately. Otherwise it counts from the
        probe that was not answered: in a large cluster a node seldom hears of each member.
        """
        asked = self.since - config.heartbeat_ms
        lately = asked - 2 * config.heartbeat_ms
        lost = 0 if linked else self.lost
        seen = max(self.heard, lost if lost > max(0, lately) else asked, resumed)
        return max(seen + config.dead_ms, self.since + config.suspicion_ms)

    def should_notify(self, now: int, interval: int) -> bool:
        """Whether to tell the member now what the others think of it. If it does not refute that,
        it is told again only after `interval` ms: two nodes that doubt each other would otherwise
        never cease to answer."""
        state, at = self._told or (None, 0)
        if state == self.state and now - at < interval:
            return False
        self._told = self.state, now
        return True


class MemberTable(Mapping[str, MemberInfo]):
    """All members by id, this node included. Two nodes whose tables are equal have the same
    `digest`."""

    def __init__(self, most: int) -> None:
        self._members: dict[str, MemberInfo] = {}
        self._most = most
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

    def heard(self, id: str, now: int) -> None:
        """A message has come from a peer, which may be no member."""
        if (member := self._members.get(id)) is not None:
            member.heard = now

    def put(self, state: MemberState, now: int) -> MemberInfo | None:
        """Stores the state of a member. None when the table is full of members that must not be
        forgotten."""
        member = self._members.get(state.id)
        if member is None:
            if len(self._members) >= self._most and not self._evict_oldest_removed():
                return None
            member = self._members[state.id] = MemberInfo(state, now)
            self._sorted = self._ring_ids = self._live = None
        else:
            if _ring_status(member.state) != _ring_status(state):
                self._ring_ids = self._live = None
            self.digest ^= state_digest(member.state)
            self.known -= member.state.status != REMOVED
            if absence_key(state) != absence_key(member.state):
                member.since = now
            member.state = state
        self.known += state.status != REMOVED
        self.digest ^= state_digest(state)
        return member

    def states(self) -> list[MemberState]:
        """All states, by id."""
        if self._sorted is None:
            self._sorted = sorted(self._members)
        return [self._members[id].state for id in self._sorted]

    def ring_ids(self) -> tuple[str, ...]:
        """The members that hold segments, sorted."""
        if self._ring_ids is None:
            self._ring_ids = tuple(state.id for state in self.states() if in_ring(state))
        return self._ring_ids

    def state(self, id: str) -> MemberState | None:
        """What is known of a member."""
        member = self.get(id)
        return None if member is None else member.state

    def hears(self, id: str) -> bool:
        """Whether a member counts as alive. This node itself always does."""
        member = self.get(id)
        return member is not None and member.state.status == ALIVE

    def live(self) -> tuple[str, ...]:
        """The members of the ring that are not known to be gone, sorted."""
        if self._live is None:
            ids = self.ring_ids()
            self._live = tuple(id for id in ids if is_live(self._members[id].state))
        return self._live

    def count_reachable(self) -> tuple[int, int]:
        """How many members of the ring have not left, and how many of them are alive."""
        states = [self[id].state for id in self.ring_ids()]
        staying = [state for state in states if state.status != LEFT]
        return len(staying), sum(state.status == ALIVE for state in staying)

    def ring(self, virtual_nodes: int) -> HashRing:
        """The ring of all members that hold segments."""
        return HashRing.of(self.ring_ids(), virtual_nodes)

    def has_live_majority(self) -> bool:
        """Whether the members that are alive in this node's view are more than half of the ring, or
        the half with the lowest id; members that have left do not count. The others may be cut off,
        and not dead."""
        states = [self._members[id].state for id in self.ring_ids()]
        staying = [state for state in states if state.status != LEFT]
        alive = sum(is_live(state) for state in staying)
        if 2 * alive == len(staying):
            return bool(staying) and is_live(staying[0])
        return 2 * alive > len(staying)

    def _evict_oldest_removed(self) -> bool:
        """Drops the member that was removed longest ago."""
        removed = [m for m in self._members.values() if m.state.status == REMOVED]
        if not removed:
            return False
        oldest = min(removed, key=lambda member: (member.since, member.state.id))
        del self._members[oldest.state.id]
        self._sorted = None
        return True
