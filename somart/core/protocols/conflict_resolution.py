"""Conflict resolution between replicas, as pure functions without clocks, sockets or storage.

* Eventual: each write carries a hybrid logical clock (HLC) timestamp (Kulkarni et al., 2014), and
  the last writer wins.
* Causal: a message is delayed until everything its sender had seen has been delivered.
* Strong: a commit lists the revisions it read, and is rejected if any of them has changed.

The verifier uses these same functions when it explores state machines.
"""

from collections.abc import Hashable, Iterable, Mapping
from typing import NamedTuple, Protocol

Vector = Mapping[str, int]  # number of writes per node; a missing node has none


class VectorCounts(Protocol):
    """The read-only interface of a version vector."""

    def get(self, node: str, none: int, /) -> int: ...


class HlcTimestamp(NamedTuple):
    """The time of a write: milliseconds, a logical counter, and the node as a tiebreaker.

    Timestamps are ordered as tuples, and each write has a unique one.
    """

    physical: int
    logical: int
    node: str


BEGINNING = HlcTimestamp(0, 0, "")


def tick(last: HlcTimestamp, now: int, node: str) -> HlcTimestamp:
    """Return the timestamp for a write on `node`.

    The result is later than `last`, the latest timestamp the node has seen, even if its clock
    (`now`, in milliseconds) is behind.
    """
    if now > last.physical:
        return HlcTimestamp(now, 0, node)
    return HlcTimestamp(last.physical, last.logical + 1, node)


class Timestamped(Protocol):
    """A record that carries the timestamp of its write."""

    @property
    def stamp(self) -> HlcTimestamp: ...


class LwwRegister[T](NamedTuple):
    """A last-writer-wins register: a value and the timestamp of its write."""

    value: T
    stamp: HlcTimestamp


def latest[S: Timestamped](mine: S, other: S) -> S:
    """Return the later of two writes. The result is unaffected by reordering or duplicates."""
    return other if other.stamp > mine.stamp else mine


def deliverable(delivered: Vector, sender: str, message: Vector) -> bool:
    """Return whether a message is ready for causal delivery.

    It must be the sender's next message, and everything else the sender had seen must have been
    delivered. `message` is the sender's vector, including this write. Returns False for a
    duplicate.
    """
    return message.get(sender, 0) == delivered.get(sender, 0) + 1 and all(
        delivered.get(node, 0) >= count for node, count in message.items() if node != sender
    )


def covers(known: VectorCounts, token: Vector) -> bool:
    """Return whether a replica with the vector `known` may serve a client that has seen `token`.

    This keeps the client's reads and writes monotonic across replicas (session guarantees; Terry et
    al., 1994).
    """
    return all(known.get(node, 0) >= count for node, count in token.items())


def join_vectors(one: Vector, other: Vector) -> dict[str, int]:
    """Return the element-wise maximum of two version vectors."""
    nodes = dict.fromkeys((*one, *other))  # unlike a set, the order is deterministic
    return {node: max(one.get(node, 0), other.get(node, 0)) for node in nodes}


def find_conflicting_key[K: Hashable](
    read: Iterable[K], changed: Mapping[K, int], at: int
) -> K | None:
    """Return a key in `read` that changed after revision `at`, or None.

    `changed` maps each key to the revision of its last change. A commit takes effect only if there
    is no such key (compare-and-set).
    """
    for key in read:
        if changed.get(key, 0) > at:
            return key
    return None
