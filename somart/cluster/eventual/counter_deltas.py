"""This node's increments to keys that it no longer holds.

A node that hands off a key drops its version, including the count of its own increments. Its next
increment must continue from that count: an owner may not have received the earlier ones yet, and
would discard one of two increments with the same number as a duplicate.

For example, node a has added 1 three times, and drops the key. It remembers "3 increments, sum 3",
so its next one is sent as "4 increments, sum 4", which supersedes the earlier three on any owner.
"""

from collections.abc import Mapping
from typing import Any

from ...core.protocols.key_versions import (
    ABSENT,
    NEVER,
    KeyState,
    Version,
    decode_version,
    encode_version,
    is_same_write,
    merge,
)

TABLE = "own"
"""The system table, with one row per table and key."""


class LocalIncrements:
    """For each table and key, the version and value from this node's increments alone."""

    def __init__(self, rows: Mapping[str, str] | None = None) -> None:
        self._known: dict[tuple[str, str], KeyState] = {}
        for location, text in (rows or {}).items():
            table, _, key = location.partition("\n")
            value, _, version = text.partition(" = ")
            self._known[table, key] = KeyState(decode_version(version), int(value))

    def remember(
        self, table: str, key: str, version: Version | None, node: str, value: Any
    ) -> tuple[str, str | None] | None:
        """Record this node's increments to a key that it is about to drop.

        Returns the system row to store (or to delete, if its value is None), or None if nothing
        changes.
        """
        own_increments = None if version is None or not version.added else version.added.get(node)
        if version is not None and own_increments is not None and value.__class__ is int:
            retained = Version(version.stamp, {node: own_increments})
            own_value = value - version.total + retained.total
            self._known[table, key] = KeyState(retained, own_value)
            return f"{table}\n{key}", f"{own_value} = {encode_version(retained)}"
        if version is not None and self._known.pop((table, key), None) is not None:
            return f"{table}\n{key}", None
        return None

    def merge_into(self, table: str, key: str, state: KeyState) -> KeyState:
        """Return `state` merged with the increments this node made before it dropped the key.

        If the key has not been received again, the result holds only those increments.
        """
        remembered = self._known.get((table, key))
        if remembered is None:
            return state
        if state.value is ABSENT and state.version == NEVER.version:
            return remembered
        # A plain write since then has superseded the remembered increments.
        same = is_same_write(remembered.version, state.version) and state.value.__class__ is int
        return merge(state, remembered) if same else state
