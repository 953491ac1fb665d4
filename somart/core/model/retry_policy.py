"""Retry, concurrency and callback settings of jobs, shared by the compiler and the runtime."""

from typing import NamedTuple

DONE, FAILED = "_done", "_failed"
"""Name suffixes of the callback handlers that receive a job's result or its final error."""


class RetryPolicy(NamedTuple):
    """A job's attempt limit (0: unlimited), backoff bounds, and timeout per `[outside]` attempt
    (ms).

    Among jobs with the same concurrency key, at most `at_once` run concurrently and at most `rate`
    start within `per` ms; 0 means no limit. Jobs with a higher `priority` run first.
    """

    tries: int = 20
    shortest: int = 1_000
    longest: int = 600_000
    timeout: int = 30_000
    at_once: int = 0
    rate: int = 0
    per: int = 0
    priority: int = 0

    @property
    def counted(self) -> bool:
        """Whether the policy has a concurrency limit or a rate limit."""
        return bool(self.at_once or self.rate)

    def pause(self, failed: int, draw: float) -> int:
        """Return the backoff in milliseconds after `failed` attempts.

        It doubles with each attempt, and jitter shortens it by up to half. `draw` is a random
        number from 0 to 1, so that jobs that failed together do not retry together.
        """
        whole = min(self.longest, self.shortest << min(failed - 1, 40))
        return round(whole * (1 - draw / 2))


DEFAULT = RetryPolicy()
"""The default policy, whose backoffs add up to about two hours."""
