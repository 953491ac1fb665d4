"""Backoff between connection attempts."""

from random import Random

from .cluster_config import ClusterConfig


class Backoff:
    """Capped exponential backoff, with jitter that shortens each delay by up to half.

    The jitter keeps many nodes from dialling a restarted node at the same moment.
    """

    def __init__(self, config: ClusterConfig, rng: Random) -> None:
        self._first = config.dial_first_ms
        self._most = config.dial_most_ms
        self._rng = rng
        self._next = self._first

    def reset(self) -> None:
        """Return to the initial delay after a successful attempt."""
        self._next = self._first

    def pause(self) -> float:
        """Return the next delay, in seconds."""
        whole = self._next
        self._next = min(whole * 2, self._most)
        return whole * (1 - self._rng.random() / 2) / 1000
