"""Decides which calls are contended, and by which key they are routed. No I/O.

A conflict with another node makes the argument that names the row hot. It stays hot while its owner
gets calls for it from several nodes. If a row or a handler keeps conflicting regardless, no
argument names the contended rows, and all calls that use the slot go to one node for a while.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from math import inf
from typing import NamedTuple

from ...core.model.program_spec import HandlerInfo
from ...core.protocols.ring_hash import hash64
from ...core.values import Value, Variant

HOT_SECONDS = 10.0
HOT_KEYS = 4096
_SETTLE_SECONDS = 0.2
"""How long after a key has become hot the calls that were under way still cause conflicts."""
_OVERLAP_SECONDS = 3.0
"""Calls from two nodes within this time keep their key hot."""
_WINDOW_CALLS, _WINDOW_CONFLICTS = 96, 24
"""With this many conflicts in this many calls, a handler is better off on one node."""
_ROW_CONFLICTS = 3
"""With this many conflicts on one row within `_OVERLAP_SECONDS`, so are the users of its slot."""
_KEY_CHARS = 128

_hash = lru_cache(HOT_KEYS)(hash64)


def slot_owners(handlers: Iterable[HandlerInfo]) -> dict[str, int]:
    """Return the key of the owner of each slot, for when the whole slot is hot.

    A call runs on one node, so the slots that any writer uses together have the same owner.
    """
    groups: dict[str, set[str]] = {}
    for info in handlers:
        own = [groups.setdefault(slot, {slot}) for slot in info.affinity]
        if info.changes:
            united = set[str]().union(*own)
            groups.update(dict.fromkeys(united, united))
    return {slot: _hash(f"\1{min(group)}") for slot, group in groups.items()}


class Affinity:
    """The routing keys of a handler, which are positions on the ring, and its recent conflicts."""

    def __init__(self, info: HandlerInfo, owners: Mapping[str, int]) -> None:
        self.info = info
        self.slot_keys = {slot: _hash(f"\0{slot}") for slot in info.affinity}
        self.owners = {key: owners[slot] for slot, key in self.slot_keys.items()}
        paths = dict.fromkeys(filter(None, info.affinity.values()))
        self.paths = sorted(paths, key=lambda path: path[0] != "=")  # all calls share a constant
        self.calls = self.conflicts = 0
        self.last_conflict = -inf

    def key(self, path: str, args: Sequence[Value]) -> int:
        """Return the key that a path selects. The Int 7 and the String "7" have the same."""
        if path[0] == "=":
            return _hash(path[1 : _KEY_CHARS + 1])
        name, *fields = path.split(".")
        value = args[self.info.params.index(name)]
        for field in fields:
            record = value.fields if type(value) is Variant else value
            value = record.get(field) if type(record) is dict else None
        while type(value) is list and value:  # a tuple key
            value = value[0]
        if type(value) is str or (type(value) is int and value.bit_length() <= _KEY_CHARS):
            return _hash(str(value)[:_KEY_CHARS])
        return next(iter(self.owners.values()))


class Loss(NamedTuple):
    """The slot on which a call has lost, and the row or the range if the call writes there too."""

    slot: str
    row: Hashable = None


@dataclass(slots=True)
class _HotKey:
    since: float
    until: float = 0.0
    last_call: float = -inf
    last_origin: str = ""


class Contention:
    """A node's view of the hot keys. `announce` tells the other nodes of one."""

    def __init__(self, announce: Callable[[int], None]) -> None:
        self._announce = announce
        self._hot: dict[int, _HotKey] = {}
        self._lost_rows: Counter[Hashable] = Counter()
        self._counting_since = -inf

    def route(self, handler: Affinity, args: Sequence[Value], now: float) -> int | None:
        """Return the key whose owner should run a call, or None if any node may."""
        # A lookup costs less than a hop. A join is cheaper where its rows are cached.
        is_lookup = not handler.info.changes and len(handler.slot_keys) == 1
        if not self._hot or (is_lookup and now > handler.last_conflict + HOT_SECONDS):
            return None
        for key, owner in handler.owners.items():
            if key in self._hot and self._find(key, now):
                return owner
        keys = (handler.key(path, args) for path in handler.paths)
        return next((key for key in keys if self._find(key, now)), None)

    def note_run(self, handler: Affinity, key: int | None, origin: str, now: float) -> None:
        """Record that a call, which a client has sent to `origin`, runs on this node."""
        handler.calls += 1
        if handler.calls >= _WINDOW_CALLS:
            handler.calls = handler.conflicts = 0
        if key is not None and handler.info.changes and (hot := self._find(key, now)):
            if origin != hot.last_origin and now < hot.last_call + _OVERLAP_SECONDS:
                self._heat(key, now)
            hot.last_call, hot.last_origin = now, origin

    def note_conflict(
        self, handler: Affinity, args: Sequence[Value], loss: Loss, began: float, now: float
    ) -> None:
        """Record that a call has lost against another node's write."""
        handler.last_conflict, slot = now, loss.slot
        if not handler.info.changes or slot not in handler.slot_keys:
            return
        path = handler.info.affinity[slot] or next(iter(handler.paths), "")
        key = handler.key(path, args) if path else handler.slot_keys[slot]
        known = self._find(key, now)
        self._heat(key, now)
        if known is None or began > known.since + _SETTLE_SECONDS:
            handler.conflicts += 1
            is_row_hot = loss.row is not None and self._count(loss.row, now) >= _ROW_CONFLICTS
            if is_row_hot or handler.conflicts >= _WINDOW_CONFLICTS:
                self._heat(handler.slot_keys[slot], now)

    def _count(self, row: Hashable, now: float) -> int:
        """Return the recent conflicts on a row that routing by arguments has not prevented."""
        if now > self._counting_since + _OVERLAP_SECONDS or len(self._lost_rows) > HOT_KEYS:
            self._lost_rows.clear()
            self._counting_since = now
        self._lost_rows[row] += 1
        return self._lost_rows[row]

    def mark_hot(self, key: int, now: float) -> None:
        """Route by a key for the next `HOT_SECONDS`."""
        hot = self._find(key, now) or _HotKey(now)
        self._hot.pop(key, None)
        self._hot[key], hot.until = hot, now + HOT_SECONDS
        if len(self._hot) > HOT_KEYS:
            del self._hot[next(iter(self._hot))]

    def _heat(self, key: int, now: float) -> None:
        known = self._find(key, now)
        if known is None or known.until < now + HOT_SECONDS / 2:
            self.mark_hot(key, now)
            self._announce(key)

    def _find(self, key: int, now: float) -> _HotKey | None:
        hot = self._hot.get(key)
        return hot if hot is not None and now < hot.until else None
