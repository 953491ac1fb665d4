"""What is known at one point of a body: the types of variables, and which values are present."""

from collections.abc import Hashable, Sequence

from . import model as t
from .model import Type

Changes = dict[Hashable, Type | None]
"""What a branch has changed. None stands for a fact that no longer holds."""

PRESENT = Type("Present")
"""The value of a fact: the expression that its key describes is not `()`."""


class Flow:
    """The current types and facts, with an undo log.

    A branch costs time in proportion to what it changes, not to what is known.
    """

    def __init__(self) -> None:
        self._known: Changes = {}
        self._log: list[tuple[Hashable, Type | None]] = []
        self.reachable = True

    def get(self, key: Hashable) -> Type | None:
        return self._known.get(key)

    def set(self, key: Hashable, value: Type | None) -> None:
        self._log.append((key, self._known.get(key)))
        self._known[key] = value

    def snapshot(self) -> Changes:
        return dict(self._known)

    def restore(self, known: Changes) -> None:
        """Continue from a `snapshot`."""
        for key in self._known | known:
            self.set(key, known.get(key))
        self.reachable = True

    def mark(self) -> tuple[int, bool]:
        """Return the point where a branch begins."""
        return len(self._log), self.reachable

    def since(self, mark: tuple[int, bool]) -> Changes | None:
        """Return the changes since `mark`, or None if this point cannot be reached."""
        if not self.reachable:
            return None
        return {key: self._known[key] for key, _ in self._log[mark[0] :]}

    def undo(self, mark: tuple[int, bool]) -> Changes | None:
        """Go back to `mark`, and return what `since` would have."""
        changes = self.since(mark)
        while len(self._log) > mark[0]:
            key, before = self._log.pop()
            self._known[key] = before
        self.reachable = mark[1]
        return changes

    def merge(self, branches: Sequence[Changes | None]) -> list[Hashable]:
        """Continue after one of `branches`, and return the known keys that this changes."""
        live = [branch for branch in branches if branch is not None]
        self.reachable = self.reachable and bool(live)
        values: dict[Hashable, list[Type | None]] = {}
        for branch in live:
            for key, value in branch.items():
                values.setdefault(key, []).append(value)
        changed = []
        for key, kinds in values.items():
            before = self._known.get(key)
            after = self._either(kinds if len(kinds) == len(live) else [before, *kinds])
            if after != before:
                self.set(key, after)
                if before is not None:
                    changed.append(key)
        return changed

    def _either(self, values: list[Type | None]) -> Type | None:
        if PRESENT in values:
            return None if None in values else PRESENT
        known = [value for value in values if value is not None]
        return t.join_all(known) if known else None
