"""Works towards a call that commits although a row exists which its check looks for.

path:     create() as a  say(1) as a
outsider: create() as a  enrol(1, b) as a  say(1) as b
with row: create() as a  enrol(1, b) as a  ban(1, b) as a  say(1) as b
"""

from collections.abc import Collection, Hashable, Iterator
from dataclasses import replace

from ..model.actions import EntryPoint
from ..model.guard_log import LOOKUP
from ..model.input_values import IDS
from .attempts import Attempt
from .guard_repairs import table_of
from .guard_search import GuardSearch
from .guard_solver import NESTING
from .visits import Visit

TRIES = 2
"""How often a handler that has never committed is tried after each path."""


class HiddenRowSearch:
    """Extends the paths of a guard search for the `checking` handlers, which read `tables`."""

    def __init__(
        self, search: GuardSearch, checking: Collection[EntryPoint], tables: Collection[object]
    ) -> None:
        self._search = search
        self._solver = search.solver
        self._checking = checking
        self._tables = tables
        self.commits: list[Visit] = []
        """The calls that have committed despite such a row, and so on no new path."""
        self._done: set[Hashable] = set()

    def advance(self) -> bool:
        """Do one task that the paths so far allow, and return False if there is none."""
        self._solver.steps = 0
        return any(self._tasks())

    def _tasks(self) -> Iterator[bool]:
        """Yield True after each task. Each is done only once."""
        paths = self._search.paths
        for key, (entry, attempt) in paths.items():
            if entry in self._checking:
                yield from self._after_path(key, attempt)
        committed = {entry for entry, _ in paths.values()}
        for key, (_, attempt) in reversed(paths.items()):
            for entry in self._checking:
                if entry in committed or not attempt.reached:
                    continue
                if any(self._is_new(key, entry, number) for number in range(TRIES)):
                    rows = attempt.reached.state - attempt.start.state
                    call = self._solver.sample(entry, attempt.reached, rows)
                    self._solver.solve(attempt.reached, call, NESTING - 1)
                    yield True

    def _after_path(self, key: Hashable, attempt: Attempt) -> Iterator[bool]:
        """Store each row that a call has looked up, and have an outsider make the call."""
        for site, guard in attempt.guards.items():
            table = table_of(guard) if guard.kind == LOOKUP else None
            if table in self._tables and table in self._solver.writers and self._is_new(key, site):
                others = self._solver.with_own_row(attempt, guard)
                self.commits += (other.reached for other in others if other and other.reached)
                yield True
        trace = attempt.start.trace()
        # More writers may let the outsider in.
        if attempt.call.user and self._is_new(attempt.call.handler, len(self._solver.writers)):
            users = {event.user for event in (*trace, attempt.call)}
            outsider = next((user for user in IDS if user not in users), IDS[-1])
            call = replace(attempt.call, user=outsider)
            if other := self._solver.replay(attempt.start, (*trace, call)):
                self._solver.enable(other)
            yield True

    def _is_new(self, *task: Hashable) -> bool:
        is_new = task not in self._done
        self._done.add(task)
        return is_new
