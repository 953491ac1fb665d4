"""Caches the work of the solver. After an edit, the queries about the other handlers are the same.

The keys are digests of formulas, not of code, so no edit can make an entry stale.
"""

import hashlib
import json
from collections.abc import Callable
from itertools import accumulate, islice
from typing import cast

from ...model_checker.logic.model_cache import ModelCache
from ..budget import WorkBudget
from ..limits import CACHED_REPLY_BYTES
from .digests import digest_of
from .solver import Solver

Replies = dict[str, tuple[str, int]]
"""A reply and its cost, by the digest of a script and of all commands up to its own.

The results of `Solver.recall` are stored alike, by the digest of their inputs.
"""


class ReplyCache:
    """Makes solvers that share the replies of `earlier` runs, and note those that they use.

    Each `topic` has its own entry in the cache, and its solvers share one `budget`.
    """

    def __init__(self, cache: ModelCache | None, topic: str) -> None:
        self._cache, self._key = cache or ModelCache(), f"the replies of the solver about {topic}"
        self.earlier: Replies = self._cache.results.get(self._key, {})
        self._stored = self.earlier
        self.used: Replies = {}
        self.budget = WorkBudget()
        self._saved = 0
        self._cache.savers.append(self.save)

    def reuse_replies(self) -> None:
        """Let later solvers use the replies so far, as if an earlier run had made them."""
        self.earlier = self.earlier | self.used

    def save_progress(self) -> None:
        """Save once the replies have grown by a quarter, since each save writes all of them."""
        if len(self.used) >= 1.25 * self._saved:
            self.save()

    def save(self) -> None:
        """Store the replies that were used, and as many of the most recent others as fit."""
        used = dict(self.used)  # After Ctrl-C, another thread may still add to it.
        if used.keys() <= self._stored.keys() or len(used) == self._saved:
            return
        self._saved = len(used)
        replies = used | self._stored
        sizes = accumulate(len(key) + len(text) for key, (text, _) in replies.items())
        count = max(len(used), sum(size <= CACHED_REPLY_BYTES for size in sizes))
        self._cache.store(self._key, dict(islice(replies.items(), count)))
        self._cache.flush()

    def __call__(self) -> Solver:
        return _CachingSolver(self)


class _CachingSolver(Solver):
    """Sends a script, and the commands after it, only once a reply is missing."""

    def __init__(self, cache: ReplyCache) -> None:
        super().__init__(cache.budget)
        self._cache, self._digest, self._unsent = cache, hashlib.sha256(), list[str]()

    def recall[T](self, inputs: Callable[[], object], work: Callable[[], T]) -> T:
        key, before = digest_of(inputs())[:32], self.spent
        if key in self._cache.earlier:
            text, cost = self._cache.used[key] = self._cache.earlier[key]
            self._charge(cost)
            return cast(T, json.loads(text))
        if (result := work()) is not None:
            self._cache.used[key] = json.dumps(result), self.spent - before
        return result

    def _begin(self, script: str) -> None:
        self._digest, self._unsent = hashlib.sha256(script.encode()), [script]

    def _query(self, command: str) -> tuple[str, int]:
        self._digest.update(command.encode())
        key = self._digest.hexdigest()[:32]
        if self._unsent and key in self._cache.earlier:
            self._unsent.append(command)
            reply = self._cache.earlier[key]
        else:
            unsent, self._unsent = self._unsent, []
            if unsent:  # The cost of cached commands is counted already.
                (super()._query if unsent[1:] else self._send)("".join(unsent))
            reply = super()._query(command)
        self._cache.used[key] = reply
        return reply
