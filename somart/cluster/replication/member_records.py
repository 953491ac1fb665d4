"""What a node remembers of itself and of the other members, to find its cluster again."""

from __future__ import annotations

from collections.abc import Callable, Iterable

import msgspec

from ...protocols.replica.replica_state import SystemRows
from ...protocols.wire.messages import MemberState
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
"""System table: a row per member, this node's own under `#me`."""

CLUSTER = "cluster"
"""Row of STATE: the name of the cluster that this node belongs to."""

_ME = "#me"
_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(MemberState).decode


def stored_record(engine: ReplicationEngine) -> MemberState | None:
    """This node's own record, as it was in its last life; None in its first one."""
    row = SystemRowCache(engine, (MEMBERS,)).row(MEMBERS, _ME)
    return None if row is None else _decode(row)


def stored_members(engine: ReplicationEngine) -> list[MemberState]:
    """The other members that this node knew in its last life."""
    rows = SystemRowCache(engine, (MEMBERS,)).rows(MEMBERS)
    return [_decode(row) for key, row in sorted(rows.items()) if key != _ME]


def stored_cluster(engine: ReplicationEngine) -> str:
    """The name of the cluster that this node belonged to in its last life; empty if it had none."""
    return SystemRowCache(engine, (STATE,)).row(STATE, CLUSTER) or ""


def membership_rows(
    changes: Iterable[Change], state: Callable[[str], MemberState | None]
) -> SystemRows:
    """The rows to store when the membership has changed. `state` returns what is known of a member
    now."""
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
                if (found := state(id)) is not None:
                    rows[MEMBERS, id] = _encode(found).decode()
            case MemberRemoved(id):
                rows[MEMBERS, id] = None
            case _:
                pass
    return rows
