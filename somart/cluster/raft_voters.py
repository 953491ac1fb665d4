"""Who votes in the log: the voters follow the members of the cluster, and a member gives its vote
back before it leaves.

The leader decides (`protocols/raft/autopilot.py`), one change at a time, and begins none that the
new voters could not finish. No member may leave while its vote counts: if one of two voters left,
the other would never have a majority again (Ongaro, Consensus: Bridging Theory and Practice,
§4.2.2, §4.3).
"""

from __future__ import annotations

from collections.abc import Callable

from ..protocols.raft.autopilot import DesiredConfiguration, next_change
from ..protocols.raft.messages import Here
from ..protocols.raft.service import ConsensusService
from ..protocols.wire.io_actions import LogLine, Output, Send
from .membership.member_table import REMOVED
from .replication.core import ClusterCore
from .replication.version_vector import member_of

LATELY = 3
"""A voter that has answered within so many heartbeats is expected to go on answering."""

CLOSE = 100
"""How many entries a learner may lack and still count as up to date."""


class VoterManager:
    """What one node knows of the data directories behind the members, and does about their votes.

    `tell` takes messages to send and lines to log.
    """

    def __init__(
        self,
        core: ClusterCore,
        service: ConsensusService,
        replicas: int,
        tell: Callable[[Output], None],
    ) -> None:
        self._core = core
        self._service = service
        self._replicas = replicas
        self._tell = tell
        self._stays = True
        self._leavers: dict[str, None] = {}
        self.identities: dict[str, str] = {}
        """By member the identity of the data directory with which it votes, `{id}~{life}`."""
        self.elders: dict[str, None] = {}
        """Linked members with an older version of Soma, whose leaders do not take a vote back on
        request."""

    # --- what members say ------------------------------------------------------------------------

    def greet(self, peer: str, last: int = -1, known: int = 0) -> None:
        """Tells a member which identity this node has, and whether it goes on voting; `last` and
        `known` as in the message."""
        self._tell(Send(peer, Here(self._service.node, self._stays, last, known, spans=True)))

    def heard(self, peer: str, message: Here) -> None:
        """A member has told its identity, and whether it goes on voting. What it says of others is
        ignored."""
        if member_of(message.sender) != peer:
            return
        self.identities[peer] = message.sender
        self._set_flag(self._service.spanning, message.sender, message.spans)
        self._set_flag(self.elders, peer, message.stays is None)
        self._set_flag(self._leavers, peer, message.stays is False)

    @staticmethod
    def _set_flag(members: dict[str, None], peer: str, holds: bool) -> None:
        if holds:
            members[peer] = None
        else:
            members.pop(peer, None)

    def lost(self, peer: str) -> None:
        """The link with a member has gone. What it wanted is forgotten; it says so again when it is
        back."""
        self._leavers.pop(peer, None)
        self.elders.pop(peer, None)

    # --- this node leaves ------------------------------------------------------------------------

    def resign(self, stays: bool = False) -> None:
        """Tells the others that this node wants to give back its vote or, with `stays`, that it
        goes on voting after all."""
        if stays != self._stays:
            self._stays = stays
            self._set_flag(self._leavers, self._core.me, not stays)
            for peer in self._core.context.linked:
                self.greet(peer)

    @property
    def now(self) -> int:
        """When this node last looked at its clock, for `dropped`."""
        return self._service.raft.now

    @property
    def counts(self) -> bool:
        """Whether the vote of this node may still be needed. It is until a configuration without it
        has been committed."""
        raft = self._service.raft
        return raft.log.last_configuration_index > raft.commit or raft.configuration.votes(
            raft.node
        )

    def dropped(self, since: int) -> bool:
        """Whether the leader has sent nothing to this node for a while since it said goodbye
        (`since`, monotonic). Leaders of older versions drop a member in this way."""
        raft = self._service.raft
        silent = raft.now - max(raft.contact, since) > 2 * raft.config.election_ms
        return silent and not self._service.leads and bool(self._core.context.linked)

    def retained_writes(self) -> str:
        """A phrase for people that says why the vote of this node still counts."""
        raft = self._service.raft
        voters = {*raft.configuration.voters, *raft.configuration.outgoing} - {raft.node}
        rest = ", ".join(sorted(map(member_of, voters))) or "nobody"
        if not raft.leader:
            return f"its vote counts, and there is no leader to take it back ({rest} would vote on)"
        return f"its vote counts until a majority without it has agreed ({rest} would vote on)"

    def has_vote(self, member: str) -> bool:
        """Whether a member has a vote as far as this node knows, with any of its data
        directories."""
        configuration = self._service.raft.configuration
        return member in map(member_of, (*configuration.voters, *configuration.outgoing))

    def without_data(self) -> list[str]:
        """Members that have a vote but came back without the data with which they got it: they do
        not count."""
        voters = self._service.raft.configuration.voters
        return [m for voter in voters if self.identities.get(m := member_of(voter), voter) != voter]

    # --- the leader ------------------------------------------------------------------------------

    def steer(self, now: int) -> None:
        """As the leader, adapts the voters to the members. A node that is not in the group yet
        tells the others again that it is here."""
        raft = self._service.raft
        if not self._service.leads:
            if raft.node not in raft.configuration.members():
                for peer in self._core.context.linked:
                    self.greet(peer)
            return
        wanted = self._desired_configuration()
        if wanted is None or not self._has_quorum_for(wanted):
            return
        is_news = {*wanted.voters} != {*raft.configuration.voters}
        if raft.node not in wanted.voters:
            self.transfer_leadership(now)  # its successor takes the vote back
        elif raft.change_configuration(wanted.voters, wanted.learners, now) is not None and is_news:
            voters = ", ".join(sorted(map(member_of, wanted.voters)))
            self._tell(LogLine(f"cluster: voters shall be {voters}"))

    def _desired_configuration(self) -> DesiredConfiguration | None:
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

        def caught_up(identity: str) -> bool:
            progress = raft.progress.get(identity)
            return progress is not None and progress.match + CLOSE >= raft.log.last

        leaving = self._next_leaver()
        return next_change(
            raft.configuration, present, gone, member_of, caught_up, self._replicas, leaving
        )

    def _next_leaver(self) -> str:
        """The voter that leaves next; empty if none may now. Members leave one after the other, the
        leader last, since each hands its data to those that stay. One that has given back its vote
        must be gone before the next one's turn."""
        configuration = self._service.raft.configuration
        if any(member_of(learner) in self._leavers for learner in configuration.learners):
            return ""
        voting = {member_of(voter) for voter in configuration.voters} & self._leavers.keys()
        return min(voting, key=lambda member: (member == self._core.me, member), default="")

    def _has_quorum_for(self, wanted: DesiredConfiguration) -> bool:
        """Whether a majority of the new voters answers. Otherwise neither this change nor anything
        after it could ever be committed."""
        raft = self._service.raft
        since = raft.now - LATELY * raft.config.heartbeat_ms
        answering = {raft.node} | {
            node
            for node, progress in raft.progress.items()
            if progress.heard >= since and self._core.membership.is_linked(member_of(node))
        }
        return sum(voter in answering for voter in wanted.voters) > len(wanted.voters) // 2

    def transfer_leadership(self, now: int) -> None:
        """Hands the leadership to the answering voter with the longest log, if possible to one that
        stays."""
        raft = self._service.raft
        known = [
            voter
            for voter in raft.configuration.voters
            if voter != raft.node and voter in raft.progress and raft.progress[voter].active
        ]
        if known:
            staying = [one for one in known if member_of(one) not in self._leavers]
            best = max(staying or known, key=lambda voter: raft.progress[voter].match)
            raft.transfer(best, now)
