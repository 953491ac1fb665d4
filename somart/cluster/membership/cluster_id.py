"""Which cluster a node belongs to, how the cluster gets its name, and which nodes that keeps out.

Addresses pass from one cluster to another, and ids are often chosen alike: neither proves that two
nodes belong together (decision 016). A founder names its cluster; who joins takes the name of the
member that it was told to join. A cluster may be older than names of clusters. Then each member
proposes a name, takes over every smaller one that it hears, and settles on it once all others have
proposed the same.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from ...protocols.wire.handshake import Hello
from ...protocols.wire.messages import Join, MemberState
from ...protocols.wire.timer_queue import WakeupFlag
from .member_table import REMOVED, MemberTable
from .peer_dialer import DialTargets
from .program_fingerprint import peer_rejection_reason

_ID_CHARS = 200
_LIFE_CHARS = 8

Missed = Callable[[Hello], str]


def cluster_name_for(founder: MemberState) -> str:
    """The name of a cluster that a node founds. It names the founder's present life, too: another
    life with the same id founds another cluster."""
    return f"{founder.id[:_ID_CHARS]}-{founder.boot[:_LIFE_CHARS]}"


class ClusterIdentity:
    """The cluster of one node. `name` is empty while it has none that counts.

    `newcomer`: the node was told to join, and no member has let it in yet. `first`: it has founded
    its cluster in this very life.
    """

    def __init__(
        self,
        me: MemberState,
        name: str,
        members: MemberTable,
        dialling: DialTargets,
        bell: WakeupFlag,
        newcomer: bool,
        first: bool,
        missed: Missed | None,
    ) -> None:
        self.name = cluster_name_for(me) if first else name
        self.newcomer = newcomer
        self._missed = missed
        """Called when a member of another cluster takes this node for a lost member, while the node
        has just founded a cluster of its own. Returns what the node will do about it, for the log;
        empty if it stays a stranger to them."""
        self._me = me.id
        self._first = first
        self._members = members
        self._dialling = dialling
        self._bell = bell
        self._proposal = "" if newcomer or self.name else cluster_name_for(me)
        self._said: dict[str, str] = {}
        self._kept = ""
        self._told = self.greeting()

    # --- links -----------------------------------------------------------------------------------

    def introduce(self, hello: Hello, address: str = "") -> Hello:
        """How this node introduces itself to whoever has dialled it, or lives at the `address` that
        it dials."""
        return replace(hello, cluster=self.name, seeks=self._expected_member_at(address))

    def _expected_member_at(self, address: str) -> str:
        """The member that this node expects at an address; empty if it expects no particular
        one."""
        states = (self._members.state(id) for id in self._dialling.members_at(address))
        sought = [state.id for state in states if state is not None and state.status != REMOVED]
        return sought[-1] if sought else ""

    def judge(self, hello: Hello, peer: Hello, dialled: str = "") -> str | None:
        """Why a peer that knows the secret is kept out all the same, as a sentence for both logs;
        None if it may come in. `hello` is this node's, `dialled` the address that led to the peer,
        if any did."""
        claim = "" if dialled else self._lost_member_claim(peer)
        reason = claim or peer_rejection_reason(self.introduce(hello), peer)
        if reason is not None or not (self.newcomer or peer.cluster):
            return reason
        if self.newcomer and not dialled:
            waits = f"'{self._me}' has yet to join"
            return (
                waits if peer.cluster else f"{waits}, too: start one node without --join and seeds"
            )
        if not (self.newcomer or self.name or self._is_known_peer(peer, dialled)):
            return f"'{peer.id}' belongs to {peer.cluster}, a cluster that '{self._me}' never met"
        self.newcomer = False
        self.name = self.name or peer.cluster
        self._told = self.greeting()  # this link greets when it is up
        self._bell.rung = True  # the name may be new, and is to be stored then
        return None

    def _lost_member_claim(self, peer: Hello) -> str:
        """What becomes of this node if the peer's cluster misses it as a lost member (`missed`);
        empty if it does not."""
        sought = peer.seeks == self._me != peer.id and peer.cluster != self.name
        claimed = sought and self._first and len(self._members) == 1
        return self._missed(peer) if claimed and self._missed is not None else ""

    def _is_known_peer(self, peer: Hello, dialled: str) -> bool:
        return peer.id in self._members or self._dialling.is_seed(dialled)

    # --- names for clusters that have none -------------------------------------------------------

    def greeting(self) -> tuple[str, bool]:
        """What a greeting says: the cluster's name, or the proposed one, and whether that name is
        settled."""
        return self.name or self._proposal, bool(self.name)

    def heard(self, peer: str, join: Join) -> None:
        """A linked peer has greeted. Nodes with a link belong to one cluster. If both have settled
        on a name by now, and one had none when the link was made, the names may differ: all take
        the smaller."""
        self.newcomer = False
        if not join.cluster:
            self._said.pop(peer, None)  # it knows no names, or none yet
        elif join.named:
            self.name = min(self.name or join.cluster, join.cluster)
        else:
            self._said[peer] = join.cluster
            self._proposal = min(self._proposal or join.cluster, join.cluster)

    def lost(self, peer: str) -> None:
        """The link with a peer has gone. Its proposal is forgotten, as it may come back with
        another."""
        self._said.pop(peer, None)

    def settle(self, ring: Iterable[str]) -> None:
        """Settles on the proposed name when all members of the ring have proposed the same."""
        if self.name or not self._proposal:
            return
        if all(self._said.get(id) == self._proposal for id in ring if id != self._me):
            self.name = self._proposal

    def at_rest(self) -> bool:
        """Whether the name is settled, stored and told to everyone, so that nothing is left to do
        here."""
        name = self.name
        return name != "" and name == self._kept and self._told == (name, True)

    def take_new_name(self) -> str:
        """The cluster's name if it has changed since the last call and is to be stored; else
        empty."""
        before, self._kept = self._kept, self.name
        return "" if before == self.name else self.name

    def greeting_changed(self) -> bool:
        """Whether the greeting has changed since the last call, so that all linked peers must get
        it anew."""
        told, self._told = self._told, self.greeting()
        return told != self._told
