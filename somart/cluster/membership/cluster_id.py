"""The cluster name, which keeps nodes of different clusters apart.

Addresses get reused and node ids often collide, so neither proves that two nodes belong together
(design/replicas.md). A founder names its cluster, and a joining node adopts the name of its seed.
In a cluster that predates names, each member proposes one, adopts any smaller proposal that it
receives, and finalizes it once all others propose the same.
"""

from collections.abc import Callable, Iterable

from msgspec.structs import replace

from ...core.bus.program_fingerprint import difference, peer_rejection_reason
from ...core.protocols.wire.handshake import Hello
from ...core.protocols.wire.messages import Join, MemberState
from ..timer_queue import WakeupFlag
from .member_table import REMOVED, MemberTable, is_live
from .node_ids import is_generated
from .peer_dialer import DialTargets
from .seed_survey import NO_CLUSTER

_ID_CHARS = 200
_EPOCH_CHARS = 8

LostMemberCallback = Callable[[Hello], str]


def cluster_name_for(founder: MemberState) -> str:
    """Return the name of the cluster that `founder` creates.

    It includes the boot id, so another run with the same node id founds a different cluster.
    """
    return f"{founder.id[:_ID_CHARS]}-{founder.boot[:_EPOCH_CHARS]}"


def founder_of(cluster: str) -> str:
    """Return the id of the node after which a cluster is named, or "" if it has no name."""
    return cluster.rpartition("-")[0]


class ClusterIdentity:
    """The cluster that a node belongs to. `name` is empty until it is final.

    `newcomer` means that the node is joining and has not been admitted yet. `is_founder` means that
    this process founded the cluster. `may_found` means that it will if its seeds have none.
    """

    def __init__(
        self,
        me: MemberState,
        name: str,
        members: MemberTable,
        dial_targets: DialTargets,
        wakeup_flag: WakeupFlag,
        newcomer: bool,
        is_founder: bool,
        on_lost_member_claim: LostMemberCallback | None,
        may_found: bool = False,
    ) -> None:
        self._may_found = may_found
        self.name = cluster_name_for(me) if is_founder else name
        self.newcomer = newcomer
        self._on_lost_member_claim = on_lost_member_claim
        """Called when another cluster claims this node as a lost member just after it founded its
        own. Returns the node's reaction for the log, or "" if it ignores the claim.
        """
        self.lost_founder: MemberState | None = None
        """The founder, if it was removed in its absence. It may return without a disk or seeds."""
        self._me = me.id
        self._is_founder = is_founder
        self._members = members
        self._dial_targets = dial_targets
        self._wakeup_flag = wakeup_flag
        self._proposal = "" if newcomer or self.name else cluster_name_for(me)
        self._peer_names: dict[str, str] = {}
        """The name that each connected peer has proposed."""
        self._stored_name = ""
        self._announced = self.greeting()

    # --- links ------------------------------------------------------------------------------------

    def introduce(self, hello: Hello, address: str = "") -> Hello:
        """Return the handshake message for an incoming connection, or for dialling `address`."""
        return replace(hello, cluster=self.name, seeks=self._expected_member_at(address))

    def _expected_member_at(self, address: str) -> str:
        """Return the id of the member expected at `address`, or "" if there is none."""
        founder = founder_of(self.name)
        residents = self._dial_targets.members_at(address)
        sought = [id for id in residents if self.is_expected(id)]
        if not sought:
            # A seed may be the founder's HTTP port, or a name that outlasts its IP address.
            may_be_founder = self._dial_targets.is_seed_for(address, founder)
            return founder if may_be_founder and self.is_expected(founder) else ""
        members = [id for id in sought if self._members[id].state.status != REMOVED]
        latest = (members or sought)[-1]
        # A founder without `--node-id` has rejoined under another id, and may lose that one too.
        return founder if founder in sought and is_generated(latest) else latest

    def is_expected(self, id: str) -> bool:
        """Return whether another node is a member or the lost founder."""
        state = self._members.state(id)
        if state is None or id == self._me:
            return False
        is_lost_founder = self.lost_founder is not None and self.lost_founder.id == id
        return state.status != REMOVED or is_lost_founder

    def on_member_change(self, old: MemberState | None, state: MemberState) -> None:
        """Keep `lost_founder` up to date. Only a decommission removes a member that is live."""
        lost = self.lost_founder
        if state.status != REMOVED:
            if lost is not None and lost.id == state.id:
                self.lost_founder = None
        elif old is not None and is_live(old):
            if lost is not None and lost.address == state.address:
                self.lost_founder = None  # its successor has released the address
        elif old is not None and old.status != REMOVED and state.id == founder_of(self.name):
            self.lost_founder = state

    def judge(self, hello: Hello, peer: Hello, dialled: str = "") -> str | None:
        """Return why an authenticated peer is rejected, for both logs, or None to admit it.

        `hello` is this node's handshake message. `dialled` is the address of an outgoing link.
        """
        claim = "" if dialled else self._lost_member_claim(hello, peer)
        reason = claim or peer_rejection_reason(self.introduce(hello), peer)
        # Between established nodes, a peer without a cluster name needs no further check.
        if reason is not None or not (self.newcomer or peer.cluster):
            return reason
        # Whoever dials a new node is looking for the previous holder of its address.
        if self.newcomer and not dialled:
            return self._newcomer_reply(peer)
        # A member of an unnamed cluster adopts a name only from a member or a seed.
        if not (self.newcomer or self.name or self._is_known_peer(peer, dialled)):
            return (
                f"'{peer.id}' belongs to cluster {peer.cluster}, which is unknown to '{self._me}'"
            )
        self.newcomer = False
        self.name = self.name or peer.cluster
        self._announced = self.greeting()  # the new link sends its own greeting
        self._wakeup_flag.is_set = True  # a new name must be stored
        return None

    def _newcomer_reply(self, peer: Hello) -> str:
        """Return why this node, which has no cluster, accepts no link."""
        if peer.cluster:
            return f"'{self._me}' has not joined a cluster"
        if self._may_found and self._me < peer.id:  # of two first seeds, only one may found
            return f"'{self._me}' is asking its seeds whether a cluster exists"
        return f"'{self._me}' {NO_CLUSTER}: start one node without --join or seeds"

    def _lost_member_claim(self, hello: Hello, peer: Hello) -> str:
        """Return this node's reaction if the peer claims it as a lost member, else ""."""
        if self._on_lost_member_claim is None or peer.cluster == self.name:
            return ""
        is_lone_founder = self._is_founder and len(self._members) == 1
        is_claimed = is_lone_founder and self._is_sought(hello, peer)
        return self._on_lost_member_claim(peer) if is_claimed else ""

    def _is_sought(self, hello: Hello, peer: Hello) -> bool:
        """Return whether this node is the member that a peer expects at its address."""
        if peer.seeks == self._me:
            return peer.id != self._me
        # A generated id is lost with the disk, so the founder is known by its program instead.
        return (
            peer.seeks == founder_of(peer.cluster)
            and is_generated(peer.seeks)
            and is_generated(self._me)
            and difference(hello.digests, peer.digests) is None
        )

    def _is_known_peer(self, peer: Hello, dialled: str) -> bool:
        return peer.id in self._members or self._dial_targets.is_seed(dialled)

    # --- naming a cluster that has no name --------------------------------------------------------

    def greeting(self) -> tuple[str, bool]:
        """Return the final or proposed cluster name, and whether it is final."""
        return self.name or self._proposal, bool(self.name)

    def on_join(self, peer: str, join: Join) -> None:
        """Merge the cluster name from a peer's greeting.

        Connected nodes belong to one cluster. Their final names can still differ if one had none
        when they connected, and then the smaller name wins.
        """
        self.newcomer = False
        if not join.cluster:
            self._peer_names.pop(peer, None)  # it predates names, or has none yet
        elif join.named:
            self.name = min(self.name or join.cluster, join.cluster)
        else:
            self._peer_names[peer] = join.cluster
            self._proposal = min(self._proposal or join.cluster, join.cluster)

    def lost(self, peer: str) -> None:
        """Forget a disconnected peer's proposal, since it may return with a different one."""
        self._peer_names.pop(peer, None)

    def finalize_if_unanimous(self, ring: Iterable[str]) -> None:
        """Finalize the proposed name if all members of the ring have proposed it."""
        if self.name or not self._proposal:
            return
        if all(self._peer_names.get(id) == self._proposal for id in ring if id != self._me):
            self.name = self._proposal

    def is_final(self) -> bool:
        """Return whether the name is final, stored and announced."""
        name = self.name
        return name != "" and name == self._stored_name and self._announced == (name, True)

    def take_new_name(self) -> str:
        """Return the name to store if it has changed since the last call, else ""."""
        before, self._stored_name = self._stored_name, self.name
        return "" if before == self.name else self.name

    def greeting_changed(self) -> bool:
        """Return whether the greeting has changed since the last call and must be resent."""
        announced, self._announced = self._announced, self.greeting()
        return announced != self._announced
