"""Ranks: the indexed field by which the dispatcher finds due jobs (design/jobs.md).

A rank is a lane followed by a due time. The jobs of one lane are paused, owned, prioritized and
limited together, so if its first job cannot start, the others need not be read. The lanes of one
family are paused and owned together.
"""

from hashlib import blake2b

RANK = "rank"
"""The field of a job's row. Rows that version 0.1 wrote last do not have it."""

POSITION = "position"
"""The field of an ordered job's row: its order key and sequence number (`job_order.py`)."""

PER_MILLISECOND = 1_000
"""Sequence numbers are about the time of the commit, in this unit."""

UNKEYED, ONE_KEY, MANY_KEYS, DEAD = "u", "k", "m", "x"
"""The kinds of lane. Delayed jobs with different keys (`by`, `fair`) share a lane of kind
MANY_KEYS, since otherwise each key would take memory until its job is due.
"""

_FAMILY_CHARS = 9
_LANE_CHARS = 17
_TIME_CHARS = 15
_LATEST = 10**_TIME_CHARS - 1


def lane_named(kind: str, family: object, keys: object) -> str:
    """Return the name of a lane. The lanes of one `family` differ only in their `keys`."""
    return f"{kind}{_digest(family)}{_digest(keys)}"


def _digest(value: object) -> str:
    return blake2b(ascii(value).encode(), digest_size=4).hexdigest()


def rank_of(lane: str, due: int, made: int, position: int, job_id: str) -> str:
    """Return a unique rank. `position` orders the jobs that are enqueued within one millisecond."""
    return f"{lane}.{_time(due)}{_time(made)}{position:06x}{job_id[:32]}"


def order_position(order_key: str, sequence: int, job_id: str) -> str:
    """Return a unique position, which sorts by `sequence` among those of one order key."""
    return f"{order_key}.{sequence:020d}{job_id[:32]}"


def order_key_of(position: str) -> str:
    """Return the order key of a position. It sorts before all of its positions."""
    return position.partition(".")[0]


def order_end(order_key: str) -> str:
    """Return a position after those of all jobs with an order key."""
    return order_key + ".~"


def _time(milliseconds: int) -> str:
    return f"{min(max(milliseconds, 0), _LATEST):0{_TIME_CHARS}d}"


def lane_of(rank: str) -> str:
    """Return the lane of a rank. It sorts before all of its ranks, and begins with its kind."""
    return rank[:_LANE_CHARS]


def family_of(rank: str) -> str:
    """Return the common prefix of the lanes that differ from a rank's only in their keys."""
    return rank[:_FAMILY_CHARS]


def family_end(family: str) -> str:
    """Return a string that sorts between a family's ranks and the next family."""
    return family + "~"


def lane_end(lane: str) -> str:
    """Return a string that sorts between a lane's ranks and the next lane."""
    return lane + "/"


def due_of(rank: str) -> int:
    """Return the due time in a rank, in Unix milliseconds."""
    return int(rank[_LANE_CHARS + 1 : _LANE_CHARS + 1 + _TIME_CHARS])


def position_of(rank: str) -> int:
    """Return the position in a rank. Jobs of version 0.1 have an empty rank."""
    return int(rank[_LANE_CHARS + 1 + 2 * _TIME_CHARS :][:6] or "0", 16)
