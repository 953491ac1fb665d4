"""Caches the replies of z3. After an edit, the queries about the other handlers are the same."""

from __future__ import annotations

import hashlib
from itertools import accumulate, islice

from ..verify.model_cache import ModelCache
from .limits import CACHED_REPLY_BYTES
from .solver import Solver

Replies = dict[str, tuple[str, int]]
"""A reply and its cost, by the digest of a script and of all commands up to its own."""


class ReplyCache:
    """Makes solvers that share the replies of `earlier` runs, and note those that they use.

    Each `topic` has its own entry in the cache.
    """

    def __init__(self, cache: ModelCache | None, topic: str) -> None:
        self._cache, self._key = cache or ModelCache(), f"the replies of the solver about {topic}"
        self.earlier: Replies = self._cache.results.get(self._key, {})
        self.used: Replies = {}

    def save(self) -> None:
        """Store the replies that were used, and as many of the most recent others as fit."""
        if self.used.keys() <= self.earlier.keys():
            return
        replies = self.used | self.earlier
        sizes = accumulate(len(key) + len(text) for key, (text, _) in replies.items())
        count = sum(size <= CACHED_REPLY_BYTES for size in sizes)
        self._cache.store(self._key, dict(islice(replies.items(), count)))

    def __call__(self) -> Solver:
        return _CachingSolver(self)


class _CachingSolver(Solver):
    """Sends a script, and the commands after it, only once a reply is missing."""

    def __init__(self, cache: ReplyCache) -> None:
        super().__init__()
        self._cache, self._digest, self._unsent = cache, hashlib.sha256(), list[str]()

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
