"""Key versions and their merge, as pure functions built on `protocols/conflict_resolution.py`.

A key's *version* is the HLC timestamp of its last write and, for convergent integers, the count and
sum of each node's increments since then. A *state* is a version together with the key's value.
Merging states is commutative, associative and idempotent (a join; Shapiro et al., 2011): the later
timestamp wins, and under equal timestamps each node's increments count exactly once. Concurrent
increments are thus all preserved, and a later write replaces the value along with its increments.

These functions do not depend on clocks, storage or tables.
"""

import json
from collections.abc import Mapping
from sys import intern
from typing import Any, Final, NamedTuple

from .conflict_resolution import BEGINNING, HlcTimestamp, latest

Additions = Mapping[str, tuple[int, int]]
"""The count and sum of each node's increments. A higher count includes all of that node's earlier
increments, so it wins.
"""

ABSENT: Final = sentinel("ABSENT")
"""The value of a key that was deleted or never written."""


class Version(NamedTuple):
    """The timestamp of a key's last write, and the increments since then, if any."""

    stamp: HlcTimestamp
    added: Additions | None = None

    @property
    def total(self) -> int:
        """The sum of all nodes' increments."""
        return sum(amount for _, amount in self.added.values()) if self.added else 0


class KeyState(NamedTuple):
    """A key's state on one replica. `value` is ABSENT, or the value including increments."""

    version: Version
    value: Any = ABSENT

    @property
    def stamp(self) -> HlcTimestamp:
        """The timestamp of the last write."""
        return self.version.stamp


NEVER = KeyState(Version(BEGINNING))
"""The state of a key that has never been written."""


_RETIMED = "\t"
"""Separates a timestamp's node from the suffix of `retimed`. It sorts before a longer name."""


def retimed(version: Version, expires: int) -> Version:
    """Return the version of the same write with another expiry time.

    It sorts after `version` but before every later write, so it cannot undo one. Nodes that make
    the same change get the same version; otherwise the later expiry time wins.
    """
    node, _, suffix = version.stamp.node.partition(_RETIMED)
    changes = int(suffix[:4] or "0", 16) + 1
    name = f"{node}{_RETIMED}{changes:04x}{expires:012x}"
    return Version(version.stamp._replace(node=name), version.added)


def write_stamp(stamp: tuple[int, int, str]) -> HlcTimestamp:
    """Return the timestamp of the write itself, without the suffix of `retimed`."""
    return HlcTimestamp(stamp[0], stamp[1], stamp[2].partition(_RETIMED)[0])


def is_same_write(one: Version, other: Version) -> bool:
    """Return whether two versions differ at most in their increments and expiry times."""
    return one.stamp == other.stamp or write_stamp(one.stamp) == write_stamp(other.stamp)


def merge(mine: KeyState, other: KeyState) -> KeyState:
    """Return the merge of two replicas' states of a key."""
    if not (mine.version.added or other.version.added):
        is_missing = mine.value is ABSENT and mine.version.stamp == other.version.stamp
        return other if is_missing else latest(mine, other)
    if not is_same_write(mine.version, other.version):
        return latest(mine, other)
    added = merge_increments(mine.version.added, other.version.added)
    version = Version(max(mine.version.stamp, other.version.stamp), added)
    if mine.value is ABSENT and other.value is ABSENT:  # a counter that has expired
        return KeyState(version)
    return KeyState(version, _merge_base(_base(mine), _base(other)) + version.total)


def merge_increments(mine: Additions | None, other: Additions | None) -> Additions | None:
    """Return the union of the increments known to both sides."""
    if not mine or not other or mine == other:
        return mine or other
    joined = dict(mine)
    for node, amount in other.items():
        known = joined.get(node)
        if known is None or amount[0] > known[0]:
            joined[node] = amount
    return joined


def _base(state: KeyState) -> Any:
    """Return the value without its increments. Only Ints are ever incremented."""
    return ABSENT if state.value is ABSENT else state.value - state.version.total


def _merge_base(mine: Any, other: Any) -> int:
    """Merge the base values that two replicas hold under the same timestamp.

    They differ only if a handler found the key absent and counted from its `??` default. The larger
    default then wins.
    """
    if mine is ABSENT or other is ABSENT:
        return int(other if mine is ABSENT else mine)
    return int(max(mine, other))


def increment(state: KeyState, node: str, amount: int, default: int = 0) -> KeyState:
    """Return the state after `node` has added `amount`.

    An absent key starts from `default` and keeps its timestamp, which is that of its deletion or
    `BEGINNING`.
    """
    known = state.version.added or {}
    count, total = known.get(node, (0, 0))
    added = {**known, node: (count + 1, total + amount)}
    base = default if state.value is ABSENT else state.value
    return KeyState(Version(state.version.stamp, added), base + amount)


# --- string encoding for storage and digests ------------------------------------------------------


def encode_version(version: Version) -> str:
    """Encode a version as a canonical string: equal versions give equal strings."""
    physical, logical, node = version.stamp
    text = f"{physical} {logical} {node}"
    if version.added:
        listed = sorted((name, *amount) for name, amount in version.added.items())
        text += "\n" + json.dumps(listed, separators=(",", ":"))
    return text


def decode_version(text: str) -> Version:
    """Decode the result of `encode_version`. Raises ValueError for any other string."""
    head, _, rest = text.partition("\n")
    physical, logical, node = head.split(" ", 2)
    stamp = HlcTimestamp(int(physical), int(logical), intern(node))
    if not rest:
        return Version(stamp)
    return Version(stamp, {name: (count, total) for name, count, total in json.loads(rest)})
