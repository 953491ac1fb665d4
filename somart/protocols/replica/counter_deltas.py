"""What this node has added to keys that it no longer holds.

A node that gives a key away forgets its version, and with it how much it has added itself. Its next
addition must go on from that number: an owner may not have got the earlier ones yet, and would take
one of two additions with the same number for a repetition.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .key_versions import ABSENT, NEVER, KeyState, Version, decode_version, encode_version, merge

TABLE = "own"
"""The system table, with a row for each table and key."""


class LocalIncrements:
    """By table and key the version with this node's additions only, and the value that they alone
    make."""

    def __init__(self, rows: Mapping[str, str] | None = None) -> None:
        self._known: dict[tuple[str, str], KeyState] = {}
        for place, text in (rows or {}).items():
            table, _, key = place.partition("\n")
            value, _, version = text.partition(" = ")
            self._known[table, key] = KeyState(decode_version(version), int(value))

    def forgotten(
        self, table: str, key: str, version: Version | None, node: str, value: Any
    ) -> tuple[str, str | None] | None:
        """This node is about to forget a key with this version and value. Returns the row to store
        or to delete for that, if there is one."""
        mine = None if version is None or not version.added else version.added.get(node)
        if version is not None and mine is not None and value.__class__ is int:
            kept = Version(version.stamp, {node: mine})
            alone = value - version.total + kept.total
            self._known[table, key] = KeyState(kept, alone)
            return f"{table}\n{key}", f"{alone} = {encode_version(kept)}"
        if version is not None and self._known.pop((table, key), None) is not None:
            return f"{table}\n{key}", None
        return None

    def joined(self, table: str, key: str, state: KeyState) -> KeyState:
        """The state of a key, together with what this node added to it before it forgot the key. If
        the key has not come back yet, that is all there is."""
        mine = self._known.get((table, key))
        if mine is None:
            return state
        if state.value is ABSENT and state.version == NEVER.version:
            return mine
        same = mine.version.stamp == state.version.stamp and state.value.__class__ is int
        return merge(state, mine) if same else state
