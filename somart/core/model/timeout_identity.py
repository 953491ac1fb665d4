"""Recognizes the timeouts of a state across edits, although they have no names. No I/O."""

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .program_spec import TimerInfo

Blocks = Mapping[str, str]
"""The digest of each timeout of one state, by its key."""
Stay = Mapping[str, Any]
"""An entity's stored timeouts. `runs` has the failed attempts and the due time of each that has
been tried, and `blocks` all that existed then. Soma 0.3 has stored only `runs`.
"""

_ALIAS = "alias"
"""The digest of a key that releases up to 0.8 have stored only for the nodes of Soma 0.3."""


def keyed_timeouts(path: str, state: str, timeouts: Iterable[TimerInfo]) -> dict[str, TimerInfo]:
    """Return the timeouts of a state by their keys, given the stored names of cell and state."""
    keyed, alike = {}, Counter[int]()
    for info in timeouts:
        alike[delay := info.milliseconds] += 1
        keyed[f"{path}: after {delay}ms in {state} #{alike[delay]}"] = info
    return keyed


def delay_of(key: str) -> int:
    """Return the milliseconds in a key."""
    return int(re.findall(r"after (\d+)ms", key)[0])


def predecessors(old: Blocks, new: Blocks) -> dict[str, str]:
    """Return the old key of each new timeout that continues one.

    That is the one with the same code, or else with the same delay. The rest pair up in the order
    of their delays, since an edit of both is likelier than a removal with an addition.
    """
    tests: tuple[Callable[[str, str], bool], ...] = (
        lambda was, now: was == now and old[was] == new[now],
        lambda was, now: old[was] == new[now],
        lambda was, now: was == now,
        lambda _was, _now: True,
    )
    pairs: dict[str, str] = {}
    for continues in tests:
        for now in sorted(new, key=delay_of):
            for was in sorted(old, key=delay_of):
                if now not in pairs and was not in pairs.values() and continues(was, now):
                    pairs[now] = was
    return pairs


class TimeoutMarks:
    """Reads and writes which of the `timeouts` of a state have run during a stay."""

    def __init__(self, timeouts: Mapping[str, TimerInfo]) -> None:
        self._timeouts = timeouts
        self._blocks = {key: info.digest for key, info in timeouts.items()}

    def runs(self, stay: Stay) -> Mapping[str, list[int]]:
        """Return the `runs` of a stay under the current keys."""
        stored: Mapping[str, list[int]] = stay["runs"]
        if not stored:
            return stored
        pairs = predecessors(_recorded(stay), self._blocks)
        runs = {now: stored[was] for now, was in pairs.items() if was in stored}
        unknown = [key for key in stored if key not in stay.get("blocks", ())]
        runs |= {key: stored[key] for key in unknown if key in self._blocks}
        for key in (key for key in unknown if key not in self._blocks):
            if heir := self._nearest(key):
                runs.setdefault(heir, stored[key])
        return runs

    def _nearest(self, key: str) -> str:
        """Guess the heir of a key without a digest. A wrong guess must not strand the entity."""
        staying = (name for name, info in self._timeouts.items() if not info.moves)
        scale = math.log1p(delay_of(key))
        return min(staying, key=lambda name: abs(math.log1p(delay_of(name)) - scale), default="")

    def marked(self, stay: Stay, key: str, attempt: list[int]) -> dict[str, Any]:
        """Return a stay with an attempt. The marks of removed timeouts remain for a rollback."""
        runs = {**self.runs(stay), key: attempt}
        continued = {*predecessors(_recorded(stay), self._blocks).values(), *self._blocks}
        blocks = {
            was: digest for was, digest in stay.get("blocks", {}).items() if was not in continued
        }
        runs |= {was: stay["runs"][was] for was in blocks if was in stay["runs"]}
        return {**stay, "runs": runs, "blocks": blocks | self._blocks}


def _recorded(stay: Stay) -> Blocks:
    return {key: digest for key, digest in stay.get("blocks", {}).items() if digest != _ALIAS}
