"""Keeps the Raft voter set in line with the cluster membership.

The leader makes one change at a time (`cluster/raft/autopilot.py`), and starts none that the new
voters could not commit. A member must give up its vote before it leaves: if one of two voters left,
the other would never have a quorum again (Ongaro, "Consensus: Bridging Theory and Practice", §4.2.2
and §4.3).
"""

from collections.abc import Callable, Container
from functools import partial

from ..core.protocols.wire.io_actions import LogLine, Output, Send
from ..core.protocols.wire.raft_messages import RaftAnnouncement
from .membership.member_table import REMOVED
from .raft.autopilot import RESPONSIVE_HEARTBEATS, DesiredConfiguration, has_caught_up, next_change
from .raft.service import ConsensusService
from .replication.core import ClusterCore
from .replication.version_vector import member_of


class VoterManager:
    """Tracks the Raft identity of each member, and promotes and demotes voters.

    `emit` receives the messages to send and the lines to log.
    """

    def __init__(
        self,
        core: ClusterCore,
        service: ConsensusService,
        replicas: int,
        emit: Callable[[Output], None],
    ) -> None:
        self._core = core
        self._service = service
        self._replicas = replicas
        self._emit = emit
        self._remains_voter = True
        self._catch_up_index = 0
        """The commit index at the previous `reconcile`, which a learner needs to get a vote."""
        self._leavers: dict[str, None] = {}
        """The members that have asked to give up their vote."""
        self.identities: dict[str, str] = {}
        """Per member, its Raft identity: the origin `{id}~{epoch}` of its data directory."""

    # --- announcements ----------------------------------------------------------------------------

    def greet(self, peer: str, last: int = -1, known: int = 0) -> None:
        """Tell `peer` this node's Raft identity and whether it wants to remain a voter.

        See `RaftAnnouncement` for `last` and `known`.
        """
        announcement = RaftAnnouncement(self._service.node, self._remains_voter, last, known)
        self._emit(Send(peer, announcement))

    def on_announcement(self, peer: str, message: RaftAnnouncement) -> None:
        """Record a peer's Raft identity and intent to vote. Claims about others are ignored."""
        if member_of(message.sender) != peer:
            return
        self.identities[peer] = message.sender
        self._note_intent(peer, message.remains_voter)

    def _note_intent(self, member: str, remains_voter: bool) -> None:
        if remains_voter:
            self._leavers.pop(member, None)
        else:
            self._leavers[member] = None

    def lost(self, peer: str) -> None:
        """Forget a disconnected peer's intent, which it announces again on reconnecting."""
        self._leavers.pop(peer, None)

    # --- resigning --------------------------------------------------------------------------------

    def resign(self, remains_voter: bool = False) -> None:
        """Offer to give up this node's vote, or withdraw the offer with `remains_voter`."""
        if remains_voter != self._remains_voter:
            self._remains_voter = remains_voter
            self._note_intent(self._core.me, remains_voter)
            for peer in self._core.context.linked:
                self.greet(peer)

    @property
    def may_be_needed(self) -> bool:
        """Whether this node's vote may be needed: until a configuration without it commits."""
        raft = self._service.raft
        is_changing = raft.log.last_configuration_index > raft.commit
        return is_changing or raft.configuration.votes(raft.node)

    def why_still_voting(self) -> str:
        """Explain to an operator why this node's vote still counts."""
        raft = self._service.raft
        voters = {*raft.configuration.voters, *raft.configuration.outgoing} - {raft.node}
        rest = ", ".join(sorted(map(member_of, voters))) or "nobody"
        if not raft.leader:
            return (
                "it is still a voter, and there is no leader to remove it (remaining voters: "
                f"{rest})"
            )
        return (
            "it is still a voter until a majority of the others commits its removal (remaining "
            f"voters: {rest})"
        )

    def has_vote(self, member: str) -> bool:
        """Return whether `member` is a voter under any epoch, as far as this node knows."""
        configuration = self._service.raft.configuration
        return member in map(member_of, (*configuration.voters, *configuration.outgoing))

    def without_data(self) -> list[str]:
        """Return the voters that came back with a different data directory and cannot vote."""
        members = []
        for voter in self._service.raft.configuration.voters:
            member = member_of(voter)
            if self.identities.get(member, voter) != voter:
                members.append(member)
        return members

    # --- leader duties ----------------------------------------------------------------------------

    def reconcile(self, now: int) -> None:
        """Reconcile the voter set with the membership if this node is the leader.

        A node that is not in the Raft group yet announces itself again instead.
        """
        raft = self._service.raft
        catch_up_index, self._catch_up_index = self._catch_up_index, raft.commit
        if not self._service.leads:
            if raft.node not in raft.configuration.members():
                for peer in self._core.context.linked:
                    self.greet(peer)
            return
        desired = self._desired_configuration(catch_up_index)
        if desired is None or not self._has_quorum_for(desired):
            return
        voters_change = set(desired.voters) != set(raft.configuration.voters)
        if raft.node not in desired.voters:
            self.transfer_leadership(now)  # the next leader removes this voter
            return
        index = raft.change_configuration(desired.voters, desired.learners, now)
        if index is not None and voters_change:
            voters = ", ".join(sorted(map(member_of, desired.voters)))
            self._emit(LogLine(f"cluster: changing voters to {voters}"))

    def _desired_configuration(self, catch_up_index: int) -> DesiredConfiguration | None:
        """Return the next configuration that the membership calls for, or None for no change."""
        raft, members = self._service.raft, self._core.membership.members
        present = {
            peer: identity
            for peer, identity in self.identities.items()
            if self._core.membership.is_linked(peer)
        }
        present[self._core.me] = raft.node
        gone = {
            member_of(identity)
            for identity in raft.configuration.members()
            if member_of(identity) in members
            and members[member_of(identity)].state.status == REMOVED
        }
        caught_up = partial(has_caught_up, raft, catch_up_index)
        leaving = self._next_leaver()
        return next_change(
            raft.configuration, present, gone, member_of, caught_up, self._replicas, leaving
        )

    def _next_leaver(self) -> str:
        """Return the next voter to remove, or "" if none may leave now.

        Members leave one at a time, the leader last, because each hands off its data to the rest. A
        demoted member must be gone before the next one is demoted.
        """
        configuration = self._service.raft.configuration
        if any(member_of(learner) in self._leavers for learner in configuration.learners):
            return ""
        voting = {member_of(voter) for voter in configuration.voters} & self._leavers.keys()
        return min(voting, key=lambda member: (member == self._core.me, member), default="")

    def _has_quorum_for(self, desired: DesiredConfiguration) -> bool:
        """Return whether a majority of the new voters is responsive.

        Otherwise neither this change nor any later entry could be committed.
        """
        raft = self._service.raft
        since = raft.now - RESPONSIVE_HEARTBEATS * raft.config.heartbeat_ms
        responsive = {raft.node} | {
            node
            for node, progress in raft.progress.items()
            if progress.last_contact >= since and self._core.membership.is_linked(member_of(node))
        }
        return sum(voter in responsive for voter in desired.voters) > len(desired.voters) // 2

    def transfer_leadership(self, now: int, among: Container[str] | None = None) -> None:
        """Transfer leadership to the most up-to-date active voter, preferring one that stays."""
        raft = self._service.raft
        candidates = [
            voter
            for voter in raft.configuration.voters
            if voter != raft.node
            and voter in raft.progress
            and raft.progress[voter].active
            and (among is None or member_of(voter) in among)
        ]
        if candidates:
            staying = [voter for voter in candidates if member_of(voter) not in self._leavers]
            best = max(staying or candidates, key=lambda voter: raft.progress[voter].match)
            raft.transfer(best, now)
