"""Recognizes the data that only a withdrawn version has stored. No I/O.

A rollback leaves such data in place. It must not keep the next version from starting, whose author
has compared it with the version in production.
"""

from dataclasses import replace
from functools import cached_property

from .coexistence import allows_rollback
from .comparison import differences
from .difference import Difference, Impact
from .model import Schema

_KEPT = "a withdrawn version has stored it, and it is kept; to be rid of it, "
_TAKEN = "a withdrawn version has stored it: choose another name, or "


class Leftovers:
    """What the schema `old` has stored, and the last `completed` version has done without."""

    def __init__(self, old: Schema, completed: Schema) -> None:
        self._old, self._completed = old, completed

    @cached_property
    def _ignored(self) -> set[tuple[str, str]]:
        changes = differences(self._old, self._completed)
        ignored = Impact.ORPHANED_DATA, Impact.CHANGED_DEFAULT
        return {_identity(change) for change in changes if change.impact in ignored}

    def include(self, difference: Difference) -> bool:
        """Return whether a difference between `old` and a new program concerns only leftovers."""
        completed = self._completed
        if not completed.was_enforced or difference.impact == Impact.SHORTER_TTL:
            return False  # it has also started after losing data by mistake
        return difference.table not in completed.tables or _identity(difference) in self._ignored


def as_leftover(difference: Difference) -> Difference:
    """Return a difference that concerns only leftovers, with the advice for those."""
    explanation = _KEPT if allows_rollback(difference) else _TAKEN
    return replace(difference, fix=None, advice=(explanation, difference.advice))


def _identity(difference: Difference) -> tuple[str, str]:
    return difference.table, difference.subject or difference.text
