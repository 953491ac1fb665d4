"""Checks reads of a sharded table while faults last.

`eventual` memory may return an old value, but not one that no serving owner has any more. After
healing such a read cannot happen, because every node has dropped its copies of others' keys.
"""

from collections.abc import Container, Iterable, Sequence

from somart.cluster.eventual.replica_state import covers
from somart.core.protocols.key_versions import Version
from somart.core.protocols.ring_hash import segment_of
from somart.sim.cluster_node import SimulatedMember


def _serves(member: SimulatedMember, table: str, segment: int) -> bool:
    """Also consult the ring, or a node that wrongly serves all keys would leave none settled."""
    reads = member.core.reads
    return reads.context.owns(table, segment) and reads.serves(table, segment)


class SettledKeys:
    """The keys whose newest version is on every running node that serves them, at one moment."""

    def __init__(self, members: Sequence[SimulatedMember], table: str, keys: Iterable[str]) -> None:
        self._members = list(members)
        self._table = table
        self._states = {key: state for key in keys if (state := self._state(key)) is not None}

    def __len__(self) -> int:
        return len(self._states)

    def _state(self, key: str) -> tuple[Version, bool] | None:
        """Return a key's newest version and whether it exists, or None if it is not settled."""
        table, segment = self._table, segment_of(key)
        serving = [member for member in self._members if _serves(member, table, segment)]
        versions = {member.id: member.replica.version(table, key) for member in self._members}
        newest = versions[serving[0].id] if serving else None
        if newest is None or any(versions[member.id] != newest for member in serving):
            return None
        if not all(version is None or covers(newest, version) for version in versions.values()):
            return None
        return newest, serving[0].replica.has_entry(table, key)

    def contradictions(
        self, members: Sequence[SimulatedMember], existing: Container[str]
    ) -> list[str]:
        """Compare a read that began at that moment and has found the `existing` keys.

        Nothing is certain about a key that has changed since, or after a node has started.
        """
        if any(member not in self._members for member in members):
            return []
        wrong = []
        for key, (version, exists) in self._states.items():
            if exists != (key in existing) and self._state(key) == (version, exists):
                wrong.append(f"lacks {key}" if exists else f"has the deleted key {key}")
        return wrong
