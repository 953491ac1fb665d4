"""The consistent hash ring, which assigns the 4,096 segments to members (design/replicas.md).

Each member has 128 virtual nodes, or points, on the ring (section 4.3 of the Soma paper). A segment
is owned by the members whose points come first clockwise from its start. All of its keys therefore
have the same owners, and a member that joins or leaves moves only about its own share of the
segments.
"""

from bisect import bisect_left
from collections.abc import Iterable
from functools import lru_cache

from .ring_hash import SEGMENT_SHIFT, SEGMENTS, fmix64, fnv1a

_Table = tuple[tuple[str, ...], ...]


@lru_cache(maxsize=1_024)
def _points(member: str, virtual_nodes: int) -> tuple[tuple[int, str], ...]:
    """Return a member's points: the hashes of `{id}:{0..127}`, with the prefix hashed once."""
    prefix = fnv1a(f"{member}:".encode("utf-8", "surrogatepass"))
    return tuple((fmix64(fnv1a(b"%d" % n, prefix)), member) for n in range(virtual_nodes))


class HashRing:
    """The segment owners for one set of members. Immutable, so nodes may share an instance.

    The same ids always produce the same ring. Owner tables are built on first use.
    """

    def __init__(self, ids: Iterable[str], virtual_nodes: int = 128) -> None:
        self.ids: tuple[str, ...] = tuple(sorted(set(ids)))
        self.virtual_nodes = virtual_nodes
        self._tables: dict[int, _Table] = {}
        self._held: dict[tuple[str, int], frozenset[int]] = {}

    @staticmethod
    def of(ids: tuple[str, ...], virtual_nodes: int = 128) -> HashRing:
        """Return the ring for these sorted ids, cached so that simulated nodes share it."""
        return _cached_ring(ids, virtual_nodes)

    def owners(self, segment: int, copies: int) -> tuple[str, ...]:
        """Return up to `copies` owners of a segment, primary first."""
        return self._table(copies)[segment]

    def table(self, copies: int) -> tuple[tuple[str, ...], ...]:
        """Return the owners of every segment."""
        return self._table(copies)

    def segments_of(self, member: str, copies: int) -> frozenset[int]:
        """Return the segments of which `member` is one of the `copies` owners; none for a
        non-member.
        """
        held = self._held.get((member, copies))
        if held is None:
            table = self._table(copies)
            held = frozenset(n for n, owners in enumerate(table) if member in owners)
            self._held[member, copies] = held
        return held

    def shares(self, copies: int = 1) -> dict[str, float]:
        """Return each member's share (0 to 1) of the segments, and therefore of the keys."""
        counts = dict.fromkeys(self.ids, 0)
        for owners in self._table(copies):
            for member in owners:
                counts[member] += 1
        return {member: count / SEGMENTS for member, count in counts.items()}

    def moved(self, other: HashRing, copies: int) -> frozenset[int]:
        """Return the segments that gain an owner in `other`, and whose data must therefore move."""
        if self.ids == other.ids:
            return frozenset()
        pairs = zip(self._table(copies), other._table(copies), strict=True)
        return frozenset(n for n, (old, new) in enumerate(pairs) if not set(new) <= set(old))

    def _table(self, copies: int) -> _Table:
        copies = max(0, min(copies, len(self.ids)))
        table = self._tables.get(copies)
        if table is None:
            table = self._tables[copies] = self._build_owner_table(copies)
        return table

    def _build_owner_table(self, copies: int) -> _Table:
        """Compute all owners. Segments that start between the same two points share a tuple."""
        points = sorted(*_points(member, self.virtual_nodes) for member in self.ids)
        positions = [position for position, _ in points]
        members = [member for _, member in points]
        table: list[tuple[str, ...]] = []
        known = -1
        owners: tuple[str, ...] = ()
        for segment in range(SEGMENTS):
            start = bisect_left(positions, segment << SEGMENT_SHIFT, max(known, 0))
            if start != known:
                known, owners = start, _clockwise(members, start, copies)
            table.append(owners)
        return tuple(table)


def _clockwise(members: list[str], start: int, copies: int) -> tuple[str, ...]:
    found: list[str] = []
    size = len(members)
    step = 0
    while len(found) < copies:
        member = members[(start + step) % size]
        if member not in found:
            found.append(member)
        step += 1
    return tuple(found)


@lru_cache(maxsize=256)
def _cached_ring(ids: tuple[str, ...], virtual_nodes: int) -> HashRing:
    return HashRing(ids, virtual_nodes)
