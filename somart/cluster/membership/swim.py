"""The SWIM membership protocol, without I/O.

SWIM (Das, Gupta and Motivala, 2002) detects failures and disseminates updates at a constant cost
per node. Two refinements follow Lifeguard (Dadgar, Phillips and Currey, 2018): a node that was
itself stalled suspects nobody, and a suspect is notified directly. A dead member keeps its position
in the ring (design/replicas.md) and may refute its death.

Every node has the whole member table. Both ends of a new link compare tables (`member_sync.py`), so
a partition heals whichever nodes reconnect first. Changes are returned in order as values
(`member_table.py`).
"""

from collections.abc import Callable, Iterable
from functools import partial
from random import Random

from msgspec.structs import replace

from ...core.protocols.hash_ring import HashRing
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.io_actions import DropLink, LogLine, Output, Send
from ...core.protocols.wire.messages import (
    Alive,
    Gossip,
    Heartbeat,
    Join,
    Members,
    MemberState,
    Message,
    ProbeRequest,
)
from ..timer_queue import TimerQueue, WakeupFlag
from .cluster_id import ClusterIdentity, LostMemberCallback
from .duplicate_ids import DuplicateIdDetector
from .failure_detector import Prober
from .member_sync import MemberTableSync
from .member_table import (
    ALIVE,
    DEAD,
    JOINING,
    LEFT,
    READY,
    REMOVED,
    SUSPECT,
    Change,
    ClusterNamed,
    MemberDied,
    MemberInfo,
    MemberLeft,
    MemberRemoved,
    MemberTable,
    OwnRecordChanged,
    RingChanged,
    Superseded,
    absence_key,
    changes_between,
    is_live,
    is_valid_state,
    merge,
    predecessors,
    with_new_epoch,
)
from .peer_dialer import DialTargets, dial_delay_ms


class GossipQueue:
    """Membership updates, each of which is sent about `log2(members) + 2` times.

    Each copy goes to a random member. Once every member has sent L copies, only a fraction e^-L
    lack the update, at any cluster size. Member table sync reaches the rest.
    """

    def __init__(self, state_of: Callable[[str], MemberState]) -> None:
        self._state_of = state_of
        self._sent: dict[str, int] = {}  # oldest change first

    def __bool__(self) -> bool:
        return bool(self._sent)

    def add(self, id: str) -> None:
        """Queue an update for a member whose state has changed."""
        self._sent.pop(id, None)
        self._sent[id] = 0

    def take(self, receiver: str, limit: int, members: int) -> list[MemberState]:
        """Return up to `limit` updates for `receiver`, preferring the least sent, then newest."""
        if not self._sent:
            return []
        ids = [id for id in reversed(self._sent) if id != receiver]
        if len(ids) > limit:
            ids = sorted(ids, key=self._sent.__getitem__)[:limit]
        max_transmissions = members.bit_length() + 2
        for id in [*ids, receiver]:  # count the receiver's own update too, or it might never expire
            if id in self._sent:
                self._sent[id] += 1
                if self._sent[id] >= max_transmissions:
                    del self._sent[id]
        return [self._state_of(id) for id in ids]


class Membership:
    """One node's instance of the membership protocol. Times are `clock.monotonic()` ms.

    `record` is the last stored `OwnRecordChanged` (or `first_record`) with the current address.
    `known`, `cluster` and `lost_founder` are stored too. After each call, the caller executes what
    `take` returns, which is empty unless `wakeup_flag` has been set since.
    """

    def __init__(
        self,
        record: MemberState,
        config: ClusterConfig,
        clock: Clock,
        rng: Random,
        seeds: Iterable[str] = (),
        known: Iterable[MemberState] = (),
        cluster: str = "",
        on_lost_member_claim: LostMemberCallback | None = None,
        may_found: bool = False,
        lost_founder: MemberState | None = None,
    ) -> None:
        self.config = config
        self.id = record.id
        self.leaving = False
        self.superseded = False
        self.established = False
        """Whether another member is known to have seen this run of the node."""
        self.timers = TimerQueue()
        self.wakeup_flag = WakeupFlag()
        self._clock = clock
        self._rng = rng
        self._outputs: list[Output] = []
        self._changes: list[Change] = []
        self._links: dict[str, str] = {}  # peer: the boot id in its greeting
        self._warned_table_full = self._ready_once_admitted = False
        self._next_gossip_at = self._last_input_at = self._resumed_at = self._now()
        self._gossip_scheduled = False
        self._is_first_run = record.incarnation == 0
        self.members = MemberTable(config.members_most)
        self._gossip_queue = GossipQueue(lambda id: self.members[id].state)
        self._prober = Prober(self.id, config, clock, rng, self)
        self._duplicate_ids = DuplicateIdDetector(
            config,
            clock,
            self.timers,
            self.members,
            self._links,
            self._outputs,
            self._prober.probe_now,
        )
        self.me = with_new_epoch(record, f"{rng.getrandbits(64):016x}")
        self._dial_targets = DialTargets(self.me.address, seeds, self._outputs, self)
        others = [state for state in known if state.id != self.id and is_valid_state(state)]
        is_founder = self._is_first_run and record.ring == READY
        newcomer = record.ring == JOINING and not (others or cluster)
        self.cluster_identity = ClusterIdentity(
            self.me,
            cluster,
            self.members,
            self._dial_targets,
            self.wakeup_flag,
            newcomer,
            is_founder,
            on_lost_member_claim,
            may_found,
        )
        self._table_sync = MemberTableSync(
            config, clock, self.timers, self.members, self.send, self.cluster_identity
        )
        self._resume(others, lost_founder)
        self._ring_ids: tuple[str, ...] = ()
        self._update_own_state(self.me)
        self.timers.add(self._now() + rng.randrange(config.heartbeat_ms), self._probe)
        self.timers.add(
            self._now() + self._jittered(config.compare_ms), self._sync_with_random_peer
        )

    def _resume(self, others: list[MemberState], lost_founder: MemberState | None) -> None:
        """Enter the stored members in the table, and dial them."""
        self.cluster_identity.lost_founder = lost_founder
        if lost_founder is not None:
            others = [lost_founder, *others]  # if it has returned, its later record replaces this
        for state in others:
            self._put(state, gossip=False, dial_now=True)
        self._changes.clear()  # the stored members are not news

    # --- queries ----------------------------------------------------------------------------------

    @property
    def ring(self) -> HashRing:
        """The hash ring, which includes members that are dead or have left."""
        return self.members.ring(self.config.virtual_nodes)

    def live(self) -> tuple[str, ...]:
        """Return the sorted ring members that are alive or suspect, including this node."""
        return self.members.live()

    def lowest_live(self) -> str:
        """Return the live member with the lowest id, which runs the schedules."""
        live = self.live()
        return live[0] if live else self.id

    @property
    def outside(self) -> bool:
        """Whether this node is joining and has not been admitted yet."""
        return self.me.ring == JOINING and len(self.members) == 1

    def is_linked(self, id: str) -> bool:
        """Return whether a member is connected."""
        return id in self._links

    def count_reachable(self) -> tuple[int, int]:
        """Return how many ring members have not left, and how many of those are alive."""
        return self.members.count_reachable()

    def take(self) -> tuple[list[Output], list[Change]]:
        """Return the outputs and changes since the last call.

        Any `OwnRecordChanged` must be stored before the outputs are executed.
        """
        if self._ready_once_admitted:
            self.ready()
        ids = self.members.ring_ids()
        if ids is not self._ring_ids and ids != self._ring_ids:
            self._changes.append(RingChanged(self._ring_ids, ids))
            self._ring_ids = ids
        if not self.cluster_identity.is_final():
            self.cluster_identity.finalize_if_unanimous(ids)
            if name := self.cluster_identity.take_new_name():
                self._changes += [ClusterNamed(name), OwnRecordChanged(self.me)]
            if self.cluster_identity.greeting_changed():
                for peer in self._links:
                    self._table_sync.greet(peer, self.me)
        if not (self._outputs or self._changes):  # the common case
            return [], []
        outputs, changes = self._outputs.copy(), self._changes.copy()
        self._outputs.clear()
        self._changes.clear()
        return outputs, changes

    # --- inputs ----------------------------------------------------------------------------------

    def tick(self) -> None:
        """Run the timers that are due. Call this no later than `timers.next_deadline`."""
        self.timers.run(self._begin_input())

    def admit(self, peer: str, boot: str) -> str:
        """Return why a process is rejected, or "" to admit it. Called before `link_up`."""
        self._begin_input()
        if peer != self.id:
            return self._duplicate_ids.admit(peer, boot)
        same = boot == self.me.boot
        return "it is this node itself" if same else self._duplicate_ids.reject(peer, boot)

    def link_up(self, peer: str, dialled: str = "") -> None:
        """Handle a new link. `dialled` is the address if this node opened it."""
        now = self._begin_input()
        self._links[peer] = ""
        self._schedule_gossip()
        member = self.members.get(peer)
        if member is not None:
            self._dial_targets.reached(peer, member.state.address)
            self._dial_targets.review(member.state.address)
            # Probe it soon, so that a member that is back need not wait for its turn to show that.
            if not is_live(member.state) or now - member.last_contact > self.config.dead_ms:
                self._prober.probe_next(peer)
        self._dial_targets.reached(peer, dialled)
        if not self._is_stopping():
            self._table_sync.greet(peer, self.me)

    def link_down(self, peer: str) -> None:
        """Handle the loss of the link to `peer`."""
        now = self._begin_input()
        if peer not in self._links:
            return
        del self._links[peer]
        self.cluster_identity.lost(peer)
        self._table_sync.lost(peer)
        self._dial_targets.lost(peer)
        member = self.members.get(peer)
        if member is None or self._is_stopping():
            return
        member.link_lost_at = now
        # The lower id redials first, so that the two do not dial each other at the same time.
        member.dial_at = now + (0 if self.id < peer else self.config.probe_timeout_ms)
        self.timers.add(member.dial_at, partial(self._review_dialling, peer))
        if self._rng.random() * len(self._links) < self.config.indirect_probes:
            self._prober.probe_next(peer)  # only a few of the nodes that notice probe it

    def record_contact(self, peer: str) -> None:
        """Record that a message of any type arrived from `peer`."""
        self.members.record_contact(peer, self._now())

    def receive(self, peer: str, message: Message) -> None:
        """Handle a membership message from `peer`, ignoring other types."""
        self._begin_input()
        if self._is_stopping():
            return
        self.record_contact(peer)
        match message:
            case Join():
                self.cluster_identity.on_join(peer, message)
                if peer in self._links and message.member.id == peer:
                    self._links[peer] = message.member.boot
                self._merge_states([message.member])
                self._notify_if_gone(peer)
                self.established |= self._table_sync.on_greeting(peer, message)
            case Members():
                self._merge_states(message.members, whole_table=True)
                if message.digest:  # only the last page has one
                    self.established = True
                    self._table_sync.on_table_received(peer, message)
            case Gossip():
                self._merge_states(message.gossip)
                self._notify_if_gone(peer)
            case Heartbeat():
                self._merge_states(message.gossip)
                self._prober.acknowledge(peer, message.number)
                if peer not in self.members and peer in self._links:
                    self._table_sync.greet(peer, self.me)  # its own greeting was lost
            case Alive():
                self._merge_states(message.gossip)
                self.record_contact(self._prober.on_ack(message))
            case ProbeRequest():
                self._merge_states(message.gossip)
                self._prober.relay(peer, message)

    def ready(self) -> None:
        """Mark this node as having all its segments, so that it serves reads.

        For a node that has not been admitted yet, this takes effect on admission.
        """
        self._ready_once_admitted = self.outside
        if self.me.ring != READY and not self._ready_once_admitted:
            self._update_own_state(replace(self.me, ring=READY))

    def rejoin(self) -> None:
        """Join the ring again because the local data is a stale copy (design/replicas.md).

        The data is trusted no more than that of a node that was removed from the ring.
        """
        me = self.me
        later = me.incarnation + 1
        self._update_own_state(
            replace(me, incarnation=later, expelled=me.incarnation, joined=later, ring=JOINING)
        )

    def leave(self, permanently: bool = False) -> None:
        """Announce to all connected peers that this node is stopping.

        With `permanently` it also leaves the ring, and must already have handed off its data.
        """
        if self._is_stopping():
            return
        self.leaving = True
        self._dial_targets.stop()
        self.timers.close()
        if permanently:
            status, expelled = REMOVED, self.me.incarnation
        else:
            status, expelled = LEFT, self.me.expelled
        self._update_own_state(replace(self.me, status=status, expelled=expelled))
        for peer in self._links:
            self._outputs.append(Send(peer, Gossip([self.me])))

    def remove(self, id: str) -> str:
        """Remove a dead or departed member from the ring at an operator's request.

        Return "" on success, or the reason why it cannot be removed.
        """
        member = self.members.get(id)
        if member is None:
            return f"there is no member '{id}'"
        if member.state.status == SUSPECT:
            seconds = self.config.dead_ms / 1000
            return (
                f"'{id}' may still be running: retry when it has been unreachable for {seconds:g} s"
            )
        if is_live(member.state):
            return f"'{id}' is {member.state.status}: stop it first, or use `soma cluster leave`"
        self.wakeup_flag.is_set = True
        self._mark_removed(member.state)
        return ""

    # --- states ----------------------------------------------------------------------------------

    def _merge_states(self, states: Iterable[MemberState], whole_table: bool = False) -> None:
        """Merge states from a peer. A new node does not gossip the table it first receives."""
        should_gossip = self.established or not whole_table
        for state in states:
            if not is_valid_state(state) or self._is_stopping():
                continue
            if state.id == self.id:
                self._merge_own_state(state)
                continue
            member = self.members.get(state.id)
            if member is None:
                self._put(state, should_gossip, dial_now=whole_table)
            elif member.state != state:
                is_doubtful = state.status == DEAD and self._has_recent_contact(member)
                merged = merge(
                    member.state, replace(state, status=SUSPECT) if is_doubtful else state
                )
                if merged != member.state:
                    self._put(merged, should_gossip)

    def _has_recent_contact(self, member: MemberInfo) -> bool:
        """Return whether a connected live member was heard from within `dead_ms`.

        A report of its death may come from a partitioned node, so it only counts as a suspicion.
        """
        received = self._now() - member.last_contact < self.config.dead_ms
        return received and member.state.id in self._links and is_live(member.state)

    def _put(self, state: MemberState, gossip: bool, dial_now: bool = False) -> None:
        """Store another member's new state, and update the timers and dialling that depend on it.

        With `gossip` the state is passed on. With `dial_now` a new member is dialled without first
        waiting for it to dial.
        """
        now = self._now()
        known = self.members.get(state.id)
        old = None if known is None else known.state
        member = self.members.put(state, now)
        if member is None:
            if not self._warned_table_full:
                self._warned_table_full = True
                self._warn(f"too many members: ignoring '{state.id}' and further nodes")
            return
        if gossip:
            self._enqueue_gossip(state.id)
        if old is None:
            self._prober.add_to_round(state.id)
            member.dial_at = (
                now if dial_now else now + dial_delay_ms(self.config, self.id, state.id)
            )
        if old is None or not is_live(old):
            member.last_contact = now
        if state.ring == JOINING and (old is None or old.joined != state.joined):
            member.joined_at = now
        self.cluster_identity.on_member_change(old, state)
        self._schedule(member, old)
        self._update_dial_targets(member, old)
        self._report(old, state)

    def _schedule(self, member: MemberInfo, old: MemberState | None) -> None:
        """Schedule the death of a suspect, or the removal of an absent member from the ring."""
        state = member.state
        if old is not None and absence_key(old) == absence_key(state):
            return
        if state.status == SUSPECT:
            self.timers.add(self._death_deadline(member), partial(self._mark_dead, state.id))
        elif state.status in (DEAD, LEFT):
            self.timers.add(
                self._now() + self.config.forget_ms, partial(self._remove_from_ring, state.id)
            )

    def _update_dial_targets(self, member: MemberInfo, old: MemberState | None) -> None:
        """Start or stop dialling according to the member's address and state."""
        state = member.state
        if old is None or old.address != state.address:
            self._dial_targets.moved(state.id, "" if old is None else old.address, state.address)
        if member.dial_at > self._now():
            self.timers.add(member.dial_at, partial(self._review_dialling, state.id))
        if state.id in self._links:
            self._dial_targets.reached(state.id, state.address)
        self._dial_targets.review(state.address)

    def _report(self, old: MemberState | None, state: MemberState) -> None:
        """Queue and log the changes between two states of a member."""
        for change in changes_between(old, state):
            self._changes.append(change)
            match change:
                case MemberDied(id):
                    seconds = f"{self.config.dead_ms / 1000:g}"
                    self._warn(f"node '{id}' removed (no heartbeat for {seconds}s)")
                    self._disconnect(id)
                case MemberLeft(id):
                    self._emit_log(f"node '{id}' left")
                case MemberRemoved(id):
                    self._emit_log(f"node '{id}' was removed from the ring and must rejoin")
                case _:
                    pass

    def _disconnect(self, id: str) -> None:
        """Close a dead member's link, which may be full of unread messages.

        If the member was heard from recently, notify it instead so that it can refute its death.
        """
        if id not in self._links:
            return
        if self._now() - self.members[id].last_contact >= self.config.suspicion_ms:
            self._outputs.append(DropLink(id, "no heartbeat"))
        else:
            self._notify_if_gone(id)

    # --- this node -------------------------------------------------------------------------------

    def _update_own_state(self, me: MemberState) -> None:
        self.me = me
        self.wakeup_flag.is_set = True
        self.members.put(me, self._now())
        self._enqueue_gossip(me.id)
        self._changes.append(OwnRecordChanged(me))

    def _merge_own_state(self, state: MemberState) -> None:
        """Merge a peer's view of this node, refuting errors with a new incarnation."""
        if state.boot == self.me.boot:
            self.established = True
        elif self.established and self._duplicate_ids.is_own_id_duplicated(self.me, state):
            self._mark_superseded(state)
            return
        merged = merge(self.me, state)
        if merged == self.me:
            return
        incarnation = merged.incarnation + 1
        expelled = merged.expelled
        # A first run that peers remember under another boot id has lost its data directory.
        has_lost_data = self._is_first_run and not self.established and state.boot != self.me.boot
        must_rejoin = has_lost_data or expelled >= self.me.joined
        joined = incarnation if must_rejoin else self.me.joined
        ring = JOINING if must_rejoin else self.me.ring
        self._update_own_state(
            replace(self.me, incarnation=incarnation, expelled=expelled, joined=joined, ring=ring)
        )

    def _mark_superseded(self, other: MemberState) -> None:
        """Stop, because a newer process took this node's id while it was unreachable."""
        self.superseded = True
        self._dial_targets.stop()
        self.timers.close()
        self._changes.append(Superseded(other))
        where = other.address
        self._warn(f"another process has taken the id '{self.id}' (at {where}); shutting down")
        for peer in self._links:
            self._outputs.append(DropLink(peer, f"superseded by the process at {where}"))

    # --- failure detection ------------------------------------------------------------------------

    def _probe(self) -> None:
        """Run one protocol period: probe a member, and remove members that were replaced."""
        self.timers.add(self._now() + self.config.heartbeat_ms, self._probe)
        # Repeat the greeting until some member is known to have seen this run.
        if not self.established and self._links:
            self._table_sync.greet(self._rng.choice(list(self._links)), self.me)
        self._prober.begin(self.timers)
        for residents in self._dial_targets.shared():
            before = self._now() - self.config.dead_ms
            for id, replacement in list(predecessors(self.members, residents, before)):
                self._emit_log(f"node '{replacement}' replaces '{id}' at the same address")
                self._mark_removed(self.members[id].state)

    def on_probe_timeout(self, id: str) -> None:
        """Suspect a member that failed a probe, unless it was heard from in the last period."""
        member = self.members[id]
        if (
            member.state.status != ALIVE
            or member.last_contact > self._now() - self.config.heartbeat_ms
        ):
            return
        self._put(replace(member.state, status=SUSPECT), gossip=True)
        self._notify_if_gone(id)

    def _death_deadline(self, member: MemberInfo) -> int:
        return member.death_deadline(self.config, member.state.id in self._links, self._resumed_at)

    def _mark_dead(self, id: str) -> None:
        """Declare a suspect dead, or wait longer if its deadline has moved since."""
        member = self.members.get(id)
        if member is None or member.state.status != SUSPECT:
            return
        at = self._death_deadline(member)
        if at > self._now():
            self.timers.add(at, partial(self._mark_dead, id))
        else:
            self._put(replace(member.state, status=DEAD), gossip=True)

    def _remove_from_ring(self, id: str) -> None:
        """Remove a member absent for `forget_ms`. Removing a dead one needs a live majority."""
        member = self.members.get(id)
        if member is None or member.state.status not in (DEAD, LEFT):
            return
        at = member.status_since + self.config.forget_ms
        if at > self._now():
            return  # a later absence has its own timer
        if member.state.status == DEAD and not self.members.has_live_majority():
            self.timers.add(self._now() + self.config.dead_ms, partial(self._remove_from_ring, id))
        else:
            self._mark_removed(member.state)

    def _mark_removed(self, state: MemberState) -> None:
        expelled = max(state.expelled, state.incarnation)
        self._put(replace(state, status=REMOVED, expelled=expelled), gossip=True)

    # --- callbacks for the prober -----------------------------------------------------------------

    def candidates(self) -> list[str]:
        """Return the members to probe, sorted."""
        return [id for id in sorted(self.members) if self.is_candidate(id)]

    def is_candidate(self, id: str) -> bool:
        """Return whether `id` is another member that is alive or suspect."""
        return id != self.id and id in self.members and is_live(self.members[id].state)

    def indirect_probers(self, target: str) -> list[str]:
        """Return the connected live members that could probe `target`."""
        return [id for id in self._links if id != target and self.is_candidate(id)]

    def updates_for(self, receiver: str) -> list[MemberState]:
        """Return the updates to piggyback. A receiver not marked alive gets its own state first."""
        limit = self.config.gossip_entries
        updates = self._gossip_queue.take(receiver, limit, self.members.known)
        member = self.members.get(receiver)
        if member is not None and member.state.status != ALIVE:
            return [member.state, *updates[: limit - 1]]
        return updates

    def send(self, to: str, message: Message) -> None:
        """Queue a message for a member."""
        self._outputs.append(Send(to, message))

    # --- gossip -----------------------------------------------------------------------------------

    def _enqueue_gossip(self, id: str) -> None:
        self._gossip_queue.add(id)
        self._schedule_gossip()

    def _schedule_gossip(self) -> None:
        """Start a round as soon as allowed, if there are updates and a link to send them on."""
        if self._gossip_queue and self._links and not self._gossip_scheduled:
            self._gossip_scheduled = True
            self.timers.add(max(self._next_gossip_at, self._now()), self._gossip)

    def _gossip(self) -> None:
        """Send the pending updates to a few random members."""
        self._next_gossip_at = self._now() + self.config.gossip_ms
        live = [id for id in self._links if self.is_candidate(id)]
        for peer in self._rng.sample(live, min(len(live), self.config.gossip_fanout)):
            updates = self.updates_for(peer)
            if updates:
                self._outputs.append(Send(peer, Gossip(updates)))
        self._gossip_scheduled = False
        self._schedule_gossip()

    def _notify_if_gone(self, peer: str) -> None:
        """Send a peer not marked alive its own state, so it can refute it, and this node's."""
        member = self.members.get(peer)
        if member is None or member.state.status == ALIVE or peer not in self._links:
            return
        if member.should_notify(self._now(), self.config.gossip_ms):
            self.send(peer, Gossip([member.state, self.me]))

    def _sync_with_random_peer(self) -> None:
        self.timers.add(
            self._now() + self._jittered(self.config.compare_ms), self._sync_with_random_peer
        )
        if self._links:
            self._table_sync.greet(self._rng.choice(list(self._links)), self.me)

    # --- dialling --------------------------------------------------------------------------------

    def should_dial(self, id: str) -> bool:
        """Return whether a disconnected member is due to be dialled."""
        member = self.members.get(id)
        if member is None or not self.cluster_identity.is_expected(id):
            return False
        return member.dial_at <= self._now()

    def _review_dialling(self, id: str) -> None:
        if id in self.members:
            self._dial_targets.review(self.members[id].state.address)

    # --- time ------------------------------------------------------------------------------------

    def _now(self) -> int:
        return self._clock.monotonic()

    def _jittered(self, interval: int) -> int:
        """Return a random delay between a half and one and a half times `interval`."""
        return interval // 2 + self._rng.randrange(interval)

    def _is_stopping(self) -> bool:
        return self.leaving or self.superseded

    def _begin_input(self) -> int:
        """Begin handling an input, and return the current time.

        Detects stalls (a suspended process or machine), so that they are not blamed on peers.
        """
        self.wakeup_flag.is_set = True
        now = self._now()
        if now - self._last_input_at > 2 * self.config.heartbeat_ms:
            self._resumed_at = now
            self._prober.cancel_probe()
        self._last_input_at = now
        return now

    def _warn(self, text: str) -> None:
        self._outputs.append(LogLine(f"warning: cluster: {text}"))

    def _emit_log(self, text: str) -> None:
        self._outputs.append(LogLine(f"cluster: {text}"))
