"""The persisted membership records with which a node finds its cluster after a restart."""

from collections.abc import Callable, Iterable

import msgspec

from ...core.protocols.wire.messages import MemberState
from ..eventual.replica_state import SystemRows
from ..membership.cluster_id import founder_of
from ..membership.member_table import (
    Change,
    ClusterNamed,
    MemberJoined,
    MemberReady,
    MemberRemoved,
    MemberReturned,
    OwnRecordChanged,
)
from .batch_log import STATE
from .system_rows import ReplicationEngine, SystemRowCache

MEMBERS = "members"
"""The system table with one row per member. This node's row has the key `#me`."""

CLUSTER = "cluster"
"""The STATE row with the name of this node's cluster."""

_LOST_FOUNDER = "lost founder"
"""The optional STATE row with `ClusterIdentity.lost_founder`, which has no row in MEMBERS."""

_ME = "#me"
_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(MemberState).decode


def stored_record(engine: ReplicationEngine) -> MemberState | None:
    """Return this node's record from its previous run, or None on the first start."""
    row = SystemRowCache(engine, (MEMBERS,)).row(MEMBERS, _ME)
    return None if row is None else _decode(row)


def stored_members(engine: ReplicationEngine) -> list[MemberState]:
    """Return the other members known in the previous run."""
    rows = SystemRowCache(engine, (MEMBERS,)).rows(MEMBERS)
    return [_decode(row) for key, row in sorted(rows.items()) if key != _ME]


def stored_cluster(engine: ReplicationEngine) -> str:
    """Return the stored cluster name, or "" if there is none."""
    return SystemRowCache(engine, (STATE,)).row(STATE, CLUSTER) or ""


def stored_lost_founder(engine: ReplicationEngine) -> MemberState | None:
    """Return the founder of this node's cluster, if it was removed in its absence."""
    row = SystemRowCache(engine, (STATE,)).row(STATE, _LOST_FOUNDER)
    if row is None:
        return None
    founder = _decode(row)
    return founder if founder.id == founder_of(stored_cluster(engine)) else None


def membership_rows(
    changes: Iterable[Change],
    state: Callable[[str], MemberState | None],
    lost_founder: MemberState | None,
) -> SystemRows:
    """Return the rows that persist `changes`. `state` looks up a member's current state."""
    rows: dict[tuple[str, str], str | None] = {}
    for change in changes:
        match change:
            case OwnRecordChanged(me):
                rows[MEMBERS, _ME] = _encode(me).decode()
            case ClusterNamed(cluster):
                rows[STATE, CLUSTER] = cluster
            case MemberJoined(member) | MemberReturned(member):
                rows[MEMBERS, member.id] = _encode(member).decode()
            case MemberReady(id):
                if (ready_member := state(id)) is not None:
                    rows[MEMBERS, id] = _encode(ready_member).decode()
            case MemberRemoved(id):
                rows[MEMBERS, id] = None
                founder_row = None if lost_founder is None else _encode(lost_founder).decode()
                rows[STATE, _LOST_FOUNDER] = founder_row
            case _:
                pass
    return rows
